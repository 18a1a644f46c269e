//! The cold tier under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn a_seed_holds() {
    must_hold(&["cold", "--seed", "1"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("cold", seed));
    must_hold(&["cold", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
