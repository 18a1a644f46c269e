//! Handles a snapshot that is offered to a replica: stages its files, hands them to openraft, and answers with the
//! replica's vote.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use meridian_env::deadline;
use meridian_proto::v1;
use meridian_types::Code;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::offer::{Offer, offer_in};
use super::receive::ReplySender;
use super::{Snapshot, SnapshotData, reply};
use crate::disks::DiskLevel;
use crate::group::Group;
use crate::machine::Machine;
use crate::service::{fatal, malformed, refuse};
use crate::types::Vote;
use crate::wire;

/// Interval at which the sender is told that the replica is still working on its snapshot.
const BUSY_EVERY: Duration = Duration::from_secs(1);
/// Most replies that wait for the connection to the sender.
const REPLIES_MAX: usize = 4;

impl<M: Machine> Group<M> {
    /// Answers an offer. The work goes on if the sender goes away, because openraft may already know of the snapshot.
    pub(crate) fn take_snapshot(
        &self,
        offer: v1::SnapshotOffer,
        parts: Streaming<v1::SnapshotPart>,
    ) -> BoxStream<'static, Result<v1::SnapshotReply, Status>> {
        let (replies, answers) = mpsc::channel(REPLIES_MAX);
        let group = self.clone();
        self.env().spawn(async move {
            let result = group.install_reporting_busy(offer, parts, &replies).await;
            // A full disk refuses every offer, and the node has reported it already.
            if let Err(status) = &result
                && group.disk_level(group.peers().node()) < DiskLevel::Full
            {
                tracing::warn!(group = %group.spec().group, error = status.message(), "no snapshot was installed");
            }
            let last = |vote: Vote| reply(v1::snapshot_reply::Reply::Installed(wire::vote_out(&vote)));
            // A sender that has gone will offer the snapshot again.
            drop(replies.send(result.map(last)).await);
        });
        futures::stream::unfold(answers, |mut answers| async { answers.recv().await.map(|next| (next, answers)) })
            .boxed()
    }

    /// Installs the snapshot. Until that is done, tells the sender regularly that the replica is still busy.
    async fn install_reporting_busy(
        &self,
        offer: v1::SnapshotOffer,
        mut parts: Streaming<v1::SnapshotPart>,
        replies: &ReplySender,
    ) -> Result<Vote, Status> {
        let clock = Arc::clone(&self.env().clock);
        let mut work = pin!(self.install(offer, &mut parts, replies));
        loop {
            match deadline(&*clock, clock.now() + BUSY_EVERY, &mut work).await {
                Ok(result) => return result,
                // The staged files may be removed at any time now. The replica that takes this one's place starts anew.
                Err(_) if self.jobs().ended().is_some() => return Err(fatal("the replica has left service")),
                // If the sender does not read, earlier replies are still waiting, and this one can be left out.
                Err(_) => {
                    drop(replies.try_send(Ok(reply(v1::snapshot_reply::Reply::Busy(v1::SnapshotBusy::default())))));
                }
            }
        }
    }

    async fn install(
        &self,
        offer: v1::SnapshotOffer,
        parts: &mut Streaming<v1::SnapshotPart>,
        replies: &ReplySender,
    ) -> Result<Vote, Status> {
        let offer = offer_in(offer).map_err(|error| malformed(&error))?;
        let staging = self.staging();
        let _lock = staging.lock().await?;
        if let Some(vote) = self.not_needed(&offer).await? {
            staging.clear().await?;
            return Ok(vote);
        }
        let own = self.jobs().snapshot().await;
        let received = staging.receive(&offer, own, self.peers().disks().snapshot_room(), parts, replies).await?;
        // Checked again, because the replica's state may have changed in the meantime. openraft panics at a snapshot
        // that contradicts the entries that it knows to be committed.
        if let Some(vote) = self.not_needed(&offer).await? {
            staging.clear().await?;
            return Ok(vote);
        }
        let snapshot = Snapshot { meta: offer.meta, snapshot: SnapshotData::ReceivedSnapshot(received) };
        let vote = self.raft().install_full_snapshot(offer.vote, snapshot).await.map_err(fatal)?.vote;
        if vote <= offer.vote {
            tracing::info!(group = %self.spec().group, last = %offer.last, "a snapshot is installed");
            staging.clear().await?;
        }
        Ok(vote)
    }

    /// Returns the vote to answer with if the snapshot is not needed: the sender leads no more, or this replica has all
    /// entries already.
    async fn not_needed(&self, offer: &Offer) -> Result<Option<Vote>, Status> {
        let vote = self.raft().metrics().borrow_watched().vote;
        if vote > offer.vote {
            return Ok(Some(vote));
        }
        let last = offer.last;
        let known =
            move |state: &openraft::RaftState<_>| (state.local_committed().copied(), state.log_ids.get(last.index));
        let (committed, own) = self.raft().with_raft_state(known).await.map_err(fatal)?;
        match committed {
            Some(committed) if committed >= offer.last => Ok(Some(vote)),
            Some(committed) if committed.index >= offer.last.index => {
                let message = format!("a snapshot up to {} contradicts {committed}, which is committed", offer.last);
                Err(refuse(Code::BadRequest, message))
            }
            // The leader's heartbeats will report that it is committed. openraft expects a leader's snapshot to hold at
            // least what the leader's appends have brought.
            _ if own == Some(last) && self.staging().has_appended(&offer.vote, last.index) => {
                let message = format!("the log has {last}, and has yet to hear that it is committed");
                Err(refuse(Code::NotReady, message))
            }
            _ => Ok(None),
        }
    }
}
