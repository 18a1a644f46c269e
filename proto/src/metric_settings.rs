//! Conversions of the settings for metrics between wire messages and domain types.

use meridian_types::metrics::{MetricSettings, MetricSettingsChange, ServerLabelChange};
use meridian_types::{Code, Duration, Failure, Thinning, ThinningError, ThinningRules, Timestamp};

use crate::v1;

/// Returns the message with the settings of a database.
pub fn metric_settings_to_wire((database, settings): (&String, &MetricSettings)) -> v1::MetricSettings {
    let thinned_earlier = settings.thinned_earlier.as_ref().map(|thinning| {
        let (ends, intervals) = thinning.spans().iter().copied().unzip();
        v1::ThinnedTimes { ends, intervals }
    });
    v1::MetricSettings {
        database: database.clone(),
        promoted: settings.promoted.iter().cloned().collect(),
        has_scope_names: settings.has_scope_names,
        // Routers of 0.5 thus store the labels too, and all routers agree before the cluster version is raised.
        replica_labels: Vec::new(),
        pair_labels: settings.pair_labels.union(&settings.replica_labels).cloned().collect(),
        thinning: thinning_to_wire(&settings.thinning),
        thinned_earlier,
    }
}

/// Reads the settings of a database, and its name. The replica labels of a node of 0.5 count as pair labels.
pub fn metric_settings_from_wire(settings: v1::MetricSettings) -> (String, MetricSettings) {
    let v1::MetricSettings { database, promoted, has_scope_names, replica_labels, pair_labels, .. } = settings;
    let promoted = promoted.into_iter().collect();
    let pair_labels = pair_labels.into_iter().chain(replica_labels).collect();
    let thinning = thinning_from_wire(&settings.thinning).unwrap_or_default();
    let thinned_earlier = settings.thinned_earlier.map(|v1::ThinnedTimes { ends, intervals }| {
        Thinning::try_from(Vec::from_iter(ends.into_iter().zip(intervals))).unwrap_or_default()
    });
    (database, MetricSettings { promoted, has_scope_names, pair_labels, thinning, thinned_earlier, ..<_>::default() })
}

/// Returns the messages of the rules for thinning.
pub fn thinning_to_wire(rules: &ThinningRules) -> Vec<v1::ThinningRule> {
    let nanos = |span: &Duration| span.nanos().unsigned_abs();
    rules.all().iter().map(|(age, interval)| v1::ThinningRule { age: nanos(age), interval: nanos(interval) }).collect()
}

/// Reads and checks rules for thinning.
pub fn thinning_from_wire(rules: &[v1::ThinningRule]) -> Result<ThinningRules, ThinningError> {
    let span = |nanos: u64| Duration::from_nanos(nanos.try_into().unwrap_or(i64::MAX)).unwrap_or_default();
    ThinningRules::new(rules.iter().map(|rule| (span(rule.age), span(rule.interval))).collect())
}

impl v1::SetMetricSettingsRequest {
    /// Refuses a request that sets replica labels.
    pub fn check(&self) -> Result<(), Failure> {
        let text = "--replica-labels is not supported, because it gives wrong rates and alerts: use --pair-labels";
        if self.replica_labels.is_some() { Err(Failure::new(Code::BadRequest, text)) } else { Ok(()) }
    }

    /// Returns the change that is asked for at `now`.
    pub fn into_change(self, now: Timestamp) -> Result<MetricSettingsChange, Failure> {
        self.check()?;
        let [promoted, pair_labels] =
            [self.promoted, self.pair_labels].map(|list| list.map(|list| list.names.into_iter().collect()));
        let server_labels = pair_labels.map_or(ServerLabelChange::None, ServerLabelChange::Pair);
        let thinning = self.thinning.map(|list| thinning_from_wire(&list.rules)).transpose();
        let thinning = thinning.map_err(|error| Failure::new(Code::BadRequest, error.to_string()))?;
        let thinning = thinning.map(|rules| (rules, now));
        Ok(MetricSettingsChange { promoted, has_scope_names: self.has_scope_names, server_labels, thinning })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_labels_are_read_as_pair_labels_and_cannot_be_set() {
        let names = vec!["replica".to_owned()];
        let stored = MetricSettings { replica_labels: names.iter().cloned().collect(), ..<_>::default() };
        let sent = metric_settings_to_wire((&String::new(), &stored));
        assert_eq!((&sent.replica_labels, &sent.pair_labels), (&Vec::new(), &names));
        let of_old_node = v1::MetricSettings { replica_labels: names.clone(), ..<_>::default() };
        assert_eq!(metric_settings_from_wire(of_old_node), metric_settings_from_wire(sent));
        let request =
            v1::SetMetricSettingsRequest { replica_labels: Some(v1::SettingNames { names }), ..<_>::default() };
        assert!(request.into_change(Timestamp::default()).unwrap_err().message.contains("use --pair-labels"));
    }
}
