//! The parts of PostgreSQL's intervals that Arrow lacks: its forms of text, their length, and products with numbers.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray};
use datafusion::arrow::datatypes::{
    DataType, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, ExprSchemable};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::regular_series::DAY;
use super::{array_function, same_types};
use crate::error::invalid;

/// The length of a month, where it is compared or divided.
const DAYS_PER_MONTH: i32 = 30;

/// Plans `interval * number`, `number * interval` and `interval / number`.
#[derive(Debug)]
pub(super) struct IntervalProducts;

/// Returns an interval in the words that Arrow reads. It may have a time of day, ISO 8601's form, `@` or `ago`.
pub(crate) fn interval_in_words(text: &str) -> String {
    if let Some(span) = text.trim().parse::<jiff::Span>().ok().filter(|_| text.contains('P')) {
        let months = i32::from(span.get_years()) * 12 + span.get_months();
        let days = span.get_weeks() * 7 + span.get_days();
        let seconds = i64::from(span.get_hours()) * 3_600 + span.get_minutes() * 60 + span.get_seconds();
        let nanos = span.get_milliseconds() * 1_000_000 + span.get_microseconds() * 1_000 + span.get_nanoseconds();
        return format!("{months} months {days} days {seconds} seconds {nanos} nanoseconds");
    }
    // A unit ends before a digit, as in `1h30m`.
    let parts = text.as_bytes().chunk_by(|before, after| !(before.is_ascii_alphabetic() && after.is_ascii_digit()));
    let text = parts.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ");
    let mut words: Vec<&str> = text.split([' ', ',', '@']).filter(|word| !word.is_empty()).collect();
    let is_negated = words.pop_if(|word| word.eq_ignore_ascii_case("ago")).is_some();
    let words = words.into_iter().map(|word| {
        let digits = word.trim_start_matches(['+', '-']);
        let sign = if word.starts_with('-') == is_negated { "" } else { "-" };
        match digits.split(':').collect::<Vec<_>>()[..] {
            [hours, minutes] => format!("{sign}{hours} hours {sign}{minutes} minutes"),
            [hours, minutes, seconds] => format!("{sign}{hours} hours {sign}{minutes} minutes {sign}{seconds} seconds"),
            _ if digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') => format!("{sign}{digits}"),
            _ => word.to_owned(),
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Returns an equal interval in days and less than a day, of which only the days may be negative.
pub(crate) fn by_length(interval: Expr) -> Expr {
    array_function("by_length", same_types::<1>, |arrays| Ok(with_days(&arrays[0], i64::div_euclid)))
        .call(vec![interval])
}

/// Returns an equal interval in days and less than a day, both with its sign.
pub(crate) fn in_days_and_time(interval: Expr) -> Expr {
    array_function("in_days", same_types::<1>, |arrays| Ok(with_days(&arrays[0], std::ops::Div::div)))
        .call(vec![interval])
}

fn with_days(intervals: &ArrayRef, divide: fn(i64, i64) -> i64) -> ArrayRef {
    Arc::new(intervals.as_primitive::<IntervalMonthDayNanoType>().unary::<_, IntervalMonthDayNanoType>(|one| {
        let whole = divide(one.nanoseconds, DAY);
        let days = one.months.saturating_mul(DAYS_PER_MONTH).saturating_add(one.days).saturating_add(whole as i32);
        IntervalMonthDayNano::new(0, days, one.nanoseconds.wrapping_sub(whole.wrapping_mul(DAY)))
    }))
}

impl ExprPlanner for IntervalProducts {
    fn plan_binary_op(&self, both: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_interval =
            |one: &Expr| matches!(one.get_type(schema), Ok(DataType::Interval(_) | DataType::Duration(_)));
        let (arguments, divides) = match both.op {
            BinaryOperator::Multiply if is_interval(&both.left) => (vec![both.left, both.right], false),
            BinaryOperator::Multiply if is_interval(&both.right) => (vec![both.right, both.left], false),
            BinaryOperator::Divide if is_interval(&both.left) => (vec![both.left, both.right], true),
            _ => return Ok(PlannerResult::Original(both)),
        };
        let types = |types: &[DataType]| {
            let interval = DataType::Interval(IntervalUnit::MonthDayNano);
            (types[1].is_numeric() || types[1].is_null()).then(|| (vec![interval.clone(), DataType::Float64], interval))
        };
        let function = match divides {
            true => array_function("interval_div", types, |arrays| scale(arrays, |part, number| part / number)),
            false => array_function("interval_mul", types, |arrays| scale(arrays, |part, number| part * number)),
        };
        Ok(PlannerResult::Planned(function.call(arguments)))
    }
}

/// Parts of months become days, and parts of days become time.
fn scale(arrays: &[ArrayRef], apply: fn(f64, f64) -> f64) -> Result<ArrayRef> {
    let scaled = |(interval, number): (IntervalMonthDayNano, f64)| {
        let months = apply(interval.months.into(), number);
        let days = apply(interval.days.into(), number) + months.fract() * f64::from(DAYS_PER_MONTH);
        let nanos = (apply(interval.nanoseconds as f64, number) + days.fract() * DAY as f64).round();
        match months.abs() < i32::MAX.into() && days.abs() < i32::MAX.into() && nanos.abs() < i64::MAX as f64 {
            true => Ok(IntervalMonthDayNano::new(months as i32, days as i32, nanos as i64)),
            false => Err(invalid("22008", "interval out of range, or divided by zero")),
        }
    };
    let pairs =
        arrays[0].as_primitive::<IntervalMonthDayNanoType>().iter().zip(arrays[1].as_primitive::<Float64Type>());
    let results = pairs.map(|(interval, number)| interval.zip(number).map(scaled).transpose());
    Ok(Arc::new(results.collect::<Result<IntervalMonthDayNanoArray>>()?))
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;

    use super::*;

    #[test]
    fn each_form_of_text_is_read() {
        for (text, months, days, seconds) in [
            ("-2 days 0:00:05", 0, -2, 5),
            ("1 mon -01:30", 1, 0, -5_400),
            ("@ 1 day -2 hours ago", 0, -1, 7_200),
            ("P1Y2WT1M", 12, 14, 60),
            ("1h5m", 0, 0, 3_900),
        ] {
            let read = parse_interval_month_day_nano(&interval_in_words(text)).unwrap();
            assert_eq!(read, IntervalMonthDayNano::new(months, days, seconds * 1_000_000_000), "{text}");
        }
    }
}
