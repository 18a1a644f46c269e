//! Copies the objects of a shard's cold tier into a backup, through the node that pins them. So a backup does not
//! depend on the cold store, and its command needs no keys for that.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use meridian_archive::{BackupWriter, SavedFile};
use meridian_engine::{ColdObject, MANIFEST, ObjectId, SavedManifest};
use meridian_proto::v1;
use meridian_raft::decode_tail;
use meridian_shard::committed_objects;
use meridian_types::{Code, Failure};

use super::attempt::{BackupAttempt, PinnedShard, SOURCE_PATIENCE};
use super::survivors::unreadable;
use crate::session::ColdRouter;

const PART_BYTES: u64 = 2 << 20;
/// Parts of one object that are read at a time, since each waits for the store.
const PARTS_AT_ONCE: usize = 4;

/// The objects that a restore of one shard may need.
#[derive(Default)]
pub(super) struct ShardObjects {
    all: BTreeMap<ObjectId, ColdObject>,
    /// The job that was open in the snapshot.
    open_job: Option<u64>,
}

impl ShardObjects {
    /// Returns those that the snapshot names.
    pub(super) async fn of_snapshot(attempt: &BackupAttempt<'_>, shard: &PinnedShard) -> Result<Self, Failure> {
        let Some(file) = shard.reply.files.iter().find(|file| SavedManifest::is_tier_file(&file.name)) else {
            return Ok(Self::default());
        };
        let manifest = attempt.read_whole(shard, MANIFEST).await?.unwrap_or_default();
        let list = attempt.read_whole(shard, &file.name).await?.unwrap_or_default();
        let read = SavedManifest::decode(&manifest).and_then(|manifest| manifest.cold_objects(&list));
        let (all, open_job) = read.map_err(|error| attempt.blame(shard.pin, unreadable(shard, error)))?;
        Ok(Self { all: all.into_iter().map(|object| (object.id, object)).collect(), open_job })
    }

    /// Adds those that a part of the log commits. Those of a job that was void before the pin may be deleted already.
    pub(super) fn add_tail(&mut self, shard: &PinnedShard, entries: bytes::Bytes) -> Result<(), Failure> {
        let tail = decode_tail(entries).map_err(|error| unreadable(shard, error))?;
        let may_commit =
            |object: &ColdObject| object.id.job >= shard.reply.next_index || Some(object.id.job) == self.open_job;
        let added = Vec::from_iter(committed_objects(&tail).filter(may_commit));
        self.all.extend(added.into_iter().map(|object| (object.id, object)));
        Ok(())
    }

    /// Copies those that the archive lacks, and returns all.
    pub(super) async fn copy(
        self,
        attempt: &BackupAttempt<'_>,
        writer: &BackupWriter,
        pin: v1::PinRef,
    ) -> Result<Vec<SavedFile>, Failure> {
        let mut files = Vec::new();
        for ColdObject { id, bytes, hash, .. } in self.all.into_values() {
            let file = SavedFile { name: id.saved_name(), bytes, hash };
            if !writer.has(&file) {
                let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
                let read = async move {
                    let parts = stream::iter((0..bytes).step_by(PART_BYTES as usize)).map(|offset| {
                        let bytes = (bytes - offset).min(PART_BYTES) as u32;
                        let request = v1::ReadObjectRequest {
                            pin: Some(pin),
                            incarnation: id.incarnation.0,
                            name: id.name(),
                            offset,
                            bytes,
                        };
                        attempt.session.call_for(SOURCE_PATIENCE, ColdRouter::read_object, request)
                    });
                    let mut parts = parts.buffered(PARTS_AT_ONCE);
                    while let Some(part) = parts.next().await
                        && sender.send(part?.data).await.is_ok()
                    {}
                    Ok(())
                };
                let parts = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok).boxed();
                let copied = futures::future::try_join(read, writer.put(&file, parts)).await;
                let copied = copied.map_err(|mut failure| {
                    if failure.code == Code::DamagedBackup {
                        failure.message += "; it comes from the cold store: see `meridian cold verify`";
                    }
                    failure
                });
                copied.map_err(|failure| attempt.blame(pin, failure))?;
            }
            files.push(file);
        }
        Ok(files)
    }
}
