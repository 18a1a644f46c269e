//! Batches heartbeats: those of all groups to the same node within a short time share one call. openraft spreads the
//! heartbeats of its groups over time, and a call for each would cost more than its content.
//!
//! The answer of one group must never wait for that of another group, which may have to sync a vote first. So each
//! answer is passed on as soon as it arrives.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_env::{Instant, deadline};
use meridian_proto::v1;
use meridian_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::network::{RpcError, unreachable};
use crate::peers::Peers;

/// Most heartbeats in one call.
pub(crate) const HEARTBEATS_MAX: usize = 1_024;

/// A heartbeat that waits for its call, and the channel for its answer.
#[derive(Debug)]
struct Heartbeat {
    request: v1::AppendRequest,
    answer: AnswerSender,
}

type AnswerSender = oneshot::Sender<Result<v1::AppendReply, String>>;

/// Waiting heartbeats for each node.
#[derive(Debug)]
pub(crate) struct HeartbeatBatcher {
    delay_max: Duration,
    /// Until then nothing is held back, because an entry waits for an answer.
    urgent_until: Mutex<Option<Instant>>,
    waiting: Mutex<BTreeMap<NodeId, Vec<Heartbeat>>>,
}

impl HeartbeatBatcher {
    /// Makes a batcher that holds a heartbeat back for at most `delay_max`.
    pub(crate) fn new(delay_max: Duration) -> Self {
        Self { delay_max, urgent_until: Mutex::default(), waiting: Mutex::default() }
    }

    /// Sends the heartbeats that come next without delay.
    pub(crate) fn hurry(&self, now: Instant) {
        *self.urgent_until.lock() = Some(now + self.delay_max);
    }

    fn delay(&self, now: Instant) -> Duration {
        let is_urgent = self.urgent_until.lock().is_some_and(|until| now < until);
        if is_urgent { Duration::ZERO } else { self.delay_max }
    }

    /// Adds a heartbeat to the batch for its node. Returns true if it is the first one: the caller must then send the
    /// batch.
    fn push(&self, to: NodeId, heartbeat: Heartbeat) -> bool {
        let mut waiting = self.waiting.lock();
        let heartbeats = waiting.entry(to).or_default();
        heartbeats.push(heartbeat);
        heartbeats.len() == 1
    }

    fn take(&self, to: NodeId) -> Vec<Heartbeat> {
        self.waiting.lock().remove(&to).unwrap_or_default()
    }
}

/// Sends one group's heartbeat to `to`, together with those of other groups. Returns its answer.
pub(crate) async fn send(
    peers: &Arc<Peers>,
    to: NodeId,
    request: v1::AppendRequest,
) -> Result<v1::AppendReply, RpcError> {
    let (answer, answered) = oneshot::channel();
    if peers.batcher().push(to, Heartbeat { request, answer }) {
        let (env, peers) = (&peers.env, Arc::clone(peers));
        env.spawn(async move {
            peers.clock().sleep(peers.batcher().delay(peers.clock().now())).await;
            // Heartbeats whose callers have stopped waiting are not sent.
            let waiting = peers.batcher().take(to).into_iter();
            let mut heartbeats = waiting.filter(|heartbeat| !heartbeat.answer.is_closed()).peekable();
            let calls = std::iter::from_fn(|| {
                heartbeats.peek().is_some().then(|| heartbeats.by_ref().take(HEARTBEATS_MAX).collect())
            });
            join_all(calls.map(|heartbeats| send_batch(&peers, to, heartbeats))).await;
        });
    }
    let why = match answered.await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(why)) => why,
        Err(_) => "no answer came".into(),
    };
    Err(unreachable(&format!("{to}: {why}")))
}

/// Sends heartbeats in one call, and passes the answers on.
async fn send_batch(peers: &Peers, to: NodeId, heartbeats: Vec<Heartbeat>) {
    let (requests, answers): (Vec<_>, Vec<_>) =
        heartbeats.into_iter().map(|heartbeat| (heartbeat.request, Some(heartbeat.answer))).unzip();
    let mut answers: Vec<Option<AnswerSender>> = answers;
    let exchange = async {
        let mut replies = peers.heartbeats(to, requests).await?;
        while let Some(reply) = replies.message().await.map_err(|status| unreachable(&status.to_string()))? {
            pass_on(reply, &mut answers);
        }
        Ok::<(), RpcError>(())
    };
    let timeout = peers.timeout(to);
    let ended = deadline(&**peers.clock(), peers.clock().now() + timeout, exchange).await;
    let why = match ended {
        Ok(Ok(())) => "it does not say of each heartbeat what became of it".to_owned(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} ms", timeout.as_millis()),
    };
    answers.into_iter().flatten().for_each(|answer| drop(answer.send(Err(why.clone()))));
}

/// Passes answers on to the callers that wait for them. Ignores an answer for which no caller waits.
fn pass_on(reply: v1::HeartbeatsReply, answers: &mut [Option<AnswerSender>]) {
    use v1::heartbeat_answer::Result as Part;
    for v1::HeartbeatAnswer { place, result } in reply.answers {
        let waits = answers.get_mut(place as usize).and_then(Option::take);
        let Some(answer) = waits else { continue };
        // The caller may have stopped waiting.
        let _ = answer.send(match result {
            Some(Part::Reply(reply)) => Ok(reply),
            Some(Part::Refused(error)) => Err(error.text),
            None => Err("its answer is empty".into()),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_waits_for_its_own_answer_and_takes_it_once() {
        use v1::heartbeat_answer::Result as Part;
        let (mut answers, mut waits): (Vec<_>, Vec<_>) = (0..3)
            .map(|_| {
                let (answer, waits) = oneshot::channel();
                (Some(answer), waits)
            })
            .unzip();
        let reply = v1::AppendReply { result: Some(v1::append_reply::Result::Conflict(v1::LogId::default())) };
        let refused = v1::Error { text: "not here".into(), ..v1::Error::default() };
        let answer = |place, result| v1::HeartbeatAnswer { place, result };
        let given = vec![
            answer(2, Some(Part::Refused(refused))),
            answer(0, Some(Part::Reply(reply))),
            answer(0, None),
            answer(3, Some(Part::Reply(reply))),
            answer(u32::MAX, None),
        ];
        pass_on(v1::HeartbeatsReply { answers: given }, &mut answers);
        assert_eq!(waits[0].try_recv(), Ok(Ok(reply)));
        assert!(waits[1].try_recv().is_err() && answers[1].is_some(), "it still waits");
        assert_eq!(waits[2].try_recv(), Ok(Err("not here".into())));
    }

    #[test]
    fn only_the_first_of_a_node_begins_to_gather() {
        let batcher = HeartbeatBatcher::new(Duration::ZERO);
        let heartbeat = || Heartbeat { request: v1::AppendRequest::default(), answer: oneshot::channel().0 };
        let first = [1, 2, 1, 2, 1].map(|node| batcher.push(NodeId(node), heartbeat()));
        assert_eq!(first, [true, true, false, false, false]);
        assert_eq!((batcher.take(NodeId(1)).len(), batcher.take(NodeId(1)).len()), (3, 0));
        assert!(batcher.push(NodeId(1), heartbeat()), "what was taken does not wait any more");
    }
}
