//! Confirms a read in the round trip of the read itself, where its leaders alone hold no majority. One more node is
//! asked for its votes at the same time. Without it, each leader would ask its followers before it answers.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use meridian_env::deadline;
use meridian_types::{ClusterVersion, Failure, GroupId, NodeId, ShardId};

use super::{Cluster, Liveness, ROUND_TRIPS};

/// Time by which votes may come later than the answers that they confirm, within a region.
const LATE_MAX: Duration = Duration::from_millis(10);

impl Cluster {
    /// Returns the nearest node that makes a majority of each shard together with the `leaders`, if they need one.
    /// Among equals it is the catalogue's leader, which then tells its version too.
    pub(super) fn extra_voter(&self, shards: &[ShardId], leaders: &BTreeSet<NodeId>) -> Option<NodeId> {
        let map = self.map();
        let lacking = shards.iter().find(|shard| !self.hold_majorities(std::slice::from_ref(shard), leaders))?;
        let voters = map.shards.get(lacking).filter(|_| map.cluster_version >= ClusterVersion::V0_5)?.replicas.values();
        let catalogue = self.known_leader(GroupId::META).map(|(node, _)| node);
        let ranked = voters.copied().filter(|node| !leaders.contains(node)).filter_map(|node| {
            let rank = self.inner.proximity(&map, node);
            let asked = leaders.iter().copied().chain([node]).collect();
            let is_fit = rank.liveness == Liveness::Up && self.hold_majorities(shards, &asked);
            is_fit.then_some((rank.distance, Some(node) != catalogue, node))
        });
        ranked.min().map(|(_, _, node)| node)
    }

    /// Waits for `answers` and for the `votes` of an extra voter. If these are late, the read goes on without them,
    /// and that node is not chosen again before it has answered another call.
    pub(super) async fn with_votes<T>(
        &self,
        answers: impl Future<Output = Result<Vec<T>, Failure>>,
        voter: NodeId,
        votes: impl Future<Output = Option<T>>,
    ) -> Result<Vec<T>, Failure> {
        let clock = &*self.inner.env.clock;
        let began = clock.now();
        let (mut answers, votes) = match select(pin!(answers), pin!(votes)).await {
            Either::Right((votes, answers)) => (answers.await?, votes),
            Either::Left((answers, votes)) => {
                let answers = answers?;
                // To give up costs the time of the answers once more.
                let round_trip = self.inner.distances.to(voter).unwrap_or_default();
                let patience = (clock.now() - began) + LATE_MAX + ROUND_TRIPS * round_trip;
                let votes = deadline(clock, clock.now() + patience, votes).await;
                (answers, votes.inspect_err(|_| self.note_silence(voter, began)).ok().flatten())
            }
        };
        answers.extend(votes);
        Ok(answers)
    }
}
