//! Finds the cutoffs that a wrong clock has left in the future, in the catalogue and the shards that this node leads,
//! and takes them back when an operator says so. Until then, they refuse writes.

use std::time::Duration;

use meridian_env::{Class, Instant, run as run_job};
use meridian_meta::{CUTOFF_TOLERANCE_NANOS, Command};
use meridian_proto::v1;
use meridian_shard::ShardCommand;
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, GroupId, ShardId, Timestamp};

use crate::replicas::{Replicas, RequiredVersion};

/// Time between two updates of the metric.
const COUNT_EVERY: Duration = Duration::from_secs(10);

/// A cutoff that is later than the present time explains.
#[derive(Clone, Copy, Debug)]
struct FutureCutoff {
    group: GroupId,
    /// `None` if it concerns the ids of requests.
    database: Option<DatabaseId>,
    time: Timestamp,
    /// The time that it should have.
    expected: Timestamp,
}

/// Counts the future cutoffs for as long as it is polled.
pub(crate) async fn run(replicas: Replicas) {
    loop {
        replicas.process.ticker.tick(COUNT_EVERY).await;
        replicas.process.metrics.set_future_cutoffs(find_in_job(&replicas).await.len());
    }
}

/// Returns the future cutoffs for the status. Waits for the locks of the shards.
pub(crate) fn report(replicas: &Replicas) -> Vec<v1::FutureCutoff> {
    let catalogue = replicas.meta.catalogue();
    let name = |id| catalogue.database_by_id(id).map(|database| database.name.clone());
    let convert = |cutoff: FutureCutoff| v1::FutureCutoff {
        group: cutoff.group.0,
        database: cutoff.database.and_then(name).unwrap_or_default(),
        time: cutoff.time.nanos(),
    };
    find(replicas).into_iter().map(convert).collect()
}

/// Takes back all future cutoffs. Those of a group that gets another leader meanwhile are left to the next call.
pub(crate) async fn repair(replicas: &Replicas, at: Instant) -> Result<(), Failure> {
    let written = replicas.meta.catalogue().cluster_version();
    for cutoff in find_in_job(replicas).await {
        if written < ClusterVersion::V0_4 {
            return Err(meridian_meta::Refused::NotYet { since: ClusterVersion::V0_4, written }.into());
        }
        let FutureCutoff { group, database, time, expected } = cutoff;
        tracing::warn!(%group, ?database, %time, "an operator takes back a cutoff that lies in the future");
        if group == GroupId::META {
            let repair = Command::RepairCutoffs { now: expected };
            replicas.meta.command(&repair, at).await.map_err(|(failure, _)| failure)?;
            continue;
        }
        let Some(group) = replicas.get(ShardId(group.0)) else { continue };
        let needed = RequiredVersion::Cluster(ClusterVersion::V0_4);
        replicas.ensure_version(&group, needed, at).await.map_err(|(failure, _)| failure)?;
        let command = match database {
            Some(_) => ShardCommand::TakeBackCutoff(expected),
            None => ShardCommand::TakeBackRequestFloor(expected),
        };
        let proposed = replicas.propose_own(&group, command, database.unwrap_or(DatabaseId(0)), at).await;
        proposed.map_err(|error| Failure::new(Code::Unknown, error.to_string()))?;
    }
    Ok(())
}

async fn find_in_job(replicas: &Replicas) -> Vec<FutureCutoff> {
    let replicas_for_job = replicas.clone();
    run_job(&*replicas.env.work, Class::Control, move || find(&replicas_for_job)).await
}

fn find(replicas: &Replicas) -> Vec<FutureCutoff> {
    // The latest time, so that a clock which has just jumped back makes no cutoff look wrong.
    let catalogue = replicas.meta.catalogue();
    let now = replicas.process.clock.latest();
    let mut found = Vec::new();
    if replicas.meta.is_leader() {
        let future = catalogue.future_cutoffs(now);
        found.extend(future.map(|(database, time)| FutureCutoff {
            group: GroupId::META,
            database,
            time,
            expected: now,
        }));
    }
    let shards = replicas.running.read().clone();
    for (shard, group) in shards.iter().filter(|(_, group)| group.is_leader()) {
        let machine = group.machine().read();
        let points = machine.engine().cutoffs();
        let points = points.filter_map(|(id, time)| Some((Some(id), time, catalogue.expected_cutoff(id, now)?)));
        let all = points.chain(machine.request_floor().map(|time| (None, time, now)));
        let future = all.filter(|(_, time, expected)| *time > expected.saturating_add(CUTOFF_TOLERANCE_NANOS));
        let group = GroupId::from(*shard);
        found.extend(future.map(|(database, time, expected)| FutureCutoff { group, database, time, expected }));
    }
    found
}
