//! Flushes the memtables of several shards side by side, and purges the log behind them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use meridian_env::{Class, Halt, Instant, TaskSet};
use meridian_raft::{DiskLevel, Group, JobError};
use meridian_shard::Shard;
use meridian_types::ShardId;

use super::compaction::RunningCompactions;
use super::flush_choice::{FlushLimits, FlushState, ShardLoad, choose};
use super::poll_backoff::PollBackoff;
use super::{FULL_WAIT, POLL_EVERY, next_ended, stats};
use crate::config::StorageSettings;
use crate::metrics::StorageLevels;
use crate::process::Process;
use crate::replicas::Replicas;

/// Longest time until a flush while the disk is full, while its space is low, and while a follower has none. Only a
/// flush frees the space of rows that are dropped, deleted or expired.
const FLUSH_FULL: Duration = Duration::from_secs(1);
const FLUSH_LOW: Duration = Duration::from_secs(10);
const FLUSH_FOR_FOLLOWER: Duration = Duration::from_secs(30);
/// Time for which flushes stay early after a shortage. The first shard may end it, while the others have more to free.
const HURRY_FOR: Duration = Duration::from_secs(60);

struct Flusher<'a> {
    replicas: &'a Replicas,
    settings: &'a StorageSettings,
    compactions: &'a RunningCompactions,
    tasks: TaskSet<(ShardId, Result<(), JobError>)>,
    /// Time at which the task of each shard began.
    running: BTreeMap<ShardId, Instant>,
    /// Time at which each shard was first seen with rows that are in no file.
    since: BTreeMap<ShardId, Instant>,
    /// Time until which a shard whose flush found no space leaves the turn to others, which may free some.
    postponed: BTreeMap<ShardId, Instant>,
    segment_bytes: u64,
    /// Time until which flushes are early, because space was short.
    hurry_until: Option<Instant>,
    backoff: PollBackoff,
}

pub(super) async fn run(
    replicas: &Replicas,
    settings: &StorageSettings,
    segment_bytes: u64,
    compactions: &RunningCompactions,
) -> Result<Infallible, Halt> {
    let mut flusher = Flusher {
        replicas,
        settings,
        compactions,
        tasks: TaskSet::new(&replicas.env),
        running: BTreeMap::new(),
        since: BTreeMap::new(),
        postponed: BTreeMap::new(),
        segment_bytes,
        hurry_until: None,
        backoff: PollBackoff::default(),
    };
    loop {
        if flusher.is_look_due() {
            flusher.start_flushes().await;
        }
        tokio::select! {
            biased;
            (shard, outcome) = next_ended(&mut flusher.tasks) => flusher.record(shard, outcome)?,
            () = replicas.process.ticker.tick_or_rest(POLL_EVERY) => {}
        }
    }
}

/// Returns the number of flushes at a time. Several could use up the last disk space before one has freed any.
pub(super) fn width(process: &Process) -> usize {
    if process.disk.level() == DiskLevel::Enough { process.env.work.width(Class::Flush) } else { 1 }
}

impl Flusher<'_> {
    fn is_look_due(&mut self) -> bool {
        let now = self.replicas.env.clock.now();
        // All are asked, so that each is due again only after it has applied something.
        let due = self.replicas.all().iter().filter(|(_, group)| self.backoff.is_due(group, now)).count();
        self.backoff.is_due(&self.replicas.meta.group, now)
            || due > 0
            || self.replicas.process.disk.level() > DiskLevel::Enough
    }

    async fn start_flushes(&mut self) {
        let mut loads = self.measure().await;
        let limits = FlushLimits {
            row_bytes: self.replicas.process.pressure.flush_budget(),
            is_log_short: self.replicas.process.raft.log_bytes() > self.settings.log_bytes / 4 * 3,
            log_keep_bytes: self.settings.log_keep_bytes,
            width: width(&self.replicas.process),
        };
        loop {
            for load in &mut loads {
                load.state = self.state_of(load);
            }
            let Some((shard, class)) = choose(&loads, &limits) else { return };
            self.running.insert(shard, self.replicas.env.clock.now());
            let flushed = flush(self.replicas.clone(), shard, class, limits.log_keep_bytes, self.segment_bytes);
            self.tasks.spawn(async move { (shard, flushed.await) });
        }
    }

    /// Returns the state of all shards in service, as their machines have it. Those that have waited longest are first.
    async fn measure(&mut self) -> Vec<ShardLoad> {
        let groups: Vec<_> = {
            let damages = self.replicas.damages.lock();
            self.replicas.all().into_iter().filter(|(shard, _)| !damages.contains_key(shard)).collect()
        };
        // `apply` holds the machine's lock for as long as it computes, so no async thread may wait for it.
        let job = move || groups.into_iter().map(|(shard, group)| measure_shard(shard, &group)).collect();
        let looked: Vec<_> = meridian_env::run(&*self.replicas.env.work, Class::Control, job).await;
        let (mut loads, shards): (Vec<ShardLoad>, Vec<StorageLevels>) = looked.into_iter().unzip();
        self.update_metrics(&shards);
        let now = self.replicas.env.clock.now();
        if self.replicas.process.disk.level() > DiskLevel::Enough {
            self.hurry_until = Some(now + HURRY_FOR);
        }
        for load in &loads {
            if load.state == FlushState::Clean {
                self.since.remove(&load.shard);
            } else {
                self.since.entry(load.shard).or_insert(now);
            }
        }
        loads.sort_by_key(|load| self.since.get(&load.shard));
        loads
    }

    /// Completes the state of a shard with its flush, its compaction and its age.
    fn state_of(&self, load: &ShardLoad) -> FlushState {
        let now = self.replicas.env.clock.now();
        match (self.running.get(&load.shard), self.since.get(&load.shard)) {
            (Some(began), _) if self.compactions.has_run_since(load.shard, *began) => FlushState::Blocked,
            (Some(_), _) => FlushState::Flushing,
            _ if self.postponed.get(&load.shard).is_some_and(|until| now < *until) => FlushState::Blocked,
            (_, Some(since)) if now - *since >= self.flush_after(load.shard) => FlushState::Due,
            _ => load.state,
        }
    }

    /// Returns the longest time for which a shard's entries may be in no file.
    fn flush_after(&self, shard: ShardId) -> Duration {
        self.settings.flush_after.min(match self.replicas.process.disk.level() {
            DiskLevel::Full | DiskLevel::Exhausted => FLUSH_FULL,
            DiskLevel::Low => FLUSH_LOW,
            _ if Some(self.replicas.env.clock.now()) < self.hurry_until => FLUSH_LOW,
            _ if self.replicas.running.read().get(&shard).is_some_and(Group::has_exhausted_follower) => {
                FLUSH_FOR_FOLLOWER
            }
            DiskLevel::Enough => Duration::MAX,
        })
    }

    /// Updates the metrics.
    fn update_metrics(&mut self, shards: &[StorageLevels]) {
        let metrics = &self.replicas.process.metrics.storage;
        let sum = |of: fn(&StorageLevels) -> u64| shards.iter().map(of).sum();
        metrics.set_levels(&StorageLevels {
            row_bytes: sum(|levels| levels.row_bytes),
            file_bytes: sum(|levels| levels.file_bytes),
            blocks: sum(|levels| levels.blocks),
        });
    }

    /// Takes the outcome of a flush.
    fn record(&mut self, shard: ShardId, outcome: Result<(), JobError>) -> Result<(), Halt> {
        let now = self.replicas.env.clock.now();
        self.running.remove(&shard);
        self.backoff.again(shard.into());
        match outcome {
            Ok(()) => {
                self.since.remove(&shard);
                self.postponed.remove(&shard);
            }
            Err(JobError::Halt(halt)) => return Err(halt),
            Err(JobError::Full(why)) => {
                if self.postponed.insert(shard, now + 2 * FULL_WAIT).is_none() {
                    tracing::warn!(%shard, why, "no space for a flush: it is tried again");
                }
            }
            Err(JobError::Damaged(why)) => {
                self.replicas.report_damage(shard, &why);
                self.postponed.insert(shard, now + POLL_EVERY);
            }
        }
        Ok(())
    }
}

async fn flush(
    replicas: Replicas,
    shard: ShardId,
    class: Class,
    keep_bytes: u64,
    segment_bytes: u64,
) -> Result<(), JobError> {
    let Some(group) = replicas.get(shard) else { return Ok(()) };
    let start = replicas.env.clock.now();
    if group.flush_on(class).await? {
        let took = replicas.env.clock.now() - start;
        replicas.process.metrics.storage.flushed(took);
        tracing::debug!(%shard, ?took, "flushed");
    }
    // A follower without space never gets to a drop in the log, but the snapshot after it may fit. It loses nothing by
    // getting files that are smaller than the log.
    if group.has_exhausted_follower()
        && stats(&replicas.process, &group).await.file_bytes < purgeable_bytes(&group).max(segment_bytes)
    {
        group.trim().await?;
    } else {
        group.purge(keep_bytes).await?;
    }
    Ok(())
}

fn measure_shard(shard: ShardId, group: &Group<Shard>) -> (ShardLoad, StorageLevels) {
    let machine = group.machine().read();
    let stats = machine.engine().stats();
    let state = match machine.is_dirty() {
        false => FlushState::Clean,
        true if machine.engine().has_obsolete_blocks() => FlushState::Due,
        true => FlushState::Dirty,
    };
    drop(machine);
    let levels = StorageLevels { row_bytes: stats.row_bytes, file_bytes: stats.file_bytes, blocks: stats.blocks };
    (ShardLoad { shard, row_bytes: stats.row_bytes, log_bytes: purgeable_bytes(group), state }, levels)
}

fn purgeable_bytes(group: &Group<Shard>) -> u64 {
    if group.is_log_pinned() { 0 } else { group.log_bytes() }
}
