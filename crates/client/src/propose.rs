//! Proposals to shards. Each connection to a node has one long stream, which many small batches share. The frames of a
//! shard always take the same one, so they arrive in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_proto::v1::shard_reply::Outcome;
use meridian_types::{Code, DatabaseId, Failure, NodeId, RequestId, SeriesNumber, ShardId, Witness};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};

/// Frames that may wait for the stream to a node. The callers of further ones wait.
const PIPE_FRAMES_MAX: usize = 64;

/// A frame for one shard.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// Shard that the frame is for.
    pub shard: ShardId,
    /// Database to which it writes.
    pub database: DatabaseId,
    /// Id of the request.
    pub request: RequestId,
    /// Lowest seq of the session that is still pending.
    pub pending_from: u64,
    /// The encoded frame.
    pub frame: Bytes,
}

/// Result of a frame that is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Written {
    /// Position of the write in the shard's log.
    pub witness: Witness,
    /// Number of field values.
    pub points: u64,
    /// Numbers of the series that the frame names by key, in its order. Empty if an earlier attempt stored the frame.
    pub series: Vec<SeriesNumber>,
}

impl Cluster {
    /// Stores a frame in its shard, at most once, whatever breaks on the way. Returns by the context's deadline.
    pub async fn propose(&self, context: &Context, proposal: Proposal) -> Result<Written, Failure> {
        self.propose_routed(context, proposal, self.map().version).await
    }

    /// Like [`Cluster::propose`], for a frame that was checked and routed by this version of the map.
    #[doc(hidden)]
    pub async fn propose_routed(
        &self,
        context: &Context,
        proposal: Proposal,
        map_version: u64,
    ) -> Result<Written, Failure> {
        let group = proposal.shard.into();
        let proposal = &proposal;
        let call = |node, address| self.propose_to(context, proposal, map_version, node, address).boxed();
        self.on_leader(context, group, AttemptLimit::Repeatable, call).await
    }

    async fn propose_to(
        &self,
        context: &Context,
        proposal: &Proposal,
        map_version: u64,
        node: NodeId,
        address: Arc<str>,
    ) -> Result<Written, FailedAttempt> {
        let map = self.map();
        let no_shard = || Failure::new(Code::NotReady, format!("{} is not known here yet", proposal.shard));
        let shard =
            map.shards.get(&proposal.shard).ok_or_else(|| FailedAttempt { failure: no_shard(), leader: None })?;
        let left = context.deadline.saturating_duration_since(self.inner.env.clock.now());
        let frame = v1::ShardFrame {
            call: 0,
            shard: proposal.shard.0,
            incarnation: shard.incarnation.0,
            map_version,
            database: proposal.database.0,
            request: Some(proposal.request.into()),
            pending_from: proposal.pending_from,
            frame: proposal.frame.clone(),
            deadline_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX),
            traceparent: context.traceparent().to_owned(),
            cluster_version: map.cluster_version.number(),
        };
        let connection = self.inner.channels.connections.index_of(proposal.shard.0);
        let pipe = self.inner.pipes.to(self, node, connection, &address);
        match pipe.call(frame).await? {
            Outcome::Written(written) => {
                let missing = || Failure::new(Code::Internal, "a shard's reply has no witness");
                let witness = written.witness.ok_or_else(|| FailedAttempt { failure: missing(), leader: None })?;
                let series = written.series.into_iter().map(SeriesNumber).collect();
                Ok(Written { witness: witness.into(), points: written.points, series })
            }
            Outcome::Error(error) => {
                let leader = error.leader.map(NodeId);
                Err(FailedAttempt { failure: error.into(), leader })
            }
        }
    }
}

/// Open streams, by node and index of the connection.
#[derive(Debug, Default)]
pub(crate) struct Pipes(Mutex<BTreeMap<(NodeId, usize), Pipe>>);

#[derive(Clone, Debug)]
struct Pipe {
    frames: mpsc::Sender<v1::ShardFrame>,
    state: Arc<State>,
}

type Answer = oneshot::Sender<Result<Outcome, Failure>>;

#[derive(Debug)]
struct State {
    address: Arc<str>,
    next: AtomicU64,
    /// `None` once the stream has ended.
    waiting: Mutex<Option<BTreeMap<u64, Answer>>>,
}

impl Pipes {
    fn to(&self, cluster: &Cluster, node: NodeId, connection: usize, address: &Arc<str>) -> Pipe {
        let mut pipes = self.0.lock();
        if let Some(pipe) = pipes.get(&(node, connection))
            && pipe.state.address == *address
            && pipe.state.waiting.lock().is_some()
        {
            return pipe.clone();
        }
        let (frames, receiver) = mpsc::channel(PIPE_FRAMES_MAX);
        let state = Arc::new(State {
            address: Arc::clone(address),
            next: AtomicU64::new(0),
            waiting: Mutex::new(Some(BTreeMap::new())),
        });
        let pipe = Pipe { frames, state: Arc::clone(&state) };
        pipes.insert((node, connection), pipe.clone());
        let mut client = cluster.inner.channels.proposals(address, connection);
        tokio::spawn(async move {
            // tonic sends frames along with the call's headers. So even if the call fails, a frame that was taken from
            // the channel may have arrived.
            let sent = Arc::new(AtomicBool::new(false));
            let taken = Arc::clone(&sent);
            let frames = ReceiverStream::new(receiver).inspect(move |_| taken.store(true, Ordering::Relaxed));
            let status = match client.propose(frames).await {
                Err(status) => status,
                Ok(replies) => drain(replies.into_inner(), &state).await,
            };
            let failure = match sent.load(Ordering::Relaxed) {
                true => Failure::new(Code::Unknown, format!("the connection to {node} ended: {}", status.message())),
                false => FailedAttempt::status(&status, false).failure,
            };
            let waiting = state.waiting.lock().take().unwrap_or_default();
            for (_, waiter) in waiting {
                drop(waiter.send(Err(failure.clone())));
            }
        });
        pipe
    }
}

/// Passes replies to their callers until the stream ends. Returns the reason why it did.
async fn drain(mut replies: tonic::Streaming<v1::ShardReply>, state: &State) -> tonic::Status {
    while let Some(reply) = replies.next().await {
        match reply {
            Err(status) => return status,
            Ok(v1::ShardReply { call, outcome }) => {
                let waiter = state.waiting.lock().as_mut().and_then(|w| w.remove(&call));
                let outcome = outcome.ok_or_else(|| Failure::new(Code::Unknown, "a shard's reply has no outcome"));
                if let Some(waiter) = waiter {
                    drop(waiter.send(outcome));
                }
            }
        }
    }
    tonic::Status::unavailable("the node ended the stream")
}

impl Pipe {
    async fn call(&self, mut frame: v1::ShardFrame) -> Result<Outcome, FailedAttempt> {
        let gone =
            || FailedAttempt { failure: Failure::new(Code::Unreachable, "the connection ended before"), leader: None };
        let (sender, receiver) = oneshot::channel();
        frame.call = self.state.next.fetch_add(1, Ordering::Relaxed);
        let entry = CallGuard { call: frame.call, state: &self.state };
        self.state.waiting.lock().as_mut().ok_or_else(gone)?.insert(frame.call, sender);
        self.frames.send(frame).await.map_err(|_| gone())?;
        let outcome = receiver.await.unwrap_or_else(|_| Err(Failure::new(Code::Unknown, "the connection ended")));
        drop(entry);
        outcome.map_err(|failure| FailedAttempt { failure, leader: None })
    }
}

/// Removes a call from the list if its caller goes away.
struct CallGuard<'a> {
    call: u64,
    state: &'a State,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        if let Some(waiting) = self.state.waiting.lock().as_mut() {
            waiting.remove(&self.call);
        }
    }
}
