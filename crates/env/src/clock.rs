//! Wall time (for data), monotonic time (for waiting), time since boot (for staleness), and [`deadline`], the only way
//! to bound a wait.

use std::fmt::Debug;
use std::future::Future;

use futures::future::BoxFuture;
use meridian_types::Timestamp;

/// Monotonic time. It is tokio's, because a simulation can advance that.
pub type Instant = tokio::time::Instant;

/// The clocks of a process.
pub trait Clock: Send + Sync + Debug + 'static {
    /// Returns the wall time. Use it for stamps and default timestamps only, never for waiting, because it may jump.
    fn wall(&self) -> Timestamp;

    /// Returns the current monotonic time.
    fn now(&self) -> Instant;

    /// Returns the time since the machine has started. Unlike [`Clock::now`], it goes on while the machine is
    /// suspended. Use it for an age that must never be too low.
    fn since_boot(&self) -> std::time::Duration;

    /// Returns [`Clock::since_boot`] in nanoseconds. A time minus this stays the same until its clock is set.
    fn since_boot_nanos(&self) -> i64 {
        i64::try_from(self.since_boot().as_nanos()).unwrap_or(i64::MAX)
    }

    /// Waits until `at`.
    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()>;

    /// Waits for `span` from now.
    fn sleep(&self, span: std::time::Duration) -> BoxFuture<'static, ()> {
        self.sleep_until(self.now() + span)
    }
}

/// The deadline passed before the future was ready. The operation may still take effect: its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the deadline passed")]
pub struct Elapsed;

/// Waits for `future`, but not longer than until `at`.
pub async fn deadline<F: Future>(clock: &dyn Clock, at: Instant, future: F) -> Result<F::Output, Elapsed> {
    tokio::select! {
        biased;
        output = future => Ok(output),
        // The timer is made only if the future is not ready at once.
        () = async { clock.sleep_until(at).await } => Err(Elapsed),
    }
}
