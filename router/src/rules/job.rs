//! The rules as a job: follows their files, evaluates the groups that are due, and passes on their alerts, status and
//! progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use meridian_client::Map;
use meridian_env::{Class, Context, Instant};
use meridian_proto::v1::{self, JobKind};
use meridian_rules::GroupState;
use meridian_types::{Code, Failure};

use super::RuleService;
use super::database::TrackedDatabase;
use super::evaluation::{GroupRun, Interrupted};
use super::notifier::Notifier;
use super::publisher::StatusPublisher;
use super::tracked::{DefinedGroup, GroupTurn, TrackedGroup};
use crate::jobs::{Job, Queue, RunLimits, Runner, Share};

/// A router that soon loses the lease again must also leave some progress.
const FIRST_SAVE_AFTER: Duration = Duration::from_secs(5);
const SAVE_EVERY: Duration = Duration::from_mins(1);
/// Groups whose progress fits a command to the catalogue.
const SAVED_GROUPS_MAX: usize = 40_000;

/// See the module.
pub(crate) struct RuleJob {
    service: Arc<RuleService>,
    notifier: Arc<Notifier>,
    groups: BTreeMap<u64, TrackedGroup>,
    /// The database of each group.
    databases: BTreeMap<Arc<str>, TrackedDatabase>,
    /// The hash of the files of each database, as far as it is known.
    hashes: BTreeMap<String, u64>,
    /// The version of the files that the groups are of; `None` until all are read.
    version: Option<u64>,
    publisher: StatusPublisher,
    next_save: Instant,
}

/// The databases whose files have changed.
struct ChangedRules {
    names: BTreeSet<String>,
    /// All their groups.
    groups: Vec<DefinedGroup>,
    /// The hash of the files of every database that has some.
    hashes: BTreeMap<String, u64>,
    /// The version of all files, unless more changes are to be read.
    version: Option<u64>,
}

impl Job for RuleJob {
    const KIND: JobKind = JobKind::Rules;
    const NAME: &str = "rules";
    const TICK: Duration = Duration::from_millis(500);
    const LIMITS: RunLimits = RunLimits { total: 32, share: 4 };

    type Service = RuleService;
    type Id = u64;
    type Turn = GroupTurn;
    type Output = GroupState;

    fn has_work(map: &Map) -> bool {
        map.rules_version() != 0
    }

    fn note_lease(service: &RuleService, is_held: bool) {
        service.process.metrics.rules.note_lease(is_held);
    }

    async fn resume(service: Arc<RuleService>, runner: &mut Runner<Self>) -> Self {
        let notifier = Arc::new(service.alertmanagers.notifier(&service.process.metrics));
        runner.keep_going(Arc::clone(&notifier).deliver());
        let next_save = service.process.env.clock.now() + FIRST_SAVE_AFTER;
        let publisher = StatusPublisher::default();
        Self {
            service,
            notifier,
            groups: BTreeMap::new(),
            databases: BTreeMap::new(),
            hashes: BTreeMap::new(),
            version: None,
            publisher,
            next_save,
        }
    }

    async fn tick(&mut self, runner: &mut Runner<Self>) {
        let now_ms = self.service.now_ms();
        self.check_databases(now_ms, runner);
        self.note_stalled_groups(now_ms);
        let process = &self.service.process;
        let now = process.env.clock.now();
        if self.version != Some(process.cluster.map().rules_version()) {
            let (service, known) = (Arc::clone(&self.service), self.hashes.clone());
            runner.reload(
                |_, context| read_changes(service, known, context).inspect_err(log_wrong_version),
                Self::define,
            );
        }
        if let Some(groups) = self.publisher.begin(now) {
            runner.call(
                async move |cluster, context| cluster.publish_rule_status(&context, groups).await,
                |job, generation| job.publisher.end(generation.ok()),
            );
        }
        // A save replaces the progress of all groups, also of those that are yet to be read.
        if now >= self.next_save && self.version.is_some() {
            // The next save also makes up for one that has failed.
            self.next_save = now + SAVE_EVERY;
            let evaluated = self.groups.iter().filter_map(|(id, group)| Some((*id, group.progress()?)));
            let progress = saved_progress(evaluated.collect());
            runner.save(async move |cluster, context| cluster.save_rule_progress(&context, progress).await, |_| {});
        }
        for group in self.groups.values_mut() {
            group.refresh_alerts(now_ms, &self.databases[&group.database], &self.service, &self.notifier);
        }
        let lag_ms = self.groups.values().map(|group| now_ms - group.schedule.due_at()).max().unwrap_or(0);
        process.metrics.rules.lag_seconds.set(lag_ms.max(0) as f64 / 1e3);
        process.metrics.rules.failing.set(self.groups.values().map(TrackedGroup::failing_rules).sum::<usize>() as i64);
    }

    fn queue(&mut self, _: Instant) -> Queue<u64, GroupTurn> {
        let now_ms = self.service.now_ms();
        // This comes first for all groups, because each looks at the schedules of its inputs.
        for group in self.groups.values_mut().filter(|group| !group.is_running()) {
            if group.waits_for_senders(&self.databases[&group.database], now_ms) {
                group.schedule.interrupt();
            }
            group.limit_backlog(now_ms, &self.service);
        }
        let mut queue = Queue::new();
        for (&id, group) in &self.groups {
            let share = Some(Share::Database(Arc::clone(&group.database)));
            if group.is_running() {
                queue.add_running(share);
            } else if group.starts_at() <= now_ms
                && !group.waits_for_senders(&self.databases[&group.database], now_ms)
                && !self.waits_for_input(group, now_ms)
            {
                queue.add_due(id, group.turn(now_ms), share);
            }
        }
        let next_start = self.groups.values().map(TrackedGroup::starts_at).filter(|start| *start > now_ms).min();
        queue.next_due_in = next_start.map(|start| Duration::from_millis(start.abs_diff(now_ms)));
        queue
    }

    fn start(&mut self, id: u64, _: Instant) -> Option<BoxFuture<'static, Result<GroupState, Failure>>> {
        let recorded =
            Vec::from_iter(self.earlier_recorders(self.groups.get(&id)?).flat_map(TrackedGroup::recorded_series));
        let group = self.groups.get_mut(&id)?;
        let needs_proof = group.may_need_lost_shard(&self.databases[&group.database]);
        let state = group.start(self.service.now_ms(), &self.databases[&group.database]);
        let run = GroupRun {
            service: Arc::clone(&self.service),
            database: Arc::clone(&group.database),
            time_ms: group.schedule.next(),
            query_timeout: self.service.process.config.query_timeout(),
        };
        let running = async move {
            if needs_proof {
                run.prove_independence(&state).await?;
            }
            run.evaluate(state, &recorded).await
        };
        Some(running.map_err(|Interrupted(failure)| failure).boxed())
    }

    fn finish(&mut self, id: u64, outcome: Result<GroupState, Failure>) {
        let group = self.groups.get_mut(&id).expect("a group stays while it runs");
        if group.finish(outcome, &self.databases[&group.database], &self.service, &self.notifier) {
            self.publisher.set(id, &group.database, group.status(self.publisher.room_for(id, &group.database)));
        }
        if group.is_done() {
            self.groups.remove(&id);
        }
    }

    /// The last groups still end their series and take back their status, after their files are gone.
    fn is_done(&self) -> bool {
        self.version == Some(0) && self.groups.is_empty() && self.publisher.is_idle()
    }
}

impl RuleJob {
    /// Adds and changes groups, and lets those that are gone end their series.
    fn define(&mut self, ChangedRules { names, groups: defined, hashes, version }: ChangedRules) {
        for groups in defined.chunk_by(|a, b| a.database == b.database) {
            let name = Arc::clone(&groups[0].database);
            let known = self.databases.remove(&name);
            self.databases.insert(name, TrackedDatabase::new(groups, known, &self.service));
        }
        let mut before = std::mem::take(&mut self.groups);
        for definition in defined {
            let id = definition.id;
            let group = match before.remove(&id) {
                Some(known) => known.redefined(definition),
                None => TrackedGroup::new(definition, self.service.now_ms()),
            };
            self.groups.insert(id, group);
        }
        for (id, group) in before {
            let is_unchanged = hashes.contains_key(&*group.database) && !names.contains(&*group.database);
            self.groups.insert(id, if is_unchanged { group } else { group.removed() });
        }
        self.hashes.retain(|name, _| hashes.contains_key(name));
        self.hashes.extend(hashes.into_iter().filter(|(name, _)| names.contains(name)));
        self.version = version;
    }

    /// Asks those databases about their senders that are due for it, and forgets those without groups.
    fn check_databases(&mut self, now_ms: i64, runner: &mut Runner<Self>) {
        let used = BTreeSet::from_iter(self.groups.values().map(|group| &group.database));
        self.databases.retain(|name, _| used.contains(name));
        let waiting = self.groups.values().filter(|group| {
            group.is_interrupted() || group.waits_for_senders(&self.databases[&group.database], now_ms)
        });
        let needed = BTreeSet::from_iter(waiting.map(|group| &group.database));
        for (name, database) in &mut self.databases {
            let Some(check) = database.senders.begin_check(now_ms, needed.contains(name)) else { continue };
            let asking = database.ask(&self.service, name, check);
            let name = Arc::clone(name);
            runner.call(
                |_, _| asking,
                move |job, answer| {
                    if let Some(database) = job.databases.get_mut(&name) {
                        database.senders.end_check(check, answer, job.service.now_ms());
                    }
                },
            );
        }
    }

    /// Finds the groups that cannot run, and shows why.
    fn note_stalled_groups(&mut self, now_ms: i64) {
        self.databases.values_mut().for_each(|database| database.has_stalled_group = false);
        for (&id, group) in &mut self.groups {
            let database = self.databases.get_mut(&group.database).expect("each group has its database");
            if group.note_stall(database, now_ms) {
                self.publisher.set(id, &group.database, group.status(self.publisher.room_for(id, &group.database)));
            }
            database.has_stalled_group |= group.is_stalled();
        }
    }

    /// True if the group needs the recordings of another, which is due for the same time or an earlier one.
    fn waits_for_input(&self, group: &TrackedGroup, now_ms: i64) -> bool {
        let inputs = group.waits_for.iter().filter_map(|id| Some((id, self.groups.get(id)?)));
        inputs.filter(|(_, input)| input.schedule.due_at() <= now_ms).any(|(id, input)| {
            // After a takeover, only an evaluation tells which series a group has.
            input.schedule.next() <= group.schedule.next() || !input.has_run() && group.earlier_recorders.contains(id)
        })
    }

    fn earlier_recorders(&self, group: &TrackedGroup) -> impl Iterator<Item = &TrackedGroup> {
        group.earlier_recorders.iter().filter_map(|id| self.groups.get(id))
    }
}

/// Reads some of the databases whose files lack the `known` hash.
async fn read_changes(
    service: Arc<RuleService>,
    known: BTreeMap<String, u64>,
    context: Context,
) -> Result<ChangedRules, Failure> {
    let request = v1::ReadRuleFilesRequest { in_pages: true, known, ..<_>::default() };
    let page = service.process.cluster.rule_files(&context, request).await?;
    let reading = move || {
        Ok(ChangedRules {
            names: page.files.iter().map(|file| file.database.clone()).collect(),
            groups: DefinedGroup::all(&page)?,
            version: (!page.has_more).then_some(page.rules_version),
            hashes: page.hashes,
        })
    };
    meridian_env::run(&*service.process.env.work, Class::LongScan, reading).await
}

/// Names the groups that are furthest behind. Older progress only makes the next router repeat more.
fn saved_progress(mut evaluated: Vec<(u64, i64)>) -> v1::RuleProgress {
    evaluated.sort_unstable_by_key(|(_, time_ms)| *time_ms);
    let others_ms = evaluated.get(SAVED_GROUPS_MAX).map(|(_, time_ms)| *time_ms);
    v1::RuleProgress { evaluated_ms: evaluated.into_iter().take(SAVED_GROUPS_MAX).collect(), others_ms }
}

/// Other failures of a read pass by themselves, but this one needs an upgrade.
fn log_wrong_version(failure: &Failure) {
    if failure.code == Code::WrongVersion {
        tracing::error!(%failure, "the rules cannot be read");
    }
}
