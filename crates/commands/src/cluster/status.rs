//! Shows the state of a cluster to operators: one row per replica, each complete in itself. Pure. It shows only what
//! nodes report, and never guesses the state of a node that does not answer.

mod brief; // totals in place of replicas
pub(crate) mod without; // the cluster without some of its nodes

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::health::{ClusterHealth, group_names, similar_locations};
use meridian_client::report::{ClusterRecord, GroupRecord, NodeRecord, ReplicaRecord};
use meridian_proto::v1;
use meridian_types::{Code, Failure, GroupId, NodeId, ShardId};

use crate::terminal::output::counted;
use crate::terminal::table::{self, number, text};

/// Most nodes whose round trips are listed pair by pair. Those of more nodes are listed by region.
const PAIRED_NODES_MAX: usize = 6;
/// Most pairs of regions whose round trips are listed: those of ten regions. Of more, the longest are.
const REGION_PAIRS_MAX: usize = 55;
/// Most nodes or groups of which the summary says the same one by one.
const LINES_MAX: usize = 10;

/// The state of a cluster, as a router has reported it.
#[derive(Debug)]
pub(crate) struct Status {
    record: ClusterRecord,
    health: ClusterHealth,
    reply: v1::ClusterStatusReply,
}

impl From<v1::ClusterStatusReply> for Status {
    fn from(reply: v1::ClusterStatusReply) -> Self {
        let health = ClusterHealth::of(&reply);
        Self { record: ClusterRecord::new(&reply, &health), health, reply }
    }
}

/// True for the role of a replica that counts for a majority.
fn serves(role: &str) -> bool {
    ["leader", "follower", "candidate"].contains(&role)
}

fn names<'a>(groups: impl Iterator<Item = &'a GroupRecord>) -> String {
    group_names(groups.map(|group| group.number))
}

/// Renders results of [`Status::row`].
fn replica_table(rows: impl Iterator<Item = Vec<String>>) -> String {
    let headings = [
        text("shard"),
        text("node"),
        text("region"),
        text("address"),
        text("role"),
        number("term"),
        number("last"),
        number("committed"),
        number("applied"),
        number("lag"),
        number("series"),
        number("points"),
        number("quorum"),
    ];
    table::render(&headings, rows)
}

impl Status {
    /// The shards: all groups but the one that holds the catalogue.
    pub(crate) fn shards(&self) -> impl Iterator<Item = &GroupRecord> {
        self.record.groups.iter().filter(|group| group.id != GroupId::META.to_string())
    }

    /// Renders one JSON object.
    pub(crate) fn json(&self) -> String {
        serde_json::to_string(&self.record).expect("strings and numbers are always JSON") + "\n"
    }

    /// Renders one row per replica, and one for each node without replicas.
    pub(crate) fn table(&self) -> String {
        let replicas =
            self.record.groups.iter().flat_map(|group| group.replicas.iter().map(|r| self.row(&group.id, r)));
        let holds_nothing =
            |node: &&NodeRecord| !self.record.groups.iter().flat_map(|g| &g.replicas).any(|r| r.node == node.id);
        let idle = self.record.nodes.iter().filter(holds_nothing).map(|node| {
            let role = if node.reachable { "-" } else { "unreachable" };
            self.row("-", &ReplicaRecord { node: node.id.clone(), role: role.into(), ..ReplicaRecord::default() })
        });
        replica_table(replicas.chain(idle))
    }

    fn row(&self, group: &str, replica: &ReplicaRecord) -> Vec<String> {
        let node = self.record.nodes.iter().find(|node| node.id == replica.node);
        let place = |part: fn(&NodeRecord) -> String| node.map_or_else(|| "-".to_owned(), part);
        let numbers = [
            replica.term,
            replica.last,
            replica.committed,
            replica.applied,
            replica.lag,
            replica.series,
            replica.points,
        ];
        let mut row =
            vec![group.to_owned(), replica.node.clone(), place(NodeRecord::place), place(|n| n.address.clone())];
        row.push(replica.role.clone());
        row.extend(numbers.map(|n| n.map_or_else(|| "-".to_owned(), |n| n.to_string())));
        row.push(replica.majority_ms.map_or_else(|| "-".to_owned(), |ms| format!("{:.1}s", ms as f64 / 1e3)));
        row
    }

    /// The state in one sentence: what is refused or missing and which nodes to start, or that the cluster is healthy.
    pub(crate) fn headline(&self) -> &str {
        &self.record.summary
    }

    pub(crate) fn reply(&self) -> &v1::ClusterStatusReply {
        &self.reply
    }

    pub(crate) fn health(&self) -> &ClusterHealth {
        &self.health
    }

    /// Returns the nodes as the router reports them.
    pub(crate) fn node_states(&self) -> impl Iterator<Item = (&v1::Node, &v1::NodeState)> {
        self.reply.nodes.iter().filter_map(|state| Some((state.node.as_ref()?, state)))
    }

    /// Renders a line for each likely typo in the locations of nodes.
    pub(crate) fn warnings(&self) -> String {
        let warnings = similar_locations(self.node_states().map(|(node, _)| node));
        warnings.iter().map(|warning| format!("warning: {warning}\n")).collect()
    }

    /// Counts the replicas of shards that belong on a node.
    pub(crate) fn replicas_on(&self, node: &str) -> usize {
        self.shards().flat_map(|group| &group.replicas).filter(|replica| replica.node == node).count()
    }

    /// Returns the shards, and the group that holds the catalogue.
    pub(crate) fn groups(&self) -> &[GroupRecord] {
        &self.record.groups
    }

    /// Refuses a node that the cluster does not have.
    pub(crate) fn check_node(&self, node: NodeId) -> Result<(), Failure> {
        if self.record.nodes.iter().any(|known| known.id == node.to_string()) {
            return Ok(());
        }
        let known: Vec<&str> = self.record.nodes.iter().map(|node| &*node.id).collect();
        Err(Failure::new(Code::NoGroup, format!("there is no {node}: the cluster has {}", known.join(", "))))
    }

    /// Refuses a move of a copy that the cluster would refuse.
    pub(crate) fn check_move(&self, shard: ShardId, from: NodeId, to: NodeId) -> Result<(), Failure> {
        [from, to].into_iter().try_for_each(|node| self.check_node(node))?;
        let refused = |text: String| Err(Failure::new(Code::NoGroup, text));
        let Some(group) = self.shards().find(|group| group.id == shard.to_string()) else {
            return refused(format!("there is no {shard}"));
        };
        let is_on = |node: NodeId| group.replicas.iter().any(|replica| replica.node == node.to_string());
        match (is_on(from), is_on(to)) {
            (false, _) => refused(format!("{from} has no replica of {shard}")),
            _ if group.readers.contains(&from.to_string()) => {
                Err(Failure::new(Code::BadRequest, format!("{from} has a reader of {shard}: the cluster places those")))
            }
            (_, true) => refused(format!("{to} already has a replica of {shard}")),
            _ if self.record.nodes.iter().any(|node| node.id == to.to_string() && node.departure.is_some()) => {
                Err(Failure::new(Code::BadRequest, format!("{to} is being decommissioned: name another node")))
            }
            _ => Ok(()),
        }
    }

    /// True if a node answers.
    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        self.record.nodes.iter().any(|known| known.id == node.to_string() && known.reachable)
    }

    /// Returns the size of the copies that belong on a node. Those of a node that does not answer are as large as the
    /// others.
    pub(crate) fn bytes_on(&self, node: NodeId) -> u64 {
        let node = node.to_string();
        let here = self.shards().filter(|group| group.replicas.iter().any(|replica| replica.node == node));
        here.map(|group| group.bytes).sum()
    }

    /// Returns the time until which a node is drained, if it is.
    pub(crate) fn drained_until(&self, node: &str) -> Option<String> {
        self.record.nodes.iter().find(|known| known.id == node)?.drained_until.clone()
    }

    /// Returns the groups that a node leads.
    pub(crate) fn led_by(&self, node: NodeId) -> Vec<String> {
        let node = node.to_string();
        let mut led: Vec<&GroupRecord> =
            self.record.groups.iter().filter(|group| group.leader.as_ref() == Some(&node)).collect();
        led.sort_by_key(|group| (group.id != GroupId::META.to_string(), group.id.len(), &group.id));
        led.into_iter().map(|group| group.id.clone()).collect()
    }

    /// Returns the groups that would have no majority without a node, and the other nodes that they lack already:
    /// those that do not serve, or that are drained and may be switched off at any time.
    pub(crate) fn stopped_without(&self, node: NodeId) -> (String, Vec<&str>) {
        let node = node.to_string();
        let is_left = |replica: &&ReplicaRecord| {
            replica.node != node && serves(&replica.role) && self.drained_until(&replica.node).is_none()
        };
        let stops = |group: &&GroupRecord| {
            group.voters.contains(&node) && 2 * group.voting().filter(is_left).count() <= group.voters.len()
        };
        let stopped: Vec<&GroupRecord> = self.record.groups.iter().filter(stops).collect();
        let replicas = stopped.iter().flat_map(|group| group.voting());
        let absent = replicas.filter(|replica| replica.node != node && !is_left(replica));
        let absent: BTreeSet<&str> = absent.map(|replica| &*replica.node).collect();
        (names(stopped.into_iter()), absent.into_iter().collect())
    }

    /// True if every group in use has a majority, so that all of them can be written and read.
    pub(crate) fn is_served(&self) -> bool {
        self.record.groups.iter().all(|group| group.has_majority || group.is_pending())
    }

    /// True if a node knows of cold rows that cannot be read.
    pub(crate) fn lacks_cold_rows(&self) -> bool {
        self.reply.nodes.iter().filter_map(|state| state.cold.as_ref()).any(|cold| !cold.unreadable.is_empty())
    }

    /// Renders details for people: versions, round trips, unreachable nodes, and groups without a leader.
    pub(crate) fn summary(&self) -> String {
        let mut summary = format!(
            "cluster {}, map version {}: {}, {}\n",
            self.record.cluster,
            self.record.map_version,
            counted(self.record.nodes.len() as u64, "node"),
            counted(self.shards().count() as u64, "shard"),
        );
        summary += &self.versions();
        summary += &self.distances();
        summary += &super::clocks::describe_jump(self.reply.nodes.iter().filter_map(|node| node.clock.as_ref()));
        let mut unreachable = self.record.nodes.iter().filter(|node| !node.reachable);
        for node in unreachable.by_ref().take(LINES_MAX) {
            let why = node.error.as_deref().unwrap_or("no reason is known");
            summary += &format!("{} at {} is unreachable: {why}\n", node.id, node.address);
        }
        if let more @ 1.. = unreachable.count() {
            summary += &format!("and {}: --json has each reason\n", counted(more as u64, "more unreachable node"));
        }
        for node in self.record.nodes.iter().filter(|node| node.departure == Some("leaves")) {
            let replicas = counted(self.replicas_on(&node.id) as u64, "replica");
            summary += &format!("{} is being decommissioned: {replicas} still to move\n", node.id);
        }
        for (node, until) in self.record.nodes.iter().filter_map(|node| Some((node, node.drained_until.as_ref()?))) {
            summary += &format!("{} is drained until {until}: it should lead no groups\n", node.id);
        }
        summary += &self.resizes();
        summary.extend(self.record.cold.iter().map(|cold| crate::cold::summary(cold) + "\n"));
        match &self.record.groups.iter().filter(|group| group.leader.is_none()).collect::<Vec<_>>()[..] {
            many if many.len() > LINES_MAX => {
                summary += &format!("{} have no reachable leader\n", names(many.iter().copied()));
            }
            few => summary.extend(few.iter().map(|group| format!("{} has no reachable leader\n", group.id))),
        }
        summary + &self.warnings()
    }

    /// Renders a line for each resize under way.
    pub(crate) fn resizes(&self) -> String {
        self.record.resizes.iter().map(|resize| resize.text() + "\n").collect()
    }

    /// Releases of the nodes, and the cluster version by which they write.
    fn versions(&self) -> String {
        let mut running: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for node in &self.record.nodes {
            let version = if node.reachable { node.version.as_deref().unwrap_or("0.1") } else { "unknown" };
            running.entry(version).or_default().push(&node.id);
        }
        let nodes_of = |nodes: &[&str]| match nodes.len() {
            ..=LINES_MAX => nodes.join(", "),
            many => counted(many as u64, "node"),
        };
        let running: Vec<String> = match running.len() {
            _ if self.record.nodes.iter().all(|node| !node.reachable) => return String::new(),
            1 => running.keys().map(|version| format!("all nodes run {version}")).collect(),
            _ => running.iter().map(|(version, nodes)| format!("{version} on {}", nodes_of(nodes))).collect(),
        };
        format!("versions: {}; cluster version {}\n", running.join(", "), self.record.writes)
    }

    /// Round trips, each pair of nodes once: as measured by the first of the two, or else by the other.
    fn distances(&self) -> String {
        let pairs = self.record.nodes.iter().enumerate().flat_map(|(at, node)| {
            let others = self.record.nodes[at + 1..].iter();
            others.filter_map(move |other| {
                let ms = node.round_trips.get(&other.id).or_else(|| other.round_trips.get(&node.id))?;
                Some((node, other, *ms))
            })
        });
        let mut title = "round trips";
        let pairs: Vec<String> = if self.record.nodes.len() <= PAIRED_NODES_MAX {
            pairs.map(|(node, other, ms)| format!("{} {} {ms:.1} ms", node.id, other.id)).collect()
        } else {
            let mut longest = BTreeMap::<(&str, &str), f64>::new();
            for (NodeRecord { region: a, .. }, NodeRecord { region: b, .. }, ms) in pairs {
                longest.entry((a.min(b), a.max(b))).and_modify(|most| *most = most.max(ms)).or_insert(ms);
            }
            let mut longest = Vec::from_iter(longest);
            if longest.len() > REGION_PAIRS_MAX {
                longest.sort_by(|(_, a), (_, b)| b.total_cmp(a));
                longest.truncate(LINES_MAX);
                title = "longest round trips";
            }
            longest.iter().map(|((a, b), ms)| format!("{a} {b} up to {ms:.1} ms")).collect()
        };
        if pairs.is_empty() { String::new() } else { format!("{title}: {}\n", pairs.join(", ")) }
    }
}

#[cfg(test)]
pub(crate) mod tests;
