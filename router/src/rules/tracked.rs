//! One group of the job: its schedule, its state, and changes of its definition.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_env::Backoff;
use meridian_proto::v1;
use meridian_rules::{GroupState, GroupStatus, RecordedSeries, RuleGroup, Sending};
use meridian_types::{Failure, Mutant};

use super::database::TrackedDatabase;
use super::files::{decoded, in_load_order};
use super::notifier::Notifier;
use super::schedule::Schedule;
use super::{RuleService, group_id};

const BACKOFF: Backoff = Backoff::from_millis(500, 5_000);
/// Time between two looks for alerts that are about to expire.
const REFRESH_EVERY_MS: i64 = 15_000;
/// A group that has waited for so long shows an error.
const WAIT_SHOWN_MS: i64 = 10_000;
/// Time within which the holder of the lease learns of a new file.
const NEW_FILE_MS: i64 = 5_000;

/// A group as the catalogue has it.
pub(super) struct DefinedGroup {
    pub(super) id: u64,
    pub(super) database: Arc<str>,
    pub(super) state: GroupState,
    waits_for: Vec<u64>,
    earlier_recorders: Vec<u64>,
    /// The last time that is known to be done.
    done_ms: Option<i64>,
    /// The time that was due when its file was loaded.
    first_ms: i64,
}

/// See the module.
pub(super) struct TrackedGroup {
    pub(super) database: Arc<str>,
    pub(super) schedule: Schedule,
    /// Ids of the groups whose recordings it needs.
    pub(super) waits_for: Vec<u64>,
    /// Ids of the groups that keep a series if this one records it too.
    pub(super) earlier_recorders: Vec<u64>,
    /// The clock at the start of the evaluation that is under way.
    running_since_ms: Option<i64>,
    state: GroupState,
    /// The definition for its next evaluation, if that is another one.
    next_definition: Option<Arc<RuleGroup>>,
    is_removed: bool,
    last: Option<LastEvaluation>,
    /// The clock when this router has taken the group.
    taken_at_ms: i64,
    /// The number of attempts in a row that were interrupted, and the reason for the first.
    interruptions: Option<(u32, String)>,
    /// The reason why it cannot run.
    stall: Option<String>,
    /// True if its last evaluation has done without a shard that its database has lost.
    is_independent: bool,
    /// The clock before which there is no other attempt.
    retry_at_ms: i64,
    refreshed_at: i64,
}

#[derive(Clone, Copy)]
struct LastEvaluation {
    /// The time that it was for.
    time_ms: i64,
    /// The clock at its start.
    began_ms: i64,
    /// The clock at its end.
    ended_ms: i64,
}

/// The place of a group in the queue. Groups that are up to date go first, and then those that have waited longest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupTurn {
    is_behind: bool,
    last_began_ms: Option<i64>,
}

impl DefinedGroup {
    /// Reads all files, which are in the order of their databases.
    pub(super) fn all(stored: &v1::RuleFiles) -> Result<Vec<Self>, Failure> {
        let mut all = Vec::new();
        for files in stored.files.chunk_by(|a, b| a.database == b.database) {
            let mut groups = Vec::new();
            for file in in_load_order(files) {
                groups.extend(
                    decoded(file)?.into_iter().map(|group| (group_id(file, &group.name), file, Arc::new(group))),
                );
            }
            let definitions = Vec::from_iter(groups.iter().map(|(.., group)| &**group));
            let dependencies = meridian_rules::dependencies(&definitions);
            let recorders = meridian_rules::earlier_recorders(&definitions);
            let ids = |indices: &BTreeSet<usize>| indices.iter().map(|index| groups[*index].0).collect();
            for (index, (id, file, group)) in groups.iter().enumerate() {
                let first_ms = file.loaded / 1_000_000 - group.query_offset_ms;
                let done_ms = stored.progress.as_ref().and_then(|progress| {
                    progress.evaluated_ms.get(id).copied().or(progress.others_ms.filter(|time| *time >= first_ms))
                });
                all.push(Self {
                    id: *id,
                    database: file.database.as_str().into(),
                    state: GroupState::new(Arc::clone(group)),
                    waits_for: ids(&dependencies[index]),
                    earlier_recorders: ids(&recorders[index]),
                    done_ms,
                    first_ms,
                });
            }
        }
        Ok(all)
    }

    /// Returns the time at which another router has left it, unless it is new. Without saved progress, as after a
    /// restore, no router is known to have waited for the samples before its first time.
    pub(super) fn left_at(&self, now_ms: i64, wait_ms: i64) -> Option<i64> {
        let loaded_ms = self.first_ms + self.state.group.query_offset_ms;
        self.done_ms.or((now_ms - loaded_ms > NEW_FILE_MS).then_some(self.first_ms - wait_ms))
    }
}

impl TrackedGroup {
    /// Begins with a time that may be done already. Evaluating it again tells which series the rules have.
    pub(super) fn new(
        DefinedGroup { database, state, waits_for, earlier_recorders, done_ms, first_ms, .. }: DefinedGroup,
        now_ms: i64,
    ) -> Self {
        let from_ms = done_ms.unwrap_or(first_ms);
        Self {
            database,
            schedule: Schedule::new(state.group.interval_ms, state.group.query_offset_ms, from_ms),
            waits_for,
            earlier_recorders,
            running_since_ms: None,
            state,
            next_definition: None,
            is_removed: false,
            last: None,
            taken_at_ms: now_ms,
            interruptions: None,
            stall: None,
            is_independent: false,
            retry_at_ms: i64::MIN,
            refreshed_at: 0,
        }
    }

    pub(super) fn redefined(self, DefinedGroup { state, waits_for, earlier_recorders, .. }: DefinedGroup) -> Self {
        let mut next =
            Self { waits_for, earlier_recorders, next_definition: Some(state.group), is_removed: false, ..self };
        next.follow_definition();
        next
    }

    /// Returns it without rules. Its next evaluation ends their series.
    pub(super) fn removed(self) -> Self {
        let empty = RuleGroup { rules: Vec::new(), ..RuleGroup::clone(&self.state.group) };
        let mut next = Self { waits_for: Vec::new(), next_definition: Some(Arc::new(empty)), is_removed: true, ..self };
        next.follow_definition();
        next
    }

    /// True once a removed group has ended its series.
    pub(super) fn is_done(&self) -> bool {
        self.is_removed && !self.state.has_orphans()
    }

    /// Returns the clock from which it may run.
    pub(super) fn starts_at(&self) -> i64 {
        self.schedule.due_at().max(self.retry_at_ms)
    }

    pub(super) fn turn(&self, now_ms: i64) -> GroupTurn {
        let is_behind = self.schedule.due_at() + self.state.group.interval_ms <= now_ms;
        GroupTurn { is_behind, last_began_ms: self.last.map(|last| last.began_ms) }
    }

    pub(super) fn is_running(&self) -> bool {
        self.running_since_ms.is_some()
    }

    /// True once this router has evaluated it.
    pub(super) fn has_run(&self) -> bool {
        self.last.is_some()
    }

    pub(super) fn recorded_series(&self) -> impl Iterator<Item = RecordedSeries> {
        self.state.recorded_series()
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interruptions.is_some()
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.stall.is_some()
    }

    /// True if it is due, but samples that it may read have yet to arrive.
    pub(super) fn waits_for_senders(&self, database: &TrackedDatabase, now_ms: i64) -> bool {
        self.schedule.due_at() <= now_ms
            && !database.senders.allows(self.schedule, now_ms)
            && self.state.reads_series()
            && !Mutant::IgnoreSenders.is_planted()
    }

    /// True if its database has lost a shard, and it has not shown yet that it can do without.
    pub(super) fn may_need_lost_shard(&self, database: &TrackedDatabase) -> bool {
        database.senders.failure().is_some() && !self.is_independent && self.state.reads_series()
    }

    /// Finds out whether it cannot run. Returns true if there is a new reason.
    pub(super) fn note_stall(&mut self, database: &TrackedDatabase, now_ms: i64) -> bool {
        // A group that keeps its pace is not stalled, even if it stays behind late senders.
        let next_in_pace_ms = self.last.map_or(self.taken_at_ms, |last| last.ended_ms + self.state.group.interval_ms);
        let has_waited = now_ms - self.schedule.due_at().max(next_in_pace_ms) >= WAIT_SHOWN_MS;
        let reason = match (&self.interruptions, database.senders.failure()) {
            (Some((_, reason)), _) => reason,
            _ if !has_waited => return false,
            (_, Some(reason)) => reason,
            _ if self.is_running() => return false,
            _ if self.waits_for_senders(database, now_ms) => "it waits for samples that senders have yet to deliver",
            _ => "it waits for other groups",
        };
        let is_new = self.stall.as_deref() != Some(reason);
        if is_new {
            if self.stall.is_none() {
                let database = &*self.database;
                tracing::warn!(database, group = self.state.group.name, reason, "a group of rules cannot run");
            }
            self.stall = Some(reason.to_owned());
        }
        is_new
    }

    /// Gives up the times that cannot be made up for.
    pub(super) fn limit_backlog(&mut self, now_ms: i64, service: &RuleService) {
        let skipped = self.schedule.limit_backlog(now_ms);
        if skipped > 0 {
            let database = &*self.database;
            let group = &*self.state.group.name;
            tracing::warn!(database, group, skipped, "evaluations of a group of rules are skipped");
            service.process.metrics.rules.skipped.inc_by(skipped);
        }
    }

    /// Returns a copy of the state for an evaluation. It counts only if the evaluation succeeds.
    pub(super) fn start(&mut self, now_ms: i64, database: &TrackedDatabase) -> GroupState {
        self.is_independent = database.senders.failure().is_some();
        self.running_since_ms = Some(now_ms);
        self.state.clone()
    }

    /// Takes the next state. After a failure, the group is evaluated again for the same time. Returns true if its
    /// status is to be shown.
    pub(super) fn finish(
        &mut self,
        outcome: Result<GroupState, Failure>,
        database: &TrackedDatabase,
        service: &RuleService,
        notifier: &Notifier,
    ) -> bool {
        let began_ms = self.running_since_ms.take().expect("only a group that runs is finished");
        let now_ms = service.now_ms();
        let is_shown = match outcome {
            Ok(state) => {
                self.take_state(state, service);
                self.last = Some(LastEvaluation { time_ms: self.schedule.next(), began_ms, ended_ms: now_ms });
                self.interruptions = None;
                self.stall = None;
                self.retry_at_ms = i64::MIN;
                self.schedule.advance(now_ms);
                // A group that is only slow, or that follows late senders, must not keep its alerts to itself. But the
                // last router may have sent and shown newer states than those of the times that it has left.
                let is_behind = self.schedule.due_at() <= self.taken_at_ms.min(began_ms)
                    || self.schedule.due_at() <= began_ms && !self.waits_for_senders(database, began_ms);
                self.notify(now_ms, is_behind, database, service, notifier);
                !is_behind || self.is_removed
            }
            Err(failure) => {
                let (count, _) = self.interruptions.get_or_insert((0, failure.message));
                self.retry_at_ms = now_ms + BACKOFF.pause(&service.process.env.rng, *count).as_millis() as i64;
                *count += 1;
                self.is_independent = false;
                self.schedule.interrupt();
                false
            }
        };
        self.follow_definition();
        is_shown
    }

    /// Sends the alerts again that would soon expire. Those of a group that cannot run are left to expire.
    pub(super) fn refresh_alerts(
        &mut self,
        now_ms: i64,
        database: &TrackedDatabase,
        service: &RuleService,
        notifier: &Notifier,
    ) {
        if !self.is_stalled() && now_ms.abs_diff(self.refreshed_at) >= REFRESH_EVERY_MS.unsigned_abs() {
            self.notify(now_ms, true, database, service, notifier);
        }
    }

    /// Returns the last time that is done.
    pub(super) fn progress(&self) -> Option<i64> {
        (!self.is_removed).then(|| self.last.map_or(self.schedule.next(), |last| last.time_ms))
    }

    pub(super) fn failing_rules(&self) -> usize {
        self.state.rules.iter().filter(|rule| rule.error.is_some()).count()
    }

    /// Returns what other routers show. It is empty for a group that is gone.
    pub(super) fn status(&self, bytes_max: usize) -> Vec<u8> {
        if self.is_removed {
            return Vec::new();
        }
        let evaluated = self.last.map(|last| (last.began_ms, (last.ended_ms - last.began_ms) as f64 / 1e3));
        let mut status = GroupStatus::of(&self.state, evaluated, bytes_max);
        if let Some(reason) = &self.stall {
            status.fail(&format!("the group cannot run: {reason}"));
        }
        status.encode()
    }

    fn take_state(&mut self, state: GroupState, service: &RuleService) {
        let database = &*self.database;
        for (before, rule) in self.state.rules.iter().zip(&state.rules) {
            if let Some(error) = rule.error.as_ref().filter(|_| before.error.is_none()) {
                tracing::warn!(database, group = state.group.name, rule = rule.rule().name, error, "a rule fails");
            }
        }
        self.state = state;
        let metrics = &service.process.metrics.rules;
        metrics.evaluations.inc_by(self.state.rules.len() as u64);
        metrics.errors.inc_by(self.failing_rules() as u64);
    }

    fn notify(
        &mut self,
        now_ms: i64,
        is_behind: bool,
        database: &TrackedDatabase,
        service: &RuleService,
        notifier: &Notifier,
    ) {
        self.refreshed_at = now_ms;
        let link = |query: &str| service.process.config.alerting.link_to(&self.database, query);
        let sending = Sending { now_ms, is_behind, all_groups_run: !database.has_stalled_group };
        notifier.send(&self.database, self.state.notifications(sending, link));
    }

    /// Waits for the end of an evaluation, whose state would replace the new definition.
    fn follow_definition(&mut self) {
        if !self.is_running()
            && let Some(group) = self.next_definition.take().filter(|new| *new != self.state.group)
        {
            self.schedule = self.schedule.changed(group.interval_ms, group.query_offset_ms);
            self.state.redefine(group);
        }
    }
}
