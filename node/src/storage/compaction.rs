//! Merges the files of several shards side by side, one merge of each in turn.
//!
//! A merge reserves as much of the disk's room as it could write: the size of its shard, or all the room if that is
//! less. So merges never exceed the room together, and a large one is not starved by small ones.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;

use meridian_env::{Class, Halt, Instant, TaskSet};
use meridian_raft::{Group, JobError};
use meridian_shard::Shard;
use meridian_types::ShardId;
use parking_lot::Mutex;

use super::poll_backoff::PollBackoff;
use super::{FULL_WAIT, UPKEEP_EVERY, next_ended, stats};
use crate::meta::MetaReplica;
use crate::replicas::Replicas;

/// The compactions that are under way.
#[derive(Debug, Default)]
pub(super) struct RunningCompactions(Mutex<BTreeMap<ShardId, RunningCompaction>>);

#[derive(Debug)]
struct RunningCompaction {
    began: Instant,
    room_bytes: u64,
}

impl RunningCompactions {
    /// True if a compaction of the shard is under way that had begun by that time.
    pub(super) fn has_run_since(&self, shard: ShardId, time: Instant) -> bool {
        self.0.lock().get(&shard).is_some_and(|running| running.began <= time)
    }

    /// Returns the room for a merge in a shard of this size, or `None` if it must wait for another one to end.
    fn room_for(&self, shard_bytes: u64, room_bytes: u64) -> Option<u64> {
        let reserved: u64 = self.0.lock().values().map(|running| running.room_bytes).sum();
        let wanted = shard_bytes.min(room_bytes);
        (reserved <= room_bytes - wanted).then_some(wanted)
    }
}

struct Compactor<'a> {
    replicas: &'a Replicas,
    running: &'a RunningCompactions,
    tasks: TaskSet<(ShardId, Result<bool, JobError>)>,
    backoff: PollBackoff,
    /// True if a merge has ended in this pass, after which there may be more to do.
    has_worked: bool,
}

pub(super) async fn run(replicas: &Replicas, running: &RunningCompactions) -> Result<Infallible, Halt> {
    let clock = &*replicas.env.clock;
    let tasks = TaskSet::new(&replicas.env);
    let mut compactor = Compactor { replicas, running, tasks, backoff: PollBackoff::default(), has_worked: false };
    loop {
        compactor.has_worked =
            compactor.backoff.is_due(&replicas.meta.group, clock.now()) && compact_catalogue(&replicas.meta).await?;
        for (shard, group) in replicas.all() {
            if let Some(why) = group.take_suspicion() {
                replicas.report_damage(shard, &why);
            } else if !running.has_run_since(shard, clock.now()) && compactor.backoff.is_due(&group, clock.now()) {
                compactor.start(shard, group).await?;
            }
        }
        let mut next_pass = pin!(replicas.process.ticker.tick_or_rest(UPKEEP_EVERY));
        while !compactor.has_worked {
            tokio::select! {
                biased;
                (shard, outcome) = next_ended(&mut compactor.tasks) => compactor.record(shard, outcome).await?,
                () = &mut next_pass => break,
            }
        }
    }
}

impl Compactor<'_> {
    /// Starts the next merge of a shard once it has room. Returns when a thread is free for another one, because a
    /// merge that waited for a thread would keep its shard from flushing.
    async fn start(&mut self, shard: ShardId, group: Group<Shard>) -> Result<(), Halt> {
        let room_bytes = loop {
            // The merge may follow a flush of all that is in memory now.
            let stats = stats(&self.replicas.process, &group).await;
            match self.running.room_for(stats.file_bytes + stats.bytes, self.replicas.process.disk.merge_room()) {
                Some(room_bytes) => break room_bytes,
                None => self.finish_one().await?,
            }
        };
        self.running.0.lock().insert(shard, RunningCompaction { began: self.replicas.env.clock.now(), room_bytes });
        self.tasks.spawn(async move { (shard, group.upkeep(room_bytes).await) });
        if self.tasks.len() >= self.replicas.env.work.width(Class::Compact) {
            self.finish_one().await?;
        }
        Ok(())
    }

    async fn finish_one(&mut self) -> Result<(), Halt> {
        let (shard, outcome) = next_ended(&mut self.tasks).await;
        self.record(shard, outcome).await
    }

    async fn record(&mut self, shard: ShardId, outcome: Result<bool, JobError>) -> Result<(), Halt> {
        self.running.0.lock().remove(&shard);
        match outcome {
            Ok(true) => {
                self.has_worked = true;
                self.backoff.again(shard.into());
                self.replicas.process.metrics.storage.compacted();
                tracing::debug!(%shard, "compacted");
            }
            Ok(false) => {}
            Err(JobError::Halt(halt)) => return Err(halt),
            Err(JobError::Full(why)) => {
                tracing::warn!(%shard, why, "no space to rewrite blocks: it is tried again");
                self.replicas.env.clock.sleep(FULL_WAIT).await;
            }
            Err(JobError::Damaged(why)) => self.replicas.report_damage(shard, &why),
        }
        Ok(())
    }
}

/// Returns true if there was something to do.
async fn compact_catalogue(meta: &MetaReplica) -> Result<bool, Halt> {
    match meta.group.upkeep(u64::MAX).await {
        Ok(worked) => Ok(worked),
        Err(JobError::Halt(halt)) => Err(halt),
        // A node without its catalogue is of no use, and the catalogue's replica is not replaced by another one.
        Err(JobError::Damaged(why)) => Err(Halt::new(format!("the catalogue on this node: {why}"))),
        Err(JobError::Full(why)) => {
            tracing::debug!(why, "the registry is made anew later");
            meta.env.clock.sleep(FULL_WAIT).await;
            Ok(false)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merges_share_the_room() {
        let running = RunningCompactions::default();
        assert_eq!(running.room_for(500, 100), Some(100), "a large shard gets all");
        assert_eq!(running.room_for(500, 0), Some(0), "deletes go on while the disk is full");
        let began = meridian_env::real::clock().now();
        running.0.lock().insert(ShardId(1), RunningCompaction { began, room_bytes: 60 });
        assert_eq!([40, 41, 500].map(|bytes| running.room_for(bytes, 100)), [Some(40), None, None]);
        assert_eq!(running.room_for(1, 50), None, "the room has shrunk");
    }
}
