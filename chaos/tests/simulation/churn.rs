//! Series that come and go under faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

#[test]
fn churn_holds() {
    must_hold(&["churn", "--seeds", "1..5", "--jobs", &jobs()]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("churn", seed));
    must_hold(&["churn", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
