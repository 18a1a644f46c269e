//! The order in which backups were made. It is that of their ids, unless the cluster's time has gone back. Then a new
//! backup has a lower id than an older state, and a rank file beside its index says where it belongs.

use std::collections::BTreeMap;

use meridian_types::Failure;

use crate::chain::PointChains;
use crate::{Archive, BackupId, keys};

/// Stands between the id of a backup and its rank, in the name of a rank file.
const RANK_INFIX: &str = ".rank-";

/// All backups, each with its rank: its id, or a greater one that follows all states from before it.
#[derive(Debug)]
pub(crate) struct BackupOrder(BTreeMap<BackupId, BackupId>);

impl BackupOrder {
    pub(crate) fn rank_of<'a>(&'a self, backup: &'a BackupId) -> &'a BackupId {
        self.0.get(backup).unwrap_or(backup)
    }

    /// Returns the ids in ascending order.
    pub(crate) fn ids(&self) -> impl DoubleEndedIterator<Item = &BackupId> {
        self.0.keys()
    }

    pub(crate) fn newest_first(&self) -> Vec<BackupId> {
        let mut ids = Vec::from_iter(self.ids().rev().cloned());
        ids.sort_by(|one, other| self.rank_of(other).cmp(self.rank_of(one)));
        ids
    }
}

/// Returns the backup and the rank of a rank file's name.
pub(crate) fn parse_rank(name: &str) -> Option<(BackupId, BackupId)> {
    let (backup, rank) = name.split_once(RANK_INFIX)?;
    BackupId::parse(backup).zip(BackupId::parse(rank))
}

impl Archive {
    pub(crate) async fn backup_order(&self) -> Result<BackupOrder, Failure> {
        let is_known = |name: &str| BackupId::parse(name).is_some() || parse_rank(name).is_some();
        let names = self.store.list(keys::BACKUPS, is_known).await?;
        let ids = names.keys().filter_map(|name| BackupId::parse(name));
        let mut ranks: BTreeMap<_, _> = ids.map(|id| (id.clone(), id)).collect();
        for (backup, rank) in names.keys().filter_map(|name| parse_rank(name)) {
            ranks.entry(backup).and_modify(|known| *known = rank.max(known.clone()));
        }
        Ok(BackupOrder(ranks))
    }

    /// Returns the greatest rank of all backups, or the id of the cluster's last restore point if that is greater.
    pub(crate) async fn greatest_rank(&self, cluster: &str) -> Result<Option<BackupId>, Failure> {
        let of_backups = self.backup_order().await?.0.into_values().max();
        Ok(of_backups.max(PointChains::open(self, cluster, &<_>::default()).await?.last_point().await?))
    }

    /// Records that a backup was made after the state of this rank, unless its id says so.
    pub(crate) async fn rank_after(&self, backup: &BackupId, earlier: Option<&BackupId>) -> Result<(), Failure> {
        let Some(earlier) = earlier.filter(|earlier| *earlier >= backup) else { return Ok(()) };
        let rank = BackupId::at(earlier.time().saturating_add(BackupId::STEP_NANOS));
        let key = format!("{}{RANK_INFIX}{rank}", keys::index(backup));
        self.store.put_new(&key, format!("made after {earlier}\n").into()).await.map(drop)
    }
}
