//! The key-value metadata of an exported file, which gives each column its role and its original name.
//!
//! The value is the JSON of the [`TableSchema`], with a `version` and the names of the `columns`: the time, the tags,
//! the fields. pyarrow keeps metadata when it changes a table, so readers match columns by name, never by position.

use std::collections::BTreeSet;

use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::KeyValue;
use serde::{Deserialize, Serialize};

use crate::TableSchema;

const KEY: &str = "meridian";
const VERSION: u32 = 1;

/// Description of the columns of an exported file.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct ExportMetadata {
    version: u32,
    #[serde(flatten)]
    pub(super) table: TableSchema,
    pub(super) columns: Vec<String>,
}

impl ExportMetadata {
    pub(super) fn new(table: &TableSchema) -> Self {
        Self { version: VERSION, table: table.clone(), columns: distinct_ignoring_case(table.labels()) }
    }

    pub(super) fn encode(&self) -> KeyValue {
        KeyValue::new(KEY.to_owned(), serde_json::to_string(self).expect("names and types are always JSON"))
    }

    /// Returns `None` for a file of another program.
    pub(super) fn decode(pairs: &[KeyValue]) -> Result<Option<Self>> {
        let Some(pair) = pairs.iter().find(|pair| pair.key == KEY) else { return Ok(None) };
        let problem = match serde_json::from_str::<Self>(pair.value.as_deref().unwrap_or_default()) {
            Ok(Self { version, .. }) if version != VERSION => format!("has version {version}, not {VERSION}"),
            Ok(Self { table, columns, .. }) if columns.len() != 1 + table.tags.len() + table.fields.len() => {
                "does not have one column for each name".to_owned()
            }
            Ok(metadata) => return Ok(Some(metadata)),
            Err(error) => format!("is malformed: {error}"),
        };
        Err(ParquetError::General(format!("the metadata {KEY:?} {problem}")))
    }
}

/// Numbers the labels that differ from an earlier one only by letter case. Spark refuses a file with such columns.
fn distinct_ignoring_case(mut labels: Vec<String>) -> Vec<String> {
    let mut taken: BTreeSet<String> = labels.iter().map(|label| label.to_lowercase()).collect();
    let mut seen = BTreeSet::new();
    for label in &mut labels {
        if !seen.insert(label.to_lowercase()) {
            let mut numbered = (2u32..).map(|number| format!("{label}_{number}"));
            *label = numbered.find(|name| taken.insert(name.to_lowercase())).expect("there are fewer labels");
        }
    }
    labels
}

#[cfg(test)]
mod tests {
    use meridian_types::FieldType;

    use super::*;

    const GOLDEN: &str = concat!(
        r#"{"version":1,"measurement":"m","tags":["date"],"fields":[{"name":"v","type":"float"}],"#,
        r#""columns":["time","tag:date","v"]}"#
    );

    fn pair(json: &str) -> KeyValue {
        KeyValue::new("meridian".into(), json.to_owned())
    }

    #[test]
    fn golden() {
        let fields = vec![("v".into(), FieldType::F64)];
        let metadata = ExportMetadata::new(&TableSchema { measurement: "m".into(), tags: vec!["date".into()], fields });
        assert_eq!(metadata.encode(), pair(GOLDEN));
        assert_eq!(ExportMetadata::decode(&[pair(GOLDEN)]).unwrap(), Some(metadata));
    }

    #[test]
    fn other_versions_and_malformed_values_are_refused() {
        for json in [GOLDEN.replace(":1", ":2"), GOLDEN.replace(r#""time","#, ""), String::new()] {
            assert!(ExportMetadata::decode(&[pair(&json)]).is_err(), "{json}");
        }
    }

    #[test]
    fn a_numbered_label_takes_no_other_name() {
        let labels = ["AB", "Ab", "ab", "ab_2"].map(String::from).to_vec();
        assert_eq!(distinct_ignoring_case(labels), ["AB", "Ab_3", "ab_4", "ab_2"]);
    }
}
