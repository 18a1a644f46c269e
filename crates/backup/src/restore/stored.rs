//! A backup in its archive, with its catalogue, manifests and log tails decoded.

use std::collections::BTreeSet;
use std::fmt::Display;

use bytes::Bytes;
use futures::stream::BoxStream;
use meridian_archive::{Archive, BackupId, BackupIndex, SavedFile, SavedShard};
use meridian_engine::{MANIFEST, SavedManifest};
use meridian_meta::Catalogue;
use meridian_raft::{LogTail, decode_tail};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, ShardId};

/// The backup that a restore reads.
pub(super) struct StoredBackup<'a> {
    archive: &'a Archive,
    pub(super) index: BackupIndex,
    pub(super) catalogue: Catalogue,
}

impl<'a> StoredBackup<'a> {
    pub(super) async fn open(archive: &'a Archive, id: Option<&BackupId>) -> Result<Self, Failure> {
        let index = archive.index(id).await?;
        let version = index.content.cluster_version;
        if version > ClusterVersion::NEWEST {
            let text = format!("backup {} has the formats of {version}: restore it with that release", index.id);
            return Err(Failure::new(Code::WrongVersion, text));
        }
        let bytes = archive.read_all(&index.cluster, &index.content.catalogue).await?;
        let catalogue = Catalogue::decode(&bytes).map_err(|error| damaged("the catalogue", error))?;
        Ok(Self { archive, index, catalogue })
    }

    pub(super) fn shard(&self, id: ShardId) -> Result<&SavedShard, Failure> {
        self.index.content.shards.iter().find(|shard| shard.id == id).ok_or_else(|| damaged(id, "the index lacks it"))
    }

    /// Returns the shards that may have rows of these databases.
    pub(super) fn shards_of(&self, databases: impl Iterator<Item = DatabaseId>) -> Result<Vec<&SavedShard>, Failure> {
        let placements: BTreeSet<&String> =
            databases.filter_map(|id| Some(&self.catalogue.database_by_id(id)?.placement)).collect();
        placements.into_iter().flat_map(|name| self.catalogue.shards_of(name)).map(|id| self.shard(id)).collect()
    }

    /// Reads a file in parts. Its hash is checked at the end.
    pub(super) fn read(&self, file: &SavedFile) -> BoxStream<'static, Result<Bytes, Failure>> {
        self.archive.read(&self.index.cluster, file)
    }

    /// Returns `None` for a shard that was never flushed.
    pub(super) async fn manifest(&self, shard: &SavedShard) -> Result<Option<SavedManifest>, Failure> {
        let Some(file) = shard.files.iter().find(|file| file.name == MANIFEST) else { return Ok(None) };
        let bytes = self.archive.read_all(&self.index.cluster, file).await?;
        SavedManifest::decode(&bytes).map(Some).map_err(|error| damaged(shard.id, error))
    }

    pub(super) async fn tail(&self, file: &SavedFile) -> Result<LogTail, Failure> {
        decode_tail(self.archive.read_all(&self.index.cluster, file).await?).map_err(|error| damaged(&file.name, error))
    }
}

pub(super) fn damaged(part: impl Display, why: impl Display) -> Failure {
    Failure::new(Code::DamagedBackup, format!("{part} of the backup cannot be read: {why}"))
}
