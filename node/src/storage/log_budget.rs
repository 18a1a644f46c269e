//! Flushes and purges the groups whose entries keep the log over its budget.

use std::collections::BTreeMap;

use meridian_env::Halt;
use meridian_raft::{Group, JobError, Machine};
use meridian_types::{GroupId, ShardId};

use super::poll_backoff::PollBackoff;
use super::{FULL_WAIT, POLL_EVERY};
use crate::config::StorageSettings;
use crate::meta::MetaReplica;
use crate::replicas::Replicas;

/// Segments by which the log may exceed its budget for the sake of slow followers.
const OVER_BUDGET_SEGMENTS: u64 = 2;

pub(super) async fn run(replicas: &Replicas, settings: &StorageSettings, segment_bytes: u64) -> Halt {
    let clock = &*replicas.env.clock;
    let hard_limit = settings.log_bytes.saturating_add(OVER_BUDGET_SEGMENTS * segment_bytes);
    let mut backoff = PollBackoff::default();
    let mut postponed = BTreeMap::new();
    loop {
        replicas.process.ticker.tick_or_rest(POLL_EVERY).await;
        if backoff.is_due(&replicas.meta.group, clock.now())
            && let Err(halt) = purge_meta(&replicas.meta, settings.log_keep_bytes).await
        {
            return halt;
        }
        let pinned = replicas.process.raft.log_pinned().filter(|group| postponed.get(group) <= Some(&clock.now()));
        let Some(pinned) = pinned else { continue };
        let is_far_over = replicas.process.raft.log_bytes() > hard_limit;
        let shard = replicas.get(ShardId(pinned.0));
        let outcome = match shard {
            Some(group) => release(&group, is_far_over).await,
            None if pinned == GroupId::META => release(&replicas.meta.group, is_far_over).await,
            None => continue,
        };
        match outcome {
            Ok(()) => drop(postponed.remove(&pinned)),
            Err(JobError::Halt(halt)) => return halt,
            Err(JobError::Damaged(why)) if pinned != GroupId::META => replicas.report_damage(ShardId(pinned.0), &why),
            Err(error) => {
                if postponed.insert(pinned, clock.now() + 2 * FULL_WAIT).is_none() {
                    tracing::warn!(group = %pinned, %error, "the log stays over its budget for now");
                }
            }
        }
    }
}

/// Frees the entries of the group that pins the oldest part of the log. Far over the limit, it keeps none for slow
/// followers, which get a snapshot instead.
async fn release<M: Machine>(group: &Group<M>, is_far_over: bool) -> Result<(), JobError> {
    if is_far_over {
        return flush_and_purge(group, 0).await;
    }
    if group.is_log_pinned() {
        return Ok(());
    }
    group.flush().await?;
    Ok(group.trim().await?)
}

/// Flushes the catalogue and purges its log when that has grown. The catalogue changes rarely.
async fn purge_meta(meta: &MetaReplica, keep: u64) -> Result<(), Halt> {
    let meta = &meta.group;
    if meta.log_bytes() <= 2 * keep {
        return Ok(());
    }
    match flush_and_purge(meta, keep).await {
        Err(JobError::Halt(halt)) => Err(halt),
        Err(error) => {
            tracing::warn!(%error, "the catalogue was not written to its file");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

async fn flush_and_purge<M: Machine>(group: &Group<M>, keep: u64) -> Result<(), JobError> {
    group.flush().await?;
    group.purge(keep).await?;
    Ok(())
}
