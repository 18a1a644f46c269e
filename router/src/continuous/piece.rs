//! Takes one turn of a continuous query: finds the windows that a change affects, or brings some up to date.

use std::sync::Arc;

use meridian_client::Map;
use meridian_env::Context;
use meridian_influxql::{ContinuousQuery, Refreshed, Removal, SourceDelete};
use meridian_language::OutputRow;
use meridian_query::Selection;
use meridian_types::{ClusterVersion, Code, ContinuousQueryId, Failure, ProtectedWindows, TimeRange, Timestamp};

use super::ContinuousQueries;
use super::backlog::Piece;
use super::tasks::QueryTasks;
use crate::auth::Caller;
use crate::catalogue::QueryDatabases;
use crate::jobs::{LeaderClock, own_context};
use crate::process::Process;
use crate::write::RequestIds;

/// A continuous query, with all that a run of it needs to know.
#[derive(Clone, Debug)]
pub(super) struct PieceQuery {
    pub(super) service: Arc<ContinuousQueries>,
    pub(super) id: ContinuousQueryId,
    pub(super) query: Arc<ContinuousQuery>,
    pub(super) clock: Arc<LeaderClock>,
}

/// The work of one turn.
#[derive(Debug)]
pub(super) enum Turn {
    /// Finds the windows that depend on the rows of a range.
    Widen { range: TimeRange, has_deletes: bool },
    /// Computes the last windows of a piece, behind which it has no values.
    Compute { piece: Piece, deletes: Vec<SourceDelete> },
}

/// The end of a turn.
#[derive(Debug)]
pub(crate) struct PieceOutcome {
    /// The part of its range from this time on is done, or has failed.
    pub(super) from: Timestamp,
    /// Number of rows that differed from the target.
    pub(super) written: Result<u64, Failure>,
    /// The windows that are to be computed next.
    pub(super) due: Option<TimeRange>,
    /// The deletes from the target that it has sent.
    pub(super) removed: Vec<Selection>,
}

impl PieceOutcome {
    pub(super) fn new(from: Timestamp, written: Result<u64, Failure>) -> Self {
        Self { from, written, due: None, removed: Vec::new() }
    }
}

impl PieceQuery {
    pub(super) async fn take_turn(&self, turn: Turn) -> PieceOutcome {
        match turn {
            Turn::Widen { range, has_deletes } => match self.tasks().work().dependents(range, has_deletes).await {
                Ok(due) => PieceOutcome { due: Some(due), ..PieceOutcome::new(range.start(), Ok(0)) },
                Err(failure) => PieceOutcome::new(range.start(), Err(failure)),
            },
            Turn::Compute { piece, deletes } => Box::pin(self.compute(piece, &deletes)).await,
        }
    }

    async fn compute(&self, Piece { range, windows, .. }: Piece, deletes: &[SourceDelete]) -> PieceOutcome {
        let start_of = |end| self.start_before(end, windows).max(range.start());
        let mut end = range.end();
        if let Err(failure) = Box::pin(self.protect_existing_points()).await {
            return PieceOutcome::new(start_of(end), Err(failure));
        }
        if start_of(end) > range.start() {
            let has_deletes = deletes.iter().any(|delete| delete.selection.range.overlaps(range));
            match self.tasks().work().last_due(range, has_deletes).await {
                Ok(Some(last_end)) => end = end.min(last_end),
                Ok(None) => return PieceOutcome::new(range.start(), Ok(0)),
                Err(failure) => return PieceOutcome::new(start_of(end), Err(failure)),
            }
        }
        let (refreshed, mut removed) = (TimeRange::new(start_of(end), end).unwrap_or(range), Vec::new());
        let written = match Box::pin(self.tasks().work().refresh(refreshed, deletes)).await {
            Ok(Refreshed { rows_written, stale }) if stale.is_empty() => Ok(rows_written),
            Ok(Refreshed { rows_written, stale }) => {
                Box::pin(self.remove(stale, &mut removed)).await.map(|rows| rows + rows_written)
            }
            Err(failure) => Err(failure),
        };
        PieceOutcome { removed, ..PieceOutcome::new(refreshed.start(), written) }
    }

    /// Takes values out of the target. Returns the number of their rows.
    async fn remove(&self, mut stale: Vec<OutputRow>, removed: &mut Vec<Selection>) -> Result<u64, Failure> {
        let ContinuousQueries { process, auth, writes, deletes, removing, .. } = &*self.service;
        let _only_one = removing.lock().await;
        let context = || auth.context(Arc::new(Caller::internal()), process.config.query_timeout(), None);
        self.keep_valid(&context(), &mut stale).await?;
        let Removal { deletes: selections, rewritten } = self.tasks().work().removal(&stale).await?;
        let databases = QueryDatabases::find(&process.cluster.map(), &self.query)?;
        let mut deleted = Ok(stale.len() as u64);
        for selection in selections {
            let outcome = deletes.delete_rows(&context(), databases.target(), &selection, RequestIds::Router).await;
            removed.push(selection);
            if let Err(failure) = outcome {
                deleted = Err(failure);
                break;
            }
        }
        // Also after a delete has failed, since it may have taken effect.
        let (database, policy) = self.query.target_policy();
        let target = format!("{database}/{policy}");
        match writes.write_output(&context(), &target, rewritten, RequestIds::Router, None).await? {
            Some((_, reason)) => Err(Failure::new(Code::PartlyRefused, reason)),
            None => deleted,
        }
    }

    /// Before the query's first write, looks for points that were computed from more rows than the sources have now.
    /// An imported rollup has them in the window that the source's retention had cut, and that of a dropped query
    /// where a delete has trimmed some series.
    async fn protect_existing_points(&self) -> Result<(), Failure> {
        let Process { cluster, env, .. } = &self.service.process;
        let is_done = |map: &Map| map.protected_windows(self.id).is_some_and(|known| known.has_existing);
        if cluster.map().cluster_version() < ClusterVersion::V0_4 || is_done(&cluster.map()) {
            return Ok(());
        }
        let map = cluster.refresh(&own_context(&self.service.process)).await?;
        let mut protected = ProtectedWindows::default();
        for name in QueryDatabases::find(&map, &self.query)?.sources_with_points(&map, &self.query) {
            let single = Self { query: Arc::new(self.query.restricted_to(&name)), ..self.clone() };
            let now = self.clock.time_at(env.clock.now());
            let history = Box::pin(single.tasks().work().history_of(&name, now)).await?;
            protected.add(&ProtectedWindows { has_existing: false, ranges: Vec::from_iter(history) });
            let first_rows = single.tasks().work().first_rows().await?;
            for starts in self.query.series_starts(&first_rows, now) {
                let differing = Box::pin(single.tasks().work().compare(starts.range)).await?;
                let Some(cut) = self.query.trimmed_points(&name, &starts, &differing) else { continue };
                let (query, start, end) = (self.query.definition(), cut.range.start(), cut.range.end());
                tracing::info!(%query, measurement = name, %start, %end, "the target keeps windows that lack rows");
                protected.add(&ProtectedWindows { has_existing: false, ranges: vec![cut] });
            }
        }
        protected.has_existing = true;
        cluster.protect_windows(&own_context(&self.service.process), vec![(self.id, &protected).into()]).await
    }

    /// Returns the start of the window that is about so many before a border.
    fn start_before(&self, end: Timestamp, windows: i64) -> Timestamp {
        self.query.window_around(end.saturating_add(-windows.saturating_mul(self.query.window_nanos()))).0
    }

    fn tasks(&self) -> QueryTasks {
        let timeout = self.service.process.config.query_timeout();
        QueryTasks {
            service: Arc::clone(&self.service),
            query: Arc::clone(&self.query),
            timeout,
            writer: Some(self.clone()),
        }
    }

    /// Leaves out the rows of windows that a retention or a delete may have cut, also while they were read, and all
    /// rows once the query is dropped.
    pub(super) async fn keep_valid(&self, context: &Context, rows: &mut Vec<OutputRow>) -> Result<(), Failure> {
        let Self { service, id, query, clock } = self;
        let map = service.process.cluster.refresh(context).await?;
        let now = clock.time_at(service.process.env.clock.now());
        let first = QueryDatabases::find(&map, query)?.first_window(query, now);
        if map.continuous_queries().get(id).is_some_and(|known| known != query.definition()) {
            // Its old names may mean other databases by now.
            return Err(Failure::new(Code::NotReady, "a database of the query was renamed"));
        }
        let exists = map.continuous_queries().contains_key(id);
        rows.retain(|row| exists && row.time >= first.nanos());
        if let Some(protected) = map.protected_windows(*id) {
            leave_out(protected, rows);
        }
        Ok(())
    }
}

fn leave_out(protected: &ProtectedWindows, rows: &mut Vec<OutputRow>) {
    let Some(oldest) = rows.iter().map(|row| row.time).min() else { return };
    for one in protected.ranges.iter().filter(|one| one.range.end().nanos() > oldest) {
        let (times, series) = (one.range.start().nanos()..one.range.end().nanos(), Selection::decode(&one.series));
        rows.retain(|row| {
            let tag = |name: &str| row.tags.iter().find(|(key, _)| **key == *name).map_or("", |(_, value)| &**value);
            !times.contains(&row.time) || series.as_ref().is_ok_and(|series| !series.matches(&row.measurement, tag))
        });
    }
}
