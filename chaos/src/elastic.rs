//! Measures what is demanded of clusters whose nodes come and go, and of regions that are far apart. Rows run in the
//! simulation or with real processes.

mod large; // a catalogue of hundreds of nodes
mod processes; // rows with real processes
mod readers; // rows on a reader in a far region
mod resize; // rows on a change of the number of shards
mod simulated; // rows in the simulation
mod timed; // timed writes and checked queries

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use clap::ValueEnum;
use meridian_env::real;
use meridian_trial::{Gaps, TrialError};

use crate::real::in_namespaces;
use crate::trace;

/// Options of `elastic-bars`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Fewer trials and shorter pauses: minutes instead of an hour
    #[arg(long)]
    quick: bool,
    /// Only this row
    #[arg(long, value_name = "NAME")]
    only: Option<RowName>,
    /// The binary whose processes are started; by default the one beside this one
    #[arg(long, value_name = "FILE")]
    meridian: Option<PathBuf>,
    /// Only what is measured in this way
    #[arg(long, value_name = "METHOD")]
    by: Option<Method>,
    /// Print the events that pass this filter, in the form of RUST_LOG
    #[arg(long, value_name = "FILTER")]
    events: Option<String>,
    /// Set in the process of one measurement
    #[arg(long, hide = true)]
    measurement: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum RowName {
    /// Placements over seven cities are written after a pause, and then idle, without an election
    Far,
    /// One of three regions is lost
    Region,
    /// Copies move while clients write, and a party of each move is killed
    Moves,
    /// The node that leads the most is killed, paused or cut off
    Kill,
    /// Elections while clients write at the highest rate, and nothing fails
    Load,
    /// As many nodes join as there are, and leave again
    Sizes,
    /// All nodes are restarted in turn
    Roll,
    /// Elections and processor time of 200 groups a node without any load
    Idle,
    /// Copies are planned for hundreds of nodes
    Large,
    /// Queries beside a reader, and writes whose reader is far away
    Readers,
    /// Writes, queries and memory after a change from 8 to 16 shards
    Resize,
}

/// A figure, and what is demanded of it.
struct Row {
    figure: String,
    bar: &'static str,
    holds: bool,
}

/// The way in which a row is measured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Method {
    /// In the simulation, or by pure code alone
    Simulated,
    /// With real processes on loopback
    Processes,
    /// With real processes in network namespaces, whose links are cut or slow; needs root
    Links,
}

type Measure = fn(&Options) -> io::Result<Row>;

const MEASUREMENTS: [(RowName, Method, Measure); 18] = [
    (RowName::Far, Method::Simulated, |options| Ok(simulated::far(options.quick))),
    (RowName::Far, Method::Links, processes::far),
    (RowName::Kill, Method::Processes, processes::kill),
    (RowName::Kill, Method::Links, processes::silence),
    (RowName::Load, Method::Processes, processes::load),
    (RowName::Region, Method::Simulated, |_| Ok(simulated::region())),
    (RowName::Region, Method::Links, processes::region),
    (RowName::Moves, Method::Simulated, |options| Ok(simulated::moves(options.quick))),
    (RowName::Moves, Method::Processes, processes::moves),
    (RowName::Sizes, Method::Processes, processes::sizes),
    (RowName::Roll, Method::Processes, processes::roll),
    (RowName::Idle, Method::Simulated, |options| Ok(simulated::idle(options.quick))),
    (RowName::Idle, Method::Processes, processes::idle),
    (RowName::Large, Method::Simulated, |_| Ok(large::measure(&*real::clock()))),
    (RowName::Readers, Method::Simulated, |options| Ok(readers::queries(options.quick))),
    (RowName::Readers, Method::Simulated, |options| Ok(readers::writes(options.quick))),
    (RowName::Resize, Method::Processes, resize::cost),
    (RowName::Resize, Method::Processes, resize::border),
];

/// Prints each row. The exit code is 0 only if every one holds. Each measurement has a process of its own, because a
/// simulation takes over the clock of its process, and links need a namespace.
pub(crate) fn run(options: &Options) -> io::Result<u8> {
    if let Some((name, method, measure)) = options.measurement.and_then(|number| MEASUREMENTS.get(number)) {
        let mut events = trace::start(Some("-"), options.events.as_deref().or(Some("off")))?;
        let Row { figure, bar, holds } = measure(options)?;
        events.flush()?;
        let verdict = if holds { "holds" } else { "FAILS" };
        trace::tell(&format!("{verdict}  {} {figure}; bar: {bar}", heading(*name, *method)));
        return Ok(u8::from(!holds));
    }
    let (program, mut verdicts) = (std::env::current_exe()?, Vec::new());
    for (number, (name, method, _)) in MEASUREMENTS.into_iter().enumerate() {
        if options.only.is_some_and(|only| only != name) || options.by.is_some_and(|by| by != method) {
            continue;
        }
        let command = if method == Method::Links { in_namespaces(&program) } else { Ok(Command::new(&program)) };
        let ended = command.and_then(|mut command| {
            command.args(std::env::args_os().skip(1)).args(["--measurement", &number.to_string()]).status()
        });
        let ended = ended.inspect_err(|error| trace::tell(&format!("FAILS  {} {error}", heading(name, method))));
        verdicts.push(ended.is_ok_and(|status| status.success()));
    }
    if verdicts.is_empty() {
        return Err(io::Error::other("this row is not measured in this way: leave out --by"));
    }
    Ok(u8::from(verdicts.contains(&false)))
}

fn heading(name: RowName, method: Method) -> String {
    format!("{:8}{:10}", format!("{name:?}"), format!("{method:?}")).to_lowercase()
}

impl Row {
    /// Makes the row of a trial that tells a figure and whether the bar holds.
    fn of(trial: Result<(String, bool), TrialError>, bar: &'static str) -> Self {
        let (figure, holds) = trial.unwrap_or_else(|broken| (broken.to_string(), false));
        Self { figure, bar, holds }
    }
}

/// Longest time without an acknowledgement while a copy moves.
const MOVE_GAP_MAX: Duration = Duration::from_millis(500);

/// Returns the time for which a cluster stays idle.
fn idle_span(quick: bool) -> Duration {
    Duration::from_secs(if quick { 30 } else { 600 })
}

fn told_gaps(gaps: &Gaps) -> String {
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|share| gaps.at(share).as_millis());
    format!("{} trials: p50 {p50} ms, p99 {p99} ms, max {max} ms", gaps.gaps.len())
}
