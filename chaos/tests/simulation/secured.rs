//! A cluster with TLS and tokens: far links, a certificate that expires, and revocations beside an isolated node.

use std::process::Command;

use crate::must_hold;

#[test]
fn a_secured_cluster_holds_over_far_links() {
    must_hold(&["secured", "--seed", "1"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn more_secured_clusters_hold_and_repeat() {
    (2..22).for_each(|seed| must_hold(&["secured", "--seed", &seed.to_string()]));
    let [one, other] = [(); 2].map(|()| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_meridian-chaos"));
        command.args(["secured", "--seed", "3", "--trace", "-"]).output().expect("the simulation starts").stdout
    });
    assert!(one.len() > 100_000 && one == other, "traces of {} and {} bytes", one.len(), other.len());
}

#[test]
#[ignore = "long: .ci/full mutants"]
fn planted_faults_of_tokens_are_found() {
    must_hold(&["mutants", "check-stream-once", "trust-watch", "--seeds", "50"]);
}
