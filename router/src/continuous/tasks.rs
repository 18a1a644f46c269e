//! Runs the statements of a continuous query, by the same path as the query of a client.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_env::Context;
use meridian_influxql::{ContinuousQuery, ContinuousRun, ContinuousTask, Pending, TaskOutcome, TaskRunner};
use meridian_language::{Catalogue, OutputRow, QueryHandle, QueryRun};
use meridian_query::Selection;
use meridian_types::{Failure, TimeRange, Timestamp};

use super::ContinuousQueries;
use super::piece::PieceQuery;
use crate::auth::Caller;
use crate::catalogue::GapSearch;
use crate::query::{InternalOutcome, InternalQuery, QuerySummary};

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct QueryTasks {
    pub(super) service: Arc<ContinuousQueries>,
    pub(super) query: Arc<ContinuousQuery>,
    /// Limit on the time of each statement.
    pub(super) timeout: Duration,
    /// Decides which rows may be stored. Without it, none is.
    pub(super) writer: Option<PieceQuery>,
}

/// One statement, as the query service runs it.
struct StartedTask(QueryTasks, ContinuousTask);

impl GapSearch for ContinuousQueries {
    fn cut_behind_gaps<'a>(
        self: Arc<Self>,
        context: &'a Context,
        query: &'a Arc<ContinuousQuery>,
        delete: &'a Selection,
        cut: TimeRange,
    ) -> BoxFuture<'a, Vec<TimeRange>> {
        Box::pin(async move {
            let clock = Arc::clone(&self.process.env.clock);
            // The trim needs the other half to wait for the query.
            let timeout = context.deadline.saturating_duration_since(clock.now()) / 2;
            let tasks = QueryTasks { service: self, query: Arc::clone(query), timeout, writer: None };
            let finding = tasks.work().cut_behind_gaps(delete, cut, clock.wall());
            let found = meridian_env::deadline(&*clock, clock.now() + timeout, finding).await;
            found.ok().and_then(Result::ok).unwrap_or_default()
        })
    }
}

impl QueryTasks {
    pub(super) fn work(&self) -> ContinuousRun<'_> {
        ContinuousRun { query: &self.query, runner: self }
    }
}

impl TaskRunner for QueryTasks {
    fn run(&self, task: ContinuousTask) -> Pending<'_, TaskOutcome> {
        Box::pin(async move {
            let ContinuousQueries { auth, queries, .. } = &*self.service;
            let context = auth.context(Arc::new(Caller::internal()), self.timeout, None);
            let outcome = queries.query_internal(context, Arc::new(StartedTask(self.clone(), task))).await;
            outcome.map(|InternalOutcome { found, rows_written }| TaskOutcome { found, rows_written })
        })
    }
}

impl InternalQuery for StartedTask {
    fn summary(&self) -> QuerySummary {
        let definition = self.0.query.definition();
        QuerySummary::new("continuous", &definition.database, &definition.statement, definition.statement.len())
    }

    fn start(
        &self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure> {
        Ok(self.0.query.start(self.1.clone(), catalogue, now, handle))
    }

    fn keep_valid<'a>(
        &'a self,
        context: &'a Context,
        rows: &'a mut Vec<OutputRow>,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let Some(writer) = &self.0.writer else {
                rows.clear();
                return Ok(());
            };
            writer.keep_valid(context, rows).await
        })
    }
}
