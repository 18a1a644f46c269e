//! The schema of a copy, and its three tables of bookkeeping: the position of each pipeline, the measurement of each
//! table, and the tag or field of each column. Never touches a table that is not listed there.

use std::collections::BTreeMap;

use meridian_types::{Code, Failure};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

use super::error::PostgresError;
use super::names::{candidates, quote};
use super::table::CopyTable;

/// Begins a transaction. One that waits for a lock makes all later readers wait, and so does that of a lost client.
///
/// The limits on its time and on the rows that TimescaleDB decompresses are lifted, where the server has them. A delete
/// cannot be made smaller, so it would fail at each attempt.
pub(super) const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '10s'; \
    SET LOCAL idle_in_transaction_session_timeout = '2min'; \
    SELECT set_config(setting, '0', true) FROM unnest(ARRAY['statement_timeout', 'transaction_timeout', \
        'timescaledb.max_tuples_decompressed_per_dml_transaction']) setting \
    WHERE current_setting(setting, true) IS NOT NULL";
/// Lets one pipeline at a time create tables. The key is `meridian` in ASCII.
const LOCK_NAMES: &str = "SELECT pg_advisory_xact_lock(x'6d6572696469616e'::bigint)";

/// The tables that one pipeline keeps.
#[derive(Debug)]
pub(super) struct CopySchema {
    name: String,
    /// The name in quotes.
    sql: String,
    pipeline: String,
    /// Random number of this run. The latest run writes its own beside the position, which stops any earlier one.
    owner: i64,
    has_claimed: bool,
    /// By measurement.
    pub(super) tables: BTreeMap<String, CopyTable>,
}

impl CopySchema {
    pub(super) fn new(name: &str, pipeline: &str, owner: i64) -> Self {
        let (sql, tables) = (quote(name), BTreeMap::new());
        Self { name: name.to_owned(), sql, pipeline: pipeline.to_owned(), owner, has_claimed: false, tables }
    }

    /// Names the place of the position for messages.
    pub(super) fn position_place(&self) -> String {
        format!("the row of the pipeline {:?} in {}.meridian_positions", self.pipeline, self.sql)
    }

    /// Creates the schema and the bookkeeping, where they are missing.
    pub(super) async fn prepare(&self, client: &Client) -> Result<(), PostgresError> {
        let schema = &self.sql;
        client.batch_execute(&format!("{BEGIN}; {LOCK_NAMES}")).await?;
        let sql = "SELECT current_setting('server_encoding'), EXISTS (SELECT FROM pg_namespace WHERE nspname = $1)";
        let found = client.query_typed_one(sql, &[(&self.name, Type::TEXT)]).await?;
        let encoding: &str = found.try_get(0)?;
        if !matches!(encoding, "UTF8" | "SQL_ASCII") {
            let text = format!("PostgreSQL's database has the encoding {encoding}: create one with UTF8");
            return Err(PostgresError::Refused(Failure::new(Code::BadRequest, text)));
        }
        // `IF NOT EXISTS` would need the right to create schemas even if this one exists.
        if !found.try_get::<_, bool>(1)? {
            client.batch_execute(&format!("CREATE SCHEMA {schema}")).await?;
        }
        let tables = format!(
            "CREATE TABLE IF NOT EXISTS {schema}.meridian_positions (
                 pipeline text PRIMARY KEY, position text, owner bigint NOT NULL, updated timestamptz);
             CREATE TABLE IF NOT EXISTS {schema}.meridian_tables (
                 table_name text PRIMARY KEY, measurement text NOT NULL, pipeline text NOT NULL);
             CREATE TABLE IF NOT EXISTS {schema}.meridian_columns (
                 table_name text REFERENCES {schema}.meridian_tables ON UPDATE CASCADE ON DELETE CASCADE,
                 column_name text, name text NOT NULL, type text NOT NULL, PRIMARY KEY (table_name, column_name));
             COMMIT"
        );
        Ok(client.batch_execute(&tables).await?)
    }

    /// Returns the stored position, once no earlier transaction can change it. The first call takes the pipeline over.
    pub(super) async fn claim_position(&mut self, client: &Client) -> Result<Option<String>, PostgresError> {
        let schema = &self.sql;
        let sql = match self.has_claimed {
            true => {
                format!(
                    "SELECT position FROM {schema}.meridian_positions WHERE pipeline = $1 AND owner = $2 FOR UPDATE"
                )
            }
            false => format!(
                "INSERT INTO {schema}.meridian_positions (pipeline, owner) VALUES ($1, $2)
                 ON CONFLICT (pipeline) DO UPDATE SET owner = $2 RETURNING position"
            ),
        };
        client.batch_execute(BEGIN).await?;
        let row = client.query_typed_opt(&sql, &[(&self.pipeline, Type::TEXT), (&self.owner, Type::INT8)]).await?;
        let position = row.ok_or_else(|| self.taken_over())?.try_get(0)?;
        client.batch_execute("COMMIT").await?;
        self.has_claimed = true;
        Ok(position)
    }

    /// Locks the pipeline's row for this transaction, and stores the position if there is one.
    pub(super) async fn store_position(&self, client: &Client, position: Option<&str>) -> Result<(), PostgresError> {
        let sql = format!(
            "UPDATE {}.meridian_positions SET position = coalesce($3, position), updated = now()
             WHERE pipeline = $1 AND owner = $2",
            self.sql
        );
        let values = [(&self.pipeline as _, Type::TEXT), (&self.owner as _, Type::INT8), (&position as _, Type::TEXT)];
        if client.execute_typed(&sql, &values).await? == 0 { Err(self.taken_over()) } else { Ok(()) }
    }

    fn taken_over(&self) -> PostgresError {
        let text = format!(
            "{} was taken over by another process, deleted or restored: run each pipeline once, under its own name",
            self.position_place()
        );
        PostgresError::Refused(Failure::new(Code::InUse, text))
    }

    /// Reads the pipeline's tables. Those that somebody has dropped are forgotten, and come back with their next rows.
    pub(super) async fn load_tables(&mut self, client: &Client) -> Result<(), PostgresError> {
        let schema = &self.sql;
        let relation = "to_regclass(format('%I.%I', $1, t.table_name))";
        let forget_tables = format!(
            "DELETE FROM {schema}.meridian_tables t WHERE pipeline = $2 AND {relation} IS NULL RETURNING table_name"
        );
        let forget_columns = format!(
            "DELETE FROM {schema}.meridian_columns c USING {schema}.meridian_tables t
             WHERE c.table_name = t.table_name AND pipeline = $2 AND NOT EXISTS (
                 SELECT FROM pg_attribute WHERE attrelid = {relation} AND attname = column_name::name)
             RETURNING t.table_name || '.' || column_name"
        );
        for sql in [forget_tables, forget_columns] {
            for row in query(client, &sql, &[&self.name, &self.pipeline]).await? {
                let name: &str = row.try_get(0)?;
                tracing::warn!(
                    name,
                    "a table or column was dropped; it will have only the values that arrive from now"
                );
            }
        }
        let columns = format!(
            "SELECT measurement, t.table_name, attname::text, attnum, name, type FROM {schema}.meridian_tables t
             JOIN pg_attribute ON attrelid = {relation}
             LEFT JOIN {schema}.meridian_columns c ON c.table_name = t.table_name AND column_name = attname::text
             WHERE pipeline = $2 ORDER BY attnum"
        );
        self.tables.clear();
        for row in query(client, &columns, &[&self.name, &self.pipeline]).await? {
            let name: &str = row.try_get(1)?;
            let table = self.tables.entry(row.try_get(0)?).or_insert_with(|| CopyTable::new(schema, name));
            let source = row.try_get::<_, Option<&str>>(4)?.zip(row.try_get(5)?);
            table.note_column(row.try_get(2)?, row.try_get(3)?, source)?;
        }
        Ok(())
    }

    /// Returns the table of a measurement, which is created if there is none.
    pub(super) async fn table(&mut self, client: &Client, measurement: &str) -> Result<&mut CopyTable, PostgresError> {
        if !self.tables.contains_key(measurement) {
            let table = self.create_table(client, measurement).await?;
            self.tables.insert(measurement.to_owned(), table);
        }
        Ok(self.tables.get_mut(measurement).expect("it was there, or has been added"))
    }

    async fn create_table(&self, client: &Client, measurement: &str) -> Result<CopyTable, PostgresError> {
        let schema = &self.sql;
        client.batch_execute(LOCK_NAMES).await?;
        let others = format!(
            "DELETE FROM {schema}.meridian_tables WHERE measurement = $2
             RETURNING pipeline, to_regclass(format('%I.%I', $1, table_name)) IS NOT NULL"
        );
        for other in query(client, &others, &[&self.name, measurement]).await? {
            // The error undoes the delete.
            if other.try_get(1)? {
                let text = format!(
                    "the pipeline {:?} keeps {measurement:?} in the schema {schema} already: set another schema",
                    other.try_get::<_, &str>(0)?
                );
                return Err(PostgresError::Refused(Failure::new(Code::InUse, text)));
            }
        }
        let name = self.free_name(client, measurement).await?;
        let list = format!("INSERT INTO {schema}.meridian_tables VALUES ($1, $2, $3)");
        query(client, &list, &[&name, measurement, &self.pipeline]).await?;
        if name != measurement {
            tracing::warn!(measurement, table = name, "the name is taken or too long, so the table has another");
        }
        CopyTable::create(client, schema, &name).await
    }

    async fn free_name(&self, client: &Client, measurement: &str) -> Result<String, PostgresError> {
        // A table shares its name with indexes, views and types. PostgreSQL renames array types that are in the way.
        let is_taken = format!(
            "SELECT FROM pg_namespace n WHERE nspname = $1 AND (
                 EXISTS (SELECT FROM pg_class WHERE relnamespace = n.oid AND relname = $2::name)
                 OR EXISTS (SELECT FROM pg_type WHERE typnamespace = n.oid AND typname = $2::name AND typelem = 0)
                 OR EXISTS (SELECT FROM {}.meridian_tables WHERE table_name = $2))",
            self.sql
        );
        let mut names = candidates(measurement, "table");
        loop {
            let name = names.next().expect("candidates have no end");
            if query(client, &is_taken, &[&self.name, &name]).await?.is_empty() {
                return Ok(name);
            }
        }
    }
}

/// Runs a statement whose parameters are all text.
pub(super) async fn query(client: &Client, sql: &str, texts: &[&str]) -> Result<Vec<Row>, PostgresError> {
    let values: Vec<_> = texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)).collect();
    Ok(client.query_typed(sql, &values).await?)
}
