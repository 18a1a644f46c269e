//! The driver of all queries: admission, the timeout, the map that a query goes by, retries, and scans. A `Select` and
//! a text in a language differ only in what they do in one [attempt](Query::attempt).
//!
//! An answer is complete, or it ends in an error. A shard that cannot answer fails the query, before the first part or
//! in the middle of the stream.

mod admission; // the queue, and the list of running queries
mod answer_channel; // parts of an answer, its end and its timeout
mod cached_tags; // tags that a query assumes until the shards confirm them
mod cardinality; // the largest counts of series and tag values
mod checked_map; // the newest map, asked for while the query runs
mod count; // count of the rows of a delete
mod distinct_names; // counts of names in bounded memory
mod label_counts; // the metrics and labels that cause many series
mod listing; // lists of tags, values and series
mod log; // slow and failed queries
mod merged; // merge of the batches of all nodes
mod parameters; // JSON that comes with a query
mod schema; // measurements, fields and tags
mod select; // queries as messages
mod shard_pruning; // the shards that a query asks
mod text; // queries as text, in a language

use std::borrow::Borrow;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::FusedFuture;
use futures::{FutureExt, StreamExt};
use meridian_client::{Cluster, Database, Map, Scan};
use meridian_env::{Class, Env, TraceSpan, deadline, run, trace_span};
use meridian_language::{MemoryPool, QueryHandle};
use meridian_query::Plan;
use meridian_types::{Access, Code, Failure, Kind, MemoryBudget, TimeRange, did_you_mean, split_policy};
use tracing::{Instrument, Span};

use crate::auth::{Authorizer, RequestContext};
use crate::catalogue::CatalogueService;
use crate::database_limits::{QuerySlot, QuerySlots};
use crate::delete::DeletePath;
use crate::idempotency::StatementIds;
use crate::lookup::database_in;
use crate::metrics::{Metrics, outcome_of};
use crate::panics::PanicCatcher;
use crate::process::Process;
use crate::tags::TagChecker;
use crate::write::WritePath;
use admission::{QueryAdmission, QueryTicket};
use answer_channel::{AnswerSender, answer_channel};
use cached_tags::{AssumedTags, TagCache};
use checked_map::CheckedMap;
use log::{QueryLog, QueryUsage};
use shard_pruning::shards_to_ask;
use text::SqlWorkers;

pub(crate) use admission::QuerySummary;
pub(crate) use answer_channel::{AnswerStream, TIMED_OUT};
pub(crate) use cardinality::{CardinalityQuery, CardinalityReport};
pub(crate) use label_counts::list_length;
pub(crate) use log::keep_first_queries;
pub(crate) use parameters::{JsonParameters, reserve_json, reserve_parsed};
pub(crate) use text::{
    HeldChanges, InternalOutcome, InternalQuery, SharedChanges, SqlAnswer, SqlPart, TextQuery, TextReply,
};

/// Parts that wait for a slow client. The rest of the answer is not computed yet.
const PARTS_WAITING: usize = 2;
/// A client that takes nothing for this long counts as stalled, and must give way if others need what it holds.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// Time between two looks at a resource for which queries compete.
const CONTENTION_CHECK: Duration = Duration::from_millis(100);

/// Answers queries, for clients of any protocol and for the router's own jobs. Statements make their changes through
/// the other services.
#[derive(Debug)]
pub(crate) struct QueryService {
    env: Env,
    cluster: Cluster,
    metrics: Arc<Metrics>,
    panics: PanicCatcher,
    auth: Arc<Authorizer>,
    tags: Arc<TagChecker>,
    catalogue: Arc<CatalogueService>,
    writes: Arc<WritePath>,
    deletes: Arc<DeletePath>,
    pub(crate) admission: QueryAdmission,
    pub(crate) log: QueryLog,
    pub(crate) sql_workers: SqlWorkers,
    budget: MemoryBudget,
    /// Memory of the queries in all languages.
    pub(crate) memory: Arc<MemoryPool>,
    slots: QuerySlots,
    tag_cache: TagCache,
}

/// A query of any kind.
trait Query: Send + Sync + 'static {
    /// A part of its answer.
    type Part: Send + 'static;

    /// Plans the query by the driver's map, and sends its whole answer.
    fn attempt(&self, driver: &mut QueryDriver<'_, Self::Part>) -> impl Future<Output = Result<(), Failure>> + Send;
}

impl QueryService {
    pub(crate) fn new(
        process: &Process,
        auth: &Arc<Authorizer>,
        tags: Arc<TagChecker>,
        catalogue: &Arc<CatalogueService>,
        writes: &Arc<WritePath>,
        deletes: &Arc<DeletePath>,
    ) -> Self {
        let Process { env, config, budget, cluster, metrics, panics, .. } = process.clone();
        let pool_bytes = usize::try_from(config.query_memory_bytes).unwrap_or(usize::MAX);
        let memory = Arc::new(MemoryPool::within(budget.queries.clone(), pool_bytes));
        let (admission, slots) = (QueryAdmission::new(&env, budget.queries.clone()), QuerySlots::default());
        let (auth, catalogue) = (Arc::clone(auth), Arc::clone(catalogue));
        let (writes, deletes) = (Arc::clone(writes), Arc::clone(deletes));
        let sql_workers = SqlWorkers::new(process);
        Self {
            env,
            cluster,
            metrics,
            panics,
            auth,
            tags,
            catalogue,
            writes,
            deletes,
            admission,
            log: QueryLog::new(process),
            sql_workers,
            budget: budget.queries,
            memory,
            slots,
            tag_cache: TagCache::default(),
        }
    }

    /// Runs a query until `has_enough` parts or all, so that an early failure still has its own status. Returns these
    /// parts, and the others if there may be any.
    async fn start_query<Q: Query>(
        self: &Arc<Self>,
        context: RequestContext,
        query: Q,
        summary: QuerySummary,
        span: Span,
        has_enough: fn(&[Q::Part]) -> bool,
    ) -> Result<(Vec<Q::Part>, Option<AnswerStream<Q::Part>>), Failure> {
        let (sender, mut parts) = answer_channel(&self.env.clock, context.deadline, PARTS_WAITING);
        // Only a long answer, which goes on after this call, needs a task of its own.
        // The box hides the future's type, which the compiler would otherwise check again for each route.
        let mut running = Arc::clone(self).run_query(context, query, summary, sender).instrument(span).boxed().fuse();
        let mut first = Vec::new();
        while !has_enough(&first) {
            let part = tokio::select! {
                biased;
                () = &mut running => continue,
                part = parts.next() => part,
            };
            let Some(part) = part.transpose()? else { return Ok((first, None)) };
            first.push(part);
        }
        if !running.is_terminated() {
            self.panics.spawn(running);
        }
        Ok((first, Some(parts)))
    }

    async fn run_query<Q: Query>(
        self: Arc<Self>,
        context: RequestContext,
        query: Q,
        summary: QuerySummary,
        sender: AnswerSender<Q::Part>,
    ) {
        let mut in_flight = self.metrics.begin(summary.endpoint);
        let started = self.env.clock.now();
        let observed = self.log.observe(&context, &summary);
        let consistency = context.consistency.clone();
        if let Some(consistency) = &consistency {
            consistency.set_reading(true);
        }
        let outcome = match self.admission.admit(summary.by(&context.caller), context.deadline).await {
            Ok(ticket) => {
                // Caught here, a panic ends the answer as any other failure does, in the format of its language.
                let supervised = QueryDriver::new(&self, context, &ticket, &sender, &observed.usage).supervise(&query);
                self.panics.catch(supervised).await.flatten()
            }
            Err(failure) => Err(failure),
        };
        if let Some(consistency) = &consistency {
            consistency.set_reading(false);
        }
        self.metrics.note_read(consistency.as_deref(), &outcome);
        match &outcome {
            Ok(()) => in_flight.done("ok"),
            Err(_) if sender.is_client_gone() => {}
            Err(failure) => {
                in_flight.done(outcome_of(failure));
                tracing::info!(code = %failure.code, why = failure.message, "refused");
            }
        }
        if outcome.is_ok() || !sender.is_client_gone() {
            observed.outcome.get_or_init(|| outcome.clone());
        }
        // Before the answer ends, so that its client finds it in the log.
        drop(observed);
        sender.finish(outcome);
        self.metrics.query_took(self.env.clock.now() - started);
    }
}

/// All that an admitted query may ask of its router.
struct QueryDriver<'a, T> {
    service: &'a Arc<QueryService>,
    context: RequestContext,
    ticket: &'a QueryTicket<'a>,
    parts: &'a AnswerSender<T>,
    usage: &'a QueryUsage,
    map: CheckedMap<'a>,
    assumed_tags: AssumedTags,
    /// Slots of the databases that have a limit on queries.
    slots: Vec<QuerySlot>,
    /// The request ids of the current attempt.
    ids: StatementIds,
    /// The memory of the current attempt.
    handle: QueryHandle,
    /// False if no newer map could change the answer, so that the catalogue need not be asked.
    needs_newest_map: bool,
    /// True if the attempt was stopped because its map or its tags were old.
    was_old: bool,
    has_sent: bool,
    /// True once a statement has changed something, and while one is at it.
    may_have_changed: bool,
}

impl<'a, T: Send> QueryDriver<'a, T> {
    fn new(
        service: &'a Arc<QueryService>,
        context: RequestContext,
        ticket: &'a QueryTicket<'a>,
        parts: &'a AnswerSender<T>,
        usage: &'a QueryUsage,
    ) -> Self {
        Self {
            map: CheckedMap::at_hand(&service.panics, &context),
            assumed_tags: AssumedTags::default(),
            slots: Vec::new(),
            ids: StatementIds::new(&context.caller.key),
            handle: QueryHandle::new(Arc::clone(&service.memory)),
            needs_newest_map: true,
            was_old: false,
            has_sent: false,
            may_have_changed: false,
            service,
            context,
            ticket,
            parts,
            usage,
        }
    }

    /// Runs a query until it ends or is killed, its time is over, its token is no longer valid, or its client has gone.
    async fn supervise(mut self, query: &impl Query<Part = T>) -> Result<(), Failure> {
        let (service, caller) = (self.service, Arc::clone(&self.context.caller));
        let outcome = tokio::select! {
            biased;
            killed = self.ticket.killed() => Err(killed),
            outcome = self.parts.supervise(self.attempts(query)) => outcome,
            refused = service.auth.token_refused(&caller, "query") => Err(refused),
        };
        outcome.map_err(|failure| {
            if self.may_have_changed && matches!(failure.kind(), Kind::Retry | Kind::Overloaded) {
                return Failure::new(Code::Unknown, format!("some changes may have been applied: {failure}"));
            }
            failure
        })
    }

    /// Begins again if the map was old or the memory taken, unless something was sent or changed already.
    async fn attempts(&mut self, query: &impl Query<Part = T>) -> Result<(), Failure> {
        let mut may_refresh = true;
        loop {
            self.service.auth.authenticate(&self.context.caller, "query")?;
            let outcome = query.attempt(self).await;
            if outcome.as_ref().is_err_and(|failure| failure.code == Code::TooStale) {
                // The catalogue is probably out of reach as well, and asking it would double the wait.
                return outcome;
            }
            let lacked_memory = self.handle.was_refused();
            self.note_memory();
            self.handle = QueryHandle::new(Arc::clone(&self.service.memory));
            self.ids = StatementIds::new(&self.context.caller.key);
            // An answer without parts, and a failure, may come of an old map or of old tags as well.
            if std::mem::take(&mut self.was_old) || !self.is_current().await? {
                continue;
            }
            match outcome {
                outcome if self.has_sent || self.may_have_changed => return outcome,
                Err(failure) if may_refresh && may_be_outdated(&failure) || self.was_overtaken(&failure) => {
                    may_refresh = false;
                    self.map = CheckedMap::at_hand(&self.service.panics, &self.context);
                    self.map.is_newest().await?;
                }
                Err(failure) if lacked_memory => {
                    let waiting = self.service.admission.wait_for_memory(&self.handle);
                    deadline(&*self.service.env.clock, self.parts.deadline(), waiting).await.map_err(|_| failure)?;
                }
                outcome => return outcome,
            }
        }
    }

    /// True if an attempt has failed for its map, and a newer one has come since: shards were added or removed.
    fn was_overtaken(&self, failure: &Failure) -> bool {
        failure.code == Code::StaleCatalogue && self.service.cluster.map().version > self.map.map().version
    }

    /// Returns the context for a call to the nodes.
    fn context(&self) -> RequestContext {
        self.context.until(self.parts.deadline())
    }

    /// Returns a stored database that the query reads, if the caller has one of these roles and its limit allows that.
    fn database(&mut self, map: &Map, name: &str, any_of: &[Access]) -> Result<Arc<Database>, Failure> {
        self.usage.note_database(map, name);
        self.service.auth.authorize(&self.context.caller, any_of, map, name)?;
        let database = database_in(map, name).map_err(|failure| {
            // Only a name that the caller could also list is suggested.
            let is_listed = |known: &&str| self.service.auth.lists(&self.context.caller, map, known);
            match did_you_mean(name, map.policies().0.keys().map(String::as_str).filter(is_listed)) {
                hint if hint.is_empty() || map.policies().0.contains_key(split_policy(name).0) => failure,
                hint => Failure::new(failure.code, format!("database {name:?} does not exist{hint}")),
            }
        })?;
        self.service.slots.admit_query(map, name, &mut self.slots)?;
        Ok(database)
    }

    /// Starts the scans of an encoded plan of either kind, on the shards that may have rows of its sources.
    async fn scan(
        &mut self,
        database: &Database,
        sources: &[impl Borrow<Plan>],
        range: TimeRange,
        plan: Vec<u8>,
    ) -> Result<Vec<Scan>, Failure> {
        let shards = shards_to_ask(database, sources, range);
        if shards.is_empty() {
            return Err(Failure::new(Code::NotReady, "the cluster is not formed yet: it has no shards"));
        }
        let assumption =
            sources.first().and_then(|one| self.assumed_tags.covered_by(database.id, one.borrow(), &shards));
        let scanning_tags = assumption.map(|_| self.context.cluster.scanning_tags());
        let cluster = scanning_tags.as_ref().unwrap_or(&self.context.cluster);
        let plan = Bytes::from(plan);
        let mut scans = if !self.needs_newest_map {
            // Nobody asks the catalogue, so only the shards can tell of a resize.
            cluster.covering(database, range).scan(&self.context(), &shards, database.id, &plan).await?
        } else if self.map.is_unchecked() {
            let (scans, version) = cluster.scan_with_version(&self.context(), &shards, database.id, &plan).await?;
            self.map.note_version(version);
            scans
        } else {
            cluster.scan(&self.context(), &shards, database.id, &plan).await?
        };
        if let Some(assumption) = assumption {
            self.assumed_tags.confirm(assumption, &scans);
        }
        for scan in &mut scans {
            scan.lift_deadline();
            scan.count_bytes_in(&self.usage.bytes_read);
        }
        Ok(scans)
    }

    /// True if the attempt knows every field and tag that was acknowledged before the query.
    async fn is_current(&mut self) -> Result<bool, Failure> {
        Ok((!self.needs_newest_map || self.map.is_newest().await?) && self.are_tags_right().await)
    }

    /// Stops the attempt if its map or its tags are old.
    async fn check_map(&mut self) -> Result<(), Failure> {
        if !self.was_old && self.is_current().await? {
            return Ok(());
        }
        self.was_old = true;
        Err(Failure::new(Code::Moved, "the cluster's map has changed: retry"))
    }

    /// Sends a part of the answer, and waits while the client is behind.
    async fn send(&mut self, part: T) -> Result<(), Failure> {
        self.check_map().await?;
        self.has_sent = true;
        let clock = &*self.service.env.clock;
        let mut sending = pin!(self.parts.send(part));
        if let Ok(sent) = deadline(clock, clock.now() + STALLED_AFTER, &mut sending).await {
            return sent;
        }
        tokio::select! {
            biased;
            sent = sending => sent,
            evicted = self.service.admission.evicted(&self.handle) => Err(evicted),
        }
    }
}

impl<T> QueryDriver<'_, T> {
    /// Counts rows or series that the shards have sent.
    fn note_rows(&self, count: u64) {
        self.service.metrics.rows_read.inc_by(count);
        self.usage.rows_read.fetch_add(count, Ordering::Relaxed);
    }

    fn note_memory(&self) {
        self.usage.peak_memory_bytes.fetch_max(self.handle.peak_bytes(), Ordering::Relaxed);
    }

    /// Begins the span in which the query is parsed and planned.
    fn trace_parsing(&self) -> TraceSpan {
        trace_span!(&self.service.env, self.context.span.trace(), "parse")
    }
}

impl<T> Drop for QueryDriver<'_, T> {
    fn drop(&mut self) {
        self.note_memory();
        // A job of the query may still run on another thread.
        self.handle.stop();
    }
}

/// Runs a job of a query: in place if it `is_quick`, else on threads for which no write waits.
async fn compute<T: Send + 'static>(env: &Env, is_quick: bool, job: impl FnOnce() -> T + Send + 'static) -> T {
    if is_quick { job() } else { run(&*env.work, Class::LongScan, job).await }
}

/// True if a shard may have refused a plan because of the map by which it was made.
fn may_be_outdated(failure: &Failure) -> bool {
    matches!(failure.code, Code::TypeConflict | Code::StaleCatalogue | Code::NoDatabase)
}
