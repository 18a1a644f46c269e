//! The cluster's side of a copy: checks and creates retention policies, and counts values. Never changes a policy that
//! exists.

use std::collections::BTreeMap;
use std::ops::Range;

use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_types::{Code, DATABASE_NAMES, Failure, Policies, Timestamp, database_name_is_valid};

use super::catalogue::SourcePolicy;
use super::measurement::{SourceMeasurement, quoted};
use super::report::warn;
use crate::failure::CliError;
use crate::import::counts::sum_columns;
use crate::import::policies::{PolicySpec, create_missing, kept_for};
use crate::server::{RouterChannel, Server};

/// A policy of InfluxDB, and the place of its rows in the cluster.
#[derive(Debug)]
pub(super) struct PolicyPlan {
    pub(super) source: SourcePolicy,
    /// Name of the database in the cluster.
    pub(super) database: String,
    pub(super) measurements: Vec<SourceMeasurement>,
}

impl PolicyPlan {
    /// Returns `database/policy` in the cluster.
    pub(super) fn target(&self) -> String {
        format!("{}/{}", self.database, self.source.name)
    }

    fn find<'a>(&self, databases: &'a [v1::Database], policies: &Policies) -> Option<&'a v1::Database> {
        let stored_as = &policies.0.get(&self.database)?.get(&self.source.name)?.stored_as;
        databases.iter().find(|database| database.name == *stored_as)
    }
}

/// Returns the time before which a retention keeps nothing.
pub(super) fn cutoff(retention_nanos: i64, now: Timestamp) -> i64 {
    if retention_nanos == 0 { i64::MIN } else { now.nanos().saturating_sub(retention_nanos) }
}

/// Refuses policies that cannot take InfluxDB's rows from `start_nanos` on, and warns of another default.
pub(super) async fn check(
    server: &Server,
    plans: &[PolicyPlan],
    start_nanos: i64,
    now: Timestamp,
) -> Result<(), CliError> {
    let (databases, policies) = crate::db::policies(server).await?;
    for plan @ PolicyPlan { source, database, .. } in plans {
        if !database_name_is_valid(database) {
            let text = format!("invalid database name {database:?}: {DATABASE_NAMES}");
            return Err(CliError::usage(text, "copy each database with --db NAME, and this one with --into OTHER"));
        }
        if let Some(known) = policies.0.get(database).filter(|known| source.is_default && known.default != source.name)
        {
            let remedy = format!("ALTER RETENTION POLICY {} ON {} DEFAULT", quoted(&source.name), quoted(database));
            warn(&format!("{database:?} keeps its default policy {:?}: change it with {remedy}", known.default));
        }
        if let Some(stored) = plan.find(&databases, &policies)
            && cutoff(stored.retention, now) > cutoff(source.retention.nanos(), now).max(start_nanos)
        {
            let [ours, theirs] = [stored.retention, source.retention.nanos()].map(kept_for);
            let text = format!("{:?} keeps rows {ours}, and InfluxDB {theirs}", plan.target());
            let help = "lengthen it with `meridian db alter --retention`, or leave out the older rows with --start";
            return Err(CliError::with_help(Failure::new(Code::TimeOutOfRange, text), help));
        }
    }
    Ok(())
}

/// Creates the policies that are missing. Returns the stored database of each plan.
pub(super) async fn create(server: &Server, plans: &[PolicyPlan]) -> Result<Vec<v1::Database>, CliError> {
    let specs = plans.iter().map(|PolicyPlan { source, database, .. }| PolicySpec {
        database: database.clone(),
        name: source.name.clone(),
        retention_nanos: source.retention.nanos(),
        is_default: source.is_default,
    });
    create_missing(server, &specs.collect::<Vec<_>>()).await?;
    let (databases, policies) = crate::db::policies(server).await?;
    let stored = plans.iter().map(|plan| {
        plan.find(&databases, &policies).cloned().ok_or_else(|| {
            let failure = Failure::new(Code::NoDatabase, format!("the cluster has no policy {:?}", plan.target()));
            CliError::with_help(failure, "see `meridian db list`, or choose another name with --db NAME --into OTHER")
        })
    });
    stored.collect()
}

/// Returns the number of values that the cluster has for each column of a measurement.
pub(super) async fn counts(
    server: &Server,
    mut data: DataClient<RouterChannel>,
    target: String,
    measurement: &SourceMeasurement,
    range: &Range<i64>,
) -> Result<Vec<u64>, Failure> {
    let [start, end] =
        [range.start, range.end].map(|nanos| nanos.clamp(Timestamp::MIN.nanos(), Timestamp::END.nanos()));
    let mut by_label = BTreeMap::new();
    if start < end {
        let select = v1::Select {
            database: target,
            measurement: measurement.name.clone(),
            range: Some(v1::TimeRange { start, end }),
            aggregates: vec![v1::Aggregate::Count.into()],
            ..v1::Select::default()
        };
        match sum_columns(server, &mut data, select).await {
            Err(failure) if failure.code == Code::NoMeasurement => {}
            sums => by_label.extend(sums?),
        }
    }
    let labels = measurement.columns.iter().map(|column| format!("count({})", column.name));
    Ok(labels.map(|label| by_label.get(&label).copied().unwrap_or(0)).collect())
}
