//! Computes one piece of a continuous query, by the same path as the query of a client.

use std::sync::Arc;

use axum::http::{HeaderMap, Uri};
use futures::TryStreamExt;
use meridian_env::{Context, Identity};
use meridian_language::{ContinuousQuery, ContinuousTask, OutputRow};
use meridian_types::{Code, ContinuousQueryId, Failure, TimeRange, Timestamp};
use serde_json::Value as Json;

use super::backlog::Piece;
use super::databases::QueryDatabases;
use super::lease::LeaderClock;
use crate::auth::Caller;
use crate::query::{TextQuery, TextReply};
use crate::state::RouterState;

/// A continuous query, with all that a run of it needs to know.
#[derive(Clone, Debug)]
pub(crate) struct PieceQuery {
    pub(super) id: ContinuousQueryId,
    pub(crate) query: Arc<ContinuousQuery>,
    pub(super) clock: Arc<LeaderClock>,
}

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
    pub(super) async fn compute(&self, router: &Arc<RouterState>, piece: Piece) -> PieceOutcome {
        let Piece { range, windows, .. } = piece;
        let mut end = range.end();
        if self.start_before(end, windows) > range.start() {
            match self.ask(router, ContinuousTask::FindLastRow(range)).await.map(|row| row[0].as_i64()) {
                Ok(Some(last)) => end = self.query.window_around(Timestamp::default().saturating_add(last)).1,
                Ok(None) => return PieceOutcome { from: range.start(), written: Ok(0) },
                Err(failure) => return PieceOutcome { from: self.start_before(end, windows), written: Err(failure) },
            }
        }
        let from = self.start_before(end, windows).max(range.start());
        let refresh = ContinuousTask::Refresh(TimeRange::new(from, end).unwrap_or(range));
        let written = self.ask(router, refresh).await.map(|row| row[1].as_u64().unwrap_or(0));
        PieceOutcome { from, written }
    }

    /// Returns the start of the window that is about so many before a border.
    fn start_before(&self, end: Timestamp, windows: i64) -> Timestamp {
        self.query.window_around(end.saturating_add(-windows.saturating_mul(self.query.window_nanos()))).0
    }

    /// Returns the one row of the answer, or null.
    async fn ask(&self, router: &Arc<RouterState>, task: ContinuousTask) -> Result<Json, Failure> {
        // An admin has created the query, and it outlives that token.
        let mut caller = Caller::new(Identity::plain("self"), &HeaderMap::new(), &Uri::default(), &[]);
        caller.has_admin_certificate = true;
        let context = router.context(Arc::new(caller), router.config.query_timeout, None);
        let answer = match router.query_text(context, TextQuery::continuous(self.clone(), task)).await? {
            TextReply::Whole(answer) => answer,
            TextReply::Parts(first, rest) => [first, rest.try_collect().await?].concat().concat(),
        };
        let answer: Json = serde_json::from_slice(&answer)
            .map_err(|error| Failure::new(Code::Internal, format!("a continuous query has answered badly: {error}")))?;
        Ok(answer["results"][0]["series"][0]["values"][0].clone())
    }

    /// Leaves out the rows of windows that a retention may have cut while they were read, and all rows once the query
    /// is dropped. Called before each write.
    pub(crate) async fn keep_valid(
        &self,
        router: &RouterState,
        context: &Context,
        rows: &mut Vec<OutputRow>,
    ) -> Result<(), Failure> {
        let map = router.cluster.refresh(context).await?;
        let now = self.clock.time_at(router.env.clock.now());
        let first = QueryDatabases::find(&map, &self.query)?.first_window(&self.query, now);
        let exists = map.continuous_queries().contains_key(&self.id);
        rows.retain(|row| exists && row.time >= first.nanos());
        Ok(())
    }
}
