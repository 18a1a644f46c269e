//! Undoes a mistake: restores a database under another name, carries over what was written since, and swaps the names.
//! A command that dies leaves the live database as it was. Why: `docs/internals/design/undo.md`.

mod feed; // carries over the newest rows
mod lineage; // the retention policies from then until now
mod replay; // carries over the writes in restore points
mod report; // what the operator is told
mod writer; // writes the rows that are carried over

use std::path::{Path, PathBuf};

use meridian_archive::{Archive, SavedState};
use meridian_meta::{Catalogue, Refused, RestoreStage, SkippedWrites, UndoSpec, UndoStep};
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, Duration, Failure, Kind, RestoreId, TimeRange, Timestamp, limits};

use self::feed::LiveFeeds;
use self::lineage::Lineage;
use self::replay::LaterPoints;
pub use self::report::UndoReport;
use self::writer::CarriedRows;
use super::plan::RestorePlan;
use super::stored::StoredBackup;
use super::{CatalogueStep, DatabaseChoice, RestoreOptions, RestoreRun, choice, rows, send_step};
use crate::clock::ClusterClock;
use crate::session::{AdminSession, CLEAN_UP_MAX, RENEW_EVERY, Step, of_read};

/// Writes are paused once a pass over the change feed takes less than this.
const LAST_PASS_MAX: std::time::Duration = std::time::Duration::from_secs(2);
/// Passes after which a pause is tried in any case.
const PASSES_MAX: u32 = 20;
/// Pauses after which the command gives up.
const PAUSES_MAX: u32 = 3;
/// The length of the longest name of a database.
const NAME_CHARACTERS_MAX: usize = 64;

/// The operator's choices for an undo.
#[derive(Clone, Default, Debug)]
pub struct UndoOptions {
    /// Name of the database.
    pub database: String,
    /// A time before the mistake.
    pub at: Timestamp,
    /// The writes that arrived in this range are not carried over.
    pub skipped_writes: Option<TimeRange>,
    /// The rows whose own time is in this range are not carried over.
    pub skipped_rows: Option<TimeRange>,
    /// Retention of all policies, in place of the longer of then and now.
    pub retention: Option<Duration>,
    /// Folder with room for the database's part of one shard.
    pub scratch: PathBuf,
    /// True to give up the rows of the cold objects that the backup lacks.
    pub accepts_data_loss: bool,
    /// True to check and report, and change nothing.
    pub dry_run: bool,
}

/// Undoes all deletes and drops in a database since a time, and the writes that the options name.
pub async fn undo(session: &AdminSession, archive: &Archive, options: &UndoOptions) -> Result<UndoReport, Failure> {
    let status = session.interruptible(session.status()).await?;
    let clock = ClusterClock::of(session, &status);
    clock.check()?;
    let target = session.interruptible(session.catalogue()).await?;
    if target.cluster_version() < ClusterVersion::V0_5 {
        return Err(Refused::NotYet { since: ClusterVersion::V0_5, written: target.cluster_version() }.into());
    }
    let chosen = choice::choose_own(session, archive, &target, options.at, clock.now());
    let state = session.interruptible(Box::pin(chosen)).await?;
    let lock = match options.dry_run {
        true => None,
        false => session.interruptible(Box::pin(choice::lock(session, archive, state.id()))).await?,
    };
    let undone = async {
        let planned = UndoRun::plan(session, (archive, state), options, (&status, target), clock);
        let run = session.interruptible(Box::pin(planned)).await?;
        Box::pin(run.run()).await
    };
    let undone = undone.await;
    if let Some(lock) = lock {
        lock.release().await;
    }
    undone
}

/// An undo under way.
struct UndoRun<'a> {
    restore: RestoreRun<'a>,
    options: &'a UndoOptions,
    spec: UndoSpec,
    lineage: Lineage,
    later: LaterPoints<'a>,
    /// The catalogue of the cluster when the command began.
    target: Catalogue,
}

impl<'a> UndoRun<'a> {
    async fn plan(
        session: &'a AdminSession,
        (archive, state): (&'a Archive, SavedState),
        options: &'a UndoOptions,
        (status, target): (&v1::ClusterStatusReply, Catalogue),
        clock: ClusterClock,
    ) -> Result<Self, Failure> {
        let UndoOptions { database, skipped_writes, skipped_rows, retention, .. } = options;
        let choices = format!("{} {retention:?}", state.id());
        let skipped = SkippedWrites { by_arrival: *skipped_writes, by_row_time: *skipped_rows };
        let kept_name = name_for_replaced(&target, database, state.time());
        let later = LaterPoints::read(session, archive, &state, &target, clock.now()).await?;
        later.check_covers(*skipped_writes)?;
        let backup = StoredBackup::open(archive, state, Some(options.at)).await?;
        let lineage = Lineage::trace(database, &backup.catalogue, &later, &target).await?;
        lineage.check_skipped(skipped, &target)?;
        let name = if lineage.live.is_some() { kept_name } else { database.clone() };
        let spec = lineage.undo_spec(database, (skipped, choices), (&backup.catalogue, &target));
        let restore_options = RestoreOptions {
            at: Some(options.at),
            database: Some(DatabaseChoice {
                name: lineage.saved.name.clone(),
                new_name: Some(name.clone()),
                scratch: options.scratch.clone(),
            }),
            retention: *retention,
            accepts_data_loss: options.accepts_data_loss,
            ..RestoreOptions::default()
        };
        let content = (lineage.restored_as(name), lineage.is_unbroken().then_some(&**database));
        // The rows that an earlier command has loaded take their space already.
        let status = target.undos().values().all(|undo| undo.spec != spec).then_some(status);
        let restore_plan =
            RestorePlan::of_undo(session, &backup, content, &restore_options, (status, &target), clock.now());
        let restore_plan = Box::pin(restore_plan).await?;
        if let (Some(status), Some(live)) = (status, &lineage.live) {
            later.check_space(live, (status, &target), clock.now()).await?;
        }
        report::describe_plan(session, &lineage, (&backup.catalogue, &target));
        let id = RestoreId(session.env.rng.u64());
        let restore = RestoreRun { session, id, backup, plan: restore_plan, clock };
        Ok(Self { restore, options, spec, lineage, later, target })
    }

    async fn run(&self) -> Result<UndoReport, Failure> {
        let RestoreRun { session, id, .. } = self.restore;
        let scratch = self.options.scratch.join(format!("meridian-undo-{id}"));
        let outcome = if self.options.dry_run {
            session.interruptible(Box::pin(self.rehearse(&scratch))).await
        } else {
            session.interruptible(Box::pin(self.begin())).await?;
            let outcome = tokio::select! {
                biased;
                outcome = session.interruptible(Box::pin(self.load_and_publish(&scratch))) => outcome,
                // The publication ends the restore too.
                ended = self.restore.renew() => Err(Failure { code: Code::Unknown, ..ended }),
            };
            // If this fails as well, the cluster ends a pause after seconds, and the restore after an hour.
            match &outcome {
                Err(failure) if failure.kind() == Kind::Fix && !session.is_interrupted() => {
                    drop(session.within(CLEAN_UP_MAX, self.restore.step(CatalogueStep::End(false))).await);
                }
                Err(_) => drop(session.within(CLEAN_UP_MAX, self.end_pause()).await),
                Ok(_) => self.await_new_names().await,
            }
            outcome
        };
        rows::remove_scratch(session, scratch).await;
        outcome
    }

    /// Reads all that would be carried over, and writes nothing.
    async fn rehearse(&self, scratch: &Path) -> Result<UndoReport, Failure> {
        let mut rows = CarriedRows::counting(self);
        let ends = Box::pin(replay::carry(self, &mut rows, None, scratch)).await?;
        LiveFeeds::new(self, &ends).carry(&mut rows).await?;
        Ok(self.finish(rows))
    }

    /// Stages the undo, or takes over the one that a dead command has left.
    async fn begin(&self) -> Result<(), Failure> {
        let RestoreRun { session, plan, .. } = &self.restore;
        session.begin(Step::Stage);
        if let Some((earlier, undo)) =
            self.target.undos().iter().find(|(_, undo)| undo.spec.database == self.spec.database)
        {
            // Its writes that are still on their way must not arrive after newer ones.
            let silence = RENEW_EVERY + RENEW_EVERY / 2;
            session.notice(format!("an earlier undo has not ended: waiting {silence:?} to see that it no longer runs"));
            session.env.clock.sleep(silence).await;
            let renewed = self.target.restores().get(earlier).map_or(0, |restore| restore.renewed);
            let take_over =
                CatalogueStep::Stage(RestoreStage::Undo(UndoStep::TakeOver(*earlier, renewed)).encode().into());
            if undo.spec == self.spec {
                self.restore.step(take_over).await.map_err(of_read)?;
                session.notice("going on where it stopped".into());
            } else {
                let id = RestoreId(session.env.rng.u64());
                send_step(session, id, take_over).await.map_err(of_read)?;
                send_step(session, id, CatalogueStep::End(false)).await.map_err(of_read)?;
                session.notice("it had other options, so what it has loaded is removed".into());
            }
        }
        self.restore.step(CatalogueStep::Begin(plan.name.clone().unwrap_or_default())).await.map_err(of_read)?;
        self.step(UndoStep::Begin(self.spec.clone())).await
    }

    async fn load_and_publish(&self, scratch: &Path) -> Result<UndoReport, Failure> {
        let RestoreRun { session, id, .. } = self.restore;
        for stage in &self.restore.plan.stages {
            self.restore.stage(stage).await.map_err(of_read)?;
        }
        let staged = session.catalogue().await?;
        let undo = staged.undos().get(&id).ok_or(Refused::RestoreEnded)?;
        let mut rows = CarriedRows::writing(self, &staged).await?;
        self.check_nothing_missed(&rows)?;
        session.begin(Step::Load);
        let ends =
            Box::pin(replay::carry(self, &mut rows, Some((&staged, &undo.loaded)), scratch)).await.map_err(of_read)?;
        if self.lineage.live.is_some() {
            self.catch_up(LiveFeeds::new(self, &ends), &mut rows, undo.pause).await?;
        } else {
            session.begin(Step::Publish);
            self.restore.step(CatalogueStep::End(true)).await?;
        }
        Ok(self.finish(rows))
    }

    /// Follows the live database until little is left, carries that over during a pause, and swaps the names.
    async fn catch_up(&self, mut feeds: LiveFeeds<'_>, rows: &mut CarriedRows<'_>, paused: u32) -> Result<(), Failure> {
        let session = self.restore.session;
        for pause in paused + 1..=paused + PAUSES_MAX {
            session.begin(Step::CarryOver);
            for _ in 0..PASSES_MAX {
                let began = session.env.clock.now();
                feeds.carry(rows).await.map_err(of_read)?;
                if session.env.clock.now() < began + LAST_PASS_MAX {
                    break;
                }
            }
            session.begin(Step::Pause);
            self.step(UndoStep::Pause(pause)).await?;
            if self.await_fences().await? {
                feeds.carry(rows).await.map_err(of_read)?;
                self.step(UndoStep::Carried(pause)).await?;
                session.begin(Step::Publish);
                match self.restore.step(CatalogueStep::End(true)).await {
                    Err(failure) if failure.code == Code::Restoring => {}
                    outcome => return outcome,
                }
            }
        }
        let text = format!(
            "the newest rows could not be carried over within a pause of {:?}, in {PAUSES_MAX} attempts: see that \
             `meridian cluster status` is healthy, or slow down the writers, and run the command again",
            std::time::Duration::from_nanos(limits::UNDO_PAUSE_NANOS_MAX)
        );
        Err(Failure::new(Code::NotReady, text))
    }

    /// Waits until no shard takes writes to the live database. Returns false if the pause has ended first.
    async fn await_fences(&self) -> Result<bool, Failure> {
        let RestoreRun { session, id, .. } = self.restore;
        let mut known = None;
        for attempt in 0.. {
            let catalogue = session.catalogue_unless(known.as_ref()).await?;
            if !catalogue.undos().get(&id).ok_or(Refused::RestoreEnded)?.is_paused {
                break;
            }
            if !self.has_pending_fence(&catalogue) {
                return Ok(true);
            }
            known = Some(catalogue);
            session.pause(attempt.min(1)).await;
        }
        Ok(false)
    }

    /// Waits until the shards refuse routers that have missed the publication, and would read the replaced database.
    async fn await_new_names(&self) {
        let session = self.restore.session;
        let fenced = async {
            let mut known = None;
            for attempt in 0.. {
                let catalogue = session.catalogue_unless(known.as_ref()).await?;
                if !self.has_pending_fence(&catalogue) {
                    break;
                }
                known = Some(catalogue);
                session.pause(attempt).await;
            }
            Ok(())
        };
        if let Err(failure) = session.interruptible(session.within(session.timeout, fenced)).await {
            session.notice(format!(
                "warning: the undo is complete, but queries may still read the replaced database until all shards have \
                 learned of it: see `meridian cluster status`; {failure}"
            ));
        }
    }

    fn has_pending_fence(&self, catalogue: &Catalogue) -> bool {
        self.spec.replaced.iter().any(|database| catalogue.is_pending(*database))
    }

    async fn end_pause(&self) -> Result<(), Failure> {
        let catalogue = self.restore.session.catalogue().await?;
        match catalogue.undos().get(&self.restore.id).filter(|undo| undo.is_paused) {
            Some(undo) => self.step(UndoStep::Proceed(undo.pause)).await,
            None => Ok(()),
        }
    }

    async fn step(&self, step: UndoStep) -> Result<(), Failure> {
        self.restore.stage(&RestoreStage::Undo(step)).await.map_err(of_read)
    }

    /// Refuses to go on without rows that an undo to a later time would bring back.
    fn check_nothing_missed(&self, rows: &CarriedRows<'_>) -> Result<(), Failure> {
        let may_miss = rows.report.has_unknown_deletes() && !self.options.accepts_data_loss;
        let Some(later) = self.later.next_state.filter(|_| may_miss) else { return Ok(()) };
        let text = format!(
            "the restore points have a gap after {}, and rows that were written and removed since would not come back. \
             The archive goes on until {later}: if the mistake came after the gap, give an --at just before it. \
             Otherwise add --accept-data-loss",
            self.later.times.1
        );
        Err(Failure::new(Code::BadRequest, text))
    }

    fn finish(&self, rows: CarriedRows<'_>) -> UndoReport {
        let mut report = rows.report;
        report.kept_as = self.restore.plan.name.clone().filter(|_| self.lineage.live.is_some());
        report
    }
}

/// Returns the name under which the restored database is staged, and under which the replaced one is kept.
fn name_for_replaced(target: &Catalogue, database: &str, time: Timestamp) -> String {
    let digits = time.to_string().chars().filter(char::is_ascii_digit).take(14).collect::<String>();
    let mut names = (1..=limits::DATABASES_MAX + 1).map(|number| {
        let suffix = if number == 1 { format!("_undone_{digits}") } else { format!("_undone_{digits}_{number}") };
        String::from_iter(database.chars().take(NAME_CHARACTERS_MAX - suffix.len()).chain(suffix.chars()))
    });
    names.find(|name| target.database(name).is_none()).expect("there are more names than databases")
}
