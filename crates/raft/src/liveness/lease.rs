//! openraft takes no entry without a lease. A new leader has none yet, and that of a quiet one ends between two of its
//! few heartbeats. So their first entry may have to wait for one more heartbeat.

use std::pin::pin;
use std::time::Duration;

use meridian_env::{Elapsed, Instant, deadline};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, RaftError};

use crate::group::Group;
use crate::machine::Machine;
use crate::types::TypeConfig;

/// Reason why openraft did not take an entry.
type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

impl<M: Machine> Group<M> {
    /// Runs `write`, which proposes an entry. If it is refused because a new or quiet leader has no lease, gets one
    /// and runs it again.
    pub(crate) async fn with_lease<T, F>(
        &self,
        at: Instant,
        write: impl Fn() -> F,
    ) -> Result<Result<T, WriteError>, Elapsed>
    where
        F: Future<Output = Result<T, WriteError>>,
    {
        let clock = &*self.env().clock;
        let ended = deadline(clock, at, pin!(write())).await;
        let Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) = &ended else { return ended };
        if to.reason == ForwardReason::LeaseExpired && self.expects_lease() && Box::pin(self.renew_lease(at)).await {
            return deadline(clock, at, pin!(write())).await;
        }
        ended
    }

    /// False if this leader has long asked for a majority in vain. Callers should then look for another one at once.
    fn expects_lease(&self) -> bool {
        let run = self.run();
        let acked = run.raft.metrics().borrow_watched().last_quorum_acked;
        let patience = Duration::from_millis(run.timing.election_ms_min);
        self.pace().is_quiet() || acked.is_none_or(|at| at.elapsed() < patience)
    }

    /// Sends heartbeats at once. Returns true when a majority has answered.
    async fn renew_lease(&self, at: Instant) -> bool {
        let (run, clock) = (self.run(), &*self.env().clock);
        let mut metrics = run.raft.metrics();
        let before = metrics.borrow_watched().last_quorum_acked;
        self.peers().batcher().hurry(clock.now());
        if run.raft.trigger().heartbeat().await.is_err() {
            return false;
        }
        let answered = async {
            while metrics.borrow_watched().last_quorum_acked == before {
                if metrics.changed().await.is_err() {
                    return false;
                }
            }
            true
        };
        let patience = Duration::from_millis(run.timing.election_ms_min);
        deadline(clock, at.min(clock.now() + patience), answered).await.unwrap_or(false)
    }
}
