//! Drives `meridian cold`: has the leader of each shard with a cold store run a task, and follows changes of the lead.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use meridian_client::health::ClusterHealth;
use meridian_proto::v1;
use meridian_proto::v1::cold_task_request::Task;
use meridian_types::{Code, Duration, Failure, NodeId, ShardId};

use crate::clock::ClusterClock;
use crate::session::{AdminSession, ColdRouter, SHARDS_AT_ONCE, live_nodes, may_pass, of_read};

/// Time for which a call is repeated before the leader is looked up again.
const CALL_PATIENCE: std::time::Duration = std::time::Duration::from_secs(1);

/// The outcome of a command, over all shards.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct ColdReport {
    /// Number of objects that were verified.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// Those that are damaged or missing.
    pub bad: Vec<v1::BadObject>,
    /// Objects from before a recovery that no shard knows.
    pub unlisted: Vec<String>,
}

/// Sets the age at which the rows of a stored database move, and reports the warnings.
pub async fn set_cold_after(session: &AdminSession, database: &str, after: Duration) -> Result<(), Failure> {
    let request = v1::SetColdAfterRequest { database: database.to_owned(), after: after.nanos() };
    let reply = session.call(ColdRouter::set_cold_after, request).await?;
    reply.warnings.into_iter().for_each(|warning| session.notice(format!("warning: {warning}")));
    Ok(())
}

/// Fails unless all nodes of a placement see its store. A dry run writes nothing, and so checks only reading.
pub async fn prepare_cold_store(session: &AdminSession, placement: &str, dry_run: bool) -> Result<(), Failure> {
    let request = v1::PrepareStoreRequest { placement: placement.to_owned(), dry_run, ..Default::default() };
    session.call(ColdRouter::prepare_store, request).await.map(drop)
}

/// Does all moves, merges and deletions that are due, and waits for all replicas.
pub async fn sync_cold(session: &AdminSession) -> Result<ColdReport, Failure> {
    let status = session.status().await?;
    let report = on_all_shards(session, Task::Sync(ClusterClock::of(session, &status).now().nanos())).await?;
    // One node for each set of stores is enough.
    let mut swept = BTreeSet::new();
    for (node, state) in live_nodes(&status) {
        let stores = state.cold.iter().flat_map(|cold| &cold.stores).filter(|store| !store.location.is_empty());
        if stores.fold(false, |is_new, store| swept.insert(&store.name) | is_new) {
            run_task(session, session.timeout, (node, ShardId(0)), Task::SweepRemoved(true)).await.map_err(of_read)?;
        }
    }
    Ok(report)
}

/// Reads every byte of every object. With `forgets`, gives up those that are bad.
pub async fn verify_cold(session: &AdminSession, forgets: bool) -> Result<ColdReport, Failure> {
    on_all_shards(session, Task::Verify(forgets)).await
}

/// Runs a task on a node until it ends. A repeated call finds the same task, or begins it anew after a restart.
pub(crate) async fn run_task(
    session: &AdminSession,
    patience: std::time::Duration,
    (node, shard): (NodeId, ShardId),
    task: Task,
) -> Result<v1::ColdTaskReply, Failure> {
    let request = v1::ColdTaskRequest { node: node.0, id: session.env.rng.u64(), shard: shard.0, task: Some(task) };
    loop {
        let reply = session.call_for(patience, ColdRouter::run_cold_task, request.clone()).await?;
        if reply.done {
            return Ok(reply);
        }
    }
}

async fn on_all_shards(session: &AdminSession, task: Task) -> Result<ColdReport, Failure> {
    let catalogue = session.catalogue().await?;
    let shards = Vec::from_iter(catalogue.shards().keys().copied().filter(|id| catalogue.cold_store_of(*id).is_some()));
    let replies = stream::iter(shards).map(|shard| on_leader(session, shard, &task)).buffered(SHARDS_AT_ONCE);
    replies
        .try_fold(ColdReport::default(), |mut report, mut reply| async move {
            report.objects += reply.objects;
            report.bytes += reply.bytes;
            report.bad.append(&mut reply.bad);
            report.unlisted.append(&mut reply.unlisted);
            Ok(report)
        })
        .await
}

/// Repeats a task until it is finished, or the timeout has passed since its first failure.
async fn on_leader(session: &AdminSession, shard: ShardId, task: &Task) -> Result<v1::ColdTaskReply, Failure> {
    let clock = &session.env.clock;
    let mut until = None;
    let mut attempt = 0;
    loop {
        let health = ClusterHealth::of(&session.status().await?);
        let Some(group) = health.groups().iter().find(|group| group.id == shard.into()) else {
            // It has expired meanwhile.
            return Ok(v1::ColdTaskReply::default());
        };
        let failure = match group.leader {
            None => Failure::new(Code::NoLeader, format!("{shard} has no leader")),
            Some(leader) => match run_task(session, CALL_PATIENCE, (leader, shard), task.clone()).await {
                Ok(reply) if reply.waits_for.is_empty() => return Ok(reply),
                Ok(v1::ColdTaskReply { waits_for, .. }) => {
                    let why = "is down or behind, or an older query or a backup still runs there";
                    let text =
                        format!("{shard} has moved its rows, and waits for its replica on {waits_for}, which {why}");
                    Failure::new(Code::NotReady, text)
                }
                Err(failure) if may_pass(&failure) => of_read(failure),
                Err(failure) => return Err(failure),
            },
        };
        if clock.now() >= *until.get_or_insert(clock.now() + session.timeout) {
            return Err(failure);
        }
        session.pause_after(attempt, &failure).await;
        attempt += 1;
    }
}
