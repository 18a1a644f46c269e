//! The names under which the samples of Prometheus and OpenTelemetry are stored.

/// The measurement of all samples.
pub const MEASUREMENT: &str = "__metrics__";
/// The tag with the name of a metric.
pub const NAME_TAG: &str = "__name__";
/// The float field with the value of a sample.
pub const VALUE_FIELD: &str = "value";

/// The measurement with the descriptions of metrics.
pub const METADATA_MEASUREMENT: &str = "__metadata__";
/// The tag of a metadata row, which names the metric family.
pub const METADATA_TAG: &str = "metric";
/// The text fields of a metadata row, in the order of their names. Each row has all of them.
pub const METADATA_FIELDS: [&str; 3] = ["help", "type", "unit"];

/// The NaN by which Prometheus says that a series has ended.
pub const STALE_MARKER: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

/// True for a [`STALE_MARKER`], and for no other NaN.
#[inline]
pub fn is_stale(value: f64) -> bool {
    value.to_bits() == STALE_MARKER.to_bits()
}
