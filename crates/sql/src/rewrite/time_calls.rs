//! Functions of time, in the forms in which PostgreSQL, TimescaleDB and InfluxDB 3 take them.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value,
};
use meridian_sql_wire::zone_name;

use super::names::name_of;
use super::{call, folded, is_null, last_name, template, text, text_of, unnamed};
use crate::calendar::fields::TimeField;
use crate::calendar::interval::read_interval;
use crate::calendar::{Interval, time_zone};
use crate::error::{invalid, unsupported};
use crate::functions::BEFORE_VALUES;
use crate::resolve::TYPED;

/// The parameters of `make_interval`.
const INTERVAL_FIELDS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// Returns what replaces a call, if anything does. May also change its arguments in place.
pub(super) fn rewrite(name: &str, arguments: &mut Vec<FunctionArg>) -> Result<Option<Expr>> {
    match (name, &mut arguments[..]) {
        ("age", [_]) => return template("age(current_date, $1)", &unnamed(arguments)).map(Some),
        ("make_interval", _) => {
            let (named, mut values) = (take_named(arguments), unnamed(arguments));
            values.resize(values.len().max(INTERVAL_FIELDS.len()), text("0"));
            for (name, value) in named {
                match (INTERVAL_FIELDS.iter().position(|field| *field == name), value) {
                    (Some(place), FunctionArgExpr::Expr(value)) => values[place] = value,
                    _ => return Err(invalid("42883", format!("make_interval takes {}", INTERVAL_FIELDS.join(", ")))),
                }
            }
            return Ok(Some(call(name, values)));
        }
        ("time_bucket" | "time_bucket_gapfill", _) => remove_names(arguments),
        ("locf" | "interpolate", [_, _, ..]) => return fill_call(name, arguments).map(Some),
        ("tz", [_] | [_, _]) => return in_zone(&unnamed(arguments)).map(Some),
        _ => {}
    }
    Ok(None)
}

/// Rewrites `locf` or `interpolate` into calls that take only a value, and perhaps `treat_null_as_missing`.
fn fill_call(name: &str, arguments: &mut Vec<FunctionArg>) -> Result<Expr> {
    let wrong =
        || unsupported("locf takes a value, prev and treat_null_as_missing, and interpolate takes no prev or next");
    let (named, mut given) = (take_named(arguments), unnamed(arguments).into_iter());
    let (mut values, mut previous, mut skips_null) =
        (vec![given.next().ok_or_else(wrong)?], given.next(), given.next());
    for (name, value) in named {
        match (&*name, value) {
            ("prev", FunctionArgExpr::Expr(value)) => previous = Some(value),
            ("treat_null_as_missing", FunctionArgExpr::Expr(value)) => skips_null = Some(value),
            _ => return Err(wrong()),
        }
    }
    values.extend(skips_null);
    match previous.filter(|previous| !matches!(previous, Expr::Value(own) if own.value == Value::Null)) {
        None => Ok(call(name, values)),
        Some(_) if name != "locf" => Err(wrong()),
        Some(previous) => {
            let parts = [call(BEFORE_VALUES, values.clone()), previous, call(name, values)];
            template("coalesce($3, CASE WHEN $1 THEN $2 END)", &parts)
        }
    }
}

/// In InfluxDB 3, `AT TIME ZONE` gives an instant that is shown in the zone, and an offset counts east.
pub(super) fn at_time_zone(time: &Expr, zone: &Expr, is_postgres: bool) -> Result<Expr> {
    let is_offset = |name: &&str| name.starts_with(['+', '-']) && time_zone(name).is_ok();
    let name = text_of(zone)
        .filter(|_| !is_postgres)
        .and_then(|name| Some(name).filter(is_offset).map(str::to_owned).or_else(|| zone_name(name)));
    match name {
        Some(name) => {
            let sql = format!("{TYPED}(arrow_cast($1, 'Timestamp(ns, \"{name}\")'), $1 AT TIME ZONE '{name}')");
            template(&sql, std::slice::from_ref(time))
        }
        None => Ok(call("timezone", vec![zone.clone(), time.clone()])),
    }
}

/// Reads the constant of an interval, and puts it into the one form that DataFusion cannot misread.
pub(super) fn spell_interval(interval: &mut ast::Interval) -> Result<()> {
    let number = if let Expr::Value(_) | Expr::UnaryOp { .. } = *interval.value {
        interval.value.to_string()
    } else {
        String::new()
    };
    let written = text_of(&interval.value).unwrap_or(&number).trim();
    let last = interval.last_field.take().or(interval.leading_field.clone()).map(|field| field.to_string());
    let unit = last.as_deref().map(TimeField::read).transpose()?;
    let is_minutes =
        interval.leading_field.take() == Some(ast::DateTimeField::Minute) && unit == Some(TimeField::Second);
    if is_minutes || interval.fractional_seconds_precision.or(interval.leading_precision).is_some() {
        return Err(unsupported("an interval takes neither a precision nor MINUTE TO SECOND: write its units"));
    }
    // The last field is the unit of a bare number, and all below it is cut off.
    let has_unit = written.contains(|c: char| c.is_ascii_alphabetic() || c == ':')
        || written.trim_start_matches('-').contains('-');
    let read = read_interval(&format!("{written} {}", last.filter(|_| !has_unit).unwrap_or_default()))?;
    let is_cut = |unit: &TimeField| {
        matches!(unit, TimeField::Minute | TimeField::Hour | TimeField::Day | TimeField::Month | TimeField::Year)
    };
    let Interval { months, days, nanoseconds } =
        unit.filter(is_cut).map_or(Ok(read), |unit| unit.truncate_interval(read))?;
    *interval.value = text(&format!("{months} months {days} days {nanoseconds} nanoseconds"));
    Ok(())
}

/// Returns the same instant, with another zone for its parts and windows.
fn in_zone(arguments: &[Expr]) -> Result<Expr> {
    let zone = arguments.get(1).filter(|zone| !is_null(zone)).map_or(Some("UTC"), text_of).and_then(zone_name);
    let zone = zone.ok_or_else(|| invalid("22023", "tz takes a constant time zone, such as 'Europe/Berlin'"))?;
    template(&format!("arrow_cast(CAST($1 AS TIMESTAMPTZ), 'Timestamp(ns, \"{zone}\")')"), arguments)
}

/// Turns `date_bin_wallclock(width, tz(time, zone))` into the form whose windows the shards can make.
pub(super) fn lift_zone(call: &mut Function) {
    if last_name(&call.name).starts_with("date_bin_wallclock")
        && let FunctionArguments::List(list) = &mut call.args
        && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(inner)))) = list.args.get(1)
        && let (true, FunctionArguments::List(own)) = (last_name(&inner.name) == "tz", inner.args.clone())
    {
        list.args.splice(1..2, own.args);
    }
}

/// Takes out the arguments that have a name.
fn take_named(arguments: &mut Vec<FunctionArg>) -> Vec<(String, FunctionArgExpr)> {
    let mut named: Vec<(String, FunctionArgExpr)> = Vec::new();
    for one in std::mem::take(arguments) {
        match one {
            FunctionArg::Named { name, arg, .. } => named.push((folded(&name), arg)),
            FunctionArg::ExprNamed { name, arg, .. } => named.push((name_of(&name), arg)),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::BinaryOp {
                left,
                op: BinaryOperator::Assignment,
                right,
            })) => {
                named.push((name_of(&left), FunctionArgExpr::Expr(*right)));
            }
            unnamed @ FunctionArg::Unnamed(_) => arguments.push(unnamed),
        }
    }
    named
}

/// Origins, offsets and zones are told apart by their types. Only a start and a finish need their order.
fn remove_names(arguments: &mut Vec<FunctionArg>) {
    let mut named = take_named(arguments);
    let has = |name: &str| named.iter().any(|one| one.0 == name);
    if has("finish") && !has("start") {
        named.push(("start".to_owned(), FunctionArgExpr::Expr(Expr::value(Value::Null))));
    }
    named.sort_by_key(|(name, _)| (name != "bucket_width", name != "ts", name == "finish"));
    arguments.extend(named.into_iter().map(|(_, value)| FunctionArg::Unnamed(value)));
}
