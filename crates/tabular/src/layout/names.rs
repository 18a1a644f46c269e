//! Names of the folders of an export. They are for people: the files say to which measurement they belong.

use std::collections::BTreeMap;

use meridian_types::Timestamp;
use percent_encoding::percent_encode_byte;

/// Name of the column that readers of Hive's layout derive from the folders.
pub(super) const PARTITION_KEY: &str = "date";

/// Length at which a name is cut. It leaves room for a suffix within the 255 bytes of file systems.
const NAME_BYTES_MAX: usize = 200;

/// Returns the name of the folder for the day of `time`, in UTC.
pub fn partition_name(time: Timestamp) -> String {
    format!("{PARTITION_KEY}={:.10}", time.to_string())
}

/// Gives each measurement a folder of its own, also on file systems that ignore letter case.
#[derive(Default, Debug)]
pub struct FolderNames {
    /// Number of uses of each name, with its case folded.
    uses: BTreeMap<String, u64>,
}

impl FolderNames {
    /// Returns the folder of the next measurement. Letters and digits of any script stay, and unsafe characters are
    /// percent-encoded. A name that is taken gets `~2`, `~3` and so on.
    pub fn assign(&mut self, measurement: &str) -> String {
        let name = escape(measurement);
        let uses = self.uses.entry(name.to_lowercase().to_uppercase()).or_default();
        *uses += 1;
        if *uses == 1 && !name.is_empty() { name } else { format!("{name}~{uses}") }
    }
}

fn escape(measurement: &str) -> String {
    let mut name = String::new();
    for (at, character) in measurement.char_indices() {
        if name.len() >= NAME_BYTES_MAX {
            break;
        }
        let is_safe = match character {
            '_' | '-' => at > 0,
            '.' => at > 0 && at + 1 < measurement.len() && name.len() + 1 < NAME_BYTES_MAX,
            // macOS takes a sequence of Hangul jamo for the syllable that it spells.
            '\u{1100}'..='\u{11ff}' => false,
            _ => character.is_alphanumeric() && (at > 0 || !is_windows_device(measurement)),
        };
        if is_safe {
            name.push(character);
        } else {
            name.extend(character.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte));
        }
    }
    name
}

fn is_windows_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).to_ascii_lowercase();
    match stem.strip_suffix(|last: char| last.is_ascii_digit()) {
        Some(port) => matches!(port, "com" | "lpt"),
        None => matches!(&*stem, "con" | "prn" | "aux" | "nul"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_stay_readable() {
        let mut folders = FolderNames::default();
        let names = ["cpu", "CPU", "cpu~2", "온도", "disk.io", "..", "/a b", "__metrics__", "a=b", "nul"];
        assert_eq!(
            names.map(|name| folders.assign(name)).join(" "),
            "cpu CPU~2 cpu%7E2 온도 disk.io %2E%2E %2Fa%20b %5F_metrics__ a%3Db %6Eul"
        );
        assert_eq!(partition_name(Timestamp::new(-1).unwrap()), "date=1969-12-31");
    }

    proptest! {
        #[test]
        fn folders_are_safe_and_distinct(names in prop::collection::vec("(x{198})?[aA2~._/\\\\%😀]{0,9}", 0..20)) {
            let mut folders = FolderNames::default();
            let mut seen = BTreeSet::new();
            for folder in names.iter().map(|name| folders.assign(name)) {
                prop_assert!((1..=255).contains(&folder.len()) && !folder.contains(['/', '\\']));
                prop_assert!(!folder.starts_with(['.', '_']) && !folder.ends_with('.'));
                prop_assert!(seen.insert(folder.to_lowercase()));
            }
        }
    }
}
