//! The keys `where` and `deletes`, which select the changes that a target gets.

use meridian_client::{DeletedRows, WrittenRow, WrittenRows};
use meridian_flux::RowExpression;
use meridian_proto::v1;
use meridian_types::{FieldType, Map, Timestamp, Value, ValueRef};

use crate::context::PipelineContext;
use crate::section::Section;
use crate::to::format::EventFormat;
use crate::to::{Change, RefusedRow, holds, row_name, tag_value};

const MEASUREMENT: &str = "_measurement";

/// The changes that a pipeline passes on.
#[derive(Default, Debug)]
pub(crate) struct ChangeSelection {
    condition: Option<RowExpression>,
    /// `None` passes deletes on, although the file does not say so.
    deletes: Option<bool>,
}

/// The changes of a batch that go to the target.
#[derive(Default, Debug)]
pub(super) struct SelectedChanges {
    pub(super) changes: Vec<Change>,
    /// All deletes of the batch, also those that are left out. Each has the number of the changes before it.
    deletes: Vec<(usize, DeletedRows)>,
}

impl ChangeSelection {
    /// Reads the keys `where` and `deletes` of the source.
    pub(super) fn read(section: &mut Section<'_>) -> Self {
        Self { condition: section.parsed("where", condition), deletes: section.optional("deletes") }
    }

    /// Reads the key `deletes` of the target, which may stand there as well.
    pub(crate) fn read_target(&mut self, section: &mut Section<'_>, format: EventFormat) {
        let own = section.optional("deletes");
        if own.is_some() && self.deletes.is_some() {
            section.refuse("deletes", "[from.changes] has it too: keep one of them");
        }
        self.deletes = own.or(self.deletes);
        if format.is_lines() && self.deletes.replace(false) == Some(true) {
            let key = if own.is_some() { "deletes" } else { "format" };
            section.refuse(key, "line protocol has no deletes: set deletes = false, or leave it out");
        }
    }

    /// Warns if the file does not say whether a delete at the source should erase the copy too.
    pub(crate) fn warn_of_unset_deletes(&self) {
        if self.deletes.is_none() {
            tracing::warn!(
                "deletes is not set, so DELETE and DROP MEASUREMENT at the source also erase rows of the target: set \
                 deletes = false to keep them there, or deletes = true to confirm this"
            );
        }
    }

    /// Selects from the changes of a batch. Rejects the rows for which the condition fails with an error.
    pub(super) fn select(&self, changes: Vec<Change>, context: &PipelineContext) -> SelectedChanges {
        let (mut selected, now) = (SelectedChanges::default(), context.env.clock.wall());
        for change in changes {
            let kept = match (change, &self.condition) {
                (Change::Delete(deleted), _) => {
                    selected.deletes.push((selected.changes.len(), deleted.clone()));
                    self.deletes.unwrap_or(true).then_some(Change::Delete(deleted))
                }
                (Change::Write(rows), Some(condition)) => matching(rows, condition, now, context).map(Change::Write),
                (write, None) => Some(write),
            };
            selected.changes.extend(kept);
        }
        selected
    }
}

impl SelectedChanges {
    /// Returns the deletes that the source has made, whether or not the target gets them.
    pub(super) fn deletes(&self) -> impl Iterator<Item = &DeletedRows> {
        self.deletes.iter().map(|(_, deleted)| deleted)
    }

    /// True if the source deletes a row later in this batch.
    pub(super) fn is_deleted_later(&self, refused: &RefusedRow<'_>) -> bool {
        let mut later = self.deletes.iter().filter(|(before, _)| *before > refused.change);
        later.any(|(_, deleted)| is_deleted(deleted, refused.rows.measurement(), refused.row))
    }
}

fn condition(text: &str) -> Result<RowExpression, String> {
    let expression = RowExpression::parse(text).map_err(|failure| failure.message)?;
    let type_of = |name: &str| (name == MEASUREMENT).then_some(FieldType::Str);
    match expression.result_type(&type_of).map_err(|failure| failure.message)? {
        None | Some(FieldType::Bool) => Ok(expression),
        Some(other) => Err(format!("a condition gives true or false, and this has the type {other}")),
    }
}

/// Returns the rows for which a condition is true, if there are any.
fn matching(
    rows: WrittenRows,
    condition: &RowExpression,
    now: Timestamp,
    context: &PipelineContext,
) -> Option<WrittenRows> {
    let is_selected = |row: &WrittenRow<'_>| {
        let reason = match condition.evaluate(now, row.time(), |name| column(rows.measurement(), *row, name)) {
            Ok(Some(Value::Bool(is_true))) => return is_true,
            Ok(None) => return false,
            Ok(Some(other)) => format!("where gives the type {}", other.field_type()),
            Err(failure) => format!("where: {failure}"),
        };
        context.reject(row_name(rows.measurement(), *row), reason);
        false
    };
    let selected: Vec<WrittenRow<'_>> = rows.iter().filter(is_selected).collect();
    match selected.len() {
        0 => None,
        count if count == rows.len() => Some(rows),
        _ => Some(only_rows(&rows, &selected)),
    }
}

fn column<'a>(measurement: &'a str, row: WrittenRow<'a>, name: &str) -> Option<ValueRef<'a>> {
    match row.fields().find(|field| field.0 == name) {
        Some((_, value)) => Some(value),
        None if name == MEASUREMENT => Some(ValueRef::Str(measurement)),
        None => tag_value(row, name).map(ValueRef::Str),
    }
}

/// True if a delete covers a row.
pub(super) fn is_deleted(deleted: &DeletedRows, measurement: &str, row: WrittenRow<'_>) -> bool {
    deleted.measurement.as_deref().is_none_or(|name| name == measurement)
        && deleted.range.contains(row.time())
        && deleted.conditions.iter().all(|one| holds(one, tag_value(row, &one.tag).unwrap_or_default()))
}

/// Makes an event of some rows of another. It has only the series of these rows.
pub(super) fn only_rows(event: &WrittenRows, rows: &[WrittenRow<'_>]) -> WrittenRows {
    let columns = vec![v1::Values::default(); event.fields().len()];
    let (mut table, mut series) = (v1::ResultRows { columns, ..v1::ResultRows::default() }, Map::default());
    for (number, row) in (0..).zip(rows) {
        let tags = series.entry(row.series()).or_insert_with(|| {
            table.tag_sets.push(v1::TagSet { tags: row.tags().to_vec() });
            table.tag_sets.len() as u32 - 1
        });
        table.tags.push(*tags);
        table.times.push(row.time().nanos());
        for (column, value) in table.columns.iter_mut().zip(row.values()) {
            match value {
                None => column.absent.push(number),
                Some(ValueRef::F64(value)) => column.f64.push(value),
                Some(ValueRef::I64(value)) => column.i64.push(value),
                Some(ValueRef::U64(value)) => column.u64.push(value),
                Some(ValueRef::Bool(value)) => column.boolean.push(value),
                Some(ValueRef::Str(text)) => column.text.push(text.to_owned()),
            }
        }
    }
    let columns = event
        .fields()
        .iter()
        .map(|(name, field_type)| v1::Column { name: name.clone(), r#type: v1::FieldType::from(*field_type).into() });
    let measurement = event.measurement().to_owned();
    let mut changed = v1::ChangedRows { measurement, columns: columns.collect(), ..v1::ChangedRows::default() };
    changed.set_rows(&table);
    changed.try_into().expect("the rows come from an event that was checked")
}
