//! Maps the fields of a measurement to typed columns, writes the statements that read them, and converts their rows.
//! Pure. Never uses `SELECT *`: that hides the values of a field whose type differs between InfluxDB's shards.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use meridian_proto::v1;
use meridian_proto::v1::field::Value;
use meridian_types::FieldType;
use serde_json::value::RawValue;

use super::error::SourceError;

/// InfluxQL answers with data of its index in place of the values of these fields.
const RESERVED_FIELDS: [&str; 5] = ["_name", "_tagKey", "_tagValue", "_seriesKey", "_fieldKey"];

/// A measurement in one retention policy of InfluxDB.
#[derive(Debug)]
pub(super) struct SourceMeasurement {
    pub(super) name: String,
    /// The quoted policy and name.
    from: String,
    pub(super) columns: Vec<FieldColumn>,
    /// Fields that InfluxQL cannot read.
    pub(super) unreadable: Vec<String>,
    /// A sentence for each field that is not stored as it is.
    pub(super) warnings: Vec<String>,
}

/// The numbers, the strings or the booleans of one field.
#[derive(Debug)]
pub(super) struct FieldColumn {
    /// Name of the field in Meridian.
    pub(super) name: String,
    pub(super) field_type: FieldType,
    /// The expression in InfluxQL. A cast also tells the field from a tag of its name.
    selector: String,
}

impl SourceMeasurement {
    pub(super) fn new(policy: &str, name: String, fields: &BTreeMap<String, BTreeSet<FieldType>>) -> Self {
        let from = format!("{}.{}", quoted(policy), quoted(&name));
        let mut this = Self { name, from, columns: Vec::new(), unreadable: Vec::new(), warnings: Vec::new() };
        for (field, types) in fields {
            if RESERVED_FIELDS.contains(&&**field) {
                this.unreadable.push(field.clone());
                this.warnings
                    .push(format!("InfluxQL cannot read field {field:?}: move it with `influx_inspect export`"));
                continue;
            }
            for (rank, field_type) in this.column_types(field, types).into_iter().enumerate() {
                let mut name = field.clone();
                if rank > 0 {
                    name = format!("{field}_{field_type}");
                    while fields.contains_key(&name) {
                        name.push('_');
                    }
                    this.warnings.push(format!("field {field:?} has several types: its {field_type}s go to {name:?}"));
                }
                // A cast to an integer would truncate the floats of a shard that begins during the copy.
                let cast = if types.len() == 1 && field_type.is_whole() { "field" } else { field_type.name() };
                this.columns.push(FieldColumn { name, field_type, selector: format!("{}::{cast}", quoted(field)) });
            }
        }
        this
    }

    /// Returns a type for each column of a field. The first is the one that InfluxDB prefers in its own answers.
    fn column_types(&mut self, field: &str, types: &BTreeSet<FieldType>) -> Vec<FieldType> {
        let others = [FieldType::Str, FieldType::Bool];
        let mut columns: Vec<_> = types.iter().copied().filter(|one| !others.contains(one)).collect();
        if columns.len() > 1 {
            columns = vec![FieldType::F64];
            self.warnings.push(format!(
                "field {field:?} has several types of numbers: all become floats, which rounds integers beyond 2^53"
            ));
        }
        columns.extend(others.into_iter().filter(|other| types.contains(other)));
        columns
    }

    /// Returns the statement for all rows of a range, with their tags.
    pub(super) fn select_rows(&self, range: &Range<i64>) -> String {
        self.select(str::to_owned, range) + " GROUP BY *"
    }

    /// Returns the statement for the oldest row of a range.
    pub(super) fn select_first(&self, range: &Range<i64>) -> String {
        self.select(str::to_owned, range) + " LIMIT 1"
    }

    /// Returns the statement for the number of values in each column.
    pub(super) fn select_counts(&self, range: &Range<i64>) -> String {
        self.select(|selector| format!("count({selector})"), range)
    }

    fn select(&self, expression: fn(&str) -> String, range: &Range<i64>) -> String {
        let list: Vec<_> = self.columns.iter().map(|column| expression(&column.selector)).collect();
        let last = range.end - 1;
        format!("SELECT {} FROM {} WHERE time >= {} AND time <= {last}", list.join(", "), self.from, range.start)
    }

    /// Converts a row of the answer to [`Self::select_rows`].
    pub(super) fn row(&self, tags: &BTreeMap<String, String>, cells: &[&RawValue]) -> Result<v1::Row, SourceError> {
        let Some((time, cells)) = cells.split_first().filter(|(_, cells)| cells.len() == self.columns.len()) else {
            return Err(SourceError::malformed("a row does not have the columns that were asked for"));
        };
        let mut fields = Vec::new();
        for (column, cell) in self.columns.iter().zip(cells).filter(|(_, cell)| cell.get() != "null") {
            let value = value(cell.get(), column.field_type).ok_or_else(|| {
                SourceError::Malformed(format!("field {:?} has a value of an unknown type", column.name))
            })?;
            fields.push(v1::Field { name: column.name.clone(), value: Some(value) });
        }
        let tags = tags.iter().filter(|(_, value)| !value.is_empty());
        Ok(v1::Row {
            measurement: self.name.clone(),
            tags: tags.map(|(key, value)| v1::Tag { key: key.clone(), value: value.clone() }).collect(),
            time: Some(time.get().parse().map_err(|_| SourceError::malformed("a time is not in nanoseconds"))?),
            fields,
        })
    }
}

/// Parses a value from its JSON text, in which `1` may be any type of number. A value that does not fit `expected`
/// keeps its own type, so that the cluster refuses it with the remedy.
fn value(json: &str, expected: FieldType) -> Option<Value> {
    let integer = match expected {
        FieldType::I64 => json.parse().ok().map(Value::I64),
        FieldType::U64 => json.parse().ok().map(Value::U64),
        _ => None,
    };
    integer.or_else(|| match json.as_bytes().first()? {
        b'"' => serde_json::from_str(json).ok().map(Value::Text),
        b't' | b'f' => json.parse().ok().map(Value::Boolean),
        _ => json.parse().ok().map(Value::F64),
    })
}

/// Quotes an identifier of InfluxQL.
pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

#[cfg(test)]
mod tests {
    use FieldType::{Bool, F64, I64, Str, U64};

    use super::*;

    #[test]
    fn values_are_exact() {
        for (json, expected, want) in [
            ("1", F64, "F64(1.0)"),
            ("-0", F64, "F64(-0.0)"),
            ("5e-324", F64, "F64(5e-324)"),
            ("-9223372036854775807", I64, "I64(-9223372036854775807)"),
            ("18446744073709551615", U64, "U64(18446744073709551615)"),
            ("1.5", I64, "F64(1.5)"),
            ("false", Bool, "Boolean(false)"),
            (r#""\u003c\n""#, Str, r#"Text("<\n")"#),
        ] {
            assert_eq!(format!("{:?}", value(json, expected).unwrap()), want);
        }
        assert_eq!(value("[]", F64), None);
    }

    #[test]
    fn each_kind_of_value_gets_a_free_name() {
        let fields = [("v".into(), [I64, F64, Bool, Str].into()), ("v_string".into(), [U64].into())].into();
        let measurement = SourceMeasurement::new("p", "m".into(), &fields);
        let columns: Vec<_> = measurement.columns.iter().map(|column| (&*column.name, column.field_type)).collect();
        assert_eq!(columns, [("v", F64), ("v_string_", Str), ("v_boolean", Bool), ("v_string", U64)]);
    }
}
