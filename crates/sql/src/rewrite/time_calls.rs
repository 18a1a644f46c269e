//! Functions of time, in the forms in which PostgreSQL, TimescaleDB and InfluxDB 3 take them.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value,
};
use meridian_sql_wire::zone_name;

use super::formats::to_strftime;
use super::names::name_of;
use super::{folded, is_null, last_name, spell_interval, template, text, text_of, unnamed};
use crate::error::{invalid, unsupported};

/// Returns what replaces a call, if anything does. May also change its arguments in place.
pub(super) fn rewrite(name: &str, arguments: &mut Vec<FunctionArg>, is_postgres: bool) -> Result<Option<Expr>> {
    match (name, &mut arguments[..]) {
        ("to_char" | "to_timestamp" | "to_date", [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(pattern))]) => {
            // A pattern with a percent sign is one of DataFusion, as InfluxDB 3 takes it.
            match text_of(pattern) {
                Some(own) if !own.contains('%') => *pattern = text(&to_strftime(own)?),
                None if is_postgres && !is_null(pattern) => {
                    return Err(unsupported(format!("the pattern of {name} must be a constant")));
                }
                _ => {}
            }
        }
        ("date_bin", [_, _, FunctionArg::Unnamed(FunctionArgExpr::Expr(origin))]) if text_of(origin).is_some() => {
            *origin = template("CAST($1 AS TIMESTAMP WITH TIME ZONE)", std::slice::from_ref(origin))?;
        }
        ("date_trunc", [_, _, _]) => {
            return template("(date_trunc($1, ($2) AT TIME ZONE $3) AT TIME ZONE $3)", &unnamed(arguments)).map(Some);
        }
        ("time_bucket" | "time_bucket_gapfill", _) => {
            if let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(width))) = arguments.first_mut() {
                spell_interval(width);
            }
            remove_names(arguments);
        }
        // Every NULL counts as missing, which is TimescaleDB's `treat_null_as_missing`.
        ("locf", [_, option @ (FunctionArg::Named { .. } | FunctionArg::ExprNamed { .. })]) => {
            if !option.to_string().eq_ignore_ascii_case("treat_null_as_missing => true") {
                return Err(unsupported("locf takes one value, and replaces every NULL"));
            }
            arguments.pop();
        }
        ("date_part", [FunctionArg::Unnamed(FunctionArgExpr::Expr(unit)), _]) if is_postgres => {
            if matches!(text_of(unit).map(str::to_lowercase).as_deref(), Some("second" | "seconds")) {
                return exact_seconds(&unnamed(arguments)[1..]).map(Some);
            }
        }
        ("tz", [_] | [_, _]) => return in_zone(&unnamed(arguments)).map(Some),
        _ => {}
    }
    Ok(None)
}

/// In PostgreSQL, the seconds of a time have their fraction.
pub(super) fn exact_seconds(time: &[Expr]) -> Result<Expr> {
    template("(date_part('microsecond', $1) / 1e6)", time)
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

/// Origins, offsets and zones are told apart by their types. Only a start and a finish need their order.
fn remove_names(arguments: &mut Vec<FunctionArg>) {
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
    let has = |name: &str| named.iter().any(|one| one.0 == name);
    if has("finish") && !has("start") {
        named.push(("start".to_owned(), FunctionArgExpr::Expr(Expr::value(Value::Null))));
    }
    named.sort_by_key(|(name, _)| (name != "bucket_width", name != "ts", name == "finish"));
    arguments.extend(named.into_iter().map(|(_, value)| FunctionArg::Unnamed(value)));
}
