//! Linearizable reads of shards that this node leads. Gets the read index of each shard, opens a view of it, and runs
//! the plan over all views at the same time, off the async threads. The results are merged here, so the caller gets one
//! answer for each node. A caller that asks several nodes confirms the leaders itself, by the votes in their answers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all, try_join3};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use meridian_engine::{Reading, Step, StoreError, View};
use meridian_env::{Class, Clock, Env, Instant, Work, deadline, run};
use meridian_proto::v1;
use meridian_query::{ExecError, Plan};
use meridian_raft::{FailedRead, Group, JobError, ReadError, UnconfirmedReads};
use meridian_types::{Code, DatabaseId, Failure, ShardId, Witness};
use tonic::Status;

use super::proposal::FailureWithLeader;
use super::scan_plan::{ScanAnswer, ScanPlan, ScanRun};
use super::{Node, not_leader, status};
use crate::shard::Shard;

/// Batches of up to so many rows are encoded in place, because passing them to the threads for scans would cost more.
const INLINE_ROWS_MAX: usize = 1_024;

/// Longest turn of one query on a shard while others wait.
const TURN_MAX: Duration = Duration::from_millis(5);
/// Longest turn while no other query waits. After it, the query counts as long, and ends if its caller has gone.
const ALONE_MAX: Duration = Duration::from_millis(25);

/// Looking up so many series and tag values in place costs no more than passing the work to the threads for scans.
const INLINE_LOOKUPS_MAX: usize = 256;

/// Stream of the parts of an answer.
pub(super) type ReplyStream = BoxStream<'static, Result<v1::ScanReply, Status>>;

/// Answers a scan: first the witnesses, then batches as the caller takes them. If the first part takes long, sends
/// progress messages before it. Dropping the answer, or the wait for it, ends the work.
pub(super) async fn serve(node: Node, request: v1::ScanRequest) -> Result<ReplyStream, FailureWithLeader> {
    let every = Duration::from_millis(request.sign_every_ms.into());
    let (clock, is_reading) = (Arc::clone(&node.env.clock), Arc::default());
    let mut answer = answer(node, request, Arc::clone(&is_reading)).boxed();
    if every.is_zero() {
        return answer.await;
    }
    match deadline(&*clock, clock.now() + every, &mut answer).await {
        Ok(answer) => answer,
        Err(_) => Ok(with_progress(clock, every, answer, is_reading)),
    }
}

/// Sends progress messages while shards are read, then the answer. Sends none while only the confirmation by a majority
/// is missing, because another node may lead by then.
fn with_progress(
    clock: Arc<dyn Clock>,
    every: Duration,
    answer: BoxFuture<'static, Result<ReplyStream, FailureWithLeader>>,
    is_reading: Arc<AtomicBool>,
) -> ReplyStream {
    let sign = || futures::stream::once(async { Ok(v1::ScanReply { at_work: true, ..Default::default() }) }).boxed();
    let parts = futures::stream::unfold(Some(answer), move |answer| {
        let (clock, is_reading) = (Arc::clone(&clock), Arc::clone(&is_reading));
        async move {
            let mut answer = answer?;
            loop {
                if let Ok(answer) = deadline(&*clock, clock.now() + every, &mut answer).await {
                    let refused = |refused| futures::stream::once(async { Err(status(refused)) }).boxed();
                    return Some((answer.unwrap_or_else(refused), None));
                }
                if is_reading.load(Ordering::Relaxed) {
                    return Some((sign(), Some(answer)));
                }
            }
        }
    });
    sign().chain(parts.flatten()).boxed()
}

/// Returns the answer once its first part is ready. `is_reading` is true while shards are being read. The shards are
/// read while their leaders are being confirmed. Nothing is returned before that, unless the caller confirms the
/// leaders itself.
async fn answer(
    node: Node,
    request: v1::ScanRequest,
    is_reading: Arc<AtomicBool>,
) -> Result<ReplyStream, FailureWithLeader> {
    let plain = |failure: Failure| (failure, None);
    let groups = groups_of(&node, &request.shards).map_err(plain)?;
    let plan = ScanPlan::decode(&request.plan).map_err(|e| plain(Failure::new(e.code(), e.to_string())))?;
    let database = DatabaseId(request.database);
    let until = node.env.clock.now() + Duration::from_millis(request.deadline_ms.into());
    let (_, unconfirmed) = Group::prepare_read(&groups, until).await.map_err(refused)?;
    let held = |other: &v1::ShardRef| node.shard(other.shard, other.incarnation).ok()?.held_vote();
    let mut votes: Vec<_> = request.others.iter().filter_map(held).collect();
    let catalogue = if request.catalogue { read_catalogue(&node, until).await } else { None };
    votes.extend(node.meta.held_vote().filter(|_| request.catalogue));
    let scans = groups.into_iter().map(|group| scan(&node, group, database, plan.clone(), until));
    is_reading.store(true, Ordering::Relaxed);
    let scans = try_join_all(scans).inspect(|_| is_reading.store(false, Ordering::Relaxed));
    let confirmed =
        |unconfirmed: UnconfirmedReads| unconfirmed.confirm().map(move |confirmed| confirmed.map_err(refused));
    // A failed scan does not end the call. Only a confirmed leader may return the failure, and a confirmation under way
    // must not be dropped.
    let (scans, claims, catalogue_version) = if request.others.is_empty() {
        let version = async {
            let (version, reads) = catalogue?;
            reads.confirm().await.ok().map(|()| version)
        };
        let (scans, (), version) = try_join3(scans.map(Ok), confirmed(unconfirmed), version.map(Ok)).await?;
        (scans, Vec::new(), version)
    } else {
        let (scans, mut claims) = (scans.await, unconfirmed.claims());
        if scans.is_err() {
            confirmed(unconfirmed).await?;
        }
        let (version, reads) = catalogue.unzip();
        claims.extend(reads.iter().flat_map(UnconfirmedReads::claims));
        (scans, claims, version)
    };
    let (witnesses, answers): (Vec<Witness>, _) = scans.map_err(plain)?.into_iter().unzip();
    for Witness { shard, index, .. } in &witnesses {
        tracing::debug!(%shard, %index, "reads");
    }
    let witnesses = witnesses.into_iter().map(Into::into).collect();
    let start = v1::ScanStart { witnesses, claims, votes, catalogue_version };
    Ok(stream(Arc::clone(&node.env.work), &plan, start, plan.merged(answers)))
}

/// Returns the replicas of some shards, at least one. A shard that is named several times is read once.
pub(super) fn groups_of(node: &Node, shards: &[v1::ShardRef]) -> Result<Vec<Group<Shard>>, Failure> {
    let mut groups = BTreeMap::new();
    for asked in shards {
        groups.insert(asked.shard, node.shard(asked.shard, asked.incarnation)?);
    }
    if groups.is_empty() {
        return Err(Failure::new(Code::BadRequest, "a scan names no shard"));
    }
    Ok(groups.into_values().collect())
}

/// Returns the failure of a read that this node may not answer.
pub(super) fn refused((spec, error): FailedRead) -> FailureWithLeader {
    let shard = ShardId(spec.group.0);
    match error {
        ReadError::Moved(leader) => not_leader(&shard, leader),
        ReadError::Unconfirmed(why) => {
            (Failure::new(Code::NoLeader, format!("{shard}: {why}")).retry_after_ms(100), None)
        }
    }
}

/// Returns the version of the catalogue if this node leads it, and the confirmation that is still needed. Without one,
/// the caller asks elsewhere, so a problem of the catalogue never fails the scan of a shard.
async fn read_catalogue(node: &Node, until: Instant) -> Option<(u64, UnconfirmedReads)> {
    if !node.meta.is_leader() {
        return None;
    }
    let (_, reads) = Group::prepare_read(std::slice::from_ref(&node.meta), until).await.ok()?;
    Some((node.catalogue().version(), reads))
}

/// Streams the witnesses, and the batches as the caller takes them.
fn stream(work: Arc<dyn Work>, plan: &ScanPlan, start: v1::ScanStart, answer: ScanAnswer) -> ReplyStream {
    // With a limit for each group, rows beyond it are skipped, so the number of remaining rows is unknown.
    let is_counted = plan.sources().iter().all(|source| source.group_limit.is_none());
    let parts = futures::stream::unfold(Some((Some(start), answer)), move |left| {
        let work = Arc::clone(&work);
        async move {
            let (start, answer) = left?;
            let is_small = is_counted && answer.rows_at_most().is_some_and(|rows| rows <= INLINE_ROWS_MAX);
            let (batch, left) = match is_small {
                true => take_batch(answer),
                false => run(&*work, Class::Scan, || take_batch(answer)).await,
            };
            let part = v1::ScanReply { start, batch: batch.into(), end: left.is_none(), at_work: false };
            Some((Ok(part), left.map(|left| (None, left))))
        }
    });
    parts.boxed()
}

/// Returns the next batch, which is empty if there is none, and the rest behind it.
fn take_batch(mut answer: ScanAnswer) -> (Vec<u8>, Option<ScanAnswer>) {
    let batch = answer.next_batch();
    let is_done = answer.is_done();
    (batch, (!is_done).then_some(answer))
}

/// Reads one shard. Returns the result, and the position in the log that it covers. Reads in turns, so that other
/// queries are served in between, and the work ends if the caller has gone.
async fn scan(
    node: &Node,
    group: Group<Shard>,
    database: DatabaseId,
    plan: ScanPlan,
    deadline: Instant,
) -> Result<(Witness, ScanAnswer), Failure> {
    let env = node.env.clone();
    let _under_way = node.metrics.scans.begin(env.clock.now());
    let shard = ShardId(group.spec().group.0);
    let failed = |error| node.scan_failed(shard, error);
    let seen = match try_views(&group, database, &plan) {
        // Most shards have none of the series that a short query asks for.
        Some(Ok((witness, views))) if views.iter().all(View::is_empty) => {
            return Ok((witness, plan.run().finish().map_err(|e| failed(e.into()))?));
        }
        seen => seen.transpose()?,
    };
    let in_time = || match node.env.clock.now() < deadline {
        true => Ok(()),
        false => Err(Failure::new(Code::Unreachable, "the query took longer than its timeout")),
    };
    in_time()?;
    let first = move || -> Result<ScanTurn, ScanError> {
        let (witness, views) = match seen {
            Some(seen) => seen,
            None => open_views(&group.machine().read(), database, &plan)?,
        };
        let readings = views.into_iter().map(View::read).enumerate().collect();
        ShardScan { env, witness, readings, run: plan.run() }.run_turn(Class::Scan)
    };
    let mut turn = run(&*node.env.work, Class::Scan, first).await.map_err(failed)?;
    loop {
        match turn {
            ScanTurn::Done(answer) => return Ok(answer),
            ScanTurn::Paused(left) => {
                in_time()?;
                let next = move || left.run_turn(Class::LongScan);
                turn = run(&*node.env.work, Class::LongScan, next).await.map_err(failed)?;
            }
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
    database: DatabaseId,
    plan: &ScanPlan,
) -> Option<Result<(Witness, Vec<View>), Failure>> {
    let machine = group.machine().try_read()?;
    let sources = plan.sources();
    let is_quick =
        |source: &Arc<Plan>| machine.engine().is_view_at_most(INLINE_LOOKUPS_MAX / sources.len(), database, source);
    sources.iter().all(is_quick).then(|| open_views(&machine, database, plan))
}

/// Opens a view for each source of the plan, all of one moment.
fn open_views(machine: &Shard, database: DatabaseId, plan: &ScanPlan) -> Result<(Witness, Vec<View>), Failure> {
    if machine.engine().is_dropped(database) {
        return Err(Failure::new(Code::NoDatabase, "the database was dropped"));
    }
    let view = |source: &Arc<Plan>| match machine.engine().outdated(database, source) {
        Some(field) => Err(Failure::new(Code::TypeConflict, format!("field {field:?} has become one of floats"))),
        None => Ok(machine.engine().view(database, source)),
    };
    Ok((machine.witness(), plan.sources().iter().map(view).collect::<Result<_, _>>()?))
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
