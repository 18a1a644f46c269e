//! Prometheus' remote write, versions 1 and 2. Walks the protobuf of a body without building its messages.

mod histograms; // native histograms
mod symbols; // version 2, whose series refer to a table of strings

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::labels;
use crate::protobuf::{WireError, WireValue, put_bytes, take_bytes, take_field, take_repeated};
use crate::samples::{BatchBuilder, DecodeError, MetricMetadata, ReserveMemory, Sample, SampleBatch};

pub(crate) use histograms::{BucketSpan, HistogramMessage};

/// Limit on the message of one exemplar. Prometheus allows its labels 128 characters.
const EXEMPLAR_BYTES_MAX: usize = 4 << 10;
/// The types of metrics by their numbers in both versions.
const METRIC_TYPES: [&str; 8] =
    ["unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"];

/// Version of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteWriteVersion {
    /// Each series has the texts of its labels.
    V1,
    /// Series refer to a table of strings, and carry their metadata.
    V2,
}

impl RemoteWriteVersion {
    /// Returns the name of the request message, as the parameter `proto` of the content type has it.
    pub fn message_name(self) -> &'static str {
        match self {
            Self::V1 => "prometheus.WriteRequest",
            Self::V2 => "io.prometheus.write.v2.Request",
        }
    }
}

/// Decodes a decompressed body.
pub fn decode(
    version: RemoteWriteVersion,
    body: &Bytes,
    reserve: ReserveMemory<'_>,
) -> Result<SampleBatch, DecodeError> {
    let mut batch = BatchBuilder::new(body.clone(), reserve)?;
    match version {
        RemoteWriteVersion::V1 => read_request(body, &mut batch)?,
        RemoteWriteVersion::V2 => symbols::read_request(body, &mut batch)?,
    }
    Ok(batch.finish())
}

fn read_request(mut request: &[u8], batch: &mut BatchBuilder<'_>) -> Result<(), DecodeError> {
    while let Some((number, value)) = take_field(&mut request)? {
        match number {
            1 => read_series(value.bytes()?, batch)?,
            3 => read_metadata(value.bytes()?, batch)?,
            4 | 5 => return Err(DecodeError::OtherVersion(RemoteWriteVersion::V2.message_name())),
            _ => {}
        }
    }
    Ok(())
}

fn read_series(series: &[u8], batch: &mut BatchBuilder<'_>) -> Result<(), DecodeError> {
    // Senders put all labels first, although protobuf allows any order.
    let mut rest = series;
    while let [labels::FIRST_BYTE, label @ ..] = rest {
        rest = label;
        take_bytes(&mut rest)?;
    }
    let mut labels = batch.span_of(&series[..series.len() - rest.len()]);
    let mut has_late_labels = false;
    let mut rejected = Vec::new();
    while let Some((number, value)) = take_field(&mut rest)? {
        match number {
            1 => has_late_labels = value.bytes().map(|_| true)?,
            2 => batch.push_sample(read_sample(value.bytes()?)?)?,
            3 => read_exemplar(value.bytes()?, batch, |labels, label| {
                let (name, value) = labels::name_and_value(label.bytes().ok()?).ok()?;
                labels.extend([name, value]);
                Some(())
            })?,
            4 => rejected.extend(histograms::read(value.bytes()?, batch)?),
            _ => {}
        }
    }
    if has_late_labels {
        labels = batch.build(series.len(), |built| gather_labels(series, built))?;
    }
    rejected.into_iter().for_each(|reason| batch.reject(reason, labels::metric_name(series).as_bytes(), 1));
    batch.end_series(labels)
}

/// Appends the labels of a series whose fields are valid.
fn gather_labels(mut series: &[u8], labels: &mut Vec<u8>) {
    while let Ok(Some(label)) = take_repeated(&mut series, 1) {
        put_bytes(1, label, labels);
    }
}

#[inline(always)]
fn read_sample(mut message: &[u8]) -> Result<Sample, WireError> {
    let mut sample = Sample { time_ms: 0, value: 0.0 };
    while let Some((number, value)) = take_field(&mut message)? {
        match number {
            1 => sample.value = value.double()?,
            2 => sample.time_ms = value.varint()?.cast_signed(),
            _ => {}
        }
    }
    Ok(sample)
}

/// Adds an exemplar to the open series, unless it is invalid. `read_labels` appends the names and values of a field.
fn read_exemplar<'a>(
    mut message: &'a [u8],
    batch: &mut BatchBuilder<'_>,
    read_labels: impl Fn(&mut Vec<&'a str>, WireValue<'a>) -> Option<()>,
) -> Result<(), DecodeError> {
    let (mut texts, mut sample) = (Vec::new(), Sample { time_ms: 0, value: 0.0 });
    let mut read = || {
        (message.len() <= EXEMPLAR_BYTES_MAX).then_some(())?;
        while let Some((number, value)) = take_field(&mut message).ok()? {
            match number {
                1 => read_labels(&mut texts, value)?,
                2 => sample.value = value.double().ok()?,
                3 => sample.time_ms = value.varint().ok()?.cast_signed(),
                _ => {}
            }
        }
        (texts.len().is_multiple_of(2) && texts.iter().map(|text| text.len()).sum::<usize>() <= EXEMPLAR_BYTES_MAX)
            .then_some(())
    };
    match read() {
        Some(()) => {
            batch.push_exemplar(&BTreeMap::from_iter(texts.chunks(2).map(|pair| (pair[0], pair[1]))), sample)?
        }
        None => batch.drop_exemplar(),
    }
    Ok(())
}

fn read_metadata(mut message: &[u8], batch: &mut BatchBuilder<'_>) -> Result<(), DecodeError> {
    let mut metadata = MetricMetadata { name: 0..0, metric_type: metric_type(0), help: 0..0, unit: 0..0 };
    while let Some((number, value)) = take_field(&mut message)? {
        match number {
            1 => metadata.metric_type = metric_type(value.varint()?),
            2 => metadata.name = batch.span_of(value.bytes()?),
            4 => metadata.help = batch.span_of(value.bytes()?),
            5 => metadata.unit = batch.span_of(value.bytes()?),
            _ => {}
        }
    }
    batch.push_metadata(metadata)
}

fn metric_type(number: u64) -> &'static str {
    METRIC_TYPES.get(number as usize).unwrap_or(&METRIC_TYPES[0])
}
