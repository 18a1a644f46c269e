//! Paces a learner that replays the log of its group. No write waits for a learner, and at full speed it would take the
//! CPU and the disk from the replicas for which writes do wait.
//!
//! It applies one request before it takes the next, and then pauses for a multiple of the time that this took. So it is
//! slower on a busy machine, and has little left to apply once it votes.

use std::time::Duration;

use futures::{Stream, StreamExt};
use meridian_env::{Instant, deadline};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;

use crate::group::Group;
use crate::machine::Machine;
use crate::types::TypeConfig;

/// A learner that lacks no more entries than this has caught up.
const LAG_MIN: u64 = 64;
/// Length of a pause, relative to the work before it.
const PAUSE_FACTOR: u32 = 3;
/// Longest time for a request and its pause, well below the silence after which the leader gives a stream up.
const TURN_MAX: Duration = Duration::from_millis(250);

type Request = AppendEntriesRequest<TypeConfig>;

/// Smallest number of committed entries that a learner has lacked on one stream.
struct LowestLag(u64);

impl LowestLag {
    /// True if the learner is behind, and closer than ever. Otherwise pauses could keep it behind for good.
    fn allows_pause(&mut self, lag: u64) -> bool {
        let is_closer = lag < self.0;
        self.0 = self.0.min(lag);
        is_closer && lag > LAG_MIN
    }
}

impl<M: Machine> Group<M> {
    /// Passes requests on, with pauses while this replica is a learner that is far behind.
    pub(crate) fn pace_catch_up(self, requests: impl Stream<Item = Request> + Unpin) -> impl Stream<Item = Request> {
        let state = (self, requests, LowestLag(u64::MAX), None);
        futures::stream::unfold(state, |(group, mut requests, mut lowest, paced)| async move {
            if let Some((began, last)) = paced {
                group.pause_after(began, last).await;
            }
            let request = requests.next().await?;
            let committed = request.leader_commit.map_or(0, |id| id.index);
            let last = request.entries.last().map(|entry| entry.log_id.index);
            let last = last.filter(|last| lowest.allows_pause(committed.saturating_sub(*last)) && group.is_learner());
            let paced = last.map(|last| (group.env().clock.now(), last));
            Some((request, (group, requests, lowest, paced)))
        })
    }

    fn is_learner(&self) -> bool {
        self.raft().metrics().borrow_watched().state == ServerState::Learner
    }

    /// Waits until the entry `last`, which arrived at `began`, is applied, and then for the pause.
    async fn pause_after(&self, began: Instant, last: u64) {
        let (clock, mut metrics) = (&*self.env().clock, self.raft().metrics());
        let turn = async {
            while metrics.borrow_watched().last_applied.is_none_or(|id| id.index < last) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
            clock.sleep((clock.now() - began) * PAUSE_FACTOR).await;
        };
        let _cut_short = deadline(clock, began + TURN_MAX, turn).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_learner_pauses_only_while_it_gains_on_its_leader() {
        let mut lowest = LowestLag(u64::MAX);
        let paused = [900, 600, 800, 700, 600, 500, LAG_MIN, 900].map(|lag| lowest.allows_pause(lag));
        assert_eq!(paused, [true, true, false, false, false, true, false, false]);
    }
}
