//! Shows the state of a cluster to operators: one row per replica, each complete in itself. Pure. It shows only what
//! nodes report, and never guesses the state of a node that does not answer.

pub(crate) mod without; // the cluster without some of its nodes

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::health::{ClusterHealth, GroupHealth, group_names, similar_locations};
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, Failure, GroupId, Incarnation, NodeId, ReplicaId, ShardId, Timestamp};
use serde::Serialize;

use crate::output::counted;
use crate::table::{self, number, text};

/// Most nodes whose round trips are listed pair by pair. Those of more nodes are listed by region.
const PAIRED_NODES_MAX: usize = 6;

/// The object that `--json` prints. Unknown numbers are null. Ids have the same form as everywhere, such as `n3`.
#[derive(Debug, Serialize)]
pub(crate) struct Status {
    /// The state of the cluster in one sentence.
    verdict: String,
    cluster: String,
    map_version: u64,
    /// Release whose formats the cluster writes.
    writes: String,
    nodes: Vec<Node>,
    groups: Vec<Group>,
    #[serde(skip)]
    health: ClusterHealth,
    #[serde(skip)]
    reply: v1::ClusterStatusReply,
}

#[derive(Debug, Serialize)]
struct Node {
    id: String,
    region: String,
    /// Part of the region that fails as one, if the node answers and has told one.
    zone: Option<String>,
    /// Company or network that runs the machine, if the node answers and has told one.
    provider: Option<String>,
    /// Time until which the node is drained: it should lead nothing.
    drained_until: Option<String>,
    /// `leaves` or `lost` if the node is to be removed.
    departure: Option<&'static str>,
    address: String,
    /// Address that serves its metrics.
    http_address: String,
    reachable: bool,
    /// Reason why the node cannot be reached.
    error: Option<String>,
    /// Release of its program. Unknown if the node does not answer or does not report it.
    version: Option<String>,
    /// Round trip to each other node, in milliseconds.
    round_trips: BTreeMap<String, f64>,
}

impl Node {
    /// Returns the region, followed by the zone if there is one.
    fn place(&self) -> String {
        self.zone.as_ref().map_or_else(|| self.region.clone(), |zone| format!("{}/{zone}", self.region))
    }
}

/// A Raft group, as its replicas report it.
#[derive(Debug, Serialize)]
pub(crate) struct Group {
    pub(crate) id: String,
    pub(crate) incarnation: Option<String>,
    /// Name of the placement; `catalogue` for that of the catalogue.
    pub(crate) placement: String,
    /// The node that leads.
    pub(crate) leader: Option<String>,
    /// True if a majority of the replicas is there, so that the group can be written and read.
    pub(crate) has_majority: bool,
    /// Nodes whose replicas vote.
    pub(crate) voters: Vec<String>,
    pub(crate) replicas: Vec<Replica>,
    #[serde(skip)]
    number: GroupId,
    /// Size of the largest replica, with the rows that are not flushed yet.
    #[serde(skip)]
    bytes: u64,
}

impl Group {
    fn voting(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas.iter().filter(|replica| replica.role != "learner" && self.voters.contains(&replica.node))
    }
}

/// A replica as its node reports it. Without a report, only its id, its node and its role are set.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Replica {
    pub(crate) id: String,
    pub(crate) node: String,
    /// Role in the group. Without a report: `unreachable` if the node does not answer, else `missing`.
    pub(crate) role: String,
    pub(crate) term: Option<u64>,
    pub(crate) last: Option<u64>,
    pub(crate) committed: Option<u64>,
    pub(crate) applied: Option<u64>,
    /// Entries in the leader's log that it has yet to apply.
    pub(crate) lag: Option<u64>,
    pub(crate) series: Option<u64>,
    pub(crate) points: Option<u64>,
    /// Size of its files.
    pub(crate) file_bytes: Option<u64>,
    /// For a leader: milliseconds since a majority last answered it.
    pub(crate) majority_ms: Option<u64>,
}

/// Replicas of one group by id: the node of each, and its report if there is one.
type ReplicaReports = BTreeMap<u64, (u32, Option<v1::GroupState>)>;

impl From<v1::ClusterStatusReply> for Status {
    fn from(reply: v1::ClusterStatusReply) -> Self {
        let mut told: BTreeMap<u32, ReplicaReports> = BTreeMap::new();
        for shard in &reply.shards {
            let replicas = shard.replicas.iter().map(|replica| (replica.id, (replica.node, None)));
            told.insert(shard.id, replicas.collect());
        }
        let mut nodes = BTreeMap::new();
        for state in reply.nodes.clone() {
            let node = state.node.unwrap_or_default();
            if !state.reachable {
                // Every node has a replica of the catalogue, whose id is the node's own number.
                told.entry(GroupId::META.0).or_default().insert(node.id.into(), (node.id, None));
            }
            for group in state.groups {
                told.entry(group.group).or_default().insert(group.replica, (node.id, Some(group)));
            }
            let view = Node {
                departure: match node.departure() {
                    v1::Departure::Unspecified => None,
                    v1::Departure::Leaves => Some("leaves"),
                    v1::Departure::Lost => Some("lost"),
                },
                id: NodeId(node.id).to_string(),
                region: node.region,
                zone: Some(node.zone).filter(|zone| !zone.is_empty()),
                provider: Some(node.provider).filter(|provider| !provider.is_empty()),
                drained_until: drain_end(node.drained_until),
                address: node.data_address,
                http_address: node.http_address,
                reachable: state.reachable,
                error: (!state.error.is_empty()).then_some(state.error),
                version: (!state.version.is_empty()).then_some(state.version),
                round_trips: state
                    .round_trips
                    .iter()
                    .map(|to| (NodeId(to.node).to_string(), to.us as f64 / 1e3))
                    .collect(),
            };
            nodes.insert(node.id, view);
        }
        let health = ClusterHealth::of(&reply);
        let mut groups: Vec<Group> =
            health.groups().iter().filter_map(|health| Some(group(health, told.get(&health.id.0)?, &nodes))).collect();
        groups.sort_by_key(|group| group.has_majority);
        Self {
            verdict: health.verdict(),
            cluster: reply.cluster.clone(),
            map_version: reply.map_version,
            writes: ClusterVersion::from_number(reply.cluster_version).to_string(),
            nodes: nodes.into_values().collect(),
            groups,
            health,
            reply,
        }
    }
}

fn group(health: &GroupHealth, told: &ReplicaReports, nodes: &BTreeMap<u32, Node>) -> Group {
    let states = || told.values().filter_map(|(node, state)| Some((*node, state.as_ref()?)));
    // A leader that was cut off may not know yet that there is a newer one.
    let leader = states().filter(|(_, state)| state.role == "leader").max_by_key(|(_, state)| state.term);
    let last = leader.and_then(|(_, state)| state.last_index);
    let mut replicas: Vec<_> = told.iter().collect();
    replicas.sort_by_key(|(id, (node, _))| (*node, **id));
    let replica = |(id, (node, state)): (&u64, &(u32, Option<v1::GroupState>))| {
        let place = Replica {
            id: ReplicaId(*id).to_string(),
            node: NodeId(*node).to_string(),
            role: if nodes.get(node).is_some_and(|n| n.reachable) { "missing" } else { "unreachable" }.into(),
            ..Replica::default()
        };
        let Some(state) = state else { return place };
        Replica {
            // A voter calls itself a learner until it has the entry that gives it a vote, but it counts already.
            role: if state.role == "learner" && health.serving.contains(&NodeId(*node)) {
                "follower"
            } else {
                &state.role
            }
            .to_owned(),
            term: Some(state.term),
            last: state.last_index,
            committed: state.committed_index,
            applied: state.applied_index,
            lag: last.map(|last| behind(last, state.applied_index)),
            series: Some(state.series),
            points: Some(state.points),
            file_bytes: Some(state.file_bytes),
            majority_ms: state.majority_ms,
            ..place
        }
    };
    let has_majority = health.has_quorum;
    Group {
        has_majority,
        id: group_names([health.id]),
        number: health.id,
        placement: health.placement.clone(),
        voters: health.voters.iter().map(NodeId::to_string).collect(),
        bytes: states().map(|(_, state)| state.file_bytes.saturating_add(state.unflushed_bytes)).max().unwrap_or(0),
        incarnation: states().map(|(_, s)| s.incarnation).max().map(|i| Incarnation(i).to_string()),
        // A leader that has lost its majority goes on reporting that it leads.
        leader: leader.filter(|_| has_majority).map(|(node, _)| NodeId(node).to_string()),
        replicas: replicas.into_iter().map(replica).collect(),
    }
}

/// True for the role of a replica that counts for a majority.
fn serves(role: &str) -> bool {
    ["leader", "follower", "candidate"].contains(&role)
}

fn names<'a>(groups: impl Iterator<Item = &'a Group>) -> String {
    group_names(groups.map(|group| group.number))
}

fn drain_end(nanos: i64) -> Option<String> {
    Timestamp::new(nanos).ok().filter(|_| nanos != 0).map(|until| until.to_string())
}

/// Counts the entries up to `last` that are not applied. The first entry of a log has index 0.
fn behind(last: u64, applied: Option<u64>) -> u64 {
    match applied {
        Some(applied) => last.saturating_sub(applied),
        None => last.saturating_add(1),
    }
}

impl Status {
    /// The shards: all groups but the one that holds the catalogue.
    pub(crate) fn shards(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().filter(|group| group.id != GroupId::META.to_string())
    }

    /// Renders one JSON object.
    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("strings and numbers are always JSON") + "\n"
    }

    /// Renders one row per replica, and one for each node without replicas.
    pub(crate) fn table(&self) -> String {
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
            number("majority"),
        ];
        let replicas = self.groups.iter().flat_map(|group| group.replicas.iter().map(|r| self.row(&group.id, r)));
        let holds_nothing = |node: &&Node| !self.groups.iter().flat_map(|g| &g.replicas).any(|r| r.node == node.id);
        let idle = self.nodes.iter().filter(holds_nothing).map(|node| {
            let role = if node.reachable { "-" } else { "unreachable" };
            self.row("-", &Replica { node: node.id.clone(), role: role.into(), ..Replica::default() })
        });
        table::render(&headings, replicas.chain(idle))
    }

    fn row(&self, group: &str, replica: &Replica) -> Vec<String> {
        let node = self.nodes.iter().find(|node| node.id == replica.node);
        let place = |part: fn(&Node) -> String| node.map_or_else(|| "-".to_owned(), part);
        let numbers = [
            replica.term,
            replica.last,
            replica.committed,
            replica.applied,
            replica.lag,
            replica.series,
            replica.points,
        ];
        let mut row = vec![group.to_owned(), replica.node.clone(), place(Node::place), place(|n| n.address.clone())];
        row.push(replica.role.clone());
        row.extend(numbers.map(|n| n.map_or_else(|| "-".to_owned(), |n| n.to_string())));
        row.push(replica.majority_ms.map_or_else(|| "-".to_owned(), |ms| format!("{:.1}s", ms as f64 / 1e3)));
        row
    }

    /// The state in one sentence: what is refused or missing and which nodes to start, or that the cluster is healthy.
    pub(crate) fn verdict(&self) -> &str {
        &self.verdict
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
    pub(crate) fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// Refuses a node that the cluster does not have.
    pub(crate) fn check_node(&self, node: NodeId) -> Result<(), Failure> {
        if self.nodes.iter().any(|known| known.id == node.to_string()) {
            return Ok(());
        }
        let known: Vec<&str> = self.nodes.iter().map(|node| &*node.id).collect();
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
            (_, true) => refused(format!("{to} has a replica of {shard} already")),
            _ if self.nodes.iter().any(|node| node.id == to.to_string() && node.departure.is_some()) => {
                Err(Failure::new(Code::BadRequest, format!("{to} is being decommissioned: name another node")))
            }
            _ => Ok(()),
        }
    }

    /// True if a node answers.
    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        self.nodes.iter().any(|known| known.id == node.to_string() && known.reachable)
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
        self.nodes.iter().find(|known| known.id == node)?.drained_until.clone()
    }

    /// Returns the groups that a node leads.
    pub(crate) fn led_by(&self, node: NodeId) -> Vec<String> {
        let node = node.to_string();
        let mut led: Vec<&Group> = self.groups.iter().filter(|group| group.leader.as_ref() == Some(&node)).collect();
        led.sort_by_key(|group| (group.id != GroupId::META.to_string(), group.id.len(), &group.id));
        led.into_iter().map(|group| group.id.clone()).collect()
    }

    /// Returns the groups that would have no majority without a node, and the other nodes that they lack already:
    /// those that do not serve, or that are drained and may be switched off at any time.
    pub(crate) fn stopped_without(&self, node: NodeId) -> (String, Vec<&str>) {
        let node = node.to_string();
        let is_left = |replica: &&Replica| {
            replica.node != node && serves(&replica.role) && self.drained_until(&replica.node).is_none()
        };
        let stops = |group: &&Group| {
            group.voters.contains(&node) && 2 * group.voting().filter(is_left).count() <= group.voters.len()
        };
        let stopped: Vec<&Group> = self.groups.iter().filter(stops).collect();
        let replicas = stopped.iter().flat_map(|group| group.voting());
        let absent = replicas.filter(|replica| replica.node != node && !is_left(replica));
        let absent: BTreeSet<&str> = absent.map(|replica| &*replica.node).collect();
        (names(stopped.into_iter()), absent.into_iter().collect())
    }

    /// True if every group has a majority, so that all of them can be written and read.
    pub(crate) fn is_served(&self) -> bool {
        self.groups.iter().all(|group| group.has_majority)
    }

    /// Renders details for people: versions, round trips, unreachable nodes, and groups without a leader.
    pub(crate) fn summary(&self) -> String {
        let mut summary = format!(
            "cluster {}, map version {}: {}, {}\n",
            self.cluster,
            self.map_version,
            counted(self.nodes.len() as u64, "node"),
            counted(self.shards().count() as u64, "shard"),
        );
        summary += &self.versions();
        summary += &self.distances();
        for node in self.nodes.iter().filter(|node| !node.reachable) {
            let why = node.error.as_deref().unwrap_or("no reason is known");
            summary += &format!("{} at {} is unreachable: {why}\n", node.id, node.address);
        }
        for node in self.nodes.iter().filter(|node| node.departure == Some("leaves")) {
            let replicas = counted(self.replicas_on(&node.id) as u64, "replica");
            summary += &format!("{} is being decommissioned: {replicas} still to move\n", node.id);
        }
        for (node, until) in self.nodes.iter().filter_map(|node| Some((node, node.drained_until.as_ref()?))) {
            summary += &format!("{} is drained until {until}: it should lead nothing\n", node.id);
        }
        for group in self.groups.iter().filter(|group| group.leader.is_none()) {
            summary += &format!("{} has no leader that could be asked\n", group.id);
        }
        summary + &self.warnings()
    }

    /// Releases of the nodes, and the cluster version by which they write.
    fn versions(&self) -> String {
        let mut running: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for node in self.nodes.iter().filter(|node| node.reachable) {
            running.entry(node.version.as_deref().unwrap_or("0.1")).or_default().push(&node.id);
        }
        let running: Vec<String> = match running.len() {
            0 => return String::new(),
            1 => running.keys().map(|version| format!("all nodes run {version}")).collect(),
            _ => running.iter().map(|(version, nodes)| format!("{version} on {}", nodes.join(", "))).collect(),
        };
        format!("versions: {}; they write the formats of {}\n", running.join(", "), self.writes)
    }

    /// Round trips, each pair of nodes once: as measured by the first of the two, or else by the other.
    fn distances(&self) -> String {
        let pairs = self.nodes.iter().enumerate().flat_map(|(at, node)| {
            let others = self.nodes[at + 1..].iter();
            others.filter_map(move |other| {
                let ms = node.round_trips.get(&other.id).or_else(|| other.round_trips.get(&node.id))?;
                Some((node, other, *ms))
            })
        });
        let pairs: Vec<String> = if self.nodes.len() <= PAIRED_NODES_MAX {
            pairs.map(|(node, other, ms)| format!("{} {} {ms:.1} ms", node.id, other.id)).collect()
        } else {
            let mut longest = BTreeMap::<(&str, &str), f64>::new();
            for (Node { region: a, .. }, Node { region: b, .. }, ms) in pairs {
                longest.entry((a.min(b), a.max(b))).and_modify(|most| *most = most.max(ms)).or_insert(ms);
            }
            longest.iter().map(|((a, b), ms)| format!("{a} {b} up to {ms:.1} ms")).collect()
        };
        if pairs.is_empty() { String::new() } else { format!("round trips: {}\n", pairs.join(", ")) }
    }
}

#[cfg(test)]
pub(crate) mod tests;
