//! Refuses a continuous query whose windows could not be computed one by one, or not be repaired by overwriting them.

use std::collections::BTreeSet;

use jiff::tz::TimeZone;
use meridian_language_core::{Budget, Fault, Fields, Result, Span, Windows};

use crate::condition::{Conditions, check_calls};
use crate::functions::Function;
use crate::prepare::{Prepared, Schema};
use crate::syntax::{ContinuousStatement, Fill, Names, Select, Source};
use crate::times::{self, Times};
use crate::wildcards::{is_wildcard, with_column};

const DAY_NANOS: i64 = 86_400 * 1_000_000_000;
/// The offset of every time zone of today is a multiple of this.
const ZONE_STEP_NANOS: i64 = 15 * 60 * 1_000_000_000;

/// Checks the outermost `SELECT` with its subqueries, and returns its windows.
pub(super) fn select(select: &Select) -> Result<Windows> {
    let (every, offset) = select.every.ok_or_else(|| Fault::new("a continuous query needs GROUP BY time(…)"))?;
    let windows = Windows::new(every, offset, select.zone.clone())?;
    let prepared = any_level(select, &windows)?;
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
    Ok(windows)
}

/// Checks the name of the query and that of its target.
pub(super) fn names(ContinuousStatement { name, select, target, .. }: &ContinuousStatement) -> Result<()> {
    if name.is_empty() || target.measurement.as_deref().is_some_and(|name| !meridian_types::name_is_valid(name)) {
        return Err(Fault::new("a continuous query and its target need names that are not empty"));
    }
    let mut sources = BTreeSet::new();
    for source in select.measurements() {
        sources.insert(if let Names::One(name) = &source.name { Some(name) } else { None });
    }
    if target.measurement.is_some() && (sources.len() > 1 || sources.contains(&None)) {
        return Err(Fault::new(
            "several measurements could write the same point of one target: write INTO policy.:MEASUREMENT",
        ));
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
fn any_level(select: &Select, windows: &Windows) -> Result<Prepared> {
    clauses(select)?;
    let prepared = columns(select)?;
    let functions = || prepared.calls.iter().map(|call| call.function);
    if !prepared.transformations.is_empty() || functions().any(|one| matches!(one, Function::Integral(_))) {
        return Err(across_windows("a function such as derivative(), difference(), moving_average() or integral()"));
    }
    if functions().any(|one| matches!(one, Function::Sample(_))) {
        return Err(Fault::new("sample() gives other rows each time, so a continuous query cannot use it"));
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
        if let Fill::Number(_) = inner.fill {
            return Err(across_windows("fill() with a number in a subquery"));
        }
        let every = inner.every.or(select.every);
        any_level(&Select { every, inherits_windows: inner.every.is_none(), ..(**inner).clone() }, windows)?;
    }
    Ok(prepared)
}

fn clauses(select: &Select) -> Result<()> {
    match select.fill {
        Fill::Previous => return Err(across_windows("fill(previous)")),
        Fill::Linear => return Err(across_windows("fill(linear)")),
        Fill::Null | Fill::None | Fill::Number(_) => {}
    }
    if [select.limit, select.offset, select.series_limit, select.series_offset] != [0; 4] {
        return Err(across_windows("LIMIT, OFFSET, SLIMIT or SOFFSET"));
    }
    if select.descending == Some(true) {
        return Err(Fault::new("a continuous query has no order: leave out ORDER BY"));
    }
    let Some(condition) = select.condition.clone() else { return Ok(()) };
    let (times, rest) = times::split(condition, 0, &select.zone)?;
    if times != Times::default() {
        return Err(Fault::new("a continuous query covers all time, window by window: leave time out of WHERE"));
    }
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

fn across_windows(what: &str) -> Fault {
    Fault::new(format!(
        "{what} reads across windows, which a continuous query cannot: apply it when you read the rollup"
    ))
}
