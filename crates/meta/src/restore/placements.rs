//! The shards of a full restore. They first have only ids, so that nodes can take their files. Then they run beside the
//! cluster's empty shards, in placements of their own, and replace these when the restore is published.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::limits::{EPOCHS_MAX, PLACEMENTS_MAX, SHARD_ID_MAX, SHARDS_MAX};
use meridian_types::{Epoch, NodeId, ReplicaId, ShardId, SlotTable, Timestamp, identifier_is_valid};
use serde::{Deserialize, Serialize};

use super::{PendingRestore, malformed};
use crate::assignment::{Load, ReplicaNodes};
use crate::catalogue::{Catalogue, Placement, Shard};
use crate::placement::{PLACEMENT_CATALOGUE, PLACEMENT_DEFAULT, PlacementEpoch, Rules};
use crate::readers::ReaderRules;
use crate::reply::Refused;
use crate::resize::Publication;
use crate::sections::Section;
use crate::topology::Topology;

/// A placement of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SavedPlacement {
    /// Name of the placement.
    pub name: String,
    /// Rules that it gets.
    pub rules: Rules,
    /// Readers that it gets once it is published.
    pub readers: ReaderRules,
    /// Nodes that are down, and get no replica.
    pub absent: BTreeSet<NodeId>,
}

/// An epoch of a backup. Each is staged by itself, because the slot tables of a placement may not fit one command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SavedEpoch {
    /// The epoch, with the ids that the shards have in the backup.
    pub epoch: Epoch,
    /// Record of the resize that has begun it.
    pub publication: Option<Publication>,
    /// As [`Catalogue::request_floor`] returns it.
    pub request_floor: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct StagedPlacement {
    saved: SavedPlacement,
    /// Oldest first.
    epochs: Vec<SavedEpoch>,
    /// The new shards, by their ids in the backup.
    pub(super) shards: BTreeMap<ShardId, Shard>,
}

impl StagedPlacement {
    /// Returns the saved epoch of a new shard.
    pub(super) fn epoch_of(&self, new: ShardId) -> Option<&Epoch> {
        let (old, _) = self.shards.iter().find(|(_, shard)| shard.id == new)?;
        self.epochs.iter().map(|saved| &saved.epoch).find(|epoch| epoch.table.shards().contains(old))
    }
}

/// Returns the name of a placement until it is published. No other one can have a slash.
fn staging_name(name: &str) -> String {
    format!("restoring/{name}")
}

impl Catalogue {
    pub(super) fn stage_placement(
        &mut self,
        restore: &mut PendingRestore,
        saved: &SavedPlacement,
    ) -> Result<(), Refused> {
        if restore.placements.contains_key(&saved.name) {
            return Ok(());
        }
        if !identifier_is_valid(&saved.name) || saved.name == PLACEMENT_CATALOGUE {
            return Err(malformed("a placement has a wrong name"));
        }
        self.check_rules(&saved.name, &saved.rules, &saved.absent)?;
        self.check_readers(&saved.name, &saved.rules, &saved.readers, &BTreeSet::new())?;
        let staged = StagedPlacement { saved: saved.clone(), epochs: Vec::new(), shards: BTreeMap::new() };
        restore.placements.insert(saved.name.clone(), staged);
        Ok(())
    }

    pub(super) fn stage_epoch(
        &mut self,
        restore: &mut PendingRestore,
        placement: &str,
        saved: &SavedEpoch,
    ) -> Result<(), Refused> {
        let staged = restore.placements.get(placement).ok_or_else(|| malformed("an epoch has no placement"))?;
        if staged.epochs.contains(saved) {
            return Ok(());
        }
        let ids = saved.epoch.table.shards();
        if staged.epochs.len() >= EPOCHS_MAX || ids.iter().any(|id| staged.shards.contains_key(id)) {
            return Err(malformed("a placement has too many epochs, or a shard in two of them"));
        }
        let last = restore.shards().map(|(_, shard)| shard.id).fold(self.last_shard(), ShardId::max);
        let count = (restore.shards().count() + ids.len()) as u32;
        if count > SHARDS_MAX {
            return Err(Refused::ShardCount(count));
        }
        if last.0.saturating_add(count) > SHARD_ID_MAX {
            return Err(Refused::ShardIds(last));
        }
        let seats = self.seats_for(restore, &staged.saved, saved)?;
        let staged = restore.placements.get_mut(placement).expect("it was just found");
        for ((old, seats), new) in ids.iter().zip(seats).zip(last.0 + 1..) {
            // The files name the members, so no replica may form the group.
            staged.shards.insert(*old, Shard { former: None, ..self.seat_shard(ShardId(new), &seats) });
        }
        staged.epochs.push(saved.clone());
        Ok(())
    }

    /// Spreads shards as the rebalancer does: those of a resize by themselves, and all others together.
    fn seats_for(
        &self,
        restore: &PendingRestore,
        placement: &SavedPlacement,
        saved: &SavedEpoch,
    ) -> Result<Vec<ReplicaNodes>, Refused> {
        self.check_rules(&placement.name, &placement.rules, &placement.absent)?;
        let topology = Topology::of(self);
        let nodes: Vec<NodeId> = self.staying(&placement.absent).into_iter().map(|(node, _)| node).collect();
        let demand = topology.demand_beside_readers(&placement.rules, &placement.readers, &nodes);
        let others = restore.shards().flat_map(|(_, shard)| &shard.replicas).map(|replica| replica.node);
        let mut load = Load::empty(&topology, nodes.into_iter());
        match saved.publication {
            Some(_) => load = load.with_ties_broken_by(others),
            None => others.for_each(|node| load.add(&topology, node)),
        }
        let beside: Vec<_> = restore.shards().map(|(_, shard)| shard).filter(|_| saved.publication.is_none()).collect();
        let seats = self.assign(load, &demand, saved.epoch.table.shards().len() as u32, &beside);
        Ok(seats.expect("it was checked that the nodes are there"))
    }

    pub(super) fn start_shards(&mut self, restore: &PendingRestore) -> Result<(), Refused> {
        for StagedPlacement { saved, epochs, shards } in restore.placements.values() {
            let name = staging_name(&saved.name);
            let copies = saved.rules.copies() as u8;
            for SavedEpoch { epoch, publication, request_floor } in epochs {
                let id = self.next_epoch();
                let table = SlotTable::new(epoch.table.owners().iter().map(|old| shards[old].id).collect());
                let table = table.expect("each slot has an owner again");
                let first = table.shards()[0];
                let made = PlacementEpoch { placement: name.clone(), first, replica: ReplicaId(0), copies };
                self.placement_epochs.insert(id, made);
                self.epochs.insert(id, Epoch { id, range: epoch.range, table });
                self.resizes.published.extend(publication.clone().map(|record| (id, record)));
                self.resizes.request_floors.extend(request_floor.map(|floor| (id, floor)));
            }
            self.shards.extend(shards.values().map(|shard| (shard.id, shard.clone())));
            self.insert_placement(name, &saved.rules);
        }
        self.changed.extend([Section::Shards, Section::Epochs, Section::PlacementEpochs, Section::Resizes]);
        // Even a new cluster has one epoch of its own until the restore is published.
        self.check_epoch_count(EPOCHS_MAX + 1)
    }

    pub(super) fn publish_placements(&mut self, restore: &PendingRestore) -> Result<(), Refused> {
        if !restore.is_started || !restore.placements.contains_key(PLACEMENT_DEFAULT) {
            return Err(malformed("the shards of the restore do not run yet"));
        }
        for (name, placement) in &restore.placements {
            let staged = staging_name(name);
            self.remove_placement(name);
            self.placements.remove(&staged);
            self.rules.remove(&staged);
            self.insert_placement(name.clone(), &placement.saved.rules);
            self.set_reader_rules(name, &placement.saved.readers);
            for epoch in self.placement_epochs.values_mut().filter(|epoch| epoch.placement == staged) {
                epoch.placement.clone_from(name);
            }
        }
        // This cluster may have used these ids. The shards that it keeps get none of the restored rows.
        self.dropped.retain(|id, _| !restore.fields.contains_key(id));
        self.resend_fields();
        if self.placements.len() > PLACEMENTS_MAX {
            let why = format!("the cluster would have over {PLACEMENTS_MAX} placements: drop those that it has");
            return Err(Refused::Contradiction(why));
        }
        self.check_epoch_count(EPOCHS_MAX)?;
        let count = self.shards.len() as u32;
        if count > SHARDS_MAX { Err(Refused::ShardCount(count)) } else { Ok(()) }
    }

    pub(super) fn discard_placements(&mut self, restore: &PendingRestore) {
        restore.shards().for_each(|(_, shard)| self.note_dropped(shard));
        restore.placements.keys().for_each(|name| self.remove_placement(&staging_name(name)));
    }

    fn check_epoch_count(&self, limit: usize) -> Result<(), Refused> {
        if self.epochs.len() > limit {
            let why = format!("the cluster would have over {EPOCHS_MAX} epochs with its own: restore into a new one");
            return Err(Refused::Contradiction(why));
        }
        Ok(())
    }

    fn insert_placement(&mut self, name: String, rules: &Rules) {
        self.rules.insert(name.clone(), rules.clone());
        self.placements.insert(name.clone(), Placement { name, replication: rules.copies() as u8 });
        self.changed.extend([Section::Rules, Section::Placements]);
    }
}
