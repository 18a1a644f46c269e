//! Restore points, renames and undrops under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn a_seed_of_restore_points_holds() {
    must_hold(&["follow", "--seed", "1"]);
}

#[test]
fn a_seed_of_names_holds() {
    must_hold(&["names", "--seed", "1"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_of_restore_points_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("follow", seed));
    must_hold(&["follow", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_of_names_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("names", seed));
    must_hold(&["names", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
