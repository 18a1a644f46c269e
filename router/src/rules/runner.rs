//! Evaluates the groups while this router holds the lease: follows their files, starts those that are due, and passes
//! on their alerts, status and progress. All calls run side by side as jobs, and only their outcomes change the state.

mod publisher; // the status that the leader lacks, pure
mod tracked; // one group and its schedule

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use meridian_env::{Class, Context, Instant};
use meridian_proto::v1;
use meridian_rules::GroupState;
use meridian_types::{Code, Failure};

use self::publisher::StatusPublisher;
use self::tracked::{DefinedGroup, TrackedGroup};
use super::RuleService;
use super::evaluation::{GroupRun, Interrupted};
use super::notifier::Notifier;

/// Time between two looks at the map, and between two publications of the status.
const TICK: Duration = Duration::from_millis(500);
/// A router that soon loses the lease again must also leave some progress.
const FIRST_SAVE_AFTER: Duration = Duration::from_secs(5);
const SAVE_EVERY: Duration = Duration::from_mins(1);
/// Groups that run at a time, and those of one database. So one that does not answer holds up no other.
const RUNNING_MAX: usize = 32;
const DATABASE_RUNNING_MAX: usize = 4;

/// See the module.
struct Runner<'a> {
    service: &'a Arc<RuleService>,
    notifier: &'a Notifier<'a>,
    groups: BTreeMap<u64, TrackedGroup>,
    /// The version of the files that the groups are of; `None` before the first answer.
    rules_version: Option<u64>,
    is_reading: bool,
    jobs: FuturesUnordered<BoxFuture<'a, JobOutcome>>,
    publisher: StatusPublisher,
    next_save: Instant,
}

/// A call that has ended.
enum JobOutcome {
    Read(Result<(u64, Vec<DefinedGroup>), Failure>),
    /// With the id of the group, and the clock at its start.
    Evaluated(u64, i64, Result<GroupState, Interrupted>),
    Published(Result<u64, Failure>),
    Saved(Result<(), Failure>),
}

/// Runs until no group is left.
pub(super) async fn run(service: &Arc<RuleService>, notifier: &Notifier<'_>) {
    let clock = &service.process.env.clock;
    let mut runner = Runner {
        service,
        notifier,
        groups: BTreeMap::new(),
        rules_version: None,
        is_reading: false,
        jobs: FuturesUnordered::new(),
        publisher: StatusPublisher::default(),
        next_save: clock.now() + FIRST_SAVE_AFTER,
    };
    let mut next_tick = clock.now();
    while runner.rules_version != Some(0) || !runner.groups.is_empty() || !runner.publisher.is_idle() {
        let next_due = runner.start_evaluations();
        tokio::select! {
            biased;
            () = clock.sleep_until(next_tick) => {
                runner.tick();
                next_tick = clock.now() + TICK;
            }
            Some(outcome) = runner.jobs.next() => runner.take(outcome),
            () = clock.sleep(next_due) => {}
        }
    }
}

impl Runner<'_> {
    fn tick(&mut self) {
        let (service, now_ms) = (self.service, self.service.now_ms());
        let process = &service.process;
        let context = Context::own(process.env.clock.now() + process.config.request_timeout());
        if !self.is_reading && self.rules_version != Some(process.cluster.map().rules_version()) {
            self.is_reading = true;
            self.jobs.push(read_groups(service, context.clone()).map(JobOutcome::Read).boxed());
        }
        if let Some(groups) = self.publisher.begin(process.env.clock.now()) {
            let context = context.clone();
            let publishing = async move { process.cluster.publish_rule_status(&context, groups).await };
            self.jobs.push(publishing.map(JobOutcome::Published).boxed());
        }
        if process.env.clock.now() >= self.next_save {
            self.next_save = process.env.clock.now() + SAVE_EVERY;
            let evaluated = self.groups.iter().filter_map(|(id, group)| Some((*id, group.progress()?)));
            let progress = v1::RuleProgress { evaluated_ms: evaluated.collect() };
            let saving = async move { process.cluster.save_rule_progress(&context, progress).await };
            self.jobs.push(saving.map(JobOutcome::Saved).boxed());
        }
        // An evaluation may wait for long, and the alerts must not expire meanwhile.
        self.groups.values_mut().for_each(|group| group.refresh_alerts(now_ms, service, self.notifier));
        let lag_ms = self.groups.values().map(|group| now_ms - group.schedule.due_at()).max().unwrap_or(0);
        process.metrics.rules.lag_seconds.set(lag_ms.max(0) as f64 / 1e3);
        process.metrics.rules.failing.set(self.groups.values().map(TrackedGroup::failing_rules).sum::<usize>() as i64);
    }

    /// Starts the groups that are due, the earliest first. Returns the time until another one is.
    fn start_evaluations(&mut self) -> Duration {
        let (service, now_ms) = (self.service, self.service.now_ms());
        let mut running: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for group in self.groups.values_mut() {
            match group.is_running {
                true => *running.entry(Arc::clone(&group.database)).or_default() += 1,
                false => group.limit_backlog(now_ms, service),
            }
        }
        let is_due = |group: &TrackedGroup| group.starts_at() <= now_ms;
        let waits = |group: &TrackedGroup| {
            let mut inputs = group.waits_for.iter().filter_map(|id| self.groups.get(id));
            inputs.any(|input| input.schedule.due_at() <= now_ms && input.schedule.next() <= group.schedule.next())
        };
        let due = self.groups.iter().filter(|(_, group)| !group.is_running && is_due(group) && !waits(group));
        let mut due = Vec::from_iter(due.map(|(id, group)| (group.turn(now_ms), *id)));
        due.sort_unstable();
        let mut count: usize = running.values().sum();
        for (_, id) in due {
            let group = self.groups.get_mut(&id).expect("it was just found");
            let own = running.entry(Arc::clone(&group.database)).or_default();
            if count < RUNNING_MAX && *own < DATABASE_RUNNING_MAX {
                (count, *own) = (count + 1, *own + 1);
                let run = GroupRun { service, database: Arc::clone(&group.database), time_ms: group.schedule.next() };
                let state = group.start();
                let evaluating = async move {
                    let caught = service.process.panics.catch(Box::pin(run.evaluate(state))).await;
                    JobOutcome::Evaluated(id, now_ms, caught.unwrap_or_else(|failure| Err(Interrupted(failure))))
                };
                self.jobs.push(evaluating.boxed());
            }
        }
        let next = self.groups.values().map(TrackedGroup::starts_at).filter(|start| *start > now_ms).min();
        next.map_or(TICK, |start| Duration::from_millis(start.abs_diff(now_ms)))
    }

    fn take(&mut self, outcome: JobOutcome) {
        let service = self.service;
        match outcome {
            JobOutcome::Read(Ok((version, defined))) => {
                (self.is_reading, self.rules_version) = (false, Some(version));
                self.define(defined);
            }
            JobOutcome::Read(Err(failure)) => {
                self.is_reading = false;
                match failure.code {
                    Code::WrongVersion => tracing::error!(%failure, "the rules cannot be read"),
                    _ => tracing::debug!(%failure, "the rules are asked for again"),
                }
            }
            JobOutcome::Evaluated(id, began_ms, outcome) => {
                let group = self.groups.get_mut(&id).expect("a group stays while it runs");
                group.finish(outcome, began_ms, service, self.notifier);
                if let Some(status) = group.status(self.publisher.room_for(id)) {
                    self.publisher.set(id, &group.database, status);
                }
                if group.is_done() {
                    self.groups.remove(&id);
                }
            }
            JobOutcome::Published(generation) => self.publisher.end(generation.ok()),
            JobOutcome::Saved(Ok(())) => tracing::debug!("the progress of the rules is saved"),
            JobOutcome::Saved(Err(failure)) => tracing::warn!(%failure, "the progress of the rules may not be saved"),
        }
    }

    /// Adds and changes groups, and lets those that are gone end their series.
    fn define(&mut self, defined: Vec<DefinedGroup>) {
        let mut before = std::mem::take(&mut self.groups);
        for definition in defined {
            let id = definition.id;
            let group = match before.remove(&id) {
                Some(known) => known.redefined(definition),
                None => TrackedGroup::new(definition),
            };
            self.groups.insert(id, group);
        }
        self.groups.extend(before.into_iter().map(|(id, group)| (id, group.removed())));
    }
}

async fn read_groups(service: &RuleService, context: Context) -> Result<(u64, Vec<DefinedGroup>), Failure> {
    let files = service.process.cluster.rule_files(&context, v1::ReadRuleFilesRequest::default()).await?;
    let reading = move || Ok((files.rules_version, DefinedGroup::all(&files)?));
    meridian_env::run(&*service.process.env.work, Class::LongScan, reading).await
}
