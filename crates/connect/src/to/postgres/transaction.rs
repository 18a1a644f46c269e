//! Applies one batch. The writes between two deletes are grouped by their tables.
//!
//! A batch is one transaction, or several if it changes too many tables. The position is in the last one. So after a
//! failure the whole batch is applied again, which gives the same rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_client::{DeletedRows, WrittenRow, WrittenRows};
use meridian_proto::v1;
use tokio_postgres::Client;

use super::error::PostgresError;
use super::schema::{BEGIN, CopySchema};
use super::table::{COLUMNS_MAX, CopyTable};
use super::upsert::{PendingRows, SeriesColumns, upsert};
use crate::to::{Change, row_name};

/// Counts of a batch, to be reported once it has committed.
#[derive(Default, Debug)]
pub(super) struct BatchOutcome {
    pub(super) rows: u64,
    pub(super) deletes: u64,
    /// Names of rows, and reasons.
    pub(super) rejected: Vec<(String, String)>,
}

/// A transaction that has not begun.
pub(super) struct BatchTransaction<'a> {
    client: &'a Client,
    schema: &'a mut CopySchema,
    /// Measurements whose tables the open transaction has locked.
    locked: BTreeSet<String>,
    tables_max: usize,
    /// True to find and reject the rows that a table cannot hold. That needs a savepoint for each statement.
    isolates_rows: bool,
    outcome: BatchOutcome,
}

impl<'a> BatchTransaction<'a> {
    pub(super) fn new(client: &'a Client, schema: &'a mut CopySchema, tables_max: usize, isolates_rows: bool) -> Self {
        Self { client, schema, locked: BTreeSet::new(), tables_max, isolates_rows, outcome: BatchOutcome::default() }
    }

    /// Applies and commits. After an error, the transaction is still open, and `schema` may have columns of it.
    pub(super) async fn run(
        mut self,
        changes: &[Change],
        position: Option<&str>,
    ) -> Result<BatchOutcome, PostgresError> {
        self.client.batch_execute(BEGIN).await?;
        let mut writes: BTreeMap<&str, Vec<&WrittenRows>> = BTreeMap::new();
        for change in changes {
            match change {
                Change::Write(rows) if rows.is_empty() => {}
                Change::Write(rows) => writes.entry(rows.measurement()).or_default().push(rows),
                Change::Delete(deleted) => {
                    self.write(std::mem::take(&mut writes)).await?;
                    self.delete(deleted).await?;
                }
            }
        }
        self.write(writes).await?;
        self.schema.store_position(self.client, position).await?;
        self.client.batch_execute("COMMIT").await?;
        Ok(self.outcome)
    }

    /// Prepares to change the table of a measurement. Begins another transaction if this one has enough tables.
    async fn make_room_for(&mut self, measurement: &str) -> Result<(), PostgresError> {
        if self.locked.len() >= self.tables_max && !self.locked.contains(measurement) {
            self.client.batch_execute(&format!("COMMIT; {BEGIN}")).await?;
            self.locked.clear();
        }
        if self.locked.is_empty() {
            // This fails if another process has taken the pipeline over, and keeps others from doing so meanwhile.
            self.schema.store_position(self.client, None).await?;
        }
        self.locked.insert(measurement.to_owned());
        Ok(())
    }

    async fn write(&mut self, writes: BTreeMap<&str, Vec<&WrittenRows>>) -> Result<(), PostgresError> {
        for (measurement, events) in writes {
            self.make_room_for(measurement).await?;
            let mut writer = TableWriter {
                client: self.client,
                measurement,
                table: self.schema.table(self.client, measurement).await?,
                isolates_rows: self.isolates_rows,
                outcome: &mut self.outcome,
                pending: PendingRows::default(),
            };
            for rows in events {
                writer.write(rows).await?;
            }
            writer.flush().await?;
        }
        Ok(())
    }

    async fn delete(&mut self, deleted: &DeletedRows) -> Result<(), PostgresError> {
        let measurements: Vec<String> = match &deleted.measurement {
            Some(measurement) => {
                self.schema.tables.contains_key(measurement).then(|| measurement.clone()).into_iter().collect()
            }
            None => self.schema.tables.keys().cloned().collect(),
        };
        for measurement in measurements {
            self.make_room_for(&measurement).await?;
            self.schema.tables[&measurement].delete(self.client, deleted).await?;
        }
        self.outcome.deletes += 1;
        Ok(())
    }
}

/// Writes events to one table, with few statements.
struct TableWriter<'a> {
    client: &'a Client,
    measurement: &'a str,
    table: &'a mut CopyTable,
    isolates_rows: bool,
    outcome: &'a mut BatchOutcome,
    pending: PendingRows<'a>,
}

impl<'a> TableWriter<'a> {
    async fn write(&mut self, rows: &'a WrittenRows) -> Result<(), PostgresError> {
        // Tags come first, so that they get the plain name where a field has the same.
        let mut series = Vec::new();
        for set in rows.series() {
            series.push(self.series_columns(&set.tags).await?);
        }
        let columns = self.field_columns(rows).await?;
        for row in rows.iter() {
            let values = row.values().zip(&columns).filter_map(|(value, column)| Some(column.zip(Some(value?))));
            match (&series[row.series()], values.collect::<Option<Vec<_>>>()) {
                (_, Some(values)) if values.is_empty() => {}
                (Some(series), Some(values)) => self.pending.push(row, series, values),
                _ => {
                    self.reject(row, format!("it needs a new column, and the table has all {COLUMNS_MAX} it may have"))
                }
            }
            if self.pending.is_full(self.table) {
                self.flush().await?;
            }
        }
        Ok(())
    }

    /// Returns `None` if a tag gets no column.
    async fn series_columns(&mut self, tags: &[v1::Tag]) -> Result<Option<Arc<SeriesColumns>>, PostgresError> {
        let mut columns = Vec::new();
        for tag in tags {
            let Some(column) = self.table.tag_column(self.client, &tag.key).await? else { return Ok(None) };
            columns.push(column);
        }
        Ok(Some(Arc::new(SeriesColumns::new(tags, columns))))
    }

    /// Returns the column of each field, or `None` if the field has no value here or gets no column.
    async fn field_columns(&mut self, rows: &WrittenRows) -> Result<Vec<Option<usize>>, PostgresError> {
        let mut has_value = vec![false; rows.fields().len()];
        for row in rows.iter() {
            has_value.iter_mut().zip(row.values()).for_each(|(has_value, value)| *has_value |= value.is_some());
        }
        let mut columns = Vec::new();
        for ((name, field_type), has_value) in rows.fields().iter().zip(has_value) {
            if has_value && self.table.has_other_type(name, *field_type) {
                self.flush().await?;
            }
            columns.push(if has_value { self.table.field_column(self.client, name, *field_type).await? } else { None });
        }
        Ok(columns)
    }

    /// Upserts the pending rows. While rows are isolated, a refused statement is cut in halves.
    async fn flush(&mut self) -> Result<(), PostgresError> {
        let pending = std::mem::take(&mut self.pending);
        let mut parts = vec![&pending.rows[..]];
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            if self.isolates_rows {
                self.client.batch_execute("SAVEPOINT part").await?;
            }
            match upsert(self.client, self.table, part).await {
                Ok(()) => self.outcome.rows += part.iter().map(|row| row.writes).sum::<u64>(),
                Err(PostgresError::Content(why)) if self.isolates_rows => {
                    self.client.batch_execute("ROLLBACK TO part").await?;
                    match part {
                        [row] => self.reject(row.first, why),
                        _ => parts.extend([&part[part.len() / 2..], &part[..part.len() / 2]]),
                    }
                }
                Err(error) => return Err(error),
            }
            if self.isolates_rows {
                self.client.batch_execute("RELEASE part").await?;
            }
        }
        Ok(())
    }

    fn reject(&mut self, row: WrittenRow<'_>, why: String) {
        self.outcome.rejected.push((row_name(self.measurement, row), why));
    }
}
