//! The load of one process in the last hour, for the overview of the console. Reads no clock.

use std::collections::VecDeque;

use meridian_proto::v1;
use meridian_types::Timestamp;
use parking_lot::Mutex;

/// Samples of the last hour. Their times are the same in all processes, so that they can be added up.
#[doc(hidden)]
#[derive(Default, Debug)]
pub struct LoadHistory(Mutex<VecDeque<v1::LoadSample>>);

impl LoadHistory {
    /// Time between two samples.
    pub const STEP_SECONDS: i64 = 5;
    /// Number of samples that are kept.
    pub const SAMPLES_MAX: usize = 720;

    /// Returns the time of the last sample that is due at `now`, in seconds since 1970.
    pub fn step_at(now: Timestamp) -> i64 {
        now.nanos().div_euclid(Self::STEP_SECONDS * 1_000_000_000) * Self::STEP_SECONDS
    }

    /// Takes a sample, unless there is one for this step already.
    pub fn record(&self, now: Timestamp, measure: impl FnOnce() -> v1::LoadSample) {
        let (time, mut samples) = (Self::step_at(now), self.0.lock());
        if samples.back().is_some_and(|last| last.time == time) {
            return;
        }
        // After a clock was set back, the samples that it took in the future would be counted twice.
        while samples.back().is_some_and(|last| last.time >= time) {
            samples.pop_back();
        }
        if samples.len() == Self::SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(v1::LoadSample { time, ..measure() });
    }

    /// Returns a report that has only the samples.
    pub fn report(&self) -> v1::ProcessReport {
        v1::ProcessReport { load: self.0.lock().iter().cloned().collect(), ..<_>::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times_after(seconds: impl IntoIterator<Item = i64>) -> Vec<i64> {
        let history = LoadHistory::default();
        for second in seconds {
            history.record(Timestamp::default().saturating_add(second * 1_000_000_000), v1::LoadSample::default);
        }
        history.report().load.iter().map(|sample| sample.time).collect()
    }

    #[test]
    fn one_sample_of_each_step_is_kept_for_an_hour() {
        assert_eq!(times_after(0..10_000), Vec::from_iter((6_400..10_000).step_by(5)));
    }

    #[test]
    fn a_clock_that_is_set_back_replaces_the_later_samples() {
        assert_eq!(times_after([0, 5, 10, 15, 6]), [0, 5]);
    }
}
