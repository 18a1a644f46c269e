//! Computes the rows of one series of an answer. The results of the calls are joined by time as soon as each call has
//! its next one. Transformations and arithmetic follow row by row.

use std::sync::Arc;

use meridian_language::{Kind, Result, Scalar};

use crate::fill::CallResults;
use crate::fold::GroupFold;
use crate::forecast::GroupResults;
use crate::functions::{Function, Point};
use crate::held::HeldBytes;
use crate::math::{converted, is_nan};
use crate::node::Operand;
use crate::rows::{GroupKey, SeriesPart};
use crate::select::SelectPlan;
use crate::syntax::Fill;
use crate::transformation::{Transformation, TransformationState};

/// See the module.
#[derive(Debug)]
pub(super) struct SeriesBuilder {
    plan: Arc<SelectPlan>,
    key: Arc<GroupKey>,
    /// Rows of a query without functions that are not taken yet.
    raw: Option<SeriesPart>,
    fold: GroupFold,
    /// One for each call.
    results: Vec<CallResults>,
    transformations: Vec<TransformationState>,
    /// The operands of the current row, by [`Prepared::slot`](crate::prepare::Prepared::slot). `None` where one has no
    /// value at its time.
    operands: Vec<Option<Scalar>>,
    /// The last value of each operand, for `fill(previous)`.
    previous: Vec<Option<Scalar>>,
    /// Flipped time of the last row of the source.
    reached: i64,
    is_finished: bool,
    held: HeldBytes,
}

impl SeriesBuilder {
    /// `is_by_time` is true if rows will come in the order of the answer.
    pub(super) fn new(plan: &Arc<SelectPlan>, key: &Arc<GroupKey>, is_by_time: bool) -> Self {
        let prepared = &plan.prepared;
        let slots = prepared.slot(Operand::Transformed(prepared.transformations.len()));
        let is_in_pieces = plan.frame.cover.is_some();
        Self {
            plan: Arc::clone(plan),
            key: Arc::clone(key),
            raw: None,
            fold: GroupFold::new(plan, is_by_time),
            results: prepared.calls.iter().map(|call| CallResults::new(call, &plan.frame)).collect(),
            transformations: prepared.transformations.iter().map(|_| TransformationState::new(is_in_pieces)).collect(),
            operands: vec![None; slots],
            previous: vec![None; if plan.frame.fill == Fill::Previous { slots } else { 0 }],
            reached: i64::MIN,
            is_finished: false,
            held: plan.context.held.sibling(),
        }
    }

    /// Adds rows of the source. All rows of the answer that were ready must have been taken.
    pub(super) fn add(&mut self, part: SeriesPart) -> Result<()> {
        if self.plan.prepared.is_raw() {
            self.raw = Some(part);
            return Ok(());
        }
        if !part.is_folded {
            self.reached = part.times.last().map_or(self.reached, |time| self.plan.frame.flip(*time));
            return self.fold.add(&part, &self.plan, &mut self.results);
        }
        let mut values = part.values.into_iter();
        for time in part.times {
            for (results, value) in self.results.iter_mut().zip(&mut values).filter(|(_, value)| !value.is_null()) {
                results.push(Point::new(time, value), &self.plan.frame)?;
            }
        }
        Ok(())
    }

    /// Notes that the group has no more rows.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.is_finished = true;
        self.fold.finish(&self.plan, &mut self.results)?;
        for (number, (transformation, inner)) in self.plan.prepared.transformations.iter().enumerate() {
            let Transformation::Forecast(call) = transformation else { continue };
            let group = GroupResults { plan: &self.plan, calls: &self.results, transformations: &self.transformations };
            self.transformations[number].forecast = call.compute(inner, &group)?;
            self.held.add(self.transformations[number].bytes(), "holt_winters()")?;
        }
        Ok(())
    }

    /// Returns some of the rows that are ready, or `None` if there are no more. `wanted` of them are enough.
    pub(super) fn take(&mut self, wanted: usize) -> Result<Option<SeriesPart>> {
        if self.plan.prepared.is_raw() {
            return Ok(self.raw.take().map(|rows| self.project(rows)));
        }
        let waiting = self.results.iter().map(|results| results.bytes).sum::<usize>();
        let moving = self.transformations.iter().map(TransformationState::bytes).sum::<usize>();
        if self.plan.prepared.has_forecast() {
            self.held.set(waiting + moving, "holt_winters()")?;
            if !self.is_finished {
                return Ok(None);
            }
        } else {
            let step = if moving > waiting { "moving_average()" } else { "joining the columns by time" };
            self.held.set(waiting + moving, step)?;
        }
        let mut part = None;
        for _ in 0..wanted.min(self.plan.prepared.part_rows()) {
            let Some(place) = self.next_place() else { break };
            let part = part.get_or_insert_with(|| SeriesPart::new(&self.key, self.plan.prepared.columns.len()));
            if self.advance(place)? {
                self.push_row(self.plan.frame.flip(place), part);
            }
        }
        Ok(part)
    }

    fn project(&mut self, rows: SeriesPart) -> SeriesPart {
        if self.plan.prepared.is_as_read() && !matches!(self.plan.frame.fill, Fill::Number(_) | Fill::Previous) {
            return rows;
        }
        let mut part = SeriesPart::new(&self.key, self.plan.prepared.columns.len());
        let mut values = rows.values.into_iter();
        for time in rows.times {
            self.operands.fill_with(|| values.next());
            self.push_row(time, &mut part);
        }
        part
    }

    /// Returns the flipped time of the next row, if no call can still get a result for it.
    fn next_place(&self) -> Option<i64> {
        let frame = &self.plan.frame;
        let forecasts = self.transformations.iter().filter_map(|state| Some(frame.flip(state.forecast.front()?.0)));
        let place = self.results.iter().filter_map(|results| results.next_place(frame)).chain(forecasts).min()?;
        let is_certain = self.is_finished
            || self.plan.prepared.calls.iter().zip(&self.results).all(|(call, results)| {
                !results.is_empty() || call.is_absent || call.function == Function::Values && place < self.reached
            });
        is_certain.then_some(place)
    }

    /// Sets the operands to the next values at a flipped time. True if a column has one.
    fn advance(&mut self, place: i64) -> Result<bool> {
        let SelectPlan { prepared, frame, .. } = &*self.plan;
        let time = frame.flip(place);
        self.operands.fill(None);
        for (number, results) in self.results.iter_mut().enumerate() {
            if results.next_place(frame) == Some(place) {
                let point = results.pop(time, frame);
                self.operands[prepared.slot(Operand::Call(number))] = Some(point.value);
                self.operands.iter_mut().zip(point.companions).for_each(|(input, value)| *input = Some(value));
            }
        }
        for (number, (transformation, inner)) in prepared.transformations.iter().enumerate() {
            let value = inner.value(&|operand| self.value(operand));
            self.operands[prepared.slot(Operand::Transformed(number))] =
                transformation.apply(&mut self.transformations[number], time, value)?;
        }
        Ok(prepared.outputs.iter().any(|(operand, _)| self.operands[prepared.slot(*operand)].is_some()))
    }

    fn value(&self, operand: Operand) -> Scalar {
        self.operands[self.plan.prepared.slot(operand)].clone().unwrap_or(Scalar::Null)
    }

    fn push_row(&mut self, time: i64, part: &mut SeriesPart) {
        if matches!(self.plan.frame.fill, Fill::Number(_) | Fill::Previous) {
            self.fill_operands();
        }
        let values = self.plan.prepared.columns.iter().map(|column| column.value(&|operand| self.value(operand)));
        part.push(time, values.map(|value| if is_nan(&value) { Scalar::Null } else { value }));
    }

    /// Fills the operands that lack a value in a row which others have.
    fn fill_operands(&mut self) {
        for (operand, kind) in &self.plan.prepared.outputs {
            let slot = self.plan.prepared.slot(*operand);
            let value = &mut self.operands[slot];
            let is_missing = value.as_ref().is_none_or(Scalar::is_null);
            match self.plan.frame.fill {
                Fill::Previous if is_missing => value.clone_from(&self.previous[slot]),
                Fill::Previous => self.previous[slot].clone_from(value),
                // A function whose type follows from a field that no source has stays empty.
                Fill::Number(number) if is_missing && (*kind != Kind::Null || matches!(operand, Operand::Input(_))) => {
                    *value = Some(converted(&Scalar::Float(number), *kind));
                }
                _ => {}
            }
        }
    }
}
