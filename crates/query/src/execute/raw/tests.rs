//! Tests of how many rows and cells are held for a raw answer.

use meridian_types::{Code, FieldType};

use super::*;
use crate::execute::tests::{integers, key, plan};
use crate::{Merge, Values, execute};

/// Runs a plan that may hold ten cells. Returns the times of the rows.
fn run_raw(plan: &Plan, mut series: impl Iterator<Item = SeriesRows>) -> Result<Vec<i64>, ExecError> {
    let (mut rows, needed) = (KeptRows::new(plan, 10), NeededRange::of(plan));
    series.try_for_each(|series| rows.push(plan, series, &needed))?;
    let mut merge = Merge::new(plan.clone(), 1);
    rows.finish(Arc::new(plan.clone()))?.for_each(|batch| merge.push(0, batch.bytes));
    merge.finish_input(0);
    Ok(merge.take()?.iter().map(|row| row.time.nanos()).collect())
}

#[test]
fn a_limit_cuts_series_before_they_are_kept() {
    let plan = plan(&[FieldType::I64], Some(3)).descending(true).build().expect("valid");
    let mut first = FirstPlaces::new(3).expect("small");
    let kept = |first: &mut FirstPlaces, series: SeriesRows| {
        let mut source = Source::new(&plan, Arc::new(series.key.clone()), series);
        first.cut(&mut source);
        assert_eq!(source.columns[0].as_ref().map(Column::len), Some(source.times.len()));
        source.times
    };
    assert_eq!(kept(&mut first, integers(0, 0..1_000)), [997, 998, 999]);
    assert_eq!(kept(&mut first, integers(1, 0..999)), [998], "one of the three, 998 of h0, comes before in key order");
    assert_eq!(kept(&mut first, integers(2, 0..997)), [] as [i64; 0]);
    let batches = execute(&plan, (0..9).map(|host| integers(host, 0..1_000)), &NeededRange::of(&plan)).expect("runs");
    assert_eq!(batches.map(|b| b.rows).sum::<usize>(), 3);
}

#[test]
fn a_raw_query_holds_no_more_than_its_bound() {
    let run = |plan: &Plan, series: Vec<SeriesRows>| run_raw(plan, series.into_iter()).map(|times| times.len());
    let all = plan(&[FieldType::I64], None).build().expect("valid");
    assert_eq!(run(&all, vec![integers(0, 0..6), integers(1, 0..4)]), Ok(10));
    let refused = Err(ExecError::TooManyCells { limit: 10 });
    assert_eq!(run(&all, vec![integers(0, 0..6), integers(1, 0..5)]), refused);
    let mut taken = 0;
    let endless = (0..).map(|host| integers(host, 0..3)).inspect(|_| taken += 1);
    let error = run_raw(&all, endless).expect_err("it has no end");
    assert_eq!((taken, error.code()), (4, Code::OverLimit), "no series is read after the one too many");
    let text = error.to_string();
    for remedy in ["more than 10 cells", "fewer series", "fewer fields", "set a limit"] {
        assert!(text.contains(remedy), "{text}");
    }
}

#[test]
fn cells_are_counted_by_fields_and_text() {
    let cells = |columns: Vec<Option<Column>>| {
        let types = vec![FieldType::Str; columns.len()];
        let plan = plan(&types, None).build().expect("valid");
        Source::new(&plan, Arc::new(key(0)), SeriesRows { key: key(0), times: vec![1, 2], columns, known: Vec::new() })
            .cells()
    };
    let numbers = || Some(Column::I64(Values::from_iter([Some(1), None])));
    assert_eq!(cells(vec![None]), 2, "times are held");
    assert_eq!(cells(vec![numbers(), None, numbers()]), 4);
    assert_eq!(cells(vec![Some(Column::Str(Values::from_iter([Some("x".repeat(160).into()), None])))]), 12);
}

#[test]
fn with_a_limit_rows_that_are_no_longer_needed_make_room() {
    let run = |limit, hosts: &[i64]| {
        let plan = plan(&[FieldType::I64], Some(limit)).build().expect("valid");
        let series = hosts.iter().zip(0..).map(|(start, host)| integers(host, *start..*start + 50));
        run_raw(&plan, series)
    };
    // Each series begins before all earlier ones, so that some of its rows are among the first when it comes.
    let backwards: Vec<i64> = (0..100).rev().map(|n| n * 100).collect();
    assert_eq!(run(10, &backwards), Ok((0..10).collect()));
    assert_eq!(run(10, &[300, 298, 296]), Ok(vec![296, 297, 298, 298, 299, 299, 300, 300, 300, 301]));
    for hosts in [&backwards[..], &[0, 100], &[100, 0]] {
        assert_eq!(run(11, hosts), Err(ExecError::TooManyCells { limit: 10 }), "however the series come");
    }
}
