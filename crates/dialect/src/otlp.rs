//! Translates OpenTelemetry's metrics into samples, as Prometheus 3 does by default.
//!
//! Decodes one data point at a time, because a decoded message may take a hundred times the memory of its bytes. Each
//! data point gives samples, is added to an earlier one, or is counted as rejected.

mod attributes; // attributes as labels
mod collisions; // data points that would replace each other
mod json; // JSON to protobuf
mod metric; // scope, name, type and data of one metric
mod names; // names of metrics, units and labels
mod points; // the samples of one data point
mod resource; // the labels of resources and scopes
mod schema; // the fields that are read from JSON
mod target_info; // resources as series

#[cfg(test)]
mod tests;

use bytes::Bytes;
use meridian_types::metrics::{DELTA, MetricSettings, NANOS_PER_MS, TEMPORALITY_TAG};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::protobuf::take_repeated;
use crate::samples::{BatchBuilder, DecodeError, MetricMetadata, Rejection, ReserveMemory, SampleBatch};
use collisions::{Collisions, Instrument};
use metric::{EncodedMetric, Scope};
use points::DataPoint;
use resource::ResourceLabels;
use target_info::TargetInfo;

/// Limit on one data point or resource, as protobuf.
pub(crate) const POINT_BYTES_MAX: usize = 256 << 10;

/// Encoding of an `ExportMetricsServiceRequest`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OtlpEncoding {
    /// Binary protobuf.
    Protobuf,
    /// Protobuf's mapping to JSON.
    Json,
}

/// The choices of a database, and of its cluster, in the translation.
#[derive(Clone, Default, Debug)]
pub struct OtlpRules {
    /// The settings of the database.
    pub settings: MetricSettings,
    /// True if some node may not know how to compute the rate of deltas.
    pub refuses_deltas: bool,
    /// True if all nodes add up the deltas that are stored within one millisecond.
    pub separates_senders: bool,
}

/// A request that is being read.
struct RequestReader<'a, 'b> {
    rules: &'a OtlpRules,
    batch: BatchBuilder<'b>,
    collisions: Collisions,
    targets: TargetInfo,
    /// The times of the valid data points of the current resource.
    times_ms: Vec<i64>,
    /// The hash of the current `ResourceMetrics`, if its resource has no instance id.
    shared_resource: Option<u64>,
}

/// Decodes a decompressed request by the default rules.
pub fn decode(encoding: OtlpEncoding, body: &Bytes, reserve: ReserveMemory<'_>) -> Result<SampleBatch, DecodeError> {
    OtlpRules::default().decode(encoding, body, reserve)
}

impl OtlpRules {
    /// Decodes a decompressed request.
    pub fn decode(
        &self,
        encoding: OtlpEncoding,
        body: &Bytes,
        reserve: ReserveMemory<'_>,
    ) -> Result<SampleBatch, DecodeError> {
        let (request, has_unread_fields) = match encoding {
            OtlpEncoding::Protobuf => (body.clone(), false),
            OtlpEncoding::Json => json::to_protobuf(body, reserve)?,
        };
        let mut reader = RequestReader {
            rules: self,
            batch: BatchBuilder::new(request.clone(), reserve)?,
            collisions: Collisions::default(),
            targets: TargetInfo::default(),
            times_ms: Vec::new(),
            shared_resource: None,
        };
        let mut rest = &request[..];
        while let Some(resource_metrics) = take_repeated(&mut rest, 1)? {
            reader.read_resource_metrics(resource_metrics)?;
        }
        if has_unread_fields && reader.batch.is_empty() {
            reader.batch.reject(Rejection::NoPoints, b"", 0);
        }
        reader.targets.finish(reader.batch)
    }
}

/// Returns how much before its time a delta is stored. A retry gets the same time and overwrites itself, while other
/// deltas of its millisecond stay beside it.
fn early_ns(rules: &OtlpRules, shared_resource: Option<u64>, point: [&[u8]; 3]) -> u32 {
    if !rules.separates_senders {
        return 0;
    }
    // Several processes may send a resource without an instance id, and may well have counted the same.
    let hash = shared_resource.unwrap_or_else(|| point.iter().fold(0, |seed, part| xxh3_64_with_seed(part, seed)));
    (hash % NANOS_PER_MS.unsigned_abs()) as u32
}

impl RequestReader<'_, '_> {
    fn read_resource_metrics(&mut self, mut message: &[u8]) -> Result<(), DecodeError> {
        let resource = read_resource(message)?;
        let labels = resource.as_ref().map(|resource| ResourceLabels::new(resource, &self.rules.settings));
        self.times_ms.clear();
        self.shared_resource = labels.as_ref().filter(|labels| !labels.has_instance_id()).map(|_| xxh3_64(message));
        while let Some(mut scope_metrics) = take_repeated(&mut message, 2)? {
            let scope = Scope::of(scope_metrics)?;
            while let Some(metric) = take_repeated(&mut scope_metrics, 2)? {
                let metric = EncodedMetric::read(metric)?;
                match &labels {
                    None => metric.reject(Rejection::PointTooLarge, &mut self.batch),
                    Some(_) if metric.is_delta() && self.rules.refuses_deltas => {
                        metric.reject(Rejection::Delta, &mut self.batch)
                    }
                    Some(labels) => self.read_metric(&metric, labels, scope)?,
                }
            }
        }
        let Some((resource, labels)) = resource.zip(labels) else { return Ok(()) };
        self.targets.add(resource, &labels, &self.times_ms, &mut self.batch)
    }

    /// Adds the samples and the description of a metric.
    fn read_metric(
        &mut self,
        metric: &EncodedMetric<'_>,
        resource: &ResourceLabels,
        scope: Scope<'_>,
    ) -> Result<(), DecodeError> {
        let batch = &mut self.batch;
        let (kind, name) = match metric.kind_and_name() {
            Ok(found) => found,
            Err(reason) => {
                metric.reject(reason, batch);
                return Ok(());
            }
        };
        let (points_before, instrument) = (self.times_ms.len(), Instrument::new(scope, metric));
        let mut data = metric.data;
        while let Some(sent) = take_repeated(&mut data, 1)? {
            let rejection = match DataPoint::decode(kind, metric.is_delta(), sent)? {
                Ok(mut point) => {
                    resource.add_to(&mut point.labels, scope.name);
                    if metric.is_delta() {
                        attributes::set(&mut point.labels, TEMPORALITY_TAG, DELTA);
                        point.early_ns = early_ns(
                            self.rules,
                            self.shared_resource,
                            [scope.name.as_bytes(), metric.name.as_bytes(), sent],
                        );
                    }
                    point.free_distribution_label();
                    let time_ms = point.time_ms;
                    let rejection = self.collisions.push(point, &name, instrument, batch)?;
                    self.times_ms.extend(rejection.is_none().then_some(time_ms));
                    rejection
                }
                Err(reason) => Some(reason),
            };
            rejection.into_iter().for_each(|reason| batch.reject(reason, metric.name.as_bytes(), 1));
        }
        if self.times_ms.len() == points_before {
            return Ok(());
        }
        let metadata = MetricMetadata {
            name: batch.copy(name.as_bytes())?,
            metric_type: kind.metric_type(),
            help: batch.span_of(metric.description),
            unit: batch.copy(names::unit_name(metric.unit).as_bytes())?,
        };
        batch.push_metadata(metadata)
    }
}

/// Returns the resource of a `ResourceMetrics`, unless it is too large.
fn read_resource(mut message: &[u8]) -> Result<Option<Resource>, DecodeError> {
    let mut resource = Resource::default();
    let mut bytes = 0;
    while let Some(part) = take_repeated(&mut message, 1)? {
        bytes += part.len();
        if bytes > POINT_BYTES_MAX {
            return Ok(None);
        }
        resource.merge(part)?;
    }
    Ok(Some(resource))
}
