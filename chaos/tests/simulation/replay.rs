//! Determinism is the first thing that CI proves: if two runs of a seed differ, no other result counts.

use crate::{fresh_seeds, jobs, must_hold, simulate};

/// A fresh process for each run: task ids are process-wide.
#[test]
fn a_seed_repeats() {
    must_hold(&["verify", "--seeds", "2..3", "--seconds", "10"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn more_seeds_repeat() {
    must_hold(&["verify", "--seeds", "1..4", "--seconds", "15"]);
}

/// Acknowledged rows survive all faults that the seed draws.
#[test]
fn a_fixed_seed_holds() {
    must_hold(&["sweep", "--seeds", "3..4", "--seconds", "10"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold() {
    must_hold(&["sweep", "--seeds", &fresh_seeds(24), "--seconds", "15", "--jobs", &jobs()]);
}

/// Every fault of `Mutant::ALL` must be found. Otherwise a run without findings would prove nothing.
#[test]
#[ignore = "long: .ci/full mutants"]
fn planted_faults_are_found() {
    must_hold(&["mutants", "--seeds", "50", "--seconds", "15"]);
}

/// A replica that forms its group anew elects itself without the group's entries. Not every seed moves a replica, so
/// the later ones are tried if a change has shifted the course of the first.
#[test]
#[ignore = "long: .ci/full mutants"]
fn stories_and_scenarios_find_a_planted_fault() {
    for run in [&["script", "chaos/scripts/a-move-loses-its-leader.txt"][..], &["churn"]] {
        let is_found = (908..930).any(|seed| {
            let output = simulate(&[run, &["--seed", &seed.to_string(), "--mutant", "form-twice"]].concat());
            output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(" is broken after ")
        });
        assert!(is_found, "{run:?}");
    }
}

/// Runs all seeds that once failed. Extremes would change the course that each had then.
#[test]
#[ignore = "long: .ci/full seeds"]
fn kept_seeds_hold() {
    let kept = include_str!("../../seeds.txt").lines().filter(|line| !line.starts_with('#'));
    for line in kept {
        let mut words = line.split_whitespace();
        let (Some(seed), Some(seconds)) = (words.next(), words.next()) else {
            panic!("{line:?}: a seed, its seconds, what it found")
        };
        must_hold(&["run", "--seed", seed, "--seconds", seconds, "--plain"]);
    }
}
