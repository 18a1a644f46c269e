//! Takes the time range out of a condition. What is left is about tags and fields. A condition on time always holds,
//! even under `OR`, as in InfluxDB.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use meridian_language::{Fault, Result, Scalar, Span};
use meridian_types::{TimeError, TimeRange, Timestamp};

use crate::syntax::{Expression, Operator};

/// Range of time in nanoseconds since 1970. A missing bound is none.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Times {
    pub(crate) start: Option<i64>,
    /// First instant that does not belong to the range.
    pub(crate) end: Option<i64>,
}

impl From<TimeRange> for Times {
    fn from(range: TimeRange) -> Self {
        Self { start: Some(range.start().nanos()), end: Some(range.end().nanos()) }
    }
}

impl Times {
    /// Returns the range, unless it is empty.
    pub(crate) fn range(self) -> Result<TimeRange, TimeError> {
        let start = self.start.map_or(Timestamp::MIN, |nanos| Timestamp::default().saturating_add(nanos));
        TimeRange::new(start, self.end.map_or(Timestamp::END, |nanos| Timestamp::default().saturating_add(nanos)))
    }

    /// Returns the part that two ranges have in common.
    pub(crate) fn within(self, other: Self) -> Self {
        let both = |a: Option<i64>, b: Option<i64>, pick: fn(i64, i64) -> i64| match (a, b) {
            (Some(a), Some(b)) => Some(pick(a, b)),
            (one, other) => one.or(other),
        };
        Self { start: both(self.start, other.start, i64::max), end: both(self.end, other.end, i64::min) }
    }
}

/// Returns the range, and the condition without it.
pub(crate) fn split(condition: Expression, now: i64, zone: &TimeZone) -> Result<(Times, Option<Expression>)> {
    let mut reader = Reader { times: Times::default(), now, zone };
    let rest = reader.strip(condition)?;
    Ok((reader.times, rest))
}

/// True if a condition on time is one of several alternatives. [`split`] would make it hold for all of them.
pub(crate) fn is_under_or(condition: &Expression) -> bool {
    let Expression::Binary(first, others) = condition else { return false };
    let test = if matches!(others[..], [(Operator::Or, _), ..]) { has_time } else { is_under_or };
    test(first) || others.iter().any(|(_, other)| test(other))
}

fn has_time(expression: &Expression) -> bool {
    match expression {
        Expression::Binary(first, others) => has_time(first) || others.iter().any(|(_, other)| has_time(other)),
        other => is_time(other),
    }
}

struct Reader<'z> {
    times: Times,
    now: i64,
    zone: &'z TimeZone,
}

fn is_time(expression: &Expression) -> bool {
    matches!(expression, Expression::Column(name, None) if name.eq_ignore_ascii_case("time"))
}

impl Reader<'_> {
    fn strip(&mut self, expression: Expression) -> Result<Option<Expression>> {
        let Expression::Binary(first, others) = expression else { return Ok(Some(expression)) };
        if let [(operator, other)] = &others[..]
            && (is_time(&first) || is_time(other))
        {
            let (value, is_turned) = if is_time(&first) { (other, false) } else { (&*first, true) };
            let time = self.value(value)?;
            self.compare(*operator, time, is_turned)?;
            return Ok(None);
        }
        let Some((operator @ (Operator::And | Operator::Or), _)) = others.first() else {
            return Ok(Some(Expression::Binary(first, others)));
        };
        let (operator, mut left) = (*operator, Vec::new());
        for part in std::iter::once(*first).chain(others.into_iter().map(|(_, other)| other)) {
            left.extend(self.strip(part)?);
        }
        let mut left = left.into_iter();
        let Some(first) = left.next() else { return Ok(None) };
        let others: Vec<_> = left.map(|part| (operator, part)).collect();
        Ok(Some(if others.is_empty() { first } else { Expression::Binary(Box::new(first), others) }))
    }

    fn compare(&mut self, operator: Operator, time: i64, is_turned: bool) -> Result<()> {
        let behind = time.saturating_add(1);
        let bounds = match (operator, is_turned) {
            (Operator::Eq, _) => Times { start: Some(time), end: Some(behind) },
            (Operator::Gt, false) | (Operator::Lt, true) => Times { start: Some(behind), end: None },
            (Operator::Ge, false) | (Operator::Le, true) => Times { start: Some(time), end: None },
            (Operator::Lt, false) | (Operator::Gt, true) => Times { start: None, end: Some(time) },
            (Operator::Le, false) | (Operator::Ge, true) => Times { start: None, end: Some(behind) },
            _ => return Err(Fault::new("time is compared by =, <, <=, > or >= only")),
        };
        self.times = self.times.within(bounds);
        Ok(())
    }

    /// Returns the time that an expression without columns means.
    fn value(&self, expression: &Expression) -> Result<i64> {
        match expression {
            Expression::Literal(Scalar::Int(nanos)) => Ok(*nanos),
            Expression::Literal(Scalar::Float(nanos)) => Ok(*nanos as i64),
            Expression::Literal(Scalar::Span(span)) => Ok(span.after(0)),
            Expression::Literal(Scalar::Text(text)) => self.text(text),
            Expression::Call(_, name, arguments) if name == "now" && arguments.is_empty() => Ok(self.now),
            Expression::Binary(first, others) => {
                others.iter().try_fold(self.value(first)?, |time, (operator, other)| {
                    let span = match other {
                        Expression::Literal(Scalar::Span(span)) => *span,
                        other => Span::nanos(self.value(other)?),
                    };
                    match operator {
                        Operator::Add => Ok(span.after(time)),
                        Operator::Subtract => Ok(span.negated().after(time)),
                        _ => Err(Fault::new("times are moved by + and -, by durations below 292 years")),
                    }
                })
            }
            _ => Err(Fault::new("time is compared with a time, such as '2026-01-31T12:00:00Z' or now() - 1h")),
        }
    }

    /// Reads RFC 3339, or a date with or without a time of day in the query's zone.
    fn text(&self, text: &str) -> Result<i64> {
        let bad = || Fault::new(format!("invalid operation: {text:?} is not a time: write '2026-01-31T12:00:00Z'"));
        if let Ok(time) = text.parse::<jiff::Timestamp>() {
            return i64::try_from(time.as_nanosecond()).map_err(|_| bad());
        }
        let civil: DateTime = text.trim().parse().map_err(|_| bad())?;
        let zoned = civil.to_zoned_datetime(self.zone.clone()).map_err(|_| bad())?;
        i64::try_from(zoned.timestamp().as_nanosecond()).map_err(|_| bad())
    }
}
