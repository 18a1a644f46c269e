//! The table of one measurement: its key, a column for each tag and field, and deletes from it.
//!
//! The key is `time`, `time_ns` and `series_id`. `time_ns` has the nanoseconds that `timestamptz` lacks. `series_id` is
//! a hash of the tags, which may be too long for an index, and may gain columns. TimescaleDB needs `time` in the key.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use meridian_client::DeletedRows;
use meridian_types::{Code, Failure, FieldType, Timestamp};
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use super::error::PostgresError;
use super::names::{candidates, quote};
use super::schema::query;

/// PostgreSQL's limit on the columns of a table. Dropped ones count.
pub(super) const COLUMNS_MAX: i16 = 1_600;
/// Type of a tag in `meridian_columns`. Fields have the names of their types.
const TAG: &str = "tag";

/// A table, as far as the pipeline knows it.
#[derive(Debug)]
pub(super) struct CopyTable {
    /// The schema in quotes.
    schema: String,
    name: String,
    /// Schema and name in quotes.
    pub(super) sql: String,
    pub(super) columns: Vec<CopyColumn>,
    /// Indexes into `columns`, by name.
    tags: BTreeMap<String, usize>,
    /// A field has several columns if it had values of two types at once.
    fields: BTreeMap<String, Vec<usize>>,
    /// Names of all columns, also those of the system and of the user.
    taken: BTreeSet<String>,
    /// Number of the last column in PostgreSQL.
    last_number: i16,
}

/// The column of a tag or field.
#[derive(Debug)]
pub(super) struct CopyColumn {
    pub(super) name: String,
    /// `None` for a tag.
    pub(super) field_type: Option<FieldType>,
}

impl CopyTable {
    /// Describes a table whose columns are not noted yet.
    pub(super) fn new(schema: &str, name: &str) -> Self {
        Self {
            schema: schema.to_owned(),
            name: name.to_owned(),
            sql: format!("{schema}.{}", quote(name)),
            columns: Vec::new(),
            tags: BTreeMap::new(),
            fields: BTreeMap::new(),
            taken: BTreeSet::new(),
            last_number: 0,
        }
    }

    /// Creates a table that has only its key.
    pub(super) async fn create(client: &Client, schema: &str, name: &str) -> Result<Self, PostgresError> {
        let mut table = Self::new(schema, name);
        let columns = "time timestamptz, series_id uuid, time_ns smallint, PRIMARY KEY (time, time_ns, series_id)";
        client.batch_execute(&format!("CREATE TABLE {} ({columns})", table.sql)).await?;
        let sql = "SELECT attname::text, attnum FROM pg_attribute WHERE attrelid = $1::regclass";
        for row in query(client, sql, &[&table.sql]).await? {
            table.note_column(row.try_get(0)?, row.try_get(1)?, None)?;
        }
        Ok(table)
    }

    /// Notes a column that exists. `source` has the name and the type of its tag or field.
    pub(super) fn note_column(
        &mut self,
        column: &str,
        number: i16,
        source: Option<(&str, &str)>,
    ) -> Result<(), PostgresError> {
        self.taken.insert(column.to_owned());
        self.last_number = self.last_number.max(number);
        let Some((name, type_name)) = source else { return Ok(()) };
        let field_type = FieldType::ALL.into_iter().find(|known| known.name() == type_name);
        if field_type.is_some() {
            self.fields.entry(name.to_owned()).or_default().push(self.columns.len());
        } else if type_name == TAG {
            self.tags.insert(name.to_owned(), self.columns.len());
        } else {
            let text = format!("meridian_columns has the unknown type {type_name:?} for {column:?} of {}", self.sql);
            return Err(PostgresError::Refused(Failure::new(Code::BadRequest, text)));
        }
        self.columns.push(CopyColumn { name: column.to_owned(), field_type });
        Ok(())
    }

    /// Returns the column of a tag, which is added if there is none. Returns `None` if the table is full.
    pub(super) async fn tag_column(&mut self, client: &Client, tag: &str) -> Result<Option<usize>, PostgresError> {
        match self.tags.get(tag) {
            Some(column) => Ok(Some(*column)),
            None => self.add_column(client, tag, None).await,
        }
    }

    /// True if the field has a column, but none of this type.
    pub(super) fn has_other_type(&self, field: &str, field_type: FieldType) -> bool {
        self.fields.contains_key(field) && self.typed_column(field, field_type).is_none()
    }

    fn typed_column(&self, field: &str, field_type: FieldType) -> Option<usize> {
        self.fields.get(field)?.iter().copied().find(|column| self.columns[*column].field_type == Some(field_type))
    }

    /// Returns the column for values of a field, which is added or changed if need be. Returns `None` if the table is
    /// full. A field changes its type by `db alter --float`, and after its measurement was dropped.
    pub(super) async fn field_column(
        &mut self,
        client: &Client,
        field: &str,
        field_type: FieldType,
    ) -> Result<Option<usize>, PostgresError> {
        if let Some(column) = self.typed_column(field, field_type) {
            return Ok(Some(column));
        }
        let Some(&column) = self.fields.get(field).and_then(|columns| columns.first()) else {
            return self.add_column(client, field, Some(field_type)).await;
        };
        let name = quote(&self.columns[column].name);
        let any_value = format!("SELECT FROM {} WHERE {name} IS NOT NULL LIMIT 1", self.sql);
        let old_values = match self.columns[column].field_type {
            _ if query(client, &any_value, &[]).await?.is_empty() => "NULL",
            Some(old) if old.is_whole() && field_type == FieldType::F64 => &name,
            // These were written before the field became a float.
            Some(FieldType::F64) if field_type.is_whole() => return Ok(Some(column)),
            _ => return self.add_column(client, field, Some(field_type)).await,
        };
        let sql_type = sql_type(Some(field_type));
        client
            .batch_execute(&format!("ALTER TABLE {} ALTER {name} TYPE {sql_type} USING {old_values}", self.sql))
            .await?;
        let list =
            format!("UPDATE {}.meridian_columns SET type = $3 WHERE table_name = $1 AND column_name = $2", self.schema);
        query(client, &list, &[&self.name, &self.columns[column].name, field_type.name()]).await?;
        self.columns[column].field_type = Some(field_type);
        Ok(Some(column))
    }

    async fn add_column(
        &mut self,
        client: &Client,
        name: &str,
        field_type: Option<FieldType>,
    ) -> Result<Option<usize>, PostgresError> {
        if self.last_number >= COLUMNS_MAX {
            return Ok(None);
        }
        let (kind, type_name) = field_type.map_or((TAG, TAG), |field_type| ("field", field_type.name()));
        let column =
            candidates(name, kind).find(|column| !self.taken.contains(column)).expect("candidates have no end");
        client
            .batch_execute(&format!("ALTER TABLE {} ADD {} {}", self.sql, quote(&column), sql_type(field_type)))
            .await?;
        // The column may be listed still, if somebody has dropped it.
        let list = format!(
            "INSERT INTO {}.meridian_columns VALUES ($1, $2, $3, $4)
             ON CONFLICT (table_name, column_name) DO UPDATE SET name = $3, type = $4",
            self.schema
        );
        query(client, &list, &[&self.name, &column, name, type_name]).await?;
        if column != name {
            tracing::warn!(table = self.name, name, column, "the name is taken or too long, so the column has another");
        }
        self.note_column(&column, self.last_number + 1, Some((name, type_name)))?;
        Ok(Some(self.columns.len() - 1))
    }

    /// Deletes the rows that match.
    pub(super) async fn delete(&self, client: &Client, deleted: &DeletedRows) -> Result<(), PostgresError> {
        let (start, end) = (split_time(deleted.range.start()), split_time(deleted.range.end()));
        let mut values: Vec<(&(dyn ToSql + Sync), Type)> = vec![
            (&start.0, Type::TIMESTAMPTZ),
            (&start.1, Type::INT2),
            (&end.0, Type::TIMESTAMPTZ),
            (&end.1, Type::INT2),
        ];
        // Only the plain bounds let PostgreSQL skip partitions.
        let mut sql = format!(
            "DELETE FROM {}
             WHERE time BETWEEN $1 AND $3 AND (time, time_ns) >= ($1, $2) AND (time, time_ns) < ($3, $4)",
            self.sql
        );
        for condition in &deleted.conditions {
            // No tag has NUL, and PostgreSQL would refuse it.
            match self.tags.get(&condition.tag).filter(|_| !condition.value.contains('\0')) {
                Some(column) => {
                    values.push((&condition.value, Type::TEXT));
                    let operator = if condition.is_equal { "=" } else { "<>" };
                    let name = quote(&self.columns[*column].name);
                    // The plain comparison can use an index that the user has added.
                    let is_plain = condition.is_equal && !condition.value.is_empty();
                    let tag = if is_plain { name } else { format!("coalesce({name}, '')") };
                    sql += &format!(" AND {tag} {operator} ${}", values.len());
                }
                None if condition.is_equal == condition.value.is_empty() => {}
                None => return Ok(()),
            }
        }
        client.execute_typed(&sql, &values).await?;
        Ok(())
    }
}

/// Returns the type of the column of a field, or of a tag.
fn sql_type(field_type: Option<FieldType>) -> &'static str {
    match field_type {
        Some(FieldType::F64) => "double precision",
        Some(FieldType::I64) => "bigint",
        Some(FieldType::U64) => "numeric(20)",
        Some(FieldType::Bool) => "boolean",
        Some(FieldType::Str) | None => "text",
    }
}

/// Returns the values of `time` and `time_ns`: the time rounded down to microseconds, and the rest.
pub(super) fn split_time(time: Timestamp) -> (SystemTime, i16) {
    let (micros, nanos) = (time.nanos().div_euclid(1_000), time.nanos().rem_euclid(1_000));
    let span = Duration::from_micros(micros.unsigned_abs());
    (if micros < 0 { SystemTime::UNIX_EPOCH - span } else { SystemTime::UNIX_EPOCH + span }, nanos as i16)
}
