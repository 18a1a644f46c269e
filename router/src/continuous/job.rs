//! The continuous queries as a job: asks each database for its changes, lets the queries take turns with their pieces,
//! and saves the progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_client::{ChangedRanges, Map, ShardPositions};
use meridian_env::{Class, Instant};
use meridian_frame::measurement_check;
use meridian_influxql::SourceDelete;
use meridian_proto::v1::JobKind;
use meridian_types::{ClusterVersion, ContinuousQueryId, DatabaseId, Failure, TimeRange, metrics};

use super::ContinuousQueries;
use super::piece::{PieceOutcome, PieceQuery};
use super::progress::{Progress, lowest};
use super::tracked::TrackedQuery;
use crate::catalogue::{Definitions, changing_deletes, read_all};
use crate::jobs::{Job, LeaderClock, Queue, RunLimits, Runner, Share, own_context};
use crate::process::Process;

/// Time between two questions for the changes of a database.
const POLL_EVERY: Duration = Duration::from_secs(5);
const SAVE_EVERY: Duration = Duration::from_mins(1);
/// Time from a change to its save. By then a short run has ended, and has checked its own writes.
const SAVE_DELAY: Duration = Duration::from_secs(12);

/// See the module.
pub(crate) struct ContinuousJob {
    service: Arc<ContinuousQueries>,
    clock: Arc<LeaderClock>,
    definitions: Arc<Definitions>,
    queries: BTreeMap<ContinuousQueryId, TrackedQuery>,
    /// One for each database that a query reads or writes.
    cursors: BTreeMap<DatabaseId, ChangeCursor>,
    /// See [`Progress::version`].
    version: ClusterVersion,
    /// Time since which there is progress to save.
    unsaved_since: Option<Instant>,
    next_save: Instant,
}

/// The place up to which the changes of a database are in the backlogs.
#[derive(Debug)]
struct ChangeCursor {
    /// `None` until the first answer. Only queries that compute all their windows wait for such a cursor.
    positions: Option<ShardPositions>,
    /// Start of the last question that was answered.
    current_at: Instant,
    /// `None` while a question is under way.
    next_poll: Option<Instant>,
    is_failing: bool,
    /// True while its positions are those that an earlier version has saved, so that its deletes may be of any release.
    is_inherited: bool,
}

impl Job for ContinuousJob {
    const KIND: JobKind = JobKind::ContinuousQueries;
    const NAME: &str = "continuous queries";
    const TICK: Duration = Duration::from_secs(1);
    const LIMITS: RunLimits = RunLimits { total: 4, share: 2 };

    type Service = ContinuousQueries;
    type Id = ContinuousQueryId;
    /// Those that have waited longest go first.
    type Turn = Instant;
    type Output = PieceOutcome;

    fn has_work(map: &Map) -> bool {
        !map.continuous_queries().is_empty()
    }

    fn note_lease(service: &ContinuousQueries, is_held: bool) {
        service.process.metrics.continuous.note_lease(is_held);
        service.runs.lock().runs.clear();
    }

    /// Begins where the last holder of the lease has saved its progress.
    async fn resume(service: Arc<ContinuousQueries>, runner: &mut Runner<Self>) -> Self {
        let mut saved = loop {
            match load(&service.process).await {
                Ok(saved) => break saved,
                Err(failure) => tracing::debug!(%failure, "the progress of the continuous queries is asked for again"),
            }
            service.process.env.clock.sleep(Self::TICK).await;
        };
        let now = service.process.env.clock.now();
        let since_save = runner.clock.time_at(now).nanos().saturating_sub(saved.time.nanos());
        let mut job = Self {
            service,
            clock: Arc::clone(&runner.clock),
            definitions: Arc::default(),
            queries: BTreeMap::new(),
            cursors: BTreeMap::new(),
            version: saved.version,
            unsaved_since: None,
            next_save: now + SAVE_EVERY.saturating_sub(Duration::from_nanos(since_save.try_into().unwrap_or(0))),
        };
        job.follow_map().await;
        // All queries were new to it, but that is no progress.
        job.unsaved_since = None;
        for (id, query) in &mut job.queries {
            // A saved backlog says nothing about other databases, even if they have the same names.
            if let Some(left) = saved.queries.remove(id).filter(|left| left.databases == *query.databases()) {
                query.resume(&left, now);
                for (_, cursor) in job.cursors.iter_mut().filter(|(id, _)| query.databases().contains(id)) {
                    cursor.positions.get_or_insert_with(|| saved.positions.clone());
                    cursor.is_inherited = saved.version < ClusterVersion::V0_6;
                }
            }
        }
        job
    }

    async fn tick(&mut self, runner: &mut Runner<Self>) {
        self.follow_map().await;
        let now = self.service.process.env.clock.now();
        self.follow_version(now);
        self.poll(now, runner);
        self.save(now, runner);
    }

    /// Also sets the gauges, because only here a query learns that it is current.
    fn queue(&mut self, now: Instant) -> Queue<ContinuousQueryId, Instant> {
        let time = self.clock.time_at(now);
        let mut queue = Queue::new();
        for (&id, query) in &mut self.queries {
            // A query waits for the first answer of each database. It would miss changes from before that.
            let mut cursors = query.databases().iter().map(|database| &self.cursors[database]);
            let polled_at =
                cursors.try_fold(now, |at, cursor| cursor.positions.as_ref().map(|_| at.min(cursor.current_at)));
            if let Some(polled_at) = polled_at {
                query.advance(time, polled_at);
            }
            let share = query.is_failing().then_some(Share::Failing);
            if query.is_running() {
                queue.add_running(share);
            } else if polled_at.is_some() {
                queue.add_due(id, query.last_turn(), share);
            }
        }
        let metrics = &self.service.process.metrics.continuous;
        let current_at = self.queries.values().map(TrackedQuery::current_at).min().unwrap_or(now);
        metrics.lag_seconds.set(now.saturating_duration_since(current_at).as_secs_f64());
        metrics.failing.set(self.queries.values().filter(|query| query.is_failing()).count() as i64);
        // The console and deletes ask for the last run of each query.
        let runs = self.definitions.iter().filter_map(|(id, query)| Some(self.queries.get(id)?.last_run(query, now)));
        let mut report = self.service.runs.lock();
        (report.runs, report.made_at) = (runs.collect(), Some(now));
        queue
    }

    fn start(&mut self, id: Self::Id, now: Instant) -> Option<BoxFuture<'static, Result<PieceOutcome, Failure>>> {
        let (query, turn) = self.queries.get_mut(&id)?.start(self.clock.time_at(now), now)?;
        let query = PieceQuery { service: Arc::clone(&self.service), id, query, clock: Arc::clone(&self.clock) };
        Some(async move { Ok(query.take_turn(turn).await) }.boxed())
    }

    fn finish(&mut self, id: Self::Id, mut outcome: Result<PieceOutcome, Failure>) {
        let Process { env, metrics, .. } = &self.service.process;
        let removed = outcome.as_mut().map(|outcome| std::mem::take(&mut outcome.removed)).unwrap_or_default();
        let Some(query) = self.queries.get_mut(&id) else { return };
        query.finish(outcome, env, &metrics.continuous);
        self.unsaved_since.get_or_insert(env.clock.now());
        // The shards report these too, but cannot tell the next rollup of a chain that they are no trims.
        if let Some(target) = query.target().filter(|_| !removed.is_empty()) {
            let deletes =
                Vec::from_iter(removed.into_iter().map(|selection| SourceDelete { selection, is_removal: true }));
            let time = self.clock.time_at(env.clock.now());
            self.queries.values_mut().for_each(|query| query.note_deletes(target, &deletes, time));
        }
    }

    fn is_done(&self) -> bool {
        !Self::has_work(&self.service.process.cluster.map())
    }
}

/// Returns the saved progress, once the map has all of its queries.
async fn load(process: &Process) -> Result<Progress, Failure> {
    let progress = process.cluster.load_continuous_progress(&own_context(process)).await?;
    process.cluster.refresh(&own_context(process)).await.map(|_| progress.into())
}

impl ContinuousJob {
    /// Adds and removes queries and cursors as the catalogue has changed.
    ///
    /// The definitions are part of the map, and are not reloaded on the side. A query must find its databases in the
    /// map that its definition is from, or a rename would make all its windows due.
    async fn follow_map(&mut self) {
        let Process { env, cluster, metrics, .. } = &self.service.process;
        let map = cluster.map();
        if !Arc::ptr_eq(&self.definitions, map.continuous_queries()) {
            self.definitions = Arc::clone(map.continuous_queries());
            let definitions = Arc::clone(&self.definitions);
            let all = meridian_env::run(&*env.work, Class::LongScan, move || read_all(&definitions)).await;
            self.queries.retain(|id, _| all.contains_key(id));
            for (id, query) in all {
                match self.queries.get_mut(&id) {
                    Some(known) => known.define(query),
                    None => {
                        let label = self.definitions[&id].to_string();
                        self.queries.insert(id, TrackedQuery::new(label, query, env.clock.now()));
                    }
                }
            }
        }
        let now = env.clock.now();
        for query in self.queries.values_mut() {
            if query.bind(&map, now, &metrics.continuous) {
                self.unsaved_since.get_or_insert(now);
            }
        }
        let used: BTreeSet<DatabaseId> = self.queries.values().flat_map(TrackedQuery::databases).copied().collect();
        // A cursor outlives its question, so that no answer meets a later cursor of the same database.
        self.cursors.retain(|id, cursor| used.contains(id) || cursor.next_poll.is_none());
        for id in used {
            let new = ChangeCursor {
                positions: None,
                current_at: now,
                next_poll: Some(now),
                is_failing: false,
                is_inherited: false,
            };
            self.cursors.entry(id).or_insert(new);
        }
    }

    /// Has all windows of the queries computed again whose values a release has corrected, once no router of an earlier
    /// one can write its own.
    fn follow_version(&mut self, now: Instant) {
        let map = self.service.process.cluster.map();
        // The new version must not be saved beside old positions.
        let has_caught_up = self.cursors.values().all(|cursor| !cursor.is_inherited);
        if self.version < ClusterVersion::V0_6 && map.cluster_version() >= ClusterVersion::V0_6 && has_caught_up {
            self.version = ClusterVersion::V0_6;
            let time = self.clock.time_at(now);
            self.queries.values_mut().for_each(|query| query.correct_for_0_6(&map, time));
            self.unsaved_since.get_or_insert(now);
        }
    }

    /// Asks the databases that are due for their changes.
    fn poll(&mut self, now: Instant, runner: &mut Runner<Self>) {
        let is_awaited = std::mem::take(&mut self.service.runs.lock().is_awaited);
        for (&database, cursor) in &mut self.cursors {
            // Ticks come a little late, which must not add a whole one.
            if cursor.next_poll.take_if(|due| is_awaited || *due <= now + Self::TICK / 2).is_some() {
                let after = cursor.positions.clone().unwrap_or_default();
                runner.call(
                    async move |cluster, context| cluster.changed_ranges(&context, database, &after).await,
                    move |job, changed| job.take_changes(database, now, changed),
                );
            }
        }
    }

    fn save(&mut self, now: Instant, runner: &mut Runner<Self>) {
        if self.unsaved_since.take_if(|since| now >= *since + SAVE_DELAY && now >= self.next_save).is_some() {
            self.next_save = now + SAVE_EVERY;
            let progress = self.progress(&self.service.process.cluster.map(), now).into();
            runner.save(
                async move |cluster, context| cluster.save_continuous_progress(&context, progress).await,
                |job| {
                    job.service.process.metrics.continuous.errors.inc();
                    job.unsaved_since.get_or_insert(job.service.process.env.clock.now());
                },
            );
        }
    }

    fn progress(&self, map: &Map, now: Instant) -> Progress {
        let databases = map.databases.values().filter_map(|database| {
            let positions = self.cursors.get(&database.id)?.positions.as_ref()?;
            Some((database.shards_in(TimeRange::ALL), positions))
        });
        let queries = self.queries.iter().filter(|(_, query)| {
            !query.databases().is_empty() && query.databases().iter().all(|id| self.cursors[id].positions.is_some())
        });
        Progress {
            positions: lowest(databases),
            queries: queries.map(|(id, query)| (*id, query.left())).collect(),
            time: self.clock.time_at(now),
            version: self.version,
        }
    }

    /// Adds the changes of a database to the backlogs. `began` is the start of the question.
    fn take_changes(&mut self, database: DatabaseId, began: Instant, changed: Result<ChangedRanges, Failure>) {
        let Some(cursor) = self.cursors.get_mut(&database) else { return };
        cursor.next_poll = Some(began + POLL_EVERY);
        let was_failing = std::mem::replace(&mut cursor.is_failing, changed.is_err());
        let changed = match changed {
            Ok(changed) => changed,
            Err(failure) => {
                if !was_failing {
                    tracing::warn!(%database, %failure, "continuous queries cannot learn the changes of a database");
                }
                self.service.process.metrics.continuous.errors.inc();
                return;
            }
        };
        // A query that computes all its windows has nothing to learn from the deletes before its time.
        let is_first = cursor.positions.is_none();
        // Before version 0.5, not every trim has protected its windows, so any delete may be one.
        let knows_trims = !std::mem::take(&mut cursor.is_inherited)
            && self.service.process.cluster.map().cluster_version() >= ClusterVersion::V0_5;
        let deletes = changing_deletes(&changed).filter(|_| !is_first && knows_trims);
        let deletes = Vec::from_iter(deletes.map(|selection| SourceDelete { selection, is_removal: false }));
        let has_deletes = !changed.deletes.is_empty();
        let ChangedRanges { ranges, of_measurements, positions, .. } = changed;
        cursor.positions = Some(positions);
        cursor.current_at = began;
        if is_first || has_deletes || !ranges.is_empty() || !of_measurements.is_empty() {
            self.unsaved_since.get_or_insert(began);
            let time = self.clock.time_at(began);
            let map = self.service.process.cluster.map();
            // Any name that a query reads may be that of a metric.
            let names =
                map.measurements(database).map(|(name, _)| name.as_str()).filter(|name| *name != metrics::MEASUREMENT);
            let mut named = BTreeMap::<_, Vec<_>>::new();
            names.for_each(|name| named.entry(measurement_check(name)).or_default().push(name));
            let mut written = vec![(None, &ranges)];
            for (check, ranges) in &of_measurements {
                match named.get(check) {
                    Some(names) => written.extend(names.iter().map(|name| (Some(*name), ranges))),
                    // A check that fits no known name may stand for any measurement.
                    None => written.push((None, ranges)),
                }
            }
            for query in self.queries.values_mut().filter(|query| query.databases().contains(&database)) {
                written.iter().for_each(|(name, ranges)| query.note_writes(database, *name, ranges, time));
                query.note_deletes(database, &deletes, time);
            }
        }
    }
}
