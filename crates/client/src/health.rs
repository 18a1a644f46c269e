//! Judges the status of a cluster. Pure. A cluster is healthy if every node answers and has disk space, the clocks
//! agree, every group has a leader that a quorum hears, and the replicas of every group meet its placement. What is
//! unknown is not healthy.

mod clocks; // wrong clocks, and cutoffs in the future
mod group; // voters, leader and quorum of one group
mod nodes; // faults of nodes, and which nodes to start
mod placement; // voters and readers compared with the rules
mod resize; // resizes that cannot go on

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use meridian_proto::v1;
use meridian_types::{GroupId, NodeId, ShardId};

#[doc(hidden)]
pub use self::clocks::describe_offset;
pub use self::group::GroupHealth;
use self::nodes::Nodes;

/// The verdict on a healthy cluster. Scripts compare with it.
const HEALTHY: &str = "healthy: every copy is there";

/// Health of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterHealth {
    groups: Vec<GroupHealth>,
    /// The worst first.
    problems: Vec<String>,
}

impl ClusterHealth {
    /// Judges the reply of a router.
    pub fn of(status: &v1::ClusterStatusReply) -> Self {
        let nodes = Nodes::of(status);
        let groups = group::all(status, &nodes);
        if status.shards.is_empty() {
            let problem = "the cluster is not formed yet: start the remaining nodes with --join";
            return Self { groups, problems: vec![problem.to_owned()] };
        }
        let published: Vec<GroupHealth> = groups.iter().filter(|group| !group.is_pending).cloned().collect();
        let mut problems = outages(&published, &nodes);
        let is_writable = problems.is_empty();
        if is_writable {
            problems.extend(missing_replicas(&published, &nodes));
        }
        problems.extend(resize::stalled(&status.placements, &groups));
        problems.extend(nodes.faults(&published));
        problems.extend(clocks::faults(&nodes));
        if is_writable {
            problems.extend(placement::unmet(&status.placements, &published, &nodes));
            let mut clocks = status.nodes.iter().filter_map(|state| state.clock.as_ref());
            // After a jump back, cutoffs do not count as future ones until the new time is confirmed.
            let has_jumped_back = |clock: &v1::NodeClock| clock.jump.is_some() && clock.time < clock.steady;
            let refuses_writes = clocks.any(|clock| !clock.future_cutoffs.is_empty() || has_jumped_back(clock));
            if let Some(first) = problems.first_mut().filter(|_| !refuses_writes) {
                first.insert_str(0, "writes and reads work, but ");
            }
        }
        Self { groups, problems }
    }

    /// True if placements are met, writes work, and no node has a fault.
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty()
    }

    /// Returns one line with the problems and their remedies. It starts with `healthy` only if there are none.
    pub fn verdict(&self) -> String {
        if self.is_healthy() { HEALTHY.to_owned() } else { self.problems.join("; ") }
    }

    /// Returns the catalogue's group, and then the shards.
    pub fn groups(&self) -> &[GroupHealth] {
        &self.groups
    }
}

/// Describes the groups that cannot be written.
fn outages(groups: &[GroupHealth], nodes: &Nodes<'_>) -> Vec<String> {
    let mut outages = Vec::new();
    if let Some(names) = names_where(groups, |group| !group.has_quorum) {
        outages
            .push(format!("no majority, so writes and reads are refused, in {names}{}", nodes.quorum_remedy(groups)));
    }
    if let Some(names) = names_where(groups, |group| group.has_quorum && !group.has_space) {
        outages.push(format!("disks are full, so writes are refused, in {names}"));
    }
    if let Some(names) = names_where(groups, |group| group.has_quorum && group.has_space && group.leader.is_none()) {
        outages.push(format!(
            "no leader, so writes and reads wait, in {names}: if it lasts, check the network between the nodes"
        ));
    }
    outages
}

fn missing_replicas(groups: &[GroupHealth], nodes: &Nodes<'_>) -> Option<String> {
    let down = nodes.down();
    let remedy = if down.is_empty() { String::new() } else { format!(": start {}", list(&down, "and")) };
    let voters = names_where(groups, |group| group.serving.len() < group.voter_count);
    let readers = names_where(groups, |group| group.serving_readers != group.readers);
    match (voters, readers) {
        (Some(voters), Some(readers)) => {
            Some(format!("replicas are missing of {voters}, and readers of {readers}{remedy}"))
        }
        (Some(voters), None) => Some(format!("replicas are missing of {voters}{remedy}")),
        (None, Some(readers)) => Some(format!("readers are missing of {readers}{remedy}")),
        (None, None) => (!down.is_empty()).then(|| format!("not every node answers{remedy}")),
    }
}

fn names_where(groups: &[GroupHealth], is_meant: impl Fn(&GroupHealth) -> bool) -> Option<String> {
    let names = group_names(groups.iter().filter(|group| is_meant(group)).map(|group| group.id));
    (!names.is_empty()).then_some(names)
}

/// Returns a warning for each set of regions, zones or providers whose names differ only by case or outer blanks.
#[doc(hidden)]
pub fn similar_locations<'a>(nodes: impl IntoIterator<Item = &'a v1::Node>) -> Vec<String> {
    let mut spellings = BTreeMap::<_, BTreeMap<&str, NodeId>>::new();
    for node in nodes {
        for (kind, within, name) in
            [("regions", "", &node.region), ("zones", &*node.region, &node.zone), ("providers", "", &node.provider)]
        {
            spellings.entry((kind, within, name.trim().to_lowercase())).or_default().insert(name, NodeId(node.id));
        }
    }
    let similar = spellings.into_iter().filter(|(_, names)| names.len() > 1).map(|((kind, ..), names)| {
        let names = list(names.iter().map(|(name, node)| format!("{name:?} of {node}")), "and");
        let remedy = if kind == "regions" { "remove the node and add it again" } else { "restart the node" };
        format!("{names} count as different {kind}: if that is a typo, {remedy} with the right name")
    });
    similar.collect()
}

/// Lists groups for people. Three or more shards that follow each other are shortened, as in `g0, s1 to s8`.
#[doc(hidden)]
pub fn group_names(groups: impl IntoIterator<Item = GroupId>) -> String {
    let ids = Vec::from_iter(BTreeSet::from_iter(groups));
    let runs = ids.chunk_by(|a, b| *a != GroupId::META && a.0 + 1 == b.0).map(|run| match run {
        [only] if *only == GroupId::META => only.to_string(),
        [first, _, .., last] => format!("{} to {}", ShardId(first.0), ShardId(last.0)),
        few => few.iter().map(|id| ShardId(id.0).to_string()).collect::<Vec<_>>().join(", "),
    });
    runs.collect::<Vec<_>>().join(", ")
}

/// Joins items as in `n1, n2 and n3`.
#[doc(hidden)]
pub fn list(items: impl IntoIterator<Item = impl Display>, conjunction: &str) -> String {
    let mut items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let last = items.pop().unwrap_or_default();
    if items.is_empty() { last } else { format!("{} {conjunction} {last}", items.join(", ")) }
}

#[cfg(test)]
mod tests;
