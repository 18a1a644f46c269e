//! Keeps the log and the files of a node within their limits. Each task looks at the present state and does the most
//! urgent work first. None waits for another.

mod checksums; // hashes for the comparison of replicas
mod compaction;
mod eviction; // series that leave memory
mod flush;
mod flush_choice; // the shard to flush next
mod log_budget; // purges of a log that is too long

use std::time::Duration;

use futures::{StreamExt, stream};
use meridian_engine::Stats;
use meridian_env::{Class, Halt, TaskSet};
use meridian_raft::Group;
use meridian_shard::Shard;
use meridian_types::ShardId;

use self::compaction::RunningCompactions;
use crate::config::StorageSettings;
use crate::memory;
use crate::node::Node;

/// Time between two checks while there is nothing to do.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(100);
/// Time between two checks for merges and checksums, which nobody waits for.
const UPKEEP_EVERY: Duration = Duration::from_millis(250);
/// Time between two attempts after the disk was full.
const FULL_WAIT: Duration = Duration::from_secs(1);

/// Runs for as long as the node lives. Returns only if the node must halt.
pub(crate) async fn run(node: Node, settings: StorageSettings, segment_bytes: u64) -> Halt {
    let compactions = RunningCompactions::default();
    tokio::select! {
        biased;
        Err(halt) = flush::run(&node, &settings, segment_bytes, &compactions) => halt,
        halt = log_budget::run(&node, &settings, segment_bytes) => halt,
        never = memory::track(&node) => match never {},
        never = eviction::run(&node, &settings) => match never {},
        Err(halt) = compaction::run(&node, &compactions) => halt,
        halt = checksums::run(&node) => halt,
    }
}

/// Flushes all shards, before an orderly shutdown. Rows that cannot be flushed are still in the log.
pub(crate) async fn flush_all(node: &Node) {
    let mut flushes = stream::iter(shards(node))
        .map(|(shard, group)| async move { (shard, group.flush().await) })
        .buffer_unordered(flush::width(node));
    while let Some((shard, flushed)) = flushes.next().await {
        if let Err(error) = flushed {
            tracing::warn!(%shard, %error, "not flushed before the end: the next start reads it from the log");
        }
    }
}

pub(crate) fn shards(node: &Node) -> Vec<(ShardId, Group<Shard>)> {
    node.shards.read().iter().map(|(id, group)| (*id, group.clone())).collect()
}

/// Returns the sizes of a shard. `apply` holds its lock for as long as it computes, so no async thread waits for it.
pub(crate) async fn stats(node: &Node, group: &Group<Shard>) -> Stats {
    if let Some(machine) = group.machine().try_read() {
        return machine.engine().stats();
    }
    let group = group.clone();
    meridian_env::run(&*node.env.work, Class::Control, move || group.machine().read().engine().stats()).await
}

/// Returns the result of the next task that ends. Without a task, waits for ever.
async fn next_ended<T: Send + 'static>(tasks: &mut TaskSet<T>) -> T {
    match tasks.join_next().await {
        Some(Ok(result)) => result,
        Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        _ => std::future::pending().await,
    }
}
