//! Bounded staleness, readers and sessions under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn reads_from_a_far_region_hold() {
    must_hold(&["regions", "--seed", "2"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..4).for_each(|seed| must_repeat("regions", seed));
    must_hold(&["regions", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
