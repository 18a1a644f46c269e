//! An operator who makes mistakes.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn a_seed_holds() {
    must_hold(&["mistakes", "--seed", "1"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn two_claims_in_different_stores_do_not_confirm_each_other() {
    must_hold(&["mistakes", "--seed", "1080166"]);
    must_hold(&["mistakes", "--seed", "1080380"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("mistakes", seed));
    must_hold(&["mistakes", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
