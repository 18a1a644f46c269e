//! Tells followers the commit index less often than openraft does.
//!
//! - openraft makes a request without entries whenever that index has grown, which would double the number of requests.
//!   Such a request is left out if entries follow at once.
//! - Small entries that follow each other repeat an older index for a while, so a follower applies several at once.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use meridian_env::{Clock, Elapsed, Instant, deadline};
use openraft::raft::AppendEntriesRequest;

use crate::replication::lazy::PAUSE_MAX;
use crate::types::{LogId, Payload, TypeConfig};

/// Time that a request without entries waits for one with entries, and for which an index is repeated.
const WAIT_MAX: Duration = Duration::from_millis(25);
const _: () = assert!(WAIT_MAX.as_millis() > PAUSE_MAX.as_millis(), "the next batch of a spare follower comes first");
/// Larger requests always tell the newest index, because their rows cost more than waking a thread for them.
const SMALL_BYTES_MAX: usize = 8 << 10;

type Request = AppendEntriesRequest<TypeConfig>;

struct State<S> {
    requests: S,
    clock: Arc<dyn Clock>,
    /// True until a request has passed. The first one tells where a follower stands, so it never waits.
    is_first: bool,
    /// Request without entries, and the time at which it is sent.
    held: Option<(Request, Instant)>,
    /// The commit index that was told last, and the time until which it is repeated.
    told: Option<(Option<LogId>, Instant)>,
}

impl<S> State<S> {
    /// Returns a request in the form in which it is sent.
    fn pass(&mut self, mut request: Request) -> Request {
        let now = self.clock.now();
        match self.told {
            Some((told, until)) if now < until && may_repeat(&request) => request.leader_commit = told,
            _ => self.told = Some((request.leader_commit, now + WAIT_MAX)),
        }
        request
    }
}

/// True if a request is small, and its last entry is not committed yet. That commit will cause another request, so the
/// follower is not left with an old index.
fn may_repeat(request: &Request) -> bool {
    let sizes = request.entries.iter().map(|entry| match &entry.payload {
        Payload::Normal(command) => command.payload.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    });
    request.entries.last().is_some_and(|last| Some(last.log_id) > request.leader_commit)
        && sizes.sum::<usize>() <= SMALL_BYTES_MAX
}

/// Passes requests on. Those without entries wait, and are dropped if others follow.
pub(crate) fn with_entries(
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    clock: Arc<dyn Clock>,
) -> impl Stream<Item = Request> + Send + 'static {
    let state = State { requests: requests.fuse(), clock, is_first: true, held: None, told: None };
    futures::stream::unfold(state, |mut state| async move {
        let is_first = std::mem::take(&mut state.is_first);
        loop {
            let next = match &state.held {
                None => Ok(state.requests.next().await),
                Some((_, until)) => deadline(&*state.clock, *until, state.requests.next()).await,
            };
            let until = state.clock.now() + WAIT_MAX;
            match (next, state.held.take()) {
                (Ok(Some(request)), _) if is_first || !request.entries.is_empty() => {
                    return Some((state.pass(request), state));
                }
                (Ok(Some(request)), held) => state.held = Some((request, held.map_or(until, |(_, until)| until))),
                (Ok(None) | Err(Elapsed), Some((held, _))) => return Some((state.pass(held), state)),
                (Ok(None) | Err(Elapsed), None) => return None,
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::entry::log_id;
    use crate::entry::tests::command;
    use crate::types::{Command, Entry, Vote};

    fn request(index: u64, has_entry: bool) -> Request {
        let entries = if has_entry { vec![Entry::new(log_id(1, 1, index), Payload::Blank)] } else { Vec::new() };
        let vote = Vote { leader_id: log_id(1, 1, 0).leader_id, committed: true };
        AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: Some(log_id(1, 1, index)) }
    }

    #[test]
    fn the_commit_index_travels_with_entries_or_soon_alone() {
        let env = meridian_env::real::env().expect("threads start");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let all = [request(0, false), request(1, false), request(2, true), request(2, false), request(3, false)];
            // The stream stays open behind the last one.
            let requests = futures::stream::iter(all).chain(futures::stream::pending());
            let mut sent = std::pin::pin!(with_entries(requests, env.clock));
            let mut seen = Vec::new();
            for _ in 0..3 {
                let request = sent.next().await.expect("it goes on");
                seen.push((request.leader_commit.map(|id| id.index), request.entries.len()));
            }
            assert_eq!(seen, [(Some(0), 0), (Some(2), 1), (Some(3), 0)]);
        });
    }

    /// Returns the commit indexes that a follower is told if an entry of `bytes` comes every 7 ms, and the commit index
    /// is `behind` that entry.
    async fn told(bytes: usize, behind: u64) -> Vec<u64> {
        let clock = meridian_env::real::env().expect("threads start").clock;
        let (began, ticks) = (clock.now(), Arc::clone(&clock));
        let with_entry = move |index: u64| {
            let payload = Payload::Normal(Command { payload: vec![0; bytes].into(), ..command() });
            let entries = vec![Entry::new(log_id(1, 1, index), payload)];
            let both = [Request { entries, ..request(index - behind, false) }, request(index, false)];
            ticks.sleep_until(began + Duration::from_millis(7 * index)).map(|()| futures::stream::iter(both))
        };
        let requests = futures::stream::iter(1..=7).then(with_entry).flatten();
        with_entries(requests, clock).map(|request| request.leader_commit.expect("each has one").index).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn small_entries_repeat_the_commit_index_if_a_newer_one_will_follow() {
        assert_eq!(told(SMALL_BYTES_MAX, 1).await, [0, 0, 0, 0, 4, 4, 4, 7]);
        assert_eq!(told(SMALL_BYTES_MAX + 1, 1).await, [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(told(1, 0).await, [1, 2, 3, 4, 5, 6, 7, 7], "a follower that catches up");
    }
}
