//! Metrics that `benches/record-metrics` has recorded, replayed for many hosts as requests of remote write 1. Pure.
//!
//! All hosts have the same values, as neither product compresses one series by another. Each has its own times.

use std::collections::BTreeMap;

use meridian_env::Rng;
use prost::encoding::{bytes, message};

use super::fleet::{INTERVAL_MS, REQUEST_SAMPLES, Sample, encode_labels};
use crate::pace::Batch;

/// One scrape in so many is late, by up to so many milliseconds.
const LATE_ONE_IN: u64 = 10;
const LATE_MS_MAX: u64 = 10;

/// Labels with the name of the metric.
pub(super) type Labels = BTreeMap<String, String>;

/// The series of one target.
pub(super) struct Recording {
    /// The value of each series in each scrape. NaN is not sent, because VictoriaMetrics drops it, and fills the gaps.
    pub(super) series: Vec<(Labels, Vec<f64>)>,
    pub(super) scrapes: usize,
}

impl Recording {
    /// Reads scrapes in the text format of Prometheus, each of which ends with `# EOF`. A last one without is left out.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut values: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
        let scrapes = text.matches("# EOF\n").count();
        for (scrape, text) in text.split("# EOF\n").take(scrapes).enumerate() {
            for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
                let sample = line.rsplit_once(' ').and_then(|(series, value)| Some((series, value.parse().ok()?)));
                let (series, value) = sample.ok_or_else(|| format!("invalid sample {line:?}"))?;
                values.entry(series).or_insert_with(|| vec![f64::NAN; scrapes])[scrape] = value;
            }
        }
        let series = values.into_iter().map(|(series, values)| {
            Ok((parse_labels(series).ok_or_else(|| format!("invalid series {series:?}"))?, values))
        });
        Ok(Self { series: series.collect::<Result<_, String>>()?, scrapes })
    }

    /// Returns the number of samples of one host in the first scrapes.
    pub(super) fn samples(&self, scrapes: usize) -> u64 {
        self.series.iter().flat_map(|(_, values)| &values[..scrapes]).filter(|value| !value.is_nan()).count() as u64
    }
}

/// Reads `name{key="value"}`. Labels without a value are left out, as a scrape does.
fn parse_labels(series: &str) -> Option<Labels> {
    let (name, mut rest) = series.split_once('{').unwrap_or((series, "}"));
    let mut labels = Labels::from([("__name__".to_owned(), name.to_owned())]);
    while let Some((key, quoted)) = rest.split_once('=') {
        // The three escapes of this format are also those of JSON.
        let mut texts = serde_json::Deserializer::from_str(quoted).into_iter::<String>();
        labels.insert(key.trim_start_matches(',').to_owned(), texts.next()?.ok()?);
        rest = &quoted[texts.byte_offset()..];
    }
    labels.retain(|_, value| !value.is_empty());
    rest.ends_with('}').then_some(labels)
}

/// Hosts that all expose one recording.
pub(super) struct Replay<'r> {
    pub(super) recording: &'r Recording,
    /// The encoded labels of each series of each host.
    labels: Vec<Vec<Vec<u8>>>,
    /// The time of each scrape of each host.
    pub(super) times_ms: Vec<Vec<i64>>,
}

impl<'r> Replay<'r> {
    pub(super) fn new(recording: &'r Recording, hosts: usize, start_ms: i64) -> Self {
        let rng = Rng::from_seed(1);
        let of_host = |host| {
            let encode = |(labels, _): &(Labels, _)| {
                encode_labels(labels_of(host, labels).iter().map(|(key, value)| (&**key, &**value)))
            };
            recording.series.iter().map(encode).collect()
        };
        let times = |_| {
            let first = start_ms + 1 + (rng.u64() % (INTERVAL_MS.cast_unsigned() - LATE_MS_MAX - 1)).cast_signed();
            let late_ms = || if rng.u64().is_multiple_of(LATE_ONE_IN) { 1 + rng.u64() % LATE_MS_MAX } else { 0 };
            (0..recording.scrapes as i64).map(|scrape| first + scrape * INTERVAL_MS + late_ms().cast_signed()).collect()
        };
        Self { recording, labels: (0..hosts).map(of_host).collect(), times_ms: (0..hosts).map(times).collect() }
    }

    /// Returns the requests of one scrape of all hosts.
    pub(super) fn requests(&self, scrape: usize) -> Result<Vec<Batch>, snap::Error> {
        let samples = self.labels.iter().zip(&self.times_ms).flat_map(|(labels, times_ms)| {
            let values = self.recording.series.iter().map(move |(_, values)| values[scrape]);
            labels.iter().zip(values.map(move |value| Sample { value, time_ms: times_ms[scrape] }))
        });
        let samples = Vec::from_iter(samples.filter(|(_, sample)| !sample.value.is_nan()));
        let (mut encoder, mut encoded) = (snap::raw::Encoder::new(), Vec::new());
        let batch = |some: &[(&Vec<u8>, Sample)]| {
            let mut request = Vec::new();
            for (labels, sample) in some {
                encoded.clone_from(labels);
                message::encode(2, sample, &mut encoded);
                bytes::encode(1, &encoded, &mut request);
            }
            let (body, points) = (encoder.compress_vec(&request)?.into_boxed_slice().into(), some.len() as u64);
            Ok(Batch { body, rows: points, points, points_before: 0, shard: None })
        };
        samples.chunks(REQUEST_SAMPLES).map(batch).collect()
    }
}

/// Adds the labels of the target to those of a series.
pub(super) fn labels_of(host: usize, labels: &Labels) -> Labels {
    let target = [("instance", format!("h{host}:9100")), ("job", "recorded".to_owned())];
    labels.clone().into_iter().chain(target.map(|(key, value)| (key.to_owned(), value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recording_has_gaps_escapes_and_an_unfinished_scrape() {
        let text = "up 1\n# EOF\nup NaN\ninfo{a=\"x=\\\"y\\\", z\",b=\"\"} 1.5e+03\n# EOF\nup 1\n";
        let recording = Recording::parse(text).expect("valid");
        assert_eq!((recording.scrapes, recording.samples(2)), (2, 2));
        let (labels, values) = &recording.series[0];
        assert_eq!(Vec::from_iter(labels.values()), ["info", "x=\"y\", z"]);
        assert_eq!((values[0].is_nan(), values[1]), (true, 1_500.0));
        let requests = Replay::new(&recording, 2_001, 0).requests(1).expect("small");
        assert_eq!(Vec::from_iter(requests.iter().map(|request| request.points)), [2_000, 1]);
        assert!(Recording::parse("up\n# EOF\n").is_err());
    }
}
