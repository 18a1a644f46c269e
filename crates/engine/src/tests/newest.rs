//! Asks for more of the newest rows and values than the series have. Times are those of real data.

use meridian_query::{Aggregate, execute};

use super::*;

const TODAY: i64 = 1_797_552_000_000_000_000;
const YEAR: i64 = 365 * 86_400 * 1_000_000_000;

/// Returns times and values of the rows of a plan.
fn rows(engine: &Engine, plan: &Plan) -> Vec<(i64, Vec<Option<Value>>)> {
    let needed = NeededRange::of(plan);
    let series = engine.view(D1, plan).series(&needed).map(|rows| rows.expect("whole files"));
    let mut merge = meridian_query::Merge::new(plan.clone(), 1);
    for batch in execute(plan, series, &needed).expect("small") {
        merge.push(0, batch.bytes);
    }
    merge.finish_input(0);
    merge.take().expect("in order").into_iter().map(|row| (row.time.nanos(), row.values)).collect()
}

#[test]
fn a_series_with_fewer_rows_than_asked_for_ends() {
    for times in [&[TODAY][..], &[8_812_036_854_775_808], &[-270 * YEAR, 250 * YEAR], &[TODAY - 30 * YEAR, TODAY]] {
        let mut engine = Engine::new(7);
        let one: &[_] = &[("usage", ValueRef::I64(1))];
        let given: Vec<RowInput<'_>> = times.iter().map(|time| ("cpu", "a", *time, one)).collect();
        engine.write(D1, &frame(&given)).expect("written");
        for range in [TimeRange::ALL, TimeRange::new(Timestamp::MIN, at(TODAY + 1)).expect("not empty")] {
            let plan = Plan::builder("cpu", range).fields([("usage".to_owned(), FieldType::I64)]);
            let plan = plan.descending(true).limit(Some(times.len() as u64 + 1)).build().expect("valid");
            let found: Vec<i64> = rows(&engine, &plan).into_iter().map(|(time, _)| time).collect();
            let want: Vec<i64> = times.iter().rev().copied().filter(|time| range.contains(at(*time))).collect();
            assert_eq!(found, want, "{range:?}");
        }
    }
}

#[test]
fn the_last_value_of_a_field_that_a_series_lacks_is_none() {
    let mut engine = Engine::new(7);
    let both: &[_] = &[("a", ValueRef::I64(1)), ("b", ValueRef::I64(2))];
    let one: &[_] = &[("a", ValueRef::I64(3))];
    engine.write(D1, &frame(&[("cpu", "x", TODAY - YEAR, both), ("cpu", "y", TODAY, one)])).expect("written");
    let fields = ["a", "b"].map(|name| (name.to_owned(), FieldType::I64));
    let plan = Plan::builder("cpu", TimeRange::ALL).fields(fields).aggregates([Aggregate::Last]);
    let plan = plan.group_by(["host".to_owned()]).build().expect("valid");
    let found: Vec<_> = rows(&engine, &plan).into_iter().map(|(_, values)| values).collect();
    let value = |v| Some(Value::I64(v));
    assert_eq!(found, [vec![value(1), value(2)], vec![value(3), None]]);
}
