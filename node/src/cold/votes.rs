//! Has the voters of a shard hash the rows of each job. The leader commits only rows that a majority has, because its
//! objects become the only copy.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meridian_client::health::list;
use meridian_engine::{ColdJob, FileError};
use meridian_env::{Backoff, Class, Env, TaskSet};
use meridian_proto::v1;
use meridian_raft::Group;
use meridian_shard::Shard;
use meridian_types::{Code, Failure, NodeId, ReplicaId, ShardId};

use super::ColdTier;
use super::jobs::TURN_MAX;
use super::leader::LedShard;
use crate::storage::POLL_EVERY;

const BACKOFF: Backoff = Backoff::from_millis(20, 1_000);
/// The leader waits this long for a majority, and this many times as long as it has taken itself.
const WAIT_MIN: Duration = Duration::from_secs(20);
const WAIT_FACTOR: u32 = 10;

/// Hashes the jobs that other replicas run, for as long as it is polled.
pub(super) async fn run(cold: &ColdTier) -> Infallible {
    let mut hashing = TaskSet::new(&cold.env);
    loop {
        for (shard, group) in cold.replicas.all() {
            let untaken = group.machine().try_read().and_then(|machine| {
                machine.untaken_cold_job().map(|job| (job, machine.engine().open_cold_job() == Some(job)))
            });
            // A leader takes the rows of its open job itself.
            if let Some((job, _)) = untaken.filter(|(_, is_open)| !is_open || !group.is_leader()) {
                hashing.spawn(hash(cold.clone(), shard, group, job));
            }
        }
        cold.process.ticker.tick_or_rest(POLL_EVERY).await;
        while hashing.try_join_next().is_some() {}
    }
}

async fn hash(cold: ColdTier, shard: ShardId, group: Group<Shard>, job: u64) {
    let own = group.clone();
    let rows = meridian_env::run(&*cold.env.work, Class::Control, move || own.machine().write().take_cold_job(job));
    let mut rows = rows.await;
    while let Some(mut left) = rows {
        let cold = cold.clone();
        let group = group.clone();
        let work = Arc::clone(&cold.env.work);
        rows = meridian_env::run(&*work, Class::Cold, move || {
            let is_voter = group.members().voters.contains_key(&group.spec().replica);
            if !is_voter || group.machine().read().engine().open_cold_job() != Some(job) {
                return None;
            }
            match hash_turn(&cold.env, &mut left) {
                Ok(None) => return Some(left),
                Ok(Some(hash)) => group.machine().write().vote_on_cold_job(job, hash),
                Err(error) => drop(cold.replicas.files_failed(shard, error, |engine| left.has_only_files_of(engine))),
            }
            None
        })
        .await;
    }
}

fn hash_turn(env: &Env, rows: &mut ColdJob) -> Result<Option<u64>, FileError> {
    let end = env.clock.now() + TURN_MAX;
    for _ in 0..env.work.steps_max() {
        match rows.hash_step()? {
            None if env.clock.now() < end => {}
            hash => return Ok(hash),
        }
    }
    Ok(None)
}

/// Waits until a majority of the voters has the leader's `hash`, for which the leader `took` so long.
pub(super) async fn await_majority(shard: &LedShard, job: u64, hash: u64, took: Duration) -> Result<(), Failure> {
    let env = &shard.cold.env;
    let until = env.clock.now() + WAIT_MIN + took * WAIT_FACTOR;
    for attempt in 0.. {
        shard.check_leading()?;
        let mut others = shard.group.members().voters;
        let needed = others.len() / 2 + 1;
        let own = usize::from(others.remove(&shard.group.spec().replica).is_some());
        let votes = shard.first_votes(&others, job, hash, needed - own.min(needed)).await;
        let agreeing = own + votes.iter().filter(|(_, vote)| *vote == Vote::Hash(hash)).count();
        if agreeing >= needed {
            return Ok(());
        }
        let pending = votes.iter().filter(|(_, vote)| *vote == Vote::Pending).count();
        if agreeing + pending < needed || env.clock.now() >= until {
            let differing = votes.iter().filter(|(_, vote)| matches!(vote, Vote::Hash(other) if *other != hash));
            let differing = list(differing.map(|(node, _)| node), "and");
            if differing.is_empty() {
                break;
            }
            tracing::error!(shard = %shard.id, job, differing, "rows stay local, because replicas differ in them");
            let text = format!("{} has other rows on {differing} than on {}", shard.id, shard.cold.process.id);
            return Err(Failure::new(Code::Internal, text));
        }
        env.clock.sleep(BACKOFF.pause(&env.rng, attempt)).await;
    }
    Err(Failure::new(Code::NotReady, format!("no quorum of {} has confirmed the rows of a job", shard.id)))
}

/// The opinion of one voter on a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Vote {
    Hash(u64),
    /// It is behind, is still hashing, or does not answer.
    Pending,
    /// It has restarted from files that already have the job's entry.
    Never,
}

impl Vote {
    fn of(state: Option<&v1::GroupState>, job: u64) -> Self {
        let Some(state) = state else { return Self::Pending };
        match state.cold.filter(|cold| cold.job == job) {
            Some(cold) => cold.job_hash.map_or(Self::Pending, Self::Hash),
            None if state.applied_index < Some(job) => Self::Pending,
            None => Self::Never,
        }
    }
}

impl LedShard {
    /// Asks voters for their opinions, until `enough` of them have the hash. So one that is down delays no job.
    async fn first_votes(
        &self,
        voters: &BTreeMap<ReplicaId, NodeId>,
        job: u64,
        hash: u64,
        enough: usize,
    ) -> Vec<(NodeId, Vote)> {
        let mut asked: FuturesUnordered<_> =
            voters.iter().map(|(replica, node)| async move { (*node, self.state_of(*replica, *node).await) }).collect();
        let mut votes = Vec::new();
        while votes.iter().filter(|(_, vote)| *vote == Vote::Hash(hash)).count() < enough
            && let Some((node, state)) = asked.next().await
        {
            votes.push((node, Vote::of(state.as_ref(), job)));
        }
        votes
    }
}
