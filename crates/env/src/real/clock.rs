//! The system's clocks.
#![expect(clippy::disallowed_methods, reason = "the place that the bans name")]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::BoxFuture;
use meridian_types::Timestamp;

use crate::{Clock, Instant};

#[derive(Debug)]
pub(super) struct SystemClock;

impl Clock for SystemClock {
    /// If the system clock is outside 1678 to 2262, returns the nearest time that can be stored.
    fn wall(&self) -> Timestamp {
        let nanos = match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_nanos()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_nanos()).map_or(i64::MIN, |nanos| -nanos),
        };
        Timestamp::default().saturating_add(nanos)
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    #[expect(unsafe_code, reason = "std has no clock that counts suspended time")]
    fn since_boot(&self) -> Duration {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the call writes only to `time`, which outlives it.
        let result = unsafe { libc::clock_gettime(super::system::BOOT_CLOCK, &raw mut time) };
        assert_eq!(result, 0, "the system has this clock");
        Duration::from_secs(time.tv_sec.unsigned_abs()) + Duration::from_nanos(time.tv_nsec.unsigned_abs())
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(at))
    }
}
