//! Conversions of the settings for metrics between wire messages and domain types.

use meridian_types::metrics::{MetricSettings, MetricSettingsChange};

use crate::v1;

/// Returns the message with the settings of a database.
pub fn metric_settings_to_wire((database, settings): (&String, &MetricSettings)) -> v1::MetricSettings {
    v1::MetricSettings {
        database: database.clone(),
        promoted: settings.promoted.iter().cloned().collect(),
        has_scope_names: settings.has_scope_names,
        replica_labels: settings.replica_labels.iter().cloned().collect(),
    }
}

/// Reads the settings of a database, and its name.
pub fn metric_settings_from_wire(settings: v1::MetricSettings) -> (String, MetricSettings) {
    let v1::MetricSettings { database, promoted, has_scope_names, replica_labels } = settings;
    let [promoted, replica_labels] = [promoted, replica_labels].map(|names| names.into_iter().collect());
    (database, MetricSettings { promoted, has_scope_names, replica_labels })
}

impl From<v1::SetMetricSettingsRequest> for MetricSettingsChange {
    fn from(request: v1::SetMetricSettingsRequest) -> Self {
        let [promoted, replica_labels] =
            [request.promoted, request.replica_labels].map(|list| list.map(|list| list.names.into_iter().collect()));
        Self { promoted, has_scope_names: request.has_scope_names, replica_labels }
    }
}
