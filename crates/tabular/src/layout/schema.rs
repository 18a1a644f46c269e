//! The columns of an exported measurement: the time, then the tags, then the fields.

use std::collections::BTreeSet;

use meridian_proto::v1;
use meridian_types::{FieldType, Timestamp};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::TableWriteError;
use super::names::PARTITION_KEY;

/// Label of the first column.
pub const TIME_LABEL: &str = "time";

/// Names and types of the columns of a measurement.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TableSchema {
    /// Name of the measurement.
    pub measurement: String,
    /// Names of the tags, sorted.
    pub tags: Vec<String>,
    /// Names and types of the fields.
    #[serde(serialize_with = "serialize_fields", deserialize_with = "deserialize_fields")]
    pub fields: Vec<(String, FieldType)>,
}

/// Description of the CSV files of a measurement, whose headers have only labels.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CsvSchema {
    /// The columns.
    #[serde(flatten)]
    pub table: TableSchema,
    /// True if labels and cells have passed [`escape_formulas`](crate::escape_formulas).
    #[serde(default)]
    pub escapes_formulas: bool,
}

impl TableSchema {
    /// Returns the distinct labels of all columns: the time, the tags, the fields.
    ///
    /// A name gets the prefix `tag:` or `field:` if it is `time` or `date`, or has such a prefix already. So does a tag
    /// with the name of a field. Letter case does not count, as in SQL.
    pub fn labels(&self) -> Vec<String> {
        let taken = self.fields.iter().map(|(name, _)| name.to_lowercase()).collect();
        let tags = self.tags.iter().map(|name| label("tag:", name, &taken));
        let fields = self.fields.iter().map(|(name, _)| label("field:", name, &BTreeSet::new()));
        std::iter::once(TIME_LABEL.to_owned()).chain(tags).chain(fields).collect()
    }

    /// Returns the value that `set` has for each tag of the schema.
    pub fn tag_values<'a>(&'a self, set: &'a v1::TagSet) -> impl Iterator<Item = Option<&'a str>> {
        let mut tags = set.tags.iter().peekable();
        self.tags.iter().map(move |name| tags.next_if(|tag| tag.key == *name).map(|tag| tag.value.as_str()))
    }

    /// True if the tags of `set` are sorted, and each has a column.
    pub fn covers(&self, set: &v1::TagSet) -> bool {
        self.tag_values(set).flatten().count() == set.tags.len()
    }

    /// Checks that the rows have valid times, and a column of the right type and length for each field. Writers index
    /// into such rows without further checks.
    pub fn check(&self, rows: &v1::ResultRows) -> Result<(), TableWriteError> {
        let count = rows.times.len();
        let fits = rows.tags.len() == count
            && rows.times.iter().all(|time| (Timestamp::MIN.nanos()..Timestamp::END.nanos()).contains(time))
            && rows.tags.iter().all(|set| (*set as usize) < rows.tag_sets.len())
            && rows.columns.len() == self.fields.len()
            && rows.columns.iter().zip(&self.fields).all(|(values, field)| is_column(values, field.1, count));
        if fits {
            return Ok(());
        }
        Err(TableWriteError::Internal(format!("the rows of {:?} do not fit their columns", self.measurement)))
    }
}

fn label(prefix: &str, name: &str, taken: &BTreeSet<String>) -> String {
    let folded = name.to_lowercase();
    let is_reserved = matches!(&*folded, TIME_LABEL | PARTITION_KEY) || taken.contains(&folded);
    let has_prefix = folded.starts_with("tag:") || folded.starts_with("field:");
    if is_reserved || has_prefix { format!("{prefix}{name}") } else { name.to_owned() }
}

fn is_column(values: &v1::Values, field_type: FieldType, rows: usize) -> bool {
    let lengths = [values.f64.len(), values.i64.len(), values.u64.len(), values.boolean.len(), values.text.len()];
    let Some(present) = rows.checked_sub(values.absent.len()) else { return false };
    lengths == FieldType::ALL.map(|other| if other == field_type { present } else { 0 })
        && values.absent.is_sorted_by(|a, b| a < b)
        && values.absent.last().is_none_or(|row| (*row as usize) < rows)
}

/// A field in JSON, with the name of its type that users see.
#[derive(Serialize, Deserialize)]
struct JsonField {
    name: String,
    r#type: String,
}

fn serialize_fields<S: Serializer>(fields: &[(String, FieldType)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(fields.iter().map(|field| JsonField { name: field.0.clone(), r#type: field.1.to_string() }))
}

fn deserialize_fields<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<(String, FieldType)>, D::Error> {
    let fields = Vec::<JsonField>::deserialize(from)?.into_iter().map(|field| {
        let known = FieldType::ALL.into_iter().find(|known| known.name() == field.r#type);
        Ok((field.name, known.ok_or_else(|| D::Error::custom(format!("unknown type {:?}", field.r#type)))?))
    });
    fields.collect()
}

#[cfg(test)]
mod tests {
    use meridian_types::Value;

    use super::*;

    fn schema(tags: &[&str], fields: &[&str]) -> TableSchema {
        TableSchema {
            measurement: "m".into(),
            tags: tags.iter().map(|name| name.to_string()).collect(),
            fields: fields.iter().map(|name| (name.to_string(), FieldType::U64)).collect(),
        }
    }

    #[test]
    fn labels_are_distinct() {
        let labels = schema(&["Date", "V", "field:time", "host"], &["tag:V", "time", "v"]).labels();
        assert_eq!(labels.join(" "), "time tag:Date tag:V tag:field:time host field:tag:V field:time v");
    }

    #[test]
    fn golden_json() {
        let json =
            r#"{"measurement":"m","tags":["a"],"fields":[{"name":"v","type":"unsigned"}],"escapes_formulas":true}"#;
        let schema = CsvSchema { table: schema(&["a"], &["v"]), escapes_formulas: true };
        assert_eq!(serde_json::to_string(&schema).unwrap(), json);
        assert_eq!(serde_json::from_str::<CsvSchema>(json).unwrap(), schema);
        assert!(serde_json::from_str::<CsvSchema>(&json.replace("unsigned", "huge")).is_err());
    }

    #[test]
    fn malformed_rows_are_refused() {
        let schema = schema(&[], &["v"]);
        let mut good = v1::ResultRows { tag_sets: vec![v1::TagSet::default()], ..Default::default() };
        good.push(1, 0, [Some(Value::U64(1))]);
        good.push(2, 0, [None]);
        assert_eq!(schema.check(&good), Ok(()));
        let changes: [fn(&mut v1::ResultRows); 6] = [
            |rows| rows.tag_sets.clear(),
            |rows| rows.tags.clear(),
            |rows| rows.columns.clear(),
            |rows| rows.times[0] = i64::MIN,
            |rows| rows.columns[0].i64.push(1),
            |rows| rows.columns[0].absent[0] = 2,
        ];
        for change in changes {
            let mut rows = good.clone();
            change(&mut rows);
            assert!(schema.check(&rows).is_err(), "{rows:?}");
        }
    }
}
