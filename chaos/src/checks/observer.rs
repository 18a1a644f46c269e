//! Checks the invariants on all nodes of a simulation. It reads their replicas between two steps and sends no message,
//! so it sees through every partition, and a run takes the same course with and without it.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_node::ReplicaProbe;
use meridian_proto::v1;

use super::invariants::{Invariants, NodeReport, ReplicaReport, Role};
use super::{Checked, violation};

/// Simulated time between two looks at all nodes.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The process of a node.
pub(crate) struct ObservedNode<'a> {
    pub(crate) host: &'a str,
    /// Number of the host, in the order in which hosts were added.
    pub(crate) number: u32,
    /// Number of earlier processes on the host.
    pub(crate) start: u32,
    pub(crate) probe: &'a ReplicaProbe,
}

/// All that was seen so far.
#[derive(Default)]
pub(crate) struct InvariantObserver {
    /// By the id of the cluster, because the groups and replicas of different clusters have the same numbers.
    clusters: BTreeMap<String, Invariants>,
    next_look: Duration,
    reports: u64,
}

impl InvariantObserver {
    /// Returns true once in each interval. The caller must then show it all nodes.
    pub(crate) fn begin_look(&mut self, now: Duration) -> bool {
        let is_due = now >= self.next_look;
        if is_due {
            self.next_look = now + LOOK_EVERY;
        }
        is_due
    }

    /// Compares the replicas of a node with all that was seen before.
    pub(crate) fn see(&mut self, at: Duration, node: &ObservedNode<'_>) -> Checked {
        let Some((cluster, groups)) = node.probe.replicas() else { return Ok(()) };
        let replicas = groups.iter().map(|group| replica_report(node.number, group)).collect();
        let report = NodeReport { at, node: node.number, start: node.start, replicas };
        self.reports += 1;
        let outcome = self.clusters.entry(cluster).or_default().see(&report);
        outcome.map_err(|broken| violation(format!("on {}, {broken}", node.host)))
    }

    /// Starts over, because a disk has lost synced data. The invariants assume that none does.
    pub(crate) fn forget_history(&mut self) {
        self.clusters.clear();
    }

    /// Returns the number of reports that were checked.
    pub(crate) fn reports(&self) -> u64 {
        self.reports
    }
}

fn replica_report(node: u32, state: &v1::GroupState) -> ReplicaReport {
    let voters = state.members.iter().filter(|member| member.votes);
    ReplicaReport {
        group: state.group,
        incarnation: state.incarnation,
        replica: state.replica,
        node,
        role: Role::named(&state.role),
        term: state.term,
        leader: state.leader,
        last: state.last_index,
        committed: state.committed_index,
        applied: state.applied_index,
        checksum: (state.checksum_index > 0).then_some((state.checksum_index, state.checksum)),
        voters: voters.map(|member| (member.replica, member.matched_index)).collect(),
    }
}
