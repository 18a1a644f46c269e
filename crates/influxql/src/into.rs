//! Turns the answer of `SELECT … INTO` into rows to write, a bounded batch at a time. The tags of `GROUP BY` stay
//! tags, and the columns become fields.

mod stored; // the rows that the target has already

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{Fault, FoundRow, Kind, Name, OutputBatches, OutputRow, Result, RunRequest, Scalar};
use meridian_types::{Access, Value};

use self::stored::{ComparedTarget, RowPlace};
use crate::functions::Function;
use crate::node::{Node, Operand};
use crate::policies::locate;
use crate::prepare::Prepared;
use crate::rows::{Pulled, RowSource, ScannedBatch, SeriesPart};
use crate::select::{Context, SelectStream};
use crate::syntax::{Comparison, IntoTarget};

/// The target of `INTO`, once it is known to exist.
#[derive(Debug)]
pub(super) struct Destination {
    /// As `database/policy`, which keeps its meaning if the default policy changes.
    policy: String,
    stored_as: String,
    /// `None` for that of each row.
    measurement: Option<Name>,
    /// Set if only those values are written that the target does not have.
    compared: Option<Comparison>,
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
    compared: Option<ComparedTarget>,
    batches: OutputBatches,
}

/// The meaning of the columns of the answer.
#[derive(Debug)]
struct Columns {
    /// Name, place and type of each field.
    fields: Vec<(Name, usize, Kind)>,
    /// Name and place of the tags in `top(field, tags…, n)` and `bottom`.
    tags: Vec<(Name, usize)>,
}

impl Destination {
    pub(super) fn new(context: &Context, target: IntoTarget, compared: Option<Comparison>) -> Result<Self> {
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
    /// `sources` are the names that the series of the answer can have.
    pub(super) fn new(select: SelectStream, mut destination: Destination, sources: BTreeSet<Name>) -> Result<Self> {
        let Destination { stored_as, measurement, compared, .. } = &mut destination;
        let target =
            |comparison| ComparedTarget::new(&select.plan, comparison, stored_as, measurement.clone(), sources);
        Ok(Self {
            columns: Columns::of(&select.plan.prepared)?,
            compared: compared.take().map(target),
            select: Some(select),
            destination,
            rest: None,
            batches: OutputBatches::default(),
        })
    }

    /// Computes until it needs rows or has some to write. Returns `None` once all are written.
    pub(super) fn advance(&mut self, arrived: &mut Option<ScannedBatch>) -> Result<Option<RunRequest>> {
        Ok(self.fill_batch(arrived)?.or_else(|| self.batches.take(&self.destination.policy)))
    }

    /// Computes until the batch is full or the answer has ended. Returns a scan if it needs rows before that.
    fn fill_batch(&mut self, arrived: &mut Option<ScannedBatch>) -> Result<Option<RunRequest>> {
        while !self.batches.is_full() {
            let Some(select) = &mut self.select else {
                let Some(compared) = &mut self.compared else { break };
                return Ok(compared.seek(None, arrived)?.map(RunRequest::Rows));
            };
            let Some((part, row)) = self.rest.as_mut().filter(|(part, row)| *row < part.len()) else {
                match select.pull(arrived)? {
                    Pulled::Part(part) => self.rest = Some((part, 0)),
                    Pulled::Scan(leaf) => return Ok(Some(RunRequest::Rows(leaf))),
                    Pulled::End => self.select = None,
                }
                continue;
            };
            let time = part.times[*row];
            let mut fields = self.columns.fields_of(part.row(*row));
            match &mut self.compared {
                Some(compared) if compared.covers(time) => {
                    if let Some(leaf) = compared.seek(Some(RowPlace { key: &part.key, time }), arrived)? {
                        return Ok(Some(RunRequest::Rows(leaf)));
                    }
                    compared.keep_differing(&mut fields)?;
                }
                Some(_) => fields.clear(),
                None => {}
            }
            if !fields.is_empty() {
                let tags = self.columns.tags_of(&select.plan.dimensions, part, *row);
                let measurement = Arc::clone(self.destination.measurement_of(part));
                self.batches.push(OutputRow { measurement, tags, time, fields });
            }
            *row += 1;
        }
        Ok(None)
    }

    /// Notes rows of the last batch that were not stored. The statement goes on, and fails at its end.
    pub(super) fn note_refused(&mut self, rows: u64, reason: String) {
        self.batches.note_refused(rows, reason);
    }

    /// Returns the points that the comparison with the target has found.
    pub(super) fn take_found(&mut self) -> Vec<FoundRow> {
        self.compared.take().map(|compared| compared.found).unwrap_or_default()
    }

    /// Returns the number of rows that were written, unless some were refused.
    pub(super) fn outcome(&self) -> Result<u64> {
        self.batches.outcome()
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

pub(super) fn field_value(value: &Scalar, column: Kind) -> Option<Value> {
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
