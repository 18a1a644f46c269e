//! Proposals to shards. Each connection to a node has one long stream, which many small batches share. Frames choose
//! theirs by their shard, but all that combine small writes take the same one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use meridian_env::Context;
use meridian_frame::Frame;
use meridian_proto::v1;
use meridian_proto::v1::shard_reply::Outcome;
use meridian_types::{Code, DatabaseId, Failure, Kind, NodeId, RequestId, SeriesNumber, ShardId, Witness};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use crate::cluster::map::Map;
use crate::cluster::scan::shard_ref;
use crate::cluster::seal::{NewestTime, sealed_as_answer};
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

/// The way in which a router has prepared a frame.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct FrameRouting {
    /// Version of the map by which it was checked and routed.
    pub map_version: u64,
    /// True if it may have the rows of several requests.
    pub is_shared: bool,
    /// True if its series have passed the limits of their database already.
    pub is_admitted: bool,
}

impl Proposal {
    fn newest_time(&self) -> Result<NewestTime, Failure> {
        let frame =
            Frame::check_shared(self.frame.clone()).map_err(|error| Failure::new(error.code(), error.to_string()))?;
        Ok(NewestTime { shard: self.shard, database: self.database, time: frame.newest_time() })
    }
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
        let routing = FrameRouting { map_version: self.map().version, ..FrameRouting::default() };
        self.propose_routed(context, proposal, routing).await
    }

    /// Like [`Cluster::propose`], for a frame that was checked and routed by some version of the map. After
    /// [`Code::StaleCatalogue`], no attempt has stored the frame or ever will, so its rows may be routed again.
    ///
    /// A frame that `is_shared` by several requests waits at a seal only if an attempt may still be stored. Otherwise
    /// they go on alone at once, since some may have no rows beyond the border.
    #[doc(hidden)]
    pub async fn propose_routed(
        &self,
        context: &Context,
        proposal: Proposal,
        routing: FrameRouting,
    ) -> Result<Written, Failure> {
        let (unanswered, connections) = (AtomicU32::new(0), self.inner.channels.connections);
        // With more threads, shared frames come from one of their own, which must also serve their connection.
        let is_apart = routing.is_shared && self.inner.env.work.threads() > 2;
        let connection = if is_apart { connections.get() } else { connections.index_of(proposal.shard.0) };
        let sealed = match self.propose_to_leader(context, &proposal, (routing, connection), &unanswered).await {
            Err(failure) if failure.code == Code::Sealed => failure,
            other => return other,
        };
        if routing.is_shared && unanswered.load(Ordering::Relaxed) == 0 {
            return Err(sealed);
        }
        // A seal may move or be lifted, and then let in an attempt that is still on its way. So the frame keeps its id
        // and its bytes until the border is published.
        let repeated = Box::pin(async {
            self.wait_at_seal(context, proposal.newest_time()?, sealed).await?;
            self.propose_to_leader(context, &proposal, (routing, connection), &unanswered).await
        });
        repeated.await.map_err(|failure| match unanswered.load(Ordering::Relaxed) {
            0 => failure,
            _ => after_unanswered_attempt(failure),
        })
    }

    /// Proposes a frame, and counts the attempts whose outcome stays unknown. `route` ends with
    /// the index of the connection.
    async fn propose_to_leader(
        &self,
        context: &Context,
        proposal: &Proposal,
        route: (FrameRouting, usize),
        unanswered: &AtomicU32,
    ) -> Result<Written, Failure> {
        let call = |node, address| {
            async move {
                unanswered.fetch_add(1, Ordering::Relaxed);
                let tried = self.propose_to(context, proposal, route, node, address).await;
                if !tried.as_ref().is_err_and(|tried| tried.failure.kind() == Kind::Unknown) {
                    unanswered.fetch_sub(1, Ordering::Relaxed);
                }
                sealed_as_answer(tried)
            }
            .boxed()
        };
        self.on_leader(context, proposal.shard.into(), AttemptLimit::Repeatable, call).await?
    }

    async fn propose_to(
        &self,
        context: &Context,
        proposal: &Proposal,
        (routing, connection): (FrameRouting, usize),
        node: NodeId,
        address: Arc<str>,
    ) -> Result<Written, FailedAttempt> {
        let map = self.map();
        let frame = v1::ShardFrame {
            call: 0,
            shard: proposal.shard.0,
            incarnation: incarnation_of(&map, proposal.shard)?,
            map_version: routing.map_version,
            database: proposal.database.0,
            request: Some(proposal.request.into()),
            pending_from: proposal.pending_from,
            frame: proposal.frame.clone(),
            deadline_ms: self.ms_left(context),
            traceparent: context.traceparent().to_owned(),
            cluster_version: map.cluster_version.number(),
            knows_seals: true,
            is_admitted: routing.is_admitted,
        };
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

/// Returns the incarnation of the shard that a change is for.
pub(crate) fn incarnation_of(map: &Map, shard: ShardId) -> Result<u32, FailedAttempt> {
    shard_ref(map, shard).map(|known| known.incarnation).map_err(|failure| FailedAttempt { failure, leader: None })
}

/// Makes the outcome unknown, unless the refusal also holds for an earlier attempt that may still be applied.
fn after_unanswered_attempt(failure: Failure) -> Failure {
    match (failure.code, failure.kind()) {
        (Code::StaleCatalogue | Code::SendKeys, _) => failure,
        (Code::SeriesLimit, _) | (_, Kind::Retry | Kind::Overloaded) => {
            Failure::new(Code::Unknown, format!("an attempt got no answer; sent again: {failure}"))
        }
        _ => failure,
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
        cluster.inner.env.spawn(async move {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_published_border_settles_an_attempt_without_an_answer() {
        for (last, reported) in [
            (Code::Sealed, Code::Unknown),
            (Code::NoLeader, Code::Unknown),
            (Code::SeriesLimit, Code::Unknown),
            (Code::StaleCatalogue, Code::StaleCatalogue),
            (Code::TypeConflict, Code::TypeConflict),
        ] {
            assert_eq!(after_unanswered_attempt(Failure::new(last, "why")).code, reported);
        }
    }
}
