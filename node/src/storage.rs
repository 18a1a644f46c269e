//! Keeps the memory, the log and the files of a node within their limits. Flushes memtables, purges the log behind
//! them, and merges blocks. Looks at the present state and does the most urgent work first, one flush and one merge at
//! a time.
//!
//! Never decides the outcome of a write: when memory is short, writes are refused before they are proposed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meridian_env::{Class, Halt, Instant};
use meridian_raft::{DiskLevel, Group, Groups, JobError, Machine};
use meridian_types::{Code, Failure, GroupId, ShardId};

use crate::config::StorageSettings;
use crate::looks::Looks;
use crate::metrics::StorageLevels;
use crate::node::Node;
use crate::shard::Shard;

/// Time between two checks while there is nothing to do.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// Time between two checks for merges and checksums, which nobody waits for.
const UPKEEP_EVERY: Duration = Duration::from_millis(250);
/// Time between two attempts after the disk was full.
const FULL_WAIT: Duration = Duration::from_secs(1);
/// Longest time until a flush while the disk is full, while its space is low, and while a follower has none. Only a
/// flush frees the space of rows that are dropped, deleted or expired.
const FLUSH_FULL: Duration = Duration::from_secs(1);
const FLUSH_LOW: Duration = Duration::from_secs(10);
const FLUSH_FOR_FOLLOWER: Duration = Duration::from_secs(30);
/// Time for which flushes stay early after a shortage. The first shard may end it, while the others have more to free.
const HURRY_FOR: Duration = Duration::from_secs(60);
/// Segments by which the log may exceed its budget for the sake of slow followers.
const OVER_BUDGET_SEGMENTS: u64 = 2;

/// Memory that the rows of a node use, and its limit. Every proposal reads it; only the storage task writes it.
#[derive(Debug)]
pub(crate) struct MemoryPressure {
    row_bytes: AtomicU64,
    bytes_max: u64,
}

impl MemoryPressure {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { row_bytes: AtomicU64::new(0), bytes_max }
    }

    /// Returns the bytes of rows in memory, as of the last check.
    pub(crate) fn row_bytes(&self) -> u64 {
        self.row_bytes.load(Ordering::Relaxed)
    }

    /// Returns the limit above which writes are refused. The rest is for writes under way and for entries that
    /// followers apply.
    fn refuse_above(&self) -> u64 {
        self.bytes_max / 8 * 7
    }

    /// Refuses a write if memory is short.
    pub(crate) fn check_write(&self) -> Result<(), Failure> {
        let (bytes, limit) = (self.row_bytes(), self.refuse_above());
        if bytes <= limit {
            return Ok(());
        }
        let message = format!(
            "this node holds {bytes} bytes of rows that are not in files yet, over the limit of {limit} \
             (memory_bytes = {}): wait for the flush, or give the node more memory or a faster disk",
            self.bytes_max
        );
        Err(Failure::new(Code::Overloaded, message).retry_after_ms(250))
    }
}

/// Runs for as long as the node lives. Returns only if the node must halt.
pub(crate) async fn run(node: Node, groups: Groups, settings: StorageSettings, segment_bytes: u64) -> Halt {
    let flusher = Flusher {
        node: node.clone(),
        groups,
        settings,
        segment_bytes,
        hurry_until: None,
        since: BTreeMap::new(),
        postponed: BTreeMap::new(),
        looks: Looks::default(),
    };
    tokio::select! {
        biased;
        halt = flusher.run() => halt,
        halt = track_memory(node.clone()) => halt,
        halt = run_upkeep(node.clone()) => halt,
        halt = checksums(node) => halt,
    }
}

/// Flushes all shards, before an orderly shutdown. Rows that cannot be flushed are still in the log.
pub(crate) async fn flush_all(node: &Node) {
    for (shard, group) in shards(node) {
        if let Err(error) = group.flush().await {
            tracing::warn!(%shard, %error, "not flushed before the end: the next start reads it from the log");
            return;
        }
    }
}

fn shards(node: &Node) -> Vec<(ShardId, Group<Shard>)> {
    node.shards.read().iter().map(|(id, group)| (*id, group.clone())).collect()
}

struct Flusher {
    node: Node,
    groups: Groups,
    settings: StorageSettings,
    /// Time at which each shard was first seen with rows that are in no file.
    since: BTreeMap<ShardId, Instant>,
    /// Time until which a shard whose flush found no space leaves the turn to others, which may free some.
    postponed: BTreeMap<ShardId, Instant>,
    segment_bytes: u64,
    /// Time until which flushes are early, because space was short.
    hurry_until: Option<Instant>,
    looks: Looks,
}

/// State of a shard, from which the next flush is chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ShardLoad {
    shard: ShardId,
    row_bytes: u64,
    /// Bytes of the group's entries that are still in the log; 0 while a backup keeps them there.
    log_bytes: u64,
    /// True if entries were applied that are not in files yet.
    is_dirty: bool,
    /// True if these entries have waited long enough, or their flush removes files.
    is_due: bool,
}

/// Returns the shard to flush next, if one needs it, and the threads to do it on. A flush gives way to the writes,
/// unless room is getting short.
fn choose(loads: &[ShardLoad], memory_max: u64, log_used: u64, log_max: u64, keep: u64) -> Option<(ShardId, Class)> {
    let rows: u64 = loads.iter().map(|load| load.row_bytes).sum();
    let dirty = || loads.iter().filter(|load| load.is_dirty);
    let is_log_short = log_used > log_max / 4 * 3;
    if rows > memory_max / 2 {
        let class = if rows > memory_max / 8 * 5 || is_log_short { Class::Flush } else { Class::EarlyFlush };
        return dirty().max_by_key(|load| load.row_bytes).map(|load| (load.shard, class));
    }
    if is_log_short {
        // A flush leaves a tail in the log for slow followers. The tail alone is no reason for another flush.
        let pins = dirty().filter(|load| load.log_bytes > 2 * keep).max_by_key(|load| load.log_bytes);
        if let Some(load) = pins {
            return Some((load.shard, Class::Flush));
        }
    }
    dirty().find(|load| load.is_due).map(|load| (load.shard, Class::EarlyFlush))
}

impl Flusher {
    async fn run(mut self) -> Halt {
        let clock = std::sync::Arc::clone(&self.node.env.clock);
        loop {
            let (now, looks) = (clock.now(), &mut self.looks);
            // All are asked, so that each is due again only after it has applied something.
            let due = shards(&self.node).iter().filter(|(_, group)| looks.is_due(group, now)).count();
            if !looks.is_due(&self.node.meta, now) && due == 0 && self.node.disk.level() == DiskLevel::Enough {
                clock.sleep(POLL_EVERY).await;
                continue;
            }
            let loads = self.measure().await;
            let log_keep = self.settings.log_keep_bytes;
            let chosen =
                choose(&loads, self.settings.memory_bytes, self.groups.log_bytes(), self.settings.log_bytes, log_keep);
            if let Err(halt) = self.release_pinned_log().await {
                return halt;
            }
            let Some((shard, class)) = chosen else {
                if let Err(halt) = self.purge_meta().await {
                    return halt;
                }
                clock.sleep(POLL_EVERY).await;
                continue;
            };
            match self.flush(shard, class).await {
                Ok(()) => {
                    self.since.remove(&shard);
                    self.postponed.remove(&shard);
                    self.looks.again(shard.into());
                }
                Err(JobError::Halt(halt)) => return halt,
                Err(JobError::Full(why)) => {
                    if self.postponed.insert(shard, clock.now() + 2 * FULL_WAIT).is_none() {
                        tracing::warn!(%shard, why, "no space for a flush: it is tried again");
                    }
                }
                Err(JobError::Damaged(why)) => {
                    self.node.report_damage(shard, &why);
                    clock.sleep(POLL_EVERY).await;
                }
            }
        }
    }

    /// Returns the state of all shards in service.
    async fn measure(&mut self) -> Vec<ShardLoad> {
        let groups: Vec<_> = {
            let damages = self.node.damages.lock();
            shards(&self.node).into_iter().filter(|(shard, _)| !damages.contains_key(shard)).collect()
        };
        // `apply` holds the machine's lock for as long as it computes, so no async thread may wait for it.
        let job = move || groups.into_iter().map(|(shard, group)| measure_shard(shard, &group)).collect();
        let looked: Vec<_> = meridian_env::run(&*self.node.env.work, Class::Scan, job).await;
        let (mut loads, shards): (Vec<ShardLoad>, Vec<StorageLevels>) = looked.into_iter().unzip();
        self.update_metrics(&shards);
        let now = self.node.env.clock.now();
        if self.node.disk.level() > DiskLevel::Enough {
            self.hurry_until = Some(now + HURRY_FOR);
        }
        for load in &mut loads {
            if load.is_dirty {
                let since = *self.since.entry(load.shard).or_insert(now);
                load.is_due |= now - since >= self.flush_after(load.shard);
                load.is_dirty = !self.is_postponed(load.shard);
            } else {
                self.since.remove(&load.shard);
            }
        }
        loads
    }

    fn is_postponed(&self, shard: ShardId) -> bool {
        self.postponed.get(&shard).is_some_and(|until| self.node.env.clock.now() < *until)
    }

    /// Returns the longest time for which a shard's entries may be in no file.
    fn flush_after(&self, shard: ShardId) -> Duration {
        self.settings.flush_after.min(match self.node.disk.level() {
            DiskLevel::Full | DiskLevel::Exhausted => FLUSH_FULL,
            DiskLevel::Low => FLUSH_LOW,
            _ if Some(self.node.env.clock.now()) < self.hurry_until => FLUSH_LOW,
            _ if self.node.shards.read().get(&shard).is_some_and(Group::has_exhausted_follower) => FLUSH_FOR_FOLLOWER,
            DiskLevel::Enough => Duration::MAX,
        })
    }

    /// Updates the metrics.
    fn update_metrics(&mut self, shards: &[StorageLevels]) {
        let metrics = &self.node.metrics.storage;
        let sum = |of: fn(&StorageLevels) -> u64| shards.iter().map(of).sum();
        metrics.set_levels(&StorageLevels {
            row_bytes: sum(|levels| levels.row_bytes),
            file_bytes: sum(|levels| levels.file_bytes),
            blocks: sum(|levels| levels.blocks),
        });
    }

    async fn flush(&self, shard: ShardId, class: Class) -> Result<(), JobError> {
        let Some(group) = self.node.shards.read().get(&shard).cloned() else { return Ok(()) };
        let start = self.node.env.clock.now();
        if group.flush_on(class).await? {
            self.node.metrics.storage.flushed(self.node.env.clock.now() - start);
            tracing::debug!(%shard, took = ?(self.node.env.clock.now() - start), "flushed");
        }
        // A follower without space never gets to a drop in the log, but the snapshot after it may fit.
        if group.has_exhausted_follower() && self.is_snapshot_better(shard, group.clone()).await {
            group.trim().await?;
        } else {
            group.purge(self.settings.log_keep_bytes).await?;
        }
        Ok(())
    }

    /// True if a shard's files are so small that a follower loses nothing by getting them in place of the log.
    async fn is_snapshot_better(&self, shard: ShardId, group: Group<Shard>) -> bool {
        let (load, levels) =
            meridian_env::run(&*self.node.env.work, Class::Scan, move || measure_shard(shard, &group)).await;
        levels.file_bytes < load.log_bytes.max(self.segment_bytes)
    }

    /// Frees the oldest part of a log that is over its limit. The group whose entries pin that part is flushed and
    /// purges them. Far over the limit, it keeps none for slow followers, which get a snapshot instead.
    async fn release_pinned_log(&mut self) -> Result<(), Halt> {
        let Some(pinned) = self.groups.log_pinned() else { return Ok(()) };
        let shard = self.node.shards.read().get(&ShardId(pinned.0)).cloned();
        let outcome = match shard {
            _ if self.is_postponed(ShardId(pinned.0)) => return Ok(()),
            Some(group) => self.release(&group).await,
            None if pinned == GroupId::META => self.release(&self.node.meta).await,
            None => return Ok(()),
        };
        match outcome {
            Err(JobError::Halt(halt)) => Err(halt),
            Err(JobError::Damaged(why)) if pinned != GroupId::META => {
                self.node.report_damage(ShardId(pinned.0), &why);
                Ok(())
            }
            Err(error) => {
                if self.postponed.insert(ShardId(pinned.0), self.node.env.clock.now() + 2 * FULL_WAIT).is_none() {
                    tracing::warn!(group = %pinned, %error, "the log stays over its budget for now");
                }
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    async fn release<M: Machine>(&self, group: &Group<M>) -> Result<(), JobError> {
        if self.groups.log_bytes() > self.settings.log_bytes.saturating_add(OVER_BUDGET_SEGMENTS * self.segment_bytes) {
            return flush_and_purge(group, 0).await;
        }
        if group.is_log_pinned() {
            return Ok(());
        }
        group.flush().await?;
        Ok(group.trim().await?)
    }

    /// Flushes the catalogue and purges its log when that has grown. The catalogue changes rarely.
    async fn purge_meta(&self) -> Result<(), Halt> {
        let meta = &self.node.meta;
        if meta.log_bytes() <= 2 * self.settings.log_keep_bytes {
            return Ok(());
        }
        match flush_and_purge(meta, self.settings.log_keep_bytes).await {
            Err(JobError::Halt(halt)) => Err(halt),
            Err(error) => {
                tracing::warn!(%error, "the catalogue was not written to its file");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }
}

fn measure_shard(shard: ShardId, group: &Group<Shard>) -> (ShardLoad, StorageLevels) {
    let machine = group.machine().read();
    let (stats, is_dirty) = (machine.engine().stats(), machine.is_dirty());
    let is_due = machine.engine().has_obsolete_blocks();
    drop(machine);
    let levels = StorageLevels { row_bytes: stats.row_bytes, file_bytes: stats.file_bytes, blocks: stats.blocks };
    let log_bytes = if group.is_log_pinned() { 0 } else { group.log_bytes() };
    (ShardLoad { shard, row_bytes: stats.row_bytes, log_bytes, is_dirty, is_due }, levels)
}

async fn flush_and_purge<M: Machine>(group: &Group<M>, keep: u64) -> Result<(), JobError> {
    group.flush().await?;
    group.purge(keep).await?;
    Ok(())
}

/// Updates the memory use that proposals check. Runs on its own, so that it goes on during a long flush or while scans
/// occupy the threads for reads.
async fn track_memory(node: Node) -> Halt {
    loop {
        let groups = shards(&node);
        let log_bytes = groups.iter().map(|(_, group)| group.log_bytes()).sum();
        let at_once =
            groups.iter().map(|(_, group)| Some(group.machine().try_read()?.engine().stats().row_bytes)).sum();
        let rows: u64 = match at_once {
            Some(rows) => rows,
            // A shard is applying entries, which no async thread may wait for.
            None => {
                let sum =
                    move || groups.iter().map(|(_, group)| group.machine().read().engine().stats().row_bytes).sum();
                meridian_env::run(&*node.env.work, Class::Apply, sum).await
            }
        };
        node.pressure.row_bytes.store(rows, Ordering::Relaxed);
        node.disk.set_unflushed_bytes(rows.min(log_bytes));
        node.env.clock.sleep(POLL_EVERY).await;
    }
}

/// Merges blocks for as long as the node lives.
async fn run_upkeep(node: Node) -> Halt {
    let mut looks = Looks::default();
    loop {
        let is_due = looks.is_due(&node.meta, node.env.clock.now());
        let mut worked = match if is_due { node.meta.upkeep(u64::MAX).await } else { Ok(false) } {
            Ok(worked) => worked,
            Err(JobError::Halt(halt)) => return halt,
            // A node without its catalogue is of no use, and the catalogue's replica is not replaced by another one.
            Err(JobError::Damaged(why)) => return Halt::new(format!("the catalogue on this node: {why}")),
            Err(JobError::Full(why)) => {
                tracing::debug!(why, "the registry is made anew later");
                node.env.clock.sleep(FULL_WAIT).await;
                false
            }
        };
        for (shard, group) in shards(&node) {
            if let Some(why) = group.take_suspicion() {
                node.report_damage(shard, &why);
                continue;
            }
            if !looks.is_due(&group, node.env.clock.now()) {
                continue;
            }
            match group.upkeep(node.disk.merge_room()).await {
                Ok(true) => {
                    worked = true;
                    looks.again(shard.into());
                    node.metrics.storage.compacted();
                }
                Ok(false) => {}
                Err(JobError::Halt(halt)) => return halt,
                Err(JobError::Full(why)) => {
                    tracing::warn!(%shard, why, "no space to rewrite blocks: it is tried again");
                    node.env.clock.sleep(FULL_WAIT).await;
                }
                Err(JobError::Damaged(why)) => node.report_damage(shard, &why),
            }
        }
        if !worked {
            node.env.clock.sleep(UPKEEP_EVERY).await;
        }
    }
}

/// Computes the hashes that checksum entries ask for.
async fn checksums(node: Node) -> Halt {
    loop {
        for (shard, group) in shards(&node) {
            if group.machine().try_read().is_some_and(|machine| !machine.is_hash_due()) {
                continue;
            }
            match meridian_env::run(&*node.env.work, Class::Scan, move || hash(&group)).await {
                Ok(()) => {}
                Err(JobError::Halt(halt)) => return halt,
                Err(error) => node.report_damage(shard, &error.to_string()),
            }
        }
        node.env.clock.sleep(UPKEEP_EVERY).await;
    }
}

fn hash(group: &Group<Shard>) -> Result<(), JobError> {
    if !group.machine().read().is_hash_due() {
        return Ok(());
    }
    let Some((index, content)) = group.machine().write().take_to_hash() else { return Ok(()) };
    let hash = content.hash().map_err(crate::shard::failed)?;
    group.machine().write().hashed(index, hash);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(shard: u32, row_bytes: u64, log_bytes: u64, is_due: bool) -> ShardLoad {
        ShardLoad { shard: ShardId(shard), row_bytes, log_bytes, is_dirty: row_bytes > 0 || is_due, is_due }
    }

    #[test]
    fn memory_comes_first_then_the_log_then_age() {
        let loads = [load(1, 10, 500, false), load(2, 30, 90, false), load(3, 5, 5, true)];
        let waited = Some((ShardId(3), Class::EarlyFlush));
        assert_eq!(
            choose(&loads, 80, 0, 1_000, 10),
            Some((ShardId(2), Class::EarlyFlush)),
            "the largest, over half of the memory"
        );
        for (memory_max, log_used) in [(64, 0), (80, 800)] {
            assert_eq!(choose(&loads, memory_max, log_used, 1_000, 10), Some((ShardId(2), Class::Flush)), "in a hurry");
        }
        assert_eq!(
            choose(&loads, 1_000, 800, 1_000, 10),
            Some((ShardId(1), Class::Flush)),
            "the one that pins most of the log"
        );
        assert_eq!(choose(&loads, 1_000, 800, 1_000, 400), waited, "a kept tail pins nothing");
        assert_eq!(choose(&loads, 1_000, 0, 1_000, 10), waited, "the one that has waited");
        assert_eq!(choose(&loads[..2], 1_000, 0, 1_000, 10), None);
    }

    #[test]
    fn writes_are_refused_before_memory_is_full() {
        let pressure = MemoryPressure::new(800);
        assert!(pressure.check_write().is_ok());
        pressure.row_bytes.store(701, Ordering::Relaxed);
        let refused = pressure.check_write().expect_err("over seven eighths");
        assert_eq!(refused.code, Code::Overloaded);
        assert!(refused.message.contains("memory_bytes = 800"), "{}", refused.message);
    }
}
