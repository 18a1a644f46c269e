//! `bars`: measures a cluster on this machine against the bars, and reports which of them hold. A bar is the least
//! speed or the greatest size that is accepted.
//!
//! A bar that could not be measured does not hold, because missing figures must not look like good ones. If one
//! measurement fails, the others still count.

mod backup; // backups and restores
mod baseline; // CPU time against an earlier binary, or fewer threads
mod chart; // the ratios to peers as a picture
mod cluster; // clusters of real processes
mod cold; // the cold tier against local rows
pub(crate) mod costs; // CPU, memory and traffic of one load
mod disk; // the disk alone
mod failover; // waits of writes after a leader is lost
mod follow; // restore points
mod isolation; // writes beside heavy queries
mod latency; // writes at half load against the disk
mod lines; // line protocol against VictoriaMetrics
mod measure; // the names of all measurements
mod million; // a million series, asked and started
pub(crate) mod platform; // many nodes in several cities
mod pods; // rows of pods, and checked queries
mod prometheus; // remote write and PromQL
mod report; // prints figures as they come
mod security; // TLS, tokens and limits
mod sensor_files; // the disk space of real sensor data
mod sql; // SQL against InfluxQL and DuckDB
mod sustained; // write rates with flushes and compactions
mod targets; // the bars
mod turns; // ratios of turns with and without a disturbance

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use meridian_env::{Env, real};
use meridian_trial::bars::{Figure, Output};

use crate::compare::figures::Skipped;
use crate::compare::{Bench, CompareError, install, keep_file};
use crate::drive::{DriveError, Way};
use crate::engine::{self, EngineError};
use crate::generate::Shape;
use crate::load::{LoadError, Mode};
use crate::queries::Questions;
use crate::queries::peers::table::{Line, Table};
use crate::queries::peers::{self, Engine, PeersError};
use crate::servers::{PEERS, Product, ServerError, unless_interrupted};
use crate::source::Source;
use measure::Measure;
use report::BarReport;

/// The rows and the way of sending them from which each measurement of writes begins.
const SHAPE: Shape =
    Shape { source: Source::Cpu, series: 4_000, fields: 10, rows_per_batch: 3_000, points: 1, seed: 1 };
const WAY: Way = Way { mode: Mode::Frames, concurrency: 8, rate: None };

/// Reason why a measurement has no figures.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BarsError {
    /// A comparison failed, or nothing can be started.
    #[error(transparent)]
    Compare(#[from] CompareError),
    /// A server failed.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// A run failed.
    #[error(transparent)]
    Drive(#[from] DriveError),
    /// The rows could not be made or sent.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The disk could not be measured.
    #[error("fdatasync beside the database: {0}")]
    Disk(std::io::Error),
    /// The storage engine of one shard failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The comparison of queries failed.
    #[error(transparent)]
    Peers(#[from] PeersError),
    /// A cluster of separate processes could not be measured.
    #[error("{0}")]
    Cluster(#[from] Box<dyn std::error::Error>),
    /// A peer that a bar compares with is not installed.
    #[error("{0}")]
    NoPeer(
        /// Name of the peer, and the command that installs it.
        String,
    ),
}

/// Options of `bars`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    #[command(flatten)]
    bench: Bench,
    /// Only this measure; may be given more than once [default: lines, agents, million, engine and queries]
    #[arg(long, value_enum)]
    only: Vec<Measure>,
    /// All measures, which take hours.
    #[arg(long, conflicts_with = "only")]
    all: bool,
    /// The Python that has the modules duckdb, chdb and pyarrow.
    #[arg(long, value_name = "PATH", default_value = "python3")]
    python: PathBuf,
    /// An earlier `meridian`, with which the measure `baseline` compares.
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// The VictoriaMetrics to compare with, in place of the one on the PATH.
    #[arg(long, value_name = "PATH")]
    victoria_metrics: Option<PathBuf>,
    /// The Prometheus that checks the answers of `promql` and `real-panels`, in place of the installed one.
    #[arg(long, value_name = "PATH")]
    prometheus: Option<PathBuf>,
    /// The folder that benches/record-metrics has filled, for the measures that replay it.
    #[arg(long, value_name = "FOLDER")]
    recordings: Option<PathBuf>,
    /// A Grafana dashboard for node exporters as JSON, for `real-panels`.
    #[arg(long, value_name = "FILE")]
    dashboard: Option<PathBuf>,
    /// A folder with a folder of files for each set of sensor data, for `sensor-files`.
    #[arg(long, value_name = "FOLDER")]
    sensor_files: Option<PathBuf>,
    /// Also draw the ratios to other databases into this SVG file.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Fewer points and runs: to see that it works, not to quote.
    #[arg(long)]
    quick: bool,
    /// Print one JSON object at the end, and the table on standard error.
    #[arg(long)]
    json: bool,
}

/// Amount of work for each measurement.
#[derive(Clone, Copy, Debug)]
struct Effort {
    runs: u32,
    lines_points: u64,
    frames_points: u64,
    /// Points of one field, for up to ten million series.
    engine_points: u64,
    /// Points by which the highest rate is found before a turn at half load.
    peak_points: u64,
    /// Rounds of as many points before the first turn. Flushes begin after about 300 million.
    filling_rounds: usize,
    /// Points of a sustained run, which must be enough for several flushes.
    sustained_points: u64,
    /// Length of one turn at half load.
    half_load_seconds: u64,
    /// Appends with fdatasync before a turn at half load, and as many after it.
    syncs: u32,
    /// Executions of each query type.
    executions: u32,
    /// Rows of each of the 1,000 series that heavy queries read.
    queried_rows_per_pod: u64,
    /// Rate of the writes beside these queries.
    steady_points_per_second: u64,
    /// Leaders that are killed or silenced.
    kills: u32,
}

const FULL: Effort = Effort {
    runs: 5,
    lines_points: 10_000_000,
    frames_points: 20_000_000,
    engine_points: 40_000_000,
    peak_points: 100_000_000,
    filling_rounds: 4,
    sustained_points: 1_000_000_000,
    half_load_seconds: 5,
    syncs: 1_000,
    executions: 20,
    queried_rows_per_pod: 1_000,
    steady_points_per_second: 500_000,
    kills: 200,
};
const QUICK: Effort = Effort {
    runs: 2,
    lines_points: 2_000_000,
    frames_points: 4_000_000,
    engine_points: 20_000_000,
    peak_points: 4_000_000,
    filling_rounds: 0,
    sustained_points: 8_000_000,
    half_load_seconds: 3,
    syncs: 500,
    executions: 5,
    queried_rows_per_pod: 100,
    steady_points_per_second: 100_000,
    kills: 20,
};

/// Runs the measurements. Returns the verdict, and an exit code that is 0 only if all of their bars hold.
pub(crate) fn start(args: &Args) -> Result<(String, ExitCode), CompareError> {
    let program = args.bench.program()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(CompareError::Start)?;
    let env = real::env().map_err(CompareError::Start)?;
    let measures = Measure::chosen(&args.only, args.all);
    let began = env.clock.now();
    let mut report = BarReport::begin(&measures, if args.json { Output::Stderr } else { Output::Stdout });
    let work = async {
        for measure in &measures {
            if let Err(error) = run(*measure, &env, args, &program, &mut report).await {
                report.fail(*measure, &error.to_string());
            }
        }
    };
    runtime.block_on(unless_interrupted(work)).map_err(CompareError::Start)?.ok_or(CompareError::Interrupted)?;
    let table = report.table;
    if let Some(path) = &args.svg {
        keep_file(path, &chart::draw(table.figures()))?;
    }
    let minutes = (env.clock.now() - began).as_secs_f64() / 60.0;
    let text = match args.json {
        true => table.json(),
        false => format!("\n{minutes:.1} minutes on {}; {}\n", install::machine(), table.verdict()),
    };
    Ok((text, if table.missed().is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }))
}

/// Runs one measurement. Those with several parts report each by themselves.
async fn run(
    measure: Measure,
    env: &Env,
    args: &Args,
    program: &Path,
    report: &mut BarReport,
) -> Result<(), BarsError> {
    let effort = if args.quick { &QUICK } else { &FULL };
    let parent = &args.bench.parent();
    let peer = || lines::peer(args.victoria_metrics.as_deref());
    let figures = match measure {
        Measure::Agents => return lines::agents(env, program, &peer()?, parent, effort, report).await,
        Measure::Latency => return latency::idle_and_busy(env, program, parent, effort, report).await,
        Measure::Security => return Ok(security::security(env, program, parent, effort, report).await?),
        Measure::Backup => return Ok(backup::backup(env, program, parent, effort, report).await?),
        Measure::Baseline => {
            return Ok(baseline::baseline(env, program, args.baseline.as_deref(), parent, effort, report).await?);
        }
        Measure::Lines => lines::large(env, program, &peer()?, parent, effort).await?,
        Measure::Sustained => sustained::sustained(env, program, parent, effort).await?,
        Measure::Million => million::million(env, program, &peer()?, parent).await?,
        Measure::Engine => engine_alone(parent, effort)?,
        Measure::Follow => follow::follow(env, program, parent, effort).await?,
        Measure::Cold => cold::cold(env, program, parent, effort).await?,
        Measure::Failover => failover::kills(env, program, parent, effort).await?,
        Measure::Silence => failover::silence(env, program, parent, effort).await?,
        Measure::Isolation => isolation::isolation(env, program, parent, effort).await?,
        Measure::Prometheus | Measure::Published => Vec::new(),
        Measure::RemoteWrite => prometheus::remote_write(env, args, program).await?,
        Measure::Promql => prometheus::promql(env, args, program).await?,
        Measure::ActiveSeries => prometheus::active_series(env, args, program).await?,
        Measure::RealMetrics => prometheus::real_metrics(env, args, program).await?,
        Measure::RealPanels => prometheus::real_panels(env, args, program).await?,
        Measure::Steady => return Ok(prometheus::steady(env, args, program, report).await?),
        Measure::RareScrapes => vec![prometheus::rare_scrapes(env, args, program).await?],
        Measure::Threads => vec![baseline::threads(env, program, parent, effort).await?],
        Measure::SensorFiles => sensor_files::sensor_files(env, args, program).await?,
        Measure::Sql => sql::sql(env, args, program, effort).await?,
        Measure::Queries => queries(env, args, program, effort).await?,
    };
    report.add(figures);
    Ok(())
}

fn engine_shape(series: u32, fields: u32, points: u64) -> Shape {
    Shape { source: Source::Cpu, series, fields, rows_per_batch: 10_000, points, seed: 1 }
}

/// Measures the storage engine of one shard, on this thread.
fn engine_alone(parent: &Path, effort: &Effort) -> Result<Vec<Figure>, BarsError> {
    const ENGINE_SERIES: [u32; 2] = [10_000, 10_000_000];
    // A point costs more the fewer rows its series has in a flush. So both sides have the same, in one flush.
    let rows = effort.engine_points / u64::from(ENGINE_SERIES[1]);
    let nanos = |series: u32, runs: u32| {
        let shape = engine_shape(series, 1, u64::from(series) * rows);
        let each = (0..runs).map(|_| Ok(engine::alone(parent, &shape, Some(shape.points))?.storage_nanos()));
        each.sum::<Result<f64, EngineError>>().map(|sum| sum / f64::from(runs))
    };
    let [few, many] = [nanos(ENGINE_SERIES[0], 100)?, nanos(ENGINE_SERIES[1], 1)?];
    let detail = format!(
        "{:.2} M points/s of {} series, {:.2} M points/s of {}, {rows} rows each: write and flush of known series",
        1e3 / many,
        ENGINE_SERIES[1],
        1e3 / few,
        ENGINE_SERIES[0],
    );
    Ok(vec![Figure::new("engine_series_ratio", few / many, detail)])
}

/// Compares the query types of TSBS with the peers that are installed.
async fn queries(env: &Env, args: &Args, program: &Path, effort: &Effort) -> Result<Vec<Figure>, BarsError> {
    let questions =
        Questions { hosts: 100, days: 3, quick: args.quick, seed: 1, executions: effort.executions, only: Vec::new() };
    // InfluxDB takes minutes to load and to answer, and is the fastest at no type.
    let with_influxdb = args.all || args.only.contains(&Measure::Queries);
    let servers: &[_] = if with_influxdb { &PEERS } else { &[Product::VictoriaMetrics] };
    let found = install::find(servers, false)?.with_victoria_metrics(args.victoria_metrics.as_deref());
    let table = peers::compare(env, program, &args.bench.parent(), (found, &args.python), &questions, false).await?;
    if table.peers.is_empty() {
        return Err(BarsError::NoPeer(table.skipped.iter().map(Skipped::note).collect::<Vec<_>>().join("; ")));
    }
    let halved = Figure::new("query_types_halved", table.at_most(0.5) as f64, format!("of {}", table.lines.len()));
    Ok(vec![small(&table), won(&table), halved])
}

/// Divides the size of one copy on disk by that of ClickHouse.
fn small(table: &Table) -> Figure {
    let (key, name) = ("bytes_clickhouse_ratio", Engine::ClickHouse.name());
    let Some((ours, theirs)) = table.bytes_beside(name) else {
        return Figure::missing(key, format!("{name} is not here: {}", Engine::ClickHouse.remedy()));
    };
    let detail =
        format!("bytes a point on disk, one copy: {ours:.3} by {theirs:.3} with the codecs that take it the least");
    Figure::new(key, ours / theirs, detail)
}

/// Counts the query types that take at most as long as with the fastest peer.
fn won(table: &Table) -> Figure {
    let ratio = |line: &Line| match table.best(line) {
        Some((name, ratio)) => format!("{} {ratio:.2} by {name}", line.query),
        None => format!("{} by nobody", line.query),
    };
    let names = table.peers.iter().map(|peer| peer.name).collect::<Vec<_>>().join(", ");
    let products = table.setup.iter().find(|(what, _)| *what == "products").map_or(&names, |(_, versions)| versions);
    let ratios = table.lines.iter().map(ratio).collect::<Vec<_>>().join(", ");
    Figure::new("query_types_won", table.at_most(1.0) as f64, format!("of {}. {products}: {ratios}", table.lines.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queries::peers::table::tests::table as peers_table;

    #[test]
    fn a_peer_that_is_not_here_has_no_bytes() {
        assert!(small(&peers_table()).value.is_err_and(|why| why.contains("pip install chdb")));
    }

    #[test]
    fn a_query_type_is_won_against_the_fastest_of_those_who_answered() {
        let figure = won(&peers_table());
        assert_eq!(figure.value, Ok(2.0));
        assert_eq!(
            figure.detail,
            "of 4. One, Two: cpu-max-all-8 0.50 by One, high-cpu-all 1.50 by Two, lastpoint 1.00 by Two, \
             single-groupby-1-1-1 by nobody"
        );
    }
}
