//! Opens the views of single shards for a scan, and computes their first slices. A few values that need no disk are
//! read inline, because waking a thread would cost more. All else is read in turns.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::try_join_all;
use meridian_engine::View;
use meridian_env::{Class, Instant, TraceSpan, run, trace_span};
use meridian_query::Plan;
use meridian_raft::Group;
use meridian_shard::Shard;
use meridian_types::{Code, DatabaseId, Failure, ShardId};

use super::plan::{ScanPlan, ScanRun};
use super::split::{parts_max, split};
use super::turns::{ScanTurn, ShardScan, check_time};
use crate::read::ReadPath;
use crate::read::rules::{ViewPosition, ViewRules};
use crate::replicas::Replicas;
use crate::scan_memory::SliceMemory;

/// Looking up so many series and tag values in place costs no more than passing the work to the threads for scans.
const INLINE_LOOKUPS_MAX: usize = 256;
/// Most values that one scan reads inline, over all its shards.
const INLINE_VALUES_MAX: u64 = 1 << 15;

/// The database of a scan, with the version of the catalogue that the caller has.
#[derive(Clone, Copy)]
pub(super) struct ScannedDatabase {
    pub(super) id: DatabaseId,
    pub(super) map_version: u64,
    pub(super) rules: ViewRules,
}

/// Reads the shards of one scan.
pub(super) struct ShardReader<'a> {
    reads: &'a ReadPath,
    database: ScannedDatabase,
    plan: &'a ScanPlan,
    shards: usize,
    deadline: Instant,
    traced: &'a TraceSpan,
    /// Number of values that may still be read inline.
    inline_values: AtomicU64,
}

impl<'a> ShardReader<'a> {
    pub(super) fn new(
        reads: &'a ReadPath,
        database: ScannedDatabase,
        plan: &'a ScanPlan,
        shards: usize,
        deadline: Instant,
        traced: &'a TraceSpan,
    ) -> Self {
        Self { reads, database, plan, shards, deadline, traced, inline_values: AtomicU64::new(INLINE_VALUES_MAX) }
    }

    /// Returns the position in the log that the shard's result covers, and the parts of the result.
    pub(super) async fn rows(&self, group: Group<Shard>) -> Result<(ViewPosition, Vec<ShardScan>), Failure> {
        let _under_way = self.reads.process.metrics.scans.begin(self.reads.env.clock.now());
        let shard = ShardId(group.spec().group.0);
        let _traced = trace_span!(&self.reads.env, self.traced.trace(), "scan shard", %shard);
        let opened = try_views(&group, self.database, self.plan).transpose()?;
        let Some((position, views)) = opened.and_then(|(position, views)| Some((position, self.load_inline(views)?)))
        else {
            return Box::pin(self.read_in_turns(group, None)).await;
        };
        // Most shards have none of the series that a short query asks for.
        if views.iter().all(View::is_empty) {
            return Ok((position, Vec::new()));
        }
        check_time(&self.reads.process, self.deadline)?;
        let mut run = self.plan.run(views);
        if self.inline(|values| run.read_inline(values)).is_none() {
            return Box::pin(self.read_in_turns(group, Some((position, run)))).await;
        }
        let mut memory = SliceMemory::new(&self.reads.process.scan_memory, self.shards);
        memory.hold(run.bytes());
        Ok((position, vec![ShardScan { shard: position.witness.shard, memory, run }]))
    }

    /// Returns the position in the log, and the tags of the plan's measurement at that position unless they are many.
    pub(super) async fn tags(&self, group: Group<Shard>) -> Result<(ViewPosition, Option<Vec<String>>), Failure> {
        let database = self.database;
        let source = self.plan.sources().first().map(Arc::clone);
        let list = move |group: &Group<Shard>, machine: &Shard| {
            let position = checked_position(group, machine, database)?;
            let tags = machine.engine().tags(database.id, source.as_ref().map(|plan| &*plan.measurement));
            let tags: Vec<_> = tags.names().take(INLINE_LOOKUPS_MAX).map(str::to_owned).collect();
            Ok((position, (tags.len() < INLINE_LOOKUPS_MAX).then_some(tags)))
        };
        if let Some(machine) = group.machine().try_read() {
            return list(&group, &machine);
        }
        run(&*self.reads.env.work, Class::Scan, move || list(&group, &group.machine().read())).await
    }

    /// Returns the views with their cold series, unless loading these takes a thread.
    fn load_inline(&self, mut views: Vec<View>) -> Option<Vec<View>> {
        for view in views.iter_mut().filter(|view| view.has_cold_series()) {
            self.inline(|values| view.load_cold_inline(values))?;
        }
        Some(views)
    }

    /// Lets `read` spend values of the budget. Returns `None` if it is too long, needs the disk, or fails. A read in
    /// turns then finds out which it is.
    fn inline(&self, read: impl FnOnce(&mut u64) -> Option<()>) -> Option<()> {
        if !self.reads.env.work.allows_inline() {
            return None;
        }
        let mut values = self.inline_values.load(Ordering::Relaxed);
        let outcome = read(&mut values);
        self.inline_values.store(values, Ordering::Relaxed);
        outcome
    }

    async fn read_in_turns(
        &self,
        group: Group<Shard>,
        opened: Option<(ViewPosition, ScanRun)>,
    ) -> Result<(ViewPosition, Vec<ShardScan>), Failure> {
        check_time(&self.reads.process, self.deadline)?;
        let reads = self.reads.clone();
        let database = self.database;
        let plan = self.plan.clone();
        let shards = self.shards;
        let first = run(&*self.reads.env.work, Class::Scan, move || {
            reads.cold.check_may_fetch(&group, database.id, plan.sources().iter().map(|source| source.range))?;
            let parts_max = parts_max(&*reads.env.work, shards);
            // A run cannot be split, but its views were quick to open.
            let (position, runs) = match opened.filter(|_| parts_max == 1) {
                Some((position, run)) => (position, vec![run]),
                None => open_runs(&reads.replicas, &group, database, &plan, parts_max)?,
            };
            first_turns(&reads, position.witness.shard, runs, shards).map(|turns| (position, turns))
        });
        let (position, turns) = first.await?;
        let scans = turns.into_iter().map(|turn| turn.finish(self.reads, Some(self.deadline)));
        Ok((position, try_join_all(scans).await?))
    }
}

/// Opens the views of a shard, and starts a run over each of their parts. Reads files, but not under the shard's lock.
fn open_runs(
    replicas: &Replicas,
    group: &Group<Shard>,
    database: ScannedDatabase,
    plan: &ScanPlan,
    parts_max: usize,
) -> Result<(ViewPosition, Vec<ScanRun>), Failure> {
    let (position, mut views) = open_views(group, &group.machine().read(), database, plan)?;
    for view in &mut views {
        view.load_cold().map_err(|error| {
            replicas.files_failed(position.witness.shard, error, |engine| view.has_only_files_of(engine))
        })?;
    }
    if let [view] = &views[..]
        && let Some(parts) = split(&*replicas.env.work, plan, view, parts_max)
    {
        replicas.process.metrics.scans.split.inc();
        return Ok((position, parts.into_iter().map(|part| plan.run(vec![part])).collect()));
    }
    Ok((position, vec![plan.run(views)]))
}

/// Gives a single run its first turn. Parts are known to be long, so they leave the threads for short queries at once.
/// They share the memory that their shard has as one of the scan's `shards`.
fn first_turns(reads: &ReadPath, shard: ShardId, runs: Vec<ScanRun>, shards: usize) -> Result<Vec<ScanTurn>, Failure> {
    let parts = runs.len();
    runs.into_iter()
        .map(|run| ShardScan { shard, memory: SliceMemory::new(&reads.process.scan_memory, shards * parts), run })
        .map(|scan| if parts == 1 { scan.run_turn(reads, Class::Scan) } else { Ok(ScanTurn::Paused(scan)) })
        .collect()
}

/// Opens views of the shard in place, if that takes no time: no entry is being applied, and there are few series to
/// look up.
fn try_views(
    group: &Group<Shard>,
    database: ScannedDatabase,
    plan: &ScanPlan,
) -> Option<Result<(ViewPosition, Vec<View>), Failure>> {
    let machine = group.machine().try_read()?;
    let sources = plan.sources();
    let is_quick =
        |source: &Arc<Plan>| machine.engine().is_view_at_most(INLINE_LOOKUPS_MAX / sources.len(), database.id, source);
    (sources.len() <= INLINE_LOOKUPS_MAX && sources.iter().all(is_quick))
        .then(|| open_views(group, &machine, database, plan))
}

/// Opens a view for each source of the plan, all of one moment.
fn open_views(
    group: &Group<Shard>,
    machine: &Shard,
    database: ScannedDatabase,
    plan: &ScanPlan,
) -> Result<(ViewPosition, Vec<View>), Failure> {
    let position = checked_position(group, machine, database)?;
    let view = |source: &Arc<Plan>| match machine.engine().outdated(database.id, source) {
        Some(field) => Err(Failure::new(Code::TypeConflict, format!("field {field:?} has become a float field"))),
        None => Ok(machine.engine().view(database.id, source)),
    };
    Ok((position, plan.sources().iter().map(view).collect::<Result<_, _>>()?))
}

/// Returns the position of a shard, unless the caller has planned its scan by an outdated catalogue.
fn checked_position(group: &Group<Shard>, machine: &Shard, database: ScannedDatabase) -> Result<ViewPosition, Failure> {
    if machine.engine().is_dropped(database.id) {
        return Err(Failure::new(Code::NoDatabase, "the database was dropped"));
    }
    machine.check_fence(database.id, database.map_version)?;
    ViewPosition::of(group, machine, database.rules)
}
