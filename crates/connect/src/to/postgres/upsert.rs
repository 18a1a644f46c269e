//! Collects rows of one table, and upserts them by one statement with an array for each column.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_client::WrittenRow;
use meridian_env::hash_secret;
use meridian_proto::v1;
use meridian_types::{FieldType, Map, Timestamp, ValueRef};
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use super::error::PostgresError;
use super::names::quote;
use super::table::{CopyTable, split_time};

/// Size of the arrays at which a statement is sent.
const STATEMENT_BYTES: usize = 4 << 20;

/// A series as its table has it.
#[derive(Debug)]
pub(super) struct SeriesColumns {
    id: u128,
    /// The column of each tag.
    columns: Vec<usize>,
    text_bytes: usize,
}

impl SeriesColumns {
    pub(super) fn new(tags: &[v1::Tag], columns: Vec<usize>) -> Self {
        Self { id: series_id(tags), columns, text_bytes: tags.iter().map(|tag| tag.value.len()).sum() }
    }
}

/// Returns the first half of the SHA-256 of the sorted tags, with NUL after each name and value. It is stored.
fn series_id(tags: &[v1::Tag]) -> u128 {
    let mut sorted: Vec<_> = tags.iter().map(|tag| [tag.key.as_str(), "\0", tag.value.as_str(), "\0"]).collect();
    sorted.sort_unstable();
    let hash = hash_secret(sorted.as_flattened().concat().as_bytes()).0;
    u128::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
}

/// Rows that wait for their statement. Each series and time is there once, since an upsert cannot change a row twice.
#[derive(Default, Debug)]
pub(super) struct PendingRows<'a> {
    pub(super) rows: Vec<PendingRow<'a>>,
    places: Map<(u128, Timestamp), usize>,
    text_bytes: usize,
}

/// All writes to one series and time.
#[derive(Debug)]
pub(super) struct PendingRow<'a> {
    pub(super) first: WrittenRow<'a>,
    pub(super) writes: u64,
    series: Arc<SeriesColumns>,
    /// Columns and their values, of which the later one counts.
    values: Vec<(usize, ValueRef<'a>)>,
}

impl<'a> PendingRows<'a> {
    pub(super) fn push(
        &mut self,
        row: WrittenRow<'a>,
        series: &Arc<SeriesColumns>,
        values: Vec<(usize, ValueRef<'a>)>,
    ) {
        let texts = values.iter().map(|(_, value)| if let ValueRef::Str(text) = value { text.len() } else { 0 });
        self.text_bytes += series.text_bytes + texts.sum::<usize>();
        let place = *self.places.entry((series.id, row.time())).or_insert(self.rows.len());
        match self.rows.get_mut(place) {
            Some(pending) => {
                pending.values.extend(values);
                pending.writes += 1;
            }
            None => self.rows.push(PendingRow { first: row, writes: 1, series: Arc::clone(series), values }),
        }
    }

    pub(super) fn is_full(&self, table: &CopyTable) -> bool {
        self.text_bytes + self.rows.len() * (64 + 12 * table.columns.len()) >= STATEMENT_BYTES
    }
}

/// Inserts the rows. Of those that exist, it changes only the fields that have a value.
pub(super) async fn upsert(client: &Client, table: &CopyTable, rows: &[PendingRow<'_>]) -> Result<(), PostgresError> {
    let (times, nanos): (Vec<_>, Vec<_>) = rows.iter().map(|row| split_time(row.first.time())).unzip();
    let ids: Vec<String> = rows.iter().map(|row| format!("{:032x}", row.series.id)).collect();
    let arrays = arrays(table, rows);
    let mut values: Vec<(&(dyn ToSql + Sync), Type)> =
        vec![(&times, Type::TIMESTAMPTZ_ARRAY), (&nanos, Type::INT2_ARRAY), (&ids, Type::TEXT_ARRAY)];
    let (mut names, mut selects, mut updates) = (String::new(), String::new(), Vec::new());
    for (column, array) in &arrays {
        let (name, field_type) = (quote(&table.columns[*column].name), table.columns[*column].field_type);
        values.push(array.parameter());
        names += &format!(", {name}");
        let cast = if field_type == Some(FieldType::U64) { "::numeric" } else { "" };
        selects += &format!(", unnest(${}){cast}", values.len());
        updates.extend(field_type.map(|_| format!("{name} = coalesce(excluded.{name}, stored.{name})")));
    }
    let sql = format!(
        "INSERT INTO {} AS stored (time, time_ns, series_id{names})
         SELECT unnest($1), unnest($2), unnest($3)::uuid{selects}
         ON CONFLICT (time, time_ns, series_id) DO UPDATE SET {}",
        table.sql,
        updates.join(", ")
    );
    client.execute_typed(&sql, &values).await?;
    Ok(())
}

/// Returns the values of each column that has any.
fn arrays<'a>(table: &CopyTable, rows: &[PendingRow<'a>]) -> BTreeMap<usize, ColumnArray<'a>> {
    let mut arrays = BTreeMap::new();
    for (index, row) in rows.iter().enumerate() {
        let tags = row.first.tags().iter().map(|tag| ValueRef::Str(&tag.value));
        for (column, value) in row.series.columns.iter().copied().zip(tags).chain(row.values.iter().copied()) {
            let field_type = table.columns[column].field_type.unwrap_or(FieldType::Str);
            let array = arrays.entry(column).or_insert_with(|| ColumnArray::new(field_type, rows.len()));
            array.set(index, value.stored_as(field_type));
        }
    }
    arrays
}

/// Values of one column, as they are sent.
enum ColumnArray<'a> {
    Floats(Vec<Option<f64>>),
    Integers(Vec<Option<i64>>),
    Booleans(Vec<Option<bool>>),
    /// Also unsigned integers, for which PostgreSQL has no type of fixed size.
    Texts(Vec<Option<Cow<'a, str>>>),
}

impl<'a> ColumnArray<'a> {
    fn new(field_type: FieldType, rows: usize) -> Self {
        match field_type {
            FieldType::F64 => Self::Floats(vec![None; rows]),
            FieldType::I64 => Self::Integers(vec![None; rows]),
            FieldType::Bool => Self::Booleans(vec![None; rows]),
            FieldType::U64 | FieldType::Str => Self::Texts(vec![None; rows]),
        }
    }

    fn set(&mut self, row: usize, value: ValueRef<'a>) {
        match (self, value) {
            (Self::Floats(all), ValueRef::F64(value)) => all[row] = Some(value),
            (Self::Integers(all), ValueRef::I64(value)) => all[row] = Some(value),
            (Self::Booleans(all), ValueRef::Bool(value)) => all[row] = Some(value),
            (Self::Texts(all), ValueRef::U64(value)) => all[row] = Some(value.to_string().into()),
            // PostgreSQL's text cannot hold NUL.
            (Self::Texts(all), ValueRef::Str(text)) if text.contains('\0') => {
                all[row] = Some(text.replace('\0', "\u{fffd}").into());
            }
            (Self::Texts(all), ValueRef::Str(text)) => all[row] = Some(text.into()),
            _ => unreachable!("the column was chosen for the type of the value, and keeps it while rows wait"),
        }
    }

    fn parameter(&self) -> (&(dyn ToSql + Sync), Type) {
        match self {
            Self::Floats(all) => (all, Type::FLOAT8_ARRAY),
            Self::Integers(all) => (all, Type::INT8_ARRAY),
            Self::Booleans(all) => (all, Type::BOOL_ARRAY),
            Self::Texts(all) => (all, Type::TEXT_ARRAY),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(tags: &[(&str, &str)]) -> u128 {
        series_id(
            &tags.iter().map(|&(key, value)| v1::Tag { key: key.into(), value: value.into() }).collect::<Vec<_>>(),
        )
    }

    #[test]
    fn the_id_of_a_series_stays() {
        assert_eq!(id(&[]), 0xe3b0c442_98fc1c14_9afbf4c8_996fb924);
        assert_eq!(id(&[("site", "a"), ("city", "oslo")]), 0x7498e83b_798a6ba5_e4e41c6c_ea2b96f8);
        assert_ne!(id(&[("a", "bc")]), id(&[("ab", "c")]));
    }
}
