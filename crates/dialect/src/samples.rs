//! The samples of one request, in the form that remote write and OTLP share. Labels are not parsed here, and stay in
//! the body where it has them in the encoding of [`crate::labels`].

mod builder; // collects a batch within the limits
mod error; // refusals of a request, and of parts of it

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use meridian_histogram::NativeHistogram;
use meridian_types::Failure;

use crate::labels;
use crate::line_protocol::clip;

pub use crate::protobuf::WireError;
pub(crate) use builder::BatchBuilder;
pub use error::DecodeError;
pub(crate) use error::Rejection;

/// Asks for so many more bytes of memory before they are used. A failure refuses the request.
pub type ReserveMemory<'a> = &'a mut dyn FnMut(usize) -> Result<(), Failure>;

/// One value of a series.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// Milliseconds since 1970.
    pub time_ms: i64,
    /// The value, with the bits that were sent, or the marker of a histogram.
    pub value: f64,
}

/// Samples with the same labels.
#[derive(Clone, Copy, Debug)]
pub struct SeriesSamples<'a> {
    /// Encoded labels, which may be invalid.
    pub labels: &'a [u8],
    /// At least one sample.
    pub samples: &'a [Sample],
    /// They are stored so much before their times, to keep the deltas of several senders apart. Under a millisecond.
    pub early_ns: u32,
    first: u32,
    point: Option<u32>,
    histograms: &'a [(u32, String)],
}

/// One observation that a sample stands for, mostly with the id of its trace.
#[derive(Clone, Copy, Debug)]
pub struct Exemplar<'a> {
    /// Encoded labels of its series, which may be invalid.
    pub series: &'a [u8],
    /// The labels of the exemplar, such as a trace id, as a JSON object.
    pub labels: &'a str,
    /// The time and value of the exemplar.
    pub sample: Sample,
}

impl SeriesSamples<'_> {
    /// Returns the number by which a sample is reported: its position in the batch. All samples of one OTLP data point
    /// have the number of the first.
    pub fn number(&self, index: usize) -> u64 {
        self.point.map_or(u64::from(self.first) + index as u64, u64::from)
    }

    /// Returns the stored form of a sample that is a native histogram.
    pub fn histogram(&self, index: usize) -> Option<&str> {
        histogram_at(self.histograms, self.first + index as u32)
    }
}

/// The description of a metric family. Its texts are not checked.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct MetricMetadata<Text> {
    /// Name of the family.
    pub name: Text,
    /// Metric type, as Prometheus' API names it.
    pub metric_type: &'static str,
    /// Help text of the family.
    pub help: Text,
    /// Unit of the samples.
    pub unit: Text,
}

/// A decoded request.
#[derive(Default, Debug)]
pub struct SampleBatch {
    body: Bytes,
    /// Labels and texts that the body does not have in one piece.
    built: Vec<u8>,
    series: Vec<SeriesEntry>,
    samples: Vec<Sample>,
    /// The stored forms of histograms, each with its position among the samples.
    histograms: Vec<(u32, String)>,
    kept_exemplars: Vec<ExemplarEntry>,
    metadata: Vec<MetricMetadata<TextSpan>>,
    /// The first metric that was rejected for each reason.
    rejections: BTreeMap<Rejection, String>,
    label_bytes: usize,
    /// Number of samples or data points that the batch leaves out, because they can never be stored.
    pub rejected: u64,
    /// Number of exemplars, also of those that the batch leaves out.
    pub exemplars: u64,
    /// The [`SeriesSamples::number`] of the samples of `target_info`, which come last and stand for no data point.
    pub target_info: Option<u64>,
}

/// A range of the body, or of the built bytes as if they followed it.
pub(crate) type TextSpan = Range<u32>;

#[derive(Debug)]
struct SeriesEntry {
    labels: TextSpan,
    samples: Range<u32>,
    point: Option<u32>,
    early_ns: u32,
}

#[derive(Debug)]
struct ExemplarEntry {
    series: TextSpan,
    labels: String,
    sample: Sample,
}

impl SampleBatch {
    /// Makes a batch of series with one sample each, all for one time. Each has labels, and a float or a histogram.
    pub fn of_instant<'a>(
        time_ms: i64,
        series: impl Iterator<Item = (&'a [(String, String)], f64, Option<&'a NativeHistogram>)>,
        reserve: ReserveMemory<'_>,
    ) -> Result<Self, DecodeError> {
        let mut batch = BatchBuilder::new(Bytes::new(), reserve)?;
        for (pairs, value, histogram) in series {
            match histogram {
                None => batch.push_sample(Sample { time_ms, value })?,
                Some(histogram) => {
                    if let Some(invalid) = batch.push_histogram(time_ms, histogram.clone())? {
                        batch.reject(Rejection::Histogram(invalid), b"", 1);
                    }
                }
            }
            let bytes = pairs.iter().map(|(name, value)| name.len() + value.len() + labels::OVERHEAD_BYTES_MAX).sum();
            let labels = batch.build(bytes, |built| {
                pairs.iter().for_each(|(name, value)| labels::put(name.as_bytes(), value.as_bytes(), built));
            })?;
            batch.end_series(labels)?;
        }
        Ok(batch.finish())
    }

    /// Returns the series in the order of the request. One may come several times.
    pub fn series(&self) -> impl Iterator<Item = SeriesSamples<'_>> {
        self.series.iter().map(|SeriesEntry { labels, samples, point, early_ns }| SeriesSamples {
            labels: self.text(labels),
            samples: &self.samples[samples.start as usize..samples.end as usize],
            first: samples.start,
            point: *point,
            early_ns: *early_ns,
            histograms: &self.histograms,
        })
    }

    /// Returns the position of each native histogram among the samples.
    pub fn histogram_positions(&self) -> impl Iterator<Item = u64> {
        self.histograms.iter().map(|(position, _)| u64::from(*position))
    }

    /// Returns the exemplars in the order of the request.
    pub fn all_exemplars(&self) -> impl Iterator<Item = Exemplar<'_>> {
        let all = self.kept_exemplars.iter();
        all.map(|ExemplarEntry { series, labels, sample }| Exemplar {
            series: self.text(series),
            labels,
            sample: *sample,
        })
    }

    /// Returns the number of samples.
    pub fn sample_count(&self) -> usize {
        self.samples.len()
    }

    /// Returns the bytes of all labels, counted once for each sample.
    pub fn label_bytes(&self) -> usize {
        self.label_bytes
    }

    /// Returns the descriptions of metric families. One may come several times.
    pub fn all_metadata(&self) -> impl Iterator<Item = MetricMetadata<&[u8]>> {
        (0..self.metadata.len()).map(|position| self.metadata(position))
    }

    /// Returns the description at a position of [`SampleBatch::all_metadata`].
    pub fn metadata(&self, position: usize) -> MetricMetadata<&[u8]> {
        let MetricMetadata { name, metric_type, help, unit } = &self.metadata[position];
        MetricMetadata { name: self.text(name), metric_type, help: self.text(help), unit: self.text(unit) }
    }

    /// Returns a sentence for each reason for which something was left out.
    pub fn rejections(&self) -> impl Iterator<Item = String> {
        self.rejections.iter().map(|(reason, metric)| about_metric(metric, reason))
    }

    /// Puts the name of its metric before the reason for which the sample with this number was refused.
    pub fn describe_refusal(&self, number: u64, reason: &str) -> String {
        let series = self.series.get(self.series.partition_point(|series| u64::from(series.samples.end) <= number));
        about_metric(&clip(series.map_or("", |series| labels::metric_name(self.text(&series.labels)))), &reason)
    }

    #[inline]
    fn text(&self, span: &TextSpan) -> &[u8] {
        match (span.start as usize).checked_sub(self.body.len()) {
            None => &self.body[span.start as usize..span.end as usize],
            Some(start) => &self.built[start..][..span.len()],
        }
    }
}

fn histogram_at(histograms: &[(u32, String)], position: u32) -> Option<&str> {
    histograms.binary_search_by_key(&position, |(position, _)| *position).ok().map(|found| &*histograms[found].1)
}

fn about_metric(metric: &str, reason: &dyn std::fmt::Display) -> String {
    if metric.is_empty() { reason.to_string() } else { format!("metric {metric:?}: {reason}") }
}

#[cfg(test)]
impl SampleBatch {
    /// Returns a line for each sample, description and rejection.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for series in self.series() {
            let labels = match labels::series_key(series.labels) {
                Ok(key) => key.tags().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(","),
                Err(error) => self.describe_refusal(series.number(0), &error.to_string()),
            };
            for (index, Sample { time_ms, value }) in series.samples.iter().enumerate() {
                let value = if meridian_types::metrics::is_stale(*value) { "stale".into() } else { value.to_string() };
                let value = series.histogram(index).map_or(value, |text| format!("[{text}]"));
                lines.push(format!("{} {value} @{time_ms}", labels.trim_start_matches("__name__=")));
            }
        }
        for Exemplar { series, labels, sample } in self.all_exemplars() {
            lines.push(format!("# {} {labels} {} @{}", labels::metric_name(series), sample.value, sample.time_ms));
        }
        for MetricMetadata { name, metric_type, help, unit } in self.all_metadata() {
            let [name, help, unit] = [name, help, unit].map(String::from_utf8_lossy);
            lines.push(format!("# {name} {metric_type} ({unit}) {help}").trim_end().into());
        }
        lines.extend(self.rejections());
        lines
    }
}
