//! Proposes frames to their shards. All shards work in parallel, but each gets its frames one after another. So of two
//! values for the same point, that of the later row is kept, whatever the network does.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::join_all;
use meridian_client::{Proposal, Written};
use meridian_env::Context;
use meridian_types::{Code, Failure, RequestId, ShardId};

use super::encoded_frame::{EncodedFrame, time_to_reserve};
use super::prepare::Frames;
use super::target::Route;
use super::verdict::ShardOutcome;
use super::{RequestIds, WritePath, with_own_id};

impl WritePath {
    /// Stores all frames.
    pub(super) async fn propose(
        &self,
        context: &Context,
        route: Route,
        frames: Frames,
        ids: RequestIds,
    ) -> Vec<ShardOutcome> {
        let shards = frames.into_iter().map(|(shard, frames)| self.propose_shard(context, route, shard, frames, ids));
        join_all(shards).await
    }

    /// Stores the frames of one shard. Stops at the first one that fails, because later frames would overtake its
    /// retry. A seal refuses all of them or none: routed again, the rows would be cut into other frames.
    pub(super) async fn propose_shard(
        &self,
        context: &Context,
        route: Route,
        shard: ShardId,
        frames: Vec<EncodedFrame>,
        ids: RequestIds,
    ) -> ShardOutcome {
        let Route { database, routing } = route;
        let mut outcome = ShardOutcome::new(shard);
        let mut unreserved = time_to_reserve(&frames);
        let (mut frames, mut number) = (VecDeque::from(frames), 0);
        while let Some(frame) = frames.pop_front() {
            if let Some(time) = unreserved.take()
                && let Err(failure) = Box::pin(self.cluster.reserve_time(context, shard, database, time)).await
            {
                outcome.failure = Some(failure);
                break;
            }
            let proposal =
                |request, pending_from| Proposal { shard, database, request, pending_from, frame: frame.bytes.clone() };
            let propose =
                |request, pending_from| self.cluster.propose_routed(context, proposal(request, pending_from), routing);
            let written = match ids {
                RequestIds::Router => with_own_id(&self.sessions, propose).await,
                RequestIds::IdempotencyKey(session) => {
                    // All frames of a key stay pending, because no client says which retry was the last.
                    propose(RequestId { session, seq: number }, 0).await
                }
                RequestIds::Client { request, pending_from } => {
                    propose(RequestId { seq: request.seq.saturating_add(number), ..request }, pending_from).await
                }
            };
            number += 1;
            match written {
                Ok(Written { witness, points, series }) => {
                    frame.learn(shard, &series);
                    outcome.witness = Some(witness);
                    outcome.points += points;
                    outcome.series = series;
                }
                Err(failure) if failure.code == Code::SeriesLimit && ids == RequestIds::Router => {
                    frames.push_front(frame);
                    let refused =
                        Box::pin(self.refused_series(context, (shard, database), frames.into(), &failure)).await;
                    outcome.failure = Some(refused.as_ref().err().cloned().unwrap_or(failure));
                    outcome.refused_series = refused.ok().map(Arc::new);
                    break;
                }
                // Clients know this as E0005. Between router and node, that code means a session from the future.
                Err(failure) if failure.code == Code::BeforeCutoff => {
                    outcome.failure = Some(Failure { code: Code::TimeOutOfRange, ..failure });
                    break;
                }
                Err(failure) => match (failure.code == Code::SendKeys).then(|| frame.by_keys(shard)).flatten() {
                    // The shard has certainly stored nothing of this frame, so its rows are sent again by key.
                    Some(parts) => {
                        tracing::debug!(%shard, "a frame is sent again by key");
                        unreserved = time_to_reserve(&parts);
                        parts.into_iter().rev().for_each(|part| frames.push_front(part));
                    }
                    None => {
                        outcome.failure = Some(failure);
                        break;
                    }
                },
            }
        }
        outcome
    }
}
