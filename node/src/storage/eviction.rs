//! Takes idle and forgotten series out of memory, one shard at a time. Each replica decides for itself.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use meridian_env::{Class, Work};
use meridian_raft::Group;
use meridian_shard::Shard;
use meridian_types::ShardId;

use crate::config::StorageSettings;
use crate::replicas::Replicas;

const PASS_EVERY: Duration = Duration::from_secs(1);
/// Longest round of aging while memory is short.
const SHORT_ROUND: Duration = Duration::from_secs(60);
/// A shard may keep one unused series for so many of the node's `memory_bytes`: fewer are not worth a rebuild.
const BYTES_PER_UNUSED_SERIES: u64 = 1 << 20;

pub(super) async fn run(replicas: &Replicas, settings: &StorageSettings) -> Infallible {
    let clock = &*replicas.env.clock;
    let mut round_began = clock.now();
    let mut unaged: BTreeSet<ShardId> = BTreeSet::new();
    loop {
        replicas.process.ticker.tick(PASS_EVERY).await;
        let shards = replicas.all();
        let is_short =
            shards.iter().any(|(_, group)| group.memory_shortage().is_some_and(|(at, _)| at == replicas.process.id));
        let round = if is_short { settings.flush_after.min(SHORT_ROUND) } else { settings.flush_after };
        let unused_min = if is_short { 0 } else { (settings.memory_bytes / BYTES_PER_UNUSED_SERIES) as usize };
        if clock.now() - round_began >= round {
            round_began = clock.now();
            unaged = shards.iter().map(|(shard, _)| *shard).collect();
        }
        for (shard, group) in shards {
            if unaged.contains(&shard) && age(&*replicas.env.work, group.clone()).await {
                unaged.remove(&shard);
            }
            if group.machine().try_read().is_none_or(|machine| machine.engine().is_eviction_due(unused_min)) {
                evict(&*replicas.env.work, shard, group, unused_min).await;
            }
        }
    }
}

async fn age(work: &dyn Work, group: Group<Shard>) -> bool {
    meridian_env::run(work, Class::Control, move || group.machine().write().engine_mut().age_series()).await
}

/// Rebuilds the index of a shard if that is due. Only the first and the last step hold the shard's lock.
async fn evict(work: &dyn Work, shard: ShardId, group: Group<Shard>, unused_min: usize) {
    let source = group.clone();
    let begun = meridian_env::run(work, Class::Control, move || {
        let machine = source.machine().read();
        machine.engine().is_eviction_due(unused_min).then(|| machine.engine().begin_eviction())
    });
    let Some(eviction) = begun.await else { return };
    let mut index = meridian_env::run(work, Class::LongScan, move || eviction.run()).await;
    meridian_env::run(work, Class::Control, move || {
        let series = group.machine().write().engine_mut().finish_eviction(&mut index);
        tracing::debug!(%shard, series, "series evicted");
    })
    .await;
}
