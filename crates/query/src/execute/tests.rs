//! Tests of one shard's answer: the cut into batches, the savings by a limit, and errors. Whole answers are tested in
//! `merge`.

use std::ops::Range;

use meridian_types::{FieldType, SeriesKey, TimeRange, Timestamp, Value};

use super::*;
use crate::{Aggregate, BATCH_BYTES_MAX, Batch, Column, Values, Window};

pub(super) fn plan(columns: &[FieldType], limit: Option<u64>) -> crate::PlanBuilder {
    let range = TimeRange::new(Timestamp::MIN, Timestamp::END).expect("not empty");
    let fields = columns.iter().enumerate().map(|(i, t)| (format!("f{i}"), *t));
    Plan::builder("m", range).fields(fields).limit(limit)
}

pub(super) fn key(host: usize) -> SeriesKey {
    SeriesKey::from_tags(&mut [("host", &format!("h{host}"))]).expect("valid")
}

pub(super) fn integers(host: usize, times: Range<i64>) -> SeriesRows {
    let values = times.clone().map(Some).collect();
    SeriesRows { key: key(host), times: times.collect(), columns: vec![Some(Column::I64(values))], known: Vec::new() }
}

pub(super) fn second_windows(builder: crate::PlanBuilder) -> Plan {
    let every = meridian_types::Duration::from_nanos(1).expect("positive");
    let offset = meridian_types::Duration::default();
    builder.aggregates([Aggregate::Sum]).window(Some(Window { every, offset })).build().expect("valid")
}

#[test]
fn batches_are_cut_by_rows_and_by_bytes() {
    let integer = plan(&[FieldType::I64], None).build().expect("valid");
    let batches =
        execute(&integer, [integers(0, 0..5_000), integers(1, 0..5_000)].into_iter(), &NeededRange::of(&integer))
            .expect("runs");
    assert_eq!(batches.map(|b| b.rows).collect::<Vec<_>>(), [4_096, 4_096, 1_808]);

    let text: Arc<str> = "x".repeat(75 << 10).into();
    let strings = SeriesRows {
        key: key(0),
        times: (0..7).collect(),
        columns: vec![Some(Column::Str(Values::from_iter(vec![Some(Arc::clone(&text)); 7])))],
        known: Vec::new(),
    };
    let plan = plan(&[FieldType::Str], None).build().expect("valid");
    let batches: Vec<Batch> = execute(&plan, [strings].into_iter(), &NeededRange::of(&plan)).expect("runs").collect();
    assert_eq!(batches.iter().map(|batch| batch.rows).collect::<Vec<_>>(), [3, 3, 1]);
    assert!(batches.iter().all(|b| b.bytes.len() <= BATCH_BYTES_MAX / 4));
}

#[test]
fn no_batch_when_there_is_nothing_to_say() {
    let empty = SeriesRows { key: key(0), times: vec![1], columns: vec![None], known: Vec::new() };
    let null = SeriesRows {
        key: key(1),
        times: vec![1],
        columns: vec![Some(Column::I64(Values::from_iter([None])))],
        known: Vec::new(),
    };
    let raw = plan(&[FieldType::I64], None).build().expect("valid");
    assert_eq!(
        execute(&raw, [empty.clone(), null.clone()].into_iter(), &NeededRange::of(&raw)).expect("runs").count(),
        0
    );
    let sums = second_windows(plan(&[FieldType::I64], None));
    assert_eq!(execute(&sums, [empty, null].into_iter(), &NeededRange::of(&sums)).expect("runs").count(), 0);
    let none = plan(&[FieldType::I64], Some(0)).build().expect("valid");
    assert_eq!(execute(&none, [integers(0, 0..9)].into_iter(), &NeededRange::of(&none)).expect("runs").count(), 0);
}

#[test]
fn rows_without_their_values_count_as_with_them() {
    let known = |rows: Range<i64>| {
        let (first, last) = (rows.start, rows.end - 1);
        let count = (rows.end - rows.start).cast_unsigned();
        let known = crate::FieldStatistics {
            count,
            numbers: count,
            min: Value::I64(first),
            max: Value::I64(last),
            ends: Some((Value::I64(first), Value::I64(last))),
            sum: Some(rows.map(i128::from).sum()),
        };
        crate::RowStatistics { first, last, columns: vec![Some(known)] }
    };
    let window =
        Window { every: meridian_types::Duration::from_nanos(10).expect("positive"), offset: Default::default() };
    for (limit, descending) in [(None, false), (Some(1), false), (Some(2), true), (None, true)] {
        let plan =
            plan(&[FieldType::I64], limit).aggregates(Aggregate::ALL).window(Some(window)).descending(descending);
        let plan = plan.build().expect("valid");
        let run = |some: SeriesRows| {
            let all = [some, integers(1, 5..33)].into_iter();
            execute(&plan, all, &NeededRange::of(&plan)).expect("runs").collect::<Vec<_>>()
        };
        for taken in [vec![10..20, 21..24], vec![0..5, 5..10, 20..30]] {
            let times: Vec<i64> = (0..40).filter(|time| !taken.iter().any(|rows| rows.contains(time))).collect();
            let columns = vec![Some(Column::I64(times.iter().copied().map(Some).collect()))];
            let some = SeriesRows { key: key(0), times, columns, known: taken.into_iter().map(known).collect() };
            assert_eq!(run(some), run(integers(0, 0..40)), "{plan:?}");
        }
    }
}

#[test]
fn a_row_that_no_message_can_carry_is_refused() {
    let text: Arc<str> = "x".repeat(1 << 20).into();
    let row = || SeriesRows {
        key: key(0),
        times: vec![1],
        columns: vec![Some(Column::Str(Values::from_iter([Some(Arc::clone(&text))]))); 16],
        known: Vec::new(),
    };
    for builder in [plan(&[FieldType::Str; 16], None), plan(&[FieldType::Str; 16], None).aggregates([Aggregate::Last])]
    {
        let plan = builder.build().expect("valid");
        let error = execute(&plan, [row()].into_iter(), &NeededRange::of(&plan)).expect_err("too large");
        assert_eq!(error.code(), Code::OverLimit, "{error}");
    }
}
