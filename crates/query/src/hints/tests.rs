//! Compares hints, row batches and deviations with their definitions, over random series on several shards.

use std::collections::BTreeSet;

use meridian_types::{Duration, FieldType, SeriesKey, TimeRange, Value};
use proptest::prelude::*;

use super::*;
use crate::{Aggregate, Merge, NeededRange, PlanBuilder, Row, RowBatch, execute};

/// The value of each series at the times from 0 on.
type Table = Vec<Vec<Option<f64>>>;

fn table() -> impl Strategy<Value = Table> {
    let value = prop_oneof![8 => (-3..4).prop_map(f64::from), 1 => Just(-0.0), 1 => Just(f64::NAN)];
    prop::collection::vec(prop::collection::vec(prop::option::of(value), 0..24), 0..5)
}

fn hints() -> impl Strategy<Value = PlanHints> {
    let rule = prop_oneof![
        Just(CandidateRule::First),
        Just(CandidateRule::Last),
        Just(CandidateRule::Distinct),
        (0..4_u32).prop_map(CandidateRule::Greatest),
        (0..4_u32).prop_map(CandidateRule::Least),
    ];
    (prop::collection::vec((Just(0), rule), 1..3), 0..3).prop_map(|(candidates, windows)| PlanHints {
        candidates,
        window: (windows == 1).then(|| Window { every: nanos(7), offset: nanos(2) }),
        borders: if windows == 2 { [3, 5, 11, 15].into() } else { Borders::default() },
        groups_max: None,
    })
}

fn nanos(count: i64) -> Duration {
    Duration::from_nanos(count).expect("positive")
}

fn builder() -> PlanBuilder {
    Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::F64)])
}

/// Returns a merge that has all batches of so many shards.
fn merge(plan: PlanBuilder, table: &Table, shards: usize) -> Merge {
    let plan = plan.build().expect("valid");
    let mut merge = Merge::new(plan.clone(), shards);
    for shard in 0..shards {
        let series = table.iter().enumerate().skip(shard).step_by(shards).map(|(host, values)| SeriesRows {
            key: SeriesKey::from_tags(&mut [("host", &host.to_string())]).expect("valid"),
            times: (0..values.len() as i64).collect(),
            columns: vec![Some(Column::F64(values.iter().copied().collect()))],
            known: Vec::new(),
        });
        let batches = execute(&plan, series, &NeededRange::of(&plan)).expect("small");
        batches.rows_max(5).for_each(|batch| merge.push(shard, batch.bytes));
        merge.finish_input(shard);
    }
    merge
}

fn rows(plan: PlanBuilder, table: &Table, shards: usize) -> Vec<Row> {
    merge(plan, table, shards).take().expect("in order")
}

fn rows_of(batch: &RowBatch) -> Vec<Row> {
    (0..batch.len()).map(|row| batch.row(row)).collect()
}

fn point(row: &Row) -> (i64, f64) {
    let Some(Value::F64(value)) = row.values[0] else { panic!("{row:?} has no float") };
    (row.time.nanos(), value)
}

fn window_of(hints: &PlanHints, time: i64) -> i64 {
    match hints.window {
        Some(_) => (time - 2).div_euclid(7),
        None if hints.borders.is_empty() => 0,
        None => i64::from(time >= 5) + i64::from(time >= 11),
    }
}

/// True if too few numbers of its series and window displace a row.
fn is_candidate(hints: &PlanHints, descending: bool, all: &[Row], row: &Row) -> bool {
    let (time, value) = point(row);
    let rivals = all.iter().filter(|other| other.tags == row.tags).map(point);
    let rivals = rivals.filter(|(at, v)| *at != time && !v.is_nan() && window_of(hints, *at) == window_of(hints, time));
    hints.candidates.iter().any(|(_, rule)| {
        let better = rivals.clone().filter(|&(at, other)| match rule {
            CandidateRule::First => at < time,
            CandidateRule::Last => at > time,
            CandidateRule::Greatest(_) => other > value || other == value && at < time,
            CandidateRule::Least(_) => other < value || other == value && at < time,
            CandidateRule::Distinct => other.to_bits() == value.to_bits() && (at > time) == descending,
        });
        match rule {
            CandidateRule::Greatest(count) | CandidateRule::Least(count) => {
                value.is_nan() || better.count() < *count as usize
            }
            _ => better.count() == 0,
        }
    })
}

proptest! {
    #[test]
    fn exactly_the_candidates_are_returned(table in table(), hints in hints(), descending: bool, shards in 1..4_usize) {
        let plan = builder().descending(descending);
        let all = rows(plan.clone(), &table, 1);
        let expected: Vec<_> = all.iter().filter(|row| is_candidate(&hints, descending, &all, row)).cloned().collect();
        prop_assert_eq!(rows(plan.hints(hints), &table, shards), expected);
    }

    #[test]
    fn the_first_groups_are_whole(table in table(), groups in 0..4_usize, is_raw: bool, shards in 1..4_usize) {
        let plan = builder().without(true).aggregates((!is_raw).then_some(Aggregate::Count));
        let all = rows(plan.clone(), &table, 1);
        let expected: Vec<_> = all.chunk_by(|a, b| a.tags == b.tags).take(groups).flatten().cloned().collect();
        let hints = PlanHints { groups_max: Some(groups as u64), ..Default::default() };
        prop_assert_eq!(rows(plan.hints(hints), &table, shards), expected);
    }

    #[test]
    fn hints_survive_encoding_and_damage_is_no_panic(
        hints in hints(), groups_max: Option<u64>, at: prop::sample::Index, byte: u8,
    ) {
        let plan = builder().hints(PlanHints { groups_max, ..hints }).build().expect("valid");
        let mut bytes = plan.encode();
        prop_assert_eq!(Plan::decode(&bytes), Ok(plan));
        prop_assert!(Plan::decode(&bytes[..at.index(bytes.len())]).is_err());
        *at.get_mut(&mut bytes) = byte;
        prop_assert!(Plan::decode(&bytes).ok().is_none_or(|plan| plan.hints.suit(&plan)));
    }

    #[test]
    fn a_row_batch_has_the_rows(table in table(), is_raw: bool, by_series: bool, cut: prop::sample::Index) {
        let picks = Aggregate::STORED.into_iter().filter(|_| !is_raw).map(|aggregate| (0, aggregate));
        let plan = builder().without(by_series).picks(picks);
        let expected = rows(plan.clone(), &table, 1);
        let batch = merge(plan, &table, 2).take_batch().expect("in order");
        prop_assert_eq!(&rows_of(&batch), &expected);
        prop_assert_eq!(BTreeSet::from_iter(&batch.series).len(), batch.tags.len());
        let end = cut.index(batch.len() + 1);
        prop_assert_eq!(rows_of(&batch.slice(end / 2..end)), &expected[end / 2..end]);
    }

    #[test]
    fn deviations_ignore_shards_and_a_large_mean(table in table(), shards in 2..4_usize) {
        let numbers: Vec<f64> = table.iter().flatten().flatten().copied().filter(|value| !value.is_nan()).collect();
        prop_assume!(numbers.len() > 1);
        let count = numbers.len() as f64;
        let mean = numbers.iter().sum::<f64>() / count;
        let squares: f64 = numbers.iter().map(|value| (value - mean).powi(2)).sum();
        let shifted = table.iter().map(|series| series.iter().map(|v| v.map(|v| v + 1e9)).collect()).collect();
        for (aggregate, count) in [(Aggregate::SampleDeviation, count - 1.0), (Aggregate::PopulationDeviation, count)] {
            let plan = builder().picks([(0, aggregate)]);
            let found = rows(plan.clone(), &shifted, shards);
            prop_assert!((point(&found[0]).1.powi(2) - squares / count).abs() < 1e-9);
            prop_assert_eq!(found, rows(plan, &shifted, 1));
        }
    }
}

#[test]
fn hints_are_explained() {
    let candidates = vec![(0, CandidateRule::Last), (0, CandidateRule::Greatest(3))];
    let hints = PlanHints { candidates, borders: [0, 1, 2].into(), groups_max: Some(4), window: None };
    let text = builder().hints(hints).build().expect("valid").to_string();
    assert!(text.contains("v, of each series only the rows with last(v), top(v, 3) of 2 windows, "), "{text}");
    assert!(text.ends_with(", at most 4 groups"), "{text}");
}
