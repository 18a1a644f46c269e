//! Judges the status of a cluster. Pure. A cluster is healthy if every node answers and has disk space, the clocks
//! agree, every group has a leader that a quorum hears, the replicas of every group meet its placement, and the cold
//! stores have all rows. What is unknown is not healthy.

mod clocks; // wrong clocks, and cutoffs in the future
mod cold; // cold rows that cannot be read, and stores of another history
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
/// Most groups, or ranges of them, that a list names.
const NAMED_RUNS_MAX: usize = 20;

/// Health of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterHealth {
    groups: Vec<GroupHealth>,
    verdict: String,
    summary: String,
}

impl ClusterHealth {
    /// Judges the reply of a router.
    pub fn of(status: &v1::ClusterStatusReply) -> Self {
        let nodes = Nodes::of(status);
        let groups = group::all(status, &nodes);
        let [verdict, summary] = [Wording::Verdict, Wording::Summary].map(|how| describe(status, &groups, &nodes, how));
        Self { groups, verdict, summary }
    }

    /// True if placements are met, writes work, and no node has a fault.
    pub fn is_healthy(&self) -> bool {
        self.verdict == HEALTHY
    }

    /// Returns one line with the problems and their remedies. It starts with `healthy` only if there are none. Scripts
    /// compare with its text, so that never changes: show people the [`summary`](Self::summary).
    pub fn verdict(&self) -> String {
        self.verdict.clone()
    }

    /// Returns the same problems and remedies for people. The line starts with `healthy:`, with `degraded:` if reads
    /// and writes work, or else with `unavailable:`. The rest may be reworded in any release.
    pub fn summary(&self) -> String {
        self.summary.clone()
    }

    /// Returns the catalogue's group, and then the shards.
    pub fn groups(&self) -> &[GroupHealth] {
        &self.groups
    }
}

/// The two texts of a status.
#[derive(Clone, Copy, Debug)]
enum Wording {
    /// For scripts. It never changes.
    Verdict,
    /// For people.
    Summary,
}

impl Wording {
    fn pick<T>(self, verdict: T, summary: T) -> T {
        match self {
            Self::Verdict => verdict,
            Self::Summary => summary,
        }
    }
}

/// Puts all problems into one line, the worst first.
fn describe(status: &v1::ClusterStatusReply, groups: &[GroupHealth], nodes: &Nodes<'_>, wording: Wording) -> String {
    let unavailable = wording.pick("", "unavailable: ");
    if status.shards.is_empty() {
        return format!("{unavailable}the cluster is not formed yet: start the remaining nodes with --join");
    }
    let published: Vec<GroupHealth> = groups.iter().filter(|group| !group.is_pending).cloned().collect();
    let mut problems = outages(&published, nodes, wording);
    let is_writable = problems.is_empty();
    if is_writable {
        problems.extend(wording.pick(missing_replicas(&published, nodes), under_replication(&published, nodes)));
    }
    let unreadable = cold::unreadable(nodes);
    let is_readable = unreadable.is_none();
    problems.extend(unreadable.into_iter().chain(cold::disputes(nodes)));
    problems.extend(resize::stalled(&status.placements, groups, wording));
    problems.extend(nodes.faults(&published, wording));
    problems.extend(clocks::faults(nodes, wording));
    if is_writable {
        problems.extend(placement::unmet(&status.placements, &published, nodes));
    }
    if problems.is_empty() {
        return wording.pick(HEALTHY, "healthy: all replicas are up").to_owned();
    }
    let mut clocks = status.nodes.iter().filter_map(|state| state.clock.as_ref());
    // After a jump back, cutoffs do not count as future ones until the new time is confirmed.
    let has_jumped_back = |clock: &v1::NodeClock| clock.jump.is_some() && clock.time < clock.steady;
    let works =
        is_writable && is_readable && !clocks.any(|clock| !clock.future_cutoffs.is_empty() || has_jumped_back(clock));
    let state = if works { wording.pick("writes and reads work, but ", "degraded: ") } else { unavailable };
    format!("{state}{}", problems.join("; "))
}

/// Describes the groups that cannot be written.
fn outages(groups: &[GroupHealth], nodes: &Nodes<'_>, wording: Wording) -> Vec<String> {
    let outage = |is_meant: fn(&GroupHealth) -> bool, verdict: &str, summary: [&str; 2], remedy: &str| {
        let verdict = format!("{verdict}, in {}", names_where(groups, is_meant)?);
        Some(wording.pick(verdict, sentence(groups, is_meant, summary)?) + remedy)
    };
    let outages = [
        outage(
            |group| !group.has_quorum,
            "no majority, so writes and reads are refused",
            ["has lost quorum", "have lost quorum"],
            &nodes.quorum_remedy(groups),
        ),
        outage(
            |group| group.has_quorum && !group.has_space,
            "disks are full, so writes are refused",
            ["rejects writes because disks are full", "reject writes because disks are full"],
            "",
        ),
        outage(
            |group| group.has_quorum && group.has_space && group.leader.is_none(),
            "no leader, so writes and reads wait",
            ["has no leader", "have no leader"],
            &format!(": if it {}, check the network between the nodes", wording.pick("lasts", "persists")),
        ),
    ];
    outages.into_iter().flatten().collect()
}

/// Describes the replicas and nodes that are down, for the verdict.
fn missing_replicas(groups: &[GroupHealth], nodes: &Nodes<'_>) -> Option<String> {
    let down = nodes.down();
    let remedy = start(&down);
    match (names_where(groups, lacks_voters), names_where(groups, lacks_readers)) {
        (Some(voters), Some(readers)) => {
            Some(format!("replicas are missing of {voters}, and readers of {readers}{remedy}"))
        }
        (Some(voters), None) => Some(format!("replicas are missing of {voters}{remedy}")),
        (None, Some(readers)) => Some(format!("readers are missing of {readers}{remedy}")),
        (None, None) => (!down.is_empty()).then(|| format!("not every node answers{remedy}")),
    }
}

/// Describes the replicas and nodes that are down, for the summary.
fn under_replication(groups: &[GroupHealth], nodes: &Nodes<'_>) -> Option<String> {
    let down = nodes.down();
    let (noun, verb) = if down.len() == 1 { ("node", "is") } else { ("nodes", "are") };
    let parts = [
        (!down.is_empty()).then(|| format!("{noun} {} {verb} down", list(&down, "and"))),
        sentence(groups, lacks_voters, ["is under-replicated", "are under-replicated"]),
        sentence(groups, lacks_readers, ["is missing readers", "are missing readers"]),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", and ") + &start(&down))
}

fn lacks_voters(group: &GroupHealth) -> bool {
    group.serving.len() < group.voter_count
}

fn lacks_readers(group: &GroupHealth) -> bool {
    group.serving_readers != group.readers
}

/// Returns the remedy that names these nodes, if there are any.
fn start(nodes: &BTreeSet<NodeId>) -> String {
    if nodes.is_empty() { String::new() } else { format!(": start {}", list(nodes, "and")) }
}

/// Says something of some groups, in the singular or the plural, as in `8 shards have lost quorum (s1 to s8)`.
fn sentence(groups: &[GroupHealth], is_meant: fn(&GroupHealth) -> bool, [one, several]: [&str; 2]) -> Option<String> {
    let names = names_where(groups, is_meant)?;
    let (catalogue, shards): (Vec<&GroupHealth>, Vec<&GroupHealth>) =
        groups.iter().filter(|group| is_meant(group)).partition(|group| group.id == GroupId::META);
    let counted = format!("{} {}", shards.len(), if shards.len() == 1 { "shard" } else { "shards" });
    Some(match (catalogue.len(), shards.len()) {
        (_, 0) => format!("the catalogue {one} ({names})"),
        (0, 1) => format!("{counted} {one} ({names})"),
        (0, _) => format!("{counted} {several} ({names})"),
        _ => format!("the catalogue and {counted} {several} ({names})"),
    })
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

/// Lists groups for people. Three or more shards that follow each other are shortened, as in `g0, s1 to s8`. A long
/// list ends with the number of the others.
#[doc(hidden)]
pub fn group_names(groups: impl IntoIterator<Item = GroupId>) -> String {
    let ids = Vec::from_iter(BTreeSet::from_iter(groups));
    let mut runs = ids.chunk_by(|a, b| *a != GroupId::META && a.0 + 1 == b.0);
    let named = runs.by_ref().take(NAMED_RUNS_MAX).map(|run| match run {
        [only] if *only == GroupId::META => only.to_string(),
        [first, _, .., last] => format!("{} to {}", ShardId(first.0), ShardId(last.0)),
        few => few.iter().map(|id| ShardId(id.0).to_string()).collect::<Vec<_>>().join(", "),
    });
    let named = named.collect::<Vec<_>>().join(", ");
    match runs.flatten().count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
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
