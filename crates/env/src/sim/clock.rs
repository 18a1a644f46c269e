//! Virtual time, with a clock error for each host.
#![expect(clippy::disallowed_methods, reason = "the simulated clock is tokio's, which turmoil advances")]

use std::sync::Arc;

use futures::future::BoxFuture;
use meridian_types::Timestamp;
use parking_lot::Mutex;

use crate::{Clock, Instant};

/// Start time of every simulation: 2026-01-01T00:00:00Z, in nanoseconds since 1970.
pub const START_NANOS: i64 = 1_767_225_600_000_000_000;

/// The clocks of one host: tokio's for waiting, and a wall clock that starts at 2026-01-01. Clones are the same clock.
#[derive(Clone, Debug, Default)]
pub struct SimClock {
    skew: Arc<Mutex<ClockSkew>>,
    /// Time of the first read. Used where no turmoil simulation counts the time.
    start: Arc<Mutex<Option<Instant>>>,
}

/// Deviation of a wall clock from the simulation's true time.
#[derive(Clone, Copy, Debug, Default)]
struct ClockSkew {
    /// Nanoseconds by which the clock is ahead at `since`.
    offset: i64,
    /// Nanoseconds that the clock gains per second.
    drift: i64,
    /// Start of the drift, in nanoseconds of true time.
    since: i64,
}

impl ClockSkew {
    fn at(self, elapsed: i64) -> i64 {
        let drifted = i128::from(elapsed.saturating_sub(self.since)) * i128::from(self.drift) / 1_000_000_000;
        self.offset.saturating_add(i64::try_from(drifted).unwrap_or(i64::MAX))
    }
}

impl SimClock {
    /// Sets the nanoseconds by which the wall clock is ahead of true time. From then on it runs at the right speed.
    pub fn set_offset_nanos(&self, nanos: i64) {
        *self.skew.lock() = ClockSkew { offset: nanos, drift: 0, since: 0 };
    }

    /// Makes the wall clock gain this many nanoseconds per second from now on.
    pub fn drift(&self, nanos_a_second: i64) {
        let elapsed = self.elapsed();
        let mut skew = self.skew.lock();
        *skew = ClockSkew { offset: skew.at(elapsed), drift: nanos_a_second, since: elapsed };
    }

    /// Returns the true time since the start, in nanoseconds. Outside a runtime, time stands still.
    fn elapsed(&self) -> i64 {
        let elapsed = turmoil::sim_elapsed().unwrap_or_else(|| match tokio::runtime::Handle::try_current() {
            Ok(_) => self.start.lock().get_or_insert_with(Instant::now).elapsed(),
            Err(_) => std::time::Duration::ZERO,
        });
        i64::try_from(elapsed.as_nanos()).unwrap_or(i64::MAX)
    }
}

impl Clock for SimClock {
    fn wall(&self) -> Timestamp {
        let elapsed = self.elapsed();
        let ahead = self.skew.lock().at(elapsed);
        Timestamp::default().saturating_add(START_NANOS).saturating_add(elapsed).saturating_add(ahead)
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    /// This is the simulation's true time, which goes on while a host is paused and has no skew.
    fn since_boot(&self) -> std::time::Duration {
        std::time::Duration::from_nanos(self.elapsed().unsigned_abs())
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_drifts_goes_on_from_where_it_was() {
        let mut skew = ClockSkew { offset: 5, drift: -500_000_000, since: 1_000_000_000 };
        assert_eq!([1, 2, 4].map(|seconds| skew.at(seconds * 1_000_000_000)), [5, -499_999_995, -1_499_999_995]);
        skew.drift = i64::MAX;
        assert_eq!(skew.at(i64::MAX), i64::MAX);
    }
}
