//! The change feed and continuous queries under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn a_seed_holds() {
    must_hold(&["changes", "--seed", "1"]);
    // The first seed draws no continuous query and no task.
    must_hold(&["changes", "--seed", "4"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("changes", seed));
    must_hold(&["changes", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
