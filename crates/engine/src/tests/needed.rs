//! Tests queries that leave out rows which their answer does not need. Each answer must be the same as with all rows.

use meridian_query::{Aggregate, Grid, PlanBuilder, Window, execute};
use meridian_types::Duration;

use super::*;

/// Returns plans of each shape that leaves out rows, over fields that are in many rows.
fn shaped(measurement: u8) -> Vec<Plan> {
    let window =
        |every| Some(Window { every: Duration::from_nanos(every).expect("positive"), offset: Duration::default() });
    let fields = |count: u8| (0..count).map(|field| (field_name(field), field_type(field)));
    let over = |count, from| {
        let range = TimeRange::new(at(from), Timestamp::END).expect("not empty");
        Plan::builder(format!("m{measurement}"), range).fields(fields(count))
    };
    let last = |builder: PlanBuilder| builder.aggregates([Aggregate::Last]);
    let counted = |builder: PlanBuilder| builder.aggregates([Aggregate::Count]).window(window(3));
    let builders = [
        last(over(1, -20)),
        last(over(3, -4)).group_by(["host".to_owned()]),
        over(2, -20).descending(true).limit(Some(2)),
        over(3, -3).limit(Some(3)),
        over(3, -3).group_by(["host".to_owned()]).descending(true).limit(Some(3)),
        over(2, -20).group_by(["host".to_owned()]).descending(true).group_limit(Some(1)),
        over(3, -20).group_by(["host".to_owned()]).descending(true).group_limit(Some(3)).limit(Some(4)),
        counted(over(2, -20)).descending(true).limit(Some(2)),
        counted(over(3, -5)).limit(Some(1)),
        counted(over(3, -5)).group_by(["host".to_owned()]).limit(Some(4)),
    ];
    builders.into_iter().map(|builder| builder.build().expect("valid")).collect()
}

pub(super) fn check(engine: &Engine, database: DatabaseId) {
    for plan in shaped(0).iter().chain(&shaped(1)) {
        let all = Plan::builder(&*plan.measurement, plan.range).fields(plan.fields.clone()).build().expect("valid");
        let rows: Vec<SeriesRows> =
            engine.view(database, &all).series(&NeededRange::of(&all)).map(|rows| rows.expect("whole files")).collect();
        let of_all: Vec<_> = execute(plan, rows.into_iter(), &NeededRange::of(plan)).expect("small").collect();
        let needed = NeededRange::of(plan);
        let rows = engine.view(database, plan).series(&needed).map(|rows| rows.expect("whole files"));
        let of_needed = execute(plan, rows, &needed).expect("small");
        assert_eq!(of_all, of_needed.collect::<Vec<_>>(), "{plan:?}");

        let (mut view, needed, mut budget) = (engine.view(database, plan), NeededRange::of(plan), u64::MAX);
        assert_eq!(view.load_cold_inline(&mut 0).is_none(), view.has_cold_series(), "each lookup has a cost");
        assert_eq!(view.load_cold_inline(&mut budget).is_none(), view.has_cold_series());
        assert_eq!(view.read_inline(&needed, &mut 0).is_some(), view.is_empty(), "each series has a cost");
        let Some(rows) = view.read_inline(&needed, &mut budget) else {
            // The simulated disk keeps few files open, and an inline read opens none.
            let needs_more = engine.has_cold_series() || engine.sources(database, plan.range).blocks() > 1;
            assert!(needs_more, "the only file was read just now");
            continue;
        };
        let of_inline = execute(plan, rows.into_iter(), &needed).expect("small");
        assert_eq!(of_all, of_inline.collect::<Vec<_>>(), "{plan:?}");
    }
}

#[test]
fn chunks_between_steps_are_skipped() {
    let mut engine = Engine::new(7);
    let one: &[_] = &[("usage", ValueRef::I64(1))];
    let given: Vec<RowInput<'_>> = (0..8_000).map(|time| ("cpu", "a", time, one)).collect();
    engine.write(D1, &frame(&given)).expect("written");
    // The windows meet the edges of chunks in every way.
    for first in 1..1_030 {
        let grid = Grid { first, every: 6_000, count: 2, reach: 2 };
        let plan =
            Plan::builder("cpu", grid.range()).fields([("usage".to_owned(), FieldType::I64)]).build().expect("valid");
        let view = engine.view(D1, &plan).only_seen_by(grid);
        let times: Vec<_> =
            view.series(&NeededRange::of(&plan)).flat_map(|rows| rows.expect("no files").times).collect();
        assert!(times.starts_with(&[first - 1, first]) && times.ends_with(&[first + 5_999, first + 6_000]), "{first}");
        assert!(times.len() < 3_000, "{}", times.len());
    }
}
