//! Runs SQL, a rule, the cold tier and a follower beside the clients of a trial, and checks each at the end.

use std::process::Command;
use std::time::Duration;

use meridian_env::{Env, TaskSet};
use meridian_types::Timestamp;
use serde_json::Value as Json;
use tempfile::TempDir;

use super::cluster::Cluster;
use super::process::Process;
use super::{SETTLE_MAX, say, tool};
use crate::lines::{HttpRouter, get_json};
use crate::load::Load;
use crate::registers::{TrialError, Violation};
use crate::rows::DATABASE;

const RULES: &str = "groups: [{name: clock, rules: [{record: clock, expr: vector(time())}]}]";
const RULE_SECONDS: u64 = 2;
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The features that run beside the clients.
#[derive(Debug)]
pub(super) struct OtherFeatures {
    sql_readers: TaskSet<usize>,
    follower: Process,
    /// Has the archive, the rule file and the follower's log.
    folder: TempDir,
}

impl OtherFeatures {
    /// Starts them on a healthy cluster that has the trial's database.
    pub(super) fn start(env: &Env, cluster: &Cluster, load: &Load) -> Result<Self, TrialError> {
        let folder = tempfile::tempdir()?;
        let rules = folder.path().join("rules.yml");
        #[expect(clippy::disallowed_methods, reason = "a file for a child process")]
        std::fs::write(&rules, RULES)?;
        run(&mut command(cluster, &format!("db alter {DATABASE} --cold-after 30s")))?;
        run(&mut command(cluster, "db create recorded"))?;
        let load_rules = format!("rules load --db recorded --interval {RULE_SECONDS}s --query-offset 0");
        run(command(cluster, &load_rules).arg(rules))?;
        let mut sql_readers = TaskSet::new(env);
        for http in cluster.http_routers() {
            sql_readers.spawn(load.clone().read_in_sql(env.clone(), http));
        }
        Ok(Self { sql_readers, follower: start_follower(cluster, &folder)?, folder })
    }

    /// Starts the follower again if it has given up, as its supervisor would.
    pub(super) fn supervise(&mut self, cluster: &Cluster) -> Result<(), TrialError> {
        let Some(status) = self.follower.ended() else { return Ok(()) };
        // These codes say that the cluster was unavailable, or that an outcome is unknown.
        if !matches!(status.code(), Some(6..=8)) {
            self.folder.disable_cleanup(true);
            return Err(TrialError::Crash(format!("the follower in {} ended: {status}", self.folder.path().display())));
        }
        say("  the follower has given up, and starts again");
        self.follower = start_follower(cluster, &self.folder)?;
        Ok(())
    }

    /// Waits for the readers of a stopped load, whose answers are judged with all others.
    pub(super) async fn end_readers(&mut self) -> Result<(), TrialError> {
        let mut answers = 0;
        while let Some(count) = self.sql_readers.join_next().await {
            answers += count.map_err(|_| TrialError::Harness("a reader of SQL panicked".into()))?;
        }
        say(&format!("  {answers} answers in SQL"));
        if answers == 0 { Err(TrialError::Liveness("no query in SQL was answered".into())) } else { Ok(()) }
    }

    /// Checks the rule's samples on a healthy cluster, and moves all rows into the cold store.
    pub(super) async fn check(&self, env: &Env, cluster: &Cluster) -> Result<(), TrialError> {
        let (since, until) = (env.clock.wall().nanos() as f64 / 1e9, env.clock.now() + SETTLE_MAX);
        let samples = loop {
            let samples = recorded_samples(env, &cluster.http_routers()[0]).await.unwrap_or_default();
            if samples.last().is_some_and(|(time, _)| *time >= since) {
                break samples;
            }
            if env.clock.now() > until {
                return Err(TrialError::Liveness("the rule records nothing after the faults".into()));
            }
            env.clock.sleep(POLL_EVERY).await;
        };
        if let Some(sample) = samples.iter().find(|(time, value)| value.parse() != Ok(*time)) {
            return Err(Violation::Other(format!("the rule has recorded {sample:?}")).into());
        }
        let times = 1 + (samples[samples.len() - 1].0 - samples[0].0) as u64 / RULE_SECONDS;
        run(&mut command(cluster, "cold sync --timeout 2m"))?;
        run(&mut command(cluster, "cold verify"))?;
        let status = json_lines(&run(&mut command(cluster, "cold status --json"))?);
        let objects: u64 = status.iter().filter_map(|database| database["cold_files"].as_u64()).sum();
        say(&format!("  the rule has recorded {} of {times} times; {objects} objects are cold", samples.len()));
        if objects == 0 { Err(TrialError::Liveness("no row has moved into the cold store".into())) } else { Ok(()) }
    }

    /// Drops the database between two restore points. Returns the archive, and a time before the drop.
    pub(super) async fn make_a_mistake(
        mut self,
        env: &Env,
        cluster: &Cluster,
    ) -> Result<(TempDir, Timestamp), TrialError> {
        self.wait_for_point(env, cluster).await?;
        let before = env.clock.wall();
        env.clock.sleep(POLL_EVERY).await;
        run(&mut command(cluster, &format!("db drop {DATABASE} --yes")))?;
        self.wait_for_point(env, cluster).await?;
        Ok((self.folder, before))
    }

    /// Waits for a restore point whose time is after this call.
    async fn wait_for_point(&mut self, env: &Env, cluster: &Cluster) -> Result<(), TrialError> {
        // Times in RFC 3339 compare as text, to the second.
        let since = env.clock.wall().saturating_add(1_000_000_000).to_string();
        let until = env.clock.now() + 2 * SETTLE_MAX;
        while env.clock.now() < until {
            self.supervise(cluster)?;
            let listed = run(command(cluster, "backup list --points --json").arg(archive(&self.folder)));
            let points = json_lines(&listed.unwrap_or_default());
            if points.iter().any(|point| point["time"].as_str() > Some(&since)) {
                return Ok(());
            }
            env.clock.sleep(POLL_EVERY).await;
        }
        self.folder.disable_cleanup(true);
        Err(TrialError::Liveness(format!("{} gets no restore point", self.folder.path().display())))
    }
}

/// Undoes the mistake in the cluster itself.
pub(super) fn undo(cluster: &Cluster, folder: &TempDir, before: Timestamp) -> Result<(), TrialError> {
    run(command(cluster, &format!("backup undo --db {DATABASE} --at {before}")).arg(archive(folder))).map(drop)
}

/// Returns the follower's archive in its folder.
pub(super) fn archive(folder: &TempDir) -> std::path::PathBuf {
    folder.path().join("archive")
}

fn start_follower(cluster: &Cluster, folder: &TempDir) -> Result<Process, TrialError> {
    let mut follow = command(cluster, "backup follow --every 2s");
    follow.arg(archive(folder));
    Ok(Process::start("follower", follow, &folder.path().join("follower.log"))?)
}

/// Returns the rule's samples, as times in seconds and values.
async fn recorded_samples(env: &Env, http: &HttpRouter) -> Option<Vec<(f64, String)>> {
    let mut answer = get_json(env, http, "/prometheus/recorded/api/v1/query?query=clock%5B2d%5D").await?;
    serde_json::from_value(answer.pointer_mut("/data/result/0/values")?.take()).ok()
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = cluster.command();
    command.args(line.split(' '));
    command
}

fn run(command: &mut Command) -> Result<String, TrialError> {
    tool::output_of(command).map_err(|error| TrialError::Liveness(error.to_string()))
}

fn json_lines(text: &str) -> Vec<Json> {
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}
