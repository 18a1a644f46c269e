//! Times the periodic tasks of a node. Waking a process costs more than most of their passes, so all wake at the same
//! moments, and those that follow the log rest while nothing is written.

use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Clock, Instant, deadline};
use tokio::sync::watch;

/// Time after the last write of the log for which its entries may still be applied, and so cause work.
const BUSY_FOR: Duration = Duration::from_secs(2);
/// Time between two passes of a task that rests. Other periods divide it or are multiples of it.
pub(crate) const IDLE_EVERY: Duration = Duration::from_secs(1);

/// Clones tick together.
#[derive(Clone, Debug)]
pub(crate) struct Ticker {
    clock: Arc<dyn Clock>,
    start: Instant,
    log_written: watch::Receiver<Option<Instant>>,
}

impl Ticker {
    /// `log_written` has the time of the log's last write.
    pub(crate) fn new(clock: &Arc<dyn Clock>, log_written: watch::Receiver<Option<Instant>>) -> Self {
        Self { clock: Arc::clone(clock), start: clock.now(), log_written }
    }

    /// Returns the next multiple of the period.
    pub(crate) fn next(&self, period: Duration) -> Instant {
        let now = self.clock.now();
        now + period - Duration::from_nanos(((now - self.start).as_nanos() % period.as_nanos()) as u64)
    }

    /// Waits for the next multiple of the period.
    pub(crate) async fn tick(&self, period: Duration) {
        self.clock.sleep_until(self.next(period)).await;
    }

    /// Like [`Self::tick`] while the log is being written. Otherwise waits until it is, or for [`IDLE_EVERY`].
    pub(crate) async fn tick_or_rest(&self, period: Duration) {
        let mut log_written = self.log_written.clone();
        let is_busy = log_written.borrow_and_update().is_some_and(|at| self.clock.now() < at + BUSY_FOR);
        if is_busy || deadline(&*self.clock, self.next(IDLE_EVERY), log_written.changed()).await.is_ok() {
            self.tick(period).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_rests_until_the_log_is_written() {
        let clock = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock;
        let (log_written, start) = (watch::Sender::new(None), clock.now());
        let ticker = Ticker::new(&clock, log_written.subscribe());
        let write = async {
            clock.sleep(Duration::from_millis(2_100)).await;
            log_written.send_replace(Some(clock.now()));
        };
        let mut passes = Vec::new();
        let task = async {
            while passes.len() < 9 {
                ticker.tick_or_rest(Duration::from_millis(500)).await;
                passes.push((clock.now() - start).as_millis());
                clock.sleep(Duration::from_millis(30)).await;
            }
        };
        tokio::join!(write, task);
        assert_eq!(passes, [1_000, 2_000, 2_500, 3_000, 3_500, 4_000, 4_500, 5_000, 6_000]);
    }
}
