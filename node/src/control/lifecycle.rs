//! Starts the replicas that the catalogue places on this node, asks for a new replica where the files are damaged, and
//! removes one that was replaced or has moved away. Each pass looks at the present state and does what is missing.
//!
//! Invariant: a replica whose files are damaged never serves or votes again, and its id is never given to another one.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_env::{Class, Context, Halt};
use meridian_meta::{Catalogue, MovePhase};
use meridian_raft::{Group, GroupSpec, JobError};
use meridian_shard::{Shard, ShardFiles};
use meridian_types::{Mutant, ReplicaId, ShardId};

use super::Control;
use crate::backup::recovery;
use crate::cold::ColdTier;
use crate::meta::MetaReplica;
use crate::process::Process;
use crate::replicas::damage::{self, Damage};
use crate::replicas::files::{SHARDS, offline_files, remove_files};
use crate::replicas::{Replicas, retired};

/// Longest time for one step of a pass.
const STEP_MAX: Duration = Duration::from_secs(5);

/// Returns the shards of which the catalogue places a replica on this node.
pub(super) fn placed_here(meta: &MetaReplica, catalogue: &Catalogue) -> BTreeSet<ShardId> {
    let replica = |shard| catalogue.replica_on(shard, meta.process.id).or_else(|| planted_replica(meta, shard.id));
    catalogue.shards().values().filter(|shard| replica(shard).is_some()).map(|shard| shard.id).collect()
}

/// Runs one pass over the shards that concern this node. `placed` is a recent result of [`placed_here`]. `stored` are
/// those of which the directory had files when the node started, without those that were removed since.
pub(super) async fn pass(
    control: &Control,
    placed: &BTreeSet<ShardId>,
    stored: &mut BTreeSet<ShardId>,
) -> Result<(), Halt> {
    let catalogue = control.meta.catalogue();
    let mut unplaced = BTreeSet::new();
    stored.extend(control.backups.uploads.take_written(&catalogue));
    // A damaged replica does not run, and may move away before it is replaced.
    let mut here: BTreeSet<ShardId> = control.replicas.damages.lock().keys().chain(&*stored).copied().collect();
    here.extend(control.replicas.running.read().keys());
    for shard in here.union(placed).filter_map(|shard| catalogue.shards().get(shard)) {
        if let Some(pending) = catalogue.recoveries().get(&shard.id) {
            if let Some(replica) = catalogue.replica_on(shard, control.process.id) {
                stored.insert(shard.id);
                Box::pin(recovery::advance(&control.replicas, shard, replica, pending)).await?;
            }
        } else if let Some(replica) =
            catalogue.replica_on(shard, control.process.id).or_else(|| planted_replica(&control.meta, shard.id))
        {
            ensure_replica(&control.cold, shard, replica).await?;
        } else if here.contains(&shard.id) {
            unplaced.insert(shard.id);
        }
    }
    unplaced.extend(here.into_iter().filter(|shard| catalogue.dropped_shards().contains_key(shard)));
    unplaced.retain(|shard| !control.backups.uploads.is_seeding(*shard));
    if !unplaced.is_empty() {
        for shard in retired::remove(&control.replicas, unplaced).await? {
            stored.remove(&shard);
        }
    }
    Ok(())
}

/// With the planted fault, returns a replica that left before this process started, as an old catalogue would.
fn planted_replica(meta: &MetaReplica, shard: ShardId) -> Option<ReplicaId> {
    let catalogue = Mutant::StartTheMovedAgain.is_planted().then(|| meta.catalogue())?;
    let mut done =
        catalogue.moves().filter(|moved| moved.phase == MovePhase::Done && moved.ended < meta.process.started);
    Some(done.find(|moved| moved.shard == shard && moved.is_from(meta.process.id))?.from?.id)
}

/// Makes `replica` the one that runs here, unless its files are damaged.
async fn ensure_replica(cold: &ColdTier, shard: &meridian_meta::Shard, replica: ReplicaId) -> Result<(), Halt> {
    let damage = cold.replicas.damages.lock().get(&shard.id).cloned();
    let running = cold.replicas.running.read().get(&shard.id).map(Group::spec);
    let here = running.map(|spec| spec.replica).or(damage.as_ref().map(|damage| damage.replica));
    if here.is_some_and(|here| here > replica) {
        // Replica ids only rise. So the catalogue is out of date here: it is being rebuilt from its log.
        return Ok(());
    }
    if let Some(old) = here.filter(|old| *old != replica) {
        tracing::info!(
            node = %cold.process.id, shard = %shard.id, %old, new = %replica,
            "a replica gives way to a new one"
        );
        cold.replicas.running.write().remove(&shard.id);
        cold.process.raft.remove(shard.id.into(), shard.incarnation).await?;
        if !remove_files(&cold.process, shard.id).await? {
            return Ok(());
        }
        cold.replicas.damages.lock().remove(&shard.id);
        return start(cold, shard, replica).await;
    }
    match damage {
        Some(damage) => {
            save_damage(&cold.process, shard.id, damage).await?;
            if cold.replicas.running.write().remove(&shard.id).is_some() {
                cold.process.raft.stop(shard.id.into()).await;
            }
            if shard.is_seed(replica) {
                // Damaged files are better than none.
                return Ok(());
            }
            if cold.process.raft.has_whole_log(shard.id.into(), shard.incarnation) {
                // Its votes and entries are whole, so it rebuilds its files from them under its own id. It must, since
                // it may be the only replica that knows of the group.
                if remove_files(&cold.process, shard.id).await? {
                    start(cold, shard, replica).await?;
                }
                return Ok(());
            }
            let context = Context::own(cold.env.clock.now() + STEP_MAX);
            if let Err(failure) = cold.process.client.replace_replica(&context, shard.id, replica).await {
                tracing::warn!(shard = %shard.id, %replica, %failure, "no other replica takes its place yet");
            }
            Ok(())
        }
        None if running.is_none() => start(cold, shard, replica).await,
        None => form_for_silent_node(&cold.replicas, shard).await,
    }
}

/// Forms the shard's group here, if the node of the replica that should form it does not answer: that node may never
/// come back. This is safe while no replica was replaced. Then every replica would form the group with the same
/// members, and a majority of them decides, however many replicas form it.
async fn form_for_silent_node(replicas: &Replicas, shard: &meridian_meta::Shard) -> Result<(), Halt> {
    let catalogue = replicas.meta.catalogue();
    let former = shard.replicas.iter().find(|replica| Some(replica.id) == shard.former);
    let is_silent =
        |former: &&meridian_meta::Replica| replicas.process.raft.reachable().contains(&(former.node, false));
    if former.filter(is_silent).is_none() || !catalogue.has_first_replicas(shard) {
        return Ok(());
    }
    let group = replicas.get(shard.id);
    let voter = group.filter(|group| shard.members().contains_key(&group.spec().replica));
    if let Some(group) = voter.filter(|group| group.members().voters.is_empty()) {
        if !group.initialize(&shard.members()).await? {
            group.form_after_vote(&shard.members()).await?;
        }
        // If this replica has voted already, its members are known a moment later.
        if !group.members().voters.is_empty() {
            tracing::warn!(
                node = %replicas.process.id, shard = %shard.id,
                "the replica that was to form the shard's group does not answer: it was formed here"
            );
        }
    }
    Ok(())
}

/// Records the damage on disk, so that a restart does not bring the replica back. If the disk has no room for the
/// record, the next pass tries again.
async fn save_damage(process: &Process, shard: ShardId, damage: Damage) -> Result<(), Halt> {
    let disk = std::sync::Arc::clone(&process.env.disk);
    let shards = process.dir.join(SHARDS);
    let job = move || match damage::load(&*disk, &shards, shard, damage.replica)? {
        Some(kept) if kept.replica >= damage.replica => Ok(()),
        _ => damage::save(&*disk, &shards, shard, &damage),
    };
    match meridian_env::run(&*process.env.work, Class::Serial, job).await {
        Err(JobError::Halt(halt)) => Err(halt),
        Err(error) => {
            tracing::warn!(%shard, %error, "that a replica is damaged is remembered later");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

/// Opens a replica's files and runs it. One that rebuilds its files counts as damaged until then, so that the node's
/// status always names it.
async fn start(cold: &ColdTier, shard: &meridian_meta::Shard, replica: ReplicaId) -> Result<(), Halt> {
    let _files = cold.replicas.stopped_files.lock().await;
    let catalogue = cold.meta.catalogue();
    let count =
        catalogue.shards().values().filter(|shard| catalogue.replica_on(shard, cold.process.id).is_some()).count();
    let files = ShardFiles {
        replay_bytes_max: cold.process.pressure.flush_budget() / count.max(1) as u64,
        catalogue: cold.meta.watch_catalogue(),
        versions: cold.replicas.versions.clone(),
        buffers: cold.replicas.change_buffers.clone(),
        cache: cold.cache(),
        newest: cold.process.newest,
        ..offline_files(&cold.replicas, shard.id)
    };
    let id = shard.id;
    let incarnation = shard.incarnation;
    let seed = cold.env.rng.u64();
    let open = || {
        let files = files.clone();
        let shards = cold.process.dir.join(SHARDS);
        let job = move || match damage::load(&*files.disk, &shards, id, replica)? {
            // The catalogue is being rebuilt from its log, and this replica has moved away since.
            _ if !Mutant::StartTheMovedAgain.is_planted()
                && retired::load(&*files.disk, &shards, id)?.is_some_and(|left| left >= replica) =>
            {
                Err(JobError::Full(format!("{replica} has left this node, but the catalogue still lists it")))
            }
            Some(damage) if damage.replica == replica => Err(JobError::Damaged(damage.why)),
            // The catalogue is being rebuilt from its log, and still names an earlier replica.
            Some(damage) if damage.replica > replica => {
                Err(JobError::Full(format!("{} was here, but the catalogue still lists {replica}", damage.replica)))
            }
            _ => Shard::open(id, incarnation, replica, files, seed),
        };
        meridian_env::run(&*cold.env.work, Class::Serial, job)
    };
    let mut opened = open().await;
    if matches!(opened, Ok(None)) {
        // The log is removed before the files. After a crash in between, the files still show that they belong to
        // another replica.
        cold.process.raft.remove(id.into(), incarnation).await?;
        if !remove_files(&cold.process, id).await? {
            return Ok(());
        }
        opened = open().await;
    }
    let machine = match opened {
        Ok(Some(machine)) => machine,
        Ok(None) => return Ok(()),
        Err(JobError::Halt(halt)) => return Err(halt),
        Err(JobError::Full(why)) => {
            tracing::warn!(shard = %id, why, "the replica is started later");
            return Ok(());
        }
        Err(JobError::Damaged(why)) => {
            cold.replicas.record_damage(id, replica, why);
            return Ok(());
        }
    };
    let voters: Vec<_> = shard.members().into_values().collect();
    let group =
        cold.process.raft.start_among(GroupSpec { group: id.into(), incarnation, replica }, machine, &voters).await?;
    if shard.former == Some(replica) {
        group.initialize(&shard.members()).await?;
    }
    if Mutant::FormTwice.is_planted() && !shard.members().contains_key(&replica) {
        group.initialize(&[(replica, cold.process.id)].into()).await?;
    }
    cold.replicas.running.write().insert(id, group);
    cold.replicas.damages.lock().remove(&id);
    tracing::info!(node = %cold.process.id, shard = %id, %replica, "replica started");
    Ok(())
}
