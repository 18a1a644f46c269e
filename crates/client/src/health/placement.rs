//! Compares the replicas of groups with the rules of their placements. `lead` is a preference, and is not compared.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::v1;
use meridian_types::GroupId;

use super::group::GroupHealth;
use super::group_names;
use super::nodes::Nodes;

/// Fewest voters of a catalogue without rules, in a cluster that has as many nodes.
const CATALOGUE_VOTERS_MIN: usize = 3;

/// Describes each way in which a placement is not met.
pub(super) fn unmet(placements: &[v1::Placement], groups: &[GroupHealth], nodes: &Nodes<'_>) -> Vec<String> {
    if placements.is_empty() {
        return vec!["the placements are unknown: the catalogue did not answer in time".to_owned()];
    }
    let mut violations = BTreeMap::<(&str, String), Vec<GroupId>>::new();
    for group in groups {
        let violation = match placements.iter().find(|placement| placement.name == group.placement) {
            Some(placement) => violation(placement, group, nodes).or_else(|| lack_of_readers(placement, group, nodes)),
            None if group.id != GroupId::META => Some("its rules are unknown".to_owned()),
            None => (group.voter_count < CATALOGUE_VOTERS_MIN && nodes.staying() >= CATALOGUE_VOTERS_MIN)
                .then(|| format!("{} of {CATALOGUE_VOTERS_MIN} replicas", group.voter_count)),
        };
        if let Some(violation) = violation {
            violations.entry((&group.placement, violation)).or_default().push(group.id);
        }
    }
    let violated = violations.into_iter().map(|((name, violation), ids)| {
        format!("placement {name} is not met by {} ({violation}): see `meridian cluster plan`", group_names(ids))
    });
    // The placements may be newer than the router's list of shards.
    let unseen = placements.iter().filter(|placement| groups.iter().all(|group| group.placement != placement.name));
    violated.chain(unseen.map(|placement| format!("the shards of placement {} are unknown", placement.name))).collect()
}

fn violation(placement: &v1::Placement, group: &GroupHealth, nodes: &Nodes<'_>) -> Option<String> {
    let by_region: usize = placement.voters.iter().map(|region| region.voters as usize).sum();
    let wanted = by_region + placement.anywhere as usize;
    if group.voter_count != wanted {
        return Some(format!("{} of {wanted} replicas", group.voter_count));
    }
    // Voters that do not answer are reported as missing.
    let voters: Vec<&v1::Node> = group.voters.iter().filter_map(|id| nodes.reachable(*id)).collect();
    for voter in voters.iter().filter(|_| by_region > 0) {
        let allowed = placement.voters.iter().find(|rule| rule.region == voter.region).map_or(0, |rule| rule.voters);
        let found = voters.iter().filter(|other| other.region == voter.region).count();
        if found > allowed as usize {
            return Some(format!("{found} instead of {allowed} in region {}", voter.region));
        }
    }
    let zones: BTreeSet<_> = voters.iter().map(|node| (&node.region, &node.zone)).collect();
    let providers: BTreeSet<_> = voters.iter().map(|node| &node.provider).collect();
    placement.apart.iter().find_map(|apart| match v1::Apart::try_from(*apart) {
        Ok(v1::Apart::Zone) => (zones.len() < voters.len()).then(|| "replicas share a zone".to_owned()),
        Ok(v1::Apart::Provider) => (providers.len() < voters.len()).then(|| "replicas share a provider".to_owned()),
        _ => Some("this release does not know one of its rules".to_owned()),
    })
}

/// A reader too many is no violation: one that moves stays until its successor has caught up.
fn lack_of_readers(placement: &v1::Placement, group: &GroupHealth, nodes: &Nodes<'_>) -> Option<String> {
    placement.readers.iter().find_map(|v1::RegionReaders { region, readers }| {
        let found = group.readers.iter().filter(|id| nodes.is_in(**id, region)).count();
        (found < *readers as usize).then(|| format!("{found} of {readers} readers in region {region}"))
    })
}
