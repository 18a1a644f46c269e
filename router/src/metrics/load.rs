//! Counts the requests of this router for the overview of the console, and moves the counts into its history.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meridian_client::LoadHistory;
use meridian_env::Clock;
use meridian_proto::v1;
use prometheus_client::metrics::counter::Counter;

/// Upper bound of the first bucket. Two buckets further, it has doubled.
const FIRST_BOUND_SECONDS: f64 = 1e-4;
/// The last bucket begins at about 15 minutes.
const BUCKETS: usize = 48;

/// The counts since the last sample, and the samples.
#[derive(Default, Debug)]
pub(crate) struct LoadMeter {
    pub(super) writes: LatencyCounts,
    pub(super) queries: LatencyCounts,
    rejected: AtomicU64,
    failed: AtomicU64,
    pub(crate) history: LoadHistory,
}

/// Numbers of requests by their duration.
#[derive(Debug)]
pub(super) struct LatencyCounts([AtomicU64; BUCKETS]);

impl LoadMeter {
    /// Counts a request that has ended, by the label of its outcome.
    pub(super) fn note_outcome(&self, outcome: &str) {
        let errors = match outcome {
            "ok" | "cut_off" => return,
            "retry" | "overloaded" | "unknown" | "broken" => &self.failed,
            _ => &self.rejected,
        };
        errors.fetch_add(1, Ordering::Relaxed);
    }

    /// Takes a sample at each step, for as long as it is polled.
    pub(crate) async fn sample_forever(&self, clock: &dyn Clock, points_written: &Counter) -> Infallible {
        const STEP_NANOS: i64 = LoadHistory::STEP_SECONDS * 1_000_000_000;
        let (mut since, mut points) = (clock.now(), points_written.get());
        loop {
            let left = STEP_NANOS - clock.wall().nanos().rem_euclid(STEP_NANOS);
            clock.sleep(Duration::from_nanos(left.unsigned_abs())).await;
            self.history.record(clock.wall(), || {
                let (began, before) = (since, points);
                (since, points) = (clock.now(), points_written.get());
                v1::LoadSample {
                    duration_ms: u32::try_from((since - began).as_millis()).unwrap_or(u32::MAX),
                    points: points.wrapping_sub(before),
                    rejected: self.rejected.swap(0, Ordering::Relaxed),
                    failed: self.failed.swap(0, Ordering::Relaxed),
                    writes: self.writes.take(),
                    queries: self.queries.take(),
                    ..<_>::default()
                }
            });
        }
    }
}

impl LatencyCounts {
    pub(super) fn observe(&self, took: Duration) {
        // The cast turns the negative logarithm of a shorter time into 0.
        let bucket = (2.0 * (took.as_secs_f64() / FIRST_BOUND_SECONDS).log2()).ceil() as usize;
        self.0[bucket.min(BUCKETS - 1)].fetch_add(1, Ordering::Relaxed);
    }

    fn take(&self) -> Vec<u64> {
        let counts = self.0.each_ref().map(|count| count.swap(0, Ordering::Relaxed));
        counts[..counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1)].to_vec()
    }
}

impl Default for LatencyCounts {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; BUCKETS])
    }
}

/// Estimates a quantile of the durations in the buckets of a sample, to within a factor of 1.42.
pub(crate) fn quantile_seconds(counts: &[u64], quantile: f64) -> Option<f64> {
    let mut rank = quantile * counts.iter().map(|count| *count as f64).sum::<f64>();
    for (bucket, count) in counts.iter().map(|count| *count as f64).enumerate() {
        if count > 0.0 && rank <= count {
            return Some(FIRST_BOUND_SECONDS * ((bucket as f64 - 1.0 + rank / count) / 2.0).exp2());
        }
        rank -= count;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_near_the_true_ones() {
        let counts = LatencyCounts::default();
        (1..=1_000).for_each(|millis| counts.observe(Duration::from_millis(millis)));
        let taken = counts.take();
        for quantile in [0.01, 0.5, 0.99] {
            let ratio = quantile_seconds(&taken, quantile).unwrap() / quantile;
            assert!((0.7..1.42).contains(&ratio), "{quantile}: {ratio}");
        }
        assert_eq!(quantile_seconds(&counts.take(), 0.5), None);
        [Duration::ZERO, Duration::MAX].into_iter().for_each(|took| counts.observe(took));
        assert_eq!(counts.take().iter().sum::<u64>(), 2);
    }
}
