//! Changes of the number of shards under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn a_seed_holds() {
    must_hold(&["resize", "--seed", "27"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("resize", seed));
    must_hold(&["resize", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
