//! Runs the simulation as a developer does. `cargo test` ignores the long tests, and `.ci/full` runs them.

mod backup;
mod changes;
mod churn;
mod cold;
mod combined;
mod metrics;
mod mistakes;
mod regions;
mod replay;
mod resize;
mod secured;
mod stories;
mod undo;
mod world;

use std::process::{Command, Output};

/// Runs `meridian-chaos` in the root of the repository.
fn simulate(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_meridian-chaos"));
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    command.args(arguments).output().expect("the simulation starts")
}

/// Runs `meridian-chaos`, and fails with its output unless everything held.
fn must_hold(arguments: &[&str]) {
    let output = simulate(arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Fails unless two runs of a seed have the same trace.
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

/// Returns the value of `--seeds`. Each `MERIDIAN_TEST_SEED` has seeds of its own; `.ci/full` takes it from the commit.
fn fresh_seeds(count: u64) -> String {
    let seed: u32 = std::env::var("MERIDIAN_TEST_SEED").map_or(1, |text| text.parse().expect("a seed of 32 bits"));
    let first = u64::from(seed) * count;
    format!("{first}..{}", first + count)
}

/// Returns the value of `--jobs`: one simulation for each core.
fn jobs() -> String {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().min(256)).to_string()
}

/// Returns the number of seeds that a long test gives to one scenario.
fn sweep_length() -> u64 {
    std::env::var("MERIDIAN_TEST_SWEEP").map_or(100, |count| count.parse().expect("MERIDIAN_TEST_SWEEP is a number"))
}
