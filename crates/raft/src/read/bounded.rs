//! Reads that any replica may answer, if it is within a staleness bound and has reached a session's position. A leader
//! that fails this test answers linearizably. Any other replica refuses.

use std::time::Duration;

use futures::future::join_all;
use meridian_env::{Elapsed, Instant, deadline};
use meridian_proto::v1;
use meridian_types::LogIndex;
use openraft::async_runtime::WatchReceiver;

use crate::group::Group;
use crate::machine::Machine;
use crate::read::{FailedRead, ReadError};

/// Longest wait of a follower for the commit of an entry that a session has seen.
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(100);

impl<M: Machine> Group<M> {
    /// Prepares a read of replicas, each with the entry that it must have applied. Returns the worst staleness once
    /// the machines may be read. Fails with the replicas that cannot answer.
    pub async fn prepare_bounded_read(
        reads: &[(Self, LogIndex)],
        max_staleness: Duration,
        until: Instant,
    ) -> Result<Duration, Vec<v1::StaleReplica>> {
        join_all(reads.iter().map(|(group, min_index)| group.await_commit(*min_index, until))).await;
        let mut worst = Duration::ZERO;
        let mut led = Vec::new();
        let mut refusals = Vec::new();
        for (group, min_index) in reads {
            match group.staleness_at(*min_index) {
                Some(staleness) if staleness <= max_staleness => worst = worst.max(staleness),
                // A leader that is cut off would keep the caller waiting for a confirmation.
                _ if group.is_leader() && !group.freshness().lock().has_failed() => {
                    led.push((group.clone(), *min_index));
                }
                _ => refusals.push(group.refuse(*min_index)),
            }
        }
        if refusals.is_empty()
            && !led.is_empty()
            && let Err((spec, _)) = Box::pin(Self::confirm_leaders(&led, until)).await
        {
            let failed = led.iter().filter(|(group, _)| group.spec() == spec);
            return Err(failed.map(|(group, min_index)| group.refuse(*min_index)).collect());
        }
        if refusals.is_empty() { Ok(worst) } else { Err(refusals) }
    }

    /// Returns the staleness, if it is known: the machine has every write that was acknowledged longer ago. The call
    /// counts as a read, so this replica fetches read indexes for a while.
    pub fn staleness(&self) -> Option<Duration> {
        let now = self.env().clock.since_boot();
        let mut freshness = self.freshness().lock();
        if freshness.note_read(now) {
            self.peers().urgent_read_indexes.send_replace(());
        }
        freshness.staleness(self.reached(), now).filter(|_| self.jobs().ended().is_none())
    }

    /// Waits until a leader has applied `min_index`, which a session may have seen on a follower with a faster disk. No
    /// replica has applied more than the leader's log holds, so it waits for no later entry.
    pub async fn catch_up_with_session(&self, min_index: LogIndex, until: Instant) -> Result<(), FailedRead> {
        if self.reach(min_index.min(self.last_logged()), until).await {
            return Ok(());
        }
        Err((self.spec(), ReadError::Unconfirmed("the leader has not applied all that the session has seen".into())))
    }

    async fn confirm_leaders(reads: &[(Self, LogIndex)], until: Instant) -> Result<(), FailedRead> {
        let groups: Vec<Self> = reads.iter().map(|(group, _)| group.clone()).collect();
        let (_, unconfirmed) = Self::prepare_read(&groups, until).await?;
        unconfirmed.confirm().await?;
        let waits = reads.iter().map(|(group, min_index)| group.catch_up_with_session(*min_index, until));
        join_all(waits).await.into_iter().collect()
    }

    /// Waits for an entry that is in the log, but no longer than asking the leader would take. A writer learns of the
    /// commit a moment before the followers do.
    async fn await_commit(&self, index: LogIndex, until: Instant) {
        if self.reached() < Some(index)
            && index <= self.last_logged()
            && let Some(round_trip) = self.leader().and_then(|leader| self.peers().distances().to(leader))
        {
            self.reach(index, until.min(self.env().clock.now() + round_trip.min(COMMIT_WAIT_MAX))).await;
        }
    }

    /// Waits until an entry is applied. Returns false if it is not in time.
    async fn reach(&self, index: LogIndex, until: Instant) -> bool {
        let mut metrics = self.raft().metrics();
        while self.reached() < Some(index) {
            if let Err(Elapsed) | Ok(Err(_)) = deadline(&*self.env().clock, until, metrics.changed()).await {
                return false;
            }
        }
        true
    }

    fn staleness_at(&self, min_index: LogIndex) -> Option<Duration> {
        self.staleness().filter(|_| self.reached() >= Some(min_index))
    }

    fn refuse(&self, min_index: LogIndex) -> v1::StaleReplica {
        if self.freshness().lock().note_refusal() {
            self.peers().urgent_read_indexes.send_replace(());
        }
        v1::StaleReplica {
            group: self.spec().group.0,
            staleness_nanos: self.staleness_at(min_index).and_then(|staleness| staleness.as_nanos().try_into().ok()),
            leader: self.leader().map(|node| node.0),
            voters: self.members().voters.values().map(|node| node.0).collect(),
        }
    }
}
