//! Voters, leader and quorum of each group. The voters are those of the Raft group, which may differ from the replicas
//! that the catalogue lists.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::v1;
use meridian_types::{GroupId, NodeId};

use super::nodes::Nodes;

/// A leader that last heard from a quorum longer ago than this may have lost it.
const HEARD_MS: u64 = 5_000;

/// Health of one Raft group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupHealth {
    /// Id of the group.
    pub id: GroupId,
    /// Name of its placement; `catalogue` for the catalogue's group.
    pub placement: String,
    /// Number of voters. It exceeds the length of `voters` if the node of one is unknown.
    pub voter_count: usize,
    /// Nodes of the voters.
    pub voters: BTreeSet<NodeId>,
    /// Nodes of the voters that run.
    pub serving: BTreeSet<NodeId>,
    /// Node of the leader, if a quorum has recently answered it.
    pub leader: Option<NodeId>,
    /// True if a quorum runs, or answers the leader.
    pub has_quorum: bool,
    /// False if the leader's disk is full, or if there is no quorum without the full disks.
    pub has_space: bool,
    /// Nodes of the read-only replicas.
    pub readers: BTreeSet<NodeId>,
    /// Nodes of the read-only replicas that run and have data.
    pub serving_readers: BTreeSet<NodeId>,
    /// True for a shard of a resize that is not published. No write or query needs it yet.
    pub is_pending: bool,
}

impl GroupHealth {
    /// True if the group can acknowledge a write.
    pub fn can_write(&self) -> bool {
        self.leader.is_some() && self.has_space
    }

    /// True if so many voters are a quorum.
    pub fn is_quorum(&self, voters: usize) -> bool {
        2 * voters > self.voter_count
    }
}

/// Reports of a group's replicas by replica id, each with its node.
type ReplicaReports<'a> = BTreeMap<u64, (NodeId, &'a v1::GroupState)>;

/// Judges the catalogue's group and the shards of the catalogue. Leftover replicas of dropped shards do not count.
pub(super) fn all(status: &v1::ClusterStatusReply, nodes: &Nodes<'_>) -> Vec<GroupHealth> {
    let mut reports = BTreeMap::<u32, ReplicaReports<'_>>::new();
    for (node, state) in nodes.iter() {
        for group in &state.groups {
            reports.entry(group.group).or_default().insert(group.replica, (node, group));
        }
    }
    // Every node has a replica of the catalogue, whose id is the node's own number.
    let listed = nodes.iter().map(|(node, _)| (node.0.into(), node)).collect();
    let catalogue = reports.remove(&GroupId::META.0).unwrap_or_default();
    let mut groups = vec![judge(GroupId::META, "catalogue", &listed, &catalogue, nodes)];
    // A router of 0.2 reports no ranges.
    let has_ranges = status.shards.iter().any(|shard| shard.range.is_some());
    for shard in &status.shards {
        let listed = shard.replicas.iter().map(|replica| (replica.id, NodeId(replica.node))).collect();
        let placement = if shard.placement.is_empty() { "default" } else { &shard.placement };
        let reports = reports.remove(&shard.id).unwrap_or_default();
        let readers = shard.readers.iter().filter_map(|reader| reports.get(&reader.id));
        let serving = readers.filter(|(_, state)| runs(state) && state.applied_index.is_some());
        groups.push(GroupHealth {
            readers: shard.readers.iter().map(|reader| NodeId(reader.node)).collect(),
            serving_readers: serving.map(|(node, _)| *node).collect(),
            is_pending: has_ranges && shard.range.is_none(),
            ..judge(GroupId(shard.id), placement, &listed, &reports, nodes)
        });
    }
    groups
}

fn judge(
    id: GroupId,
    placement: &str,
    listed: &BTreeMap<u64, NodeId>,
    reports: &ReplicaReports<'_>,
    nodes: &Nodes<'_>,
) -> GroupHealth {
    // A leader that was cut off may not know yet that there is a newer one.
    let leader = reports.values().filter(|(_, state)| state.role == "leader").max_by_key(|(_, state)| state.term);
    let voters = reported_voters(leader.map(|(_, state)| *state), reports).unwrap_or_else(|| {
        let replicas = listed.keys().copied();
        replicas
            .filter(|replica| {
                id != GroupId::META || reports.get(replica).is_none_or(|(_, state)| state.role != "learner")
            })
            .collect()
    });
    let quorum = voters.len() / 2 + 1;
    let running: Vec<_> =
        voters.iter().filter_map(|voter| reports.get(voter)).filter(|(_, state)| runs(state)).collect();
    let leader = leader.filter(|(_, leader)| {
        let in_later_terms = running.iter().filter(|(_, state)| state.term > leader.term).count();
        let is_heard = voters.len() == 1 || leader.majority_ms.is_some_and(|ago| ago < HEARD_MS);
        is_heard && voters.len() - in_later_terms >= quorum
    });
    let leader = leader.map(|(node, _)| *node);
    let full = running.iter().filter(|(node, _)| nodes.is_full(*node)).count();
    let voter_nodes = voters.iter().filter_map(|voter| listed.get(voter).or(reports.get(voter).map(|(node, _)| node)));
    GroupHealth {
        id,
        placement: placement.to_owned(),
        voter_count: voters.len(),
        voters: voter_nodes.copied().collect(),
        serving: running.iter().map(|(node, _)| *node).collect(),
        leader,
        has_quorum: leader.is_some() || running.len() >= quorum,
        has_space: (full == 0 || running.len() - full >= quorum) && !leader.is_some_and(|node| nodes.is_full(node)),
        readers: BTreeSet::new(),
        serving_readers: BTreeSet::new(),
        is_pending: false,
    }
}

/// Returns the voters as the leader knows them, or else the replica with the longest log.
fn reported_voters(leader: Option<&v1::GroupState>, reports: &ReplicaReports<'_>) -> Option<BTreeSet<u64>> {
    if let Some(leader) = leader.filter(|leader| !leader.members.is_empty()) {
        return Some(leader.members.iter().filter(|member| member.votes).map(|member| member.replica).collect());
    }
    let informed = reports.values().map(|(_, state)| state).filter(|state| !state.voters.is_empty());
    Some(informed.max_by_key(|state| state.last_index)?.voters.iter().copied().collect())
}

/// A voter calls itself a learner until it has the entry that gives it a vote, but it counts already.
pub(super) fn runs(replica: &v1::GroupState) -> bool {
    ["leader", "follower", "candidate", "learner"].contains(&&*replica.role)
}
