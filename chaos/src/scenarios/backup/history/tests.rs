//! For each rule of the checker, contents that keep it and contents that break it.

use super::*;

fn write(serial: i64, series: u64) -> Mutation {
    Mutation::Write { serial, rows: [RowKey { series, time: 0 }].into(), fields: vec![COMMON_FIELD.into()] }
}

fn delete(series: u64) -> Mutation {
    Mutation::Delete { series: Some(series), times: 0..1 }
}

/// Request `n`, counted from 1, is sent at `2n - 1`, and acknowledged at `2n` as entry `n` of shard 1.
fn sequence(mutations: &[Mutation]) -> RequestHistory {
    let mut history = RequestHistory::default();
    for (index, mutation) in (1..).zip(mutations) {
        let sent = history.send("db", mutation.clone());
        history.acknowledge(sent, [(1, index)].into());
    }
    history
}

fn after(mutations: &[Mutation]) -> Contents {
    let mut points = Points::new();
    mutations.iter().for_each(|mutation| mutation.apply(&mut points));
    [("db", Some(points))].into()
}

#[test]
fn a_backup_is_of_a_moment_between_its_start_and_its_end() {
    let all = [write(1, 0), write(2, 1), write(3, 0), delete(1), write(5, 2)];
    let accepted: Vec<_> =
        (0..=5).filter(|n| sequence(&all).check_backup(&after(&all[..*n]), &(5..8)).is_ok()).collect();
    assert_eq!(accepted, [2, 3, 4]);
}

#[test]
fn a_write_or_a_delete_demands_all_that_was_acknowledged_before() {
    for last in [write(3, 0), delete(0)] {
        let history = sequence(&[write(1, 0), write(2, 1), last.clone()]);
        assert!(history.check_backup(&after(&[write(1, 0), last]), &(3..9)).is_err());
    }
}

#[test]
fn an_unknown_write_may_land_late_and_a_refused_one_never() {
    let mut history = RequestHistory::default();
    let first = history.send("db", write(1, 0));
    let second = history.send("db", write(2, 0));
    history.acknowledge(second, [].into());
    assert_eq!(history.check_backup(&after(&[write(1, 0)]), &(8..9)), Ok(()));
    assert_eq!(history.check_backup(&after(&[write(2, 0)]), &(8..9)), Ok(()));
    history.refuse(first);
    assert!(history.check_backup(&after(&[write(1, 0)]), &(8..9)).is_err());
}

#[test]
fn a_row_has_all_fields_of_its_write() {
    let rows = [RowKey { series: 0, time: 0 }].into();
    let history = sequence(&[Mutation::Write { serial: 1, rows, fields: vec![COMMON_FIELD.into(), "new".into()] }]);
    assert!(history.check_backup(&after(&[write(1, 0)]), &(0..9)).is_err());
}

#[test]
fn a_database_is_missing_exactly_if_it_was_dropped() {
    let missing = [("db", None)].into();
    let dropped = sequence(&[write(1, 0), Mutation::DropDatabase]);
    assert_eq!(dropped.check_backup(&missing, &(8..9)), Ok(()));
    assert!(dropped.check_backup(&after(&[]), &(8..9)).is_err());
    assert!(sequence(&[write(1, 0)]).check_backup(&missing, &(0..9)).is_err());
}

#[test]
fn survivors_keep_their_logs() {
    let all = [write(1, 0), write(2, 1), write(3, 0)];
    let kept = [(1, 2)].into();
    let accepted: Vec<_> =
        (0..=3).filter(|n| sequence(&all).check_survivors(&after(&all[..*n]), &kept).is_ok()).collect();
    assert_eq!(accepted, [2, 3]);
}
