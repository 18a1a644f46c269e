//! Runs the simulation as a developer does. `cargo test` ignores the long tests, and `.ci/full` runs them.

mod backup;
mod replay;
mod secured;
mod stories;

use std::process::Command;

/// Runs `meridian-chaos` in the root of the repository, and fails with its output unless everything held.
fn must_hold(arguments: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_meridian-chaos"));
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let output = command.args(arguments).output().expect("the simulation starts");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the value of `--jobs`: one simulation for each core.
fn jobs() -> String {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().min(256)).to_string()
}
