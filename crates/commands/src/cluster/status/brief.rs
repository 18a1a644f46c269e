//! The status of a large cluster on one screen: a row for each region and placement, and the replicas in trouble.

use std::collections::BTreeMap;

use meridian_client::report::{GroupRecord, NodeRecord, ReplicaRecord};
use meridian_types::GroupId;

use super::{Status, names, serves};
use crate::terminal::output::counted;
use crate::terminal::table::{self, number, text};

/// Most replicas of a cluster for which a terminal gets a row each.
const LISTED_REPLICAS_MAX: usize = 200;
/// Most replicas in trouble that are listed.
const TROUBLED_MAX: usize = 20;

/// The nodes of a region, and what they hold of shards.
#[derive(Default)]
struct RegionTotals {
    nodes: usize,
    up: usize,
    replicas: usize,
    leaders: usize,
}

impl Status {
    /// True if a row for each replica is more than people read.
    pub(crate) fn is_large(&self) -> bool {
        self.record.groups.iter().map(|group| group.replicas.len()).sum::<usize>() > LISTED_REPLICAS_MAX
    }

    /// Renders the tables, with an empty line between them.
    pub(crate) fn brief(&self) -> String {
        let tables = [Some(self.regions()), Some(self.placements()), self.troubled()];
        tables.into_iter().flatten().collect::<Vec<_>>().join("\n")
    }

    fn regions(&self) -> String {
        let nodes: BTreeMap<&str, &NodeRecord> = self.record.nodes.iter().map(|node| (&*node.id, node)).collect();
        let mut regions = BTreeMap::<&str, RegionTotals>::new();
        for node in nodes.values() {
            let totals = regions.entry(&node.region).or_default();
            totals.nodes += 1;
            totals.up += usize::from(node.reachable);
        }
        for shard in self.shards() {
            for node in shard.replicas.iter().filter_map(|replica| nodes.get(&*replica.node)) {
                let totals = regions.entry(&node.region).or_default();
                totals.replicas += 1;
                totals.leaders += usize::from(shard.leader.as_ref() == Some(&node.id));
            }
        }
        let rows = regions.into_iter().map(|(region, RegionTotals { nodes, up, replicas, leaders })| {
            row(&[region], &[nodes, up, replicas, leaders])
        });
        table::render(&[text("region"), number("nodes"), number("up"), number("replicas"), number("leaders")], rows)
    }

    fn placements(&self) -> String {
        let mut placements = BTreeMap::<&str, Vec<&GroupRecord>>::new();
        self.record.groups.iter().for_each(|group| placements.entry(&group.placement).or_default().push(group));
        let rows = placements.into_iter().map(|(placement, groups)| {
            let count = |is_meant: fn(&GroupRecord) -> bool| groups.iter().filter(|group| is_meant(group)).count();
            let lag = groups.iter().flat_map(|group| &group.replicas).filter_map(|replica| replica.lag).max();
            let unavailable = count(|group| group.leader.is_none());
            let degraded = count(|group| group.leader.is_some() && troubled_in(group).next().is_some());
            let figures = [groups.len() - degraded - unavailable, degraded, unavailable, lag.unwrap_or(0) as usize];
            row(&[placement, &names(groups.iter().copied())], &figures)
        });
        let states = ["healthy", "degraded", "unavailable", "lag"].map(number);
        table::render(&[&[text("placement"), text("shards")], &states[..]].concat(), rows)
    }

    /// Those of groups without quorum come first.
    fn troubled(&self) -> Option<String> {
        let groups = self.record.groups.iter();
        let all = Vec::from_iter(groups.flat_map(|group| troubled_in(group).map(move |replica| (group, replica))));
        let rows = all.iter().take(TROUBLED_MAX).map(|(group, replica)| self.row(&group.id, replica));
        let rest = match all.len().saturating_sub(TROUBLED_MAX) {
            0 => String::new(),
            more => format!("and {}: --all lists them\n", counted(more as u64, "more replica")),
        };
        (!all.is_empty()).then(|| super::replica_table(rows) + &rest)
    }
}

/// Returns the replicas that do not do their job, or all voters if the group has no leader. Nodes that only follow the
/// catalogue are left out.
fn troubled_in(group: &GroupRecord) -> impl Iterator<Item = &ReplicaRecord> {
    group.replicas.iter().filter(|replica| match group.voters.contains(&replica.node) {
        true => group.leader.is_none() || !serves(&replica.role),
        false => group.number != GroupId::META && !["reader", "learner"].contains(&&*replica.role),
    })
}

fn row(texts: &[&str], figures: &[usize]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).chain(figures.iter().map(usize::to_string)).collect()
}
