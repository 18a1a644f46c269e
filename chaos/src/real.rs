//! `real`: runs the clients and the checks of the simulation with real processes, while the kernel injects the faults.
//!
//! Faults that need privileges run in a mount and a network namespace of their own, which end with the run. The
//! machine's own network and file systems are not touched, and nothing is left behind.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_env::Rng;
use meridian_trial::real::{self, Kind, Trial, TrialSummary, in_namespaces};
use meridian_trial::{HistoryCounts, TrialError, judge_file};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use crate::{exit_code, ledger, trace};

/// Options of `real`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Minutes in which faults come
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1_440))]
    minutes: u64,
    /// Kinds of faults: kill and pause; as root also partition, delay, powercut, enospc and fsync-error
    #[arg(long, value_name = "KIND,…", value_delimiter = ',', default_value = "kill,pause", value_parser = kind)]
    faults: Vec<Kind>,
    /// Give all connections TLS, and turn authentication on
    #[arg(long)]
    tls: bool,
    /// End with a backup, restore it into a new cluster, and demand the same of that
    #[arg(long)]
    restore: bool,
    /// Also run SQL, a rule, the cold tier and a follower; --restore then goes back to before a drop, and undoes it
    #[arg(long)]
    all_features: bool,
    /// Seed of the rows and the faults; a random one if none is given
    #[arg(long)]
    seed: Option<u64>,
    /// Where to write down what was asked, told and read, for `judge`; a new file
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// The binary whose processes are started; by default the one beside this one
    #[arg(long, value_name = "FILE")]
    meridian: Option<PathBuf>,
    /// The code that runs: with it, the run becomes a line of the book
    #[arg(long, requires = "book")]
    commit: Option<String>,
    /// The book of real runs, chaos/real.jsonl, to which the run is added
    #[arg(long, value_name = "FILE", requires = "commit")]
    book: Option<PathBuf>,
    /// Set if this process is in namespaces of its own already
    #[arg(long, hide = true)]
    apart: bool,
}

/// A line of the book: one run.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The code that ran.
    pub(crate) commit: String,
    pub(crate) seed: u64,
    pub(crate) minutes: u64,
    /// `held`, or the promise that was broken.
    pub(crate) outcome: String,
    pub(crate) held: TrialSummary,
}

fn kind(name: &str) -> Result<Kind, String> {
    let names = || Kind::ALL.map(Kind::name).join(", ");
    Kind::named(name).ok_or_else(|| format!("there is no such kind of fault; there are {}", names()))
}

/// Runs one trial, and returns the exit code.
pub(crate) fn run(options: Options) -> io::Result<u8> {
    let program = std::env::current_exe()?;
    let meridian = options.meridian.clone().unwrap_or_else(|| program.with_file_name("meridian"));
    if !meridian.is_file() {
        let why = format!("there is no binary {}: build it, or name one by --meridian", meridian.display());
        return Err(io::Error::new(io::ErrorKind::NotFound, why));
    }
    if options.faults.iter().any(|kind| kind.needs_privileges()) && !options.apart {
        return Err(in_namespaces(&program)?.args(std::env::args_os().skip(1)).arg("--apart").exec());
    }
    let seed = options.seed.unwrap_or_else(|| Rng::from_system().below(1 << 32));
    let kinds = options.faults.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(",");
    trace::tell(&format!("{} minutes of {kinds}, seed {seed}", options.minutes));
    let length = Duration::from_secs(60 * options.minutes);
    let trial = Trial {
        meridian,
        kinds: options.faults,
        length,
        rng: Rng::from_seed(seed),
        history: options.history,
        has_tls: options.tls,
        restores: options.restore,
        has_all_features: options.all_features,
    };
    let held = hold(&trial)?;
    let said = match &held {
        Ok(held) => told(held),
        Err(broken) => format!("seed {seed} fails: {broken}"),
    };
    trace::tell(&said);
    if let (Some(commit), Some(book)) = (options.commit, options.book) {
        let outcome = held.as_ref().map_or_else(ToString::to_string, |_| "held".to_owned());
        let held = held.clone().unwrap_or_default();
        ledger::add(&book, &Run { commit, seed, minutes: options.minutes, outcome, held })?;
    }
    Ok(held.map_or_else(|broken| exit_code(&broken), |_| 0))
}

/// Checks the history that an earlier run has written, and returns the exit code.
pub(crate) fn judge(history: &Path) -> io::Result<u8> {
    let at = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", history.display()));
    let file = std::fs::OpenOptions::new().read(true).open(history).map_err(at)?;
    match judge_file(io::BufReader::new(file)) {
        Ok(HistoryCounts { ops, reads, values }) => {
            trace::tell(&format!("every promise held: {ops} operations, {reads} answers with {values} values"));
            Ok(0)
        }
        Err(broken) => {
            trace::tell(&format!("{}: {broken}", history.display()));
            Ok(exit_code(&broken))
        }
    }
}

fn told(held: &TrialSummary) -> String {
    let faults: Vec<_> = held.faults.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    format!(
        "every promise held: {} rows acked in {} requests, {} values read back through each router; {}",
        held.acked_rows,
        held.acked_requests,
        held.values,
        faults.join(", ")
    )
}

/// Runs the trial on this thread, because all processes of the cluster die with it. Control-C and SIGTERM end them and
/// remove their directory.
fn hold(trial: &Trial) -> io::Result<Result<TrialSummary, TrialError>> {
    let env = meridian_env::real::env()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let held = runtime.block_on(async {
        let mut ends = signal(SignalKind::terminate())?;
        tokio::select! {
            held = real::run(&env, trial) => Ok(held),
            stopped = tokio::signal::ctrl_c() => stopped.and(Err(io::Error::from(io::ErrorKind::Interrupted))),
            _ = ends.recv() => Err(io::Error::from(io::ErrorKind::Interrupted)),
        }
    });
    runtime.shutdown_background();
    held
}
