//! Refuses a continuous query whose rollup could not be kept equal to its `SELECT`.

use std::collections::BTreeSet;

use jiff::tz::TimeZone;
use meridian_language::{Budget, Fault, Fields, Name, Result, Span, Windows};

use super::split_time;
use crate::condition::{Conditions, check_calls};
use crate::functions::Function;
use crate::prepare::{Prepared, Schema};
use crate::syntax::{ContinuousStatement, Fill, Names, Select, Source};
use crate::times::{self, Times};
use crate::transformation::Transformation;
use crate::wildcards::{is_wildcard, with_column};

const DAY_NANOS: i64 = 86_400 * 1_000_000_000;
/// The offset of every time zone of today is a multiple of this.
const ZONE_STEP_NANOS: i64 = 15 * 60 * 1_000_000_000;

pub(super) fn statement(ContinuousStatement { name, select, target, .. }: &ContinuousStatement) -> Result<()> {
    if name.is_empty() || target.measurement.as_deref().is_some_and(|name| !meridian_types::name_is_valid(name)) {
        return Err(Fault::new("a continuous query and its target need names that are not empty"));
    }
    any_level(select, &windows(select)?)?;
    outermost_columns(&columns(select)?)?;
    let sources = select.measurements().into_iter();
    let names: BTreeSet<Option<&Name>> =
        sources.map(|source| if let Names::One(name) = &source.name { Some(name) } else { None }).collect();
    if let Some(target) = target.measurement.as_ref().filter(|_| names.len() > 1 || names.contains(&None)) {
        return Err(Fault::new(format!(
            "several measurements would write the same points of {target:?}, and all values but one would be lost: \
             write INTO policy.:MEASUREMENT, or create a query for each measurement"
        )));
    }
    let at = |now| select.condition.clone().map(|all| times::split(all, now, &select.zone).map(|(times, _)| times));
    // Fixed bounds hide a moving one at most at one of these times.
    let mut ranges = BTreeSet::new();
    for now in [i64::MIN / 2, 0, i64::MAX / 2] {
        ranges.extend(at(now).transpose()?.map(|times| [times.start, times.end]));
    }
    if ranges.len() > 1 {
        return Err(Fault::new(
            "a condition on now() would give a window another value at each run: leave it out, since only windows \
             that have changed are computed, or write a fixed time",
        ));
    }
    Ok(())
}

pub(super) fn windows(select: &Select) -> Result<Windows> {
    let (every, offset) = select.every.ok_or_else(|| Fault::new("a continuous query needs GROUP BY time(…)"))?;
    Windows::new(every, offset, select.zone.clone())
}

/// True if a subquery, at any depth, has none of the columns that the `SELECT` around it reads.
pub(super) fn lacks_columns(select: &Select) -> bool {
    let Ok(prepared) = columns(select) else { return false };
    // A wildcard has an empty name, and may stand for any column.
    let has_wildcard = |columns: &Prepared| columns.names.iter().any(|name| name.is_empty());
    let mut finds_column = has_wildcard(&prepared);
    for source in &select.sources {
        let Source::Select(inner) = source else { return false };
        let inner = with_windows(inner, select);
        if lacks_columns(&inner) {
            return true;
        }
        finds_column |= columns(&inner).is_ok_and(|columns| {
            has_wildcard(&columns)
                || prepared.inputs.iter().any(|input| columns.names.contains(&input.0) || inner.groups_by(&input.0))
        });
    }
    !finds_column
}

/// True if its columns may take the results of several functions, of which a row may lack some.
pub(super) fn has_several_outputs(select: &Select) -> bool {
    select.fields.iter().any(|field| is_wildcard(&field.expression))
        || columns(select).is_ok_and(|prepared| prepared.outputs.len() > 1)
}

fn with_windows(inner: &Select, outer: &Select) -> Select {
    Select { every: inner.every.or(outer.every), inherits_windows: inner.every.is_none(), ..inner.clone() }
}

fn outermost_columns(prepared: &Prepared) -> Result<()> {
    if prepared.calls.iter().any(|call| call.function == Function::Values) {
        return Err(Fault::new(
            "a function such as difference() over rows gives a value for each row, and not for each window: give it \
             an aggregate, as in difference(last(FIELD)), or sum its values from a subquery",
        ));
    }
    if let Some(call) = prepared.calls.iter().find(|call| call.function.keeps_time()) {
        return Err(Fault::new(format!(
            "{} keeps the times of its rows, so a continuous query could not replace them after a late row: use max() \
             or min()",
            call.function.name()
        )));
    }
    if prepared.calls.iter().any(|call| call.function == Function::Distinct) {
        return Err(Fault::new("distinct() gives several values for one point: use count(distinct()) or mode()"));
    }
    if prepared.names.iter().any(|name| &**name == "time") {
        return Err(Fault::new("INTO writes no field named time: choose another name by AS"));
    }
    Ok(())
}

/// Prepares the columns without the schema. Each wildcard becomes one column, whose name is empty.
pub(super) fn columns(select: &Select) -> Result<Prepared> {
    let mut select = select.clone();
    for field in select.fields.iter_mut().filter(|field| is_wildcard(&field.expression)) {
        field.expression = with_column(&field.expression, &"any".into());
        field.alias = Some("".into());
    }
    Prepared::new(&select, &Schema::default(), &[], &Budget::default())
}

/// Checks a `SELECT` or a subquery. `windows` are those of the outermost one.
fn any_level(select: &Select, windows: &Windows) -> Result<()> {
    clauses(select)?;
    let prepared = columns(select)?;
    if prepared.has_forecast() {
        return Err(Fault::new("holt_winters() needs many windows at once: apply it when you read the rollup"));
    }
    if prepared.calls.iter().any(|call| matches!(call.function, Function::Sample(_))) {
        return Err(Fault::new("sample() gives other rows each time, so a continuous query cannot use it"));
    }
    if prepared.transformations.iter().any(|(transformation, _)| *transformation == Transformation::CumulativeSum) {
        return Err(Fault::new(
            "cumulative_sum() depends on all earlier windows: store what it sums, and apply it when you read the \
             rollup",
        ));
    }
    if select.fill == Fill::Previous && (prepared.is_raw() || prepared.has_companions()) {
        return Err(Fault::new(
            "fill(previous) cannot be kept up to date for a column without a function: write last(FIELD), or leave \
             fill() out",
        ));
    }
    if let Some((every, offset)) = select.every.filter(|_| !prepared.is_raw())
        && !divide(&Windows::new(every, offset, select.zone.clone())?, windows)
    {
        return Err(Fault::new(format!(
            "the subquery's windows of {every} lie across those of the continuous query: give it windows that divide \
             these, and the same tz()"
        )));
    }
    for source in &select.sources {
        let Source::Select(inner) = source else { continue };
        if split_time(inner)?.0 != Times::default() {
            return Err(Fault::new(
                "leave time out of the WHERE of a subquery: put fixed times into the outermost one",
            ));
        }
        any_level(&with_windows(inner, select), windows)?;
    }
    Ok(())
}

fn clauses(select: &Select) -> Result<()> {
    if [select.limit, select.offset, select.series_limit, select.series_offset] != [0; 4] {
        return Err(Fault::new(
            "LIMIT, OFFSET, SLIMIT and SOFFSET count across windows, which a continuous query cannot: apply them when \
             you read the rollup",
        ));
    }
    if select.descending == Some(true) {
        return Err(Fault::new("a continuous query has no order: leave out ORDER BY"));
    }
    let (_, rest) = split_time(select)?;
    rest.iter().try_for_each(check_calls)?;
    Conditions::of(rest.as_ref(), &Fields::default()).map(drop)
}

/// True if each border of the outer windows is also one of the inner windows.
fn divide(inner: &Windows, outer: &Windows) -> bool {
    let is_same_zone = inner.zone == outer.zone;
    if is_same_zone && (inner.every, inner.offset) == (outer.every, outer.offset) {
        return true;
    }
    let Span { months: 0, nanos: step } = inner.every else {
        let is_multiple = outer.every.months > 0 && outer.every.months % inner.every.months == 0;
        return is_same_zone && inner.offset == outer.offset && is_multiple;
    };
    let length = if outer.every.months == 0 { outer.every.nanos } else { DAY_NANOS };
    length % step == 0
        && inner.offset.after(0).rem_euclid(step) == outer.offset.after(0).rem_euclid(step)
        && (is_same_zone || inner.zone == TimeZone::UTC && ZONE_STEP_NANOS % step == 0)
}
