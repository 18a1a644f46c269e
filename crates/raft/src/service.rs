//! The Peer service, which other nodes' replicas call. It checks the caller before anything else.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, FuturesUnordered};
use futures::{Stream, StreamExt};
use meridian_env::{Halt, Instant};
use meridian_proto::v1::heartbeat_answer::Result as Part;
use meridian_proto::v1::peer_server::{Peer, PeerServer};
use meridian_proto::{CLUSTER_KEY, PROTOCOL_VERSION, failure_of, status_of, v1};
use meridian_types::{Code, Failure, GroupId, Incarnation, LogIndex, NodeId, ReplicaId, limits};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use parking_lot::{Mutex, RwLock};
use tonic::{Request, Response, Status, Streaming};

use crate::entry::EntryError;
use crate::liveness::failover::StreamEnd;
use crate::liveness::heartbeats::HEARTBEATS_MAX;
use crate::liveness::nodes::Pulses;
use crate::liveness::pace::{Beat, Look};
use crate::liveness::timing::Timing;
use crate::peers::Peers;
use crate::read::confirm::Claim;
use crate::read::freshness::Freshness;
use crate::read::indexes;
use crate::rolled_back;
use crate::types::{LogId, TypeConfig, Vote};
use crate::wire;

/// Operations that peers can request from a replica, whatever its machine.
pub(crate) trait Replica: Send + Sync {
    fn id(&self) -> ReplicaId;
    fn incarnation(&self) -> Incarnation;
    /// Appends the entries of a stream of requests. `previous_crc` is the checksum of the entry before the first
    /// request's entries.
    fn stream_append(
        &self,
        previous_crc: Option<u32>,
        requests: BoxStream<'static, AppendEntriesRequest<TypeConfig>>,
    ) -> BoxStream<'static, Result<v1::AppendReply, Status>>;
    fn heartbeat(&self, request: v1::AppendRequest) -> futures::future::BoxFuture<'_, Result<v1::AppendReply, Status>>;
    /// Answers a candidate. `is_marked` is true if it says that it may have lost entries.
    fn vote(
        &self,
        request: v1::VoteRequest,
        pre: bool,
        is_marked: bool,
    ) -> futures::future::BoxFuture<'_, Result<v1::VoteReply, Status>>;
    fn last_entry(&self) -> futures::future::BoxFuture<'_, Option<LogId>>;
    /// True if the last vote in the replica's log is for the leader of `vote`.
    fn holds(&self, vote: &Vote) -> bool;
    fn transfer(
        &self,
        request: TransferLeaderRequest<TypeConfig>,
    ) -> futures::future::BoxFuture<'_, Result<v1::TransferLeaderReply, Status>>;
    fn snapshot(
        &self,
        offer: v1::SnapshotOffer,
        parts: Streaming<v1::SnapshotPart>,
    ) -> BoxStream<'static, Result<v1::SnapshotReply, Status>>;
    fn stop(&self) -> futures::future::BoxFuture<'_, ()>;
    /// Asks for votes at once if the group's leader was on this node, whose process has ended.
    fn replace_leader(&self, gone: NodeId) -> futures::future::BoxFuture<'_, ()>;
    /// Returns the nodes of the group's voters.
    fn voters(&self) -> Vec<NodeId>;
    fn leads(&self) -> bool;
    /// Returns the current timeouts. `restart_with` changes them.
    fn timing(&self) -> Timing;
    fn restart_with(&self, timing: Timing) -> futures::future::BoxFuture<'_, ()>;
    /// Turns the replica's own timers on or off. Returns what is to be sent.
    fn pace(&self, now: Instant, look: Look) -> Option<Beat>;
    /// True if the last look found it dormant, or following a dormant leader.
    fn rests(&self) -> bool;
    fn freshness(&self) -> &Mutex<Freshness>;
    /// Returns the leader's node, and the ids for a call to the leader.
    fn link_to_leader(&self) -> Option<(NodeId, v1::GroupRef)>;
    /// Returns a leader's read index, and the claim that a majority must still confirm.
    fn claimed_read_index(&self) -> Option<(LogIndex, Claim)>;
    /// Records the outcome of a request for a read index that was sent at `asked_at` since boot.
    fn note_read_index(&self, asked_at: Duration, index: Option<LogIndex>);
}

/// Replicas by group.
pub(crate) type ReplicaMap = BTreeMap<GroupId, Arc<dyn Replica>>;

/// This node's replicas by group.
pub(crate) type Replicas = Arc<RwLock<ReplicaMap>>;

/// The service for this node's replicas.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) peers: Arc<Peers>,
    pub(crate) replicas: Replicas,
}

impl Service {
    pub(crate) fn server(self) -> PeerServer<Self> {
        PeerServer::new(self)
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    /// Refuses a caller that belongs to another cluster, was removed from this one, addresses another node, is not
    /// another node, or speaks another protocol version. Returns the caller.
    fn check<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let text = |key: &str| request.metadata().get(key).and_then(|v| v.to_str().ok()).unwrap_or("").to_owned();
        let protocol = text("meridian-protocol");
        if protocol != PROTOCOL_VERSION.to_string() {
            let message = format!("peer speaks protocol version {protocol:?}, this node speaks {PROTOCOL_VERSION}");
            return Err(refuse(Code::WrongVersion, message));
        }
        let cluster = text(CLUSTER_KEY);
        if cluster != self.peers.cluster() {
            let own = self.peers.cluster();
            return Err(refuse(
                Code::WrongCluster,
                format!("peer belongs to cluster {cluster:?}, this node to {own:?}"),
            ));
        }
        let (to, own) = (text("meridian-to"), self.peers.node());
        if to != own.0.to_string() {
            return Err(refuse(Code::WrongCluster, format!("peer means n{to}, this node is {own}")));
        }
        let from = text("meridian-from");
        match from.parse().map(NodeId) {
            Ok(node) if node == own => {
                Err(refuse(Code::WrongCluster, format!("peer says that it is {node}, which is this node")))
            }
            Ok(node) if self.peers.has_forgotten(node) => {
                Err(refuse(Code::Removed, format!("{node} was removed from the cluster")))
            }
            Ok(node) => Ok(node),
            Err(_) => {
                Err(refuse(Code::BadRequest, format!("peer says that it is node {from:?}, which is not a number")))
            }
        }
    }

    /// Returns the replica that a request addresses. The sender must be another replica, and the vote must be its own.
    /// openraft sends no other votes: leaders append, hand over and send snapshots with the vote that made them
    /// leaders, and candidates ask for votes for themselves. A replica that believed in a leader with its own id would
    /// lead without having been elected.
    fn replica(&self, group: Option<v1::GroupRef>, vote: Option<v1::Vote>) -> Result<Arc<dyn Replica>, Status> {
        let group = group.ok_or_else(|| refuse(Code::BadRequest, "the group is missing"))?;
        let (name, from) = (GroupId(group.group), ReplicaId(group.from));
        let replica = self.replicas.read().get(&name).cloned();
        let wanted = (Incarnation(group.incarnation), ReplicaId(group.to));
        let Some(replica) = replica.filter(|replica| (replica.incarnation(), replica.id()) == wanted) else {
            let message = format!("{} has no replica {} of {name}", self.peers.node(), wanted.1);
            return Err(refuse(Code::NoGroup, message));
        };
        if from == wanted.1 {
            return Err(refuse(Code::BadRequest, format!("{from} of {name} asks itself")));
        }
        if let Some(vote) = vote.filter(|vote| vote.replica != from.0) {
            let message = format!("{from} of {name} sends the vote of {}, not its own", ReplicaId(vote.replica));
            return Err(refuse(Code::BadRequest, message));
        }
        Ok(replica)
    }

    /// Answers a request for a vote. Both nodes compare generations in it, so no vote counts before they have.
    async fn answer_candidate(
        &self,
        request: Request<v1::VoteRequest>,
        pre: bool,
    ) -> Result<Response<v1::VoteReply>, Status> {
        let from = self.check(&request)?;
        let (metadata, _, request) = request.into_parts();
        self.peers.generations.learn(from, &metadata);
        let replica = self.replica(request.group, request.vote)?;
        let mut response = Response::new(replica.vote(request, pre, rolled_back::is_marked(&metadata)).await?);
        self.peers.generations.tell(from, response.metadata_mut());
        Ok(response)
    }
}

pub(crate) fn refuse(code: Code, message: impl Into<String>) -> Status {
    status_of(&Failure::new(code, message))
}

pub(crate) fn malformed(error: &EntryError) -> Status {
    refuse(Code::BadRequest, error.to_string())
}

pub(crate) fn fatal(error: impl std::fmt::Display) -> Status {
    refuse(Code::NotReady, Halt::new(error.to_string()).to_string())
}

/// Returns the requests of one append stream, up to the first one that is malformed, or that has another receiver or
/// sender.
fn requests(
    first: v1::AppendRequest,
    rest: Streaming<v1::AppendRequest>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> {
    let (group, sender) = (first.group, first.vote.map(|vote| vote.replica));
    let request = move |request: Result<v1::AppendRequest, Status>| match request {
        Ok(request) if (request.group, request.vote.map(|vote| vote.replica)) == (group, sender) => {
            match wire::append_in(request) {
                Ok(request) => Some(request),
                Err(error) => {
                    tracing::error!(%error, "a peer sent a malformed append: its stream ends");
                    None
                }
            }
        }
        _ => None,
    };
    let all = futures::stream::iter([Ok(first)]).chain(rest);
    all.scan((), move |(), next| std::future::ready(request(next)))
}

#[tonic::async_trait]
impl Peer for Service {
    type AppendStream = BoxStream<'static, Result<v1::AppendReply, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = self.check(&request)?;
        let mut stream = request.into_inner();
        let Some(first) = stream.message().await? else {
            return Ok(Response::new(futures::stream::empty().boxed()));
        };
        let replica = self.replica(first.group, first.vote)?;
        let previous_crc = first.previous_crc;
        let end = StreamEnd { from, peers: Arc::clone(&self.peers) };
        let requests = requests(first, stream).inspect(move |_| {
            // Moves the guard into the stream, so that it is dropped with it.
            let _ = &end;
        });
        Ok(Response::new(replica.stream_append(previous_crc, requests.boxed())))
    }

    type HeartbeatsStream = BoxStream<'static, Result<v1::HeartbeatsReply, Status>>;

    async fn heartbeats(
        &self,
        request: Request<v1::HeartbeatsRequest>,
    ) -> Result<Response<Self::HeartbeatsStream>, Status> {
        let from = self.check(&request)?;
        self.peers.pulses().hear(from, self.peers.clock().now(), request.metadata());
        let requests = request.into_inner().requests;
        if requests.len() > HEARTBEATS_MAX {
            let message = format!("{} heartbeats in one call, over the limit of {HEARTBEATS_MAX}", requests.len());
            return Err(refuse(Code::BadRequest, message));
        }
        let answers = (0..).zip(requests).map(|(place, request)| {
            let replica = self.replica(request.group, request.vote);
            async move {
                let answer = match replica {
                    Ok(_) if !request.entries.is_empty() => Err(refuse(Code::BadRequest, "a heartbeat has entries")),
                    Ok(replica) => replica.heartbeat(request).await,
                    Err(refused) => Err(refused),
                };
                let refused = |status: Status| Part::Refused(failure_of(&status, true).into());
                let result = Some(answer.map_or_else(refused, Part::Reply));
                v1::HeartbeatAnswer { place, result }
            }
        });
        let answers: FuturesUnordered<_> = answers.collect();
        let mut replies = answers.ready_chunks(HEARTBEATS_MAX).map(|answers| Ok(v1::HeartbeatsReply { answers }));
        // The first answers leave together with the headers, in one write to the socket.
        let first = replies.next().await;
        let mut response = Response::new(futures::stream::iter(first).chain(replies).boxed());
        Pulses::tell(response.metadata_mut());
        self.peers.disks().tell(self.peers.node(), response.metadata_mut());
        self.peers.memory.tell(self.peers.node(), response.metadata_mut());
        Ok(response)
    }

    async fn pulses(&self, request: Request<Streaming<v1::Pulse>>) -> Result<Response<v1::PulsesReply>, Status> {
        let from = self.check(&request)?;
        let (metadata, _, mut pulses) = request.into_parts();
        while pulses.message().await?.is_some() {
            self.peers.pulses().hear(from, self.peers.clock().now(), &metadata);
        }
        Ok(Response::new(v1::PulsesReply {}))
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteReply>, Status> {
        self.answer_candidate(request, false).await
    }

    async fn pre_vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteReply>, Status> {
        self.answer_candidate(request, true).await
    }

    async fn last_entry(&self, request: Request<v1::GroupRef>) -> Result<Response<v1::LastEntryReply>, Status> {
        self.check(&request)?;
        let last = self.replica(Some(request.into_inner()), None)?.last_entry().await;
        Ok(Response::new(v1::LastEntryReply { last: last.as_ref().map(wire::id_out) }))
    }

    async fn confirm(&self, request: Request<v1::ConfirmRequest>) -> Result<Response<v1::ConfirmReply>, Status> {
        let from = self.check(&request)?;
        let is_probe = request.get_ref().leaderships.is_empty();
        if is_probe {
            self.peers.generations.learn(from, request.metadata());
        }
        let held = |asked: v1::Leadership| {
            let replica = self.replica(asked.group, asked.vote).ok()?;
            Some(replica.holds(&wire::vote_in(asked.vote).ok()?))
        };
        let held = request.into_inner().leaderships.into_iter().map(|asked| held(asked).unwrap_or(false));
        let mut response = Response::new(v1::ConfirmReply { held: held.collect() });
        if is_probe {
            self.peers.clocks.tell(&**self.peers.clock(), response.metadata_mut());
            self.peers.generations.tell(from, response.metadata_mut());
        }
        self.peers.disks().tell(self.peers.node(), response.metadata_mut());
        self.peers.memory.tell(self.peers.node(), response.metadata_mut());
        Ok(response)
    }

    async fn read_indexes(
        &self,
        request: Request<v1::ReadIndexesRequest>,
    ) -> Result<Response<v1::ReadIndexesReply>, Status> {
        self.check(&request)?;
        let groups = request.into_inner().groups.into_iter();
        let claimed = groups.map(|group| self.replica(Some(group), None).ok()?.claimed_read_index()).collect();
        Ok(Response::new(v1::ReadIndexesReply { indexes: indexes::confirmed(&self.peers, claimed).await }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderReply>, Status> {
        self.check(&request)?;
        let request = request.into_inner();
        let replica = self.replica(request.group, request.from_leader)?;
        let last = wire::id_in(request.last).map_err(|e| malformed(&e))?;
        let from = wire::vote_in(request.from_leader).map_err(|e| malformed(&e))?;
        let request = TransferLeaderRequest::new(from, request.to_replica, last);
        Ok(Response::new(replica.transfer(request).await?))
    }

    type SnapshotStream = BoxStream<'static, Result<v1::SnapshotReply, Status>>;

    async fn snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotPart>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        self.check(&request)?;
        let mut parts = request.into_inner();
        let Some(v1::snapshot_part::Part::Offer(offer)) = parts.message().await?.and_then(|first| first.part) else {
            return Err(refuse(Code::BadRequest, "a snapshot begins with its offer"));
        };
        let replica = self.replica(offer.group, offer.vote)?;
        Ok(Response::new(replica.snapshot(offer, parts)))
    }
}
