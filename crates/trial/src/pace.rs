//! Writes at a steady rate while something is done to a cluster, and measures how they fare.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future;
use meridian_env::Env;

use crate::beat::Beat;

/// Rows of one request to real processes, each of another series.
pub(crate) const SERIES: u64 = 200;
/// Requests that are under way at a time.
const WRITERS: u32 = 8;
/// Limit on them in an open loop.
const OPEN_LOOP_WRITERS: u32 = 64;
/// Time for which the highest rate is measured.
const PEAK_SPAN: Duration = Duration::from_secs(10);

/// Writes in a span of time.
#[derive(Clone, Debug, Default)]
pub struct Pace {
    /// Acknowledged requests in a second.
    pub rate: f64,
    /// Longest time without an acknowledgement. Each request has rows for all shards.
    pub gap: Duration,
    /// Time from the moment at which each request was due to its acknowledgement, in ascending order.
    took: Vec<Duration>,
}

impl Pace {
    /// Returns the time that 99 of 100 requests did not exceed.
    pub fn p99(&self) -> Duration {
        self.took.get((self.took.len() * 99).div_ceil(100).saturating_sub(1)).copied().unwrap_or_default()
    }
}

/// Returns the time from one request to the next at the highest rate that the cluster takes.
pub(crate) async fn interval_at_peak(env: &Env, beat: &Beat) -> Duration {
    let (peak, ()) = write_during(env, beat, Duration::ZERO, env.clock.sleep(PEAK_SPAN)).await;
    Duration::from_secs_f64(1.0 / peak.rate)
}

/// Sends a request each `every` until `act` is done, with a few under way at a time.
pub(crate) async fn write_during<T>(
    env: &Env,
    beat: &Beat,
    every: Duration,
    act: impl Future<Output = T>,
) -> (Pace, T) {
    write_with(env, beat, (every, WRITERS), act).await
}

/// Like [`write_during`], but sends each request when it is due, even if many are unanswered. So no time that is
/// measured is spent in a queue of this client.
pub(crate) async fn write_open_loop<T>(
    env: &Env,
    beat: &Beat,
    every: Duration,
    act: impl Future<Output = T>,
) -> (Pace, T) {
    write_with(env, beat, (every, OPEN_LOOP_WRITERS), act).await
}

async fn write_with<T>(
    env: &Env,
    beat: &Beat,
    (every, writers): (Duration, u32),
    act: impl Future<Output = T>,
) -> (Pace, T) {
    let began = env.clock.now();
    let (pace, last_ack, is_over) = (RefCell::new(Pace::default()), Cell::new(began), Cell::new(false));
    // Writers take turns, so that a slow request delays no other one.
    let writer = async |place: u32| {
        let mut due = began + every * place;
        while !is_over.get() {
            if due > env.clock.now() {
                env.clock.sleep_until(due).await;
            }
            beat.write().await;
            let (now, mut pace) = (env.clock.now(), pace.borrow_mut());
            pace.took.push(now - due);
            pace.gap = pace.gap.max(now - last_ack.replace(now));
            due += every * writers;
        }
    };
    let acting = async {
        let done = act.await;
        is_over.set(true);
        done
    };
    let (done, _) = future::join(acting, future::join_all((0..writers).map(writer))).await;
    let mut pace = pace.into_inner();
    pace.took.sort_unstable();
    pace.rate = pace.took.len() as f64 / (env.clock.now() - began).as_secs_f64();
    (pace, done)
}
