//! Notices a connection whose server no longer answers. It is pinged often only while a call waits on it, because a
//! process of a large cluster has many connections that are idle.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use h2::Ping;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{ChannelSettings, Clock, Instant, deadline};

/// Time after its last message at which a connection is idle, although a call is open. Many streams stay open forever.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// Silence after which an idle connection is pinged. Nodes ping their callers sooner, which then need not.
const IDLE_INTERVAL: Duration = Duration::from_secs(6);

/// The use of one connection.
#[derive(Debug)]
pub(super) struct Traffic {
    last_read: Mutex<Instant>,
    open_calls: AtomicUsize,
    sent: Notify,
}

/// Counts as an open call of a connection until it is dropped.
#[derive(Debug)]
pub(super) struct OpenCall(Arc<Traffic>);

impl Traffic {
    pub(super) fn new(now: Instant) -> Self {
        Self { last_read: Mutex::new(now), open_calls: AtomicUsize::new(0), sent: Notify::new() }
    }

    pub(super) fn note_read(&self, now: Instant) {
        *self.last_read.lock() = now;
    }

    pub(super) fn note_sent(&self) {
        self.sent.notify_one();
    }

    pub(super) fn open_call(self: &Arc<Self>) -> OpenCall {
        self.open_calls.fetch_add(1, Ordering::Relaxed);
        self.note_sent();
        OpenCall(Arc::clone(self))
    }

    /// Pings the server whenever it has been silent for too long. Ends once a ping is not answered in time.
    pub(super) async fn watch(&self, clock: &dyn Clock, settings: ChannelSettings, mut pings: h2::PingPong) {
        let mut sent_at = clock.now();
        loop {
            let now = clock.now();
            if self.sent.notified().now_or_never().is_some() {
                sent_at = now;
            }
            let is_idle = self.open_calls.load(Ordering::Relaxed) == 0 || now >= sent_at + IDLE_AFTER;
            let interval = settings.keep_alive_interval.max(if is_idle { IDLE_INTERVAL } else { Duration::ZERO });
            let due = *self.last_read.lock() + interval;
            if now >= due {
                if !self.answers_ping(clock, settings, &mut pings).await {
                    return;
                }
            } else if !is_idle {
                clock.sleep_until(due).await;
            } else if deadline(clock, due, self.sent.notified()).await.is_ok() {
                // The answer to what was just sent will do for a ping.
                sent_at = clock.now();
                clock.sleep(settings.keep_alive_interval).await;
            }
        }
    }

    async fn answers_ping(&self, clock: &dyn Clock, settings: ChannelSettings, pings: &mut h2::PingPong) -> bool {
        // h2 takes no further ping before this one's answer was polled, so a late answer is still awaited.
        let mut pong = pin!(pings.ping(Ping::opaque()));
        let mut until = clock.now() + settings.keep_alive_timeout;
        loop {
            let answered = deadline(clock, until, &mut pong).await;
            // A server that keeps sending may be too busy for pings. One that pauses and still owes the answer does not
            // hear this side any more.
            until = *self.last_read.lock() + settings.keep_alive_interval;
            match answered {
                Ok(Ok(_)) => return true,
                Err(_) if clock.now() < until => {}
                _ => return false,
            }
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.0.open_calls.fetch_sub(1, Ordering::Relaxed);
    }
}
