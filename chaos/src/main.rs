//! The judge: runs a whole cluster, as it ships, in one deterministic simulation. Everything in it follows from a seed.
//!
//! `meridian-chaos run --seed 7 --trace -` draws a cluster from the seed, lets its processes, links, disks and clocks
//! fail, and then checks that every acknowledged point is there. Two runs of a seed have the same trace, byte for byte,
//! which `verify` checks first. A process runs one simulation only, since task ids are process-wide, so `sweep` and
//! `verify` start a process for each seed.

#[cfg(not(tokio_unstable))]
compile_error!(
    "the simulation does not replay without --cfg tokio_unstable: an environment RUSTFLAGS overrides .cargo/config.toml"
);

mod bars; // targets of huge and of idle clusters
mod checks; // invariants of every run
mod cluster; // the simulator: hosts, links and faults
mod ledger; // results of seeds
mod mutants; // checks that planted faults are found
mod real; // tests with real processes
mod record; // the record of a run
mod report; // a run as a page
mod scenarios; // workloads and their models
mod script; // parses stories
mod story; // plays stories
mod sweep; // runs many seeds
mod time;
mod trace;
mod verify; // checks that a seed repeats

use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use meridian_trial::TrialError;
use meridian_types::Mutant;

use crate::scenarios::shape::Shape;
use crate::scenarios::{
    backup, changes, churn, cold, combined, metrics, mistakes, random, regions, resize, secured, testbed, world,
};

/// Exit code if the judge itself has failed.
const HARNESS: u8 = 4;

/// Run Meridian's cluster simulation
#[derive(Debug, Parser)]
#[command(
    name = "meridian-chaos",
    version,
    after_help = "Exit codes: 0 held, 1 safety, 2 liveness, 3 a process failed, 4 the judge itself or its arguments"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one seed; exits with 0 if everything held
    Run {
        /// The seed from which everything follows
        #[arg(long)]
        seed: u64,
        #[command(flatten)]
        length: Length,
        /// Leave out the extremes that the seed draws, such as a single node or a clock that is wrong by years
        #[arg(long)]
        plain: bool,
        /// Where to write every event, or - for standard output
        #[arg(long, value_name = "FILE")]
        trace: Option<String>,
        /// Where to write the run as a page for people
        #[arg(long, value_name = "FILE.html")]
        report: Option<PathBuf>,
        /// File to which one line is added that says what became of the seed
        #[arg(long, value_name = "FILE")]
        ledger: Option<PathBuf>,
        /// A fault to plant in the product
        #[arg(long, value_name = "NAME", value_parser = mutants::named)]
        mutant: Option<Mutant>,
    },
    /// Plant each known fault in the product, and run seeds until one finds it
    Mutants {
        /// Only these; all if none is named
        #[arg(value_name = "NAME", value_parser = mutants::named)]
        names: Vec<Mutant>,
        /// Seeds that may pass before a fault counts as not found
        #[arg(long, default_value_t = 30)]
        seeds: u64,
        #[command(flatten)]
        length: Length,
    },
    /// Run many seeds, each in a fresh process, and say which fail
    Sweep {
        /// The seeds from A up to, but not including, B
        #[arg(long, value_name = "A..B", value_parser = sweep::seeds)]
        seeds: Range<u64>,
        #[command(flatten)]
        length: Length,
        /// Seeds that run at a time
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
        jobs: u16,
        /// Only seeds whose nodes run two releases
        #[arg(long)]
        mixed: bool,
        /// Only seeds whose nodes come and go
        #[arg(long, conflicts_with = "mixed")]
        members: bool,
        /// File to which one line is added for each seed
        #[arg(long, value_name = "FILE")]
        ledger: Option<PathBuf>,
    },
    /// Run each seed twice in fresh processes, and show the first event in which they differ
    Verify {
        /// The seeds from A up to, but not including, B
        #[arg(long, value_name = "A..B", value_parser = sweep::seeds)]
        seeds: Range<u64>,
        #[command(flatten)]
        length: Length,
    },
    /// Play stories: texts that say what is done to a cluster and what may be expected then
    Script {
        /// The stories; chaos/scripts has some, and how they are written
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Another seed than the story names
        #[arg(long)]
        seed: Option<u64>,
        /// Where to write every event of a single story, or - for standard output
        #[arg(long, value_name = "FILE")]
        trace: Option<String>,
        /// Filter of the trace's events, in the form of RUST_LOG [default: all events]
        #[arg(long, value_name = "FILTER", requires = "trace")]
        events: Option<String>,
        /// Stories that run at a time
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
        jobs: u16,
        /// A fault to plant in the product, for a single story
        #[arg(long, value_name = "NAME", value_parser = mutants::named)]
        mutant: Option<Mutant>,
    },
    /// Run a cluster with TLS and tokens: a certificate expires, and tokens are revoked while a node is isolated
    Secured(testbed::SeedOptions),
    /// Make backups under faults, restore them into a second cluster, and check what they have
    Backup(testbed::SeedOptions),
    /// Lose the majority of a shard or of the catalogue, and recover under faults
    Recovery(testbed::SeedOptions),
    /// Let series come and go, with faults and writes between marking and forgetting them
    Churn(testbed::SeedOptions),
    /// Change the number of shards under load, with faults at each step
    Resize(testbed::SeedOptions),
    /// Read with a staleness bound and in sessions, from a far region with readers, under faults
    Regions(testbed::SeedOptions),
    /// Build copies from the change feed, and rollups by continuous queries and tasks, under faults
    Changes(testbed::SeedOptions),
    /// Move rows into a cold store that fails, beside late points, deletes, backups and recoveries
    Cold(testbed::SeedOptions),
    /// Copy and roll back a cluster, its cold store and its archive, as an operator does by mistake
    Mistakes(testbed::SeedOptions),
    /// Follow a cluster under faults, and restore its points
    Follow(testbed::SeedOptions),
    /// Rename, swap, drop and undrop databases under faults
    Names(testbed::SeedOptions),
    /// Thin samples and evaluate rules, under faults
    Metrics(testbed::SeedOptions),
    /// Run all features at once, under orderly stops and overlapping faults
    Combined {
        #[command(flatten)]
        options: testbed::SeedOptions,
        /// Leave out the cold tier, the metrics and the follower that the seed may draw
        #[arg(long, requires = "seed")]
        plain: bool,
    },
    /// Run 300 nodes in 100 regions on several continents, and lose whole regions
    World {
        #[command(flatten)]
        options: testbed::SeedOptions,
        /// Regions, with three nodes each
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u8).range(5..=170), requires = "seed")]
        regions: u8,
    },
    /// Start a cluster of real processes, let the machine break it, and demand the same of it
    Real(real::Options),
    /// Judge once more what a run of real processes has written down
    Judge {
        /// History that `real --history` has written
        #[arg(value_name = "FILE")]
        history: PathBuf,
    },
    /// Add up what ledgers say
    Ledger {
        /// The ledgers
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// The code that ran: with it, the sum becomes a line of the book
        #[arg(long, requires = "book")]
        commit: Option<String>,
        /// The book, chaos/ledger.jsonl, to which the sum is added
        #[arg(long, value_name = "FILE", requires = "commit")]
        book: Option<PathBuf>,
    },
    /// Measure the plans of a huge cluster and the elections of an idle one, and say which targets are met
    #[command(alias = "elastic-bars")]
    Bars(bars::Options),
}

#[derive(Clone, Copy, Debug, clap::Args)]
struct Length {
    /// Simulated seconds of writes; each kind of process fault comes within 30
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(10..=86_400))]
    seconds: u64,
}

fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            drop(error.print());
            return ExitCode::from(if error.use_stderr() { HARNESS } else { 0 });
        }
    };
    let done = match cli.command {
        Command::Run { seed, length, plain, trace, report, ledger, mutant } => {
            let planted = mutant.map_or_else(String::new, |mutant| format!(" --mutant {}", mutant.name()));
            mutant.into_iter().for_each(Mutant::plant);
            let again = sweep::again(seed, length.seconds) + if plain { " --plain" } else { "" } + &planted;
            run((seed, length.seconds, again), random::shape(seed, plain), trace.as_deref(), report, ledger)
        }
        Command::Mutants { names, seeds, length } => {
            let chosen = if names.is_empty() { Mutant::ALL } else { &names };
            mutants::run(chosen, seeds, length.seconds)
        }
        Command::Sweep { seeds, length, jobs, mixed, members, ledger } => {
            let seeds = seeds.filter(|seed| !mixed || random::shape(*seed, false).mixed.is_some());
            let seeds = seeds.filter(|seed| !members || random::shape(*seed, false).members.is_some()).collect();
            sweep::run(seeds, length.seconds, jobs, ledger)
        }
        Command::Verify { seeds, length } => verify::run(seeds, length.seconds),
        Command::Script { files, seed, trace, events, jobs, mutant } => {
            script(files, (seed, mutant), (trace.as_deref(), events.as_deref()), jobs)
        }
        Command::Secured(options) => options.with_tls().run("secured", secured::play, &[]),
        Command::Backup(options) => options.run("backup", backup::play_backup, &[]),
        Command::Recovery(options) => options.run("recovery", backup::play_recovery, &[]),
        Command::Churn(options) => options.run("churn", churn::play, churn::REQUIRED),
        Command::Resize(options) => options.run("resize", resize::play, &resize::required()),
        Command::Regions(options) => options.run("regions", regions::play, regions::REQUIRED),
        Command::Cold(options) => options.run("cold", cold::play, cold::REQUIRED),
        Command::Mistakes(options) => options.run("mistakes", mistakes::play, mistakes::REQUIRED),
        Command::Follow(options) => options.run("follow", backup::follow::play, backup::follow::REQUIRED),
        Command::Names(options) => options.run("names", backup::names::play, backup::names::REQUIRED),
        Command::Changes(options) => options.run("changes", changes::play, &changes::required()),
        Command::Metrics(options) => options.run("metrics", metrics::play, &metrics::required()),
        Command::Combined { options, plain } => {
            options.with_tls().run("combined", async move |bed| combined::play(bed, plain).await, &combined::required())
        }
        Command::World { options, regions } => {
            options.run("world", async move |bed| world::play(bed, regions.into()).await, &[])
        }
        Command::Real(options) => real::run(options),
        Command::Judge { history } => real::judge(&history),
        Command::Ledger { files, commit, book } => sum(&files, commit.as_deref(), book.as_deref()),
        Command::Bars(options) => Ok(bars::run(&options)),
    };
    ExitCode::from(done.unwrap_or_else(|error| {
        trace::tell(&format!("the judge failed: {error}"));
        HARNESS
    }))
}

fn run(
    (seed, seconds, again): (u64, u64, String),
    shape: Shape,
    trace: Option<&str>,
    report: Option<PathBuf>,
    ledger: Option<PathBuf>,
) -> io::Result<u8> {
    let mut events = trace::start(trace, None)?;
    let ran = random::run(seed, shape, seconds, &again);
    tracing::info!(held = ran.outcome.is_ok(), "the run is over");
    events.flush()?;
    if let Some(path) = report {
        ledger::write(&path, ran.record.page().as_bytes())?;
    }
    if let Some(path) = ledger {
        ledger::add(&path, &ran.record.entry())?;
    }
    Ok(match ran.outcome {
        Ok(summary) => {
            trace::tell(&format!("seed {seed} holds: {summary}"));
            0
        }
        Err(broken) => {
            trace::tell(&format!("seed {seed} fails: {broken}\nagain: {again}"));
            exit_code(&broken)
        }
    })
}

fn script(
    files: Vec<PathBuf>,
    (seed, mutant): (Option<u64>, Option<Mutant>),
    (trace, filter): (Option<&str>, Option<&str>),
    jobs: u16,
) -> io::Result<u8> {
    match &files[..] {
        [file] => {
            mutant.into_iter().for_each(Mutant::plant);
            let mut events = trace::start(trace, filter)?;
            let code = story::run(file, seed)?;
            events.flush()?;
            Ok(code)
        }
        _ if trace.is_some() => Err(io::Error::other("a trace is of one story: name one file")),
        _ if mutant.is_some() => Err(io::Error::other("a fault is planted in one story: name one file")),
        _ => story::run_each(files, seed, jobs),
    }
}

fn sum(files: &[PathBuf], commit: Option<&str>, book: Option<&Path>) -> io::Result<u8> {
    let sum = ledger::Sum::of(commit.unwrap_or_default(), files)?;
    trace::tell(&sum.to_string());
    book.map_or(Ok(()), |book| ledger::add(book, &sum))?;
    Ok(0)
}

fn exit_code(broken: &TrialError) -> u8 {
    match broken {
        TrialError::Safety(_) => 1,
        TrialError::Liveness(_) => 2,
        TrialError::Crash(_) => 3,
        TrialError::Harness(_) => HARNESS,
    }
}
