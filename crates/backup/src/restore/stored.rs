//! A backup in its archive, with its catalogue, manifests and log tails decoded.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytes::Bytes;
use futures::stream::BoxStream;
use meridian_archive::{Archive, BackupId, BackupIndex, SavedFile, SavedShard, is_from_future};
use meridian_client::health::list;
use meridian_engine::{MANIFEST, SavedManifest};
use meridian_meta::Catalogue;
use meridian_raft::{LogTail, decode_tail};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, ShardId, Timestamp};

use crate::session::AdminSession;

/// The backup that a restore reads.
pub(super) struct StoredBackup<'a> {
    archive: &'a Archive,
    pub(super) index: BackupIndex,
    pub(super) catalogue: Catalogue,
}

impl<'a> StoredBackup<'a> {
    pub(super) async fn open(
        session: &AdminSession,
        archive: &'a Archive,
        id: Option<&BackupId>,
        now: Timestamp,
    ) -> Result<Self, Failure> {
        let index = if id.is_some() { archive.index(id).await? } else { newest(session, archive, now).await? };
        if id.is_some() && is_from_future(index.time, now) {
            session.notice(format!("warning: backup {} is dated in the future, so a clock is or was wrong", index.id));
        }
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

    /// Returns the manifest of a shard without the blocks of other databases, and the files that it still names.
    pub(super) async fn part_of<'s>(
        &self,
        shard: &'s SavedShard,
        databases: &BTreeSet<DatabaseId>,
    ) -> Result<Option<(SavedManifest, Vec<&'s SavedFile>)>, Failure> {
        let Some(mut manifest) = self.manifest(shard).await? else { return Ok(None) };
        manifest.keep_rows_of(databases);
        let needed = manifest.files();
        Ok(Some((manifest, shard.files.iter().filter(|file| needed.contains(&file.name)).collect())))
    }

    pub(super) async fn tail(&self, file: &SavedFile) -> Result<LogTail, Failure> {
        decode_tail(self.archive.read_all(&self.index.cluster, file).await?).map_err(|error| damaged(&file.name, error))
    }
}

/// Refuses to choose among clusters. The target's own id is no guide: a new cluster has no backups, and production may
/// be meant to be copied into staging.
async fn newest(session: &AdminSession, archive: &Archive, now: Timestamp) -> Result<BackupIndex, Failure> {
    if archive.cluster_count().await? > 1 {
        let mut backups = archive.list().await?.backups;
        backups.sort_by_key(|backup| !is_from_future(backup.time, now));
        let by_cluster: BTreeMap<_, _> = backups.into_iter().map(|backup| (backup.cluster, backup.id)).collect();
        if by_cluster.len() > 1 {
            let choices = list(by_cluster.iter().map(|(cluster, id)| format!("{id} of cluster {cluster}")), "and");
            let count = by_cluster.len();
            let text = format!("the backups are of {count} clusters, so name one with --id: the newest are {choices}");
            return Err(Failure::new(Code::BadRequest, text));
        }
    }
    let newest = archive.newest(now).await?;
    newest.warnings().for_each(|warning| session.notice(warning));
    Ok(newest.index)
}

pub(super) fn damaged(part: impl Display, why: impl Display) -> Failure {
    Failure::new(Code::DamagedBackup, format!("{part} of the backup cannot be read: {why}"))
}
