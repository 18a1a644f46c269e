//! Restore points, renames and undrops under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat};

#[test]
fn a_seed_of_restore_points_holds_and_repeats() {
    must_repeat("follow", 1);
}

#[test]
fn a_seed_of_names_holds_and_repeats() {
    must_repeat("names", 1);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_of_restore_points_hold() {
    must_hold(&["follow", "--seeds", &fresh_seeds(500), "--jobs", &jobs()]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_of_names_hold() {
    must_hold(&["names", "--seeds", &fresh_seeds(500), "--jobs", &jobs()]);
}
