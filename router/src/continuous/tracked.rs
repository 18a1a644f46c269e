//! One continuous query of the job: its databases, its backlog, and what operators are told of it. Makes no call.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::Map;
use meridian_env::{Env, Instant};
use meridian_influxql::{ContinuousQuery, SourceDelete};
use meridian_proto::v1;
use meridian_query::Selection;
use meridian_types::{ContinuousDefinition, DatabaseId, Failure, Mutant, TimeRange, Timestamp};

use super::backlog::Backlog;
use super::piece::{PieceOutcome, Turn};
use super::progress::QueryProgress;
use super::ranges::RangeSet;
use crate::catalogue::QueryDatabases;
use crate::metrics::ContinuousMetrics;

/// Shortest time between two warnings about one query.
const WARN_EVERY: Duration = Duration::from_mins(1);
/// Shortest time between two searches for the ended windows that depend on new rows of the open one.
const LOOK_AHEAD_EVERY: Duration = Duration::from_secs(30);
/// Deletes that a query tells apart. Beyond them, it keeps only their times.
const DELETES_MAX: usize = 1_024;

/// See the module.
#[derive(Debug)]
pub(super) struct TrackedQuery {
    /// Name and database, for the log.
    label: String,
    query: Result<Arc<ContinuousQuery>, Failure>,
    /// `None` while the query cannot run.
    databases: Option<QueryDatabases>,
    database_ids: BTreeSet<DatabaseId>,
    /// Number of the fields of its sources, if its values depend on them.
    source_fields: usize,
    /// Windows whose rows have changed, and whose dependents are not in `backlog` yet.
    changes: Backlog,
    backlog: Backlog,
    /// The deletes from its sources whose windows may still be in these.
    deletes: Vec<SourceDelete>,
    /// True if the last turn was one of `changes`.
    has_widened: bool,
    next_look_ahead: Instant,
    /// Time from which `RESAMPLE EVERY` allows the next run of the open window.
    next_resample: Instant,
    /// Start of its last piece.
    last_turn: Instant,
    /// All that was written before this time is rolled up.
    current_at: Instant,
    has_caught_up: bool,
    next_warning: Instant,
    last_run: Option<Timestamp>,
    last_error: String,
}

impl TrackedQuery {
    pub(super) fn new(label: String, query: Result<Arc<ContinuousQuery>, Failure>, now: Instant) -> Self {
        Self {
            label,
            query,
            databases: None,
            database_ids: BTreeSet::new(),
            source_fields: 0,
            changes: Backlog::new(now),
            backlog: Backlog::new(now),
            deletes: Vec::new(),
            has_widened: false,
            next_look_ahead: now,
            next_resample: now,
            last_turn: now,
            current_at: now,
            has_caught_up: false,
            next_warning: now,
            last_run: None,
            last_error: String::new(),
        }
    }

    /// Takes the query as it was read anew. A conflict may have ended with another query.
    pub(super) fn define(&mut self, query: Result<Arc<ContinuousQuery>, Failure>) {
        self.query = query;
    }

    /// Finds the databases by a map. Returns true if they have changed so that all windows are due.
    pub(super) fn bind(&mut self, map: &Map, now: Instant, metrics: &ContinuousMetrics) -> bool {
        let found = self.query.clone().and_then(|query| QueryDatabases::find(map, &query));
        if let Err(failure) = &found
            && self.warn(failure, now)
        {
            metrics.errors.inc();
        }
        self.databases = found.ok();
        let ids = self.databases.as_ref().map(QueryDatabases::ids).unwrap_or_default();
        let filling = self.databases.as_ref().zip(self.query.as_ref().ok()).filter(|(_, query)| query.fills_columns());
        let fields = filling.map_or(0, |(databases, query)| databases.source_fields(map, query));
        let is_new = ids != self.database_ids || fields != self.source_fields;
        if is_new {
            (self.database_ids, self.source_fields) = (ids, fields);
            self.backlog.add([TimeRange::ALL]);
        }
        is_new
    }

    /// Replaces the backlog by a saved one.
    pub(super) fn resume(&mut self, saved: &QueryProgress, now: Instant) {
        self.backlog = Backlog::new(now);
        self.add_changed(saved.backlog.ranges().iter().copied());
        self.deletes = of_any_series(&saved.deleted);
    }

    /// Makes the windows due that have all their rows at `time`, if earlier releases have stored other values.
    pub(super) fn correct_for_0_6(&mut self, map: &Map, time: Timestamp) {
        if let (Ok(query), Some(databases)) = (&self.query, &self.databases)
            && query.corrected_in_0_6().is_some()
        {
            self.backlog.add(TimeRange::new(databases.first_intact_window(map, query, time), Timestamp::END));
        }
    }

    /// Adds the windows of rows that had been written into a database by `time`. `None` stands for any measurement.
    pub(super) fn note_writes(
        &mut self,
        database: DatabaseId,
        measurement: Option<&str>,
        ranges: &[TimeRange],
        time: Timestamp,
    ) {
        let (Ok(query), Some(databases)) = (self.query.clone(), &self.databases) else { return };
        let is_read = databases.reads(&query, database, measurement);
        let is_written = databases.target().id == database && measurement.is_none_or(|name| query.uses(name));
        let first = if Mutant::IgnoreLateRow.is_planted() { time } else { Timestamp::MIN };
        let windows = ranges.iter().filter(|range| range.end() > first).filter_map(|range| {
            let (start, _) = query.window_around(range.start().max(first));
            TimeRange::new(start, query.window_around(range.end().saturating_add(-1)).1).ok()
        });
        if is_read {
            self.add_changed(windows);
        } else if is_written {
            // No other window depends on a point of the target.
            self.backlog.add(windows);
        }
    }

    /// Adds the windows of deletes from a database that were made by `time`.
    pub(super) fn note_deletes(&mut self, database: DatabaseId, deletes: &[SourceDelete], time: Timestamp) {
        for delete in deletes {
            let Selection { measurement, range, .. } = &delete.selection;
            self.note_writes(database, measurement.as_deref(), &[*range], time);
            // Later windows have no points yet, and would keep the delete here forever.
            if let (Ok(query), Some(databases)) = (&self.query, &self.databases)
                && databases.reads(query, database, measurement.as_deref())
                && let Ok(stored) = TimeRange::new(range.start(), range.end().min(query.window_around(time).1))
            {
                let mut delete = delete.clone();
                delete.selection.range = stored;
                self.deletes.push(delete);
            }
        }
        if self.deletes.len() > DELETES_MAX {
            let mut deleted = self.deleted();
            deleted.coarsen(DELETES_MAX / 2);
            self.deletes = of_any_series(&deleted);
        }
    }

    fn add_changed(&mut self, windows: impl Iterator<Item = TimeRange>) {
        let looks_around = self.query.as_ref().is_ok_and(|query| query.looks_around());
        if looks_around && !Mutant::SkipDependentWindow.is_planted() { &mut self.changes } else { &mut self.backlog }
            .add(windows);
    }

    /// Forgets the windows that have expired by `time`. The backlog has all changes from before `polled_at`.
    pub(super) fn advance(&mut self, time: Timestamp, polled_at: Instant) {
        let Ok(query) = &self.query else { return };
        let Some(databases) = &self.databases else { return };
        let (first, open_start) = (databases.first_window(query, time), query.window_around(time).0);
        self.backlog.expire(first);
        if self.backlog.is_done_before(open_start) && self.changes.is_done_before(open_start) {
            self.has_caught_up |= polled_at >= self.current_at;
            self.current_at = self.current_at.max(polled_at);
            self.deletes.retain_mut(|SourceDelete { selection, .. }| {
                let left = TimeRange::new(selection.range.start().max(open_start), selection.range.end());
                left.map(|left| selection.range = left).is_ok()
            });
        }
    }

    /// Starts the next turn, if one is due.
    pub(super) fn start(&mut self, time: Timestamp, now: Instant) -> Option<(Arc<ContinuousQuery>, Turn)> {
        let query = Arc::clone(self.query.as_ref().ok()?);
        let (open_start, open_end) = query.window_around(time);
        let resample = self.databases.as_ref()?.resample_nanos(&query).filter(|_| now >= self.next_resample);
        let end = if resample.is_some() { open_end } else { open_start };
        let looks_ahead = query.looks_ahead() && now >= self.next_look_ahead;
        // Both kinds take turns, so that neither starves the other.
        let turn = [!self.has_widened, self.has_widened].into_iter().find_map(|widens| {
            if !widens {
                let piece = self.backlog.start(end, query.window_nanos(), now)?;
                if let Some(nanos) = resample.filter(|_| piece.range.end() > open_start) {
                    self.next_resample = now + Duration::from_nanos(nanos.unsigned_abs());
                }
                return Some(Turn::Compute { piece, deletes: self.deletes.clone() });
            }
            let range =
                self.changes.start(if looks_ahead { Timestamp::END } else { end }, query.window_nanos(), now)?.range;
            if range.end() > end {
                self.next_look_ahead = now + LOOK_AHEAD_EVERY;
            }
            let has_deletes = self.deletes.iter().any(|delete| delete.selection.range.overlaps(range));
            Some(Turn::Widen { range, has_deletes })
        })?;
        self.has_widened = matches!(turn, Turn::Widen { .. });
        self.last_turn = now;
        Some((query, turn))
    }

    pub(super) fn finish(&mut self, outcome: Result<PieceOutcome, Failure>, env: &Env, metrics: &ContinuousMetrics) {
        let backlog = if self.has_widened { &mut self.changes } else { &mut self.backlog };
        let PieceOutcome { from, written, due, .. } = outcome.unwrap_or_else(|panic| {
            // Nothing is known of such a piece, so all of its range has failed.
            PieceOutcome::new(backlog.running().map_or(Timestamp::MIN, |piece| piece.range.start()), Err(panic))
        });
        let now = env.clock.now();
        let code = written.as_ref().err().map(|failure| failure.code);
        backlog.finish(from, code, now - self.last_turn, now, &env.rng);
        self.backlog.add(due);
        metrics.runs.inc();
        self.last_run = Some(env.clock.wall());
        match written {
            Ok(0) => {}
            Ok(rows) => {
                metrics.rows_written.inc_by(rows);
                tracing::debug!(query = self.label, %from, rows, "a continuous query has written rows that differed");
            }
            Err(failure) => {
                metrics.errors.inc();
                self.warn(&failure, now);
            }
        }
    }

    /// Logs a failure, unless the last one is recent. Returns true if it has.
    fn warn(&mut self, failure: &Failure, now: Instant) -> bool {
        self.last_error.clone_from(&failure.message);
        let is_due = now >= self.next_warning;
        if is_due {
            self.next_warning = now + WARN_EVERY;
            let Failure { code, message: why, .. } = failure;
            tracing::warn!(query = self.label, %code, why, "a continuous query fails, and is tried again");
        }
        is_due
    }

    /// Returns the stored databases that it reads and writes; none while it cannot run.
    pub(super) fn databases(&self) -> &BTreeSet<DatabaseId> {
        &self.database_ids
    }

    /// Returns the stored database that it writes, unless it cannot run.
    pub(super) fn target(&self) -> Option<DatabaseId> {
        self.databases.as_ref().map(|databases| databases.target().id)
    }

    pub(super) fn last_run(&self, definition: &ContinuousDefinition, now: Instant) -> v1::ContinuousRun {
        // A query that was just created or taken over has not shown yet that it is current.
        let lag = self.has_caught_up.then(|| now.saturating_duration_since(self.current_at).as_nanos());
        v1::ContinuousRun {
            database: definition.database.clone(),
            name: definition.name.clone(),
            time: self.last_run.map(Timestamp::nanos),
            error: if self.is_failing() { self.last_error.clone() } else { String::new() },
            lag: lag.and_then(|lag| lag.try_into().ok()).unwrap_or(u64::MAX),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.backlog.running().or(self.changes.running()).is_some()
    }

    pub(super) fn is_failing(&self) -> bool {
        self.databases.is_none() || self.backlog.is_failing() || self.changes.is_failing()
    }

    pub(super) fn last_turn(&self) -> Instant {
        self.last_turn
    }

    pub(super) fn current_at(&self) -> Instant {
        self.current_at
    }

    pub(super) fn left(&self) -> QueryProgress {
        let mut backlog = self.backlog.left();
        backlog.add(self.changes.left().ranges().iter().copied());
        QueryProgress { databases: self.database_ids.clone(), backlog, deleted: self.deleted() }
    }

    fn deleted(&self) -> RangeSet {
        let mut deleted = RangeSet::default();
        deleted.add(self.deletes.iter().map(|delete| delete.selection.range));
        deleted
    }
}

/// Returns deletes of which only the times are known.
fn of_any_series(deleted: &RangeSet) -> Vec<SourceDelete> {
    let selections = deleted.ranges().iter().filter_map(|range| Selection::builder(*range).build().ok());
    selections.map(|selection| SourceDelete { selection, is_removal: false }).collect()
}
