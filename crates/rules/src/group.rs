//! The state of a group between two evaluations, and across changes of its definition.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_promql::InstantSample;
use meridian_types::metrics::is_stale;

use crate::alert::{AlertOrigin, Notification, Sending, SeriesLabels};
use crate::definition::{ALERT_METRICS, RuleGroup, RuleKind};
use crate::overlap::may_overlap;
use crate::rule::{RuleState, alert_labels, describe_labels, stale_marker};

/// The query for the alerts that another router has left.
pub const RESTORING_QUERY: &str = ALERT_METRICS[1];
/// The query for the alerts that fire after the last evaluation that any router has made.
pub const FIRING_QUERY: &str = r#"ALERTS{alertstate="firing"}"#;

/// See the module. An evaluation works on a clone, so that it can be given up and repeated.
#[derive(Clone, Debug)]
pub struct GroupState {
    /// The definition.
    pub group: Arc<RuleGroup>,
    /// One for each of its rules.
    pub rules: Vec<RuleState>,
    /// Series of rules that were removed.
    orphans: BTreeSet<SeriesLabels>,
}

/// The series that a recording rule has at present, for the rules of other groups to leave alone.
#[derive(Clone, Debug)]
pub struct RecordedSeries {
    group: Arc<RuleGroup>,
    state: RuleState,
}

impl GroupState {
    /// Returns the state before the first evaluation.
    pub fn new(group: Arc<RuleGroup>) -> Self {
        Self { rules: group.rules.iter().map(RuleState::new).collect(), group, orphans: BTreeSet::new() }
    }

    /// Takes another definition. A rule keeps its state if it keeps its kind, name and labels.
    pub fn redefine(&mut self, group: Arc<RuleGroup>) {
        let mut before = std::mem::take(&mut self.rules);
        for rule in &group.rules {
            let same = before.iter().position(|known| {
                let known = known.rule();
                (&known.name, &known.labels) == (&rule.name, &rule.labels)
                    && (known.kind == RuleKind::Recording) == (rule.kind == RuleKind::Recording)
            });
            self.rules.push(same.map_or_else(|| RuleState::new(rule), |at| before.remove(at).redefined(rule)));
        }
        self.orphans.extend(before.iter().flat_map(|removed| removed.written.iter().cloned()));
        self.group = group;
    }

    /// True if an evaluation needs the answer to [`RESTORING_QUERY`].
    pub fn needs_restoring(&self) -> bool {
        self.rules.iter().any(|rule| !rule.is_restored)
    }

    /// True if a rule has an alert.
    pub fn has_alerts(&self) -> bool {
        self.rules.iter().any(|rule| !rule.alerts.is_empty())
    }

    /// Takes the answer to [`FIRING_QUERY`] for the present. These alerts are kept from expiring while the group
    /// catches up. The last router may have resolved the others, in times that are yet to be evaluated again.
    pub fn adopt_alerts(&mut self, firing: &[InstantSample], now_ms: i64) {
        let firing = BTreeSet::from_iter(firing.iter().map(alert_labels));
        let alerts = self.rules.iter_mut().flat_map(|rule| &mut rule.alerts);
        alerts.filter(|(labels, _)| firing.contains(*labels)).for_each(|(_, alert)| alert.adopt(now_ms));
    }

    /// True if the query of a rule has a selector.
    pub fn reads_series(&self) -> bool {
        self.rules.iter().any(RuleState::reads_series)
    }

    /// True if removed rules have series without a stale marker.
    pub fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    /// Takes the stale markers for the series of removed rules. They belong just before the next evaluation, since
    /// another group may go on with the same series.
    pub fn take_orphans(&mut self) -> Vec<InstantSample> {
        std::mem::take(&mut self.orphans).iter().map(stale_marker).collect()
    }

    /// Returns the series of its recording rules.
    pub fn recorded_series(&self) -> impl Iterator<Item = RecordedSeries> {
        let recordings = self.rules.iter().filter(|state| state.rule().kind == RuleKind::Recording);
        recordings.map(|state| RecordedSeries { group: Arc::clone(&self.group), state: state.clone() })
    }

    /// Removes the samples and stale markers that a rule has just made for the series of an earlier rule, of this
    /// group or of `other_groups`. A rule that loses a sample gets an error.
    pub fn keep_earlier_samples(
        &mut self,
        rule: usize,
        other_groups: &[RecordedSeries],
        samples: &mut Vec<InstantSample>,
    ) {
        let (before, [own, ..]) = self.rules.split_at_mut(rule) else { return };
        let others = other_groups.iter().map(|other| (&other.group, &other.state));
        let earlier = others.chain(before.iter().map(|state| (&self.group, state)));
        let outputs = own.rule().outputs();
        let earlier = Vec::from_iter(earlier.filter(|(_, state)| state.rule().outputs() == outputs));
        let mut lost = BTreeSet::new();
        let mut error = None;
        for (group, state) in earlier.iter().filter(|(_, state)| may_overlap(state.rule(), own.rule())) {
            lost.extend(own.written.intersection(&state.written).cloned());
            error = error.or_else(|| lost.first().map(|labels| already_recorded(labels, &group.name)));
        }
        if error.is_some() {
            own.error = error;
            Arc::make_mut(&mut own.written).retain(|labels| !lost.contains(labels));
        }
        samples.retain(|sample| match is_stale(sample.value) {
            true => !earlier.iter().any(|(_, state)| state.written.contains(&sample.labels)),
            false => !lost.contains(&sample.labels),
        });
    }

    /// Returns the alerts to send. `link` gives the URL that shows a query.
    pub fn notifications(&mut self, sending: Sending, link: impl Fn(&str) -> Option<String>) -> Vec<Notification> {
        let mut all = Vec::new();
        // A rule that fails keeps its alerts: that is no sign that their cause has gone.
        for (state, rule) in self.rules.iter_mut().zip(&self.group.rules) {
            let link = || link(rule.expr.trim());
            let origin = AlertOrigin { group: &self.group, reads_series: state.reads_series(), link: &link };
            all.extend(state.alerts.iter_mut().filter_map(|(labels, one)| one.notification(labels, &origin, sending)));
        }
        all
    }
}

fn already_recorded(labels: &SeriesLabels, group: &str) -> String {
    format!(
        "an earlier rule, in the group {group:?}, already records the series {}, and its samples stay: give one of the \
         rules another name or other labels",
        describe_labels(labels)
    )
}
