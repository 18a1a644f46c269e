//! Answers of a replica to the replicas of its group on other nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use meridian_env::Instant;
use meridian_proto::v1;
use meridian_types::{Code, Incarnation, LogIndex, NodeId, ReplicaId};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse};
use parking_lot::Mutex;
use tonic::{Status, Streaming};

use crate::entry;
use crate::group::Group;
use crate::liveness::failover::LeaderLoss;
use crate::liveness::pace::{Beat, Look};
use crate::liveness::timing::Timing;
use crate::machine::Machine;
use crate::read::confirm::Claim;
use crate::read::freshness::Freshness;
use crate::service::{Replica, fatal, malformed, refuse};
use crate::types::{LogId, TypeConfig, Vote};
use crate::wire;

impl<M: Machine> Group<M> {
    /// True if this replica leads a majority, or hears a leader other than the candidate. openraft knows only of the
    /// leader's own heartbeats, which are rare in a quiet group.
    fn has_live_leader(&self, candidate: ReplicaId) -> bool {
        let (role, leader) = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state, metrics.current_leader)
        };
        match role {
            ServerState::Follower => leader != Some(candidate.0) && self.hears_leader(self.env().clock.now()),
            ServerState::Leader => self.leads_quietly(),
            _ => false,
        }
    }
}

impl<M: Machine> Replica for Group<M> {
    fn id(&self) -> ReplicaId {
        self.spec().replica
    }

    fn incarnation(&self) -> Incarnation {
        self.spec().incarnation
    }

    fn stream_append(
        &self,
        previous_crc: Option<u32>,
        requests: BoxStream<'static, AppendEntriesRequest<TypeConfig>>,
    ) -> BoxStream<'static, Result<v1::AppendReply, Status>> {
        let group = self.clone();
        let fits = Arc::new(AtomicBool::new(true));
        let all_fit = Arc::clone(&fits);
        let requests = requests.take_while(move |request| {
            fits.store(group.has_space_for(request), Ordering::Relaxed);
            std::future::ready(fits.load(Ordering::Relaxed))
        });
        // After an error the leader pauses, and then sends the refused entries again.
        let refusal = futures::stream::iter([refuse(Code::Overloaded, "this node's disk is full")])
            .filter(move |_| std::future::ready(!all_fit.load(Ordering::Relaxed)));
        let group = self.clone();
        let requests = self.clone().pace_catch_up(requests.boxed()).inspect(move |request| {
            group.note_leader_commit(request);
            let last = request.entries.last().map(RaftEntry::log_id).or(request.prev_log_id);
            last.into_iter().for_each(|last| group.staging().note_append(request.vote, last.index));
        });
        self.raft()
            .stream_append(self.clone().check_requests(requests.boxed(), previous_crc))
            .map(|r| r.map(wire::appended_out).map_err(fatal))
            .chain(refusal.map(Err))
            .boxed()
    }

    fn heartbeat(&self, request: v1::AppendRequest) -> BoxFuture<'_, Result<v1::AppendReply, Status>> {
        async move {
            let mut request = wire::append_in(request).map_err(|e| malformed(&e))?;
            self.note_leader_commit(&request);
            self.check_heartbeat(&mut request).await?;
            self.raft().append_entries(request).await.map(wire::appended_out).map_err(fatal)
        }
        .boxed()
    }

    fn vote(
        &self,
        request: v1::VoteRequest,
        pre: bool,
        is_marked: bool,
    ) -> BoxFuture<'_, Result<v1::VoteReply, Status>> {
        async move {
            let own_vote = || self.raft().metrics().borrow_watched().vote;
            let request = wire::vote_request_in(request, own_vote()).map_err(|e| malformed(&e))?;
            let candidate = ReplicaId(request.vote.leader_id.node_id);
            if pre && self.has_live_leader(candidate)
                || !self.may_support(candidate, request.last_log_id, is_marked).await
            {
                return Ok(wire::vote_reply_out(&VoteResponse::new(own_vote(), None, false)));
            }
            let reply = if pre { self.raft().pre_vote(request).await } else { self.raft().vote(request).await };
            Ok(wire::vote_reply_out(&reply.map_err(fatal)?))
        }
        .boxed()
    }

    fn last_entry(&self) -> BoxFuture<'_, Option<LogId>> {
        Group::last_entry(self).boxed()
    }

    fn holds(&self, vote: &Vote) -> bool {
        let own = self.log().vote().and_then(|own| entry::decode_vote(&own).ok());
        own.is_some_and(|own| own.leader_id == vote.leader_id)
    }

    fn transfer(
        &self,
        request: TransferLeaderRequest<TypeConfig>,
    ) -> BoxFuture<'_, Result<v1::TransferLeaderReply, Status>> {
        async move {
            let outcome = self.raft().handle_transfer_leader(request).await.map_err(fatal)?;
            let reason = outcome.err().map(|e| e.to_string());
            Ok(v1::TransferLeaderReply { accepted: reason.is_none(), reason: reason.unwrap_or_default() })
        }
        .boxed()
    }

    fn snapshot(
        &self,
        offer: v1::SnapshotOffer,
        parts: Streaming<v1::SnapshotPart>,
    ) -> BoxStream<'static, Result<v1::SnapshotReply, Status>> {
        self.take_snapshot(offer, parts)
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        self.shutdown().then(|()| self.staging().close()).boxed()
    }

    fn replace_leader(&self, gone: NodeId) -> BoxFuture<'_, ()> {
        self.stand_for_election(gone, LeaderLoss::Ended).boxed()
    }

    fn voters(&self) -> Vec<NodeId> {
        self.voter_nodes()
    }

    fn leads(&self) -> bool {
        self.is_leader()
    }

    fn timing(&self) -> Timing {
        self.run().timing
    }

    fn restart_with(&self, timing: Timing) -> BoxFuture<'_, ()> {
        Group::restart_with(self, timing).boxed()
    }

    fn pace(&self, now: Instant, look: Look) -> Option<Beat> {
        self.keep_pace(now, look)
    }

    fn rests(&self) -> bool {
        self.pace().rests()
    }

    fn freshness(&self) -> &Mutex<Freshness> {
        Group::freshness(self)
    }

    fn link_to_leader(&self) -> Option<(NodeId, v1::GroupRef)> {
        let spec = self.spec();
        let to = self.raft().metrics().borrow_watched().current_leader?;
        let node = self.effective().membership().get_node(&to)?.node;
        Some((node, v1::GroupRef { group: spec.group.0, incarnation: spec.incarnation.0, from: spec.replica.0, to }))
    }

    fn claimed_read_index(&self) -> Option<(LogIndex, Claim)> {
        Group::claimed_read_index(self)
    }

    fn note_read_index(&self, asked_at: Duration, index: Option<LogIndex>) {
        self.freshness().lock().note_reply(asked_at, index, self.reached());
    }
}
