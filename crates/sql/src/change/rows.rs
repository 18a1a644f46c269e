//! Collects the rows of `INSERT` or `COPY`. All are checked before the first is sent, so a statement never reads its
//! own.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::ObjectName;
use meridian_sql_wire::{FromWorker, InsertedRow, TableAction, TableChange, WireValue, check_distinct};
use meridian_types::FieldType;

use super::table_name;
use crate::calendar::{Calendar, stored_time};
use crate::declaration::Narrowing;
use crate::error::{external, hint, invalid, unsupported};
use crate::planner::Planner;
use crate::routines::kernel::Datum;
use crate::routines::modifiers::rounded_time;
use crate::table::{StoredTable, TableColumn};

/// Values, and bytes of text, from which rows are sent.
const BATCH_VALUES: usize = 10_000;
const BATCH_TEXT_BYTES: usize = 2 << 20;

/// See the module.
pub(super) struct NewRows {
    table: StoredTable,
    /// The names and places of the columns that the statement fills.
    targets: Vec<(String, usize)>,
    /// The places of the columns that are `NOT NULL`, with their names.
    required: Vec<(String, usize)>,
    /// For each column of the table, its declared type, if that is narrower than the stored one.
    narrowings: Vec<Option<Narrowing>>,
    calendar: Calendar,
    rows: Vec<InsertedRow>,
}

impl NewRows {
    /// Without names, the statement fills all columns.
    pub(super) fn new(planner: &Planner, table: &ObjectName, names: Vec<String>) -> Result<Self> {
        let table = planner.catalog.table(&table_name(table)?)?;
        if table.entry.is_metric {
            return Err(unsupported("rows can be added to measurements: metrics come by remote write or OTLP"));
        }
        let mut targets = if names.is_empty() { table.visible.clone() } else { Vec::new() };
        for name in names {
            let known = || table.visible.iter().map(|(name, _)| &**name);
            let missing = || invalid("42703", format!("column {name:?} does not exist{}", hint(&name, known())));
            if targets.iter().any(|(earlier, _)| *earlier == name) {
                return Err(invalid("42701", format!("column {name:?} is named twice")));
            }
            targets.push(table.visible.iter().find(|(known, _)| *known == name).ok_or_else(missing)?.clone());
        }
        let declared =
            table.declaration.iter().flat_map(|declaration| &declaration.columns).filter(|one| one.is_required);
        let required =
            declared.filter_map(|one| table.visible.iter().find(|(name, index)| *name == one.name && *index > 0));
        let required = required.cloned().collect();
        let narrowing =
            |index| table.declaration.as_ref()?.columns.iter().find(|one| one.is(table.column(index)))?.narrowing;
        let narrowings = (0..table.schema.fields().len()).map(narrowing).collect();
        Ok(Self { table, targets, required, narrowings, calendar: planner.resolver.calendar.clone(), rows: Vec::new() })
    }

    /// Returns the name and the type of each column that is filled.
    pub(super) fn columns(&self) -> Vec<(String, DataType)> {
        self.targets
            .iter()
            .map(|(name, index)| (name.clone(), self.table.schema.field(*index).data_type().clone()))
            .collect()
    }

    /// Takes a value of its column's type for each of the first columns. `None` is the default.
    pub(super) fn push(&mut self, values: Vec<Option<Datum>>) -> Result<()> {
        let lacks = |name: &str| invalid("23502", format!("column {name:?} cannot be NULL: give it a value"));
        let has_value = |index: usize| {
            self.targets
                .iter()
                .zip(&values)
                .any(|(target, value)| target.1 == index && !matches!(value, None | Some(Datum::Null)))
        };
        self.required.iter().find(|(_, index)| !has_value(*index)).map_or(Ok(()), |(name, _)| Err(lacks(name)))?;
        let now = match self.narrowings[0] {
            Some(Narrowing::TimeDigits(digits)) => stored_time(rounded_time(self.calendar.now.into(), digits))?,
            _ => self.calendar.now,
        };
        let mut row = InsertedRow { time: now, ..InsertedRow::default() };
        for ((name, index), value) in self.targets.iter().zip(values) {
            let value = match (self.narrowings[*index], value) {
                (Some(narrowing), Some(value)) => Some(narrowing.fit(value, name, &self.calendar)?),
                (_, value) => value,
            };
            let too_large = |value| invalid("22003", format!("{value} is out of range for column {name:?}"));
            let (field, value) = match (self.table.column(*index), value) {
                (TableColumn::Time, Some(Datum::Null)) => return Err(lacks(name)),
                (TableColumn::Time, Some(Datum::Int(nanos))) => {
                    row.time = stored_time(nanos)?;
                    continue;
                }
                (TableColumn::Tag(tag), Some(Datum::Text(text))) if !text.is_empty() => {
                    row.tags.push((tag.to_owned(), text));
                    continue;
                }
                (TableColumn::Tag(_), Some(Datum::Text(_))) if self.table.declaration.is_some() => {
                    let remedy = "write NULL, or make it a field by leaving it out of the PRIMARY KEY";
                    return Err(invalid("22026", format!("the tag {name:?} cannot be empty: {remedy}")));
                }
                (TableColumn::Field(field, FieldType::U64), Some(Datum::Int(value))) => {
                    (field, WireValue::U64(value.try_into().map_err(|_| too_large(value))?))
                }
                (TableColumn::Field(field, _), Some(Datum::Int(value))) => {
                    (field, WireValue::I64(value.try_into().map_err(|_| too_large(value))?))
                }
                (TableColumn::Field(field, _), Some(Datum::Float(value))) => (field, WireValue::F64(value)),
                (TableColumn::Field(field, _), Some(Datum::Bool(value))) => (field, WireValue::Bool(value)),
                (TableColumn::Field(field, _), Some(Datum::Text(value))) => (field, WireValue::Str(value)),
                _ => continue,
            };
            row.fields.push((field.to_owned(), value));
        }
        if row.fields.is_empty() {
            return Err(invalid(
                "23502",
                format!("a row of {:?} has no value in any field: give it one", self.table.entry.name),
            ));
        }
        row.tags.sort();
        self.rows.push(row);
        Ok(())
    }

    /// Returns the number of rows.
    pub(super) fn send(self) -> Result<u64> {
        let StoredTable { link, database, entry, declaration, .. } = self.table;
        let must_differ = declaration.is_some_and(|declaration| !declaration.has_key);
        if must_differ {
            check_distinct(&entry.name, self.rows.iter(), &mut <_>::default()).map_err(external)?;
        }
        let (count, mut rest) = (self.rows.len() as u64, self.rows.into_iter().peekable());
        while rest.peek().is_some() {
            let (mut rows, mut values, mut bytes) = (Vec::new(), 0, 0);
            while let Some(row) = rest.next_if(|_| values < BATCH_VALUES && bytes < BATCH_TEXT_BYTES) {
                let texts =
                    row.fields.iter().map(|field| if let WireValue::Str(text) = &field.1 { text.len() } else { 0 });
                values += row.fields.len();
                bytes += texts.chain(row.tags.iter().map(|tag| tag.1.len())).sum::<usize>();
                rows.push(row);
            }
            let action = TableAction::Insert { rows, must_differ };
            link.ask(
                &FromWorker::Change(TableChange { database: database.clone(), table: entry.name.clone(), action }),
                &[],
            )?;
        }
        Ok(count)
    }
}
