//! Samples the stacks of running processes with Linux's `perf`. The program needs its symbols, and nothing else.

use std::fs::File;
use std::io::{self, Seek as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use meridian_env::Env;
use meridian_env::real::Process;
use tempfile::TempDir;

use crate::bars::cluster::{ClusterResult, output};

/// Virtual machines have no cycle counter, and the program has no frame pointers.
const RECORD: &str = "record --event cpu-clock --freq 299 --call-graph dwarf,65528 --mmap-pages 16M --no-buildid \
                      --no-buildid-cache --no-bpf-event";
const SCRIPT: &str = "script --fields pid,ip,sym,symoff --no-inline --max-stack 512";
/// Time in which `perf` attaches to all threads.
const ATTACH: Duration = Duration::from_secs(1);

/// The stack of a running thread at one moment.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct StackSample {
    pub(super) pid: u32,
    /// Callers first. Inlined functions are missing.
    pub(super) functions: Vec<SampledFunction>,
}

/// A function in a stack.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct SampledFunction {
    pub(super) name: String,
    /// Start of its code, which tells the instances of a generic function apart.
    pub(super) address: u64,
}

/// A running `perf record`.
pub(super) struct PerfRecording {
    process: Process,
    messages: File,
    dir: TempDir,
}

impl PerfRecording {
    pub(super) async fn start(env: &Env, pids: &[u32], parent: &Path) -> ClusterResult<Self> {
        let dir = tempfile::tempdir_in(parent)?;
        let messages = tempfile::tempfile()?;
        let mut command = perf(RECORD, pids, dir.path());
        command.args(["--output", "perf.data"]).stdout(Stdio::null()).stderr(messages.try_clone()?);
        let process = Process::start(command).map_err(|error| format!("{error}: install linux-perf"))?;
        env.clock.sleep(ATTACH).await;
        Ok(Self { process, messages, dir })
    }

    /// Ends the recording, and returns the samples of these processes.
    pub(super) async fn finish(mut self, env: &Env, pids: &[u32]) -> ClusterResult<Vec<StackSample>> {
        if self.process.ended()?.is_some() {
            self.messages.rewind()?;
            return Err(format!("it ended early: {}", io::read_to_string(self.messages)?).into());
        }
        self.process.terminate()?;
        while self.process.ended()?.is_none() {
            env.clock.sleep(Duration::from_millis(20)).await;
        }
        Ok(output(env, perf(SCRIPT, pids, self.dir.path())).await?.split("\n\n").filter_map(parse).collect())
    }
}

fn perf(line: &str, pids: &[u32], dir: &Path) -> Command {
    let pids: Vec<_> = pids.iter().map(u32::to_string).collect();
    let mut command = Command::new("perf");
    command.args(line.split_whitespace()).args(["--pid", &pids.join(",")]).current_dir(dir).stdin(Stdio::null());
    command
}

/// Parses a line with the process, and a line with address and name for each frame, callers last.
fn parse(sample: &str) -> Option<StackSample> {
    let mut lines = sample.trim().lines();
    let pid = lines.next()?.trim().parse().ok()?;
    Some(StackSample { pid, functions: lines.rev().filter_map(parse_frame).collect() })
}

fn parse_frame(line: &str) -> Option<SampledFunction> {
    let (position, symbol) = line.trim().split_once(' ')?;
    let (name, offset) = symbol.rsplit_once("+0x")?;
    let address = u64::from_str_radix(position, 16).ok()?.checked_sub(u64::from_str_radix(offset, 16).ok()?)?;
    Some(SampledFunction { name: name.to_owned(), address })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_come_first_and_unknown_frames_are_left_out() {
        let sample = parse("\n   71 \n\t 81f <A as B>::poll+0x1f\n\t   4f [unknown]\n\t  1a2 main+0x2").unwrap();
        let functions: Vec<_> = sample.functions.iter().map(|function| (&*function.name, function.address)).collect();
        assert_eq!((sample.pid, functions), (71, vec![("main", 0x1a0), ("<A as B>::poll", 0x800)]));
        assert_eq!(parse("\n"), None);
    }
}
