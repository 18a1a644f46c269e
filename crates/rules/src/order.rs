//! Finds the groups whose recordings another group reads, or may record too. It waits for them, so that its results do
//! not depend on which of them happens to run first.

use std::collections::{BTreeMap, BTreeSet};

use crate::definition::{Rule, RuleGroup};
use crate::overlap::earlier_recorders;

/// Returns for each group of one database the indices of those that it waits for. Of groups that read each other, one
/// does not wait.
pub fn dependencies(groups: &[&RuleGroup]) -> Vec<BTreeSet<usize>> {
    let mut writers: BTreeMap<&str, BTreeSet<usize>> = BTreeMap::new();
    for (index, group) in groups.iter().enumerate() {
        group.rules.iter().flat_map(Rule::outputs).for_each(|name| _ = writers.entry(name).or_default().insert(index));
    }
    let mut all = Vec::from_iter(groups.iter().map(|group| {
        let inputs = BTreeSet::from_iter(group.rules.iter().flat_map(Rule::inputs).flatten());
        BTreeSet::from_iter(inputs.iter().filter_map(|name| writers.get(name.as_str())).flatten().copied())
    }));
    // A depth-first search drops each edge that leads back into its own path.
    let (mut is_seen, mut is_on_path) = (vec![false; groups.len()], vec![false; groups.len()]);
    // The length of the longest chain of groups that each one reads.
    let mut depths = vec![0_usize; groups.len()];
    for root in (0..groups.len()).rev() {
        let mut path = Vec::from_iter((!is_seen[root]).then_some((root, 0)));
        while let Some((group, from)) = path.pop() {
            (is_seen[group], is_on_path[group]) = (true, true);
            let Some(next) = all[group].range(from..).next().copied() else {
                is_on_path[group] = false;
                depths[group] = all[group].iter().map(|input| depths[*input] + 1).max().unwrap_or(0);
                continue;
            };
            path.push((group, next + 1));
            if is_on_path[next] {
                all[group].remove(&next);
            } else if !is_seen[next] {
                path.push((next, 0));
            }
        }
    }
    // Every edge leads to a lower depth, or to an earlier group of the same depth, so these close no circle.
    for (group, earlier) in earlier_recorders(groups).into_iter().enumerate() {
        all[group].extend(earlier.into_iter().filter(|other| depths[*other] <= depths[group]));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FileDefaults, parse_rule_file};

    #[test]
    fn groups_wait_for_their_inputs_but_never_in_a_circle() {
        let rules = ["record: a, expr: b + c", "record: b, expr: a + b", "record: c, expr: up", "alert: d, expr: a"];
        let groups = rules.map(|rule| format!("- {{name: '{rule}', rules: [{{{rule}}}]}}\n")).concat();
        let defaults = FileDefaults { interval_ms: 1_000, query_offset_ms: 0, external_labels: <_>::default() };
        let groups = parse_rule_file(&format!("groups:\n{groups}"), &defaults).unwrap();
        let found = dependencies(&Vec::from_iter(&groups));
        assert_eq!(Vec::from_iter(found.into_iter().map(Vec::from_iter)), [vec![1, 2], vec![], vec![], vec![0]]);
    }
}
