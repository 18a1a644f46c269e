//! The subcommand of a scenario: runs one seed, or sweeps many.

use std::io::{self, Write as _};
use std::ops::Range;

use meridian_types::Mutant;

use super::Testbed;
use super::coverage::Coverage;
use super::events::ShardEvents;
use crate::checks::Checked;
use crate::{HARNESS, exit_code, mutants, sweep, trace};

/// A sweep of fewer seeds may miss a required situation by chance.
const COVERING_SEEDS_MIN: u64 = 30;

/// Arguments of a scenario's subcommand.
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
    #[arg(skip)]
    has_tls: bool,
}

impl SeedOptions {
    /// Gives all servers certificates, and the operator that of an admin.
    pub(crate) fn with_tls(self) -> Self {
        Self { has_tls: true, ..self }
    }

    /// Runs the subcommand `name`, and returns the exit code. A sweep must count each of the `required` situations.
    pub(crate) fn run(
        self,
        name: &'static str,
        play: impl AsyncFnOnce(&Testbed) -> Checked + 'static,
        required: &[&str],
    ) -> io::Result<u8> {
        let Some(seed) = self.seed else { return self.sweep(name, required) };
        self.mutant.into_iter().for_each(Mutant::plant);
        let events = ShardEvents::default();
        let mut trace = trace::start_beside(Some(events.layer()), self.trace.as_deref(), self.events.as_deref())?;
        let outcome = super::run(seed, self.has_tls, events, play);
        trace.flush()?;
        match &outcome {
            Ok(summary) => trace::tell(&format!("seed {seed} holds: {summary}")),
            Err(broken) => trace::tell(&format!("seed {seed} fails: {broken}")),
        }
        Ok(outcome.as_ref().map_or_else(exit_code, |_| 0))
    }

    fn sweep(self, name: &'static str, required: &[&str]) -> io::Result<u8> {
        let seeds = self.seeds.unwrap_or_default();
        let mut total = Coverage::default();
        let code = sweep::run_subcommand(name, seeds.clone(), self.jobs, |summary| total.add_summary(summary))?;
        trace::tell(&format!("in the seeds that hold: {total}"));
        let missing = total.missing(required);
        if missing.is_empty() {
            return Ok(code);
        }
        trace::tell(&format!("in none of them: {}", missing.join(", ")));
        Ok(if code == 0 && seeds.end - seeds.start >= COVERING_SEEDS_MIN { HARNESS } else { code })
    }
}
