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

use futures::future::{Shared, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use meridian_env::{Clock, Context, Env, Instant, RoundTimes, Tasks, Trace, deadline};
use meridian_types::{Access, Code, Failure, Kind, ShardId};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use super::company::Company;
use super::prepare::{Prepared, Rules, prepare_together};
use super::verdict::ShardOutcome;
use super::{
    FailedWrite, RequestIds, Route, Source, WriteAttempts, WriteOrigin, WritePath, WriteRequest, WriteSummary,
};
use crate::auth::RequestContext;
use crate::lookup::database_in;
use crate::panics::PanicCatcher;

/// Larger writes have frames of their own, and wait for no other.
pub(super) const SMALL_BYTES_MAX: usize = 64 << 10;
/// Writes that wait together leave at once when they have this size.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Time in which clients that were just answered may join the next round. Timers have no finer steps.
const LINES_COMPANY_MAX: Duration = Duration::from_millis(1);
/// The same for senders of samples, which queue them for seconds, and the longest wait for the round before.
const SAMPLES_COMPANY_MAX: Duration = Duration::from_millis(10);
const SAMPLES_WAIT_MAX: Duration = Duration::from_millis(50);
/// Time from one round of samples to the next while their senders go by a clock, unless it has enough writes earlier.
const SAMPLES_ROUND_EVERY: Duration = Duration::from_millis(100);
const SAMPLES_WRITES_ENOUGH: usize = 8;

/// The queues of a router's small writes. Each kind has its own, so that it never waits as long as another may.
#[derive(Debug)]
pub(crate) struct Combiners {
    /// By [`WriteKind`].
    queues: [Arc<Combiner>; 3],
    /// Runs the rounds, so that the frames of one leave together.
    tasks: Tasks,
    panics: PanicCatcher,
}

#[derive(Clone, Copy, Debug)]
enum WriteKind {
    Lines,
    /// No program waits for their answers.
    Samples,
    /// The next rule of a group waits for them.
    RuleSamples,
}

/// Small writes of one kind that have not left yet.
#[derive(Debug)]
struct Combiner {
    kind: WriteKind,
    /// Writes that wait for those before them. `None` while none is on its way.
    waiting: Mutex<Option<WriteBatches>>,
    arrived: Notify,
    company: Mutex<Company>,
    times: Mutex<RoundTimes>,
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
type SharedProposal = Shared<oneshot::Receiver<ShardOutcome>>;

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
        let clock = self.cluster.clock().plausible();
        let write = WriteRequest { database, source, ids: RequestIds::Router, clock, origin: WriteOrigin::Client };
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
                let mut outcomes = Vec::with_capacity(proposals.len());
                for (proposal, &(shard, points)) in proposals.into_iter().zip(&prepared.points) {
                    let ended = |_| Failure::new(Code::Unknown, "the router is stopping");
                    outcomes
                        .push(ShardOutcome { points, ..proposal.await.map_err(ended).unwrap_or_else(failed(shard)) });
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

    fn enqueue(
        self: &Arc<Self>,
        context: &RequestContext,
        request: (Rules, Source),
    ) -> oneshot::Receiver<CombinedWrite> {
        let (reply, combined) = oneshot::channel();
        let kind = match request.1 {
            Source::Samples(_) if context.caller.is_internal => WriteKind::RuleSamples,
            Source::Samples(_) => WriteKind::Samples,
            _ => WriteKind::Lines,
        };
        let combiner = &self.combiners.queues[kind as usize];
        let mut waiting = combiner.waiting.lock();
        if waiting.is_none() {
            self.combiners.tasks.spawn(Arc::clone(self).send_in_turn(Arc::clone(combiner)));
        }
        let batch = waiting.get_or_insert_default().entry(request.0.route()).or_default();
        let shared = batch.context.get_or_insert_with(|| Context::clone(context));
        if context.trace.as_ref().is_some_and(Trace::is_sampled) {
            // A frame belongs to one trace. To send a traced write alone would change what the trace is to show.
            shared.trace.clone_from(&context.trace);
        }
        batch.bytes += request.1.bytes();
        batch.requests.push(request);
        batch.replies.push(reply);
        if batch.bytes >= BATCH_BYTES_MAX {
            self.start_round(combiner, std::mem::take(batch), None);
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
                self.start_round(&combiner, batch, Some(under_way.clone()));
            }
            drop(under_way);
            let (clock, departed) = (&*self.env.clock, self.env.clock.now());
            let (wait, for_company) = match combiner.kind {
                WriteKind::Lines => (combiner.times.lock().wait(), LINES_COMPANY_MAX),
                WriteKind::Samples | WriteKind::RuleSamples => (SAMPLES_WAIT_MAX, SAMPLES_COMPANY_MAX),
            };
            // Proposals that take longer go on.
            if deadline(clock, departed + wait, ended.recv()).await.is_err() {
                continue;
            }
            let until = (departed + wait).min(clock.now() + for_company);
            match combiner.kind {
                WriteKind::Samples => {
                    combiner.collect_samples(clock, sent, until, departed + SAMPLES_ROUND_EVERY).await
                }
                WriteKind::Lines | WriteKind::RuleSamples => combiner.wait_for_company(clock, sent, until).await,
            }
        }
    }

    fn start_round(self: &Arc<Self>, combiner: &Arc<Combiner>, batch: WriteBatch, under_way: Option<UnderWay>) {
        // Boxed, because a future is copied several times on its way into a task.
        let sending = Box::pin(Arc::clone(self).send(Arc::clone(combiner), batch, under_way));
        self.combiners.tasks.spawn(self.combiners.panics.clone().catch_owned(sending));
    }

    /// Encodes a batch, hands each of its writes the proposals of its shards, and makes these. If encoding panics,
    /// nothing is proposed yet: each write then goes alone, and only the one that causes the panic fails.
    async fn send(self: Arc<Self>, combiner: Arc<Combiner>, batch: WriteBatch, _under_way: Option<UnderWay>) {
        let WriteBatch { requests, replies, context: Some(context), bytes } = batch else { return };
        let mut route = requests[0].0.route();
        route.routing.is_shared = true;
        let cache = Arc::clone(&self.series_cache);
        let (frames, all) = self.run_job(bytes, move || prepare_together(&requests, &cache)).await;
        let (writes, combiner, context, began) = (&self, &combiner, &context, self.env.clock.now());
        let (mut proposals, proposing) = (BTreeMap::new(), FuturesUnordered::new());
        for (shard, frames) in frames {
            let (mut sender, receiver) = oneshot::channel();
            proposals.insert(shard, receiver.shared());
            proposing.push(async move {
                // The frames may be on their way at a panic, so no write is repeated: a late copy could overwrite newer
                // values.
                let proposal = pin!(async {
                    let outcome = writes.propose_shard(context, route, shard, frames, RequestIds::Router).await;
                    let took = writes.env.clock.now() - began;
                    combiner.times.lock().record(took);
                    outcome
                });
                let outcome = tokio::select! {
                    biased;
                    outcome = writes.combiners.panics.catch(proposal) => outcome.unwrap_or_else(failed(shard)),
                    () = sender.closed() => return,
                };
                drop(sender.send(ShardOutcome { series: Vec::new(), ..outcome }));
            });
        }
        for (reply, prepared) in replies.into_iter().zip(all) {
            let Some(prepared) = prepared else { continue };
            let own = prepared.points.iter().map(|(shard, _)| proposals[shard].clone()).collect();
            // The client may have gone.
            drop(reply.send((prepared, own)));
        }
        drop(proposals);
        proposing.collect::<()>().await;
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
    pub(super) fn new(env: &Env, panics: PanicCatcher) -> Self {
        let queues = [WriteKind::Lines, WriteKind::Samples, WriteKind::RuleSamples].map(Combiner::new);
        Self { queues, tasks: env.tasks.on_one_thread(), panics }
    }
}

impl Combiner {
    fn new(kind: WriteKind) -> Arc<Self> {
        let (waiting, company, times) = Default::default();
        Arc::new(Self { kind, waiting, arrived: Notify::new(), company, times })
    }

    /// Waits for the next writes of the clients that were just `answered`.
    async fn wait_for_company(&self, clock: &dyn Clock, answered: usize, until: Instant) {
        let Some(expected) = self.company.lock().expected(answered, self.count()) else { return };
        let have_come = self.wait_for(clock, expected, until).await;
        self.company.lock().record(have_come);
    }

    /// Senders that are back before `soon` have a backlog, and each wait would slow them down. The others go by a
    /// clock, and their writes are collected until `later`, as long as that finds more than one.
    async fn collect_samples(&self, clock: &dyn Clock, answered: usize, soon: Instant, later: Instant) {
        let expected = SAMPLES_WRITES_ENOUGH.min(answered + self.count());
        if self.wait_for(clock, expected, soon).await || !self.company.lock().is_due() {
            return;
        }
        self.wait_for(clock, SAMPLES_WRITES_ENOUGH, later).await;
        if let found @ 1.. = self.count() {
            self.company.lock().record(found > 1);
        }
    }

    /// Returns true as soon as so many writes wait, and false at `until`.
    async fn wait_for(&self, clock: &dyn Clock, writes: usize, until: Instant) -> bool {
        let all = async {
            while self.count() < writes {
                self.arrived.notified().await;
            }
        };
        deadline(clock, until, all).await.is_ok()
    }

    fn count(&self) -> usize {
        self.waiting.lock().as_ref().map_or(0, writes)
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

fn failed(shard: ShardId) -> impl FnOnce(Failure) -> ShardOutcome {
    move |failure| ShardOutcome { failure: Some(failure), ..ShardOutcome::new(shard) }
}

/// True if a shard has refused a frame for its content or its times, and has not named the series to blame.
fn may_blame_rows(outcome: &ShardOutcome) -> bool {
    outcome.refused_series.is_none()
        && outcome.failure.as_ref().is_some_and(|failure| failure.kind() == Kind::Fix || failure.code == Code::Sealed)
}
