//! One evaluation of one rule: turns the result of its query into samples, and into the next state of its alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_promql::InstantSample;
use meridian_types::Mutant;
use meridian_types::metrics::{DELTA, NAME_TAG, STALE_MARKER, TEMPORALITY_TAG};

use crate::alert::{Alert, SeriesLabels};
use crate::definition::{ALERT_METRICS, LabelSet, Rule, RuleGroup, RuleKind};
use crate::template::{Template, TemplateAnswers, TemplateData};

const ALERT_NAME: &str = "alertname";
const ALERT_STATE: &str = "alertstate";

/// A rule with all that its last evaluation has left. Clones share most of it.
#[derive(Clone, Debug)]
pub struct RuleState {
    compiled: Arc<CompiledRule>,
    /// The series that have no stale marker yet.
    pub(crate) written: Arc<BTreeSet<SeriesLabels>>,
    pub(crate) alerts: BTreeMap<SeriesLabels, Alert>,
    /// False until a query of it was answered. Until then, its alerts are known from their series, and `alerts` has
    /// only those that an [`crate::AlertSearch`] has found.
    pub(crate) is_restored: bool,
    /// The clock at its last evaluation in milliseconds, and the seconds that it took.
    pub evaluated: Option<(i64, f64)>,
    /// The error of that evaluation.
    pub error: Option<String>,
}

#[derive(Debug)]
struct CompiledRule {
    rule: Rule,
    inputs: BTreeSet<Option<String>>,
    /// Labels and annotations of an alerting rule.
    templates: [Vec<(String, Result<Template, String>)>; 2],
}

/// All that the rules of a group share in one evaluation.
#[derive(Clone, Debug)]
pub struct Evaluation {
    /// The group.
    pub group: Arc<RuleGroup>,
    /// The time for which it is evaluated.
    pub time_ms: i64,
    /// The answer to [`crate::RESTORING_QUERY`] just before that time, if a rule needs it.
    pub earlier_alerts: Arc<[InstantSample]>,
    /// The address under which people reach the routers; may be empty.
    pub external_url: Arc<str>,
}

/// The result of an evaluation.
#[derive(Debug)]
pub enum RuleOutcome {
    /// The next state, and the samples to store, with stale markers for the series that have ended.
    Done(RuleState, Vec<InstantSample>),
    /// The state stays as it is, and nothing is stored.
    Failed(String),
    /// Templates have asked queries. It must be repeated with their answers.
    NeedsAnswers,
}

impl RuleState {
    pub(crate) fn new(rule: &Rule) -> Self {
        let parsed = |all: &LabelSet| all.iter().map(|(name, text)| (name.clone(), Template::parse(text))).collect();
        let templates = match &rule.kind {
            RuleKind::Recording => Default::default(),
            RuleKind::Alerting { annotations, .. } => [parsed(&rule.labels), parsed(annotations)],
        };
        Self {
            compiled: Arc::new(CompiledRule { rule: rule.clone(), inputs: rule.inputs(), templates }),
            written: Arc::default(),
            alerts: BTreeMap::new(),
            is_restored: rule.kind == RuleKind::Recording,
            evaluated: None,
            error: None,
        }
    }

    /// Returns this state for another definition of its rule.
    pub(crate) fn redefined(self, rule: &Rule) -> Self {
        if self.rule() == rule { self } else { Self { compiled: Self::new(rule).compiled, ..self } }
    }

    /// Returns the definition.
    pub fn rule(&self) -> &Rule {
        &self.compiled.rule
    }

    /// True if its query may read what an `earlier` rule writes.
    pub fn reads_output_of(&self, earlier: &Self) -> bool {
        let outputs = earlier.rule().outputs();
        self.compiled.inputs.iter().any(|input| input.as_deref().is_none_or(|name| outputs.contains(&name)))
    }

    /// True if its query has a selector.
    pub(crate) fn reads_series(&self) -> bool {
        !self.compiled.inputs.is_empty()
    }

    /// Returns about the number of series that an evaluation works on, besides its result.
    pub fn size(&self) -> usize {
        self.written.len() + self.alerts.len()
    }

    /// Takes the result of its query.
    pub fn evaluate(
        &self,
        evaluation: &Evaluation,
        result: &[InstantSample],
        answers: &mut TemplateAnswers,
    ) -> RuleOutcome {
        let next = match &self.rule().kind {
            RuleKind::Recording => Ok((result.iter().map(|sample| self.recorded(sample)).collect(), BTreeMap::new())),
            RuleKind::Alerting { for_ms, keep_firing_ms, .. } => {
                let alerts = self.next_alerts(evaluation, result, answers, (*for_ms, *keep_firing_ms));
                alerts.map(|alerts| (alert_samples(&alerts), alerts))
            }
        };
        let (mut samples, alerts) = match next {
            _ if !answers.is_complete() => return RuleOutcome::NeedsAnswers,
            Ok(next) => next,
            Err(labels) => return RuleOutcome::Failed(duplicate(&labels)),
        };
        let (limit, count) = (evaluation.group.limit, (samples.len() / self.rule().outputs().len()) as u64);
        if limit > 0 && count > limit {
            return RuleOutcome::Failed(format!(
                "the rule has {count} results, over the limit of {limit} of its group"
            ));
        }
        let mut written = BTreeSet::new();
        if let Some(twice) = samples.iter().find(|sample| !written.insert(Arc::clone(&sample.labels))) {
            return RuleOutcome::Failed(duplicate(&twice.labels));
        }
        samples.extend(self.written.difference(&written).map(stale_marker));
        let (compiled, written) = (Arc::clone(&self.compiled), Arc::new(written));
        RuleOutcome::Done(Self { compiled, written, alerts, is_restored: true, evaluated: None, error: None }, samples)
    }

    fn recorded(&self, sample: &InstantSample) -> InstantSample {
        let Rule { name, labels, .. } = self.rule();
        let added = labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).chain([(NAME_TAG, &**name)]);
        // The rate of deltas is no delta itself.
        let is_of_deltas = sample.labels.iter().any(|(name, value)| name == TEMPORALITY_TAG && value == DELTA);
        let added = is_of_deltas.then_some((TEMPORALITY_TAG, "")).into_iter().chain(added);
        InstantSample { labels: with_labels(&sample.labels, added), ..sample.clone() }
    }

    /// Returns the alerts after a result, or labels that it gives to two of them.
    fn next_alerts(
        &self,
        evaluation: &Evaluation,
        result: &[InstantSample],
        answers: &mut TemplateAnswers,
        (for_ms, keep_firing_ms): (i64, i64),
    ) -> Result<BTreeMap<SeriesLabels, Alert>, SeriesLabels> {
        let Evaluation { group, time_ms, external_url, .. } = evaluation;
        let mut before = self.alerts.clone();
        if !self.is_restored {
            self.restored(evaluation, for_ms)
                .into_iter()
                .for_each(|(labels, one)| _ = before.entry(labels).or_insert(one));
        }
        let mut alerts = BTreeMap::new();
        for sample in result {
            let data =
                TemplateData { sample, external_labels: &group.external_labels, external_url, time_ms: *time_ms };
            let [own, annotations] = self.compiled.templates.each_ref().map(|templates| {
                LabelSet::from_iter(templates.iter().map(|(name, template)| {
                    (name.clone(), template.as_ref().map_or_else(Clone::clone, |one| one.expand(data, answers)))
                }))
            });
            let own = own.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let labels = with_labels(
                &sample.labels,
                own.chain([(NAME_TAG, ""), (TEMPORALITY_TAG, ""), (ALERT_NAME, &self.rule().name)]),
            );
            let mut alert = before.remove(&labels).filter(Alert::is_active).unwrap_or_else(|| Alert::pending(*time_ms));
            (alert.value, alert.annotations, alert.kept_since) = (sample.value, Arc::new(annotations), None);
            if alerts.insert(Arc::clone(&labels), alert).is_some() {
                return Err(labels);
            }
        }
        // A series for which this rule has had no result may be that of another rule with this name.
        let ended = before.into_iter().filter(|(labels, _)| self.alerts.contains_key(labels));
        alerts.extend(
            ended.filter_map(|(labels, alert)| Some((labels, alert.without_result(*time_ms, keep_firing_ms)?))),
        );
        alerts.values_mut().for_each(|alert| alert.hold(*time_ms, for_ms));
        Ok(alerts)
    }

    /// Returns the alerts that were active just before an evaluation, as their series tell.
    pub(crate) fn restored(&self, evaluation: &Evaluation, for_ms: i64) -> BTreeMap<SeriesLabels, Alert> {
        let Rule { name, labels, .. } = self.rule();
        let fixed = labels.iter().filter(|(label, value)| !value.contains("{{") && *label != ALERT_NAME);
        let fixed = fixed.map(|(name, value)| (name.as_str(), value.as_str())).chain([(ALERT_NAME, &**name)]);
        let own = evaluation.earlier_alerts.iter().filter(|sample| {
            let value_of =
                |name: &str| sample.labels.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value);
            let is_past = (0.0..=evaluation.time_ms as f64 / 1e3).contains(&sample.value);
            is_past && fixed.clone().all(|(name, value)| value_of(name) == value) && !Mutant::RestartAlerts.is_planted()
        });
        let alerts = own.map(|sample| {
            let mut alert = Alert::pending((sample.value * 1e3).round() as i64);
            alert.hold(evaluation.time_ms - evaluation.group.interval_ms, for_ms);
            (with_labels(&sample.labels, [(NAME_TAG, "")].into_iter()), alert)
        });
        alerts.collect()
    }
}

/// Returns the labels of the alert that a series of `ALERTS` is of.
pub(crate) fn alert_labels(sample: &InstantSample) -> SeriesLabels {
    with_labels(&sample.labels, [(NAME_TAG, ""), (ALERT_STATE, "")].into_iter())
}

fn alert_samples(alerts: &BTreeMap<SeriesLabels, Alert>) -> Vec<InstantSample> {
    let samples = alerts.iter().filter(|(_, alert)| alert.is_active()).flat_map(|(labels, alert)| {
        let state = with_labels(labels, [(NAME_TAG, ALERT_METRICS[0]), (ALERT_STATE, alert.state_name())].into_iter());
        [(state, 1.0), (with_labels(labels, [(NAME_TAG, ALERT_METRICS[1])].into_iter()), alert.active_at as f64 / 1e3)]
    });
    samples.map(|(labels, value)| InstantSample { labels, value, histogram: None }).collect()
}

pub(crate) fn stale_marker(labels: &SeriesLabels) -> InstantSample {
    InstantSample { labels: Arc::clone(labels), value: STALE_MARKER, histogram: None }
}

/// Sets some labels. An empty value removes one.
fn with_labels<'a>(labels: &'a [(String, String)], added: impl Iterator<Item = (&'a str, &'a str)>) -> SeriesLabels {
    let mut all = BTreeMap::from_iter(labels.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    all.extend(added);
    all.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.into(), value.into())).collect()
}

fn duplicate(labels: &[(String, String)]) -> String {
    format!("two results have the same labels after those of the rule are applied: {}", describe_labels(labels))
}

pub(crate) fn describe_labels(labels: &[(String, String)]) -> String {
    format!("{{{}}}", Vec::from_iter(labels.iter().map(|(name, value)| format!("{name}={value:?}"))).join(", "))
}
