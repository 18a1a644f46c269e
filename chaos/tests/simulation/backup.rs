//! Backups, restores and recoveries under faults.

use std::process::Command;

use crate::{jobs, must_hold};

#[test]
fn backups_hold() {
    must_hold(&["backup", "--seeds", "3..5", "--jobs", &jobs()]);
}

#[test]
fn recoveries_hold() {
    must_hold(&["recovery", "--seeds", "1..3", "--jobs", &jobs()]);
}

#[test]
fn a_seed_repeats() {
    must_repeat("backup", 6);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn more_backups_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("backup", seed));
    must_hold(&["backup", "--seeds", "1..501", "--jobs", &jobs()]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn more_recoveries_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("recovery", seed));
    must_hold(&["recovery", "--seeds", "1..101", "--jobs", &jobs()]);
}

#[test]
#[ignore = "long: .ci/full mutants"]
fn planted_faults_of_backups_are_found() {
    must_hold(&["mutants", "skip-cut-confirmation", "short-tail", "catalogue-first", "restart-log", "--seeds", "50"]);
}

fn must_repeat(scenario: &str, seed: u64) {
    let first = trace(scenario, seed);
    assert!(first.len() > 100_000, "a trace of {} bytes shows nothing", first.len());
    assert!(first == trace(scenario, seed), "{scenario} --seed {seed} does not repeat");
}

fn trace(scenario: &str, seed: u64) -> Vec<u8> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_meridian-chaos"));
    command.args([scenario, "--seed", &seed.to_string(), "--trace", "-", "--events", "info,meridian=trace"]);
    let output = command.output().expect("the simulation starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}
