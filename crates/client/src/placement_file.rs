//! Reads placements as people write them: a name and rules, in TOML.

use meridian_proto::v1;
use serde::Deserialize;

use crate::toml_error::describe_toml_error;

/// Mistake in the file of a placement.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PlacementFileError {
    /// It is no TOML, or has something that a placement does not.
    #[error("{0}")]
    Toml(String),
    /// A value that is not what belongs there.
    #[error("`{key}`: {why}")]
    Value {
        /// Name of the setting.
        key: &'static str,
        /// Reason, with an example.
        why: String,
    },
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PlacementFile {
    name: String,
    shards: Option<u32>,
    voters: toml::Value,
    readers: Option<toml::Value>,
    #[serde(default)]
    lead: Vec<String>,
    #[serde(default)]
    apart: Vec<String>,
    #[serde(default)]
    cold_store: String,
}

/// Reads the file of a placement.
pub fn read_placement(text: &str) -> Result<v1::Placement, PlacementFileError> {
    let text = text.trim_start_matches('\u{feff}');
    let file: PlacementFile =
        toml::from_str(text).map_err(|error| PlacementFileError::Toml(describe_toml_error(text, &error)))?;
    let wrong = |key, why: String| PlacementFileError::Value { key, why };
    if file.shards == Some(0) {
        return Err(wrong("shards", "invalid number of shards 0: write 1 or more, or leave it out".into()));
    }
    let count = |value: &toml::Value| {
        let why = || {
            format!("invalid number of voters {value}: write `voters = 3`, or `voters = {{ seoul = 1, tokyo = 2 }}`")
        };
        positive(value).ok_or_else(|| wrong("voters", why()))
    };
    let (voters, anywhere) = match &file.voters {
        toml::Value::Table(regions) => {
            let region = |(region, voters): (&String, &toml::Value)| {
                Ok(v1::RegionVoters { region: region.clone(), voters: count(voters)? })
            };
            (regions.iter().map(region).collect::<Result<Vec<_>, _>>()?, 0)
        }
        other => (Vec::new(), count(other)?),
    };
    if voters.is_empty() && anywhere == 0 {
        return Err(wrong("voters", "it names no region: write `voters = { seoul = 1, tokyo = 2 }`".into()));
    }
    let apart = |part: &String| match part.to_lowercase().trim_end_matches('s') {
        "zone" => Ok(v1::Apart::Zone.into()),
        "provider" => Ok(v1::Apart::Provider.into()),
        "region" => {
            Err(wrong("apart", "regions are kept apart by `voters`: write `voters = { seoul = 1, tokyo = 1 }`".into()))
        }
        _ => Err(wrong("apart", format!("invalid failure domain {part:?}: write \"zone\" or \"provider\""))),
    };
    let apart = file.apart.iter().map(apart).collect::<Result<Vec<_>, _>>()?;
    let readers = file.readers.as_ref().map(read_readers).transpose().map_err(|why| wrong("readers", why))?;
    Ok(v1::Placement {
        name: file.name,
        shards: file.shards.unwrap_or(0),
        voters,
        anywhere,
        lead: file.lead,
        apart,
        readers: readers.unwrap_or_default(),
        cold_store: file.cold_store,
        ..v1::Placement::default()
    })
}

fn read_readers(value: &toml::Value) -> Result<Vec<v1::RegionReaders>, String> {
    let regions = value
        .as_table()
        .ok_or_else(|| format!("{value} is not a table of regions: write `readers = {{ london = 1 }}`"))?;
    let readers = regions.iter().map(|(region, count)| match positive(count) {
        Some(readers) => Ok(v1::RegionReaders { region: region.clone(), readers }),
        None => Err(format!("invalid number of readers {count}: write 1 or more, or leave {region:?} out")),
    });
    readers.collect()
}

fn positive(value: &toml::Value) -> Option<u32> {
    value.as_integer().and_then(|count| u32::try_from(count).ok()).filter(|count| *count > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_people_write_them() {
        let asia = "\u{feff}name = \"asia\"\r\nshards = 8\r\nvoters = { seoul = 1, \"서울\" = 2 }\r\n\
                    lead = [\"seoul\"]\r\napart = [\"Zone\", \"providers\"]\r\n";
        let read = read_placement(asia).expect("it is right");
        let region = |region: &str, voters| v1::RegionVoters { region: region.into(), voters };
        assert_eq!(read.voters, [region("seoul", 1), region("서울", 2)]);
        assert_eq!(
            (&*read.name, read.shards, read.anywhere, &read.lead[..]),
            ("asia", 8, 0, &["seoul".to_owned()][..])
        );
        assert_eq!(read.apart, [1, 2]);
        let simple = read_placement("name = \"default\"\nvoters = 3\n").expect("it is right");
        assert_eq!((simple.anywhere, simple.shards), (3, 0));
        let far = read_placement("name = \"a\"\nvoters = 3\nreaders = { london = 2 }").expect("it is right");
        assert_eq!(far.readers, [v1::RegionReaders { region: "london".into(), readers: 2 }]);
    }

    #[test]
    fn mistakes_are_named_with_what_is_right() {
        for (text, says) in [
            ("name = \"a\"\nvoters = {}", "it names no region"),
            ("name = \"a\"\nvoters = 0", "invalid number of voters 0"),
            ("name = \"a\"\nvoters = { tokyo = \"one\" }", "invalid number of voters \"one\""),
            ("name = \"a\"\nvoters = 3\napart = [\"region\"]", "regions are kept apart by `voters`"),
            ("name = \"a\"\nvoters = 3\napart = [\"rack\"]", "write \"zone\" or \"provider\""),
            ("name = \"a\"\nvoters = 3\nleads = []", "unknown field `leads`, expected one of"),
            ("name = \"a\"\nvoters = 3\nreaders = 1", "write `readers = { london = 1 }`"),
            ("name = \"a\"\nvoters = 3\nreaders = { london = 0 }", "or leave \"london\" out"),
            ("voters = 3", "missing field `name`"),
            ("name = \"a\"\nvoters = 3\nshards = 0", "invalid number of shards 0"),
            ("voters = 3\nname =\u{a0}\"a\"", "line 2, column 7 has a no-break space (U+00A0)"),
            ("name = \u{201c}a\u{201d}", "a typographic quote"),
            ("name = \"\u{a0}\" x # \u{a0}", "TOML parse error"),
            ("# a\rvoters = 3\r", "(CR) alone"),
            ("name: a", "line 1"),
        ] {
            let error = read_placement(text).expect_err(text).to_string();
            assert!(error.contains(says), "{text}: {error}");
        }
    }
}
