//! Small text files of operators: certificates, keys and tokens.
#![expect(clippy::disallowed_methods, reason = "Disk knows no modes, and reads by a length that a pipe does not have")]

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Largest file. A bundle of all public CAs has a fifth of it.
const BYTES_MAX: u64 = 1 << 20;

/// Reads a file or a pipe as text: UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it. The error names
/// the file.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    let text = read.and_then(|len| match len as u64 > BYTES_MAX {
        true => Err(io::Error::other(format!("it is larger than the limit of {BYTES_MAX} bytes"))),
        false => decode(&bytes).ok_or_else(|| io::Error::other("it is not text in UTF-8 or UTF-16")),
    });
    text.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

fn decode(bytes: &[u8]) -> Option<String> {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        // Files that were joined have a mark in the middle, too.
        _ => return Some(std::str::from_utf8(bytes).ok()?.replace('\u{feff}', "")),
    };
    let (units, []) = bytes.as_chunks() else { return None };
    Some(String::from_utf16(&units.iter().copied().map(unit).collect::<Vec<_>>()).ok()?.replace('\u{feff}', ""))
}

/// Replaces a file atomically by one with this mode, and makes its folder if that is missing. The error names the file.
pub fn replace_text(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    replace(path, text, mode).map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let temporary = path.with_added_extension("tmp");
    // A file that is left over may have another mode.
    drop(std::fs::remove_file(&temporary));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    std::fs::rename(temporary, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_text_is_the_same_in_every_encoding(text in "[^\u{feff}]{0,20}", bytes: Vec<u8>) {
            let marked = format!("\u{feff}{text}");
            let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for encoded in [text.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(decode(encoded).as_ref(), Some(&text));
            }
            assert_eq!(decode(&little[..little.len() - 1]), None);
            drop(decode(&bytes));
        }
    }
}
