//! Successive runs of openraft for one replica. Each run is watched for failures. A replica gets a new run when it
//! needs other timeouts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_env::Halt;
use meridian_types::{NodeId, ReplicaId};
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::errors::Fatal;
use openraft::storage::RaftLogStorageExt;

use crate::background::EndReason;
use crate::entry;
use crate::group::{Group, members_out};
use crate::groups::halt;
use crate::liveness::timing::Timing;
use crate::machine::Machine;
use crate::run::Run;
use crate::storage::Storage;
use crate::types::{Entry, Payload};

/// Longest wait for another replica to take over the lead. After that, this one restarts without a successor.
const HAND_OVER_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl<M: Machine> Group<M> {
    /// Restarts openraft with other timeouts. The machine and the log stay as they are. A leader hands over first, if
    /// another replica can lead.
    pub(crate) async fn restart_with(&self, timing: Timing) {
        let _lock = self.run_lock().lock().await;
        if self.jobs().ended().is_some() {
            return;
        }
        if self.is_leader() {
            self.hand_over().await;
        }
        if self.stop_run().await && self.begin_run(timing).await {
            tracing::info!(group = %self.spec().group, ?timing, "the replica waits as long as its peers are away");
        }
    }

    /// Forms the group although this replica has voted. The one that it voted for may be lost before anybody got an
    /// entry from it, and then nobody else could form the group.
    ///
    /// `members` must be those with which every other replica would form the group. So it must not be called once a
    /// replica was replaced: the new one has forgotten the entries of the old one, and would elect this replica without
    /// them. The first entry has the lowest id that there is, so any entry of a leader replaces it.
    pub async fn form_after_vote(&self, members: &BTreeMap<ReplicaId, NodeId>) -> Result<(), Halt> {
        let _lock = self.run_lock().lock().await;
        let timing = self.run().timing;
        if !self.stop_run().await {
            return Ok(());
        }
        let log = self.log().state();
        if log.last.is_none() && log.purged.is_none() && log.committed.is_none() {
            let id = entry::log_id(0, self.spec().replica.0, 0);
            let voters: BTreeSet<u64> = members.keys().map(|replica| replica.0).collect();
            let formed = entry::membership(vec![voters], members_out(members))
                .map_err(|error| Halt::new(format!("forming {}: {error}", self.spec().group)))?;
            let first = Entry::new(id, Payload::Membership(formed));
            let appended = Storage::new(self.log().clone()).blocking_append([first]).await;
            appended.map_err(|error| Halt::new(format!("forming {}: {error}", self.spec().group)))?;
        }
        self.begin_run(timing).await;
        Ok(())
    }

    /// Stops the current run. Returns true if another run may begin.
    pub(crate) async fn stop_run(&self) -> bool {
        let before = self.run();
        if let Err(error) = before.raft.shutdown().await {
            tracing::warn!(group = %self.spec().group, %error, "the replica did not stop cleanly");
        }
        before.stopped_applying().await;
        // A run that failed in the middle of a batch of entries cannot be continued.
        self.jobs().ended().is_none() && self.jobs().position.has_applied_state()
    }

    /// Begins the next run. Returns true if it has begun.
    pub(crate) async fn begin_run(&self, timing: Timing) -> bool {
        match Run::begin(self.spec(), Arc::clone(self.jobs()) as _, self.env().clone(), self.network().clone(), timing)
            .await
        {
            Ok(run) => self.set_run(run),
            Err(reason) => {
                halt(self.halted(), reason);
                return false;
            }
        }
        self.watch();
        // A shutdown in the meantime did not know of this run, so it is stopped here.
        if self.jobs().ended().is_some() {
            drop(self.raft().shutdown().await);
        }
        true
    }

    async fn hand_over(&self) {
        let Some(successor) = self.successors().first().copied() else { return };
        if self.transfer_leader(successor.replica).await.is_err() {
            return;
        }
        let clock = &*self.env().clock;
        let end = clock.now() + HAND_OVER_MAX;
        while self.is_leader() && clock.now() < end {
            clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Watches the current run, and halts the node if it fails. If only the replica's files are damaged, the replica
    /// leaves service and the node goes on.
    pub(crate) fn watch(&self) {
        let (group, run) = (self.clone(), self.run());
        let (mut metrics, mut applies) = (run.raft.metrics(), run.applies);
        self.env().spawn(async move {
            // The run has not ended before `applies` is closed. The metrics change with every heartbeat.
            while applies.changed().await.is_ok() {}
            loop {
                let state = metrics.borrow_watched().running_state.clone();
                match state {
                    Err(Fatal::Stopped) => return,
                    Err(error) if let Some(EndReason::Damaged(reason)) = group.jobs().ended() => {
                        tracing::error!(group = %group.spec().group, reason, %error, "a replica has left service");
                        return;
                    }
                    Err(error) => {
                        return halt(group.halted(), Halt::new(format!("{}: {error}", group.spec().group)));
                    }
                    Ok(()) => {}
                }
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        });
    }
}
