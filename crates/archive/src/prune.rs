//! Deletes old backups, and then the files and restore points that no backup needs. Deletes nothing while an index
//! cannot be read, and never a file with a foreign name.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use meridian_types::{Duration, Failure, Timestamp};

use crate::archive::is_unreadable;
use crate::keys::{self, BACKUPS, FILES};
use crate::marker::{self, LockMarker, MarkerKind};
use crate::order::parse_rank;
use crate::{Archive, BackupId, BackupIndex, CLOCK_DIFFERENCE_NANOS_MAX, is_from_future};

/// Most deletes under way at a time.
const DELETES_MAX: usize = 8;

/// The backups that a prune keeps: those that either field keeps, and the newest of each cluster. A backup from
/// survivors never takes the place of a complete one. One that is dated in the future stays, and counts for nothing.
/// A backup also stays while a running follower builds on it, or a restore point that `within` covers.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct KeepRule {
    /// Keeps backups up to this age, counted back from the moment at which the last one was stored.
    pub within: Option<Duration>,
    /// Keeps this many backups of each cluster.
    pub last: Option<usize>,
}

/// Outcome of a prune, or of its dry run.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct PruneReport {
    /// The deleted backups, oldest first.
    pub removed: Vec<BackupId>,
    /// Number of backups that stay.
    pub kept: usize,
    /// Those of them that stay because they are dated in the future.
    pub from_future: Vec<BackupId>,
    /// Number of deleted files, without indexes and markers.
    pub files: u64,
    /// Size of these files.
    pub bytes: u64,
}

#[derive(Default)]
struct PrunePlan {
    report: PruneReport,
    /// Keys of the files to delete.
    garbage: Vec<String>,
    /// Folders of restore points that will be empty.
    emptied: Vec<String>,
}

impl PrunePlan {
    fn add_garbage(&mut self, dir: &str, name: &str, bytes: u64) {
        self.garbage.push(format!("{dir}/{name}"));
        self.report.files += 1;
        self.report.bytes = self.report.bytes.saturating_add(bytes);
    }
}

/// The backups of one cluster that stay.
#[derive(Default)]
struct KeptBackups {
    all: usize,
    complete: usize,
    hashes: BTreeSet<u128>,
    /// The lowest id.
    oldest: Option<BackupId>,
    /// The newest backup and the newest complete one, until their files are checked.
    unchecked: Vec<BackupIndex>,
}

impl KeptBackups {
    /// Returns the number of backups that can take the place of the older `index`.
    fn successors(&self, index: &BackupIndex) -> usize {
        if index.content.is_from_survivors { self.all } else { self.complete }
    }

    fn add(&mut self, index: BackupIndex) {
        let is_newest = self.successors(&index) == 0;
        self.all += 1;
        self.complete += usize::from(!index.content.is_from_survivors);
        self.keep_files_of(&index);
        self.oldest = self.oldest.take().into_iter().chain([index.id.clone()]).min();
        self.unchecked.extend(is_newest.then_some(index));
    }

    fn keep_files_of(&mut self, index: &BackupIndex) {
        self.hashes.extend(index.content.distinct_files().iter().map(|file| file.hash));
    }
}

impl Archive {
    /// Deletes the backups that `keep` does not keep, and all that killed commands have left. Fails with `ArchiveBusy`
    /// during a backup. A dry run only reads.
    pub async fn prune(&self, keep: KeepRule, dry_run: bool) -> Result<PruneReport, Failure> {
        if dry_run {
            return Ok(self.plan_prune(keep).await?.report);
        }
        // A mistyped URL must not get a marker.
        if self.store.list_dirs(FILES, keys::is_cluster).await?.is_empty()
            && self.store.list(BACKUPS, is_index_name).await?.is_empty()
            && marker::list(self).await?.is_empty()
        {
            return Ok(PruneReport::default());
        }
        let marker = LockMarker::take(self, MarkerKind::Prune).await?;
        let report = self.prune_locked(keep, &marker).await;
        marker.release().await;
        report
    }

    async fn prune_locked(&self, keep: KeepRule, marker: &LockMarker) -> Result<PruneReport, Failure> {
        let plan = self.plan_prune(keep).await?;
        // The newest index may be that of a backup which was killed before its sync.
        self.store.sync_dir(BACKUPS).await?;
        self.delete_all(plan.report.removed.iter().map(keys::index).collect(), marker).await?;
        self.store.sync_dir(BACKUPS).await?;
        self.delete_all(plan.garbage, marker).await?;
        for dir in plan.emptied {
            // It may hold a foreign file.
            drop(self.store.remove_dir(&dir).await);
        }
        Ok(plan.report)
    }

    async fn plan_prune(&self, keep: KeepRule) -> Result<PrunePlan, Failure> {
        let mut plan = PrunePlan::default();
        let mut clusters = BTreeMap::<String, KeptBackups>::new();
        let now = self.proven_time().await?;
        let horizon = keep.within.map(|span| now.saturating_add(-span.nanos()));
        let recently = [-1, 1].map(|sign| now.saturating_add(sign * CLOCK_DIFFERENCE_NANOS_MAX));
        let followed = self.newest_points(recently[0], recently[1].max(self.env.clock.wall())).await?;
        let mut indexes = self.newest_first().await?;
        while let Some(index) = indexes.try_next().await.map_err(|why| refused(why, "it is readable or deleted"))? {
            let kept = clusters.entry(index.cluster.clone()).or_default();
            if is_from_future(index.time, now) {
                kept.keep_files_of(&index);
                plan.report.kept += 1;
                plan.report.from_future.push(index.id);
                continue;
            }
            let is_followed = followed.iter().any(|(_, backup)| *backup == index.id);
            let is_recent = match horizon {
                Some(at) => index.time >= at || self.has_points_for(at, &index.id, kept.oldest.as_ref()).await?,
                None => false,
            };
            if kept.successors(&index) < keep.last.unwrap_or(0).max(1) || is_recent || is_followed {
                kept.add(index);
                plan.report.kept += 1;
                continue;
            }
            while let Some(newest) = kept.unchecked.pop() {
                let complete = self.check_sizes(&newest.cluster, &newest.content).await;
                complete.map_err(|why| refused(why, &format!("a new backup follows the damaged {}", newest.id)))?;
            }
            plan.report.removed.push(index.id);
        }
        plan.report.removed.reverse();
        for cluster in self.followed_clusters().await? {
            let oldest = clusters.get(&cluster).and_then(|kept| kept.oldest.as_ref());
            self.plan_points(&cluster, oldest, &mut plan).await?;
        }
        for cluster in self.store.list_dirs(FILES, keys::is_cluster).await? {
            let needed = clusters.remove(&cluster).unwrap_or_default().hashes;
            let dir = keys::files_of(&cluster);
            for (name, status) in self.store.list(&dir, is_file_name).await? {
                if keys::parse_hash(&name).is_none_or(|hash| !needed.contains(&hash)) {
                    plan.add_garbage(&dir, &name, status.bytes);
                }
            }
        }
        self.plan_beside_indexes(&mut plan).await?;
        Ok(plan)
    }

    /// Adds temporary files, and the rank files of backups that are gone, to the garbage.
    async fn plan_beside_indexes(&self, plan: &mut PrunePlan) -> Result<(), Failure> {
        let is_known = |name: &str| is_index_name(name) || parse_rank(keys::final_name(name)).is_some();
        let names = self.store.list(BACKUPS, is_known).await?;
        for (name, status) in &names {
            let is_gone = |id: BackupId| plan.report.removed.contains(&id) || !names.contains_key(&id.to_string());
            if keys::final_name(name) != name || parse_rank(name).is_some_and(|(backup, _)| is_gone(backup)) {
                plan.add_garbage(BACKUPS, name, status.bytes);
            }
        }
        Ok(())
    }

    /// True if a restore to a time after `horizon` needs the points of a backup, because the `next` one is later.
    async fn has_points_for(
        &self,
        horizon: Timestamp,
        backup: &BackupId,
        next: Option<&BackupId>,
    ) -> Result<bool, Failure> {
        let Some(end) = next.map(BackupId::time).filter(|end| *end > horizon) else { return Ok(false) };
        let points = self.newest_points(backup.time(), end.saturating_add(-1)).await?;
        Ok(points.iter().any(|(_, beginning)| beginning == backup))
    }

    /// Adds the restore points up to the oldest backup that stays to the garbage.
    async fn plan_points(&self, cluster: &str, oldest: Option<&BackupId>, plan: &mut PrunePlan) -> Result<(), Failure> {
        // Without a backup that counts, a clock is wrong, or a follower has yet to complete its first.
        let Some(oldest) = oldest else { return Ok(()) };
        let hours = self.store.list_dirs(&keys::points_of(cluster), keys::is_hour).await?;
        for hour in hours.into_iter().filter(|hour| *hour <= oldest.hour()) {
            let dir = keys::points_in(cluster, &hour);
            for (name, status) in
                self.store.list(&dir, |name| keys::parse_point(keys::final_name(name)).is_some()).await?
            {
                if keys::parse_point(keys::final_name(&name)).is_some_and(|(id, ..)| id <= *oldest) {
                    plan.add_garbage(&dir, &name, status.bytes);
                }
            }
            plan.emptied.extend((hour < oldest.hour()).then_some(dir));
        }
        Ok(())
    }

    /// Returns a time that has certainly come. No cluster can be asked, so it needs two witnesses: the local clock, and
    /// the store's as of the last backup. If either is behind, more backups stay.
    async fn proven_time(&self) -> Result<Timestamp, Failure> {
        let indexes = self.store.list(BACKUPS, |name| BackupId::parse(name).is_some()).await?;
        let now = self.env.clock.wall();
        // An index that a wrong clock has stored in the future proves nothing.
        let stored = indexes.values().map(|status| status.modified).filter(|time| !is_from_future(*time, now)).max();
        Ok(stored.map_or(now, |stored| stored.min(now)))
    }

    async fn delete_all(&self, keys: Vec<String>, marker: &LockMarker) -> Result<(), Failure> {
        let deletes = stream::iter(keys).map(|key| async move {
            marker.check().await?;
            self.store.delete(&key).await
        });
        deletes.buffer_unordered(DELETES_MAX).try_collect().await
    }
}

/// True for an index, finished or temporary.
fn is_index_name(name: &str) -> bool {
    BackupId::parse(keys::final_name(name)).is_some()
}

/// True for a saved file, finished or temporary.
fn is_file_name(name: &str) -> bool {
    keys::parse_hash(keys::final_name(name)).is_some()
}

fn refused(failure: Failure, until: &str) -> Failure {
    if !is_unreadable(&failure) {
        return failure;
    }
    Failure::new(failure.code, format!("{failure}; nothing is pruned until {until}"))
}
