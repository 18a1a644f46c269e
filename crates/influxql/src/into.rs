//! Turns the answer of `SELECT … INTO` into rows to write, a bounded batch at a time. The tags of `GROUP BY` stay
//! tags, and the columns become fields.

mod stored; // the rows that the target has already

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_language_core::{Fault, Kind, Name, Result, Scalar};
use meridian_types::{Access, TimeRange, Value};

use self::stored::StoredRows;
use crate::functions::Function;
use crate::node::{Node, Operand};
use crate::policies::locate;
use crate::prepare::Prepared;
use crate::query_run::{Change, OutputRow, RunRequest};
use crate::rows::{Pulled, RowSource, ScannedBatch, SeriesPart};
use crate::select::{Context, SelectStream};
use crate::syntax::IntoTarget;

/// Field values from which a batch is written.
const BATCH_VALUES_MAX: usize = 10_000;
/// Bytes of names and texts from which a batch is written.
const BATCH_BYTES_MAX: usize = 2 << 20;

/// The target of `INTO`, once it is known to exist.
#[derive(Debug)]
pub(super) struct Destination {
    /// As `database/policy`, which keeps its meaning if the default policy changes.
    policy: String,
    stored_as: String,
    /// `None` for that of each row.
    measurement: Option<Name>,
    /// The range of all rows, if only those values are written that the target does not have.
    compared: Option<TimeRange>,
}

/// A `SELECT … INTO` that is being answered.
#[derive(Debug)]
pub(super) struct IntoRun {
    /// `None` once it has ended.
    select: Option<SelectStream>,
    destination: Destination,
    columns: Columns,
    /// A part with rows left, and the first of these.
    rest: Option<(SeriesPart, usize)>,
    stored: Option<StoredRows>,
    batch: Batch,
    written: u64,
    /// The number of refused rows, and the reason for the first.
    refused: Option<(u64, String)>,
}

/// The meaning of the columns of the answer.
#[derive(Debug)]
struct Columns {
    /// Name, place and type of each field.
    fields: Vec<(Name, usize, Kind)>,
    /// Name and place of the tags in `top(field, tags…, n)` and `bottom`.
    tags: Vec<(Name, usize)>,
}

#[derive(Default, Debug)]
struct Batch {
    rows: Vec<OutputRow>,
    values: usize,
    bytes: usize,
}

impl Destination {
    pub(super) fn new(context: &Context, target: IntoTarget, compared: Option<TimeRange>) -> Result<Self> {
        let (database, policy) = locate(context, Access::Write, target.database.as_deref(), target.policy.as_deref())?;
        Ok(Self {
            policy: format!("{database}/{}", policy.name),
            stored_as: policy.stored_as,
            measurement: target.measurement,
            compared,
        })
    }

    fn measurement_of<'a>(&'a self, part: &'a SeriesPart) -> &'a Name {
        self.measurement.as_ref().unwrap_or(&part.key.name)
    }
}

impl IntoRun {
    pub(super) fn new(select: SelectStream, destination: Destination) -> Result<Self> {
        Ok(Self {
            columns: Columns::of(&select.plan.prepared)?,
            select: Some(select),
            destination,
            rest: None,
            stored: None,
            batch: Batch::default(),
            written: 0,
            refused: None,
        })
    }

    /// Computes until it needs rows or has some to write. Returns `None` once all are written.
    pub(super) fn advance(&mut self, arrived: &mut Option<ScannedBatch>) -> Result<Option<RunRequest>> {
        while let Some(select) = self.select.as_mut().filter(|_| !self.batch.is_full()) {
            let Some((part, row)) = self.rest.as_mut().filter(|(part, row)| *row < part.len()) else {
                match select.pull(arrived)? {
                    Pulled::Part(part) => self.begin_part(part)?,
                    Pulled::Scan(leaf) => return Ok(Some(RunRequest::Rows(leaf))),
                    Pulled::End => (self.select, self.stored) = (None, None),
                }
                continue;
            };
            let time = part.times[*row];
            if let Some(leaf) = self.stored.as_mut().and_then(|stored| stored.seek(&part.key, time, arrived)) {
                return Ok(Some(RunRequest::Rows(leaf)));
            }
            let mut fields = self.columns.fields_of(part.row(*row));
            fields.retain(|(name, value)| self.stored.as_ref().is_none_or(|stored| !stored.has(name, value)));
            if !fields.is_empty() {
                let tags = self.columns.tags_of(&select.plan.dimensions, part, *row);
                let measurement = Arc::clone(self.destination.measurement_of(part));
                self.batch.push(OutputRow { measurement, tags, time, fields });
            }
            *row += 1;
        }
        let Batch { rows, .. } = std::mem::take(&mut self.batch);
        self.written += rows.len() as u64;
        let database = self.destination.policy.clone();
        Ok((!rows.is_empty()).then_some(RunRequest::Change(Change::Write { database, rows })))
    }

    fn begin_part(&mut self, part: SeriesPart) -> Result<()> {
        let is_new_source = self.rest.as_ref().is_none_or(|(before, _)| before.key.name != part.key.name);
        if let (Some(range), Some(select), true) = (self.destination.compared, &self.select, is_new_source) {
            let measurement = self.destination.measurement_of(&part);
            self.stored = StoredRows::new(&select.plan, &self.destination.stored_as, measurement, range)?;
        }
        self.rest = Some((part, 0));
        Ok(())
    }

    /// Notes rows of the last batch that were not stored. The statement goes on, and fails at its end.
    pub(super) fn note_refused(&mut self, rows: u64, reason: String) {
        self.refused.get_or_insert((0, reason)).0 += rows;
    }

    /// Returns the number of rows that were written, unless some were refused.
    pub(super) fn outcome(&self) -> Result<u64> {
        let Some((dropped, reason)) = &self.refused else { return Ok(self.written) };
        let text = format!("partial write: {reason}; written={} dropped={dropped}", self.written - dropped);
        Err(Fault::with_code(meridian_types::Code::PartlyRefused, &text))
    }
}

impl Columns {
    fn of(prepared: &Prepared) -> Result<Self> {
        if prepared.names.iter().any(|name| &**name == "time") {
            return Err(Fault::new("INTO writes no field named time: choose another name by AS"));
        }
        let extremes =
            prepared.calls.iter().filter(|call| matches!(call.function, Function::Top(_) | Function::Bottom(_)));
        let tag_inputs: Vec<usize> = extremes.flat_map(|call| call.tags.iter().copied()).collect();
        // Of two columns of one name, the last counts.
        let (mut fields, mut tags) = (BTreeMap::new(), Vec::new());
        for (at, (name, column)) in prepared.names.iter().zip(&prepared.columns).enumerate() {
            match (column, prepared.kind_of(column)) {
                (Node::Operand(Operand::Input(input)), Kind::Null | Kind::Text) if tag_inputs.contains(input) => {
                    tags.push((Arc::clone(&prepared.inputs[*input].0), at));
                }
                (_, kind) => _ = fields.insert(name, (Arc::clone(name), at, kind)),
            }
        }
        Ok(Self { fields: fields.into_values().collect(), tags })
    }

    fn fields_of(&self, row: &[Scalar]) -> Vec<(Name, Value)> {
        self.fields
            .iter()
            .filter_map(|(name, at, kind)| Some((Arc::clone(name), field_value(&row[*at], *kind)?)))
            .collect()
    }

    fn tags_of(&self, dimensions: &[Name], part: &SeriesPart, row: usize) -> Vec<(Name, Name)> {
        let mut tags: Vec<_> = dimensions.iter().cloned().zip(part.key.tags.iter().cloned()).collect();
        for (name, at) in &self.tags {
            if let Scalar::Text(text) = &part.row(row)[*at]
                && tags.iter().all(|(known, _)| known != name)
            {
                tags.push((Arc::clone(name), Arc::clone(text)));
            }
        }
        tags.retain(|(_, value)| !value.is_empty());
        tags
    }
}

fn field_value(value: &Scalar, column: Kind) -> Option<Value> {
    match value {
        // Only the number of `fill` gets into such a column.
        Scalar::Float(_) if matches!(column, Kind::Text | Kind::Bool) => None,
        Scalar::Float(value) => Some(Value::F64(*value)),
        Scalar::Int(value) => Some(Value::I64(*value)),
        Scalar::UInt(value) => Some(Value::U64(*value)),
        Scalar::Bool(value) => Some(Value::Bool(*value)),
        Scalar::Text(text) => Some(Value::Str(text.to_string())),
        Scalar::Null | Scalar::Time(_) | Scalar::Span(_) => None,
    }
}

impl Batch {
    fn push(&mut self, row: OutputRow) {
        self.values += row.fields.len();
        self.bytes += row.bytes();
        self.rows.push(row);
    }

    fn is_full(&self) -> bool {
        self.values >= BATCH_VALUES_MAX || self.bytes >= BATCH_BYTES_MAX
    }
}
