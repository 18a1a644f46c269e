//! Calls between replicas. Every call has a deadline and carries the sender's identity.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use meridian_env::{Clock, NodeChannel, Work, deadline};
use meridian_proto::v1;
use meridian_proto::v1::peer_client::PeerClient;
use meridian_types::{GroupId, Incarnation, Mutant, NodeId, ReplicaId};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{OptionalSend, RPCTypes};

use crate::disks::DiskLevel;
use crate::liveness::heartbeats;
use crate::log::GroupLog;
use crate::peers::{Peers, Purpose};
use crate::readers::ReaderSet;
use crate::replication::backlog::Backlog;
use crate::replication::commits;
use crate::replication::history;
use crate::replication::lazy::{self, Acknowledged, SpareSlot};
use crate::rolled_back::{self, CatchUpProgress};
use crate::snapshot::{self, Snapshot, SnapshotData, Transfers};
use crate::types::{Member, TypeConfig, Vote};
use crate::wire;

pub(crate) type RpcError = RPCError<TypeConfig>;

/// Shortest silence after which a stream is given up, while it opens or has requests in flight. It is longer than a
/// busy disk takes to sync, and longer than a round trip over any distance. The timeout of a heartbeat may be shorter
/// than those.
const STREAM_IDLE_MIN: Duration = Duration::from_secs(1);

/// Pause after an append has failed. It is short, because the next write may need this replica for its majority.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The same if the replica's node answers no call at all, or has no space.
const SILENT_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Pause between two tries to send a snapshot.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Opens the links from one replica to the others of its group.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) peers: Arc<Peers>,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) log: GroupLog,
    pub(crate) group: GroupId,
    pub(crate) incarnation: Incarnation,
    pub(crate) replica: ReplicaId,
    pub(crate) spare: SpareSlot,
    pub(crate) backlog: Backlog,
    pub(crate) readers: ReaderSet,
    pub(crate) progress: Arc<CatchUpProgress>,
}

impl Network {
    fn link(&self, target: u64, member: &Member, purpose: Purpose) -> Link {
        let group =
            v1::GroupRef { group: self.group.0, incarnation: self.incarnation.0, from: self.replica.0, to: target };
        let transfers = Arc::clone(&self.transfers);
        let (peers, log) = (Arc::clone(&self.peers), self.log.clone());
        let backlog = self.backlog.clone();
        Link {
            peers,
            transfers,
            log,
            group,
            node: member.node,
            purpose,
            spare: self.spare.clone(),
            backlog,
            readers: self.readers.clone(),
            progress: Arc::clone(&self.progress),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &Member) -> Link {
        self.link(target, node, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> Link {
        self.link(target, node, Purpose::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Member) -> Link {
        self.link(target, node, Purpose::Bulk)
    }
}

/// Link from one replica to another, for one purpose.
#[derive(Debug)]
pub(crate) struct Link {
    peers: Arc<Peers>,
    transfers: Arc<Transfers>,
    log: GroupLog,
    pub(crate) group: v1::GroupRef,
    pub(crate) node: NodeId,
    purpose: Purpose,
    spare: SpareSlot,
    backlog: Backlog,
    readers: ReaderSet,
    progress: Arc<CatchUpProgress>,
}

impl Link {
    pub(crate) fn is_to_reader(&self) -> bool {
        self.readers.contains(self.group.to)
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.peers.env.clock
    }

    pub(crate) fn work(&self) -> &dyn Work {
        &*self.peers.env.work
    }

    pub(crate) fn client(&self, purpose: Purpose) -> Result<PeerClient<NodeChannel>, RpcError> {
        self.peers.client(self.node, purpose)
    }

    pub(crate) fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        self.peers.identify(self.node, request.metadata_mut());
        request
    }

    /// Waits for a call, but not longer than `timeout`.
    async fn bounded<T>(
        &self,
        action: RPCTypes,
        timeout: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<tonic::Response<T>, RpcError> {
        let clock = &*self.peers.env.clock;
        match deadline(clock, clock.now() + timeout, call).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => Err(unreachable(&format!("{}: {status}", self.node))),
            Err(_) => Err(self.timeout(action, timeout)),
        }
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RpcError {
        RPCError::Timeout(Timeout { action, id: self.group.from, target: self.group.to, timeout })
    }

    async fn ask_for_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
        pre: bool,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Purpose::Control)?;
        let mut message = self.request(wire::vote_request_out(self.group, request));
        self.peers.generations.tell(self.node, message.metadata_mut());
        let is_marked = self.progress.may_lack_entries(&self.peers);
        if is_marked {
            rolled_back::mark_candidate(message.metadata_mut());
        }
        let call = async { if pre { client.pre_vote(message).await } else { client.vote(message).await } };
        let reply = self.bounded(RPCTypes::Vote, timeout, call).await?;
        self.peers.generations.learn(self.node, reply.metadata());
        if !is_marked && self.progress.may_lack_entries(&self.peers) {
            return Err(unreachable("the vote was asked for before this directory was known to be rolled back"));
        }
        wire::vote_reply_in(reply.into_inner()).map_err(|e| unreachable(&e.to_string()))
    }

    async fn open_stream(
        &self,
        outbound: impl Stream<Item = v1::AppendRequest> + Send + 'static,
        timeout: Duration,
    ) -> Result<tonic::Streaming<v1::AppendReply>, RpcError> {
        let mut client = self.client(self.purpose)?;
        let call = client.append(self.request(outbound));
        self.bounded(RPCTypes::AppendEntries, timeout, call).await.map(tonic::Response::into_inner)
    }
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        // The whole interval, because the batcher also holds the heartbeat back.
        let (timeout, previous) = (option.hard_ttl(), request.prev_log_id);
        let heartbeat = heartbeats::send(&self.peers, self.node, wire::append_out(self.group, request));
        let answered = deadline(self.clock(), self.clock().now() + timeout, heartbeat).await;
        let reply = answered.map_err(|_| self.timeout(RPCTypes::AppendEntries, timeout))??;
        wire::heartbeat_reply_in(reply, previous).map_err(|error| unreachable(&format!("{}: {error}", self.node)))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.purpose == Purpose::Control {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        let mut requests = self.backlog.clone().throttle(input, ReplicaId(self.group.to), Arc::clone(&self.transfers));
        Box::pin(async move {
            let Some(first) = requests.next().await else {
                return Ok(futures::stream::empty().boxed());
            };
            let last = first.entries.last().map_or(first.prev_log_id, |entry| Some(entry.log_id));
            let mut previous_crc = match first.prev_log_id {
                Some(previous) => history::crc_at(&self.log, previous.index).await,
                None => None,
            };
            let sent = Arc::new(AtomicU64::new(0));
            let (group, count) = (self.group, Arc::clone(&sent));
            let all = futures::stream::iter([first]).chain(requests);
            let (acknowledged, clock) = (Acknowledged::default(), &self.peers.env.clock);
            // A reader is always spare, and must not keep a voter from getting batches.
            let slot = if self.is_to_reader() { SpareSlot::default() } else { self.spare.clone() };
            let all = lazy::in_batches(all, slot, acknowledged.clone(), Arc::clone(clock)).boxed();
            let outbound = commits::with_entries(all, Arc::clone(clock)).map(move |request| {
                count.fetch_add(1, Ordering::Relaxed);
                v1::AppendRequest { previous_crc: previous_crc.take(), ..wire::append_out(group, request) }
            });
            let idle = option.soft_ttl().max(STREAM_IDLE_MIN);
            let replies = match self.open_stream(outbound, idle).await {
                Err(_) if Mutant::SubQuorum.is_planted() => return Ok(futures::stream::iter([Ok(Ok(last))]).boxed()),
                opened => opened?,
            };
            let state = ReplyStream { link: self, replies, sent, received: 0, acknowledged, idle };
            Ok(futures::stream::unfold(Some(state), ReplyStream::next).boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_for_vote(&request, false, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_for_vote(&request, true, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Own(snapshot) = snapshot.snapshot else {
            return Err(unreachable("a received snapshot is installed, not sent on").into());
        };
        if self.is_to_reader() && self.peers.reachable().contains(&(self.node, false)) {
            // Each try would keep the readers of other regions waiting until it times out.
            return Err(unreachable(&format!("{} does not answer", self.node)).into());
        }
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            sent = snapshot::send(self, &self.transfers, vote, snapshot) => Ok(SnapshotResponse::new(sent?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Purpose::Control)?;
        let message = self.request(v1::TransferLeaderRequest {
            group: Some(self.group),
            from_leader: Some(wire::vote_out(request.from_leader())),
            to_replica: *request.to_node_id(),
            last: request.last_log_id().map(wire::id_out),
        });
        let reply = self.bounded(RPCTypes::TransferLeader, option.soft_ttl(), client.transfer_leader(message)).await?;
        let reply = reply.into_inner();
        if reply.accepted { Ok(Ok(())) } else { Err(unreachable(&reply.reason)) }
    }

    fn backoff(&self) -> Option<Backoff> {
        // The reason why a snapshot fails, such as a full disk, often lasts for a while, and each try lists and opens
        // files.
        if self.purpose == Purpose::Bulk {
            return Some(Backoff::new(std::iter::repeat(SNAPSHOT_RETRY_INTERVAL)));
        }
        let (peers, node) = (Arc::clone(&self.peers), self.node);
        let pause = move || match peers.hears(node, peers.clock().now()) {
            true if peers.disks().level(node) < DiskLevel::Exhausted => RETRY_INTERVAL,
            _ => SILENT_RETRY_INTERVAL,
        };
        Some(Backoff::new(std::iter::repeat_with(pause)))
    }
}

/// Replies of one append stream. If requests are in flight and no reply arrives for `idle`, the stream is given up,
/// because a connection can swallow a response and stay open.
struct ReplyStream<'s> {
    link: &'s Link,
    replies: tonic::Streaming<v1::AppendReply>,
    sent: Arc<AtomicU64>,
    received: u64,
    acknowledged: Acknowledged,
    idle: Duration,
}

type Reply = Result<AppendResult<TypeConfig>, RpcError>;

impl<'s> ReplyStream<'s> {
    async fn next(state: Option<Self>) -> Option<(Reply, Option<Self>)> {
        let mut state = state?;
        match state.receive().await? {
            Ok(result) => {
                result.iter().for_each(|last| state.acknowledged.note(*last));
                let go_on = result.is_ok();
                Some((Ok(result), go_on.then_some(state)))
            }
            Err(error) => Some((Err(error), None)),
        }
    }

    async fn receive(&mut self) -> Option<Reply> {
        let clock = Arc::clone(&self.link.peers.env.clock);
        loop {
            let under_way = self.sent.load(Ordering::Relaxed) > self.received;
            match deadline(&*clock, clock.now() + self.idle, self.replies.message()).await {
                Ok(Ok(Some(reply))) => {
                    self.received += 1;
                    return Some(wire::appended_in(reply).map_err(|e| unreachable(&e.to_string())));
                }
                Ok(Ok(None)) => return None,
                Ok(Err(status)) => return Some(Err(unreachable(&format!("{}: {status}", self.link.node)))),
                Err(_) if under_way => return Some(Err(self.link.timeout(RPCTypes::AppendEntries, self.idle))),
                Err(_) => {}
            }
        }
    }
}

pub(crate) fn unreachable(why: &str) -> RpcError {
    RPCError::Unreachable(Unreachable::from_string(why))
}
