//! The changes of tables that a transaction can hold until it commits.

use std::collections::BTreeSet;

use meridian_types::{Code, FieldType, Timestamp, Value};
use serde::{Deserialize, Serialize};

use crate::SqlError;

/// A change of one table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct TableChange {
    /// The retention policy, as `database/policy`.
    pub database: String,
    /// Name of the measurement.
    pub table: String,
    /// The change itself.
    pub action: TableAction,
}

/// The kinds of [`TableChange`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum TableAction {
    /// Declares the table.
    Create {
        /// Its columns, in SQL.
        declaration: String,
        /// Those of them that are fields.
        fields: Vec<(String, FieldType)>,
    },
    /// Drops the table with all its rows.
    Drop,
    /// Stores rows.
    Insert {
        /// The rows.
        rows: Vec<InsertedRow>,
        /// True if the transaction must pass [`check_distinct`].
        must_differ: bool,
    },
}

/// A row of `INSERT` or `COPY`.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
pub struct InsertedRow {
    /// Nanoseconds since 1970.
    pub time: i64,
    /// Tags in the order of their names, of which none is empty.
    pub tags: Vec<(String, String)>,
    /// Fields, of which there is at least one.
    pub fields: Vec<(String, WireValue)>,
}

/// A [`Value`] that can be sent.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "these are the variants of `Value`")]
pub enum WireValue {
    F64(f64),
    I64(i64),
    U64(u64),
    Bool(bool),
    Str(String),
}

impl From<WireValue> for Value {
    fn from(value: WireValue) -> Self {
        match value {
            WireValue::F64(value) => Self::F64(value),
            WireValue::I64(value) => Self::I64(value),
            WireValue::U64(value) => Self::U64(value),
            WireValue::Bool(value) => Self::Bool(value),
            WireValue::Str(value) => Self::Str(value),
        }
    }
}

/// Encodes rows. The bytes of several calls can be joined.
pub fn encode_rows_of_insert(rows: &[InsertedRow]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for row in rows {
        postcard::to_extend(row, &mut bytes).expect("a vector takes everything");
    }
    bytes.shrink_to_fit();
    bytes
}

/// Decodes what [`encode_rows_of_insert`] has written in this program.
pub fn decode_rows_of_insert(mut bytes: &[u8]) -> Vec<InsertedRow> {
    let next = || postcard::take_from_bytes(bytes).ok().map(|(row, rest)| (bytes = rest, row).1);
    std::iter::from_fn(next).collect()
}

/// Refuses a row with the time and the tags of an earlier one, which it would replace. Whoever declares a table without
/// a key expects to keep both. `seen` has hashes of the earlier rows.
pub fn check_distinct<'a>(
    table: &str,
    mut rows: impl Iterator<Item = &'a InsertedRow>,
    seen: &mut BTreeSet<u128>,
) -> Result<(), SqlError> {
    let hash =
        |row: &InsertedRow| xxhash_rust::xxh3::xxh3_128(&postcard::to_vec(&(row.time, &row.tags)).unwrap_or_default());
    let Some(row) = rows.find(|row| !seen.insert(hash(row))) else { return Ok(()) };
    let text = format!(
        "two rows of {table:?} have the time {} and the same tags, so one would replace the other: declare the column \
         that tells them apart as text, or allow this with a PRIMARY KEY",
        Timestamp::default().saturating_add(row.time)
    );
    Err(SqlError::new(Code::BadQuery, "23505", text))
}
