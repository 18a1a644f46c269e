//! Recognizes the expressions that put the rows of a table into windows of time.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use jiff::tz::TimeZone;
use meridian_language_core::{Span, Windows};

use super::filter::comparison;
use crate::functions::bucket::{bucket_windows, time_zone};
use crate::table::{StoredTable, TableColumn};

const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400 * SECOND;

/// Returns the windows, if the expression has one value in each of them, and a greater one in each later window.
pub(super) fn windows_of(expression: &Expr, table: &StoredTable) -> Option<Windows> {
    let is_time = |operand: &Expr| table.column_of(operand) == Some(TableColumn::Time);
    let local = |every: Span, offset| Windows::new(every, Span::nanos(offset), time_zone(&table.zone).ok()?).ok();
    let fixed = |every, offset| Windows::new(Span::nanos(every), Span::nanos(offset), TimeZone::UTC).ok();
    let call = match expression {
        Expr::ScalarFunction(call) => call,
        Expr::Cast(cast) if is_time(&cast.expr) && *cast.field.data_type() == DataType::Date32 => {
            return local(Span::nanos(DAY), 0);
        }
        // Only the zone changes, in which the same instant is shown.
        Expr::Cast(cast)
            if matches!(cast.field.data_type(), DataType::Timestamp(TimeUnit::Nanosecond, Some(_)))
                && matches!(&*cast.expr, Expr::ScalarFunction(call) if call.name() == "to_timestamp") =>
        {
            return windows_of(&cast.expr, table);
        }
        _ => return fixed(epoch_seconds(expression, &is_time)?.checked_mul(SECOND)?, 0),
    };
    match (call.name(), &call.args[..]) {
        ("to_timestamp", [seconds]) => windows_of(seconds, table),
        ("date_bin", [width, time, origin @ ..]) if is_time(time) => {
            let ScalarValue::IntervalMonthDayNano(Some(width)) = width.as_literal()? else { return None };
            let every = i64::from(width.days).checked_mul(DAY)?.checked_add(width.nanoseconds)?;
            let origin = match origin.first().map(Expr::as_literal) {
                None => 0,
                Some(Some(ScalarValue::TimestampNanosecond(origin, _))) => (*origin)?,
                Some(_) => return None,
            };
            fixed(every, origin).filter(|_| width.months == 0)
        }
        ("date_trunc", [unit, time]) if is_time(time) => match &*unit.as_literal()?.try_as_str()??.to_lowercase() {
            "second" => fixed(SECOND, 0),
            "minute" => fixed(60 * SECOND, 0),
            "hour" => local(Span::nanos(3_600 * SECOND), 0),
            "day" => local(Span::nanos(DAY), 0),
            // The first Monday of 1970.
            "week" => local(Span::nanos(7 * DAY), 4 * DAY),
            "month" => local(Span { months: 1, nanos: 0 }, 0),
            "quarter" => local(Span { months: 3, nanos: 0 }, 0),
            "year" => local(Span { months: 12, nanos: 0 }, 0),
            _ => None,
        },
        (name, [width, time, rest @ ..]) if is_time(time) => {
            let rest = rest.iter().map(|one| one.as_literal().cloned()).collect::<Option<Vec<_>>>()?;
            bucket_windows(name, width.as_literal()?, &rest)?.ok()
        }
        _ => None,
    }
}

/// Returns N of Grafana's `floor(extract(epoch from time) / N) * N`.
fn epoch_seconds(expression: &Expr, is_time: &dyn Fn(&Expr) -> bool) -> Option<i64> {
    let (Expr::ScalarFunction(floor), Operator::Multiply, factor) = comparison(expression)? else { return None };
    let (Expr::ScalarFunction(part), Operator::Divide, divisor) = comparison(floor.args.first()?)? else { return None };
    let ([unit, time], ScalarValue::Float64(Some(seconds))) = (&part.args[..], divisor) else { return None };
    let is_epoch = part.name() == "date_part" && unit.as_literal()?.try_as_str()??.eq_ignore_ascii_case("epoch");
    let is_window = floor.name() == "floor" && is_epoch && is_time(time) && factor == divisor && seconds.fract() == 0.0;
    is_window.then_some(*seconds as i64)
}
