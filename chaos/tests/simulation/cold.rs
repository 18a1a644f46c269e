//! The cold tier under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn a_seed_holds() {
    must_hold(&["cold", "--seed", "1"]);
}

/// A leader is paused after an upload. It asks the voters for its object once the next leader has deleted that.
#[test]
fn the_swept_object_of_a_void_job_is_no_sign_of_another_store() {
    must_hold(&["cold", "--seed", "153217461005"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("cold", seed));
    must_hold(&["cold", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
