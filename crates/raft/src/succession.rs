//! Changes of leader, as callers see them: they wait a moment for the next leader, instead of asking again and again.

use std::time::Duration;

use meridian_env::{Instant, deadline};
use meridian_types::NodeId;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use crate::group::Group;
use crate::machine::Machine;

impl<M: Machine> Group<M> {
    /// Returns the leader's node. If the group is changing its leader, waits for the next one, but not longer than an
    /// election takes.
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
        let next = async {
            loop {
                {
                    let metrics = metrics.borrow_watched();
                    // A leader that is handing over still names itself.
                    let is_next = !led || metrics.vote.leader_id.term != term;
                    if let Some(leader) = metrics.current_leader.filter(|_| is_next) {
                        return metrics.membership_config.membership().get_node(&leader).map(|member| member.node);
                    }
                }
                if metrics.changed().await.is_err() {
                    return None;
                }
            }
        };
        let since = self.pace().leaderless_since((term, led), clock.now());
        let patience = Duration::from_millis(run.timing.election_ms_min);
        deadline(clock, at.min(since + patience), next).await.ok().flatten()
    }
}
