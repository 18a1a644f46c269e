//! Sends several batches at a time, each under a request id of its own. Decides when to go on, when to stop and what to
//! wait for; knows neither files nor sockets. Reports every request that may or may not have been stored. An earlier
//! line never replaces a later one.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meridian_client::Session;
use meridian_env::{Env, Instant};
use meridian_proto::v1;
use meridian_types::{Code, Failure};
use tokio::sync::mpsc;

use crate::failure::CliError;
use crate::write::batch::Batch;
use crate::write::ledger::{BatchOutcome, End, Ledger, Part};
use crate::write::schedule::{Schedule, Waiting};

/// Shared by all requests of a run. `send` sends a request until its outcome is certain or it is too late.
pub(super) struct Flow<'a, S> {
    /// Access to the clock and the rest of the system.
    pub(super) env: &'a Env,
    /// Source of the request ids.
    pub(super) session: &'a Session,
    /// Destination of the batches that name none.
    pub(super) database: String,
    /// Requests under way at a time.
    pub(super) parallel: usize,
    /// Sends one request to the cluster.
    pub(super) send: S,
}

/// Output of a run while it goes on.
pub(crate) trait WriteReporter {
    /// Reports an answered batch.
    fn settled(&mut self, settled: &BatchOutcome);
    /// Shows the progress if it is time to. Returns when to call this again, if ever.
    fn look(&mut self, now: Instant, ledger: &Ledger) -> Option<Instant>;
    /// Reports that ctrl-C was pressed, and that so many requests are still waited for.
    fn stopping(&mut self, under_way: usize);
}

/// Reports nothing.
impl WriteReporter for () {
    fn settled(&mut self, _settled: &BatchOutcome) {}

    fn look(&mut self, _now: Instant, _ledger: &Ledger) -> Option<Instant> {
        None
    }

    fn stopping(&mut self, _under_way: usize) {}
}

/// Reason why a run ended before its input did.
#[derive(Debug)]
pub(crate) enum Stop {
    /// Ctrl-C.
    Interrupted,
    /// A request failed for good.
    Failed(Failure),
    /// The input cannot be read on.
    Unreadable(CliError),
}

impl<S: AsyncFn(&v1::WriteRequest) -> Result<v1::FrameReply, Failure>> Flow<'_, S> {
    /// Sends all batches. After a failure or ctrl-C it sends nothing new, and waits for the requests under way. After a
    /// second ctrl-C it stops waiting, too.
    pub(super) async fn run(
        &self,
        mut input: mpsc::Receiver<Result<Batch, CliError>>,
        interrupts: &mut mpsc::Receiver<()>,
        face: &mut impl WriteReporter,
    ) -> (Ledger, Option<Stop>) {
        let mut ledger = Ledger::default();
        let mut under_way = FuturesUnordered::new();
        let (mut schedule, mut waiting) = (Schedule::default(), None);
        let (mut is_end, mut stop) = (false, None);
        loop {
            if let Some(Waiting { batch, number, .. }) =
                waiting.take_if(|next| stop.is_none() && schedule.may_leave(next))
            {
                ledger.begin(&batch);
                schedule.sent(number);
                under_way.push(async move { (number, self.deliver(batch).await) });
            }
            let look_at = face.look(self.env.clock.now(), &ledger);
            let wants_more = !is_end && stop.is_none() && waiting.is_none() && under_way.len() < self.parallel;
            if !wants_more && under_way.is_empty() {
                break;
            }
            tokio::select! {
                biased;
                Some(()) = interrupts.recv() => {
                    if matches!(stop, Some(Stop::Interrupted)) {
                        break;
                    }
                    face.stopping(under_way.len());
                    stop = Some(Stop::Interrupted);
                }
                Some((number, parts)) = under_way.next(), if !under_way.is_empty() => {
                    schedule.settled(number);
                    let settled = ledger.settle(parts);
                    face.settled(&settled);
                    if let Some(failure) = settled.failure {
                        stop.get_or_insert(Stop::Failed(failure));
                    }
                }
                next = input.recv(), if wants_more => match next {
                    Some(Ok(batch)) => waiting = Some(schedule.take(batch, self.env.clock.wall())),
                    Some(Err(error)) => stop = Some(Stop::Unreadable(error)),
                    None => is_end = true,
                },
                () = self.sleep_until(look_at) => {}
            }
        }
        ledger.abandon();
        (ledger, stop)
    }

    async fn sleep_until(&self, at: Option<Instant>) {
        match at {
            Some(at) => self.env.clock.sleep_until(at).await,
            None => std::future::pending().await,
        }
    }

    /// Stores a batch. If it is refused as too large, nothing of it is stored, and it is sent in halves. The halves go
    /// one after the other, so that later lines win. After a part that failed, the rest is not sent.
    async fn deliver(&self, batch: Batch) -> Vec<Part> {
        let (mut todo, mut done) = (vec![batch], Vec::new());
        let mut has_failed = false;
        while let Some(mut batch) = todo.pop() {
            if has_failed {
                done.push(Part { batch, end: End::NotSent });
                continue;
            }
            match self.send_once(&mut batch).await {
                Ok(reply) => done.push(Part { batch, end: End::Answered(reply) }),
                Err(failure) if failure.code == Code::OverLimit && batch.rows.len() > 1 => {
                    let (first, second) = batch.halves();
                    todo.extend([second, first]);
                }
                Err(failure) if failure.code == Code::OverLimit => {
                    let rejection =
                        v1::Rejection { code: failure.code as u32, text: failure.message, ..<_>::default() };
                    let reply = v1::FrameReply { rejected: vec![rejection], rejected_total: 1, ..<_>::default() };
                    done.push(Part { batch, end: End::Answered(reply) });
                }
                Err(failure) => {
                    has_failed = true;
                    done.push(Part { batch, end: End::Failed(failure) });
                }
            }
        }
        done
    }

    /// Sends one request with an id of its own, until its outcome is known or it is too late.
    async fn send_once(&self, batch: &mut Batch) -> Result<v1::FrameReply, Failure> {
        if batch.rows.is_empty() {
            return Ok(v1::FrameReply::default());
        }
        let pending = self.session.request();
        let request = v1::WriteRequest {
            database: batch.database.as_deref().unwrap_or(&self.database).to_owned(),
            request: Some(pending.id.into()),
            pending_from: pending.pending_from(),
            rows: std::mem::take(&mut batch.rows),
            ..Default::default()
        };
        let outcome = (self.send)(&request).await;
        batch.rows = request.rows;
        outcome
    }
}

#[cfg(test)]
mod tests;
