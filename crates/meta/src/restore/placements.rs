//! The shards of a full restore. They first have only ids, so that nodes can take their files. Then they run beside the
//! cluster's empty shards, in placements of their own, and replace these when the restore is published.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::limits::{PLACEMENTS_MAX, SHARDS_MAX};
use meridian_types::{Epoch, NodeId, ReplicaId, ShardId, SlotTable, identifier_is_valid};
use serde::{Deserialize, Serialize};

use super::{PendingRestore, malformed};
use crate::catalogue::{Catalogue, Placement, Shard};
use crate::place::{Load, place};
use crate::placement::{PLACEMENT_CATALOGUE, PLACEMENT_DEFAULT, PlacementEpoch, Rules};
use crate::reply::Refused;
use crate::sections::Section;
use crate::sites::Sites;

/// A placement of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SavedPlacement {
    /// Name of the placement.
    pub name: String,
    /// Rules that it gets.
    pub rules: Rules,
    /// Epochs, with the ids that the shards have in the backup.
    pub epochs: Vec<Epoch>,
    /// Nodes that are down, and get no replica.
    pub absent: BTreeSet<NodeId>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct StagedPlacement {
    saved: SavedPlacement,
    /// The new shards, by their ids in the backup.
    pub(super) shards: BTreeMap<ShardId, Shard>,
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
        if !identifier_is_valid(&saved.name) || saved.name == PLACEMENT_CATALOGUE || saved.epochs.is_empty() {
            return Err(malformed("a placement has a wrong name, or no shards"));
        }
        self.check_rules(&saved.name, &saved.rules, &saved.absent)?;
        let ids: BTreeSet<ShardId> = saved.epochs.iter().flat_map(|epoch| epoch.table.shards()).copied().collect();
        let last = restore.shards().map(|(_, shard)| shard.id).fold(self.last_shard(), ShardId::max);
        let count = (restore.shards().count() + ids.len()) as u32;
        if count > SHARDS_MAX || last.0.checked_add(count + 1).is_none() {
            return Err(Refused::ShardCount(count));
        }
        let sites = Sites::of(self);
        let mut load = Load::empty(&sites, self.staying(&saved.absent).into_iter().map(|(node, _)| node));
        restore.shards().flat_map(|(_, shard)| &shard.replicas).for_each(|replica| load.add(&sites, replica.node));
        let seats = place(&mut load, &sites, &sites.demand(&saved.rules), ids.len() as u32);
        let seats = seats.expect("it was checked that the nodes are there");
        let mut shards = BTreeMap::new();
        for ((old, seats), new) in ids.into_iter().zip(seats).zip(last.0 + 1..) {
            // The files name the members, so no replica may form the group.
            shards.insert(old, Shard { former: None, ..self.seat_shard(ShardId(new), &seats) });
        }
        restore.placements.insert(saved.name.clone(), StagedPlacement { saved: saved.clone(), shards });
        Ok(())
    }

    pub(super) fn start_shards(&mut self, restore: &PendingRestore) {
        for StagedPlacement { saved, shards } in restore.placements.values() {
            let name = staging_name(&saved.name);
            let copies = saved.rules.copies() as u8;
            for epoch in &saved.epochs {
                let id = self.next_epoch();
                let table = SlotTable::new(epoch.table.owners().iter().map(|old| shards[old].id).collect());
                let table = table.expect("each slot has an owner again");
                let first = table.shards()[0];
                let made = PlacementEpoch { placement: name.clone(), first, replica: ReplicaId(0), copies };
                self.placement_epochs.insert(id, made);
                self.epochs.insert(id, Epoch { id, range: epoch.range, table });
            }
            self.shards.extend(shards.values().map(|shard| (shard.id, shard.clone())));
            self.insert_placement(name, &saved.rules);
        }
        self.changed.extend([Section::Shards, Section::Epochs, Section::PlacementEpochs]);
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
        let count = self.shards.len() as u32;
        if count > SHARDS_MAX { Err(Refused::ShardCount(count)) } else { Ok(()) }
    }

    pub(super) fn discard_placements(&mut self, restore: &PendingRestore) {
        restore.shards().for_each(|(_, shard)| self.note_dropped(shard));
        restore.placements.keys().for_each(|name| self.remove_placement(&staging_name(name)));
    }

    fn insert_placement(&mut self, name: String, rules: &Rules) {
        self.rules.insert(name.clone(), rules.clone());
        self.placements.insert(name.clone(), Placement { name, replication: rules.copies() as u8 });
        self.changed.extend([Section::Rules, Section::Placements]);
    }
}
