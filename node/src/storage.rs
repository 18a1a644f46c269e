//! Keeps the log and the files of a node within their limits. Each task looks at the present state and does the most
//! urgent work first. None waits for another.

mod checksums; // hashes for the comparison of replicas
mod compaction;
mod eviction; // series that leave memory
mod flush;
mod flush_choice; // the shard to flush next
mod log_budget; // purges of a log that is too long
mod memory; // measures the memory in use
mod poll_backoff; // the groups that the tasks look at

use std::time::Duration;

use futures::{StreamExt, stream};
use meridian_engine::Stats;
use meridian_env::{Class, Halt, TaskSet};
use meridian_raft::Group;
use meridian_shard::Shard;

use self::compaction::RunningCompactions;
use crate::config::StorageSettings;
use crate::process::Process;
use crate::replicas::Replicas;

/// Time between two checks while the log is written.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(100);
/// Time between two checks for merges and checksums, which nobody waits for.
const UPKEEP_EVERY: Duration = Duration::from_millis(200);
/// Time between two attempts after the disk was full.
const FULL_WAIT: Duration = Duration::from_secs(1);

/// Runs for as long as the node lives. Returns only if the node must halt.
pub(crate) async fn run(replicas: Replicas, settings: StorageSettings, segment_bytes: u64) -> Halt {
    let compactions = RunningCompactions::default();
    tokio::select! {
        biased;
        Err(halt) = flush::run(&replicas, &settings, segment_bytes, &compactions) => halt,
        halt = log_budget::run(&replicas, &settings, segment_bytes) => halt,
        never = memory::track(&replicas) => match never {},
        never = eviction::run(&replicas, &settings) => match never {},
        Err(halt) = compaction::run(&replicas, &compactions) => halt,
        halt = checksums::run(&replicas) => halt,
    }
}

/// Flushes all shards, before an orderly shutdown. Rows that cannot be flushed are still in the log.
pub(crate) async fn flush_all(replicas: &Replicas) {
    let mut flushes = stream::iter(replicas.all())
        .map(|(shard, group)| async move { (shard, group.flush().await) })
        .buffer_unordered(flush::width(&replicas.process));
    while let Some((shard, flushed)) = flushes.next().await {
        if let Err(error) = flushed {
            tracing::warn!(%shard, %error, "not flushed before the end: the next start reads it from the log");
        }
    }
}

/// Returns the sizes of a shard. `apply` holds its lock for as long as it computes, so no async thread waits for it.
pub(crate) async fn stats(process: &Process, group: &Group<Shard>) -> Stats {
    if let Some(machine) = group.machine().try_read() {
        return machine.engine().stats();
    }
    let group = group.clone();
    meridian_env::run(&*process.env.work, Class::Control, move || group.machine().read().engine().stats()).await
}

/// Returns the result of the next task that ends. Without a task, waits for ever.
async fn next_ended<T: Send + 'static>(tasks: &mut TaskSet<T>) -> T {
    match tasks.join_next().await {
        Some(Ok(result)) => result,
        Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        _ => std::future::pending().await,
    }
}
