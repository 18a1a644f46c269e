//! Drops placements. The ids of their shards and epochs are never used again: a node that was down may still have the
//! files, and a router the slot table.

use std::collections::BTreeMap;

use meridian_types::{Epoch, EpochId, Incarnation, ShardId};
use serde::{Deserialize, Serialize};

use super::PLACEMENT_DEFAULT;
use crate::catalogue::{Catalogue, Shard};
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// Ids that dropped placements have used.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct DroppedShards {
    shards: BTreeMap<ShardId, Incarnation>,
    last_epoch: Option<EpochId>,
}

impl Catalogue {
    /// Returns the shards of dropped placements. Nodes remove their replicas of these.
    pub fn dropped_shards(&self) -> &BTreeMap<ShardId, Incarnation> {
        &self.dropped_shards.shards
    }

    /// Removes a placement and its shards. That of the catalogue only loses its rules.
    pub(crate) fn drop_placement(&mut self, name: &str) -> Result<Reply, Refused> {
        self.check_not_restoring(None)?;
        self.check_unused(name)?;
        self.remove_placement(name);
        self.change([]);
        Ok(Reply::Confirmed)
    }

    pub(crate) fn remove_placement(&mut self, name: &str) {
        let shards = self.shards_of(name);
        for id in &shards {
            self.shards.remove(id).iter().for_each(|shard| self.note_dropped(shard));
            self.recoveries.pending.remove(id);
        }
        for Epoch { id, .. } in self.epochs_of(name) {
            self.epochs.remove(&id);
            self.placement_epochs.remove(&id);
            self.dropped_shards.last_epoch = self.dropped_shards.last_epoch.max(Some(id));
        }
        // A dropped database waits only for shards of its own placement, and these will never confirm.
        self.dropped.retain(|_, database| database.waiting.is_disjoint(&shards));
        self.forget_moves_of(&shards);
        self.placements.remove(name);
        self.rules.remove(name);
        self.changed.extend([Section::Placements, Section::Rules, Section::Shards, Section::Recoveries]);
        self.changed.extend([Section::Epochs, Section::PlacementEpochs, Section::Dropped]);
    }

    /// Has the nodes remove what they have of a shard.
    pub(crate) fn note_dropped(&mut self, shard: &Shard) {
        self.dropped_shards.shards.insert(shard.id, shard.incarnation);
        self.changed.insert(Section::DroppedShards);
    }

    fn check_unused(&self, name: &str) -> Result<(), Refused> {
        let staged = self.restores().values().flat_map(|restore| restore.databases.values());
        let staged = staged.flat_map(|database| &database.policies).map(|policy| &policy.stored);
        let why = if name == PLACEMENT_DEFAULT {
            "it cannot be dropped, because new databases are created in it".to_owned()
        } else if let Some(database) = self.databases.values().chain(staged).find(|database| database.placement == name)
        {
            format!("it holds database {:?}: drop its databases first", database.name)
        } else if self.has_rules(name) {
            return Ok(());
        } else {
            return Err(Refused::NoPlacement(name.to_owned()));
        };
        Err(Refused::Placement { name: name.to_owned(), why })
    }

    /// Returns the greatest id that a shard has ever had.
    pub(crate) fn last_shard(&self) -> ShardId {
        let last = self.shards.keys().next_back().max(self.dropped_shards().keys().next_back());
        last.copied().unwrap_or(ShardId(0))
    }

    /// Returns an id that no epoch has ever had.
    pub(crate) fn next_epoch(&self) -> EpochId {
        let last = self.epochs.keys().next_back().copied().max(self.dropped_shards.last_epoch);
        EpochId(last.map_or(0, |epoch| epoch.0 + 1))
    }
}
