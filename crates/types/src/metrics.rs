//! The names under which the samples of Prometheus and OpenTelemetry are stored, and the settings by which they
//! are translated.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::limits::METRIC_SETTING_BYTES_MAX;
use crate::{Thinning, ThinningRules, Timestamp, ValueRef, name_is_valid};

/// The measurement of all samples.
pub const MEASUREMENT: &str = "__metrics__";
/// The tag with the name of a metric.
pub const NAME_TAG: &str = "__name__";
/// The float field with the value of a sample.
pub const VALUE_FIELD: &str = "value";
/// The text field with a native histogram. It counts only where the value is the [`HISTOGRAM_MARKER`].
pub const HISTOGRAM_FIELD: &str = "histogram";
/// The tag that is [`DELTA`] if each sample of a series is the increase since the one before.
pub const TEMPORALITY_TAG: &str = "__temporality__";
/// See [`TEMPORALITY_TAG`].
pub const DELTA: &str = "delta";
/// The [`TEMPORALITY_TAG`] of what a rule of 0.5 has computed from single deltas. Its samples are neither running
/// totals, nor do they add up to one, so queries do not compute with them.
pub const SAMPLED_DELTA: &str = "sampled_delta";

/// Samples and exemplars have times in milliseconds, so this many rows can share one.
pub const NANOS_PER_MS: i64 = 1_000_000;

/// The measurement with the descriptions of metrics.
pub const METADATA_MEASUREMENT: &str = "__metadata__";
/// The tag of a metadata row, which names the metric family.
pub const METADATA_TAG: &str = "metric";
/// The text fields of a metadata row, in the order of their names. Each row has all of them.
pub const METADATA_FIELDS: [&str; 3] = ["help", "type", "unit"];

/// The measurement with exemplars. Their rows have the tags of their series.
pub const EXEMPLAR_MEASUREMENT: &str = "__exemplars__";
/// The fields of an exemplar: its own labels as a JSON object, and its value. As text, they are not metrics.
pub const EXEMPLAR_FIELDS: [&str; 2] = ["labels", "value"];

/// True for the measurements that describe metrics, and that users do not see as their own.
pub fn is_description(measurement: &str) -> bool {
    matches!(measurement, METADATA_MEASUREMENT | EXEMPLAR_MEASUREMENT)
}

/// The NaN by which Prometheus says that a series has ended.
pub const STALE_MARKER: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

/// True for a [`STALE_MARKER`], and for no other NaN.
#[inline]
pub fn is_stale(value: f64) -> bool {
    value.to_bits() == STALE_MARKER.to_bits()
}

/// The NaN in place of the value of a sample that is a native histogram. So a float at the same time replaces it.
pub const HISTOGRAM_MARKER: f64 = f64::from_bits(0x7ff0_0000_0000_0003);

/// Returns the field with the marker, if a row is a native histogram that lacks it. No export as text has that NaN.
#[inline]
pub fn missing_marker<'a>(
    measurement: &str,
    mut fields: impl Iterator<Item = (&'a str, ValueRef<'a>)>,
) -> Option<(&'a str, ValueRef<'a>)> {
    let is_bare = measurement == MEASUREMENT
        && matches!((fields.next(), fields.next()), (Some((HISTOGRAM_FIELD, ValueRef::Str(_))), None));
    is_bare.then_some((VALUE_FIELD, ValueRef::F64(HISTOGRAM_MARKER)))
}

/// True for a [`HISTOGRAM_MARKER`], and for no other NaN.
#[inline]
pub fn is_histogram(value: f64) -> bool {
    value.to_bits() == HISTOGRAM_MARKER.to_bits()
}

/// True for both markers, which stand for no number.
#[inline]
pub fn is_marker(value: f64) -> bool {
    is_stale(value) | is_histogram(value)
}

/// Returns the sum of two deltas. A stale marker adds nothing.
pub fn add_deltas(one: f64, other: f64) -> f64 {
    match (is_stale(one), is_stale(other)) {
        (true, _) => other,
        (_, true) => one,
        _ => one + other,
    }
}

/// Returns the time of a stored delta: the next whole millisecond. Deltas of several senders for one series and time
/// are stored a little before it, each at a nanosecond of its own, and count as one sample.
pub fn delta_time(stored_ns: i64) -> i64 {
    stored_ns.saturating_add((NANOS_PER_MS - stored_ns.rem_euclid(NANOS_PER_MS)) % NANOS_PER_MS)
}

/// The ways in which the metrics of a database are translated and thinned. Stored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(into = "SettingsLayout", from = "SettingsLayout")]
pub struct MetricSettings {
    /// Resource attributes of OpenTelemetry that become labels of every sample.
    pub promoted: BTreeSet<String>,
    /// True if the name of an instrumentation scope becomes a label.
    pub has_scope_names: bool,
    /// Labels that routers of 0.4 and 0.5 drop. They count as pair labels until a node converts them.
    pub replica_labels: BTreeSet<String>,
    /// Labels that are stored, and by which PromQL chooses between the servers of a pair. A database has either these
    /// or replica labels. Since 0.5.
    pub pair_labels: BTreeSet<String>,
    /// The intervals in which samples of each age are thinned.
    pub thinning: ThinningRules,
    /// The times that earlier rules have thinned, unless there were none.
    pub thinned_earlier: Option<Thinning>,
}

/// [`MetricSettings`] as they are stored. Without pair labels, they have the bytes that 0.4 reads and writes.
#[derive(Serialize, Deserialize)]
struct SettingsLayout {
    promoted: BTreeSet<String>,
    switches: SettingSwitches,
    labels: BTreeSet<String>,
    thinning: ThinningRules,
    thinned_earlier: Option<Thinning>,
}

/// The first two have the bytes of a `bool`. The order of variants is stored: only append.
#[derive(Serialize, Deserialize)]
enum SettingSwitches {
    None,
    ScopeNames,
    Pair,
    ScopeNamesAndPair,
}

/// A change of the labels that tell servers apart. The first two have the bytes of an `Option`. The order of variants
/// is stored: only append.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub enum ServerLabelChange {
    /// Both kinds stay as they are.
    #[default]
    None,
    /// Sets the replica labels. If there are any, they replace the pair labels.
    Replica(BTreeSet<String>),
    /// Sets the pair labels. If there are any, they replace the replica labels. Since 0.5.
    Pair(BTreeSet<String>),
}

/// A change of [`MetricSettings`]. `None` leaves one as it is. Stored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct MetricSettingsChange {
    /// As in [`MetricSettings`].
    pub promoted: Option<BTreeSet<String>>,
    /// As in [`MetricSettings`].
    pub has_scope_names: Option<bool>,
    /// The replica labels or the pair labels.
    pub server_labels: ServerLabelChange,
    /// As in [`MetricSettings`], with the time of the request.
    pub thinning: Option<(ThinningRules, Timestamp)>,
}

/// Reason why settings are refused. The order of variants is stored: only append.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum MetricSettingsError {
    /// The names have so many bytes.
    #[error("the attributes and labels have {0} bytes, over the limit of {METRIC_SETTING_BYTES_MAX}: name fewer")]
    Size(usize),
    /// Without this label, different metrics would become one.
    #[error("{0:?} distinguishes the series of one sender, so it cannot be a replica label")]
    ReplicaLabel(String),
    /// No label can be made of this attribute.
    #[error("the attribute {0:?} cannot become a label: it needs an ASCII letter or digit")]
    Attribute(String),
    /// No series can have a label with this name. Since 0.5.
    #[error("{0:?} cannot be the name of a label")]
    PairLabel(String),
}

impl MetricSettings {
    /// Returns the settings after a change.
    pub fn changed(&self, change: &MetricSettingsChange) -> Result<Self, MetricSettingsError> {
        let promoted = change.promoted.as_ref().unwrap_or(&self.promoted).clone();
        let unless =
            |new: &BTreeSet<String>, old: &BTreeSet<String>| if new.is_empty() { old.clone() } else { [].into() };
        let (replica_labels, pair_labels) = match &change.server_labels {
            ServerLabelChange::None => (self.replica_labels.clone(), self.pair_labels.clone()),
            ServerLabelChange::Replica(labels) => (labels.clone(), unless(labels, &self.pair_labels)),
            ServerLabelChange::Pair(labels) => (unless(labels, &self.replica_labels), labels.clone()),
        };
        let labels = &replica_labels | &pair_labels;
        let bytes = promoted.iter().chain(&labels).map(|name| name.len() + 1).sum();
        if bytes > METRIC_SETTING_BYTES_MAX {
            return Err(MetricSettingsError::Size(bytes));
        }
        if let Some(name) = [NAME_TAG, TEMPORALITY_TAG, "le", "quantile"].iter().find(|one| labels.contains(**one)) {
            return Err(MetricSettingsError::ReplicaLabel((*name).to_owned()));
        }
        if let Some(name) = pair_labels.iter().find(|name| !name_is_valid(name)) {
            return Err(MetricSettingsError::PairLabel(name.clone()));
        }
        if let Some(name) = promoted.iter().find(|name| !name.contains(|c: char| c.is_ascii_alphanumeric())) {
            return Err(MetricSettingsError::Attribute(name.clone()));
        }
        let has_scope_names = change.has_scope_names.unwrap_or(self.has_scope_names);
        let mut changed = Self { promoted, has_scope_names, replica_labels, pair_labels, ..self.clone() };
        if let Some((rules, now)) = change.thinning.as_ref().filter(|(rules, _)| *rules != self.thinning) {
            changed.thinning = rules.clone();
            changed.thinned_earlier =
                self.has_thinned().then(|| self.thinned_at(*now).changed_to(&Thinning::default(), Some(*now)));
        }
        Ok(changed)
    }

    /// True if there are rules for thinning, or ever were.
    pub fn has_thinned(&self) -> bool {
        !self.thinning.all().is_empty() || self.thinned_earlier.is_some()
    }

    /// Returns about the thinning that the shards have at `now`.
    pub fn thinned_at(&self, now: Timestamp) -> Thinning {
        let earlier = self.thinned_earlier.clone().unwrap_or_default();
        earlier.changed_to(&self.thinning.at(now), Some(now))
    }
}

impl From<MetricSettings> for SettingsLayout {
    fn from(settings: MetricSettings) -> Self {
        let MetricSettings { promoted, has_scope_names, replica_labels, pair_labels, thinning, thinned_earlier } =
            settings;
        let (switches, labels) = match (has_scope_names, !pair_labels.is_empty()) {
            (false, false) => (SettingSwitches::None, replica_labels),
            (true, false) => (SettingSwitches::ScopeNames, replica_labels),
            (false, true) => (SettingSwitches::Pair, pair_labels),
            (true, true) => (SettingSwitches::ScopeNamesAndPair, pair_labels),
        };
        Self { promoted, switches, labels, thinning, thinned_earlier }
    }
}

impl From<SettingsLayout> for MetricSettings {
    fn from(SettingsLayout { promoted, switches, labels, thinning, thinned_earlier }: SettingsLayout) -> Self {
        let has_scope_names = matches!(switches, SettingSwitches::ScopeNames | SettingSwitches::ScopeNamesAndPair);
        let (replica_labels, pair_labels) = match switches {
            SettingSwitches::None | SettingSwitches::ScopeNames => (labels, BTreeSet::new()),
            SettingSwitches::Pair | SettingSwitches::ScopeNamesAndPair => (BTreeSet::new(), labels),
        };
        Self { promoted, has_scope_names, replica_labels, pair_labels, thinning, thinned_earlier }
    }
}
