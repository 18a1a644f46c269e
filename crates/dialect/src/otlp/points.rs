//! The samples of one data point: one for a number, and several for a histogram or a summary.

use meridian_types::metrics::{NAME_TAG, STALE_MARKER};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{DataPointFlags, HistogramDataPoint, NumberDataPoint, SummaryDataPoint};
use prost::Message;

use super::POINT_BYTES_MAX;
use super::attributes::{self, LabelMap};
use super::metric::MetricKind;
use crate::labels;
use crate::samples::{BatchBuilder, DecodeError, Rejection, Sample};

/// A valid data point of any type.
#[derive(Default, Debug)]
pub(super) struct DataPoint {
    pub(super) time_ms: i64,
    labels: LabelMap,
    is_stale: bool,
    exemplars: usize,
    /// Values by the suffix of their metric.
    values: Vec<(&'static str, f64)>,
    /// Buckets or quantiles, each as the value of its label and that of its sample.
    distribution: Vec<(f64, f64)>,
    distribution_suffix: &'static str,
    distribution_label: &'static str,
}

impl DataPoint {
    /// Decodes a data point. The outer error refuses the request, the inner one only this point.
    pub(super) fn decode(kind: MetricKind, message: &[u8]) -> Result<Result<Self, Rejection>, DecodeError> {
        Ok(match kind {
            _ if message.len() > POINT_BYTES_MAX => Err(Rejection::PointTooLarge),
            MetricKind::Histogram => Self::of_histogram(Message::decode(message)?),
            MetricKind::Summary => Self::of_summary(Message::decode(message)?),
            _ => Self::of_number(Message::decode(message)?),
        })
    }

    fn of_number(point: NumberDataPoint) -> Result<Self, Rejection> {
        let empty = Self::empty(point.attributes, point.time_unix_nano, point.flags)?;
        let value = match point.value {
            Some(Value::AsDouble(value)) => value,
            Some(Value::AsInt(value)) => value as f64,
            None if empty.is_stale => STALE_MARKER,
            None => return Err(Rejection::NoValue),
        };
        Ok(Self { values: vec![("", value)], exemplars: point.exemplars.len(), ..empty })
    }

    fn of_histogram(point: HistogramDataPoint) -> Result<Self, Rejection> {
        let empty = Self::empty(point.attributes, point.time_unix_nano, point.flags)?;
        let bounds = point.explicit_bounds;
        let mut counts = point.bucket_counts;
        if empty.is_stale || bounds.is_empty() && counts.is_empty() {
            counts.resize(bounds.len() + 1, 0);
        }
        if counts.len() != bounds.len() + 1 || !bounds.is_sorted() {
            return Err(Rejection::Buckets);
        }
        let mut distribution = Vec::with_capacity(counts.len());
        let mut cumulative = 0_u64;
        for (bound, count) in bounds.into_iter().zip(counts).filter(|(bound, _)| *bound != f64::INFINITY) {
            cumulative = cumulative.saturating_add(count);
            distribution.push((bound, cumulative as f64));
        }
        distribution.push((f64::INFINITY, point.count as f64));
        Ok(Self {
            values: point.sum.map(|sum| ("_sum", sum)).into_iter().chain([("_count", point.count as f64)]).collect(),
            distribution,
            distribution_suffix: "_bucket",
            distribution_label: "le",
            exemplars: point.exemplars.len(),
            ..empty
        })
    }

    fn of_summary(point: SummaryDataPoint) -> Result<Self, Rejection> {
        Ok(Self {
            values: vec![("_sum", point.sum), ("_count", point.count as f64)],
            distribution: point.quantile_values.iter().map(|at| (at.quantile, at.value)).collect(),
            distribution_label: "quantile",
            ..Self::empty(point.attributes, point.time_unix_nano, point.flags)?
        })
    }

    fn empty(attributes: Vec<KeyValue>, time_nanos: u64, flags: u32) -> Result<Self, Rejection> {
        if time_nanos == 0 {
            return Err(Rejection::NoTime);
        }
        Ok(Self {
            time_ms: (time_nanos / 1_000_000).cast_signed(),
            labels: attributes::to_labels(attributes)?,
            is_stale: flags & DataPointFlags::NoRecordedValueMask as u32 != 0,
            ..Self::default()
        })
    }

    /// Adds its samples. `identity` has the labels of its resource.
    pub(super) fn push(
        mut self,
        metric: &str,
        identity: &LabelMap,
        batch: &mut BatchBuilder<'_>,
    ) -> Result<(), DecodeError> {
        batch.begin_point();
        batch.drop_exemplars(self.exemplars);
        let mut labels = attributes::encode(&self.labels, identity);
        for (suffix, value) in &self.values {
            self.push_sample(&labels, (NAME_TAG, &[metric, suffix].concat()), *value, batch)?;
        }
        if self.distribution.is_empty() {
            return Ok(());
        }
        self.labels.remove(self.distribution_label);
        self.labels.insert(NAME_TAG.into(), [metric, self.distribution_suffix].concat());
        labels = attributes::encode(&self.labels, identity);
        for (bound, value) in &self.distribution {
            self.push_sample(&labels, (self.distribution_label, &bound_text(*bound)), *value, batch)?;
        }
        Ok(())
    }

    /// Adds a sample with the `shared` labels and one of its own.
    fn push_sample(
        &self,
        shared: &[u8],
        (name, text): (&str, &str),
        value: f64,
        batch: &mut BatchBuilder<'_>,
    ) -> Result<(), DecodeError> {
        batch.push_sample(Sample { time_ms: self.time_ms, value: if self.is_stale { STALE_MARKER } else { value } })?;
        let labels = batch.build(shared.len() + name.len() + text.len() + labels::OVERHEAD_BYTES_MAX, |built| {
            labels::put(name.as_bytes(), text.as_bytes(), built);
            built.extend_from_slice(shared);
        })?;
        batch.end_series(labels)
    }
}

fn bound_text(bound: f64) -> String {
    match bound {
        f64::INFINITY => "+Inf".into(),
        f64::NEG_INFINITY => "-Inf".into(),
        _ => bound.to_string(),
    }
}
