//! A cluster with TLS and tokens: far links, a certificate that expires, and revocations beside an isolated node.

use crate::{jobs, must_hold, must_repeat};

#[test]
fn a_secured_cluster_holds_over_far_links() {
    must_hold(&["secured", "--seed", "1"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn more_secured_clusters_hold_and_repeat() {
    must_repeat("secured", 3);
    must_hold(&["secured", "--seeds", "2..22", "--jobs", &jobs()]);
}
