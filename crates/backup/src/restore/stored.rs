//! A backup in its archive, with its catalogue, manifests and log tails decoded. Restore points make its tails longer,
//! and change its catalogue, so the rest of a restore does not know of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use meridian_archive::{
    Archive, BackupIndex, CLOCK_DIFFERENCE_NANOS_MAX, PointPiece, SavedFile, SavedShard, SavedState, is_from_future,
};
use meridian_client::health::list;
use meridian_engine::{MANIFEST, SavedManifest};
use meridian_meta::Catalogue;
use meridian_raft::{LogTail, decode_tail};
use meridian_types::{ClusterVersion, Code, DatabaseId, Duration, Failure, ShardId, Timestamp};

use super::RestoreOptions;
use crate::session::AdminSession;

/// Files of a tail that are read at a time. Restore points add hundreds of small ones.
pub(super) const TAILS_AT_ONCE: usize = 8;

/// The backup that a restore reads.
pub(super) struct StoredBackup<'a> {
    archive: &'a Archive,
    /// With the id and the time of the last restore point, and the pieces of all.
    pub(super) index: BackupIndex,
    pub(super) catalogue: Catalogue,
    /// The files of the tails that are pieces of restore points, by their names.
    pieces: BTreeMap<String, PointPiece>,
    /// A sentence that says what is restored.
    pub(super) description: String,
}

impl<'a> StoredBackup<'a> {
    pub(super) async fn open(
        session: &AdminSession,
        archive: &'a Archive,
        options: &RestoreOptions,
        now: Timestamp,
    ) -> Result<Self, Failure> {
        let state = choose(session, archive, options, now).await?;
        let description = describe(&state, options.at);
        let (id, time) = (state.id().clone(), state.time());
        let SavedState { backup: mut index, points, .. } = state;
        let version = index.content.cluster_version;
        if version > ClusterVersion::NEWEST {
            let text = format!("backup {} has cluster version {version}: restore it with that release", index.id);
            return Err(Failure::new(Code::WrongVersion, text));
        }
        let (mut pieces, mut changes) = (BTreeMap::new(), Vec::new());
        for piece in points.into_iter().flat_map(|point| point.pieces) {
            let Some(id) = piece.shard else {
                changes.push(archive.read_piece(&piece).map_ok(Vec::from).try_concat());
                continue;
            };
            let shard = index.content.shards.iter_mut().find(|shard| shard.id == id);
            shard.ok_or_else(|| damaged(id, "only a restore point has it"))?.tail.push(piece.file.clone());
            pieces.insert(piece.file.name.clone(), piece);
        }
        let changes: Vec<Vec<u8>> = stream::iter(changes).buffered(TAILS_AT_ONCE).try_collect().await?;
        let bytes = archive.read_all(&index.cluster, &index.content.catalogue).await?;
        let catalogue = Catalogue::decode(&bytes)
            .and_then(|saved| if changes.is_empty() { Ok(saved) } else { saved.with_changes(&changes) });
        let catalogue = catalogue.map_err(|error| damaged("the catalogue", error))?;
        Ok(Self { archive, index: BackupIndex { id, time, ..index }, catalogue, pieces, description })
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
        match self.pieces.get(&file.name) {
            Some(piece) => self.archive.read_piece(piece),
            None => self.archive.read(&self.index.cluster, file),
        }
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

    /// Reads the log of a shard after its snapshot, in order.
    pub(super) fn tails(&self, shard: &SavedShard) -> BoxStream<'static, Result<LogTail, Failure>> {
        let files = Vec::from_iter(shard.tail.iter().map(|file| (file.name.clone(), self.read(file))));
        let decode = |(name, parts): (String, BoxStream<'static, Result<Bytes, Failure>>)| async move {
            decode_tail(parts.map_ok(Vec::from).try_concat().await?.into()).map_err(|error| damaged(name, error))
        };
        stream::iter(Vec::from_iter(files.into_iter().map(decode))).buffered(TAILS_AT_ONCE).boxed()
    }
}

async fn choose(
    session: &AdminSession,
    archive: &Archive,
    options: &RestoreOptions,
    now: Timestamp,
) -> Result<SavedState, Failure> {
    // Later restore points are dated by a wrong clock.
    let latest = now.saturating_add(CLOCK_DIFFERENCE_NANOS_MAX);
    let state = match (&options.id, options.at) {
        (_, Some(at)) if at > latest => {
            let text =
                format!("{at} is in the future, since the cluster's time is {now}: check the date and the time zone");
            return Err(Failure::new(Code::BadRequest, text));
        }
        (Some(id), None) => archive.state_of(id).await?,
        (Some(id), Some(at)) => archive.state_at(&archive.state_of(id).await?.backup.cluster, at).await?,
        (None, Some(at)) => archive.state_at(&newest(session, archive, now).await?.cluster, at).await?,
        (None, None) => archive.state_after(newest(session, archive, now).await?, latest).await?,
    };
    if options.id.is_some() && is_from_future(state.time(), now) {
        session.notice(format!("warning: backup {} is dated in the future, so a clock is or was wrong", state.id()));
    }
    if let Some(later) = &state.unusable {
        session.notice(format!(
            "warning: the restore points up to {} cannot be used, because their backup is not complete, or it or a \
             point before them was deleted",
            later.time()
        ));
    }
    Ok(state)
}

fn describe(state: &SavedState, at: Option<Timestamp>) -> String {
    let (id, time, cluster) = (state.id(), state.id().time(), &state.backup.cluster);
    let milliseconds = |at: Timestamp| at.nanos().saturating_sub(time.nanos()).max(0) / 1_000_000 * 1_000_000;
    let lead = at.and_then(|at| Some(format!(", {} before {at}", Duration::from_nanos(milliseconds(at))?)));
    match (state.points.is_empty(), lead) {
        (true, None) => format!("backup {id} of cluster {cluster}"),
        (true, Some(lead)) => format!("backup {id} of cluster {cluster}, as of {time}{lead}"),
        (false, lead) => format!("restore point {id} of cluster {cluster}, as of {time}{}", lead.unwrap_or_default()),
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
