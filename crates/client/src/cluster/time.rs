//! A clock that goes by the time of the cluster while the wall clock of this machine is far from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_env::{Clock, Instant};
use meridian_types::Timestamp;
use meridian_types::limits::CLOCK_OFFSET_NANOS_MAX;
use parking_lot::Mutex;

use crate::health::describe_offset;

/// The clocks of this machine, with a wall time that the nodes correct.
#[doc(hidden)]
#[derive(Debug)]
pub struct CorrectedClock {
    own: Arc<dyn Clock>,
    /// The time that the nodes give to this machine's boot; `None` while they report no time.
    boot_nanos: Mutex<Option<i64>>,
    /// The same without a jump that has not taken effect yet.
    boot_without_jump_nanos: Mutex<Option<i64>>,
    was_wrong: AtomicBool,
}

/// The present time, and the range in which the true time lies. All three are equal unless the time has just jumped.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PlausibleTime {
    pub now: Timestamp,
    pub earliest: Timestamp,
    pub latest: Timestamp,
}

impl From<Timestamp> for PlausibleTime {
    fn from(now: Timestamp) -> Self {
        Self { now, earliest: now, latest: now }
    }
}

impl CorrectedClock {
    pub(crate) fn new(own: Arc<dyn Clock>) -> Self {
        Self {
            own,
            boot_nanos: Mutex::default(),
            boot_without_jump_nanos: Mutex::default(),
            was_wrong: AtomicBool::new(false),
        }
    }

    /// Returns how far this machine's clock is ahead of the cluster's time; 0 while that is unknown.
    pub fn offset_nanos(&self) -> i64 {
        self.offset_of(self.own.wall())
    }

    /// Returns the times by which to judge a request. After a jump, its sender's clock may be on either side of it.
    pub fn plausible(&self) -> PlausibleTime {
        let now = self.wall();
        let Some(boot_nanos) = *self.boot_without_jump_nanos.lock() else { return now.into() };
        let other = Timestamp::default().saturating_add(boot_nanos.saturating_add(self.own.since_boot_nanos()));
        PlausibleTime { now, earliest: now.min(other), latest: now.max(other) }
    }

    /// Takes the time without a pending jump, which a node has just reported.
    pub(crate) fn learn_jump(&self, time_nanos: Option<i64>) {
        *self.boot_without_jump_nanos.lock() = time_nanos.map(|time| time.saturating_sub(self.own.since_boot_nanos()));
    }

    /// Takes the time that a node has just reported.
    pub(crate) fn learn(&self, time_nanos: Option<i64>) {
        *self.boot_nanos.lock() = time_nanos.map(|time| time.saturating_sub(self.own.since_boot_nanos()));
        let offset = self.offset_nanos();
        if !self.was_wrong.swap(is_far(offset), Ordering::Relaxed) && is_far(offset) {
            let offset = describe_offset(offset);
            tracing::warn!(offset, "the clock of this machine is wrong, so the time of the cluster is used: set it");
        }
    }

    fn offset_of(&self, wall: Timestamp) -> i64 {
        let Some(boot_nanos) = *self.boot_nanos.lock() else { return 0 };
        wall.nanos().saturating_sub(boot_nanos.saturating_add(self.own.since_boot_nanos()))
    }
}

fn is_far(offset_nanos: i64) -> bool {
    offset_nanos.unsigned_abs() > CLOCK_OFFSET_NANOS_MAX.unsigned_abs()
}

impl Clock for CorrectedClock {
    fn wall(&self) -> Timestamp {
        let wall = self.own.wall();
        let offset = self.offset_of(wall);
        if is_far(offset) { wall.saturating_add(offset.saturating_neg()) } else { wall }
    }

    fn now(&self) -> Instant {
        self.own.now()
    }

    fn since_boot(&self) -> Duration {
        self.own.since_boot()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.own.sleep_until(at)
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::sim::SimClock;

    use super::*;

    #[test]
    fn only_a_clock_that_is_far_off_is_corrected() {
        let (own, second) = (SimClock::default(), 1_000_000_000);
        let (clock, right) = (CorrectedClock::new(Arc::new(own.clone())), own.wall());
        clock.learn(Some(right.nanos()));
        for (seconds, shown) in [(0, 0), (60, 60), (-60, -60), (61, 0), (-31_536_000, 0)] {
            own.set_offset_nanos(seconds * second);
            assert_eq!((clock.wall(), clock.offset_nanos()), (right.saturating_add(shown * second), seconds * second));
        }
        clock.learn(None);
        assert_eq!(clock.wall(), own.wall());
    }
}
