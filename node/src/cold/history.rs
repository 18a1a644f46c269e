//! Keeps a store to one history of one cluster. Before rows leave the disks or objects are deleted, the leader writes a
//! new position into the store, and the voters must find it in theirs. A node that finds a position of another history,
//! or misses one of its own, changes nothing until an operator decides. Why: `docs/internals/design/history.md`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt, stream};
use meridian_engine::{ColdObject, ObjectId};
use meridian_env::{Context, deadline};
use meridian_proto::v1::{self, MarkerAction};
use meridian_types::{Code, Failure, HistoryPosition, Incarnation, Mutant, NodeId, ShardId};

use super::ColdTier;
use super::leader::LedShard;
use super::markers::{CHECKS_MAX, call_for_marker, nodes_of};
use super::store::{ColdStore, Dispute};
use crate::meta::{MetaReplica, history};
use crate::process::Process;

/// Time between two positions in a store that does not change. By them, a snapshot of running machines finds out that
/// its original goes on.
const RENEW_EVERY: Duration = Duration::from_mins(10);
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// Longest wait for the other voters, once a majority has answered.
const STRAGGLERS_MAX: Duration = Duration::from_secs(2);
/// Objects that a voter looks for at a time.
const LOOKS_MAX: usize = 8;

/// Renews the position of a store if this is its first shard, and repeats one to which a voter has objected.
pub(super) async fn run(shard: &LedShard) -> Infallible {
    let clock = &shard.cold.env.clock;
    let mut due = clock.now();
    loop {
        if shard.work.objection.lock().is_some() || clock.now() >= due {
            let catalogue = shard.cold.meta.catalogue();
            let mut users =
                catalogue.shards().keys().filter(|id| catalogue.cold_store_of(**id) == Some(&shard.store.name));
            let is_needed = users.next() == Some(&shard.id) || shard.work.objection.lock().is_some();
            if !is_needed || shard.claim_store(&[]).await.is_ok() {
                due = clock.now() + RENEW_EVERY;
            }
        }
        clock.sleep(RETRY_EVERY).await;
    }
}

impl LedShard {
    /// Fails if a job could not commit, so that no replica reads its rows in vain.
    pub(super) async fn check_store(&self) -> Result<(), Failure> {
        let has_objection = self.work.objection.lock().is_some();
        match has_objection {
            true => self.claim_store(&[]).await,
            false => check(&self.cold.meta, &self.store, self.marker).await.map(drop),
        }
    }

    /// Writes a new position into the store, and has the voters find it and these objects of one job in theirs.
    pub(super) async fn claim_store(&self, objects: &[ColdObject]) -> Result<(), Failure> {
        let earlier = check(&self.cold.meta, &self.store, self.marker).await;
        // The store reports that itself, and its end.
        let earlier = earlier.inspect_err(|_| *self.work.objection.lock() = None)?;
        let voters = self.group.members().voters.into_values().collect();
        let stored = objects.iter().map(|object| v1::StoredObject {
            shard: self.id.0,
            incarnation: object.id.incarnation.0,
            name: object.id.name(),
            bytes: object.bytes,
        });
        let stored = stored.collect();
        let claimed = Box::pin(claim(&self.cold.meta, &self.store, self.marker, &voters, stored, earlier)).await;
        match &claimed {
            Ok(()) => *self.work.objection.lock() = None,
            Err(failure) if failure.code == Code::OtherHistory => {
                // A sweep deletes the objects of a void job, so their lack says nothing about the store.
                if let Some(object) = objects.first() {
                    self.confirm_open(object.id.job).await?;
                }
                *self.work.objection.lock() = Some(failure.message.clone());
            }
            Err(_) => {}
        }
        claimed
    }
}

/// Fails unless the store has its marker, and is of this history as far as that is confirmed. Returns its positions.
pub(super) async fn check(meta: &MetaReplica, store: &ColdStore, marker: u64) -> Result<Vec<HistoryPosition>, Failure> {
    // Files go only after a later one is confirmed, so the store has this step or a later one from now on.
    let confirmed = meta.catalogue().history().confirmed_step(&store.name);
    store.find_marker(marker).await?;
    let mut found = store.positions().await?;
    if last_step(&found) < confirmed {
        // A listing may miss both a file that is added and one that is deleted meanwhile.
        found = store.positions().await?;
    }
    let dispute = match history::check(meta, &found).await {
        Err(failure) if failure.code == Code::OtherHistory => Some(Dispute::OtherHistory),
        checked => checked.map(|()| (last_step(&found) < confirmed).then_some(Dispute::OlderCopy))?,
    };
    store.set_dispute(dispute);
    dispute.map_or(Ok(found), |dispute| Err(Failure::new(Code::OtherHistory, store.describe(dispute))))
}

/// Looks for all that another node has asked for.
pub(super) async fn find(meta: &MetaReplica, store: &ColdStore, request: &v1::UseMarkerRequest) -> Result<(), Failure> {
    let lacks = |what: &str| {
        Failure::new(Code::OtherHistory, format!("{} of {} lacks {what}", store.location(), meta.process.id))
    };
    let found = check(meta, store, request.marker).await?;
    if last_step(&found) < request.step {
        return Err(lacks(&format!("the file of step {}", request.step)));
    }
    // Only a confirmed step replaces the file. Any other may be a claim in another store, which is about to fail.
    let confirmed = meta.catalogue().history().confirmed_step(&store.name);
    if confirmed < request.step && found.iter().all(|position| position.step != request.step) {
        return Err(Failure::new(
            Code::NotReady,
            format!("{} has found only a later step than {}", meta.process.id, request.step),
        ));
    }
    let look = async |object: &v1::StoredObject| {
        let id = ObjectId::parse(Incarnation(object.incarnation), &object.name);
        let id = id.ok_or_else(|| Failure::new(Code::BadRequest, "invalid name of an object"))?;
        let is_there = store.has(ShardId(object.shard), id, object.bytes).await?;
        if is_there { Ok(()) } else { Err(lacks(&format!("the object {id} of {}", ShardId(object.shard)))) }
    };
    let looks = Vec::from_iter(request.objects.iter().map(look));
    stream::iter(looks).buffer_unordered(LOOKS_MAX).try_collect().await
}

/// Makes the store that this node sees the one of this history, because an operator has said so. Deletes no object.
pub(super) async fn adopt(cold: &ColdTier, name: &str) -> Result<(), Failure> {
    let catalogue = cold.meta.catalogue();
    let store = cold.store(name)?;
    tracing::warn!(store = store.location(), "an operator adopts a cold store");
    for position in store.positions().await?.into_iter().filter(|one| !catalogue.history().contains(*one)) {
        store.delete_position(position).await?;
    }
    // This history has not used the store yet, and its first use writes a marker.
    let Some(&marker) = catalogue.cold_markers().get(name) else { return Ok(()) };
    let is_new = !store.has_marker(marker).await?;
    if is_new {
        store.write_marker(marker).await?;
    }
    let users = catalogue.cold().used.iter().filter(|placement| catalogue.cold().store_of(placement) == name);
    let nodes = users.flat_map(|placement| nodes_of(&catalogue, placement)).chain([cold.process.id]).collect();
    let claimed = Box::pin(claim(&cold.meta, store, marker, &nodes, Vec::new(), store.positions().await?)).await;
    if is_new && claimed.is_err() {
        // The folder may be one that is not mounted.
        drop(store.delete_marker(marker).await);
    }
    claimed
}

/// Writes a new position, has the `witnesses` find it, and deletes the `earlier` ones.
async fn claim(
    meta: &MetaReplica,
    store: &ColdStore,
    marker: u64,
    witnesses: &BTreeSet<NodeId>,
    objects: Vec<v1::StoredObject>,
    earlier: Vec<HistoryPosition>,
) -> Result<(), Failure> {
    let position = history::advance(meta).await?;
    let step = position.map_or(0, |position| position.step);
    let request = v1::UseMarkerRequest { store: store.name.clone(), marker, step, objects, ..<_>::default() };
    let Some(position) = position else { return ask_witnesses(&meta.process, witnesses, &request).await };
    store.write_position(position).await?;
    // This node is asked too. It lists after it has written, so of two histories at least one sees the other.
    if let Err(failure) = ask_witnesses(&meta.process, witnesses, &request).await {
        drop(store.delete_position(position).await);
        return Err(failure);
    }
    let confirm = v1::UseMarkerRequest { action: MarkerAction::Confirm.into(), objects: Vec::new(), ..request };
    call_for_marker(&meta.process, &Context::own(meta.env.clock.now() + CHECKS_MAX), None, confirm).await?;
    // One that stays goes with the next.
    for old in earlier.into_iter().filter(|old| old.step < step) {
        drop(store.delete_position(old).await);
    }
    Ok(())
}

/// Succeeds if a majority finds the files, and none reports that its store lacks them. Then nobody could tell which of
/// the two stores the operator will keep.
async fn ask_witnesses(
    process: &Process,
    witnesses: &BTreeSet<NodeId>,
    request: &v1::UseMarkerRequest,
) -> Result<(), Failure> {
    if Mutant::SkipWitnesses.is_planted() {
        return Ok(());
    }
    let clock = &*process.env.clock;
    let context = Context::own(clock.now() + CHECKS_MAX);
    let reachable = process.raft.reachable();
    let awake = witnesses.iter().filter(|id| !reachable.contains(&(**id, false)));
    let mut answers: FuturesUnordered<_> =
        awake.map(|id| call_for_marker(process, &context, Some(*id), request.clone())).collect();
    let mut lacking = witnesses.len() / 2 + 1;
    let mut until = context.deadline;
    let mut last = Failure::new(Code::NotReady, "the others do not answer");
    while let Ok(Some(answer)) = deadline(clock, until, answers.next()).await {
        match answer {
            Ok(()) if lacking == 1 => (lacking, until) = (0, until.min(clock.now() + STRAGGLERS_MAX)),
            Ok(()) => lacking = lacking.saturating_sub(1),
            Err(failure) if failure.code == Code::OtherHistory => {
                let text = format!("the nodes do not all see the cold store of {}: {failure}", process.id);
                return Err(Failure::new(Code::OtherHistory, text));
            }
            Err(failure) => last = failure,
        }
    }
    let code = if last.code == Code::ColdStore { Code::ColdStore } else { Code::NotReady };
    let text = format!("no quorum of the nodes has found what {} has written to the cold store: {last}", process.id);
    if lacking == 0 { Ok(()) } else { Err(Failure::new(code, text)) }
}

fn last_step(positions: &[HistoryPosition]) -> u64 {
    positions.iter().map(|position| position.step).max().unwrap_or(0)
}
