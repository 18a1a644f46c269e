//! Faults of single nodes, and the nodes that an operator must start.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::v1;
use meridian_types::{Code, GroupId, NodeId};

use super::group::{GroupHealth, runs};
use super::{Wording, group_names, list, names_where, start};

/// The nodes of a status, by id.
pub(super) struct Nodes<'a>(BTreeMap<NodeId, (&'a v1::Node, &'a v1::NodeState)>);

impl<'a> Nodes<'a> {
    pub(super) fn of(status: &'a v1::ClusterStatusReply) -> Self {
        let known = status.nodes.iter().filter_map(|state| Some((state.node.as_ref()?, state)));
        Self(known.map(|(node, state)| (NodeId(node.id), (node, state))).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &'a v1::NodeState)> {
        self.0.iter().map(|(id, (_, state))| (*id, *state))
    }

    /// Returns a node that answers. The zone and the provider of others are unknown.
    pub(super) fn reachable(&self, id: NodeId) -> Option<&'a v1::Node> {
        self.0.get(&id).filter(|(_, state)| state.reachable).map(|(node, _)| *node)
    }

    /// Counts the nodes that are neither decommissioned nor lost.
    pub(super) fn staying(&self) -> usize {
        self.0.values().filter(|(node, _)| node.departure() == v1::Departure::Unspecified).count()
    }

    pub(super) fn is_in(&self, id: NodeId, region: &str) -> bool {
        self.0.get(&id).is_some_and(|(node, _)| node.region == region)
    }

    pub(super) fn is_full(&self, id: NodeId) -> bool {
        self.0.get(&id).and_then(|(_, state)| state.disk).is_some_and(|disk| disk.state() == v1::DiskState::Full)
    }

    /// Returns the nodes that only need to be started.
    pub(super) fn down(&self) -> BTreeSet<NodeId> {
        let down = self.0.iter().filter(|(_, (node, state))| {
            !state.reachable && node.departure() != v1::Departure::Lost && stranger(state).is_none()
        });
        down.map(|(id, _)| *id).collect()
    }

    /// Names nodes that restore every quorum: all that do so alone, or else a set of which each one is needed.
    pub(super) fn quorum_remedy(&self, groups: &[GroupHealth]) -> String {
        let stopped: Vec<&GroupHealth> = groups.iter().filter(|group| !group.has_quorum).collect();
        let voters = stopped.iter().flat_map(|group| &group.voters).copied();
        let mut needed: BTreeSet<NodeId> = voters.filter(|id| self.reachable(*id).is_none()).collect();
        let alone: Vec<_> = needed.iter().filter(|id| restores(&stopped, &[**id].into())).collect();
        if !alone.is_empty() {
            return format!(": start {}", list(alone, "or"));
        }
        // Nodes that may have lost their disks are left out first.
        let down = self.down();
        let mut candidates: Vec<NodeId> = needed.iter().rev().copied().collect();
        candidates.sort_by_key(|id| down.contains(id));
        for id in candidates {
            needed.remove(&id);
            if !restores(&stopped, &needed) {
                needed.insert(id);
            }
        }
        start(&needed)
    }

    /// Describes what is wrong with each node, apart from being down.
    pub(super) fn faults(&self, groups: &[GroupHealth], wording: Wording) -> Vec<String> {
        let faults = self.0.iter().flat_map(|(id, (node, state))| {
            let rollback = state.rolled_back.then(|| {
                format!("{id} has started from an older copy of its directory: it needs all other nodes to catch up")
            });
            [
                disk_fault(*id, state),
                membership_fault(node, state, groups, wording),
                replica_fault(*id, state, groups, wording),
                rollback,
            ]
        });
        faults.flatten().collect()
    }
}

fn restores(stopped: &[&GroupHealth], started: &BTreeSet<NodeId>) -> bool {
    stopped.iter().all(|group| group.is_quorum(group.serving.len() + group.voters.intersection(started).count()))
}

/// Describes the process at a node's address, if one answers that is no member of this cluster.
fn stranger(state: &v1::NodeState) -> Option<&'static str> {
    match u16::try_from(state.error_code).ok().and_then(Code::from_number)? {
        Code::WrongCluster => Some("a node of another cluster"),
        Code::NotReady => Some("a node that is starting or has an empty directory"),
        _ => None,
    }
}

fn disk_fault(id: NodeId, state: &v1::NodeState) -> Option<String> {
    let disk = state.disk?;
    let how = match v1::DiskState::try_from(disk.state) {
        Ok(v1::DiskState::Unspecified) => return None,
        Ok(v1::DiskState::Full) => "full",
        Ok(v1::DiskState::Low) | Err(_) => "nearly full",
    };
    Some(format!("the disk of {id} is {how} ({} MiB free): free space or grow the volume", disk.free_bytes >> 20))
}

fn membership_fault(
    node: &v1::Node,
    state: &v1::NodeState,
    groups: &[GroupHealth],
    wording: Wording,
) -> Option<String> {
    let id = NodeId(node.id);
    let held = groups.iter().filter(|group| group.voters.contains(&id));
    let is_needed = held.clone().any(|group| !group.has_quorum);
    if node.departure() == v1::Departure::Lost {
        return Some(match held.filter(|group| group.id != GroupId::META).count() {
            _ if is_needed => format!(
                "{id} is marked lost, but can still restore {}: keep its disk",
                wording.pick("a majority", "quorum")
            ),
            0 => format!("{id} is marked lost, and is not removed yet"),
            1 => format!("{id} is marked lost: 1 replica is still to be rebuilt"),
            count => format!("{id} is marked lost: {count} replicas are still to be rebuilt"),
        });
    }
    let fault = format!("the address of {id} is used by {} ({})", stranger(state)?, state.error);
    // Replacing a node needs the quorums of its shards and of the catalogue.
    let can_replace = !is_needed && groups.first().is_some_and(|catalogue| catalogue.has_quorum);
    let otherwise =
        if can_replace { format!(", or run `meridian cluster replace {id}` if that is lost") } else { String::new() };
    Some(format!("{fault}: run {id} with its original disk{otherwise}"))
}

fn replica_fault(id: NodeId, state: &v1::NodeState, groups: &[GroupHealth], wording: Wording) -> Option<String> {
    if !state.reachable {
        return None;
    }
    if let Some(broken) = state.groups.iter().find(|replica| !runs(replica)) {
        let alike = state.groups.iter().filter(|replica| replica.role == broken.role);
        let names = group_names(alike.map(|replica| GroupId(replica.group)));
        return Some(format!("{id} has {} replicas of {names}: see its log", broken.role));
    }
    let names = names_where(groups, |group| group.voters.contains(&id) && !group.serving.contains(&id))?;
    Some(format!(
        "{id} has not started its replicas of {names}: if it {}, see its log",
        wording.pick("lasts", "persists")
    ))
}
