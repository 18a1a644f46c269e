//! Describes what applying a placement does to the cluster. Pure.

use std::collections::BTreeSet;

use meridian_client::health::list;
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, Failure};

use crate::cluster::status::Status;
use crate::terminal::output::counted;

/// Effect of a placement's rules on its replicas.
#[derive(Debug)]
pub(super) struct PlacementChange<'a> {
    name: &'a str,
    pub(super) is_new: bool,
    /// Replicas of each group afterwards.
    replication: u64,
    pub(super) removed: u64,
    added: u64,
    moved: u64,
    readers_added: u64,
    readers_removed: u64,
}

impl<'a> PlacementChange<'a> {
    pub(super) fn new(placement: &'a v1::Placement, status: &Status, planned: &v1::PlanMovesReply) -> Self {
        let by_region: u64 = placement.voters.iter().map(|region| u64::from(region.voters)).sum();
        let replication = by_region + u64::from(placement.anywhere);
        let groups = status.health().groups().iter().filter(|group| group.placement == placement.name);
        let ids: BTreeSet<u32> = groups.clone().map(|group| group.id.0).collect();
        // The plan leaves out the catalogue, and shards that cannot change yet.
        let voters = groups.map(|group| group.voter_count as u64);
        let moves = planned.moves.iter().filter(|step| step.from_node > 0 && step.to_node > 0);
        let readers = planned.reader_moves.iter().filter(|step| ids.contains(&step.shard));
        Self {
            name: &placement.name,
            is_new: ids.is_empty(),
            replication,
            removed: voters.clone().map(|voters| voters.saturating_sub(replication)).sum(),
            added: voters.map(|voters| replication.saturating_sub(voters)).sum(),
            moved: moves.filter(|step| ids.contains(&step.shard)).count() as u64,
            readers_added: readers.clone().filter(|step| step.to_node > 0).count() as u64,
            readers_removed: readers.filter(|step| step.from_node > 0).count() as u64,
        }
    }

    /// True if shards that exist get, lose or move a replica.
    pub(super) fn affects_replicas(&self) -> bool {
        self.added + self.moved + self.removed + self.readers_added + self.readers_removed > 0
    }

    /// Says how many replicas are discarded, if any are.
    pub(super) fn loss(&self) -> Option<String> {
        let Self { name, replication, .. } = self;
        let risk = match replication {
            1 => " Losing one disk then loses data.",
            2 => " A single node failure then stops reads and writes.",
            _ => "",
        };
        let removed = counted(self.removed, "replica");
        (self.removed > 0)
            .then(|| format!("This removes {removed} of placement {name}: each group keeps {replication}.{risk}"))
    }

    /// Says what happens, or in a dry run what would.
    pub(super) fn text(&self, is_applied: bool) -> String {
        let name = self.name;
        let verb = if is_applied { "is" } else { "would be" };
        if self.is_new {
            return format!(
                "placement {name} {verb} created, with new shards: `meridian placement drop {name}` undoes that"
            );
        }
        let counts = [
            (self.added, "replica", "added"),
            (self.moved, "replica", "moved"),
            (self.removed, "replica", "removed"),
            (self.readers_added, "reader", "added"),
            (self.readers_removed, "reader", "removed"),
        ];
        let effects = counts.into_iter().filter(|(count, ..)| *count > 0);
        let effects = list(effects.map(|(count, kind, how)| format!("{} to be {how}", counted(count, kind))), "and");
        match effects.as_str() {
            "" => format!("placement {name} {verb} applied"),
            _ if is_applied => format!("placement {name} is applied, with {effects}: see `meridian cluster moves`"),
            _ => format!("placement {name} would be applied, with {effects}"),
        }
    }
}

/// Refuses readers and resizes where a process of 0.2 may handle the request: it would drop their fields in silence.
pub(super) fn check_supported(
    placement: &v1::Placement,
    before: Option<&v1::Placement>,
    status: &v1::ClusterStatusReply,
) -> Result<(), Failure> {
    let resizes = before.is_some_and(|before| ![0, before.shards].contains(&placement.shards));
    let is_running = !status.shards.is_empty() && status.nodes.iter().any(|node| node.reachable);
    if !is_running || !resizes && placement.readers.is_empty() {
        return Ok(());
    }
    let needs = if status.cluster_version < ClusterVersion::V0_3.number() {
        "cluster version 0.3: run `meridian cluster upgrade` once all nodes run that release"
    } else if status.shards.iter().all(|shard| shard.range.is_none()) {
        "a router of release 0.3 or later: upgrade this one"
    } else {
        return Ok(());
    };
    Err(Failure::new(Code::WrongVersion, format!("readers and resizing need {needs}")))
}

/// Renders a line for each region in `lead` that has no node.
pub(super) fn lead_warnings(placement: &v1::Placement, status: &Status) -> String {
    let empty = placement.lead.iter().filter(|region| status.node_states().all(|(node, _)| node.region != **region));
    empty
        .map(|region| format!("warning: `lead` names {region:?}, which has no effect until a node is there\n"))
        .collect()
}
