//! Finds the epochs and shards of a placement, and the placement of a shard.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{Epoch, EpochId, ReplicaId, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

use super::PLACEMENT_DEFAULT;
use crate::catalogue::{Catalogue, Shard};

/// The shards of a placement's epoch, which were made all at once. The shards with which the cluster began have none
/// of these.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PlacementEpoch {
    pub(crate) placement: String,
    /// Shards from this one on, as many as the epoch's table has.
    pub(crate) first: ShardId,
    /// The first replica of the first shard. The ids of the others follow, in the order of the shards. 0 after a
    /// restore, whose groups nobody forms.
    pub(crate) replica: ReplicaId,
    pub(crate) copies: u8,
}

/// Shards whose replicas and leaders are spread over the nodes together. Old shards are nearly idle, so they must not
/// make up for new ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum SpreadGroup {
    /// The shards with which all placements began.
    Original,
    /// The shards of one resize, named by the first.
    Resized(ShardId),
}

impl Catalogue {
    /// Returns the placement whose shards have this epoch.
    pub fn placement_of_epoch(&self, epoch: EpochId) -> &str {
        self.placement_epochs.get(&epoch).map_or(PLACEMENT_DEFAULT, |made| &made.placement)
    }

    /// Returns the placement of a shard, published or not.
    pub fn placement_of(&self, shard: ShardId) -> &str {
        self.origin_of(shard).map_or(PLACEMENT_DEFAULT, |made| &made.placement)
    }

    /// Returns the epoch of a shard; `None` while its resize is not published.
    pub fn epoch_of(&self, shard: ShardId) -> Option<&Epoch> {
        self.epochs.values().find(|epoch| epoch.table.shards().binary_search(&shard).is_ok())
    }

    /// Returns the shards of all published epochs of a placement. No others have any of its rows.
    pub fn shards_of(&self, placement: &str) -> BTreeSet<ShardId> {
        let epochs = self.epochs.values().filter(|epoch| self.placement_of_epoch(epoch.id) == placement);
        epochs.flat_map(|epoch| epoch.table.shards().iter().copied()).collect()
    }

    /// Returns the shards of a placement with those of its resize, to which a request under way may yet be sent on.
    pub(crate) fn all_shards_of(&self, placement: &str) -> BTreeSet<ShardId> {
        let mut shards = self.shards_of(placement);
        shards.extend(self.resizes().get(placement).iter().flat_map(|resize| &resize.shards));
        shards
    }

    /// Returns the shards of the newest published epoch of a placement, ascending.
    pub fn newest_shards(&self, placement: &str) -> &[ShardId] {
        self.newest_epoch(placement).map_or(&[], |epoch| epoch.table.shards())
    }

    pub(crate) fn newest_epoch(&self, placement: &str) -> Option<&Epoch> {
        self.epochs.values().rfind(|epoch| self.placement_of_epoch(epoch.id) == placement)
    }

    /// True if a shard still has the replicas with which it was formed. Their ids were assigned in the order of the
    /// shards, and are never reused.
    pub fn has_first_replicas(&self, shard: &Shard) -> bool {
        let own = self.origin_of(shard.id).map(|made| (made.first.0, made.replica.0, made.copies));
        let begun = self.formation.as_ref().map(|formation| (1, 1, formation.replication));
        let Some((first, replica, copies)) = own.or(begun) else { return false };
        let first = replica + u64::from(shard.id.0 - first) * u64::from(copies);
        shard.replicas.iter().map(|replica| replica.id.0).eq(first..first + u64::from(copies))
    }

    fn origin_of(&self, shard: ShardId) -> Option<&PlacementEpoch> {
        match self.epoch_of(shard) {
            Some(epoch) => self.placement_epochs.get(&epoch.id),
            None => Some(&self.resizes().values().find(|resize| resize.shards.binary_search(&shard).is_ok())?.epoch),
        }
    }

    /// Returns the group of each shard.
    pub(crate) fn spread_groups(&self) -> BTreeMap<ShardId, SpreadGroup> {
        let mut groups: BTreeMap<_, _> = self.shards.keys().map(|shard| (*shard, SpreadGroup::Original)).collect();
        let later = self
            .epochs
            .values()
            .filter(|epoch| epoch.range.start() > Timestamp::MIN || self.publication(epoch.id).is_some());
        let pending = self.resizes().values().map(|resize| resize.shards.as_slice());
        for shards in later.map(|epoch| epoch.table.shards()).chain(pending) {
            groups.extend(shards.iter().map(|shard| (*shard, SpreadGroup::Resized(shards[0]))));
        }
        groups
    }
}
