//! Series of hosts that are scraped every 15 s, and their samples as requests of remote write 1. Pure.

use meridian_env::Rng;
use meridian_types::{TimeRange, Timestamp};
use prost::Message;
use prost::encoding::{bytes, message};

use crate::bars::cluster::ClusterResult;
use crate::pace::Batch;

pub(super) const SCRAPES_PER_HOUR: usize = 240;
/// Series that bring a host of [`queried`] to 300.
pub(super) const UNQUERIED_SERIES: usize = 160;
pub(super) const INTERVAL_MS: i64 = 15_000;
/// Samples in a request of one scrape, as Prometheus sends them by default. Requests of many have ten times as many.
pub(super) const REQUEST_SAMPLES: usize = 2_000;
/// Scrapes between two restarts of a host, about a week.
const RESTART_SCRAPES: usize = 40_000;
const BUCKETS: [&str; 12] =
    ["0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1.0", "2.5", "5.0", "10.0", "+Inf"];

/// Course of a series, in whole units.
#[derive(Clone, Copy)]
enum Signal {
    /// Grows by `least` and less than `spread` more.
    Counter { least: u64, spread: u64 },
    /// Goes up or down by at most `stride`.
    Gauge { start: u64, stride: u64 },
    /// Is 1, and now and then 0.
    Health,
}

/// A series with its newest value.
pub(super) struct ScrapedSeries {
    /// Encoded as the first fields of the message `TimeSeries`.
    labels: Vec<u8>,
    host: usize,
    signal: Signal,
    units: u64,
    /// Units in a value of 1.
    scale: f64,
}

/// Series, and the scrapes that they have had.
pub(super) struct Fleet {
    series: Vec<ScrapedSeries>,
    start_ms: i64,
    scrapes: usize,
    rng: Rng,
}

#[derive(Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Message)]
pub(super) struct Sample {
    #[prost(double, tag = "1")]
    pub(super) value: f64,
    #[prost(int64, tag = "2")]
    pub(super) time_ms: i64,
}

/// Encodes sorted labels as the first fields of the message `TimeSeries`.
pub(super) fn encode_labels<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
    let mut labels = Vec::new();
    for (name, value) in pairs {
        message::encode(1, &Label { name: name.to_owned(), value: value.to_owned() }, &mut labels);
    }
    labels
}

/// Returns counters, gauges and constants with as many names on each host.
pub(super) fn numbered(hosts: usize, names: usize) -> Vec<ScrapedSeries> {
    let signals = [
        Signal::Counter { least: 0, spread: 100 },
        Signal::Gauge { start: 1_000, stride: 10 },
        Signal::Gauge { start: 64, stride: 0 },
    ];
    let labels = [("job", "service"), ("cluster", "production"), ("namespace", "default")];
    (0..hosts * names)
        .map(|at| ScrapedSeries::new(at / names, &format!("service_metric_{}", at % names), &labels, signals[at % 3]))
        .collect()
}

/// Returns the series that the dashboard reads.
pub(super) fn queried(hosts: usize) -> Vec<ScrapedSeries> {
    (0..hosts).flat_map(|host| [of_machine(host), of_service(host)]).flatten().collect()
}

fn of_machine(host: usize) -> Vec<ScrapedSeries> {
    let job = ("job", "node");
    let mut all = vec![
        ScrapedSeries::new(host, "node_load1", &[job], Signal::Gauge { start: 200, stride: 10 }).in_hundredths(),
        ScrapedSeries::new(
            host,
            "node_memory_MemTotal_bytes",
            &[job],
            Signal::Gauge { start: 33_554_345_984, stride: 0 },
        ),
        ScrapedSeries::new(
            host,
            "node_memory_MemAvailable_bytes",
            &[job],
            Signal::Gauge { start: 1 << 34, stride: 1 << 22 },
        ),
    ];
    for cpu in 0..8 {
        for mode in ["idle", "iowait", "irq", "nice", "softirq", "steal", "system", "user"] {
            let signal = Signal::Counter { least: if mode == "idle" { 1_100 } else { 0 }, spread: 100 };
            let labels = [job, ("cpu", &cpu.to_string()), ("mode", mode)];
            all.push(ScrapedSeries::new(host, "node_cpu_seconds_total", &labels, signal).in_hundredths());
        }
    }
    for device in ["eth0", "eth1", "eth2", "lo"] {
        let signal = Signal::Counter { least: 0, spread: 1 << 20 };
        all.push(ScrapedSeries::new(host, "node_network_receive_bytes_total", &[job, ("device", device)], signal));
    }
    all
}

fn of_service(host: usize) -> Vec<ScrapedSeries> {
    let job = ("job", ["api", "web"][host % 2]);
    let mut all = vec![ScrapedSeries::new(host, "up", &[job], Signal::Health)];
    for handler in ["/", "/cart", "/items", "/login"] {
        for code in ["200", "302", "404", "500", "503"] {
            // Hosts differ clearly, because `topk` may choose any of equal ones.
            let signal = Signal::Counter { least: if code == "200" { 50 * host as u64 } else { 0 }, spread: 20 };
            all.push(ScrapedSeries::new(
                host,
                "http_requests_total",
                &[job, ("handler", handler), ("code", code)],
                signal,
            ));
        }
        for (bucket, bound) in BUCKETS.into_iter().enumerate() {
            let signal = Signal::Counter { least: 32_768 - (32_768 >> bucket), spread: 16 };
            let labels = [job, ("handler", handler), ("le", bound)];
            all.push(ScrapedSeries::new(host, "http_request_duration_seconds_bucket", &labels, signal));
        }
    }
    all
}

impl ScrapedSeries {
    fn new(host: usize, name: &str, others: &[(&str, &str)], signal: Signal) -> Self {
        let instance = format!("h{host}");
        let mut pairs = [&[("__name__", name), ("instance", &instance)], others].concat();
        pairs.sort_unstable();
        let labels = encode_labels(pairs);
        let units = if let Signal::Gauge { start, .. } = signal { start } else { 0 };
        Self { labels, host, signal, units, scale: 1.0 }
    }

    fn in_hundredths(self) -> Self {
        Self { scale: 100.0, ..self }
    }

    fn next_sample(&mut self, start_ms: i64, scrape: usize, random: u64) -> Sample {
        let restarts = (scrape + 1) % RESTART_SCRAPES == self.host * 397;
        self.units = match self.signal {
            Signal::Counter { least, spread } => least + random % spread + if restarts { 0 } else { self.units },
            Signal::Gauge { stride, .. } => (self.units + random % (2 * stride + 1)).saturating_sub(stride),
            Signal::Health => u64::from(!random.is_multiple_of(50)),
        };
        // No sample lies on the edge of a window, where releases of Prometheus differ.
        let phase_ms = 1 + (self.host as i64 * 149) % (INTERVAL_MS - 1);
        Sample { value: self.units as f64 / self.scale, time_ms: start_ms + scrape as i64 * INTERVAL_MS + phase_ms }
    }
}

impl Fleet {
    pub(super) fn new(series: Vec<ScrapedSeries>, start_ms: i64) -> Self {
        Self { series, start_ms, scrapes: 0, rng: Rng::from_seed(1) }
    }

    /// Returns the requests of the next scrapes. Each series is in one of them, so they may arrive in any order.
    pub(super) fn requests(&mut self, scrapes: usize) -> Result<Vec<Batch>, snap::Error> {
        let mut requests = Vec::new();
        let mut encoder = snap::raw::Encoder::new();
        let mut request = Vec::new();
        let mut encoded = Vec::new();
        let mut points_before = self.samples();
        for some in self.series.chunks_mut(REQUEST_SAMPLES * scrapes.min(10) / scrapes) {
            let points = (some.len() * scrapes) as u64;
            request.clear();
            for series in some {
                encoded.clone_from(&series.labels);
                for scrape in self.scrapes..self.scrapes + scrapes {
                    message::encode(2, &series.next_sample(self.start_ms, scrape, self.rng.u64()), &mut encoded);
                }
                bytes::encode(1, &encoded, &mut request);
            }
            let body = encoder.compress_vec(&request)?.into_boxed_slice().into();
            requests.push(Batch { body, rows: points, points, points_before, shard: None });
            points_before += points;
        }
        self.scrapes += scrapes;
        Ok(requests)
    }

    /// Returns the number of samples so far.
    pub(super) fn samples(&self) -> u64 {
        (self.series.len() * self.scrapes) as u64
    }

    /// Returns the end of the last scrape's interval.
    pub(super) fn end_ms(&self) -> i64 {
        self.start_ms + self.scrapes as i64 * INTERVAL_MS
    }

    /// Returns the range of all samples so far.
    pub(super) fn range(&self) -> ClusterResult<TimeRange> {
        Ok(TimeRange::new(Timestamp::new(self.start_ms * 1_000_000)?, Timestamp::new(self.end_ms() * 1_000_000)?)?)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn hosts_have_300_series_and_requests_2000_samples() {
        let mut all = queried(10);
        all.extend(numbered(10, UNQUERIED_SERIES));
        assert_eq!(all.iter().map(|series| &series.labels).collect::<BTreeSet<_>>().len(), 3_000);
        let requests = Fleet::new(all, 0).requests(1).expect("small");
        assert_eq!(requests.iter().map(|request| request.points).collect::<Vec<_>>(), [2_000, 1_000]);
    }
}
