//! Checks queries for functions of series at steps in time, and plans them. Pure.

use std::sync::Arc;

use meridian_proto::v1::steps::Across as Sent;
use meridian_proto::{ConvertError, v1};
use meridian_query::{Across, Grid, Plan, PlanError, SeriesFunction, StepQuery};
use meridian_types::{TimeRange, Timestamp, limits};

use super::plan::QueryError;

/// The part of a query that is about steps, checked.
#[derive(Clone, Debug)]
pub(super) struct CheckedSteps {
    grid: Grid,
    function: SeriesFunction,
    /// Seconds after a step for which a value is predicted.
    ahead: f64,
    across: Option<Across>,
}

impl CheckedSteps {
    /// Returns `None` if the query asks for rows or windows.
    pub(super) fn check(select: &v1::Select, range: TimeRange) -> Result<Option<Self>, QueryError> {
        let Some(steps) = select.steps else { return Ok(None) };
        let number = v1::SeriesFunction::try_from(steps.function).ok().map(|function| function as u8);
        let function = number.and_then(SeriesFunction::from_number);
        let function = function.ok_or(ConvertError::Unknown("function of series", steps.function.into()))?;
        for (what, nanos) in [("every", select.every), ("period", steps.period), ("ahead", steps.ahead)] {
            if nanos < 0 {
                return Err(QueryError::Negative { what, nanos });
            }
        }
        Ok(Some(Self {
            grid: grid(select, steps.period, range)?,
            function,
            ahead: steps.ahead as f64 / 1e9,
            across: across(steps.across, &select.aggregates)?,
        }))
    }

    /// Returns the range of the rows that any step sees.
    pub(super) fn range(&self) -> TimeRange {
        self.grid.range()
    }

    /// Makes the query for the shards from a plan for the rows that the steps see.
    pub(super) fn plan(&self, rows: &Plan) -> Result<StepQuery, QueryError> {
        for (what, count, limit) in [
            (
                "values of one group (fields times steps)",
                rows.fields.len() * self.grid.count,
                limits::QUERY_WINDOWS_MAX,
            ),
            ("fields", rows.fields.len(), limits::QUERY_STEP_FIELDS_MAX),
        ] {
            if count > limit {
                return Err(PlanError::TooMany { what, count, limit }.into());
            }
        }
        let source = |field: &(String, _)| {
            let plan = Plan::builder(&rows.measurement, rows.range)
                .fields([field.clone()])
                .include_metric(rows.includes_metric)
                .keep_name_tag(rows.keeps_name_tag)
                .matchers(rows.matchers.iter().cloned())
                .conditions(rows.conditions.iter().cloned());
            plan.build().map(Arc::new)
        };
        Ok(StepQuery {
            sources: rows.fields.iter().map(source).collect::<Result<_, _>>()?,
            grid: self.grid,
            function: self.function,
            ahead: self.ahead,
            across: self.across,
            group_by: rows.group_by.clone(),
            without: false,
            by_source: true,
            order: rows.group_by.clone(),
            epochs: Vec::new(),
        })
    }

    /// Returns the names and types of the values in the rows.
    pub(super) fn header(&self, rows: &Plan) -> v1::QueryHeader {
        let column = |(field, _): &(String, _)| {
            let name = format!("{}({field})", self.function.name());
            let name = self.across.map_or(name.clone(), |across| across.call(&name));
            v1::Column { name, r#type: v1::FieldType::Float.into() }
        };
        v1::QueryHeader { columns: rows.fields.iter().map(column).collect() }
    }
}

/// Returns the steps: the starts of the windows that lie in the range.
fn grid(select: &v1::Select, period: i64, range: TimeRange) -> Result<Grid, QueryError> {
    let refused = |text: &str| Err(QueryError::Calendar(text.into()));
    if select.every_months > 0 || !matches!(&*select.time_zone, "" | "UTC") {
        return refused("steps have equal distances: give `every` as a duration, and no time zone");
    }
    if select.every == 0 {
        return refused("a function of series is computed at steps in time: give their distance as `every`, too");
    }
    if range.start() == Timestamp::MIN || range.end() == Timestamp::END {
        return refused("steps require a bounded range: set `start` and `end`");
    }
    let [start, end, every] = [range.start().nanos(), range.end().nanos(), select.every].map(i128::from);
    let after = (i128::from(select.offset) - start).rem_euclid(every);
    let first = start + after;
    let count = (end - first + every - 1).div_euclid(every).max(0);
    if count > limits::QUERY_STEPS_MAX as i128 {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        return Err(PlanError::TooMany { what: "steps", count, limit: limits::QUERY_STEPS_MAX }.into());
    }
    let Some(first) = i64::try_from(first).ok().filter(|_| count > 0) else {
        return refused("no step lies in the range: give a shorter `every`, or a longer range");
    };
    let reach = if period == 0 { select.every } else { period };
    Ok(Grid { first, every: select.every, count: count as usize, reach })
}

/// Returns the aggregate that joins the series of a group.
fn across(sent: Option<Sent>, aggregates: &[i32]) -> Result<Option<Across>, QueryError> {
    if let Some(sent) = sent {
        let across = match sent {
            _ if !aggregates.is_empty() => {
                let text =
                    "a function of series is joined by one aggregate: leave out `aggregates`, or that of the steps";
                return Err(QueryError::Calendar(text.into()));
            }
            Sent::Quantile(share) if !(0.0..=1.0).contains(&share) => {
                return Err(QueryError::Calendar(format!("invalid quantile {share}: use a value from 0 to 1")));
            }
            Sent::Top(count) => Across::Top(count),
            Sent::Bottom(count) => Across::Bottom(count),
            Sent::Quantile(share) => Across::Quantile(share),
            Sent::CountValues(true) => Across::CountValues,
            Sent::CountValues(false) => return Ok(None),
        };
        return Ok(Some(across));
    }
    let refused = || {
        let text = "the results of a function of series are joined by one of count, sum, min, max and mean, or by none";
        QueryError::Calendar(text.into())
    };
    let [number] = aggregates else { return if aggregates.is_empty() { Ok(None) } else { Err(refused()) } };
    match v1::Aggregate::try_from(*number).unwrap_or_default() {
        v1::Aggregate::Count => Ok(Some(Across::Count)),
        v1::Aggregate::Sum => Ok(Some(Across::Sum)),
        v1::Aggregate::Min => Ok(Some(Across::Min)),
        v1::Aggregate::Max => Ok(Some(Across::Max)),
        v1::Aggregate::Mean => Ok(Some(Across::Mean)),
        _ => Err(refused()),
    }
}

#[cfg(test)]
mod tests {
    use meridian_query::Aggregate;

    use super::*;

    const MINUTE: i64 = 60_000_000_000;

    fn select(start: i64, end: i64) -> (v1::Select, TimeRange) {
        let steps = v1::Steps { function: v1::SeriesFunction::Rate.into(), ..v1::Steps::default() };
        let select = v1::Select { every: MINUTE, steps: Some(steps), ..v1::Select::default() };
        let time = |nanos| Timestamp::new(nanos).expect("in range");
        (select, TimeRange::new(time(start), time(end)).expect("not empty"))
    }

    fn checked((select, range): (v1::Select, TimeRange)) -> Result<CheckedSteps, String> {
        CheckedSteps::check(&select, range).map(|steps| steps.expect("it has steps")).map_err(|error| error.to_string())
    }

    #[test]
    fn functions_have_the_numbers_and_names_of_the_protocol() {
        for function in SeriesFunction::ALL.into_iter().filter(|function| *function != SeriesFunction::Timestamp) {
            let named = v1::SeriesFunction::try_from(i32::from(function as u8)).expect("the protocol has it");
            assert_eq!(named.as_str_name(), format!("SERIES_FUNCTION_{}", function.name().to_ascii_uppercase()));
        }
        assert!(v1::SeriesFunction::try_from(SeriesFunction::ALL.len() as i32).is_err(), "the last is for PromQL");
    }

    #[test]
    fn steps_are_the_starts_of_windows() {
        let grid = |start, end, offset| {
            let (select, range) = select(start, end);
            let grid = checked((v1::Select { offset, ..select }, range)).expect("valid").grid;
            (grid.first, grid.count, grid.reach)
        };
        assert_eq!(grid(0, 3 * MINUTE, 0), (0, 3, MINUTE));
        assert_eq!(grid(1, 3 * MINUTE + 1, 0), (MINUTE, 3, MINUTE));
        assert_eq!(grid(-MINUTE - 1, 1, 0), (-MINUTE, 2, MINUTE));
        assert_eq!(grid(0, 3 * MINUTE, 5), (5, 3, MINUTE));
        let (mut asked, range) = select(0, MINUTE);
        asked.steps.as_mut().expect("steps").period = 5 * MINUTE;
        assert_eq!(checked((asked, range)).expect("valid").grid.reach, 5 * MINUTE);
    }

    #[test]
    fn what_has_no_steps_is_refused() {
        let (good, range) = select(0, MINUTE);
        let says = |select: v1::Select, range| checked((select, range)).expect_err("refused");
        assert!(says(v1::Select { every: 0, ..good.clone() }, range).contains("`every`"));
        assert!(says(v1::Select { every_months: 1, ..good.clone() }, range).contains("equal distances"));
        assert!(says(v1::Select { time_zone: "Europe/Berlin".into(), ..good.clone() }, range).contains("time zone"));
        assert!(says(good.clone(), TimeRange::ALL).contains("a bounded range"));
        let many = says(v1::Select { every: 1, ..good.clone() }, range);
        assert!(many.starts_with("60000000000 steps are over the limit"), "{many}");
        let last = v1::Aggregate::Last.into();
        assert!(says(v1::Select { aggregates: vec![last], ..good.clone() }, range).contains("joined by one of"));
        let (mut best, sum) = (good.clone(), v1::Aggregate::Sum.into());
        best.steps.as_mut().expect("steps").across = Some(Sent::Top(3));
        assert!(says(v1::Select { aggregates: vec![sum], ..best.clone() }, range).contains("joined by one aggregate"));
        best.steps.as_mut().expect("steps").across = Some(Sent::Quantile(95.0));
        assert_eq!(says(best, range), "invalid quantile 95: use a value from 0 to 1");
        let function = |function| Some(v1::Steps { function, ..v1::Steps::default() });
        for number in [0, 21, 256 + 1, -1] {
            assert!(says(v1::Select { steps: function(number), ..good.clone() }, range).contains("function of series"));
        }
        let (short, range) = select(1, MINUTE);
        assert!(says(short, range).contains("no step lies in the range"));
    }

    #[test]
    fn every_aggregate_across_series_is_one_of_rows() {
        for aggregate in [Aggregate::Count, Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Mean] {
            let number = v1::Aggregate::from_str_name(&format!("AGGREGATE_{}", aggregate.name().to_ascii_uppercase()));
            let found = across(None, &[number.expect("the protocol has it").into()]).expect("valid").expect("one");
            assert_eq!(found.name(), aggregate.name());
        }
    }
}
