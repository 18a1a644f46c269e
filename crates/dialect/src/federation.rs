//! The answer of `/federate`: one sample of each series, in a format that Prometheus scrapes.

use std::borrow::Cow;
use std::fmt::Write as _;

use meridian_histogram::{CountKind, NativeHistogram};
use meridian_types::metrics::NAME_TAG;
use prost::Message;

use crate::remote_read::ReadSeries;
use crate::remote_write::BucketSpan;

/// Series of one part of an answer, at most.
const PART_SERIES_MAX: usize = 512;
/// Numbers of the types of metric families.
const UNTYPED: i32 = 3;
const HISTOGRAM: i32 = 4;
const GAUGE_HISTOGRAM: i32 = 5;

/// A format of exposition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpositionFormat {
    /// Lines of text. It has no native histograms.
    Text,
    /// `MetricFamily` messages, each with its length in front.
    Protobuf,
}

#[derive(Message)]
struct MetricFamily {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, tag = "3")]
    metric_type: i32,
    #[prost(message, repeated, tag = "4")]
    metrics: Vec<ExposedMetric>,
}

#[derive(Message)]
struct ExposedMetric {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<ExposedLabel>,
    #[prost(message, optional, tag = "5")]
    untyped: Option<ExposedValue>,
    #[prost(int64, required, tag = "6")]
    time_ms: i64,
    #[prost(message, optional, tag = "7")]
    histogram: Option<ExposedHistogram>,
}

#[derive(Message)]
struct ExposedLabel {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, required, tag = "2")]
    value: String,
}

#[derive(Message)]
struct ExposedValue {
    #[prost(double, required, tag = "1")]
    value: f64,
}

#[derive(Message)]
struct ExposedHistogram {
    #[prost(double, required, tag = "2")]
    sum: f64,
    #[prost(message, repeated, tag = "3")]
    classic_buckets: Vec<ClassicBucket>,
    #[prost(double, required, tag = "4")]
    count: f64,
    #[prost(sint32, tag = "5")]
    schema: i32,
    #[prost(double, tag = "6")]
    zero_threshold: f64,
    #[prost(double, tag = "8")]
    zero_count: f64,
    #[prost(message, repeated, tag = "9")]
    negative_spans: Vec<BucketSpan>,
    #[prost(double, repeated, packed = "false", tag = "11")]
    negative_counts: Vec<f64>,
    #[prost(message, repeated, tag = "12")]
    positive_spans: Vec<BucketSpan>,
    #[prost(double, repeated, packed = "false", tag = "14")]
    positive_counts: Vec<f64>,
}

#[derive(Message)]
struct ClassicBucket {
    #[prost(double, required, tag = "2")]
    upper_bound: f64,
    #[prost(double, required, tag = "4")]
    cumulative_count: f64,
}

/// Returns the parts of an answer with the last sample of each series. Unless the scraper `allows_utf8`, it gets
/// underscores for the characters that names could not have before Prometheus 3.
pub fn encode(
    mut all: Vec<ReadSeries>,
    format: ExpositionFormat,
    allows_utf8: bool,
) -> impl Iterator<Item = Vec<u8>> + Send {
    all.retain(|(_, floats, histograms)| {
        !floats.is_empty() || !histograms.is_empty() && format == ExpositionFormat::Protobuf
    });
    all.sort_by(|one, other| metric_name(one).cmp(metric_name(other)));
    let (mut all, mut last_name) = (all.into_iter().peekable(), None);
    std::iter::from_fn(move || {
        let mut family = MetricFamily::of(all.peek()?, allows_utf8);
        let is_member = |series: &ReadSeries, family: &MetricFamily| {
            let own = MetricFamily::of(series, allows_utf8);
            family.metrics.len() < PART_SERIES_MAX
                && (own.name, own.metric_type) == (family.name.clone(), family.metric_type)
        };
        while let Some(series) = all.next_if(|series| is_member(series, &family)) {
            family.metrics.push(ExposedMetric::of(series, allows_utf8));
        }
        Some(match format {
            ExpositionFormat::Protobuf => family.encode_length_delimited_to_vec(),
            ExpositionFormat::Text => {
                family.text(last_name.replace(family.name.clone()).as_ref() != Some(&family.name))
            }
        })
    })
}

impl MetricFamily {
    fn of(series: &ReadSeries, allows_utf8: bool) -> Self {
        let metric_type = match series.2.last() {
            None => UNTYPED,
            Some((_, histogram)) if histogram.kind == CountKind::Gauge => GAUGE_HISTOGRAM,
            Some(_) => HISTOGRAM,
        };
        Self { name: exposed_name(metric_name(series), true, allows_utf8).into(), metric_type, metrics: Vec::new() }
    }

    fn text(&self, is_first_part: bool) -> Vec<u8> {
        let name = |name: &str, is_metric| if is_legacy(name, is_metric) { name.to_owned() } else { quoted(name) };
        let metric = name(&self.name, true);
        let mut text = if is_first_part { format!("# TYPE {metric} untyped\n") } else { String::new() };
        let start = if metric == self.name { format!("{metric}{{") } else { format!("{{{metric},") };
        for ExposedMetric { labels, untyped, time_ms, .. } in &self.metrics {
            let labels =
                Vec::from_iter(labels.iter().map(|one| format!("{}={}", name(&one.name, false), quoted(&one.value))));
            let value = match untyped.as_ref().map_or(f64::NAN, |untyped| untyped.value) {
                f64::INFINITY => "+Inf".to_owned(),
                f64::NEG_INFINITY => "-Inf".to_owned(),
                value => format!("{value:?}").trim_end_matches(".0").to_owned(),
            };
            writeln!(text, "{start}{}}} {value} {time_ms}", labels.join(",")).expect("a String takes everything");
        }
        text.into_bytes()
    }
}

impl ExposedMetric {
    fn of((labels, floats, histograms): ReadSeries, allows_utf8: bool) -> Self {
        // Without it, the scraper would add the address of this router.
        let instance = labels.iter().all(|(name, _)| name != "instance").then(|| ("instance".into(), String::new()));
        let labels = labels.into_iter().filter(|(name, _)| name != NAME_TAG).chain(instance);
        let labels =
            labels.map(|(name, value)| ExposedLabel { name: exposed_name(&name, false, allows_utf8).into(), value });
        Self {
            labels: labels.collect(),
            untyped: floats.last().map(|(_, value)| ExposedValue { value: *value }),
            time_ms: floats.last().map(|one| one.0).or(histograms.last().map(|one| one.0)).unwrap_or_default(),
            histogram: histograms.last().map(|(_, histogram)| ExposedHistogram::of(histogram)),
        }
    }
}

impl ExposedHistogram {
    /// The format has no custom buckets, so those become a classic histogram.
    fn of(histogram: &NativeHistogram) -> Self {
        let totals = Self { sum: histogram.sum, count: histogram.count, ..Self::default() };
        if let Some(bounds) = histogram.layout.custom_bounds() {
            let (mut buckets, mut cumulative_count) = (histogram.positive.iter().peekable(), 0.0);
            let classic = bounds.iter().chain(&[f64::INFINITY]).zip(0..).map(|(bound, index)| {
                cumulative_count += buckets.next_if(|bucket| bucket.0 == index).map_or(0.0, |bucket| bucket.1);
                ClassicBucket { upper_bound: *bound, cumulative_count }
            });
            return Self { classic_buckets: classic.collect(), ..totals };
        }
        // An empty span tells that a histogram without observations is native.
        let empty = (histogram.positive.is_empty() && histogram.negative.is_empty()).then(BucketSpan::default);
        Self {
            schema: histogram.layout.schema(),
            zero_threshold: histogram.layout.zero_threshold(),
            zero_count: histogram.zero_count,
            negative_spans: BucketSpan::all_of(&histogram.negative),
            negative_counts: histogram.negative.iter().map(|(_, count)| *count).collect(),
            positive_spans: BucketSpan::all_of(&histogram.positive).into_iter().chain(empty).collect(),
            positive_counts: histogram.positive.iter().map(|(_, count)| *count).collect(),
            ..totals
        }
    }
}

fn metric_name((labels, ..): &ReadSeries) -> &str {
    labels.iter().find(|(name, _)| name == NAME_TAG).map_or("", |(_, value)| value)
}

fn exposed_name(name: &str, is_metric: bool, allows_utf8: bool) -> Cow<'_, str> {
    if allows_utf8 || is_legacy(name, is_metric) {
        return name.into();
    }
    name.chars().enumerate().map(|(at, one)| if is_legacy_character(at, one, is_metric) { one } else { '_' }).collect()
}

fn is_legacy(name: &str, is_metric: bool) -> bool {
    name.chars().enumerate().all(|(at, character)| is_legacy_character(at, character, is_metric))
}

fn is_legacy_character(at: usize, character: char, is_metric: bool) -> bool {
    matches!(character, 'a'..='z' | 'A'..='Z' | '_')
        || character.is_ascii_digit() && at > 0
        || character == ':' && is_metric
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(allows_utf8: bool) -> String {
        let series = |labels: &[(&str, &str)], value| {
            (
                labels.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
                vec![(5, value)],
                Vec::new(),
            )
        };
        let all = vec![
            series(&[("Job", "a\"\n"), (NAME_TAG, "up"), ("instance", "i")], 10.0),
            series(&[(NAME_TAG, "cpu.load"), ("k.8", "é")], f64::INFINITY),
            series(&[(NAME_TAG, "up")], 1e-300),
        ];
        String::from_utf8(encode(all, ExpositionFormat::Text, allows_utf8).flatten().collect()).unwrap()
    }

    #[test]
    fn each_family_is_named_once_and_other_characters_are_quoted_or_replaced() {
        let up = "# TYPE up untyped\nup{Job=\"a\\\"\\n\",instance=\"i\"} 10 5\nup{instance=\"\"} 1e-300 5\n";
        let quoted = "# TYPE \"cpu.load\" untyped\n{\"cpu.load\",\"k.8\"=\"é\",instance=\"\"} +Inf 5\n";
        assert_eq!(text(true), [quoted, up].concat());
        assert_eq!(text(false), ["# TYPE cpu_load untyped\ncpu_load{k_8=\"é\",instance=\"\"} +Inf 5\n", up].concat());
    }
}
