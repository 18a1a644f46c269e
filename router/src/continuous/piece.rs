//! Computes one piece of a continuous query, by the same path as the query of a client.

use std::sync::Arc;

use futures::future::BoxFuture;
use meridian_env::Context;
use meridian_language::{Catalogue, ContinuousQuery, ContinuousTask, OutputRow, QueryHandle, QueryRun};
use meridian_types::{ContinuousQueryId, Failure, TimeRange, Timestamp};

use super::ContinuousQueries;
use super::backlog::Piece;
use crate::auth::Caller;
use crate::catalogue::QueryDatabases;
use crate::jobs::LeaderClock;
use crate::query::{InternalOutcome, InternalQuery, QuerySummary};

/// A continuous query, with all that a run of it needs to know.
#[derive(Clone, Debug)]
pub(super) struct PieceQuery {
    pub(super) service: Arc<ContinuousQueries>,
    pub(super) id: ContinuousQueryId,
    pub(super) query: Arc<ContinuousQuery>,
    pub(super) clock: Arc<LeaderClock>,
}

/// One step of a piece, as the query service runs it.
struct PieceTask(PieceQuery, ContinuousTask);

/// The end of a piece.
#[derive(Debug)]
pub(super) struct PieceOutcome {
    /// The part of its range from this time on is done, or has failed.
    pub(super) from: Timestamp,
    /// Number of rows that differed from the target.
    pub(super) written: Result<u64, Failure>,
}

impl PieceQuery {
    /// Computes the last windows of the piece's range, behind which it has no rows.
    pub(super) async fn compute(&self, piece: Piece) -> PieceOutcome {
        let Piece { range, windows, .. } = piece;
        let mut end = range.end();
        if self.start_before(end, windows) > range.start() {
            match self.run(ContinuousTask::FindLastRow(range)).await.map(|outcome| outcome.last_time) {
                Ok(Some(last)) => end = self.query.window_around(last).1,
                Ok(None) => return PieceOutcome { from: range.start(), written: Ok(0) },
                Err(failure) => return PieceOutcome { from: self.start_before(end, windows), written: Err(failure) },
            }
        }
        let from = self.start_before(end, windows).max(range.start());
        let refresh = ContinuousTask::Refresh(TimeRange::new(from, end).unwrap_or(range));
        let written = self.run(refresh).await.map(|outcome| outcome.rows_written);
        PieceOutcome { from, written }
    }

    /// Returns the start of the window that is about so many before a border.
    fn start_before(&self, end: Timestamp, windows: i64) -> Timestamp {
        self.query.window_around(end.saturating_add(-windows.saturating_mul(self.query.window_nanos()))).0
    }

    async fn run(&self, task: ContinuousTask) -> Result<InternalOutcome, Failure> {
        let ContinuousQueries { auth, config, queries, .. } = &*self.service;
        let context = auth.context(Arc::new(Caller::internal()), config.query_timeout, None);
        queries.query_internal(context, Arc::new(PieceTask(self.clone(), task))).await
    }
}

impl InternalQuery for PieceTask {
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
        Ok(self.0.query.start(self.1, catalogue, now, handle))
    }

    /// Leaves out the rows of windows that a retention may have cut while they were read, and all rows once the query
    /// is dropped.
    fn keep_valid<'a>(
        &'a self,
        context: &'a Context,
        rows: &'a mut Vec<OutputRow>,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        let PieceQuery { service, id, query, clock } = &self.0;
        Box::pin(async move {
            let map = service.cluster.refresh(context).await?;
            let now = clock.time_at(service.env.clock.now());
            let first = QueryDatabases::find(&map, query)?.first_window(query, now);
            let exists = map.continuous_queries().contains_key(id);
            rows.retain(|row| exists && row.time >= first.nanos());
            Ok(())
        })
    }
}
