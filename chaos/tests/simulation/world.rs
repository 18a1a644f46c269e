//! Many regions, and their loss.

use crate::{fresh_seeds, jobs, must_hold};

#[test]
fn five_regions_hold() {
    must_hold(&["world", "--seed", "1", "--regions", "5"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn three_hundred_nodes_in_a_hundred_regions_hold() {
    must_hold(&["world", "--seeds", &fresh_seeds(4), "--jobs", &jobs()]);
}
