//! One group in the runner: its schedule, its state, and changes of its definition.

use std::sync::Arc;

use meridian_env::Backoff;
use meridian_proto::v1;
use meridian_rules::{GroupState, GroupStatus, RuleGroup};
use meridian_types::Failure;

use crate::jobs::Schedule;
use crate::rules::evaluation::Interrupted;
use crate::rules::files::decoded;
use crate::rules::notifier::Notifier;
use crate::rules::{RuleService, group_id};

const BACKOFF: Backoff = Backoff::from_millis(500, 5_000);
/// Time between two looks for alerts that are about to expire.
const REFRESH_EVERY_MS: i64 = 15_000;

/// A group as the catalogue has it.
pub(super) struct DefinedGroup {
    pub(super) id: u64,
    database: Arc<str>,
    state: GroupState,
    waits_for: Vec<u64>,
    /// The last time that is known to be done, or else the one that was due when its file was loaded.
    from_ms: i64,
}

/// See the module.
pub(super) struct TrackedGroup {
    pub(super) database: Arc<str>,
    pub(super) schedule: Schedule,
    /// Ids of the groups whose recordings it reads.
    pub(super) waits_for: Vec<u64>,
    pub(super) is_running: bool,
    state: GroupState,
    /// The definition for its next evaluation, if that is another one.
    next_definition: Option<Arc<RuleGroup>>,
    is_removed: bool,
    /// The last time that is done, with the clock at its start and the seconds that it took.
    last: Option<(i64, (i64, f64))>,
    /// Attempts in a row that were interrupted, and the clock before which there is no other.
    interruptions: (u32, i64),
    refreshed_at: i64,
}

impl DefinedGroup {
    /// Reads all files, which are in the order of their databases.
    pub(super) fn all(stored: &v1::RuleFiles) -> Result<Vec<Self>, Failure> {
        let mut all = Vec::new();
        for files in stored.files.chunk_by(|a, b| a.database == b.database) {
            let mut groups = Vec::new();
            for file in files {
                groups.extend(
                    decoded(file)?.into_iter().map(|group| (group_id(file, &group.name), file, Arc::new(group))),
                );
            }
            let dependencies = meridian_rules::dependencies(&Vec::from_iter(groups.iter().map(|(.., group)| &**group)));
            for ((id, file, group), inputs) in groups.iter().zip(dependencies) {
                let done = stored.progress.as_ref().and_then(|progress| progress.evaluated_ms.get(id).copied());
                all.push(Self {
                    id: *id,
                    database: file.database.as_str().into(),
                    state: GroupState::new(Arc::clone(group)),
                    waits_for: inputs.into_iter().map(|index| groups[index].0).collect(),
                    from_ms: done.unwrap_or(file.loaded / 1_000_000 - group.query_offset_ms),
                });
            }
        }
        Ok(all)
    }
}

impl TrackedGroup {
    /// Begins with a time that may be done already. Evaluating it again tells which series the rules have.
    pub(super) fn new(DefinedGroup { database, state, waits_for, from_ms, .. }: DefinedGroup) -> Self {
        Self {
            database,
            schedule: Schedule::new(state.group.interval_ms, state.group.query_offset_ms, from_ms),
            waits_for,
            is_running: false,
            state,
            next_definition: None,
            is_removed: false,
            last: None,
            interruptions: (0, i64::MIN),
            refreshed_at: 0,
        }
    }

    pub(super) fn redefined(self, DefinedGroup { state, waits_for, .. }: DefinedGroup) -> Self {
        let mut next = Self { waits_for, next_definition: Some(state.group), is_removed: false, ..self };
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
        self.schedule.due_at().max(self.interruptions.1)
    }

    /// Returns its place in the queue. Groups that are up to date go first, and then those that have waited longest.
    pub(super) fn turn(&self, now_ms: i64) -> (bool, i64) {
        let is_behind = self.schedule.due_at() + self.state.group.interval_ms <= now_ms;
        (is_behind, self.last.map_or(i64::MIN, |(_, (began_ms, _))| began_ms))
    }

    /// Gives up the times that cannot be made up for.
    pub(super) fn limit_backlog(&mut self, now_ms: i64, service: &RuleService) {
        let skipped = self.schedule.limit_backlog(now_ms);
        if skipped > 0 {
            let (database, group) = (&*self.database, &*self.state.group.name);
            tracing::warn!(database, group, skipped, "evaluations of a group of rules are skipped");
            service.process.metrics.rules.skipped.inc_by(skipped);
        }
    }

    pub(super) fn start(&mut self) -> GroupState {
        self.is_running = true;
        self.state.clone()
    }

    pub(super) fn finish(
        &mut self,
        outcome: Result<GroupState, Interrupted>,
        began_ms: i64,
        service: &RuleService,
        notifier: &Notifier<'_>,
    ) {
        let (now_ms, metrics) = (service.now_ms(), &service.process.metrics.rules);
        let (database, group) = (&*self.database, &*self.state.group.name);
        self.is_running = false;
        match outcome {
            Ok(state) => {
                for (before, rule) in self.state.rules.iter().zip(&state.rules) {
                    if let Some(error) = rule.error.as_ref().filter(|_| before.error.is_none()) {
                        tracing::warn!(database, group, rule = rule.rule().name, error, "a rule fails");
                    }
                }
                self.state = state;
                metrics.evaluations.inc_by(self.state.rules.len() as u64);
                metrics.errors.inc_by(self.failing_rules() as u64);
                self.last = Some((self.schedule.next(), (began_ms, (now_ms - began_ms) as f64 / 1e3)));
                self.interruptions = (0, i64::MIN);
                self.schedule.advance(now_ms);
                // A group that is only slow must not keep its alerts to itself.
                let is_behind = self.schedule.due_at() <= began_ms;
                self.notify(now_ms, is_behind, service, notifier);
            }
            Err(Interrupted(failure)) => {
                if self.interruptions.0 == 0 {
                    tracing::warn!(database, group, %failure, "a group of rules waits for its database");
                }
                let pause = BACKOFF.pause(&service.process.env.rng, self.interruptions.0);
                self.interruptions = (self.interruptions.0 + 1, now_ms + pause.as_millis() as i64);
                self.schedule.interrupt();
            }
        }
        self.follow_definition();
    }

    /// Sends the alerts again that would soon expire.
    pub(super) fn refresh_alerts(&mut self, now_ms: i64, service: &RuleService, notifier: &Notifier<'_>) {
        if now_ms.abs_diff(self.refreshed_at) >= REFRESH_EVERY_MS.unsigned_abs() {
            self.notify(now_ms, true, service, notifier);
        }
    }

    /// Returns the last time that is done.
    pub(super) fn progress(&self) -> Option<i64> {
        (!self.is_removed).then(|| self.last.map_or(self.schedule.next(), |(time_ms, _)| time_ms))
    }

    pub(super) fn failing_rules(&self) -> usize {
        self.state.rules.iter().filter(|rule| rule.error.is_some()).count()
    }

    /// Returns what other routers show, if that has changed. It is empty for a group that is gone.
    pub(super) fn status(&self, bytes_max: usize) -> Option<Vec<u8>> {
        let (_, evaluated) = self.last.filter(|_| self.interruptions.0 == 0)?;
        // While it catches up, the status that the last router has left is newer.
        let is_current = self.schedule.due_at() > evaluated.0;
        match self.is_removed {
            true => Some(Vec::new()),
            false => is_current.then(|| GroupStatus::of(&self.state, Some(evaluated), bytes_max).encode()),
        }
    }

    fn notify(&mut self, now_ms: i64, is_behind: bool, service: &RuleService, notifier: &Notifier<'_>) {
        self.refreshed_at = now_ms;
        let link = |query: &str| service.process.config.alerting.link_to(&self.database, query);
        notifier.send(&self.database, self.state.notifications(now_ms, is_behind, link));
    }

    fn follow_definition(&mut self) {
        if let Some(group) = self.next_definition.take_if(|_| !self.is_running).filter(|new| *new != self.state.group) {
            self.schedule = self.schedule.changed(group.interval_ms, group.query_offset_ms);
            self.state.redefine(group);
        }
    }
}
