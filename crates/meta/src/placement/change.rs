//! Creates placements and changes them.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat_n;

use meridian_types::limits::{PLACEMENTS_MAX, SHARDS_MAX};
use meridian_types::{Duration, Epoch, NodeId, ShardId, TimeRange, identifier_is_valid};
use serde::{Deserialize, Serialize};

use super::{PLACEMENT_CATALOGUE, PlacementEpoch, Rules, SpreadGroup};
use crate::assignment::{Load, ReplicaNodes};
use crate::catalogue::{Catalogue, Placement, Shard};
use crate::readers::ReaderRules;
use crate::reply::{Refused, Reply};
use crate::ring::slot_table;
use crate::sections::Section;
use crate::topology::{Topology, crowd};

/// Shards of a new placement that does not say how many.
const SHARDS_DEFAULT: u32 = 8;

/// A placement as an operator wants it. The order of fields is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PlacementChange {
    /// Name of the placement.
    pub name: String,
    /// Number of shards. `None` leaves it as it is, or takes the default for a new placement.
    pub shards: Option<u32>,
    /// Rules for the voters.
    pub rules: Rules,
    /// Rules for the readers.
    pub readers: ReaderRules,
    /// Time until the shards of a resize take over.
    pub start_in: Duration,
    /// Nodes that do not answer. The shards of a resize avoid them.
    pub absent: BTreeSet<NodeId>,
}

impl Catalogue {
    /// Applies the command of version 0.2, which knows neither readers nor resizing.
    pub(crate) fn apply_placement(&mut self, name: &str, shards: Option<u32>, rules: &Rules) -> Result<Reply, Refused> {
        let own = self.newest_shards(name).len();
        if let Some(shards) = shards.filter(|shards| own > 0 && *shards as usize != own) {
            let why = format!("it has {own} shards, and their number cannot change to {shards}");
            return Err(Refused::Placement { name: name.to_owned(), why });
        }
        self.change_placement(&PlacementChange {
            name: name.to_owned(),
            shards,
            rules: rules.clone(),
            readers: self.reader_rules(name),
            start_in: Duration::default(),
            absent: BTreeSet::new(),
        })
    }

    pub(crate) fn change_placement(&mut self, change: &PlacementChange) -> Result<Reply, Refused> {
        let PlacementChange { name, shards, rules, readers, .. } = change;
        if !identifier_is_valid(name) {
            let why = "its name must be one that a database could have".into();
            return Err(Refused::Placement { name: name.clone(), why });
        }
        self.check_not_restoring(None)?;
        if let Some(shards) = shards.filter(|shards| name == PLACEMENT_CATALOGUE && *shards > 0) {
            let why = format!("it has 0 shards, and their number cannot change to {shards}");
            return Err(Refused::Placement { name: name.clone(), why });
        }
        let has_other_rules = self.rules(name) != *rules || self.reader_rules(name) != *readers;
        let cancels = self.resizes().contains_key(name) && *shards == Some(self.newest_shards(name).len() as u32);
        // A resize can be cancelled even if nodes were lost meanwhile.
        if has_other_rules || !cancels {
            self.check_rules(name, rules, &BTreeSet::new())?;
            self.check_readers(name, rules, readers, &BTreeSet::new())?;
        }
        let last_before = self.last_shard();
        match shards {
            _ if name == PLACEMENT_CATALOGUE => {}
            _ if !self.placements.contains_key(name) => self.found(change)?,
            Some(count) => self.resize(change, *count)?,
            None => {}
        }
        if has_other_rules {
            self.set_rules(change);
        }
        self.add_first_readers(last_before, change);
        Ok(Reply::Placed)
    }

    fn set_rules(&mut self, PlacementChange { name, rules, readers, .. }: &PlacementChange) {
        if let Some(placement) = self.placements.get_mut(name) {
            placement.replication = rules.copies() as u8;
        }
        self.rules.insert(name.clone(), rules.clone());
        self.set_reader_rules(name, readers);
        self.change([Section::Rules, Section::Placements, Section::Shards]);
        self.all_shards_of(name).into_iter().for_each(|shard| self.choose_leader(shard));
    }

    /// Gives the shards after `last_before` all their readers at once, since there is nothing to copy.
    fn add_first_readers(&mut self, last_before: ShardId, change: &PlacementChange) {
        let topology = Topology::of(self);
        let mut counts: BTreeMap<NodeId, usize> =
            self.staying(&change.absent).into_iter().map(|(node, _)| (node, 0)).collect();
        let shards: Vec<Shard> = self.shards.values().filter(|shard| shard.id > last_before).cloned().collect();
        for shard in shards {
            let mut taken = Vec::new();
            for region in change.readers.iter().flat_map(|(region, count)| repeat_n(region, usize::from(*count))) {
                let free = counts.iter_mut().filter(|(node, _)| {
                    self.nodes[*node].region == *region && self.replica_on(&shard, **node).is_none()
                });
                if let Some((node, count)) =
                    free.min_by_key(|(node, count)| (crowd(&taken, topology.at(**node)), **count))
                {
                    *count += 1;
                    taken.push(topology.at(*node));
                    self.add_reader(shard.id, *node, None);
                }
            }
        }
    }

    /// Makes the shards of a new placement, and the table in which they own the slots.
    fn found(&mut self, PlacementChange { name, shards, rules, readers, .. }: &PlacementChange) -> Result<(), Refused> {
        if self.placements.len() >= PLACEMENTS_MAX {
            let why = format!("the cluster has {PLACEMENTS_MAX} placements, the limit: change one of them");
            return Err(Refused::Placement { name: name.clone(), why });
        }
        self.check_room_for_epoch()?;
        let count = shards.unwrap_or(SHARDS_DEFAULT);
        let all = (self.shards.len() as u32).saturating_add(count);
        if count == 0 || all > SHARDS_MAX || self.last_shard().0.checked_add(count).is_none() {
            return Err(Refused::ShardCount(all));
        }
        let topology = Topology::of(self);
        let nodes: Vec<NodeId> = self.nodes.keys().copied().filter(|id| self.departure(*id).is_none()).collect();
        let demand = topology.demand_beside_readers(rules, readers, &nodes);
        let mut load = Load::empty(&topology, nodes.into_iter());
        self.shards.values().flat_map(|shard| &shard.replicas).for_each(|replica| load.add(&topology, replica.node));
        let groups = self.spread_groups();
        let beside: Vec<_> = self.shards.values().filter(|shard| groups[&shard.id] == SpreadGroup::Original).collect();
        let seats = self.assign(load, &demand, count, &beside).expect("it was checked that the nodes are there");
        let (ids, made) = self.add_shards(name, &seats);
        let id = self.next_epoch();
        self.epochs.insert(id, Epoch { id, range: TimeRange::ALL, table: slot_table(&ids) });
        self.placements.insert(name.clone(), Placement { name: name.clone(), replication: made.copies });
        self.placement_epochs.insert(id, made);
        self.changed.extend([Section::Epochs, Section::PlacementEpochs]);
        Ok(())
    }

    /// Makes the shards of one epoch, with ids that were never used.
    pub(crate) fn add_shards(&mut self, placement: &str, seats: &[ReplicaNodes]) -> (Vec<ShardId>, PlacementEpoch) {
        let made = PlacementEpoch {
            placement: placement.to_owned(),
            first: ShardId(self.last_shard().0 + 1),
            replica: self.next_replica(),
            copies: seats.first().map_or(0, |seats| seats.nodes.len() as u8),
        };
        let ids: Vec<ShardId> = (made.first.0..=u32::MAX).take(seats.len()).map(ShardId).collect();
        for (id, seats) in ids.iter().zip(seats) {
            let shard = self.seat_shard(*id, seats);
            self.shards.insert(*id, shard);
        }
        self.changed.insert(Section::Shards);
        (ids, made)
    }
}
