//! Benchmarks of Meridian.
//!
//! - `load` writes to a running cluster, and reports throughput, latency and CPU time.
//! - `queries` measures how long a running cluster takes to answer.
//! - `compare` and `compare-queries` give the same rows and the same queries to Meridian and to its peers.
//! - `growth` measures how the cost of queries grows with the points.
//! - `failover` measures how long writes wait when a leader dies.
//! - `engine` measures the storage engine of one shard alone.
//! - `platform` runs many nodes in several cities.
//! - `bars` reports which performance targets are reached.
//! - `profile` shows which threads and stages take the CPU time of a point.
//!
//! A run has no figures if a point was refused for good or is missing afterwards, or if an answer was wrong. Such a run
//! ends with exit code 1.

mod load; // one run, from the arguments to the report

mod failover; // how long writes wait when a leader is killed

mod engine; // the storage of one shard, without a cluster

mod queries; // the query types of TSBS, with checked answers, and the same for peers

mod growth; // large queries, at two sizes

mod compare; // writes to peers, which get the same bytes in turns

mod bars; // performance targets, and whether they are reached

mod profile; // CPU time of a point, by thread and by stage

mod drive; // one run on one server that was started here

mod servers; // starts and stops servers

mod feed; // the rows of several runs

mod generate; // the rows of one run

mod source; // kinds of data: measurements, tags and fields

mod lines; // sends rows as line protocol

mod frames; // sends rows as frames

mod numbers; // series numbers, as the shards give them

mod pace; // times at which batches are sent, and counts of what was acknowledged

mod check; // counts the rows that are stored

mod cpu; // CPU time and memory of processes

mod report; // the report of one run

mod ratio_chart; // ratios as a picture

use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser;

/// Same allocator as in the program that is measured. With another one, an engine alone would be slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser, Debug)]
#[command(version, about = "Benchmarks of Meridian")]
struct Cli {
    #[command(subcommand)]
    what: What,
}

#[derive(clap::Subcommand, Debug)]
enum What {
    /// Write to a running cluster as fast as it takes, or at a rate, and report throughput, latency and CPU.
    Load(load::Args),
    /// Write to the storage engine of one shard, on one thread and without a cluster, and report what each stage costs.
    Engine(engine::Args),
    /// Ask a running cluster the query types of TSBS, check every answer, and report how long they take.
    Queries(queries::Args),
    /// Start a cluster and its peers, feed them the same bytes in turns, and report rates, CPU, disk and memory, and
    /// the ratios.
    Compare(compare::Args),
    /// Start a cluster and its peers, ask all the query types of TSBS in turns, and report the times, and the ratios.
    CompareQueries(queries::peers::Args),
    /// Start a cluster, and report the CPU time and memory of large queries, and their growth at ten times the points.
    Growth(growth::GrowthArgs),
    /// Start a cluster, kill its leader again and again, and report how long writes waited.
    Failover(failover::Args),
    /// Start a cluster, write to it, and report where the CPU time of a point goes: by threads, and by stage alone.
    Profile(profile::Args),
    /// Start nodes and a router, write and query at a rate, and report the CPU time, memory and traffic of that.
    Costs(bars::costs::CostsArgs),
    /// Start many nodes in several cities, use them, lose a city, change nodes, and report costs and times.
    Platform(bars::platform::PlatformArgs),
    /// Measure each bar that was set, and say which hold. Exit code 0 only if all do.
    Bars(bars::Args),
}

fn main() -> ExitCode {
    meridian_env::real::use_small_pages();
    let report = match Cli::parse().what {
        What::Load(args) => load::start(&args).map(done).map_err(|error| error.to_string()),
        What::Engine(args) => engine::start(&args).map(done).map_err(|error| error.to_string()),
        What::Queries(args) => queries::start(&args).map(done).map_err(|error| error.to_string()),
        What::Compare(args) => compare::start(&args).map(done).map_err(|error| error.to_string()),
        What::CompareQueries(args) => queries::peers::start(&args).map(done).map_err(|error| error.to_string()),
        What::Growth(args) => growth::start(&args).map(done).map_err(|error| error.to_string()),
        What::Failover(args) => failover::start(&args).map(done).map_err(|error| error.to_string()),
        What::Profile(args) => profile::start(&args).map_err(|error| error.to_string()),
        What::Costs(args) => bars::costs::start(&args).map(done).map_err(|error| error.to_string()),
        What::Platform(args) => bars::platform::start(&args).map(done).map_err(|error| error.to_string()),
        What::Bars(args) => bars::start(&args).map_err(|error| error.to_string()),
    };
    let (text, code) = match report {
        Ok(report) => report,
        Err(error) => {
            // If stderr is closed, there is nowhere to report the error.
            let _ = writeln!(std::io::stderr().lock(), "error: {error}");
            return ExitCode::FAILURE;
        }
    };
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Ok(()) => code,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Adds exit code 0 to a report that judges nothing.
fn done(text: String) -> (String, ExitCode) {
    (text, ExitCode::SUCCESS)
}
