//! Turns a syntax tree into instructions for a stack machine, and decides what shards compute. All limits that do not
//! depend on the data are checked here, before anything is read.

use std::collections::BTreeMap;
use std::f64::consts::PI;

use meridian_language::{Budget, Catalogue, Fault, Result};
use meridian_query::{Across, MatchOp, SeriesFunction};
use meridian_types::metrics::{DELTA, MEASUREMENT, TEMPORALITY_TAG};
use meridian_types::{Code, Thinning, limits};

use crate::aggregate::Reduction;
use crate::annotations::Annotations;
use crate::duration::QuerySpan;
use crate::evaluate::Computation;
use crate::functions::Function;
use crate::labels::{Grouping, Labels};
use crate::operator::Operator;
use crate::range::{RangeCall, RangeFunction, ValueUse};
use crate::relabel::{Relabelling, label_name};
use crate::run::PromqlQuery;
use crate::samples::SampleReader;
use crate::scanner::DURATION_MS_MAX;
use crate::selector::{LabelMatcher, MetricSource, NAMING_LABELS, Selector, stored_database};
use crate::step_scan::StepScan;
use crate::steps::{EvaluationSteps, SampleWindows};
use crate::syntax::{Aggregator, BinaryOperation, Expression, ExpressionKind, FixedTime, TimeShift, ValueType};
use crate::thinned::{self, Widening};

/// Limit on the selectors of a query. One in a long subquery counts once for each plan that it takes.
const SCANS_MAX: usize = 1_024;
/// Age up to which a sample is the current value of its series, unless the query says otherwise.
const LOOKBACK_MS: i64 = 300_000;
/// Step of a subquery that names none: Prometheus' default evaluation interval.
const SUBQUERY_STEP_MS: i64 = 60_000;

/// Takes its inputs from the stack, and leaves its result there.
#[derive(Debug)]
pub(super) struct Instruction {
    pub(super) steps: EvaluationSteps,
    pub(super) inputs: usize,
    pub(super) kind: InstructionKind,
}

#[derive(Debug)]
pub(super) enum InstructionKind {
    Scan(StepScan),
    /// Without a function, the samples are the answer.
    Samples(SampleReader, Option<RangeCall>),
    Compute(Computation),
}

/// A selector, and the function of its windows if it has one.
#[derive(Clone, Copy)]
struct SelectorScan<'a> {
    selector: &'a Selector,
    call: Option<RangeCall>,
    /// The result of [`on_shards`].
    on_shards: Option<(SeriesFunction, f64)>,
}

/// See the module.
pub(super) struct PromqlCompiler<'a> {
    pub(super) query: &'a PromqlQuery,
    pub(super) catalogue: &'a dyn Catalogue,
    pub(super) span: QuerySpan,
    pub(super) thinning: Thinning,
    /// As in [`RangeCall`], for the expression that is being compiled.
    pub(super) marks_resets: bool,
    pub(super) budget: Budget,
    pub(super) program: Vec<Instruction>,
    pub(super) notes: Annotations,
    pub(super) scans: usize,
    /// Number of the selectors so far that read longer windows than were asked for.
    pub(super) widened_scans: usize,
}

impl PromqlCompiler<'_> {
    /// Adds the instructions that leave the value of an expression on the stack. Strings take none.
    pub(super) fn expression(&mut self, expression: &Expression, steps: EvaluationSteps) -> Result<()> {
        let compiled = match &expression.kind {
            ExpressionKind::Text(_) => Ok(()),
            ExpressionKind::Number(number) => self.compute(steps, 0, Computation::Constant(*number)),
            ExpressionKind::Selector { range: None, .. } => self.kernel(SeriesFunction::Newest, expression, steps),
            ExpressionKind::Selector { .. } | ExpressionKind::Subquery { .. } => {
                self.range(None, expression, &[], steps)
            }
            ExpressionKind::Parentheses(inner) | ExpressionKind::Sign { is_negative: false, inner } => {
                self.expression(inner, steps)
            }
            ExpressionKind::Sign { inner, .. } => {
                self.expression(inner, steps)?;
                self.compute(steps, 0, Computation::Constant(-1.0))?;
                self.compute(steps, 2, Computation::Binary(BinaryOperation::plain(Operator::Multiply, expression.at)))
            }
            ExpressionKind::Chain(first, rest) => {
                let widened_before = self.widened_scans;
                self.expression(first, steps)?;
                rest.iter().try_for_each(|(operation, right)| {
                    self.expression(right, steps)?;
                    if matches!(operation.operator, Operator::And | Operator::Unless) {
                        self.note_value_use(ValueUse::Unused);
                    }
                    let mut operation = operation.clone();
                    operation.prefers_successor = self.widened_scans > widened_before;
                    operation.matching = operation.matching.ignoring_temporality();
                    self.compute(steps, 2, Computation::Binary(operation))
                })
            }
            ExpressionKind::Call { function, arguments, .. } => self.call(expression.at, *function, arguments, steps),
            ExpressionKind::Aggregation { aggregator, grouping, arguments, .. } => {
                self.aggregation(*aggregator, grouping.clone().ignoring_temporality(), arguments, steps)
            }
        };
        compiled.map_err(|fault| {
            if matches!(fault.code, Code::BadQuery | Code::OverLimit) { fault.or_at(expression.at) } else { fault }
        })
    }

    fn call(&mut self, at: usize, function: Function, arguments: &[Expression], steps: EvaluationSteps) -> Result<()> {
        let computation = match (function, arguments) {
            (Function::Range(function), _) => {
                let range = &arguments[usize::from(function == RangeFunction::Quantile)];
                return self.range(Some(function), range, arguments, steps);
            }
            (Function::Timestamp, [vector]) if matches!(vector.bare().kind, ExpressionKind::Selector { .. }) => {
                return self.kernel(SeriesFunction::Timestamp, vector, steps);
            }
            (Function::AbsentOverTime, _) => {
                self.kernel(SeriesFunction::Present, &arguments[0], steps)?;
                return self.absent(&arguments[0], steps);
            }
            (Function::Absent, _) => {
                self.expression(&arguments[0], steps)?;
                return self.absent(&arguments[0], steps);
            }
            (Function::Date(part), []) => {
                self.compute(steps, 0, Computation::Time)?;
                self.compute(steps, 1, Computation::ToVector)?;
                return self.compute(steps, 1, Computation::Math(part));
            }
            (Function::Sort { .. }, [vector]) if steps.count() > 1 => {
                self.notes.warn(
                    at,
                    "sort is ineffective for range queries since results are always ordered by labels".into(),
                );
                return self.expression(vector, steps);
            }
            (Function::Math(function) | Function::Date(function), _) => Computation::Math(function),
            (Function::OfHistogram { function, .. }, _) => Computation::OfHistogram(function),
            (Function::Round, _) => Computation::Round,
            (Function::Clamp { has_min, has_max }, _) => Computation::Clamp { has_min, has_max },
            (Function::HistogramQuantile, _) => Computation::HistogramQuantile { at: arguments[1].at },
            (Function::HistogramFraction, _) => Computation::HistogramFraction { at: arguments[2].at },
            (Function::LabelReplace, _) => Computation::Relabel(Relabelling::replace(arguments, &mut self.budget)?),
            (Function::LabelJoin, _) => Computation::Relabel(Relabelling::join(arguments)?),
            (Function::Sort { descending }, _) => Computation::Sort { descending },
            (Function::Timestamp, _) => Computation::Timestamp,
            (Function::Time, _) => Computation::Time,
            (Function::Pi, _) => Computation::Constant(PI),
            (Function::ToScalar, _) => Computation::ToScalar,
            (Function::ToVector, _) => Computation::ToVector,
        };
        let outer = self.marks_resets;
        self.marks_resets |= matches!(function, Function::OfHistogram { needs_buckets: false, .. });
        let inputs = self.arguments(arguments, matches!(function, Function::HistogramQuantile), steps)?;
        self.marks_resets = outer;
        self.compute(steps, inputs, computation)
    }

    /// Compiles the scalars and instant vectors among some arguments, and returns their number.
    fn arguments(&mut self, arguments: &[Expression], takes_quantile: bool, steps: EvaluationSteps) -> Result<usize> {
        let mut count = 0;
        for argument in arguments {
            if matches!(argument.value_type, ValueType::Scalar | ValueType::InstantVector) {
                self.expression(argument, steps)?;
                count += 1;
            }
            if takes_quantile && argument.value_type == ValueType::Scalar {
                self.compute(steps, 1, Computation::CheckQuantile { at: argument.at })?;
            }
        }
        Ok(count)
    }

    fn aggregation(
        &mut self,
        aggregator: Aggregator,
        grouping: Grouping,
        arguments: &[Expression],
        steps: EvaluationSteps,
    ) -> Result<()> {
        let inputs = self.arguments(arguments, aggregator == Aggregator::Quantile, steps)?;
        let across = match (aggregator, arguments[0].constant()) {
            (Aggregator::Plain(across), _) => Some(across),
            (Aggregator::Quantile, share) => share.map(Across::Quantile),
            (Aggregator::TopK, Some(count @ 1.0..)) => Some(Across::Top(count as u32)),
            (Aggregator::BottomK, Some(count @ 1.0..)) => Some(Across::Bottom(count as u32)),
            _ => None,
        };
        let at = arguments[arguments.len() - 1].at;
        let is_pushed_down = across.is_some_and(|across| self.push_down(across, &grouping, at));
        let computation = match aggregator {
            // The few series that the shards have selected are still to be ordered.
            Aggregator::TopK => Computation::Select { at, grouping, descending: true },
            Aggregator::BottomK => Computation::Select { at, grouping, descending: false },
            _ if is_pushed_down => Computation::Identity,
            Aggregator::Plain(across) => Computation::Reduce(Reduction::new(across, grouping, at)),
            Aggregator::Quantile => Computation::Reduce(Reduction::new(Across::Quantile(f64::NAN), grouping, at)),
            Aggregator::CountValues => Computation::CountValues { grouping, label: label_name(&arguments[0])? },
        };
        self.compute(steps, inputs, computation)
    }

    /// Tells the last instruction, if it reads a selector, what becomes of its values.
    pub(super) fn note_value_use(&mut self, value_use: ValueUse) {
        if let Some(InstructionKind::Scan(StepScan { call, .. }) | InstructionKind::Samples(_, Some(call))) =
            self.program.last_mut().map(|last| &mut last.kind)
        {
            call.value_use = value_use;
        }
    }

    /// Makes an aggregation part of the last instruction, if that is a scan that can take it.
    fn push_down(&mut self, across: Across, grouping: &Grouping, at: usize) -> bool {
        if matches!(across, Across::Count | Across::Group) {
            self.note_value_use(ValueUse::Unused);
        }
        match self.program.last_mut().map(|last| &mut last.kind) {
            Some(InstructionKind::Scan(scan)) if scan.can_group(grouping) && !self.query.is_plain => {
                scan.aggregation = Some((across, grouping.clone(), at));
                true
            }
            _ => false,
        }
    }

    /// Ends `absent` and `absent_over_time`. The result has the labels that a selector fixes.
    fn absent(&mut self, argument: &Expression, steps: EvaluationSteps) -> Result<()> {
        self.push_down(Across::Group, &Grouping::default(), argument.at);
        let mut fixed = BTreeMap::new();
        if let ExpressionKind::Selector { selector, .. } = &argument.bare().kind {
            for matcher in selector.matchers.iter().map(|own| &own.matcher) {
                let entry = fixed.entry(matcher.tag()).and_modify(|value| *value = "");
                if matcher.op() == MatchOp::Eq && !NAMING_LABELS.contains(&matcher.tag()) {
                    entry.or_insert(matcher.value());
                }
            }
        }
        self.compute(steps, 1, Computation::Absent(Labels::of_sorted(fixed)))
    }

    fn kernel(&mut self, function: SeriesFunction, of: &Expression, steps: EvaluationSteps) -> Result<()> {
        self.range(Some(RangeFunction::Kernel(function)), of, &[], steps)
    }

    /// Compiles a function of a selector or a subquery. Without one, their samples are the answer.
    fn range(
        &mut self,
        function: Option<RangeFunction>,
        of: &Expression,
        arguments: &[Expression],
        steps: EvaluationSteps,
    ) -> Result<()> {
        let inputs = self.arguments(arguments, function == Some(RangeFunction::Quantile), steps)?;
        let (at, marks_resets) = (of.at, self.marks_resets);
        let call =
            |function, windows| RangeCall { function, windows, steps, at, marks_resets, value_use: ValueUse::Computed };
        match &of.bare().kind {
            ExpressionKind::Subquery { inner, range, step, shift } => {
                let (windows, _) = self.windows(range.length(self.span)?, shift, steps)?;
                let step = step.as_ref().map_or(Ok(SUBQUERY_STEP_MS), |step| step.length(self.span))?;
                let Some(inner_steps) = windows.subquery_steps(step)? else {
                    return self.compute(steps, inputs, Computation::Identity);
                };
                self.marks_resets = false;
                self.expression(inner, inner_steps)?;
                self.marks_resets = marks_resets;
                let Some(function) = function else { return Ok(()) };
                self.compute(
                    steps,
                    inputs + 1,
                    Computation::Subquery { call: call(function, windows), inner: inner_steps },
                )
            }
            ExpressionKind::Selector { selector, range, shift } => {
                let lookback = self.query.lookback.filter(|ms| *ms > 0).unwrap_or(LOOKBACK_MS).min(DURATION_MS_MAX);
                let length = range.as_ref().map_or(Ok(lookback), |range| range.length(self.span))?;
                let (asked, offset) = self.windows(length, shift, steps)?;
                let on_shards = on_shards(function, arguments, shift.at.is_none().then_some(offset));
                let scan = SelectorScan { selector, call: function.map(|function| call(function, asked)), on_shards };
                match scan.call.zip(thinned::widened(asked, &self.thinning)) {
                    Some((call, wider)) => self.widened_scan(scan, call, wider, inputs),
                    None => self.scan(scan, asked, steps, inputs),
                }
            }
            _ => Err(Fault::at(of.at, "this is neither a selector nor a subquery")),
        }
    }

    fn scan(
        &mut self,
        scan: SelectorScan<'_>,
        windows: SampleWindows,
        steps: EvaluationSteps,
        inputs: usize,
    ) -> Result<()> {
        let (database, sources) = self.sources(scan.selector, windows)?;
        let call = scan.call.map(|call| RangeCall { windows, ..call });
        let kind = match call.zip(scan.on_shards).filter(|_| !self.query.is_plain) {
            Some((call, (function, ahead))) => {
                InstructionKind::Scan(StepScan { database, sources, call, function, ahead, aggregation: None })
            }
            None => {
                let sees_markers = call.is_some_and(|call| call.function.sees_stale_markers());
                InstructionKind::Samples(SampleReader::new(&database, sources, sees_markers)?, call)
            }
        };
        self.add(Instruction { steps, inputs, kind })
    }

    /// Reads `wider` windows than were asked for, unless the function or the metric has no use for them.
    fn widened_scan(
        &mut self,
        scan: SelectorScan<'_>,
        call: RangeCall,
        wider: SampleWindows,
        inputs: usize,
    ) -> Result<()> {
        let RangeCall { function, windows: asked, steps, at, .. } = call;
        let Some(widening) = Widening::of(function).filter(|_| !self.names_line_protocol(scan.selector)) else {
            return self.scan(scan, asked, steps, inputs);
        };
        self.notes.inform(at, thinned::describe(asked, wider));
        self.widened_scans += 1;
        if widening == Widening::Plain {
            return self.scan(scan, wider, steps, inputs);
        }
        // Deltas are all kept, so their sums stay exact.
        let [others, deltas] = [MatchOp::NotEq, MatchOp::Eq].map(|op| -> Result<Selector> {
            let matcher = LabelMatcher::new(TEMPORALITY_TAG, op, DELTA, &mut self.budget)?;
            Ok(Selector { matchers: [&scan.selector.matchers[..], &[matcher]].concat() })
        });
        self.scan(SelectorScan { selector: &others?, ..scan }, wider, steps, inputs)?;
        self.compute(steps, 0, Computation::Constant(asked.length as f64 / wider.length as f64))?;
        self.compute(steps, 2, Computation::Binary(BinaryOperation::plain(Operator::Multiply, at)))?;
        self.scan(SelectorScan { selector: &deltas?, ..scan }, asked, steps, inputs)?;
        self.compute(steps, 2, Computation::Binary(BinaryOperation::plain(Operator::Or, at)))
    }

    /// True if a selector has the name of a field of line protocol, which is never thinned.
    fn names_line_protocol(&self, selector: &Selector) -> bool {
        let database = selector.name().and_then(|_| stored_database(self.catalogue, &self.query.database).ok());
        let measurements = database.map(|database| selector.measurements(self.catalogue, &database));
        let mut others = measurements.iter().flatten().filter(|(name, _)| name != MEASUREMENT);
        others.any(|(name, fields)| !selector.matching_fields(name, fields).is_empty())
    }

    /// Returns the windows, and the offset that they have.
    fn windows(&self, length: i64, shift: &TimeShift, steps: EvaluationSteps) -> Result<(SampleWindows, i64)> {
        let ends = match shift.at {
            None => steps,
            Some(FixedTime::Start) => EvaluationSteps::single(self.span.start)?,
            Some(FixedTime::End) => EvaluationSteps::single(self.span.end)?,
            Some(FixedTime::Millis(time)) => EvaluationSteps::single(time)?,
        };
        let offset = shift.offset.as_ref().map_or(Ok(0), |offset| offset.millis(self.span))?;
        Ok((SampleWindows { ends: ends.earlier_by(offset)?, length }, offset))
    }

    /// Returns the stored database, and the fields of it that a selector reads.
    fn sources(&mut self, selector: &Selector, windows: SampleWindows) -> Result<(String, Vec<MetricSource>)> {
        let plans = windows.ends.count().div_ceil(limits::QUERY_STEPS_MAX);
        self.scans += plans;
        if self.scans > SCANS_MAX {
            return Err(Fault::limit(format!(
                "the query needs more than the limit of {SCANS_MAX} scans: use fewer selectors"
            )));
        }
        let database = match stored_database(self.catalogue, &self.query.database) {
            Err(fault) if fault.code == Code::NoDatabase && self.query.allows_missing_database => {
                return Ok(Default::default());
            }
            database => database?,
        };
        let sources = selector.sources(self.catalogue, &database, windows.grid().range())?;
        self.budget.hold((plans + 1) * sources.len() * selector.source_bytes())?;
        Ok((database, sources))
    }

    fn compute(&mut self, steps: EvaluationSteps, inputs: usize, computation: Computation) -> Result<()> {
        self.add(Instruction { steps, inputs, kind: InstructionKind::Compute(computation) })
    }

    fn add(&mut self, instruction: Instruction) -> Result<()> {
        self.program.push(instruction);
        self.budget.hold(size_of::<Instruction>())
    }
}

/// Returns the function by which shards can compute a call, and the seconds that it predicts ahead. There is no
/// `offset` under `@`.
fn on_shards(
    function: Option<RangeFunction>,
    arguments: &[Expression],
    offset: Option<i64>,
) -> Option<(SeriesFunction, f64)> {
    match function? {
        RangeFunction::Kernel(kernel) => Some((kernel, 0.0)),
        // A prediction counts from the step, wherever its window is.
        RangeFunction::Prediction => {
            Some((SeriesFunction::Prediction, arguments[1].constant()? + offset? as f64 / 1e3))
        }
        _ => None,
    }
}
