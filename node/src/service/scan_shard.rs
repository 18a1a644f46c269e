//! Reads single shards for a scan. A few values that need no disk are read inline, because waking a thread would cost
//! more. All else is read on the threads for scans, in turns, so that other queries are served in between, and the work
//! ends if the caller has gone.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meridian_engine::{Reading, Step, StoreError, View};
use meridian_env::{Class, Env, Instant, run};
use meridian_query::{ExecError, Plan};
use meridian_raft::{Group, JobError};
use meridian_types::{Code, DatabaseId, Failure, ShardId, Witness};

use super::scan_plan::{ScanAnswer, ScanPlan, ScanRun};
use crate::node::Node;
use crate::shard::Shard;

/// Longest turn of one query on a shard while others wait.
const TURN_MAX: Duration = Duration::from_millis(5);
/// Longest turn while no other query waits. After it, the query counts as long, and ends if its caller has gone.
const ALONE_MAX: Duration = Duration::from_millis(25);

/// Looking up so many series and tag values in place costs no more than passing the work to the threads for scans.
const INLINE_LOOKUPS_MAX: usize = 256;
/// Most values that one scan reads inline, over all its shards.
const INLINE_VALUES_MAX: u64 = 1 << 15;

/// The database of a scan, with the version of the catalogue that the caller has.
#[derive(Clone, Copy)]
pub(super) struct ScannedDatabase {
    pub(super) id: DatabaseId,
    pub(super) map_version: u64,
}

/// Reads the shards of one scan.
pub(super) struct ShardReader<'a> {
    node: &'a Node,
    database: ScannedDatabase,
    plan: &'a ScanPlan,
    deadline: Instant,
    /// Number of values that may still be read inline.
    inline_values: AtomicU64,
}

impl<'a> ShardReader<'a> {
    pub(super) fn new(node: &'a Node, database: ScannedDatabase, plan: &'a ScanPlan, deadline: Instant) -> Self {
        Self { node, database, plan, deadline, inline_values: AtomicU64::new(INLINE_VALUES_MAX) }
    }

    /// Returns the position in the log that the shard's result covers, and the result unless it is empty.
    pub(super) async fn rows(&self, group: Group<Shard>) -> Result<(Witness, Option<ScanAnswer>), Failure> {
        let _under_way = self.node.metrics.scans.begin(self.node.env.clock.now());
        let seen = try_views(&group, self.database, self.plan).transpose()?;
        if let Some((witness, views)) = &seen {
            // Most shards have none of the series that a short query asks for.
            if views.iter().all(View::is_empty) {
                return Ok((*witness, None));
            }
            self.check_time()?;
            if let Some(answer) = self.read_inline(views) {
                return Ok((*witness, Some(answer)));
            }
        }
        let (witness, answer) = Box::pin(self.read_in_turns(group, seen)).await?;
        Ok((witness, Some(answer)))
    }

    /// Returns the position in the log, and the tags of the plan's measurement at that position unless they are many.
    pub(super) async fn tags(&self, group: Group<Shard>) -> Result<(Witness, Option<Vec<String>>), Failure> {
        let (database, source) = (self.database, self.plan.sources().first().map(Arc::clone));
        let list = move |machine: &Shard| {
            check_database(machine, database)?;
            let tags = machine.engine().tags(database.id, source.as_ref().map(|plan| &*plan.measurement));
            let tags: Vec<_> = tags.names().take(INLINE_LOOKUPS_MAX).map(str::to_owned).collect();
            Ok((machine.witness(), (tags.len() < INLINE_LOOKUPS_MAX).then_some(tags)))
        };
        if let Some(machine) = group.machine().try_read() {
            return list(&machine);
        }
        run(&*self.node.env.work, Class::Scan, move || list(&group.machine().read())).await
    }

    /// Returns `None` if the read is too long, needs the disk, or fails. A read in turns then finds out which it is.
    fn read_inline(&self, views: &[View]) -> Option<ScanAnswer> {
        // The cost of functions at steps does not follow from the number of values.
        let (ScanPlan::Rows(_), [view], true) = (self.plan, views, self.node.env.work.allows_inline()) else {
            return None;
        };
        let (mut run, mut values) = (self.plan.run(), self.inline_values.load(Ordering::Relaxed));
        let read = view.read_inline(run.needed(), &mut values);
        self.inline_values.store(values, Ordering::Relaxed);
        read?.into_iter().try_for_each(|rows| run.push(0, rows)).ok()?;
        run.finish().ok()
    }

    async fn read_in_turns(
        &self,
        group: Group<Shard>,
        seen: Option<(Witness, Vec<View>)>,
    ) -> Result<(Witness, ScanAnswer), Failure> {
        let (shard, work) = (ShardId(group.spec().group.0), &*self.node.env.work);
        let failed = |error| self.node.scan_failed(shard, error);
        self.check_time()?;
        let (env, database, plan) = (self.node.env.clone(), self.database, self.plan.clone());
        let first = move || -> Result<ScanTurn, ScanError> {
            let (witness, views) = match seen {
                Some(seen) => seen,
                None => open_views(&group.machine().read(), database, &plan)?,
            };
            let readings = views.into_iter().map(View::read).enumerate().collect();
            ShardScan { env, witness, readings, run: plan.run() }.run_turn(Class::Scan)
        };
        let mut turn = run(work, Class::Scan, first).await.map_err(failed)?;
        loop {
            match turn {
                ScanTurn::Done(answer) => return Ok(answer),
                ScanTurn::Paused(left) => {
                    self.check_time()?;
                    turn = run(work, Class::LongScan, move || left.run_turn(Class::LongScan)).await.map_err(failed)?;
                }
            }
        }
    }

    fn check_time(&self) -> Result<(), Failure> {
        match self.node.env.clock.now() < self.deadline {
            true => Ok(()),
            false => Err(Failure::new(Code::Unreachable, "the query took longer than its timeout")),
        }
    }
}

/// Reads one shard for a query, turn by turn.
struct ShardScan {
    env: Env,
    witness: Witness,
    /// Unread series, by the number of the plan that asks for them.
    readings: VecDeque<(usize, Reading)>,
    run: ScanRun,
}

/// Result of one turn.
enum ScanTurn {
    Done((Witness, ScanAnswer)),
    Paused(Box<ShardScan>),
}

impl ShardScan {
    /// Reads until the end, or until others should have their turn. Runs in a job of `class`. Long reads leave the
    /// class `Scan` to the short ones. Short reads stay in it to their end, because behind long ones they would wait
    /// for many turns.
    fn run_turn(mut self, class: Class) -> Result<ScanTurn, ScanError> {
        let (began, steps_max, mut is_long) = (self.env.clock.now(), self.env.work.steps_max(), None);
        for steps in 0_usize.. {
            if self.readings.is_empty() {
                return Ok(ScanTurn::Done((self.witness, self.run.finish()?)));
            }
            let took = self.env.clock.now() - began;
            if steps >= steps_max || took >= ALONE_MAX {
                break;
            }
            if self.env.work.has_waiting(class) {
                let is_turn_over = match (class, is_long) {
                    (Class::Scan, Some(is_long)) => is_long,
                    (Class::Scan, None) => *is_long.insert(self.is_long()?),
                    _ => took >= TURN_MAX,
                };
                if is_turn_over {
                    break;
                }
            }
            let (source, reading) = &mut self.readings[0];
            match reading.step(self.run.needed()).map_err(ScanError::Files)? {
                Step::Rows(rows) => self.run.push(*source, rows)?,
                Step::Nothing => {}
                Step::End => drop(self.readings.pop_front()),
            }
        }
        Ok(ScanTurn::Paused(Box::new(self)))
    }

    fn is_long(&mut self) -> Result<bool, ScanError> {
        for (_, reading) in &mut self.readings {
            if reading.is_long().map_err(ScanError::Files)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Opens views of the shard in place, if that takes no time: no entry is being applied, and there are few series to
/// look up.
fn try_views(
    group: &Group<Shard>,
    database: ScannedDatabase,
    plan: &ScanPlan,
) -> Option<Result<(Witness, Vec<View>), Failure>> {
    let machine = group.machine().try_read()?;
    let sources = plan.sources();
    let is_quick =
        |source: &Arc<Plan>| machine.engine().is_view_at_most(INLINE_LOOKUPS_MAX / sources.len(), database.id, source);
    sources.iter().all(is_quick).then(|| open_views(&machine, database, plan))
}

/// Opens a view for each source of the plan, all of one moment.
fn open_views(machine: &Shard, database: ScannedDatabase, plan: &ScanPlan) -> Result<(Witness, Vec<View>), Failure> {
    check_database(machine, database)?;
    let view = |source: &Arc<Plan>| match machine.engine().outdated(database.id, source) {
        Some(field) => Err(Failure::new(Code::TypeConflict, format!("field {field:?} has become one of floats"))),
        None => Ok(machine.engine().view(database.id, source)),
    };
    Ok((machine.witness(), plan.sources().iter().map(view).collect::<Result<_, _>>()?))
}

fn check_database(machine: &Shard, database: ScannedDatabase) -> Result<(), Failure> {
    match machine.engine().is_dropped(database.id) {
        true => Err(Failure::new(Code::NoDatabase, "the database was dropped")),
        false => machine.check_fence(database.id, database.map_version),
    }
}

/// Reason why a scan has no result.
enum ScanError {
    /// The request cannot be answered.
    Request(Failure),
    /// The replica's own files failed.
    Files(StoreError),
}

impl From<ExecError> for ScanError {
    fn from(error: ExecError) -> Self {
        Self::Request(Failure::new(error.code(), error.to_string()))
    }
}

impl From<Failure> for ScanError {
    fn from(failure: Failure) -> Self {
        Self::Request(failure)
    }
}

impl Node {
    /// Returns the failure for the caller. Takes a replica with damaged files out of service, and halts the node if its
    /// disk fails.
    fn scan_failed(&self, shard: ShardId, error: ScanError) -> Failure {
        let error = match error {
            ScanError::Request(failure) => return failure,
            ScanError::Files(error) => crate::shard::failed(error),
        };
        let message = format!("{} cannot read its replica of {shard}: {error}", self.id);
        match error {
            JobError::Halt(halt) => self.halt(halt),
            error => self.report_damage(shard, &error.to_string()),
        }
        Failure::new(Code::Moved, message).retry_after_ms(100)
    }
}
