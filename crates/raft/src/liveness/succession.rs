//! Changes of leader, as callers see them. They can ask for one, and can wait a moment for the next leader instead of
//! asking again and again.

use std::time::Duration;

use meridian_env::{Instant, deadline};
use meridian_types::{NodeId, ReplicaId};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use crate::group::Group;
use crate::machine::Machine;

/// Reason why a transfer of the leadership did not begin.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TransferError {
    /// Only a voter can be elected.
    #[error("{0} has no vote, so it cannot lead")]
    NoVoter(ReplicaId),
    /// This replica no longer runs.
    #[error("this replica has stopped: {0}")]
    Stopped(String),
}

impl<M: Machine> Group<M> {
    /// Asks this replica, if it leads, to hand over to `to`. Later calls of `status` show the outcome.
    pub async fn transfer_leader(&self, to: ReplicaId) -> Result<(), TransferError> {
        // openraft would give up the lead for a learner too, and the group would have none until the next election.
        if !self.members().voters.contains_key(&to) {
            return Err(TransferError::NoVoter(to));
        }
        self.note_hand_over();
        self.env().spawn(self.clone().watch_successor(to));
        self.raft().trigger().transfer_leader(to.0).await.map_err(|error| TransferError::Stopped(error.to_string()))
    }

    /// Returns the leader's node. If the group is changing its leader, or that has fallen silent, waits for the next
    /// one, but not longer than an election takes.
    pub async fn next_leader(&self, at: Instant) -> Option<NodeId> {
        let (run, clock) = (self.run(), &*self.env().clock);
        let mut metrics = run.raft.server_metrics();
        let (term, led) = {
            let metrics = metrics.borrow_watched();
            (metrics.vote.leader_id.term, metrics.state == ServerState::Leader)
        };
        // The caller may have come here because the leader refuses connections. A follower that has no stream from the
        // leader at the moment would not notice that.
        self.leader().into_iter().for_each(|leader| self.peers().suspect(leader));
        let has_heard = run.raft.metrics().borrow_watched().last_leader_contact.is_some();
        let is_silent = has_heard && !self.hears_leader(clock.now());
        // A leader that is handing over still names itself, and its followers name a silent one.
        let is_ending = led || is_silent;
        let next = async {
            loop {
                {
                    let metrics = metrics.borrow_watched();
                    let is_next = !is_ending || metrics.vote.leader_id.term != term;
                    if let Some(leader) = metrics.current_leader.filter(|_| is_next) {
                        return metrics.membership_config.membership().get_node(&leader).map(|member| member.node);
                    }
                }
                if metrics.changed().await.is_err() {
                    return None;
                }
            }
        };
        let since = self.pace().leaderless_since((term, is_ending), clock.now());
        let patience = Duration::from_millis(run.timing.election_ms_min);
        deadline(clock, at.min(since + patience), next).await.unwrap_or_else(|_| self.leader().filter(|_| is_silent))
    }
}
