//! Sends small entries in batches to a follower that the majority does not need. Such a follower then appends, syncs
//! and answers once for several entries.
//!
//! A follower is spare if an entry was committed before it had answered. Only one follower of a group gets batches at a
//! time. If the majority needs it after all, its answer comes one pause later, and then it is not spare any more.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{Stream, StreamExt};
use meridian_env::{Clock, Instant};
use openraft::LogIdOptionExt;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::types::{LogId, Payload, TypeConfig};

/// Time from one batch to the next.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(20);
/// Time after which a spare follower gets entries at once again, because it may be the faster one by then.
const SPARE_MAX: Duration = Duration::from_millis(500);
/// Larger entries are not held back, because their rows cost more than a request does.
const SMALL_BYTES_MAX: usize = 8 << 10;

type Request = AppendEntriesRequest<TypeConfig>;

/// The right to get batches, which one follower of a group has at most. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct SpareSlot(Arc<Semaphore>);

impl Default for SpareSlot {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// Number of entries that a follower has acknowledged on one stream. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Acknowledged(Arc<AtomicU64>);

impl Acknowledged {
    /// Records that the follower has all entries up to `last`.
    pub(crate) fn note(&self, last: Option<LogId>) {
        self.0.fetch_max(last.next_index(), Ordering::Relaxed);
    }
}

/// Decides after each request to a follower whether the next one waits.
struct Pacer {
    slot: SpareSlot,
    acknowledged: Acknowledged,
    /// The slot, if this follower has it, and the time at which it gives it back.
    held: Option<(OwnedSemaphorePermit, Instant)>,
}

impl Pacer {
    fn pauses_after(&mut self, request: &Request, now: Instant) -> bool {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let committed = request.leader_commit.next_index();
        let is_spare = committed > self.acknowledged.0.load(Ordering::Relaxed);
        let is_behind = committed > last.next_index();
        self.held = match self.held.take() {
            _ if !is_spare || is_behind || !is_small(request) => None,
            Some((_, until)) if now >= until => {
                // Entries that were held back do not show which follower is faster.
                self.acknowledged.note(last);
                None
            }
            None => Arc::clone(&self.slot.0).try_acquire_owned().ok().map(|slot| (slot, now + SPARE_MAX)),
            held => held,
        };
        self.held.is_some()
    }
}

fn is_small(request: &Request) -> bool {
    request.entries.iter().all(|entry| match &entry.payload {
        Payload::Normal(command) => command.payload.len() <= SMALL_BYTES_MAX,
        Payload::Blank | Payload::Membership(_) => false,
    })
}

/// Returns the time until the next batch. All groups pause until the same moment, so that their batches share socket
/// writes and syncs. A jump of the wall clock only moves that moment.
fn pause(clock: &dyn Clock) -> Duration {
    let interval = PAUSE_MAX.as_nanos() as i64;
    PAUSE_MAX - Duration::from_nanos(clock.wall().nanos().rem_euclid(interval).unsigned_abs())
}

/// Passes requests on, with pauses while their follower is spare. openraft puts all entries of a pause into the next
/// request.
pub(crate) fn in_batches(
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    slot: SpareSlot,
    acknowledged: Acknowledged,
    clock: Arc<dyn Clock>,
) -> impl Stream<Item = Request> + Send + 'static {
    let state = (requests, Pacer { slot, acknowledged, held: None }, clock, false);
    futures::stream::unfold(state, |(mut requests, mut pacer, clock, pauses)| async move {
        if pauses {
            clock.sleep(pause(&*clock)).await;
        }
        let request = requests.next().await?;
        let pauses = pacer.pauses_after(&request, clock.now());
        Some((request, (requests, pacer, clock, pauses)))
    })
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::entry::log_id;
    use crate::entry::tests::command;
    use crate::types::{Command, Entry, Vote};

    /// Makes a request with the entry `index` of so many bytes.
    fn request(index: u64, bytes: usize, committed: u64) -> Request {
        let payload = Payload::Normal(Command { payload: vec![0; bytes].into(), ..command() });
        let (prev_log_id, entries) = (Some(log_id(1, 1, index - 1)), vec![Entry::new(log_id(1, 1, index), payload)]);
        let vote = Vote { leader_id: log_id(1, 1, 0).leader_id, committed: true };
        Request { vote, prev_log_id, entries, leader_commit: Some(log_id(1, 1, committed)) }
    }

    /// Makes the pacers of two followers that have acknowledged entry 5.
    fn followers() -> ([Pacer; 2], Instant) {
        let slot = SpareSlot::default();
        let pacers = [(); 2].map(|()| Pacer { slot: slot.clone(), acknowledged: Acknowledged::default(), held: None });
        pacers.iter().for_each(|pacer| pacer.acknowledged.note(Some(log_id(1, 1, 5))));
        (pacers, meridian_env::real::env().expect("threads start").clock.now())
    }

    #[test]
    fn only_small_entries_wait_and_only_for_a_follower_that_is_not_needed() {
        let ([mut follower, _], now) = followers();
        assert!(!follower.pauses_after(&request(7, 1, 5), now), "nothing was committed without it");
        assert!(follower.pauses_after(&request(7, SMALL_BYTES_MAX, 6), now));
        assert!(!follower.pauses_after(&request(8, SMALL_BYTES_MAX + 1, 7), now));
        assert!(!follower.pauses_after(&request(9, 1, 10), now), "it has to catch up");
    }

    #[test]
    fn one_follower_gets_batches_until_it_is_needed() {
        let ([mut a, mut b], now) = followers();
        assert!(a.pauses_after(&request(7, 1, 6), now));
        assert!(!b.pauses_after(&request(7, 1, 6), now), "no majority could answer");
        a.acknowledged.note(Some(log_id(1, 1, 7)));
        assert!(!a.pauses_after(&request(8, 1, 7), now));
        assert!(b.pauses_after(&request(8, 1, 7), now));
        drop(b);
        assert!(a.pauses_after(&request(9, 1, 8), now), "a stream that has ended gives the slot back");
    }

    #[test]
    fn after_a_while_both_followers_get_an_entry_at_once() {
        let ([mut follower, _], now) = followers();
        assert!(follower.pauses_after(&request(7, 1, 6), now));
        assert!(!follower.pauses_after(&request(8, 1, 7), now + SPARE_MAX));
        assert!(!follower.pauses_after(&request(9, 1, 8), now + SPARE_MAX), "it had no chance to answer for entry 8");
        assert!(follower.pauses_after(&request(10, 1, 9), now + SPARE_MAX));
    }
}
