//! The mapping and the first rows of a file, for people and as JSON. Pure.

use std::collections::BTreeMap;

use meridian_client::PackedRow;
use meridian_proto::v1::field::Value;
use meridian_types::Timestamp;
use serde::Serialize;

use crate::import::reader::OpenInput;
use crate::terminal::output::counted;
use crate::terminal::table;

/// Rows that are shown of each mapping.
const ROWS_SHOWN: usize = 5;

/// A file, which stands for all files with the same mapping.
#[derive(Serialize)]
pub(super) struct FilePreview {
    file: String,
    similar_files: u64,
    format: String,
    /// `None` if each row names its own.
    measurement: Option<String>,
    columns: Vec<ColumnPreview>,
    rows: Vec<RowPreview>,
}

#[derive(PartialEq, Serialize)]
struct ColumnPreview {
    column: String,
    role: String,
    name: String,
}

#[derive(Serialize)]
struct RowPreview {
    time: Option<String>,
    measurement: String,
    tags: BTreeMap<String, String>,
    fields: BTreeMap<String, serde_json::Value>,
}

impl FilePreview {
    /// Makes the preview of a file, without rows.
    pub(super) fn new(file: &OpenInput) -> Self {
        let columns = file.mapping().into_iter().flat_map(|mapping| &mapping.columns).map(|column| ColumnPreview {
            column: column.label.clone(),
            role: column.role.to_string(),
            name: column.name.clone(),
        });
        Self {
            file: file.name.clone(),
            similar_files: 0,
            format: file.format.to_string(),
            measurement: file.mapping().and_then(|mapping| mapping.measurement.clone()),
            columns: columns.collect(),
            rows: Vec::new(),
        }
    }

    /// Counts another file if it has the same mapping, and returns true then.
    pub(super) fn absorb(&mut self, other: &Self) -> bool {
        let is_same =
            self.format == other.format && self.measurement == other.measurement && self.columns == other.columns;
        self.similar_files += u64::from(is_same);
        is_same
    }

    /// Keeps a row if it is among the first.
    pub(super) fn offer(&mut self, row: &PackedRow) {
        if self.rows.len() < ROWS_SHOWN {
            let row = row.to_wire();
            self.rows.push(RowPreview {
                time: row.time.map(|nanos| Timestamp::new(nanos).map_or(nanos.to_string(), |time| time.to_string())),
                measurement: row.measurement,
                tags: row.tags.into_iter().map(|tag| (tag.key, tag.value)).collect(),
                fields: row.fields.into_iter().filter_map(|field| Some((field.name, json(field.value?)))).collect(),
            });
        }
    }

    /// Renders a title and two tables, each followed by an empty line.
    pub(super) fn text(&self) -> String {
        let mut text = self.file.clone();
        if self.similar_files > 0 {
            text += &format!(" and {} like it", counted(self.similar_files, "file"));
        }
        let measurement = self.measurement.as_ref().map(|name| format!(", measurement {name:?}"));
        text += &format!(": {}{}\n\n", self.format, measurement.unwrap_or_default());
        if !self.columns.is_empty() {
            let columns = self.columns.iter().map(|ColumnPreview { column, role, name }| {
                vec![column.clone(), if name == column { role.clone() } else { format!("{role}, named {name:?}") }]
            });
            text += &(table::render(&["column", "becomes"].map(table::text), columns) + "\n");
        }
        let rows = self.rows.iter().map(|row| {
            let time = row.time.as_deref().unwrap_or("when sent");
            vec![time.to_owned(), row.measurement.clone(), pairs(&row.tags), pairs(&row.fields)]
        });
        text + &table::render(&["time", "measurement", "tags", "fields"].map(table::text), rows) + "\n"
    }
}

fn json(value: Value) -> serde_json::Value {
    match value {
        Value::F64(float) if !float.is_finite() => float.to_string().into(),
        Value::F64(float) => float.into(),
        Value::I64(integer) => integer.into(),
        Value::U64(unsigned) => unsigned.into(),
        Value::Boolean(boolean) => boolean.into(),
        Value::Text(text) => text.into(),
    }
}

fn pairs(values: &BTreeMap<String, impl std::fmt::Display>) -> String {
    Vec::from_iter(values.iter().map(|(name, value)| format!("{name}={value}"))).join(",")
}
