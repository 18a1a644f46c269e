//! Window functions whose frame reaches days or months from each row, in a zone whose clocks change. DataFusion's
//! frames take in all rows where such a bound is skipped or repeated.

use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::filter;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, TimestampNanosecondType};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::function::{AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, PartitionEvaluator, Signature, Volatility, WindowFrame, WindowFrameBound,
    WindowFrameUnits, WindowFunctionDefinition, WindowUDF, WindowUDFImpl, lit,
};
use datafusion::physical_expr::PhysicalExpr;

use crate::calendar::interval::sum;
use crate::calendar::{Calendar, Interval};
use crate::error::unsupported;

/// Takes the arguments of its function, then the condition of `FILTER`, and then the time of the order.
#[derive(Clone, Debug)]
struct CalendarFrame {
    function: WindowFunctionDefinition,
    result: DataType,
    frame: WindowFrame,
    is_ascending: bool,
    calendar: Calendar,
    signature: Signature,
}

#[derive(Debug)]
struct FrameEvaluator {
    own: CalendarFrame,
    arguments: Vec<Arc<dyn PhysicalExpr>>,
    fields: Vec<FieldRef>,
}

/// Replaces the function of such a call. `calendar` has the zone of its order, and `result` is its type.
pub(crate) fn replace(call: &mut WindowFunction, result: DataType, calendar: Calendar) -> Result<()> {
    let (frame, name) = (call.params.window_frame.clone(), call.fun.name());
    let has_days = |bound| offset_of(bound).is_some_and(|(offset, _)| (offset.months, offset.days) != (0, 0));
    let has_frame = matches!(call.fun, WindowFunctionDefinition::AggregateUDF(_)) || name.ends_with("_value");
    let is_range =
        frame.units == WindowFrameUnits::Range && [&frame.start_bound, &frame.end_bound].into_iter().any(has_days);
    let (true, [key]) = (is_range && has_frame && !calendar.is_utc(), &call.params.order_by[..]) else { return Ok(()) };
    if call.params.distinct || call.params.null_treatment.is_some() || name == "nth_value" {
        return Err(unsupported("a frame of local days takes no DISTINCT, IGNORE NULLS or nth_value: count in hours"));
    }
    call.params.args.extend([call.params.filter.take().map_or(lit(true), |condition| *condition), key.expr.clone()]);
    let (function, signature) = (call.fun.clone(), Signature::variadic_any(Volatility::Immutable));
    let own = CalendarFrame { function, result, frame, is_ascending: key.asc, calendar, signature };
    call.fun = WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::from(own)));
    call.params.window_frame = WindowFrame::new(None);
    Ok(())
}

/// Returns the distance of a bound from the row, and -1 if it precedes that.
fn offset_of(bound: &WindowFrameBound) -> Option<(Interval, i128)> {
    match bound {
        WindowFrameBound::Preceding(ScalarValue::IntervalMonthDayNano(Some(offset))) => Some((*offset, -1)),
        WindowFrameBound::Following(ScalarValue::IntervalMonthDayNano(Some(offset))) => Some((*offset, 1)),
        WindowFrameBound::CurrentRow => Some((Interval::ZERO, 1)),
        _ => None,
    }
}

impl CalendarFrame {
    /// Returns the frame of each row. As in PostgreSQL, neither end ever moves back.
    fn frames(&self, keys: &ArrayRef) -> Result<Vec<Range<usize>>> {
        let (times, direction) =
            (keys.as_primitive::<TimestampNanosecondType>(), if self.is_ascending { 1 } else { -1 });
        // Rows without a time lie at one end, beyond all others.
        let nulls_at = if !times.is_empty() && times.is_null(0) { i128::MIN } else { i128::MAX };
        let place = |row: usize| if times.is_valid(row) { direction * i128::from(times.value(row)) } else { nulls_at };
        let reach = |row: usize, (offset, sign): (Interval, i128)| match times.is_valid(row) {
            true => Result::<_>::Ok(
                direction
                    * i128::from(self.calendar.add(times.value(row), sum(Interval::ZERO, offset, sign * direction)?)?),
            ),
            false => Ok(nulls_at),
        };
        let (mut start, mut end, mut frames) = (0, 0, Vec::new());
        for row in 0..times.len() {
            let first = offset_of(&self.frame.start_bound).map_or(Ok(i128::MIN), |offset| reach(row, offset))?;
            let last = offset_of(&self.frame.end_bound).map_or(Ok(i128::MAX), |offset| reach(row, offset))?;
            start += (start..times.len()).take_while(|other| place(*other) < first).count();
            end += (end..times.len()).take_while(|other| place(*other) <= last).count();
            frames.push(start..end.max(start));
        }
        Ok(frames)
    }
}

impl FrameEvaluator {
    fn accumulator(&self, function: &AggregateUDF) -> Result<Box<dyn Accumulator>> {
        let count = self.fields.len() - 2;
        function.create_sliding_accumulator(AccumulatorArgs {
            return_field: Arc::new(Field::new("", self.own.result.clone(), true)),
            schema: &Schema::new(self.fields.clone()),
            ignore_nulls: false,
            order_bys: &[],
            is_reversed: false,
            name: function.name(),
            is_distinct: false,
            exprs: &self.arguments[..count],
            expr_fields: &self.fields[..count],
        })
    }

    fn aggregate(
        &self,
        function: &AggregateUDF,
        columns: &[ArrayRef],
        frames: &[Range<usize>],
    ) -> Result<Vec<ScalarValue>> {
        let (condition, values) = columns.split_last().expect("there is a condition");
        let rows = |range: Range<usize>| {
            let chosen = condition.slice(range.start, range.len());
            values
                .iter()
                .map(|one| Ok(filter(&one.slice(range.start, range.len()), chosen.as_boolean())?))
                .collect::<Result<Vec<_>>>()
        };
        let (mut accumulator, mut held) = (self.accumulator(function)?, 0..0);
        let results = frames.iter().map(|frame| {
            if frame.start >= held.end || frame.start > held.start && !accumulator.supports_retract_batch() {
                (accumulator, held) = (self.accumulator(function)?, frame.start..frame.start);
            }
            accumulator.update_batch(&rows(held.end..frame.end)?)?;
            if frame.start > held.start {
                accumulator.retract_batch(&rows(held.start..frame.start)?)?;
            }
            held = frame.clone();
            accumulator.evaluate()
        });
        results.collect()
    }
}

impl PartitionEvaluator for FrameEvaluator {
    fn evaluate_all(&mut self, columns: &[ArrayRef], _: usize) -> Result<ArrayRef> {
        let (keys, columns) = columns.split_last().expect("there is a key");
        let frames = self.own.frames(keys)?;
        let results = match &self.own.function {
            WindowFunctionDefinition::AggregateUDF(function) => self.aggregate(function, columns, &frames)?,
            WindowFunctionDefinition::WindowUDF(function) => {
                let value = |mut frame: Range<usize>| match if function.name() == "first_value" {
                    frame.next()
                } else {
                    frame.next_back()
                } {
                    Some(row) => ScalarValue::try_from_array(&columns[0], row),
                    None => ScalarValue::try_from(&self.own.result),
                };
                frames.into_iter().map(value).collect::<Result<_>>()?
            }
        };
        ScalarValue::iter_to_array(results)
    }
}

impl PartialEq for CalendarFrame {
    fn eq(&self, other: &Self) -> bool {
        (&self.function, &self.frame, self.is_ascending, &self.calendar.zone_name)
            == (&other.function, &other.frame, other.is_ascending, &other.calendar.zone_name)
    }
}

impl Eq for CalendarFrame {}

impl Hash for CalendarFrame {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.frame.hash(state);
    }
}

impl WindowUDFImpl for CalendarFrame {
    fn name(&self) -> &str {
        "over_local_days"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn partition_evaluator(&self, call: PartitionEvaluatorArgs<'_>) -> Result<Box<dyn PartitionEvaluator>> {
        let (arguments, fields) = (call.input_exprs().to_vec(), call.input_fields().to_vec());
        Ok(Box::new(FrameEvaluator { own: self.clone(), arguments, fields }))
    }

    fn field(&self, call: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(call.name(), self.result.clone(), true)))
    }
}
