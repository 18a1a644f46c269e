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
mod target; // the cluster's side

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;

use meridian_types::{Code, Failure, Timestamp};
use serde::{Deserialize, Serialize};

use self::client::InfluxClient;
use self::copy::CopyRun;
use self::measurement::SourceMeasurement;
use self::report::{CopyProgress, CopySummary};
use self::slices::ALL_TIMES;
use self::target::PolicyPlan;
use super::state::{StateFile, cluster_id};
use super::{CopyArgs, ImportArgs};
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;
use crate::write::Uploader;

/// Options of a copy from InfluxDB.
#[derive(Debug, clap::Args)]
#[group(requires = "from_influxdb", conflicts_with = "paths")]
pub(super) struct InfluxArgs {
    /// Copy the InfluxDB at this URL: all of its databases, or only --db and --measurement
    #[arg(long, value_name = "URL", group = "server_to_copy")]
    pub(super) from_influxdb: Option<String>,
    /// Give this name to the copy of --db
    #[arg(long, value_name = "NAME", requires = "db")]
    into: Option<String>,
    /// File with a token or USER:PASSWORD; without it, INFLUX_TOKEN or INFLUX_USERNAME and INFLUX_PASSWORD are read
    #[arg(long, value_name = "FILE")]
    influxdb_credentials: Option<PathBuf>,
    /// Trust the CAs in this file for an https:// URL, instead of those of the system
    #[arg(long, value_name = "FILE")]
    influxdb_ca_cert: Option<PathBuf>,
}

/// Source, target and selection of a copy, as they were typed.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
struct CopyIdentity {
    url: String,
    cluster: String,
    db: Option<String>,
    into: Option<String>,
    measurement: Option<String>,
    start: Option<String>,
    end: Option<String>,
}

impl CopyArgs {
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
    let range = args.copy.range(now)?;
    let client = InfluxClient::connect(&args.influx, server).await?;
    let plans = plan(args, &client).await?;
    target::check(server, &plans, range.start, now).await?;
    if args.dry_run {
        return output::print(if args.json { report::plan_json(&plans) } else { report::plan_text(&plans) });
    }
    let identity = CopyIdentity {
        url: client.url.to_owned(),
        cluster: cluster_id(server).await?,
        db: args.db.clone(),
        into: args.influx.into.clone(),
        measurement: args.columns.measurement.clone(),
        start: args.copy.start.clone(),
        end: args.copy.end.clone(),
    };
    let mut state =
        StateFile::open(&server.env, "influxdb", args.copy.state_file.as_deref(), identity, range.start).await?;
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
    Err(state.keep_for(error).await)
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
