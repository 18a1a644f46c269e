//! Loads a full restore: the files of each shard go to one node, which replays the tail. Then the shards start, and
//! Raft copies the files to their other replicas.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use meridian_archive::{SavedFile, SavedShard};
use meridian_meta::{PendingRestore, RestoreStage, Shard};
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, ShardId, Timestamp};

use super::RestoreRun;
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
    let mut uploads = 1;
    loop {
        match seed(run, saved, new).await {
            Ok(cutoffs) => return Ok(cutoffs),
            Err(SeedError::Node(failure)) if failure.code == Code::DamagedBackup && uploads < UPLOADS_MAX => {
                uploads += 1
            }
            Err(SeedError::Node(failure) | SeedError::Archive(failure)) => return Err(failure),
        }
    }
}

async fn seed(run: &RestoreRun<'_>, saved: &SavedShard, new: &Shard) -> Result<Vec<v1::RetentionCutoff>, SeedError> {
    let node = new.home().unwrap_or_default().0;
    let shard = new.id.0;
    for file in saved.files.iter().chain(&saved.tail) {
        let mut parts = run.backup.read(file);
        let mut offset = 0;
        while let Some(data) = parts.try_next().await.map_err(SeedError::Archive)? {
            let part = v1::UploadFileRequest { node, shard, name: file.name.clone(), offset, data };
            offset += part.data.len() as u64;
            run.session.call(Router::upload_file, part).await.map_err(SeedError::Node)?;
        }
    }
    let files = saved.files.iter().map(to_wire).collect();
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
