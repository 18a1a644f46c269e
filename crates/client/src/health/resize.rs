//! Finds the resizes that cannot go on. One that is merely under way is no problem.

use std::collections::BTreeSet;

use meridian_proto::v1;
use meridian_types::GroupId;

use super::group::GroupHealth;
use super::{Wording, names_where};

/// Describes each resize that needs a group without a leader.
pub(super) fn stalled(placements: &[v1::Placement], groups: &[GroupHealth], wording: Wording) -> Vec<String> {
    if groups.iter().any(|group| group.id == GroupId::META && group.leader.is_none()) {
        // Only the router's map tells of resizes then, and it does not know if the old shards are sealed.
        let resized: BTreeSet<_> =
            groups.iter().filter(|group| group.is_pending).map(|group| &group.placement).collect();
        let refused = wording.pick("refused", "rejected");
        let problems = resized
            .into_iter()
            .map(|name| format!("the resize of placement {name} waits for g0, so new points may be {refused}"));
        return problems.collect();
    }
    let problems = placements.iter().filter_map(|placement| {
        let v1::Resize { old_shards, new_shards, .. } = placement.resize.as_ref()?;
        let names = names_where(groups, |group| {
            group.leader.is_none() && (old_shards.contains(&group.id.0) || new_shards.contains(&group.id.0))
        })?;
        Some(format!("the resize of placement {} waits for a leader of {names}", placement.name))
    });
    problems.collect()
}
