//! `meridian import --from-influxdb`: copies a running InfluxDB 1 or 2 through its `/query`, and compares the counts.
//! Never changes InfluxDB.

mod answer; // the format of answers
mod buckets; // retention in InfluxDB 2
mod catalogue; // databases, policies and fields
mod client;
mod copy; // the two passes
mod credentials;
mod error;
mod measurement; // statements and types
mod reader;
mod report;
mod slices;
mod state; // the file for resuming
mod target; // the cluster's side

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;

use meridian_types::{Code, Failure, Timestamp};

use self::client::InfluxClient;
use self::copy::CopyRun;
use self::measurement::SourceMeasurement;
use self::report::{CopyProgress, CopySummary};
use self::slices::ALL_TIMES;
use self::state::{CopyIdentity, StateFile};
use self::target::PolicyPlan;
use super::ImportArgs;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;
use crate::write::Uploader;

/// Options of a copy from InfluxDB.
#[derive(Debug, clap::Args)]
#[group(requires = "from_influxdb", conflicts_with = "paths")]
pub(super) struct InfluxArgs {
    /// Copy the InfluxDB at this URL: all of its databases, or only --db and --measurement
    #[arg(long, value_name = "URL")]
    pub(super) from_influxdb: Option<String>,
    /// Give this name to the copy of --db
    #[arg(long, value_name = "NAME", requires = "db")]
    into: Option<String>,
    /// First instant: 2026-01-31T12:00:00Z, 2026-01-31 (UTC), 1700000000s, or -1h for an hour ago
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    start: Option<String>,
    /// First instant that is not copied
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    end: Option<String>,
    /// File with a token or USER:PASSWORD; without it, INFLUX_TOKEN or INFLUX_USERNAME and INFLUX_PASSWORD are read
    #[arg(long, value_name = "FILE")]
    influxdb_credentials: Option<PathBuf>,
    /// Trust the CAs in this file for an https:// URL, in place of those of the system
    #[arg(long, value_name = "FILE")]
    influxdb_ca_cert: Option<PathBuf>,
    /// File from which the same command resumes; by default one in ~/.local/state/meridian
    #[arg(long, value_name = "FILE")]
    state_file: Option<PathBuf>,
}

impl InfluxArgs {
    /// An open end includes the times that only InfluxDB can store, so that rows there are reported as missing.
    fn range(&self, now: Timestamp) -> Result<Range<i64>, CliError> {
        let range = crate::query::range(self.start.as_deref(), self.end.as_deref(), now)?;
        let start = if self.start.is_some() { range.start().nanos() } else { ALL_TIMES.start };
        let end = if self.end.is_some() { range.end().nanos() } else { ALL_TIMES.end };
        Ok(start..end)
    }
}

/// Runs the command.
pub(super) async fn run(args: &ImportArgs, server: &Server) -> Result<(), CliError> {
    let now = server.env.clock.wall();
    let range = args.influx.range(now)?;
    let client = InfluxClient::connect(&args.influx, server).await?;
    let plans = plan(args, &client).await?;
    target::check(server, &plans, range.start, now).await?;
    if args.dry_run {
        return output::print(if args.json { report::plan_json(&plans) } else { report::plan_text(&plans) });
    }
    let identity = CopyIdentity {
        url: client.url.to_owned(),
        cluster: target::cluster_id(server).await?,
        db: args.db.clone(),
        into: args.influx.into.clone(),
        measurement: args.columns.measurement.clone(),
        start: args.influx.start.clone(),
        end: args.influx.end.clone(),
    };
    let mut state = StateFile::open(&server.env, args.influx.state_file.as_deref(), identity, range.start).await?;
    state.save().await?;
    let run = CopyRun {
        server,
        client: &client,
        data: server.data().await?,
        uploader: Uploader::connect(server, args.parallel as usize).await?,
        batch_rows: args.batch_lines as usize,
        range: state.start_nanos()..range.end,
        state: &mut state,
        progress: CopyProgress::new(&server.env.clock),
    };
    let Err(error) = crate::until_interrupt(copy_and_compare(args, run, &plans)).await else {
        return state.remove().await;
    };
    if state.save().await.is_ok() {
        output::say(&format!("the same command resumes from {}", state.path.display()));
    }
    Err(error)
}

async fn plan(args: &ImportArgs, client: &InfluxClient<'_>) -> Result<Vec<PolicyPlan>, CliError> {
    let mut plans = Vec::new();
    for source in catalogue::policies(client, args.db.as_deref()).await? {
        let measurements = source.measurements(client, args.columns.measurement.as_deref()).await?;
        let database = args.influx.into.as_ref().unwrap_or(&source.database).clone();
        plans.push(PolicyPlan { source, database, measurements });
    }
    if let Some(name) = &args.columns.measurement
        && plans.iter().all(|plan| plan.measurements.is_empty())
    {
        let failure = Failure::new(Code::NoMeasurement, format!("InfluxDB has no measurement {name:?}"));
        return Err(CliError::with_help(failure, "--dry-run without --measurement lists them"));
    }
    plans.iter().flat_map(|plan| warnings(plan, &plan.measurements)).for_each(|text| report::warn(&text));
    Ok(plans)
}

async fn copy_and_compare(args: &ImportArgs, mut run: CopyRun<'_>, plans: &[PolicyPlan]) -> Result<(), CliError> {
    let clock = &run.server.env.clock;
    let began = clock.now();
    let databases = target::create(run.server, plans).await?;
    for (plan, stored) in plans.iter().zip(&databases) {
        run.copy_policy(plan, stored).await?;
    }
    let mut measurements = Vec::new();
    for (plan, stored) in plans.iter().zip(&databases) {
        // Measurements and fields may have appeared during the copy.
        let current = plan.source.measurements(run.client, args.columns.measurement.as_deref()).await?;
        for text in warnings(plan, &current).difference(&warnings(plan, &plan.measurements)) {
            run.progress.warn(text);
        }
        for measurement in &current {
            measurements.push(run.compare(plan, stored, measurement).await?);
        }
    }
    let summary =
        CopySummary { points: run.progress.copied, seconds: (clock.now() - began).as_secs_f64(), measurements };
    drop(run);
    let printed = output::print(if args.json { summary.json() } else { summary.text() });
    summary.verdict().and(printed)
}

fn warnings(plan: &PolicyPlan, measurements: &[SourceMeasurement]) -> BTreeSet<String> {
    let all = measurements.iter().flat_map(|one| one.warnings.iter().map(|text| (&one.name, text)));
    all.map(|(name, text)| format!("{name:?} in {:?}: {text}", plan.target())).collect()
}
