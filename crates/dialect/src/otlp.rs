//! Translates OpenTelemetry's metrics into samples, as Prometheus 3 does by default.
//!
//! Decodes one data point at a time, because a decoded message may take a hundred times the memory of its bytes. Each
//! data point gives samples or is counted as rejected.

mod attributes; // attributes as labels
mod json; // JSON to protobuf
mod metric; // name, type and data of one metric
mod names; // names of metrics, units and labels
mod points; // the samples of one data point
mod schema; // the fields that are read from JSON
mod target_info; // resources as series

#[cfg(test)]
mod tests;

use bytes::Bytes;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;

use crate::protobuf::take_repeated;
use crate::samples::{BatchBuilder, DecodeError, MetricMetadata, Rejection, ReserveMemory, SampleBatch};
use attributes::LabelMap;
use metric::EncodedMetric;
use points::DataPoint;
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

/// Decodes a decompressed request.
pub fn decode(encoding: OtlpEncoding, body: &Bytes, reserve: ReserveMemory<'_>) -> Result<SampleBatch, DecodeError> {
    let (request, has_unread_fields) = match encoding {
        OtlpEncoding::Protobuf => (body.clone(), false),
        OtlpEncoding::Json => json::to_protobuf(body, reserve)?,
    };
    let mut batch = BatchBuilder::new(request.clone(), reserve)?;
    let mut targets = TargetInfo::default();
    let mut rest = &request[..];
    while let Some(resource_metrics) = take_repeated(&mut rest, 1)? {
        read_resource_metrics(resource_metrics, &mut targets, &mut batch)?;
    }
    if has_unread_fields && batch.is_empty() {
        batch.reject(Rejection::NoPoints, b"", 0);
    }
    targets.finish(batch)
}

fn read_resource_metrics(
    mut message: &[u8],
    targets: &mut TargetInfo,
    batch: &mut BatchBuilder<'_>,
) -> Result<(), DecodeError> {
    let resource = read_resource(message)?;
    let identity = resource.as_ref().map(target_info::identity);
    let mut times_ms = Vec::new();
    while let Some(mut scope_metrics) = take_repeated(&mut message, 2)? {
        while let Some(metric) = take_repeated(&mut scope_metrics, 2)? {
            let metric = EncodedMetric::read(metric)?;
            match &identity {
                Some(identity) => read_metric(&metric, identity, &mut times_ms, batch)?,
                None => metric.reject(Rejection::PointTooLarge, batch),
            }
        }
    }
    resource.map_or(Ok(()), |resource| targets.add(resource, &times_ms, batch))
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

/// Adds the samples and the description of a metric, and appends the times of its valid data points.
fn read_metric(
    metric: &EncodedMetric<'_>,
    identity: &LabelMap,
    times_ms: &mut Vec<i64>,
    batch: &mut BatchBuilder<'_>,
) -> Result<(), DecodeError> {
    let (kind, name) = match metric.kind_and_name() {
        Ok(found) => found,
        Err(reason) => {
            metric.reject(reason, batch);
            return Ok(());
        }
    };
    let points_before = times_ms.len();
    let mut data = metric.data;
    while let Some(point) = take_repeated(&mut data, 1)? {
        match DataPoint::decode(kind, point)? {
            Ok(point) => {
                times_ms.push(point.time_ms);
                point.push(&name, identity, batch)?;
            }
            Err(reason) => batch.reject(reason, metric.name.as_bytes(), 1),
        }
    }
    if times_ms.len() == points_before {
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
