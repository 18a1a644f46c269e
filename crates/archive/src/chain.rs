//! Finds the state that an archive has for a time: a backup, and the chain of restore points behind it. The name of
//! each point has the id of the one before it, so listings alone show the chains. A chain counts only if it begins at a
//! backup: a follower writes points while their backup is still being copied, and that may never end.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, future, stream};
use meridian_types::{Code, Failure, Timestamp};

use crate::{Archive, BackupId, BackupIndex, RestorePoint, is_from_future, keys};

/// Most points or pieces that are read at a time.
const READS_MAX: usize = 16;

/// A restore point, as a listing shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PointSummary {
    /// Name in the archive.
    pub id: BackupId,
    /// Id of the saved cluster.
    pub cluster: String,
    /// Size of its files.
    pub bytes: u64,
    pub(crate) previous: BackupId,
}

/// A state of a cluster that can be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SavedState {
    /// The backup.
    pub backup: BackupIndex,
    /// The restore points that lead from it to the state, oldest first.
    pub points: Vec<RestorePoint>,
    /// A later point that was asked for, but whose chain does not begin at a backup.
    pub unusable: Option<BackupId>,
}

impl SavedState {
    /// Returns the id of its last point, or else of its backup.
    pub fn id(&self) -> &BackupId {
        self.points.last().map_or(&self.backup.id, |point| &point.id)
    }

    /// Returns the time of the state.
    pub fn time(&self) -> Timestamp {
        self.points.last().map_or(self.backup.time, |point| point.time)
    }
}

/// The restore points of one cluster. Each hour is listed when it is first needed.
pub(crate) struct PointChains<'a> {
    archive: &'a Archive,
    cluster: &'a str,
    backups: &'a BTreeSet<BackupId>,
    unlisted_hours: BTreeSet<String>,
    points: BTreeMap<BackupId, PointSummary>,
    /// The backup at which the chain of a point begins; `None` if it is broken.
    beginnings: BTreeMap<BackupId, Option<BackupId>>,
}

impl<'a> PointChains<'a> {
    pub(crate) async fn open(
        archive: &'a Archive,
        cluster: &'a str,
        backups: &'a BTreeSet<BackupId>,
    ) -> Result<Self, Failure> {
        let unlisted_hours =
            archive.store.list_dirs(&keys::points_of(cluster), keys::is_hour).await?.into_iter().collect();
        Ok(Self { archive, cluster, backups, unlisted_hours, points: BTreeMap::new(), beginnings: BTreeMap::new() })
    }

    /// Returns the last point up to `last` and after `after` that can be restored, with its backup. Also returns the
    /// last of all. Points of other backups before `rank` do not count: they are older than the backup `after`.
    async fn last_usable(
        &mut self,
        (after, rank): (&BackupId, &BackupId),
        last: &BackupId,
    ) -> Result<(Option<(BackupId, BackupId)>, Option<BackupId>), Failure> {
        let hours = self.unlisted_hours.iter().chain(&[last.hour()]).cloned().collect::<BTreeSet<_>>();
        let mut newest = None;
        for hour in hours.into_iter().rev().filter(|hour| (after.hour()..=last.hour()).contains(hour)) {
            self.list(&hour).await?;
            let own = self.points.keys().rev().filter(|id| after < *id && *id <= last && id.hour() == hour);
            for id in Vec::from_iter(own.cloned()) {
                let beginning = self.beginning_of(&id).await?;
                if id < *rank && beginning.as_ref() != Some(after) {
                    continue;
                }
                newest.get_or_insert(id.clone());
                if let Some(backup) = beginning {
                    return Ok((Some((id, backup)), newest));
                }
            }
        }
        Ok((None, newest))
    }

    /// Returns the greatest id of a point, whether it can be restored or not.
    pub(crate) async fn last_point(&mut self) -> Result<Option<BackupId>, Failure> {
        while let Some(hour) = self.unlisted_hours.last().filter(|_| self.points.is_empty()).cloned() {
            self.list(&hour).await?;
        }
        Ok(self.points.keys().next_back().cloned())
    }

    async fn list(&mut self, hour: &str) -> Result<(), Failure> {
        if !self.unlisted_hours.remove(hour) {
            return Ok(());
        }
        let dir = keys::points_in(self.cluster, hour);
        // A point sorts before its further parts.
        for (name, status) in self.archive.store.list(&dir, |name| keys::parse_point(name).is_some()).await? {
            match keys::parse_point(&name) {
                Some((id, _, true)) => _ = self.points.entry(id).and_modify(|point| point.bytes += status.bytes),
                Some((id, previous, false)) if id.hour() == hour => {
                    let cluster = self.cluster.to_owned();
                    self.points.insert(id.clone(), PointSummary { id, cluster, bytes: status.bytes, previous });
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn beginning_of(&mut self, point: &BackupId) -> Result<Option<BackupId>, Failure> {
        let (mut at, mut passed) = (point.clone(), Vec::new());
        let beginning = loop {
            if self.backups.contains(&at) {
                break Some(at);
            }
            if let Some(known) = self.beginnings.get(&at) {
                break known.clone();
            }
            self.list(&at.hour()).await?;
            // Ids only fall along a chain, so this ends.
            let Some(point) = self.points.get(&at) else { break None };
            passed.push(std::mem::replace(&mut at, point.previous.clone()));
        };
        self.beginnings.extend(passed.into_iter().map(|id| (id, beginning.clone())));
        Ok(beginning)
    }

    /// Reads the backup and the points up to this one, whose chain is known to begin there.
    async fn read(&self, last: &BackupId, backup: &BackupId) -> Result<SavedState, Failure> {
        let chain = std::iter::successors(self.points.get(last), |point| self.points.get(&point.previous));
        let mut chain = Vec::from_iter(chain.take_while(|point| point.id != *backup).cloned());
        chain.reverse();
        let points = stream::iter(chain).map(|point| async move { self.archive.read_point(&point).await });
        let points = points.buffered(READS_MAX).try_collect().await?;
        let backup = self.archive.index(Some(backup)).await?;
        if backup.cluster != self.cluster {
            return Err(Failure::new(
                Code::DamagedBackup,
                format!("the backup {} belongs to a different cluster than its restore points", backup.id),
            ));
        }
        Ok(SavedState { backup, points, unusable: None })
    }
}

impl Archive {
    /// Returns the last state of a cluster at or before a time.
    pub async fn state_at(&self, cluster: &str, time: Timestamp) -> Result<SavedState, Failure> {
        let (order, last) = (self.backup_order().await?, BackupId::at(time));
        let earlier = Vec::from_iter(order.newest_first().into_iter().filter(|id| *id <= last));
        let mut earlier = stream::iter(earlier).then(|id| self.read_index(id)).boxed();
        while let Some(index) = earlier.try_next().await? {
            if let Some(backup) = index.filter(|index| index.cluster == cluster) {
                return self.state_after(backup, time).await;
            }
        }
        let first =
            order.ids().find(|id| **id >= last).map(|id| format!(": the first later one is {id}")).unwrap_or_default();
        Err(Failure::new(Code::NoBackup, format!("{} has no backup from before {time}{first}", self.store.locate(""))))
    }

    /// Returns the last state of a backup's cluster at or before a time, if no other backup is between the two.
    pub async fn state_after(&self, backup: BackupIndex, time: Timestamp) -> Result<SavedState, Failure> {
        let (order, cluster) = (self.backup_order().await?, backup.cluster.clone());
        let backups = order.ids().cloned().collect();
        let mut chains = PointChains::open(self, &cluster, &backups).await?;
        // A rank in the far future would hide all later points of a follower that ran beside this backup.
        let rank = Some(order.rank_of(&backup.id)).filter(|rank| !is_from_future(rank.time(), backup.time));
        let (usable, newest) =
            chains.last_usable((&backup.id, rank.unwrap_or(&backup.id)), &BackupId::at(time)).await?;
        let state = match &usable {
            Some((point, beginning)) => chains.read(point, beginning).await?,
            None => SavedState { backup, points: Vec::new(), unusable: None },
        };
        Ok(SavedState { unusable: newest.filter(|newest| newest != state.id()), ..state })
    }

    /// Returns the state of the backup or the restore point with this id.
    pub async fn state_of(&self, id: &BackupId) -> Result<SavedState, Failure> {
        let backups = self.backup_ids().await?;
        for cluster in self.followed_clusters().await?.iter().filter(|_| !backups.contains(id)) {
            let mut chains = PointChains::open(self, cluster, &backups).await?;
            if let Some(beginning) = chains.beginning_of(id).await? {
                return chains.read(id, &beginning).await;
            }
        }
        Ok(SavedState { backup: self.index(Some(id)).await?, points: Vec::new(), unusable: None })
    }

    /// Lists the restore points that can be restored, oldest first, each with the id of its backup.
    pub async fn list_points(&self) -> Result<Vec<(PointSummary, BackupId)>, Failure> {
        let (backups, mut listed) = (self.backup_ids().await?, Vec::new());
        for cluster in self.followed_clusters().await? {
            let mut chains = PointChains::open(self, &cluster, &backups).await?;
            for hour in chains.unlisted_hours.clone() {
                chains.list(&hour).await?;
            }
            for point in chains.points.clone().into_values() {
                listed.extend(chains.beginning_of(&point.id).await?.map(|backup| (point, backup)));
            }
        }
        listed.sort_by(|(one, _), (other, _)| one.id.cmp(&other.id));
        Ok(listed)
    }

    /// Returns the newest restore point after `after` and up to `now` of each cluster that has one, with its backup.
    pub async fn newest_points(&self, after: Timestamp, now: Timestamp) -> Result<Vec<(BackupId, BackupId)>, Failure> {
        let (backups, mut newest) = (self.backup_ids().await?, Vec::new());
        for cluster in self.followed_clusters().await? {
            let mut chains = PointChains::open(self, &cluster, &backups).await?;
            let after = BackupId::at(after);
            newest.extend(chains.last_usable((&after, &after), &BackupId::at(now)).await?.0);
        }
        Ok(newest)
    }

    /// Reads every byte of some restore points. Returns a failure for each piece that is damaged or missing.
    pub async fn verify_points(&self, points: &[RestorePoint]) -> Result<Vec<Failure>, Failure> {
        let pieces = Vec::from_iter(points.iter().flat_map(|point| point.pieces.iter().cloned()));
        let reads = stream::iter(pieces).map(|piece| self.read_piece(&piece).try_for_each(|_| future::ok(())));
        let outcomes: Vec<_> = reads.buffered(READS_MAX).collect().await;
        let mut failures = Vec::from_iter(outcomes.into_iter().filter_map(Result::err));
        failures.dedup();
        match failures.iter().find(|failure| failure.code != Code::DamagedBackup) {
            Some(failure) => Err(failure.clone()),
            None => Ok(failures),
        }
    }

    /// True if the index of this backup exists.
    pub async fn has_backup(&self, id: &BackupId) -> Result<bool, Failure> {
        Ok(self.store.get_range(&keys::index(id), 0..1).await?.is_some())
    }

    pub(crate) async fn followed_clusters(&self) -> Result<Vec<String>, Failure> {
        self.store.list_dirs(keys::POINTS, keys::is_cluster).await
    }

    async fn backup_ids(&self) -> Result<BTreeSet<BackupId>, Failure> {
        Ok(self.backup_order().await?.ids().cloned().collect())
    }
}
