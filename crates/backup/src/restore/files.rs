//! Loads a full restore: the files of each shard go to one node, which replays the tail. Then the shards start, and
//! Raft copies the files to their other replicas.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use meridian_archive::{SavedFile, SavedShard};
use meridian_meta::{PendingRestore, RestoreStage, Shard};
use meridian_proto::v1;
use meridian_proto::v1::cold_task_request::Task;
use meridian_types::{Code, DatabaseId, Failure, ShardId, Timestamp};

use super::RestoreRun;
use super::cold::is_object;
use super::stored::TAILS_AT_ONCE;
use crate::cold::run_task;
use crate::replication::await_replicas;
use crate::session::{Router, SHARDS_AT_ONCE, Step};

/// Number of times that a shard is uploaded. A node that restarts may have lost what it had not synced.
const UPLOADS_MAX: u32 = 3;

/// Reason why a shard is not seeded.
enum SeedError {
    Archive(Failure),
    Node(Failure),
}

pub(super) async fn load(run: &RestoreRun<'_>, pending: &PendingRestore) -> Result<(), Failure> {
    let seeded = stream::iter(pending.shards()).map(|(old, new)| load_shard(run, *old, new));
    let mut cutoffs = seeded.buffer_unordered(SHARDS_AT_ONCE).try_concat().await?;
    cutoffs.sort_by_key(|cutoff| cutoff.time);
    let latest: BTreeMap<DatabaseId, Timestamp> = cutoffs
        .iter()
        .filter_map(|cutoff| Some((DatabaseId(cutoff.database), Timestamp::new(cutoff.time).ok()?)))
        .collect();
    run.session.begin(Step::Replicate);
    run.stage(&RestoreStage::Start(latest)).await?;
    let version = run.session.catalogue().await?.version();
    await_replicas(run.session, &pending.shards().map(|(_, new)| new.id).collect(), version).await
}

async fn load_shard(run: &RestoreRun<'_>, old: ShardId, new: &Shard) -> Result<Vec<v1::RetentionCutoff>, Failure> {
    let saved = run.backup.shard(old)?;
    let store = run.plan.tier.settings.store_of(run.backup.catalogue.placement_of(old));
    for object in saved.files.iter().filter(|file| is_object(file)) {
        with_uploads(|| store_object(run, object, new, store)).await?;
    }
    with_uploads(|| seed(run, saved, new)).await
}

/// Repeats a step that uploads files, if the node has lost them.
async fn with_uploads<T, F: Future<Output = Result<T, SeedError>>>(step: impl Fn() -> F) -> Result<T, Failure> {
    let mut uploads = 1;
    loop {
        match step().await {
            Ok(outcome) => return Ok(outcome),
            Err(SeedError::Node(failure)) if failure.code == Code::DamagedBackup && uploads < UPLOADS_MAX => {
                uploads += 1
            }
            Err(SeedError::Node(failure) | SeedError::Archive(failure)) => return Err(failure),
        }
    }
}

/// Has the node put one object into its cold store. So its disk needs room for only one at a time.
async fn store_object(run: &RestoreRun<'_>, file: &SavedFile, new: &Shard, store: &str) -> Result<(), SeedError> {
    upload(run, file, new).await?;
    let v1::SnapshotFile { name, bytes, hash } = to_wire(file);
    let task = Task::StoreObject(v1::StoreObject { store: store.to_owned(), name, bytes, hash });
    let stored = run_task(run.session, run.session.timeout, (new.home().unwrap_or_default(), new.id), task).await;
    stored.map(drop).map_err(SeedError::Node)
}

async fn upload(run: &RestoreRun<'_>, file: &SavedFile, new: &Shard) -> Result<(), SeedError> {
    let node = new.home().unwrap_or_default().0;
    let mut parts = run.backup.read(file);
    let mut offset = 0;
    while let Some(data) = parts.try_next().await.map_err(SeedError::Archive)? {
        let part = v1::UploadFileRequest { node, shard: new.id.0, name: file.name.clone(), offset, data };
        offset += part.data.len() as u64;
        run.session.call(Router::upload_file, part).await.map_err(SeedError::Node)?;
    }
    Ok(())
}

async fn seed(run: &RestoreRun<'_>, saved: &SavedShard, new: &Shard) -> Result<Vec<v1::RetentionCutoff>, SeedError> {
    let node = new.home().unwrap_or_default().0;
    let shard = new.id.0;
    let local = saved.files.iter().filter(|file| !is_object(file));
    for file in local.clone() {
        upload(run, file, new).await?;
    }
    stream::iter(&saved.tail).map(Ok).try_for_each_concurrent(TAILS_AT_ONCE, |file| upload(run, file, new)).await?;
    let files = local.map(to_wire).collect();
    let request = v1::SeedShardRequest { node, shard, files, tail: saved.tail.iter().map(to_wire).collect() };
    let mut looks = 0;
    loop {
        let reply = run.session.call(Router::seed_shard, request.clone()).await.map_err(SeedError::Node)?;
        if reply.done {
            return Ok(reply.cutoffs);
        }
        run.session.pause(looks).await;
        looks += 1;
    }
}

fn to_wire(file: &SavedFile) -> v1::SnapshotFile {
    v1::SnapshotFile { name: file.name.clone(), bytes: file.bytes, hash: file.hash.to_be_bytes().to_vec().into() }
}
