//! Tells what a cluster would do without some of its nodes: which placements would stop, who would lead the others, and
//! how long writes would wait.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use meridian_client::health::list;
use meridian_client::report::{GroupRecord, NodeRecord, ReplicaRecord};
use meridian_types::GroupId;
use serde::Serialize;

use super::{Status, names, serves};
use crate::cluster::node_name::NodeName;
use crate::terminal::output::counted;
use crate::terminal::table::{self, text};

/// Nodes that are assumed to be gone, such as `region=eu`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Gone {
    Region(String),
    Zone(String),
    Provider(String),
    Node(NodeName),
}

impl FromStr for Gone {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (what, name) = text.split_once('=').unwrap_or((text, ""));
        match what {
            _ if name.is_empty() => Err("write region=NAME, zone=NAME, provider=NAME or node=n2".into()),
            "region" => Ok(Self::Region(name.into())),
            "zone" => Ok(Self::Zone(name.into())),
            "provider" => Ok(Self::Provider(name.into())),
            "node" => name.parse().map(Self::Node).map_err(str::to_owned),
            other => Err(format!("invalid selector {other:?}: use region=NAME, zone=NAME, provider=NAME or node=n2")),
        }
    }
}

impl fmt::Display for Gone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Region(name) => write!(f, "region {name}"),
            Self::Zone(name) => write!(f, "zone {name}"),
            Self::Provider(name) => write!(f, "provider {name}"),
            Self::Node(name) => name.fmt(f),
        }
    }
}

impl Gone {
    fn has(&self, node: &NodeRecord) -> bool {
        match self {
            Self::Region(name) => node.region == *name,
            Self::Zone(name) => node.zone.as_ref() == Some(name),
            Self::Provider(name) => node.provider.as_ref() == Some(name),
            Self::Node(name) => name.matches(&node.id, &node.address),
        }
    }
}

/// Fate of the shards of a placement, or of the catalogue, as `--json` prints it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Fate {
    /// Name of the placement; `catalogue` for that of the catalogue.
    placement: String,
    /// Reason why writes and reads would be refused; empty if they go on.
    stop: String,
    /// Regions in which the others would be led.
    leaders: BTreeSet<String>,
    /// Longest time in milliseconds for which a write would wait for a majority. Null if nobody has measured it.
    majority_ms: Option<u64>,
    /// Regions that would lose their last reader of some shard.
    lost_readers: BTreeSet<String>,
}

impl Fate {
    pub(crate) fn stops(&self) -> bool {
        !self.stop.is_empty()
    }

    /// Says where readers would be missing, if anywhere.
    pub(crate) fn reader_note(&self) -> Option<String> {
        let regions = list(&self.lost_readers, "and");
        (!regions.is_empty()).then(|| format!("placement {} would lack readers in {regions}", self.placement))
    }
}

/// Leader of a group that goes on: its region, and the time that a majority takes to answer it, if that was measured.
type NextLeader = (String, Option<f64>);

impl Status {
    /// Returns what becomes of each placement without some nodes. Nodes that are missing already count as gone, too.
    /// Fails if no node is meant.
    pub(crate) fn without(&self, gone: &[Gone]) -> Result<Vec<Fate>, String> {
        if let Some(unknown) = gone.iter().find(|gone| !self.record.nodes.iter().any(|node| gone.has(node))) {
            return Err(match unknown {
                Gone::Node(name) => format!("there is no node {name}"),
                part => format!("no node is in {part}"),
            });
        }
        let is_catalogue = |group: &GroupRecord| group.id == GroupId::META.to_string();
        let placements: BTreeSet<_> =
            self.record.groups.iter().map(|group| (is_catalogue(group), &*group.placement)).collect();
        Ok(placements.into_iter().map(|(_, placement)| self.fate(placement, gone)).collect())
    }

    fn fate(&self, placement: &str, gone: &[Gone]) -> Fate {
        let groups = || self.record.groups.iter().filter(|group| group.placement == placement && !group.is_pending());
        let next: Vec<Option<NextLeader>> = groups().map(|group| self.next_leader(group, gone)).collect();
        let stopped: Vec<&GroupRecord> =
            groups().zip(&next).filter(|(_, next)| next.is_none()).map(|(group, _)| group).collect();
        let (leaders, waits): (BTreeSet<_>, Vec<_>) = next.into_iter().flatten().unzip();
        let longest = waits.into_iter().collect::<Option<Vec<f64>>>();
        let longest = longest.and_then(|waits| waits.into_iter().reduce(f64::max));
        Fate {
            placement: placement.to_owned(),
            stop: self.reason_to_stop(&stopped, gone),
            leaders,
            majority_ms: longest.map(|ms| ms.ceil() as u64),
            lost_readers: groups().flat_map(|group| self.lost_readers(group, gone)).collect(),
        }
    }

    fn lost_readers(&self, group: &GroupRecord, gone: &[Gone]) -> Vec<String> {
        let readers = group.readers.iter().filter_map(|id| self.node(id));
        let (left, mut lost): (Vec<_>, Vec<_>) =
            readers.partition(|node| node.reachable && !gone.iter().any(|gone| gone.has(node)));
        lost.retain(|node| left.iter().all(|other| other.region != node.region));
        lost.into_iter().map(|node| node.region.clone()).collect()
    }

    fn node(&self, id: &str) -> Option<&NodeRecord> {
        self.record.nodes.iter().find(|node| node.id == id)
    }

    /// Returns the voters of a group that would be left.
    fn left<'a>(&'a self, group: &'a GroupRecord, gone: &[Gone]) -> Vec<&'a NodeRecord> {
        let node =
            |replica: &ReplicaRecord| self.node(&replica.node).filter(|node| !gone.iter().any(|gone| gone.has(node)));
        group.voting().filter(|replica| serves(&replica.role)).filter_map(node).collect()
    }

    /// Returns who would lead a group; `None` if it has no majority. That is the present leader, if it is left, unless
    /// the placement wants another region.
    fn next_leader(&self, group: &GroupRecord, gone: &[Gone]) -> Option<NextLeader> {
        let voters = group.voters.len();
        let left = self.left(group, gone);
        if 2 * left.len() <= voters {
            return None;
        }
        // The leader has its own copy, and waits for the nearest others until there is a majority.
        let wait = |leader: &NodeRecord| {
            let others = left.iter().filter(|other| other.id != leader.id);
            let ways = others
                .map(|other| leader.round_trips.get(&other.id).or_else(|| other.round_trips.get(&leader.id)).copied());
            let mut ways = ways.collect::<Option<Vec<f64>>>()?;
            ways.sort_by(f64::total_cmp);
            Some(if voters < 2 { 0.0 } else { ways[voters / 2 - 1] })
        };
        let lead = self.reply.placements.iter().find(|rules| rules.name == group.placement).map(|rules| &rules.lead);
        let rank = |node: &NodeRecord| lead.and_then(|lead| lead.iter().position(|region| *region == node.region));
        let best = left.iter().min_by(|a, b| {
            let by_wish =
                |node: &NodeRecord| (rank(node).unwrap_or(usize::MAX), group.leader.as_ref() != Some(&node.id));
            let by_wait = |node: &NodeRecord| wait(node).unwrap_or(f64::MAX);
            by_wish(a).cmp(&by_wish(b)).then(by_wait(a).total_cmp(&by_wait(b)))
        });
        best.map(|leader| (leader.region.clone(), wait(leader)))
    }

    /// Says which groups would stop, and for lack of which nodes.
    fn reason_to_stop(&self, stopped: &[&GroupRecord], gone: &[Gone]) -> String {
        let what = match stopped {
            [] => return String::new(),
            [group] if group.number == GroupId::META => "the catalogue".to_owned(),
            _ => format!("{} ({})", counted(stopped.len() as u64, "shard"), names(stopped.iter().copied())),
        };
        let mut lost = BTreeSet::new();
        for group in stopped {
            let left = self.left(group, gone);
            lost.extend(group.voters.iter().filter(|voter| left.iter().all(|node| node.id != **voter)));
        }
        let verb = if lost.len() == 1 { "has" } else { "have" };
        let lost = list(lost, "and");
        if stopped.iter().all(|group| group.voters.len() == 1) {
            return format!("{lost} {verb} the only replica of {what}");
        }
        format!("{what} would lose quorum without {lost}")
    }
}

/// Renders one row for each placement.
pub(crate) fn table(fates: &[Fate]) -> String {
    let row = |fate: &Fate| {
        let writes = if fate.stops() { format!("STOP: {}", fate.stop) } else { "go on".to_owned() };
        let wait = fate.majority_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
        let leaders = fate.leaders.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        vec![fate.placement.clone(), writes, if leaders.is_empty() { "-".to_owned() } else { leaders }, wait]
    };
    table::render(&["placement", "writes", "leaders", "a write waits for"].map(text), fates.iter().map(row))
}

#[cfg(test)]
mod tests {
    use meridian_proto::v1;

    use super::*;

    /// Three nodes in two regions, 140 ms apart, and a fourth without a vote on the catalogue.
    fn status() -> Status {
        let node = |(id, region, role): (u32, &str, &str)| {
            let way = |node: u32| v1::RoundTrip { node, us: if (node < 3) == (id < 3) { 1_500 } else { 140_000 } };
            let state = |group, role: &str| v1::GroupState {
                group,
                replica: id.into(),
                role: role.into(),
                ..v1::GroupState::default()
            };
            let mut groups = vec![state(0, role)];
            groups.extend((id < 4).then(|| state(1, role)));
            v1::NodeState {
                node: Some(v1::Node { id, region: region.into(), ..v1::Node::default() }),
                reachable: true,
                groups,
                round_trips: (1..5).filter(|other| *other != id).map(way).collect(),
                ..v1::NodeState::default()
            }
        };
        let nodes = [(1, "eu", "leader"), (2, "eu", "follower"), (3, "us", "follower"), (4, "us", "learner")];
        let replicas = (1..4).map(|node| v1::Replica { id: node.into(), node }).collect();
        let shards = vec![v1::Shard { id: 1, replicas, ..v1::Shard::default() }];
        Status::from(v1::ClusterStatusReply {
            nodes: nodes.map(node).into(),
            shards,
            ..v1::ClusterStatusReply::default()
        })
    }

    #[test]
    fn it_says_what_stops_and_what_waits() {
        let without = |gone: &[&str]| {
            let gone: Vec<Gone> = gone.iter().map(|gone| gone.parse().expect("it is written well")).collect();
            status().without(&gone).map(|fates| table(&fates))
        };
        let go_on = |leaders, ms| {
            format!(
                "placement  writes  leaders  a write waits for\n\
                 default    go on   {leaders}       {ms} ms\ncatalogue  go on   {leaders}       {ms} ms\n"
            )
        };
        assert_eq!(without(&[]), Ok(go_on("eu", 2)));
        assert_eq!(without(&["region=us"]), Ok(go_on("eu", 2)));
        assert_eq!(without(&["node=n1"]), Ok(go_on("eu", 140)));
        let stopped = without(&["region=eu"]).unwrap();
        assert!(stopped.contains("STOP: 1 shard (s1) would lose quorum without n1 and n2"), "{stopped}");
        let stopped = without(&["node=n2", "node=n3"]).unwrap();
        assert!(stopped.contains("STOP: the catalogue would lose quorum without n2 and n3"), "{stopped}");
        assert_eq!(without(&["region=asia"]), Err("no node is in region asia".into()));
        for bad in ["eu", "region=", "node=n0", "rack=7"] {
            assert!(bad.parse::<Gone>().is_err(), "{bad}");
        }
    }
}
