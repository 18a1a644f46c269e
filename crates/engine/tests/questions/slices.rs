//! Answers in slices: any size gives the same rows, and memory and work stay within bounds.

use std::sync::Arc;

use meridian_engine::{ShardSlices, SlicedAnswer};
use meridian_env::Rng;
use meridian_model::{Data, Step};
use meridian_query::{
    Aggregate, Batches, CandidateRule, ExecError, Merge, NeededRange, Plan, PlanBuilder, PlanHints, Row, Window,
    execute,
};
use meridian_types::{Duration, FieldType, SeriesKey, TimeRange, Timestamp, Value};

use crate::shards::{DATABASE, Shards};
use crate::{NOW, ask, work};

const SECOND: i64 = 1_000_000_000;

/// The outcome of a scan in slices.
struct SlicedRows {
    rows: Result<Vec<Row>, ExecError>,
    slices: usize,
    /// The most that one slice has held.
    bytes: usize,
}

/// Scans in slices of `bytes_max`. With `chance`, sizes vary, batches are short, and slices are released at times.
fn sliced(shards: &Shards, plan: &Plan, bytes_max: u64, chance: Option<&Rng>) -> SlicedRows {
    let plan = Arc::new(plan.clone());
    let rows_max = chance.map_or(usize::MAX, |rng| 1 << rng.below(7));
    let mut answer = SlicedAnswer::new(Batches::empty(Arc::clone(&plan)).by_columns(true).rows_max(rows_max));
    let views = shards.engines.iter().map(|engine| engine.view(DATABASE, &plan));
    let mut due: Vec<_> = views.map(|view| ((), Box::new(ShardSlices::new(Arc::clone(&plan), view)))).collect();
    let mut merge = Merge::new(plan, 1);
    let mut slices = 0;
    let mut bytes = 0;
    loop {
        for (_, shard) in &mut due {
            slices += 1;
            while !shard.step(chance.map_or(bytes_max, |rng| rng.below(bytes_max)) as usize).expect("whole files") {
                bytes = bytes.max(shard.bytes());
            }
            bytes = bytes.max(shard.bytes());
        }
        answer.add(due);
        answer.next_batch().into_iter().for_each(|batch| merge.push(0, batch.bytes));
        if answer.is_done() {
            merge.finish_input(0);
            return SlicedRows { rows: merge.take(), slices, bytes };
        }
        while chance.is_some_and(|rng| rng.chance(0.1)) {
            answer.release();
        }
        due = answer.take_due();
    }
}

/// Answers from all rows of the matching series.
fn whole(shards: &Shards, plan: &Plan) -> Result<Vec<Row>, ExecError> {
    let fields = plan.read_fields().map(|(name, field_type)| (name.to_owned(), field_type));
    let all = Plan::builder(&plan.measurement, plan.range).fields(fields).matchers(plan.matchers.clone());
    let all = all.build().expect("valid");
    let needed = NeededRange::of(&all);
    let series = shards.engines.iter().flat_map(|engine| engine.view(DATABASE, &all).series(&needed));
    let mut merge = Merge::new(plan.clone(), 1);
    let batches = execute(plan, series.map(|rows| rows.expect("whole files")), &NeededRange::of(plan))?;
    batches.for_each(|batch| merge.push(0, batch.bytes));
    merge.finish_input(0);
    merge.take()
}

/// Draws a plan, also of the shapes that the reference does not know.
fn draw_plan(data: &Data, rng: &Rng) -> Plan {
    let mut plan = ask::plan(&data.question(rng));
    plan.without = rng.chance(0.2);
    let borders: std::collections::BTreeSet<_> = (0..6).map(|_| data.time(rng)).collect();
    if !plan.is_raw() && borders.len() > 1 && rng.chance(0.2) {
        plan.window = None;
        plan.borders = borders.into_iter().collect();
    }
    if plan.is_raw() && plan.limit.or(plan.group_limit).is_none() && rng.chance(0.4) {
        let rules = [CandidateRule::First, CandidateRule::Last, CandidateRule::Greatest(2), CandidateRule::Distinct];
        plan.hints.candidates = vec![(0, rules[rng.below(4) as usize])];
    } else if rng.chance(0.2) {
        plan.hints.groups_max = Some(rng.below(4));
    }
    plan
}

fn is_subsequence(some: &[Row], all: &[Row]) -> bool {
    let mut all = all.iter();
    some.iter().all(|row| all.any(|other| other == row))
}

#[test]
fn any_size_of_slices_gives_the_same_answer() {
    let mut divided = 0;
    for seed in 1..=60 {
        let rng = Rng::from_seed(seed);
        let data = Data::draw(&rng.child("data"), Timestamp::default().saturating_add(NOW), u64::MAX);
        let mut shards = Shards::new(1 + seed % 3, &rng);
        for step in &data.steps {
            shards.apply(step);
            shards.keep(&rng);
        }
        for _ in 0..40 {
            let mut plan = draw_plan(&data, &rng);
            let found = sliced(&shards, &plan, 16 << rng.below(11), Some(&rng));
            divided += usize::from(found.slices > shards.len());
            let expected = whole(&shards, &plan);
            if std::mem::take(&mut plan.hints.candidates).is_empty() {
                assert_eq!(found.rows, expected, "seed {seed}: {plan:?}");
                continue;
            }
            let [least, found, most] = [expected, found.rows, whole(&shards, &plan)].map(|rows| rows.expect("raw"));
            assert!(is_subsequence(&least, &found) && is_subsequence(&found, &most), "seed {seed}: {plan:?}");
        }
    }
    assert!(divided > 400, "only {divided} answers had several slices");
}

/// Makes one shard with a row for each host, second and value, all in its memtable.
fn shard_of(rows: impl Iterator<Item = (i64, i64, Value)>) -> Shards {
    let mut shards = Shards::new(1, &Rng::from_seed(1));
    let rows = rows.map(|(host, second, value)| meridian_model::Row {
        measurement: "m".into(),
        key: SeriesKey::from_tags(&mut [("host", &format!("h{host}"))]).expect("valid"),
        time: second * SECOND,
        fields: vec![("v".into(), value)],
    });
    rows.collect::<Vec<_>>().chunks(200).for_each(|rows| shards.apply(&Step::Write(rows.to_vec())));
    shards
}

fn all_of(field_type: FieldType) -> PlanBuilder {
    Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), field_type)])
}

/// The chunks of 40,000 rows in a memtable, about.
const CHUNKS: u64 = 330;

fn regular() -> Shards {
    shard_of((0..40_000).map(|row| (row % 8, row / 8, Value::I64(row))))
}

#[test]
fn slices_are_bounded_and_decode_each_chunk_a_few_times() {
    // Series that follow each other, each with bursts between long gaps.
    let skewed = shard_of((0..40_000).map(|row| (row / 2_000, row + row / 700 * 50_000, Value::I64(row))));
    let window = Window { every: Duration::from_nanos(4 * SECOND).expect("positive"), offset: Duration::default() };
    let raw = all_of(FieldType::I64);
    let windows = raw.clone().aggregates([Aggregate::Mean]).window(Some(window));
    for shards in [regular(), skewed] {
        for plan in [raw.clone(), raw.clone().without(true), windows.clone(), windows.clone().without(true)] {
            for descending in [false, true] {
                let plan = plan.clone().descending(descending).build().expect("valid");
                let found = work::at_most(u64::MAX, 4 * CHUNKS, || sliced(&shards, &plan, 32 << 10, None));
                assert!(found.bytes <= 40 << 10 && found.slices > 2, "{} bytes: {plan}", found.bytes);
                assert!(found.rows == whole(&shards, &plan), "{plan}");
            }
        }
    }
}

#[test]
fn limits_and_hints_spare_most_chunks() {
    let shards = regular();
    let raw = all_of(FieldType::I64);
    let window = Window { every: Duration::from_nanos(60 * SECOND).expect("positive"), offset: Duration::default() };
    let windows = raw.clone().aggregates([Aggregate::Mean]).window(Some(window)).without(true);
    for plan in [
        raw.clone().hints(PlanHints { candidates: vec![(0, CandidateRule::Last)], ..Default::default() }),
        raw.clone().hints(PlanHints { candidates: vec![(0, CandidateRule::First)], ..Default::default() }),
        raw.clone().without(true).hints(PlanHints { groups_max: Some(1), ..Default::default() }),
        raw.clone().without(true).limit(Some(100)),
        raw.without(true).group_limit(Some(3)),
        windows.clone().group_limit(Some(2)),
        windows.group_limit(Some(2)).descending(true),
    ] {
        let plan = plan.build().expect("valid");
        let found = work::at_most(u64::MAX, CHUNKS / 6, || sliced(&shards, &plan, 4 << 20, None));
        assert_eq!(found.rows, whole(&shards, &plan), "{plan}");
    }
}

#[test]
fn text_counts_by_its_bytes() {
    let shards = shard_of((0..1_200).map(|row| (0, row, Value::Str(row.to_string() + &"x".repeat(10_000)))));
    let first = all_of(FieldType::Str).limit(Some(1)).build().expect("valid");
    let found = work::at_most(1, 1, || sliced(&shards, &first, 2 << 20, None));
    assert_eq!(found.rows.map(|rows| rows.len()), Ok(1));
    let found = sliced(&shards, &all_of(FieldType::Str).build().expect("valid"), 2 << 20, None);
    assert!(found.bytes <= 2 << 20, "{}", found.bytes);
    assert_eq!(found.rows.map(|rows| rows.len()), Ok(1_200));
}
