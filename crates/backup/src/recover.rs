//! Begins the recovery of shards whose majority is lost, and waits for it. The nodes carry it out by themselves.

use std::collections::BTreeSet;

use meridian_client::health::{ClusterHealth, list};
use meridian_meta::{Catalogue, Command, Reply};
use meridian_proto::v1;
use meridian_types::{Code, Failure, GroupId, NodeId, ShardId, Timestamp};

use crate::clock::ClusterClock;
use crate::replication::{STALL_MIN, await_replicas};
use crate::session::{AdminSession, Router, Step, live_nodes, silent_nodes};

/// The outcome of a recovery, or the forecast of a dry run.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct RecoveryReport {
    /// Shards that start anew.
    pub shards: BTreeSet<ShardId>,
    /// Those of them that have no survivor, and start empty.
    pub emptied: BTreeSet<ShardId>,
}

/// Removes the lost nodes, and returns once the shards that depended on them serve again. May be repeated.
pub async fn recover(
    session: &AdminSession,
    lost: &BTreeSet<NodeId>,
    dry_run: bool,
) -> Result<RecoveryReport, Failure> {
    let status = session.status().await?;
    // The time only dates the moves that a recovery ends, so a wrong local clock need not hold it up.
    let clock = ClusterClock::of(session, &status);
    if let Some((node, _)) = live_nodes(&status).find(|(node, _)| lost.contains(node)) {
        let text = format!("{node} is not lost: it is up. `meridian cluster remove {node}` loses no data");
        return Err(Failure::new(Code::BadRequest, text));
    }
    let health = ClusterHealth::of(&status);
    let stalled = health.groups().iter().filter(|group| !group.has_quorum).map(|group| ShardId(group.id.0));
    let stalled: BTreeSet<ShardId> = stalled.collect();
    if stalled.contains(&ShardId(GroupId::META.0)) {
        let text = "the catalogue has lost quorum, and cannot be repaired in place: save what is left by `meridian \
             backup create URL --from-survivors`, and restore that into a new cluster";
        return Err(Failure::new(Code::NoLeader, text));
    }
    let catalogue = session.catalogue().await?;
    let report = forecast(&catalogue, &status, lost, &stalled, clock.now())?;
    check_all_named(&catalogue, &status, lost)?;
    if dry_run {
        return Ok(report);
    }
    session.begin(Step::RemoveNodes);
    let request = v1::RecoverRequest {
        lost: lost.iter().map(|node| node.0).collect(),
        shards: stalled.iter().map(|shard| shard.0).collect(),
        now: (status.time_nanos != 0).then(|| clock.now().nanos()),
    };
    session.call(Router::recover, request).await?;
    session.begin(Step::AwaitShards);
    await_shards(session).await.map_err(|failure| {
        Failure::new(Code::Unknown, format!("the nodes are removed, and the recovery continues: {failure}"))
    })
}

fn forecast(
    catalogue: &Catalogue,
    status: &v1::ClusterStatusReply,
    lost: &BTreeSet<NodeId>,
    stalled: &BTreeSet<ShardId>,
    now: Timestamp,
) -> Result<RecoveryReport, Failure> {
    let mut after = catalogue.clone();
    let command = Command::Recover { lost: lost.clone(), stalled: stalled.clone(), now };
    if let Reply::Refused(refused) = after.apply(&command) {
        return Err(refused.into());
    }
    let shards: BTreeSet<ShardId> = after.recoveries().keys().copied().collect();
    // These are damaged, or have yet to get anything, such as the target of a move.
    let replicas = live_nodes(status).flat_map(|(_, node)| &node.groups);
    let blank = replicas.filter(|state| state.last_index.or(state.applied_index).is_none());
    let blank: BTreeSet<(u32, u64)> = blank.map(|state| (state.group, state.replica)).collect();
    let emptied = shards.iter().filter(|shard| {
        let mut left = after.shards()[shard].replicas.iter();
        left.all(|replica| replica.id >= catalogue.next_replica() || blank.contains(&(shard.0, replica.id.0)))
    });
    Ok(RecoveryReport { emptied: emptied.copied().collect(), shards })
}

/// Refuses while a node is down that is not called lost, and that may have the best replica of a shard.
fn check_all_named(
    catalogue: &Catalogue,
    status: &v1::ClusterStatusReply,
    lost: &BTreeSet<NodeId>,
) -> Result<(), Failure> {
    let hit: Vec<_> = catalogue
        .shards()
        .values()
        .filter(|shard| lost.iter().any(|node| catalogue.replica_on(shard, *node).is_some()))
        .collect();
    let mut unnamed = &silent_nodes(catalogue, status) - lost;
    unnamed.retain(|node| hit.iter().any(|shard| catalogue.replica_on(shard, *node).is_some()));
    if unnamed.is_empty() {
        return Ok(());
    }
    let text =
        format!("there is no answer from {} either: start every node that --lost does not name", list(unnamed, "and"));
    Err(Failure::new(Code::BadRequest, text))
}

async fn await_shards(session: &AdminSession) -> Result<RecoveryReport, Failure> {
    let clock = &session.env.clock;
    let stall_max = session.timeout.max(STALL_MIN);
    let mut catalogue = session.catalogue().await?;
    let mut changed = clock.now();
    while let Some(shard) = catalogue.recoveries().keys().next() {
        if clock.now() > changed + stall_max {
            return Err(Failure::new(Code::Unknown, format!("{shard} has waited for a survivor for {stall_max:?}")));
        }
        session.pause(u32::MAX).await;
        let next = session.catalogue().await?;
        if next.recoveries() != catalogue.recoveries() {
            changed = clock.now();
        }
        catalogue = next;
    }
    let shards = catalogue.recovered().keys().copied().collect();
    await_replicas(session, &shards, catalogue.version()).await?;
    let emptied = catalogue.recovered().iter().filter(|(_, is_empty)| **is_empty).map(|(shard, _)| *shard);
    Ok(RecoveryReport { shards, emptied: emptied.collect() })
}
