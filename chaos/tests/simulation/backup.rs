//! Backups, restores and recoveries under faults.

use crate::{jobs, must_hold, must_repeat, sweep_length};

#[test]
fn backups_hold() {
    must_hold(&["backup", "--seeds", "3..5", "--jobs", &jobs()]);
}

#[test]
fn recoveries_hold() {
    must_hold(&["recovery", "--seeds", "1..3", "--jobs", &jobs()]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn more_backups_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("backup", seed));
    must_hold(&["backup", "--seeds", &format!("1..{}", 1 + sweep_length()), "--jobs", &jobs()]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn more_recoveries_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("recovery", seed));
    must_hold(&["recovery", "--seeds", &format!("1..{}", 1 + sweep_length()), "--jobs", &jobs()]);
}
