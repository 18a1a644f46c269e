//! Combines small writes without a request id into one frame for each shard, because a frame costs far more than a few
//! rows. Writes that arrive while others are on their way wait for them, and briefly for the next writes of
//! those clients. A client that writes alone never waits.
//!
//! Each write keeps its own outcome. It waits only for the shards of its own rows, and is never refused for the rows of
//! another.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all};
use meridian_env::{Context, Instant, Trace, deadline};
use meridian_types::{Access, Code, Kind, ShardId};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use super::company::Company;
use super::prepare::{Prepared, Rules, prepare_together};
use super::verdict::ShardOutcome;
use super::{FailedWrite, RequestIds, Route, Source, WriteAttempts, WritePath, WriteRequest, WriteSummary};
use crate::auth::RequestContext;
use crate::lookup::database_in;
use crate::panics::PanicCatcher;

/// Larger writes have frames of their own, and wait for no other.
pub(super) const SMALL_BYTES_MAX: usize = 64 << 10;
/// Writes that wait together leave at once when they have this size.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A disk syncs in the longer time, but a far majority does not answer. Timers have no finer steps than the shorter.
const LINE_WAITS: CombinerWaits =
    CombinerWaits { total: Duration::from_millis(5), for_company: Duration::from_millis(1) };
/// Senders of samples queue them for seconds, and no program waits for their answers.
const SAMPLE_WAITS: CombinerWaits =
    CombinerWaits { total: Duration::from_millis(50), for_company: Duration::from_millis(10) };

/// The longest times for which a write is held.
#[derive(Debug)]
struct CombinerWaits {
    /// Counts from the departure of the writes before.
    total: Duration,
    /// The part of it in which clients that were just answered may join.
    for_company: Duration,
}

/// The queues of a router's small writes. Samples have their own, so that lines never wait as long as they may.
#[derive(Debug)]
pub(crate) struct Combiners {
    lines: Arc<Combiner>,
    samples: Arc<Combiner>,
    panics: PanicCatcher,
}

/// Small writes of one kind that have not left yet.
#[derive(Debug)]
struct Combiner {
    waits: CombinerWaits,
    /// Writes that wait for those before them. `None` while none is on its way.
    waiting: Mutex<Option<WriteBatches>>,
    arrived: Notify,
    company: Mutex<Company>,
}

/// Writes by their database and the version of their map, so that all of a batch agree on the types of fields.
type WriteBatches = BTreeMap<Route, WriteBatch>;

#[derive(Debug, Default)]
struct WriteBatch {
    requests: Vec<(Rules, Source)>,
    /// Channel to each request. One that must go alone gets nothing.
    replies: Vec<oneshot::Sender<CombinedWrite>>,
    /// Context of the first request.
    context: Option<Context>,
    bytes: usize,
}

/// The proposal of shared frames to one shard. It goes on for as long as one of their writes waits for it.
type SharedProposal = Shared<BoxFuture<'static, ShardOutcome>>;

/// A write whose rows are in shared frames, with a proposal for each of its shards.
type CombinedWrite = (Prepared, Vec<SharedProposal>);

/// Held by each proposal, so that the next writes leave when all have ended.
type UnderWay = mpsc::Sender<Infallible>;

impl WritePath {
    /// Stores the valid rows of a request without an id, together with those of others if it is small.
    pub(crate) async fn write_combined(
        self: &Arc<Self>,
        context: &RequestContext,
        database: &str,
        source: Source,
    ) -> Result<WriteSummary, FailedWrite> {
        // Writes share a deadline, so one whose body came slowly would leave the others no time.
        let has_time = context.deadline >= self.env.clock.now() + self.config.request_timeout() * 9 / 10;
        let map = self.cluster.map();
        let write = WriteRequest { database, source, ids: RequestIds::Router, clock: self.cluster.clock().plausible() };
        let mut attempts = WriteAttempts::default();
        let known = database_in(&map, database).ok();
        if let Some(known) = known.filter(|_| has_time && write.source.bytes() <= SMALL_BYTES_MAX) {
            // Once rows share a frame, nobody knows whose they are.
            self.auth.authorize(&context.caller, &[Access::Write], &map, database)?;
            self.rates.admit_points(&map, database, 0, self.env.clock.now())?;
            let request = (write.rules(map, known), write.source.clone());
            if let Ok((prepared, proposals)) = self.enqueue(context, request.clone()).await {
                self.rates.add_points(&request.0.map, database, prepared.points_total(), self.env.clock.now());
                attempts.is_counted = true;
                let mut outcomes = join_all(proposals).await;
                for (outcome, (_, points)) in outcomes.iter_mut().zip(&prepared.points) {
                    outcome.points = *points;
                }
                if outcomes.iter().any(may_blame_rows) {
                    Box::pin(self.repeat_alone(context, &request, &mut outcomes)).await;
                }
                context.note_written(outcomes.iter().filter_map(|outcome| outcome.witness));
                attempts.record(request.0.database.id, write.ids, outcomes);
                if !attempts.has_stale() {
                    return self.summary(prepared, attempts.verdict());
                }
                tracing::debug!("a shared frame is routed again");
            }
        }
        Box::pin(self.write_rest(context, &write, attempts)).await
    }

    fn enqueue(self: &Arc<Self>, context: &Context, request: (Rules, Source)) -> oneshot::Receiver<CombinedWrite> {
        let (reply, combined) = oneshot::channel();
        let combiner =
            if matches!(request.1, Source::Samples(_)) { &self.combiners.samples } else { &self.combiners.lines };
        let mut waiting = combiner.waiting.lock();
        if waiting.is_none() {
            self.env.spawn(Arc::clone(self).send_in_turn(Arc::clone(combiner)));
        }
        let batch = waiting.get_or_insert_default().entry(request.0.route()).or_default();
        let shared = batch.context.get_or_insert_with(|| context.clone());
        if context.trace.as_ref().is_some_and(Trace::is_sampled) {
            // A frame belongs to one trace. To send a traced write alone would change what the trace is to show.
            shared.trace.clone_from(&context.trace);
        }
        batch.bytes += request.1.bytes();
        batch.requests.push(request);
        batch.replies.push(reply);
        if batch.bytes >= BATCH_BYTES_MAX {
            self.combiners.panics.spawn(Arc::clone(self).send(std::mem::take(batch), None));
        }
        combiner.arrived.notify_one();
        combined
    }

    /// Sends the waiting writes, then those that have arrived meanwhile, until none is left.
    async fn send_in_turn(self: Arc<Self>, combiner: Arc<Combiner>) {
        loop {
            // Requests that are in their sockets already are read first.
            tokio::task::yield_now().await;
            let Some(batches) = combiner.take() else { return };
            let (sent, (under_way, mut ended)) = (writes(&batches), mpsc::channel(1));
            for batch in batches.into_values() {
                self.combiners.panics.spawn(Arc::clone(&self).send(batch, Some(under_way.clone())));
            }
            drop(under_way);
            // Proposals that take longer go on.
            let until = self.env.clock.now() + combiner.waits.total;
            if deadline(&*self.env.clock, until, ended.recv()).await.is_ok() {
                self.wait_for_company(&combiner, sent, until).await;
            }
        }
    }

    /// Waits briefly for the next writes of the clients that were just answered, and not beyond `until`.
    async fn wait_for_company(&self, combiner: &Combiner, answered: usize, until: Instant) {
        let Combiner { waits, waiting, arrived, company } = combiner;
        let count = || waiting.lock().as_ref().map_or(0, writes);
        let Some(expected) = company.lock().expected(answered, count()) else { return };
        let all = async {
            while count() < expected {
                arrived.notified().await;
            }
        };
        let have_come =
            deadline(&*self.env.clock, until.min(self.env.clock.now() + waits.for_company), all).await.is_ok();
        company.lock().record(have_come);
    }

    /// Encodes a batch, and hands each of its writes the proposals of its shards. If encoding panics, nothing is
    /// proposed yet: each write then goes alone, and only the one that causes the panic fails.
    async fn send(self: Arc<Self>, batch: WriteBatch, under_way: Option<UnderWay>) {
        let WriteBatch { requests, replies, context: Some(context), bytes } = batch else { return };
        let route = Route { is_shared: true, ..requests[0].0.route() };
        let cache = Arc::clone(&self.series_cache);
        let (frames, all) = self.run_job(bytes, move || prepare_together(&requests, &cache)).await;
        let proposal = |(shard, frames)| {
            let (writes, context, under_way) = (Arc::clone(&self), context.clone(), under_way.clone());
            let proposing = async move {
                // A panic must not unwind into the one write that happens to poll. The frames may be on their way, so
                // no write is repeated: a late copy could overwrite newer values.
                let proposal = pin!(writes.propose_shard(&context, route, shard, frames, RequestIds::Router));
                let outcome = writes.combiners.panics.catch(proposal).await;
                let outcome = outcome
                    .unwrap_or_else(|failure| ShardOutcome { failure: Some(failure), ..ShardOutcome::new(shard) });
                drop(under_way);
                ShardOutcome { series: Vec::new(), ..outcome }
            };
            (shard, proposing.boxed().shared())
        };
        let proposals: BTreeMap<ShardId, SharedProposal> = frames.into_iter().map(proposal).collect();
        for (reply, prepared) in replies.into_iter().zip(all) {
            let Some(prepared) = prepared else { continue };
            let own = prepared.points.iter().map(|(shard, _)| proposals[shard].clone()).collect();
            // The client may have gone.
            drop(reply.send((prepared, own)));
        }
    }

    /// Sends the rows of one write to the shards that have refused shared frames.
    async fn repeat_alone(&self, context: &Context, (rules, source): &(Rules, Source), outcomes: &mut [ShardOutcome]) {
        let Ok(Prepared { mut frames, .. }) = self.prepare(rules, source).await else { return };
        let refused = outcomes.iter_mut().filter(|outcome| may_blame_rows(outcome));
        let repetitions = refused.filter_map(|outcome| {
            let frames = frames.remove(&outcome.shard)?;
            Some(async move {
                let alone = self.propose_shard(context, rules.route(), outcome.shard, frames, RequestIds::Router).await;
                // A shared frame before the refused one may have stored some of the rows.
                *outcome = ShardOutcome { witness: alone.witness.or(outcome.witness), ..alone };
            })
        });
        join_all(repetitions).await;
    }
}

impl Combiners {
    pub(super) fn new(panics: PanicCatcher) -> Self {
        Self { lines: Combiner::new(LINE_WAITS), samples: Combiner::new(SAMPLE_WAITS), panics }
    }
}

impl Combiner {
    fn new(waits: CombinerWaits) -> Arc<Self> {
        Arc::new(Self { waits, waiting: Mutex::default(), arrived: Notify::new(), company: Mutex::default() })
    }

    /// Takes the waiting writes. If there are none, the next one that comes leaves at once.
    fn take(&self) -> Option<WriteBatches> {
        let mut waiting = self.waiting.lock();
        let batches = waiting.take().filter(|batches| !batches.is_empty())?;
        *waiting = Some(BTreeMap::new());
        Some(batches)
    }
}

/// Returns the number of writes in some batches.
fn writes(batches: &WriteBatches) -> usize {
    batches.values().map(|batch| batch.requests.len()).sum()
}

/// True if a shard has refused a frame for its content or its times, and has not named the series to blame.
fn may_blame_rows(outcome: &ShardOutcome) -> bool {
    outcome.refused_series.is_none()
        && outcome.failure.as_ref().is_some_and(|failure| failure.kind() == Kind::Fix || failure.code == Code::Sealed)
}
