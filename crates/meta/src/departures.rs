//! Nodes that leave the cluster. What they hold goes to other nodes, and then they are forgotten. Their ids and nonces
//! are remembered for ever, so that a node that was off meanwhile is told.

use std::collections::BTreeSet;

use meridian_types::{Mutant, NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::catalogue::{Catalogue, Shard};
use crate::moves::{Move, MoveReason};
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// The way in which a node leaves. The order is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Departure {
    /// It hands over what it holds.
    Leaves,
    /// It is lost for good. Its addresses are free at once.
    IsLost,
}

impl Catalogue {
    /// Returns the way in which a node leaves, if it does.
    pub fn departure(&self, node: NodeId) -> Option<Departure> {
        self.departures.get(&node).copied()
    }

    /// Returns the nodes that leave.
    pub fn leaving(&self) -> BTreeSet<NodeId> {
        self.departures.keys().copied().collect()
    }

    /// Returns the nodes that were removed.
    pub fn forgotten(&self) -> impl Iterator<Item = NodeId> {
        self.forgotten.keys().copied()
    }

    /// True if the node was removed.
    pub fn is_forgotten(&self, node: NodeId) -> bool {
        self.forgotten.contains_key(&node)
    }

    /// True if the node may lead groups at this time.
    pub fn may_lead(&self, node: NodeId, now: Timestamp) -> bool {
        !self.departures.contains_key(&node) && !self.is_drained(node, now)
    }

    /// True if a copy of a shard is on the node, or on its way there or away.
    pub fn holds_copies(&self, node: NodeId) -> bool {
        let moves = |moving: &Move| moving.is_under_way() && (moving.is_from(node) || moving.is_to(node));
        let has = |shard: &Shard| self.replica_on(shard, node).is_some();
        let recovered = self.recoveries().values().flat_map(|recovery| &recovery.next);
        self.shards.values().chain(recovered).any(has) || self.moves().any(moves)
    }

    /// Has nodes leave, or stay if `how` is `None`.
    pub(crate) fn remove_nodes(
        &mut self,
        nodes: &BTreeSet<NodeId>,
        how: Option<Departure>,
        now: Timestamp,
    ) -> Result<Reply, Refused> {
        if let Some(unknown) = nodes.iter().find(|id| !self.nodes.contains_key(id) && !self.is_forgotten(**id)) {
            return Err(Refused::UnknownNode(*unknown));
        }
        if let Some(removed) = nodes.iter().find(|id| how.is_none() && self.is_forgotten(**id)) {
            return Err(Refused::Removed(*removed));
        }
        let Some(how) = how else {
            let staying: Vec<NodeId> = nodes.iter().filter(|id| self.departures.contains_key(id)).copied().collect();
            if staying.is_empty() {
                return Ok(Reply::Leaving);
            }
            self.departures.retain(|id, _| !staying.contains(id));
            self.change([Section::Departures]);
            let is_meant = |moving: &Move| {
                let from = moving.from.is_some_and(|from| staying.contains(&from.node));
                moving.reason == MoveReason::Leaves && from
            };
            self.cancel_moves(is_meant, now);
            return Ok(Reply::Leaving);
        };
        let known = nodes.iter().filter(|id| self.nodes.contains_key(id)).copied();
        let new: Vec<NodeId> = known.filter(|id| self.departure(*id) != Some(how)).collect();
        if new.is_empty() {
            return Ok(Reply::Leaving);
        }
        if how == Departure::Leaves {
            self.check_placements_without(&new.iter().copied().collect())?;
        }
        // A lost node may leave although nobody can take its copies yet: a new one comes in its place.
        if !self.nodes.keys().any(|id| !new.contains(id) && !self.departures.contains_key(id)) {
            return Err(Refused::NoneLeft);
        }
        if how == Departure::IsLost {
            let is_lost = |node: NodeId| new.contains(&node) || self.departure(node) == Some(Departure::IsLost);
            let gone = self.shards.values().find(|shard| shard.replicas.iter().all(|replica| is_lost(replica.node)));
            if let Some(shard) = gone {
                return Err(Refused::LastReplica { shard: shard.id, replica: shard.replicas[0].id });
            }
        }
        self.departures.extend(new.iter().map(|id| (*id, how)));
        self.change([Section::Departures]);
        self.cancel_moves(|moving| moving.to.is_some_and(|to| new.contains(&to.node)), now);
        Ok(Reply::Leaving)
    }

    /// Removes a node that leaves and holds nothing any more.
    pub(crate) fn forget_node(&mut self, id: NodeId) -> Result<Reply, Refused> {
        if self.is_forgotten(id) {
            return Ok(Reply::Leaving);
        }
        if !self.departures.contains_key(&id) || (self.holds_copies(id) && !Mutant::ForgetTooEarly.is_planted()) {
            return Err(Refused::StillNeeded(id));
        }
        let node = self.nodes.remove(&id).ok_or(Refused::UnknownNode(id))?;
        self.forgotten.insert(id, node.nonce);
        self.departures.remove(&id);
        self.versions.nodes.remove(&id);
        self.locations.remove(&id);
        self.drains.remove(&id);
        let all = [Section::Nodes, Section::Forgotten, Section::Departures, Section::Versions, Section::Locations];
        self.change(all.into_iter().chain([Section::Drains]));
        Ok(Reply::Leaving)
    }

    /// Returns a contradiction in what is known of leaving and removed nodes, if there is one.
    pub(crate) fn wrong_departure(&self) -> Option<&'static str> {
        let given = |id: &NodeId| (1..self.counters.next_node).contains(&id.0);
        match () {
            () if !self.departures.keys().all(|id| self.nodes.contains_key(id)) => Some("an unknown node leaves"),
            () if self.forgotten.keys().any(|id| self.nodes.contains_key(id)) => Some("a node is there and removed"),
            () if !self.forgotten.keys().all(given) => Some("a removed node was never there"),
            () => None,
        }
    }
}
