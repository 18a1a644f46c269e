//! Simulations of backup, restore and recovery. An operator runs the functions that the commands call, on clusters
//! that come and go within one run.

mod clients; // writes, deletes and reads
mod cluster; // one cluster, as its operator sees it
mod commands; // runs a command, and disturbs it at one of its steps
mod create; // the scenario of backups under faults
mod faults; // faults of machines and links
mod history; // the rows that a backup or a survivor must have
mod loss; // the loss of a majority
mod machines; // the simulated hosts
mod recovery; // the scenario of both recoveries
mod restore; // restores under faults
mod testbed; // the simulation, as a scenario sees it

use std::io::{self, Write as _};
use std::ops::Range;

use meridian_types::Mutant;

use crate::{exit_code, mutants, sweep, trace};

/// A scenario, which is a subcommand.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BackupScenario {
    Backup,
    Recovery,
}

/// Arguments of both subcommands.
#[derive(Debug, clap::Args)]
pub(crate) struct SeedOptions {
    /// The seed from which everything follows
    #[arg(long, required_unless_present = "seeds")]
    seed: Option<u64>,
    /// The seeds from A up to, but not including, B, each in a fresh process
    #[arg(long, value_name = "A..B", value_parser = sweep::seeds)]
    #[arg(conflicts_with_all = ["seed", "trace", "events", "mutant"])]
    seeds: Option<Range<u64>>,
    /// Seeds that run at a time
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256), conflicts_with = "seed")]
    jobs: u16,
    /// Where to write every event, or - for standard output
    #[arg(long, value_name = "FILE")]
    trace: Option<String>,
    /// Filter of the trace's events, in the form of RUST_LOG [default: all events]
    #[arg(long, value_name = "FILTER", requires = "trace")]
    events: Option<String>,
    /// A fault to plant in the product
    #[arg(long, value_name = "NAME", value_parser = mutants::named)]
    mutant: Option<Mutant>,
}

/// Runs one seed or many, and returns the exit code.
pub(crate) fn run(scenario: BackupScenario, options: SeedOptions) -> io::Result<u8> {
    let name = match scenario {
        BackupScenario::Backup => "backup",
        BackupScenario::Recovery => "recovery",
    };
    let Some(seed) = options.seed else {
        return sweep::run_subcommand(name, options.seeds.unwrap_or_default(), options.jobs);
    };
    options.mutant.into_iter().for_each(Mutant::plant);
    let mut events = trace::start(options.trace.as_deref(), options.events.as_deref())?;
    let outcome = match scenario {
        BackupScenario::Backup => testbed::run(seed, create::play),
        BackupScenario::Recovery => testbed::run(seed, recovery::play),
    };
    events.flush()?;
    match &outcome {
        Ok(summary) => trace::tell(&format!("seed {seed} holds: {summary}")),
        Err(broken) => trace::tell(&format!("seed {seed} fails: {broken}")),
    }
    Ok(outcome.as_ref().map_or_else(exit_code, |_| 0))
}
