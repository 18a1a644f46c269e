//! Deletes the objects that are dead, once no replica can need them again. No clock decides that: a replica that is
//! down only delays it. A grace period comes on top, for copies of the cluster, which no replica knows of.

mod plan; // the files that go, and those that wait

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use meridian_engine::{ColdCommand, Garbage, ObjectId};
use meridian_env::{Env, deadline};
use meridian_proto::v1;
use meridian_types::{Failure, Incarnation, Mutant, NodeId, ReplicaId, ShardId};

use self::plan::SweepPlan;
use super::keys::FileKind;
use super::leader::LedShard;
use super::schedule::BACKOFF;
use super::store::{ColdStore, ListedFile};
use super::{ColdTier, history};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Deletes of one shard at a time.
const DELETES_MAX: usize = 8;
/// Each node sweeps removed shards, so they spread out over this time for each node of the cluster.
const SPREAD: Duration = Duration::from_secs(10);

/// Longest time between two sweeps while dead objects wait.
const WAITING_MAX: Duration = Duration::from_hours(1);

/// Sweeps a shard whenever objects have died, and now and then without that.
pub(super) async fn run(shard: &LedShard) -> Infallible {
    let env = &shard.cold.env;
    // Only a listing shows the orphans whose grace period has begun under another leader.
    let is_unknown = shard.cold.settings.grace.is_some_and(|grace| !grace.is_zero());
    let mut next_listing =
        env.clock.now() + if is_unknown { Duration::ZERO } else { listing_pause(&shard.cold, false) };
    let mut swept_generation = 0;
    let mut failures = 0;
    loop {
        env.clock.sleep(LOOK_EVERY).await;
        let status = shard.group.machine().try_read().map(|machine| machine.engine().tier_status());
        let has_news = status.is_some_and(|status| status.has_garbage && status.generation > swept_generation);
        if !has_news && env.clock.now() < next_listing {
            continue;
        }
        // Later generations must wait for the next sweep, or there might always be a query on an older one.
        let garbage = shard.look(|machine| machine.engine().garbage()).await;
        let swept = async {
            while !try_sweep(shard, &garbage).await?.is_empty() {
                env.clock.sleep(LOOK_EVERY).await;
            }
            Ok::<_, Failure>(shard.look(|machine| machine.engine().tier_status().has_garbage).await)
        };
        match swept.await {
            Ok(is_waiting) => {
                next_listing = env.clock.now() + listing_pause(&shard.cold, is_waiting);
                (swept_generation, failures) = (garbage.generation(), 0);
            }
            Err(failure) => {
                tracing::warn!(shard = %shard.id, %failure, "dead objects are deleted later");
                env.clock.sleep(BACKOFF.pause(&env.rng, failures)).await;
                failures += 1;
            }
        }
    }
}

/// Deletes the garbage, unless replicas may still need it. Returns their nodes.
pub(super) async fn try_sweep(shard: &LedShard, garbage: &Garbage) -> Result<BTreeSet<NodeId>, Failure> {
    if Mutant::SweepOrphansAtOnce.is_planted() {
        let mut orphans = files_of(shard, garbage).await?;
        orphans.retain(|file| garbage.retired().iter().all(|retired| retired.id != file.id));
        carry_out(&shard.store, shard.id, plan_for(shard, garbage, orphans, false)).await?;
    }
    let replicas = replicas_of(shard);
    let generation = garbage.generation();
    let states = states_of(shard, &replicas).await;
    let behind = nodes_where(&states, |cold| cold.oldest_generation < generation);
    let tolerated = if Mutant::SweepByMajority.is_planted() { (replicas.len() - 1) / 2 } else { 0 };
    if behind.len() > tolerated {
        return Ok(behind);
    }
    // Another leader may have added a replica, and filled it from an older state.
    shard.confirm_leading().await?;
    let added = replicas_of(shard).into_iter().filter(|(replica, _)| !replicas.contains_key(replica));
    let added: BTreeSet<NodeId> = added.map(|(_, node)| node).collect();
    if !added.is_empty() {
        return Ok(added);
    }
    let may_be_copied = nodes_where(&states, |cold| !cold.is_restarted).is_empty();
    let plan = plan_for(shard, garbage, files_of(shard, garbage).await?, may_be_copied);
    // Objects that wait stay in the ledger.
    let waiting = garbage.retired().iter().filter(|retired| plan.waiting.contains(&retired.id));
    let swept = waiting.map(|retired| retired.generation.saturating_sub(1)).fold(generation, u64::min);
    if plan.changes_files() {
        shard.claim_store(&[]).await?;
        carry_out(&shard.store, shard.id, plan).await?;
    }
    let has_garbage = shard.look(|machine| machine.engine().tier_status().has_garbage).await;
    if has_garbage && (swept == generation || garbage.retired().iter().any(|retired| retired.generation <= swept)) {
        shard.propose(&ColdCommand::Swept(swept)).await?;
    }
    Ok(BTreeSet::new())
}

/// Returns all replicas that the group or the catalogue knows. A recovery may start from any of them.
pub(super) fn replicas_of(shard: &LedShard) -> BTreeMap<ReplicaId, NodeId> {
    let members = shard.group.members();
    let catalogue = shard.cold.meta.catalogue();
    let listed = catalogue.shards().get(&shard.id).into_iter().flat_map(|one| &one.replicas);
    let readers = catalogue.readers(shard.id).iter().map(|reader| (reader.id, reader.node));
    let listed = listed.map(|replica| (replica.id, replica.node)).chain(readers);
    members.voters.into_iter().chain(members.learners).chain(listed).collect()
}

/// Returns the state of each replica with its node; `None` if that does not answer.
pub(super) async fn states_of(
    shard: &LedShard,
    replicas: &BTreeMap<ReplicaId, NodeId>,
) -> Vec<(NodeId, Option<v1::ColdReplica>)> {
    let states = join_all(replicas.iter().map(|(replica, node)| shard.state_of(*replica, *node))).await;
    replicas.values().zip(states).map(|(node, state)| (*node, state.map(|one| one.cold.unwrap_or_default()))).collect()
}

/// Returns the nodes whose replicas are meant, or do not answer.
pub(super) fn nodes_where(
    states: &[(NodeId, Option<v1::ColdReplica>)],
    is_meant: impl Fn(v1::ColdReplica) -> bool,
) -> BTreeSet<NodeId> {
    states.iter().filter(|(_, state)| state.is_none_or(&is_meant)).map(|(node, _)| *node).collect()
}

/// Lists the folder of this incarnation, and those of the retired objects.
async fn files_of(shard: &LedShard, garbage: &Garbage) -> Result<Vec<ListedFile>, Failure> {
    // In a folder that is not mounted, or in an older copy, objects would seem to be deleted already.
    history::check(&shard.cold.meta, &shard.store, shard.marker).await?;
    let folders = garbage.retired().iter().map(|retired| retired.id.incarnation);
    let mut files = Vec::new();
    for incarnation in BTreeSet::from_iter(folders.chain([shard.group.spec().incarnation])) {
        files.append(&mut shard.store.list(shard.id, incarnation).await?);
    }
    Ok(files)
}

/// Plans to delete the retired objects, and the files of this incarnation that belong to no object, and to no open or
/// later job. If all replicas have just restarted, an operator may have copied their directories in between.
fn plan_for(shard: &LedShard, garbage: &Garbage, mut files: Vec<ListedFile>, may_be_copied: bool) -> SweepPlan {
    let cold = &shard.cold;
    let incarnation = shard.group.spec().incarnation;
    let retired = BTreeMap::from_iter(garbage.retired().iter().map(|retired| (retired.id, retired.database)));
    let has_ended = |id: ObjectId| id.incarnation == incarnation && garbage.has_ended(id.job);
    files.retain(|file| has_ended(file.id) || retired.contains_key(&file.id) || garbage.is_live(file.id));
    let catalogue = cold.meta.catalogue();
    let grace = cold.settings.grace;
    // A drop has a grace period of its own, and without that frees its space at once.
    let is_held = |id: ObjectId| {
        let is_kept = |database: &Option<_>| database.is_none_or(|id| catalogue.databases().contains_key(&id));
        grace.is_none() && may_be_copied && retired.get(&id).is_some_and(is_kept)
    };
    SweepPlan::of(files, |id| garbage.is_live(id), is_held, grace.unwrap_or_default(), cold.process.clock.steady())
}

async fn carry_out(store: &ColdStore, shard: ShardId, plan: SweepPlan) -> Result<(), Failure> {
    let notes =
        stream::iter(plan.notes).map(|(folder, name)| async move { store.write_note(shard, folder, &name).await });
    notes.buffer_unordered(DELETES_MAX).try_collect::<()>().await?;
    let deletes =
        stream::iter(plan.deletes).map(|(folder, name)| async move { store.delete(shard, folder, &name).await });
    deletes.buffer_unordered(DELETES_MAX).try_collect().await
}

/// Returns the objects of earlier incarnations that this one does not know. A recovery may have lost their commits.
pub(super) async fn unlisted(shard: &LedShard, garbage: &Garbage) -> Result<Vec<String>, Failure> {
    let retired: BTreeSet<ObjectId> = garbage.retired().iter().map(|retired| retired.id).collect();
    let mut unlisted = Vec::new();
    for incarnation in (1..shard.group.spec().incarnation.0).map(Incarnation) {
        let listed = shard.store.list(shard.id, incarnation).await?.into_iter();
        let listed = listed.filter(|file| file.kind == FileKind::Object).map(|file| file.id);
        let unknown = listed.filter(|id| !garbage.is_live(*id) && !retired.contains(id));
        unlisted.extend(unknown.map(|id| shard.store.locate(shard.id, id)));
    }
    Ok(unlisted)
}

/// Deletes the objects of shards that the catalogue has removed, after each removal and now and then. Every node does
/// so in its own stores, since no single one need reach all.
pub(super) async fn run_for_removed_shards(cold: &ColdTier) -> Infallible {
    let env = &cold.env;
    let mut catalogue = cold.meta.watch_catalogue();
    let mut known = cold.meta.catalogue().dropped_shards().len();
    loop {
        let removal = async { catalogue.wait_for(|now| now.dropped_shards().len() != known).await.is_ok() };
        _ = deadline(&*env.clock, env.clock.now() + listing_pause(cold, false), removal).await;
        env.clock.sleep(about(env, SPREAD * cold.meta.catalogue().nodes().len() as u32)).await;
        known = cold.meta.catalogue().dropped_shards().len();
        for attempt in 0.. {
            let Err(failure) = sweep_removed_shards(cold).await else { break };
            tracing::warn!(%failure, "the objects of removed shards are deleted later");
            env.clock.sleep(BACKOFF.pause(&env.rng, attempt)).await;
        }
    }
}

/// Deletes the objects of all removed shards. Their ids are never used again.
pub(super) async fn sweep_removed_shards(cold: &ColdTier) -> Result<(), Failure> {
    let catalogue = cold.meta.catalogue();
    for (name, marker) in catalogue.cold_markers().iter().filter(|_| !catalogue.dropped_shards().is_empty()) {
        let Some(store) = cold.stores.get(name) else { continue };
        history::check(&cold.meta, store, *marker).await?;
        for shard in store.shards().await? {
            let Some(last) = catalogue.dropped_shards().get(&shard) else { continue };
            for incarnation in (1..=last.0).map(Incarnation) {
                let listed = store.list(shard, incarnation).await?;
                let grace = cold.settings.grace.unwrap_or_default();
                let now = cold.process.clock.steady();
                carry_out(store, shard, SweepPlan::of(listed, |_| false, |_| false, grace, now)).await?;
            }
            store.remove_folders(shard, *last).await;
        }
    }
    Ok(())
}

/// Returns the time until the next listing. It is shorter while objects may reach the end of their wait.
fn listing_pause(cold: &ColdTier, is_waiting: bool) -> Duration {
    let settings = &cold.settings;
    let wait = settings.grace.filter(|grace| !grace.is_zero()).or(is_waiting.then_some(WAITING_MAX));
    about(&cold.env, wait.map_or(settings.list_every, |wait| wait.min(WAITING_MAX).min(settings.list_every)))
}

/// Returns a random time between half of `span` and all of it.
fn about(env: &Env, span: Duration) -> Duration {
    span.mul_f64(env.rng.u64() as f64 / u64::MAX as f64 / 2.0 + 0.5)
}
