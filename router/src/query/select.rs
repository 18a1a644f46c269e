//! Queries. A `Select` becomes a plan, which goes to every shard that its time range touches. Each node answers in one
//! stream, and the ordered batches of all nodes are merged and streamed to the client as they arrive.
//!
//! An answer is complete, or it ends in an error. A shard that cannot answer fails the query, before the first message
//! or in the middle of the stream.

mod empty; // rows of windows without data
mod gather; // stream of the rows to the client
mod merged; // merge of the batches of all nodes
mod plan; // check and plan of a query
mod rows; // messages of rows
mod step_rows; // rows of functions of series
mod steps; // check and plan of functions of series

use std::sync::Arc;

use futures::FutureExt;
use meridian_client::{Database, Map};
use meridian_env::{Class, Context, run};
use meridian_proto::v1;
use meridian_query::{Matcher, Plan, StepPlan};
use meridian_types::{Code, Failure, Mutant};
use tracing::Instrument;

use crate::answer_channel::{AnswerStream, answer_channel};
use crate::metrics::outcome_of;
use crate::state::{RouterState, database_in};
use crate::tags::TagRequest;
use empty::EmptyWindows;
use gather::{GatherMerge, QueriedRows};
use plan::CheckedQuery;
use step_rows::StepRows;

pub(crate) use merged::MergedRows;
pub(crate) use plan::match_op;

/// Messages that are buffered for a slow client. The rest of the answer waits on the nodes.
const MESSAGES_WAITING: usize = 2;
/// Pause that a client is told to make while too many queries are in progress.
const RETRY_AFTER_MS: u32 = 500;

/// Stream of the messages of an answer.
pub(crate) type ReplyStream = AnswerStream<v1::QueryReply>;

impl RouterState {
    /// Answers a query. Returns a failure if one is found before the stream begins. Later failures end the stream.
    pub(crate) async fn query(self: Arc<Self>, context: Context, select: v1::Select) -> Result<ReplyStream, Failure> {
        let trace = context.trace.as_ref().map(tracing::field::display);
        let span = tracing::info_span!("query", database = select.database, measurement = select.measurement, trace);
        let started = self.env.clock.now();
        let (sender, answer) = answer_channel(&self.env.clock, context.deadline, MESSAGES_WAITING);
        let result = self.start_scans(&context, select).instrument(span.clone()).await;
        let mut gather = match result {
            Ok(gather) => gather,
            Err(failure) => {
                self.metrics.begin("query").done(outcome_of(&failure));
                span.in_scope(|| tracing::info!(code = %failure.code, why = failure.message, "refused"));
                return Err(failure);
            }
        };
        let gathering = async move {
            let mut in_flight = self.metrics.begin("query");
            let sent = sender.supervise(gather.send_all(&self.env, &sender)).await;
            match &sent {
                Ok(rows) => {
                    in_flight.done("ok");
                    self.metrics.rows_read.inc_by(*rows);
                    tracing::debug!(rows, "answered");
                }
                Err(_) if sender.is_client_gone() => {}
                Err(failure) => {
                    in_flight.done(outcome_of(failure));
                    tracing::info!(code = %failure.code, why = failure.message, "failed");
                }
            }
            sender.finish(sent.map(drop));
            self.metrics.query_took(self.env.clock.now() - started);
        };
        // A short answer is complete at once. It then leaves in one write with the headers of the response.
        let mut gathering = Box::pin(gathering.instrument(span));
        if gathering.as_mut().now_or_never().is_none() {
            tokio::spawn(gathering);
        }
        Ok(answer)
    }

    /// Checks and plans a query, and starts its scans.
    async fn start_scans(&self, context: &Context, select: v1::Select) -> Result<GatherMerge, Failure> {
        let Ok(permit) = Arc::clone(&self.queries).try_acquire_owned() else {
            let text = "too many queries are under way in this router: send again later, or through another";
            return Err(Failure::new(Code::Overloaded, text).retry_after_ms(RETRY_AFTER_MS));
        };
        let is_compiled = |m: &v1::Matcher| match_op(m).is_ok_and(|op| Matcher::is_compiled(op, &m.value));
        let inline = !select.matchers.iter().any(is_compiled);
        let check = move || CheckedQuery::check(select);
        // Compiling regular expressions can take long, so that runs on the threads for scans.
        let query = if inline { check() } else { run(&*self.env.work, Class::Scan, check).await }?;
        let (plan, header, rows) = match self.scan(context, &query, false).await {
            Err(failure) if may_be_outdated(&failure) => self.scan(context, &query, true).await?,
            scanned => scanned?,
        };
        Ok(GatherMerge::new(plan, header, rows, permit))
    }

    /// Starts the scans. Returns the plan, the header of the answer, and its rows. A shard refuses the plan if its
    /// values of a field have another type.
    async fn scan(
        &self,
        context: &Context,
        query: &CheckedQuery,
        by_newest: bool,
    ) -> Result<(Arc<Plan>, v1::QueryHeader, QueriedRows), Failure> {
        let (map, database, plan) = self.plan(context, query, by_newest).await?;
        // All fields are those of the newest map. Most scans bring its version along.
        let checks_map = !by_newest && query.select.fields.is_empty() && !Mutant::StaleMap.is_planted();
        if !map.is_formed() {
            return Err(Failure::new(Code::NotReady, "the cluster is not formed yet: it has no shards"));
        }
        self.check_tags(context, database.id, TagRequest::Query(&plan)).await?;
        let shards = database.shards_in(plan.range);
        let plan = Arc::new(plan);
        let steps = query.steps.as_ref().map(|steps| steps.plan(&plan, &database.epochs)).transpose()?;
        let with_empty = query.select.with_empty && steps.is_none();
        let empty = with_empty.then(|| EmptyWindows::new(&plan)).transpose()?;
        let bytes = steps.as_ref().map_or_else(|| plan.encode(), StepPlan::encode).into();
        let scans = match checks_map {
            true => {
                let (scans, version) = self.cluster.scan_with_version(context, &shards, database.id, &bytes).await?;
                if version > map.version {
                    return Box::pin(self.scan(context, query, true)).await;
                }
                scans
            }
            false => self.cluster.scan(context, &shards, database.id, &bytes).await?,
        };
        // Scans carry the version of the map at hand, which may have passed a fence since the query was planned.
        if !by_newest && self.cluster.map().version > map.version {
            let (_, newer, same) = self.plan(context, query, false).await?;
            if newer.id != database.id || same != *plan {
                return Box::pin(self.scan(context, query, true)).await;
            }
        }
        if let (Some(steps), Some(asked)) = (&query.steps, steps) {
            let rows = QueriedRows::Steps(Box::new(StepRows::new(asked, &query.select, scans)));
            return Ok((Arc::clone(&plan), steps.header(&plan), rows));
        }
        let rows = Box::new(MergedRows::new(Arc::clone(&plan), scans));
        Ok((Arc::clone(&plan), gather::header(&plan), QueriedRows::Windows(rows, empty)))
    }

    /// Plans a query with a map that is new enough. Fields rarely change their types, so the map at hand is enough if
    /// it has all names. The newest map is fetched for unknown names, and if `by_newest` is set.
    async fn plan(
        &self,
        context: &Context,
        query: &CheckedQuery,
        by_newest: bool,
    ) -> Result<(Arc<Map>, Arc<Database>, Plan), Failure> {
        let select = &query.select;
        let map = self.map_with(context, &select.database).await?;
        let database = database_in(&map, &select.database)?;
        if !by_newest && let Ok(plan) = query.plan(&map, &database) {
            return Ok((map, database, plan));
        }
        let map = match Mutant::StaleMap.is_planted() {
            true => map,
            false => self.cluster.refresh(context).await?,
        };
        let database = database_in(&map, &select.database)?;
        let plan = query.plan(&map, &database)?;
        Ok((map, database, plan))
    }
}

/// True if a shard may have refused a plan because of the map by which it was made.
pub(crate) fn may_be_outdated(failure: &Failure) -> bool {
    matches!(failure.code, Code::TypeConflict | Code::StaleCatalogue | Code::NoDatabase)
}
