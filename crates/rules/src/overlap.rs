//! Recording rules that may write the same series. The earlier rule keeps such a series, and the later one shows an
//! error. Rules are in the order of their groups, which the caller gives.

use std::collections::{BTreeMap, BTreeSet};

use meridian_promql::has_no_labels;

use crate::definition::{Rule, RuleGroup, RuleKind};

/// Two rules that record one series whenever both have a result. Groups are named by their index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CertainOverlap<'a> {
    /// The name that both record.
    pub metric: &'a str,
    /// The group of the rule that keeps the series.
    pub earlier: usize,
    /// The group of the other rule.
    pub later: usize,
}

/// Returns for each group of one database the indices of the earlier groups that may record one of its series.
pub fn earlier_recorders(groups: &[&RuleGroup]) -> Vec<BTreeSet<usize>> {
    let mut known: BTreeMap<&str, Vec<(usize, &Rule)>> = BTreeMap::new();
    let mut all = vec![BTreeSet::new(); groups.len()];
    for (index, rule) in recordings(groups) {
        let namesakes = known.entry(&rule.name).or_default();
        let others = namesakes.iter().filter(|(group, other)| *group != index && may_overlap(rule, other));
        all[index].extend(others.map(|(group, _)| *group));
        namesakes.push((index, rule));
    }
    all
}

/// Returns the overlaps that show without any data: the rules have the same name and labels, and their results have
/// none. Other rules of one name mostly have results for different series.
pub fn certain_overlaps<'a>(groups: &[&'a RuleGroup]) -> Vec<CertainOverlap<'a>> {
    let mut firsts = BTreeMap::new();
    let overlaps = recordings(groups).filter(|(_, rule)| has_no_labels(&rule.expr)).filter_map(|(later, rule)| {
        let (earlier, first) = *firsts.entry((&rule.name, &rule.labels)).or_insert((later, rule));
        may_overlap(rule, first).then_some(CertainOverlap { metric: &rule.name, earlier, later })
    });
    overlaps.collect()
}

/// True if two rules may record different values for one series. Copies of a rule record the same ones.
pub(crate) fn may_overlap(one: &Rule, other: &Rule) -> bool {
    let is_copy = one.expr.trim() == other.expr.trim() && one.labels == other.labels;
    [one, other].iter().all(|rule| rule.kind == RuleKind::Recording)
        && one.name == other.name
        && !is_copy
        && one.labels.iter().all(|(name, value)| other.labels.get(name).is_none_or(|own| own == value))
}

/// Returns the recording rules in their order, each with the index of its group.
fn recordings<'a>(groups: &[&'a RuleGroup]) -> impl Iterator<Item = (usize, &'a Rule)> {
    let all = groups.iter().copied().enumerate();
    let all = all.flat_map(|(index, group)| group.rules.iter().map(move |rule| (index, rule)));
    all.filter(|(_, rule)| rule.kind == RuleKind::Recording)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FileDefaults, dependencies, parse_rule_file};

    #[test]
    fn only_rules_that_can_meet_know_of_each_other() {
        let rules = [
            "record: a, expr: sum(x), labels: {q: low}",
            "record: a, expr: sum(y), labels: {q: high}",
            "record: a, expr: 2 * vector(1), labels: {q: low}",
            "record: b, expr: sum by (job) (x) + c",
            "record: b, expr: sum by (job) (y)}, {record: c, expr: x",
            "record: c, expr: x",
            "alert: a, expr: sum(z)",
        ];
        let groups = rules.map(|rule| format!("- {{name: '{rule}', rules: [{{{rule}}}]}}\n")).concat();
        let defaults = FileDefaults { interval_ms: 1_000, query_offset_ms: 0, external_labels: <_>::default() };
        let groups = parse_rule_file(&format!("groups:\n{groups}"), &defaults).unwrap();
        let groups = Vec::from_iter(&groups);
        let listed = |all: Vec<BTreeSet<usize>>| Vec::from_iter(all.into_iter().map(Vec::from_iter));
        assert_eq!(listed(earlier_recorders(&groups)), [vec![], vec![], vec![0], vec![], vec![3], vec![], vec![]]);
        assert_eq!(certain_overlaps(&groups), [CertainOverlap { metric: "a", earlier: 0, later: 2 }]);
        let waits = listed(dependencies(&groups));
        assert_eq!(waits, [vec![], vec![], vec![0], vec![4, 5], vec![], vec![], vec![]], "and never in a circle");
    }
}
