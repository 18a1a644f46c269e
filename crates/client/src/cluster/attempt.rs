//! One attempt of a call to one node. Tells a node that is slow from one that has fallen silent, and never repeats.

use std::time::Duration;

use futures::future::BoxFuture;
use meridian_env::{Context, Elapsed, Instant, deadline};
use meridian_types::{Code, Failure, NodeId};

use super::{AttemptLimit, Cluster, FailedAttempt, Liveness, ROUND_TRIPS};

/// Longest wait for one attempt of a call that may be repeated. A slow disk takes less. It is shorter than a caller
/// would wait for a node that is cut off and does not know it.
const TRY_MAX: Duration = Duration::from_secs(3);
/// Longest wait for a node within the region that answers no call at all. A node that has lost its power or its network
/// sends no message, and another one may lead by then. A node that answers other calls is only slow, and must not get
/// the same work once more.
const SILENCE_MAX: Duration = Duration::from_millis(400);
/// Same for a node that has reported that it is at work. On a busy machine, the next report may be late.
const WORK_SILENCE_MAX: Duration = Duration::from_secs(1);
/// Time for which redirects to a node that did not answer are ignored. Followers name a dead leader until they have
/// elected another one.
const DOUBT_MIN: Duration = Duration::from_millis(100);
const DOUBT_MAX: Duration = Duration::from_secs(1);
impl Cluster {
    /// Makes one attempt of a call to a node.
    pub(crate) async fn try_on<T>(
        &self,
        context: &Context,
        node: NodeId,
        patience: AttemptLimit,
        call: BoxFuture<'_, Result<T, FailedAttempt>>,
    ) -> Result<T, FailedAttempt> {
        let now = self.inner.env.clock.now();
        let is_short = matches!(patience, AttemptLimit::Repeatable | AttemptLimit::ShortRead);
        let end = if is_short { context.deadline.min(now + TRY_MAX) } else { context.deadline };
        let mut tried = match self.patiently(node, patience, end, call).await {
            Ok(tried) => tried,
            Err(_) => {
                let ended = self.inner.env.clock.now();
                let is_over = ended >= context.deadline;
                // If the caller gave the node less time than that, its silence proves nothing.
                let was_awaited = ended >= now + self.silence_max(node);
                if was_awaited && (patience != AttemptLimit::WhileAtWork || !self.is_alive(node, now)) {
                    self.note_silence(node, now);
                }
                return Err(FailedAttempt { failure: late(node, patience, is_over), leader: None });
            }
        };
        match &mut tried {
            Err(tried) if tried.failure.code == Code::Unreachable => {
                tried.failure.message = format!("{node} cannot be reached: {}", tried.failure.message);
                self.note_silence(node, now);
            }
            answer => {
                let answered = self.inner.env.clock.now();
                self.inner.note_answer(node);
                self.inner.heard.lock().insert(node, answered);
                // A leader that is cut off from its peers refuses new calls, and never answers those that it has taken.
                if !matches!(answer, Err(tried) if matches!(tried.failure.code, Code::Moved | Code::NoLeader)) {
                    self.inner.served.lock().insert(node, answered);
                }
            }
        }
        tried
    }

    /// Waits for a call until `end`. If the call may be repeated, stops as soon as the node has served no call for
    /// too long.
    async fn patiently<T>(
        &self,
        node: NodeId,
        patience: AttemptLimit,
        end: Instant,
        mut call: BoxFuture<'_, T>,
    ) -> Result<T, Elapsed> {
        let clock = &*self.inner.env.clock;
        let mut since = clock.now();
        loop {
            let is_reachable = patience == AttemptLimit::WhileReachable && self.inner.liveness(node) != Liveness::Down;
            let step = match patience {
                AttemptLimit::UntilDeadline => end,
                _ if is_reachable => end.min(since + SILENCE_MAX),
                _ => end.min(since + self.silence_max(node)),
            };
            let elapsed = match deadline(clock, step, &mut call).await {
                Err(elapsed) if step < end => elapsed,
                ended => return ended,
            };
            if is_reachable {
                self.inner.awaited.lock().insert(node);
            }
            let is_busy = self.is_at_work(node) || is_reachable && self.inner.liveness(node) != Liveness::Down;
            // The silence counts from the last answer. Counted from here, a failover would wait for it twice.
            since = match self.last_service(node) {
                _ if is_busy => clock.now(),
                Some(answered) if answered > since => answered,
                _ => return Err(elapsed),
            };
        }
    }

    fn silence_max(&self, node: NodeId) -> Duration {
        SILENCE_MAX + ROUND_TRIPS * self.inner.distances.to(node).unwrap_or_default()
    }

    /// True if a node has served any call since then, or is at work.
    fn is_alive(&self, node: NodeId, since: Instant) -> bool {
        self.last_service(node).is_some_and(|answered| answered >= since) || self.is_at_work(node)
    }

    fn last_service(&self, node: NodeId) -> Option<Instant> {
        self.inner.served.lock().get(&node).copied()
    }

    fn is_at_work(&self, node: NodeId) -> bool {
        let now = self.inner.env.clock.now();
        self.inner.at_work.lock().get(&node).is_some_and(|until| *until > now)
    }

    /// Records that a node has shown that it is at work.
    pub(crate) fn note_work(&self, node: NodeId) {
        let until = self.inner.env.clock.now() + WORK_SILENCE_MAX;
        self.inner.at_work.lock().insert(node, until);
    }

    /// Marks a node as silent that was asked at `asked` and has not answered. Redirects to it are ignored for as long
    /// as the call has waited.
    pub(super) fn note_silence(&self, node: NodeId, asked: Instant) {
        let now = self.inner.env.clock.now();
        let doubt = now.saturating_duration_since(asked).clamp(DOUBT_MIN, DOUBT_MAX);
        self.inner.silent.lock().insert(node, (now + doubt, doubt == DOUBT_MIN));
    }
}

/// Makes the failure for a call that was not answered in time.
fn late(node: NodeId, patience: AttemptLimit, is_over: bool) -> Failure {
    match (patience, is_over) {
        (AttemptLimit::WhileAtWork, true) => Failure::new(
            Code::Unreachable,
            format!(
                "the query took longer than its timeout, and {node} was still running it: query less data, or raise \
                 the timeout"
            ),
        ),
        (AttemptLimit::WhileAtWork, false) => Failure::new(Code::Unreachable, format!("{node} stopped responding")),
        (AttemptLimit::ShortRead | AttemptLimit::WhileReachable, _) => {
            Failure::new(Code::Unreachable, format!("{node} did not answer in time"))
        }
        _ => Failure::new(Code::Unknown, format!("{node} did not answer in time")),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use meridian_env::{Rng, sim::SimHost};

    use super::*;
    use crate::cluster::Inner;

    /// Returns the time for which a call is waited for, while another one gets this answer after 50 ms.
    async fn wait_beside(answer: Result<(), Code>) -> Duration {
        let env = SimHost::new("client", &Rng::from_seed(1)).env();
        let cluster = Cluster::new(Inner::new(&env));
        let start = env.clock.now();
        let context = Context::own(start + Duration::from_secs(30));
        let answer = answer.map_err(|code| FailedAttempt { failure: Failure::new(code, "as told"), leader: None });
        let attempt = |call| cluster.try_on(&context, NodeId(1), AttemptLimit::Repeatable, call);
        let (unanswered, _) = tokio::join!(
            attempt(std::future::pending().boxed()),
            attempt(env.clock.sleep(Duration::from_millis(50)).map(|()| answer).boxed())
        );
        assert!(unanswered.is_err());
        env.clock.now() - start
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_last_call_that_was_served() {
        assert_eq!(wait_beside(Ok(())).await, SILENCE_MAX + Duration::from_millis(50));
        assert_eq!(wait_beside(Err(Code::NoLeader)).await, SILENCE_MAX);
    }
}
