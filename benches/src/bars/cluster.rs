//! Writes to nodes and a router that run as processes, and reads what they have used. `meridian dev` has no TLS, and
//! is one process.

use std::io::{self, Seek as _};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use meridian_client::{BearerToken, TlsSettings, connect, with_tls};
use meridian_env::{Class, Env};
use meridian_trial::bars::Figure;
use meridian_trial::real::{Cluster, ClusterSetup, Process, Security};

use super::SHAPE;
use super::turns::TurnLatency;
use crate::cpu;
use crate::feed::{Feed, Round};
use crate::frames::Stream;
use crate::generate::Shape;
use crate::lines::Connections;
use crate::load::{Link, Mode};
use crate::pace::{Pace, Tally};
use crate::servers::{DATABASE, get, stop};

pub(super) type ClusterResult<T> = Result<T, Box<dyn std::error::Error>>;

/// Requests that are under way at a time.
pub(super) const CONCURRENCY: u32 = 8;

/// Time and peak resident memory of one command.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommandCost {
    pub(super) seconds: f64,
    peak_mib: f64,
}

impl CommandCost {
    /// Returns the ratio of the command whose memory grows most. Each has a name, a large run and a small one.
    pub(super) fn memory_ratio(key: &'static str, commands: &[(&str, Self, Self)]) -> Figure {
        let peaks = commands.iter().map(|(name, large, small)| (name, large.peak_mib, small.peak_mib));
        let worst = peaks.clone().map(|(_, large, small)| large / small).fold(0.0, f64::max);
        let listed = Vec::from_iter(peaks.map(|(name, large, small)| format!("{name} {large:.1} by {small:.1}")));
        Figure::new(key, worst, format!("MiB: {}", listed.join(", ")))
    }
}

/// A running cluster, and a client of its only router.
pub(super) struct MeasuredCluster {
    pub(super) processes: Cluster,
    /// Environment of a client, with TLS if the cluster has it.
    pub(super) env: Env,
    pub(super) http: String,
    pub(super) grpc: String,
    /// Secret of a token that may write, once authentication is on.
    secret: Option<String>,
    has_tls: bool,
}

impl MeasuredCluster {
    /// Starts three nodes with default settings and the database of all runs.
    pub(super) async fn start(env: &Env, program: &Path, parent: &Path) -> ClusterResult<Self> {
        Self::start_with(env, ClusterSetup::with_defaults(program, parent)).await
    }

    /// Like [`Self::start`], with TLS. Authentication is still off.
    pub(super) async fn start_with_tls(env: &Env, program: &Path, parent: &Path) -> ClusterResult<Self> {
        Self::start_with(env, ClusterSetup { security: Security::Tls, ..ClusterSetup::with_defaults(program, parent) })
            .await
    }

    /// Starts any cluster with the database of all runs.
    pub(super) async fn start_with(env: &Env, setup: ClusterSetup) -> ClusterResult<Self> {
        let cluster = Self::start_empty(env, setup).await?;
        cluster.ask(&format!("db create {DATABASE}")).await?;
        Ok(cluster)
    }

    /// Starts a cluster without databases.
    pub(super) async fn start_empty(env: &Env, setup: ClusterSetup) -> ClusterResult<Self> {
        let has_tls = setup.security != Security::Plain;
        let mut processes = Cluster::prepare(env, setup).await?;
        processes.start(env).await?;
        let mut env = env.clone();
        if has_tls {
            // The client shows no certificate, so that only its token gives it a role.
            let ca_cert = Some(processes.dir().join("ca/ca.crt"));
            env = with_tls(&env, TlsSettings { ca_cert, ..TlsSettings::default() }).await?;
        }
        processes.wait_for_router(&env, 0).await?;
        let http = processes.fronts_http().remove(0);
        let grpc = processes.fronts().remove(0);
        Ok(Self { processes, env, http, grpc, secret: None, has_tls })
    }

    /// Stops a node with SIGTERM, so that it flushes. Returns the CPU seconds that it has taken for that.
    pub(super) async fn stop_node(&mut self, node: usize) -> ClusterResult<f64> {
        let mut process = self.processes.take_node(node).ok_or("the node does not run")?;
        Ok(stop(&self.env, &mut process).await?)
    }

    /// Stops one node, and returns the CPU seconds that the flushes of all would take. They have the same rows, and if
    /// they stopped together, they would pass their shards around.
    pub(super) async fn last_flush_seconds(&mut self) -> ClusterResult<f64> {
        Ok(self.stop_node(0).await? * self.processes.nodes().len() as f64)
    }

    /// Restarts one node after the other.
    pub(super) async fn restart_nodes(&mut self) -> ClusterResult<()> {
        for node in 0..self.processes.nodes().len() {
            self.stop_node(node).await?;
            self.processes.start_node(node)?;
            self.processes.wait_for_node(&self.env, node).await?;
        }
        Ok(())
    }

    /// Turns authentication on, if the cluster has TLS.
    pub(super) async fn require_tokens(&mut self) -> ClusterResult<()> {
        if self.has_tls {
            self.ask("token create root --admin").await?;
            self.secret = Some(self.ask(&format!("token create agent --write {DATABASE}")).await?.trim().to_owned());
            self.ask("auth enable").await?;
        }
        Ok(())
    }

    /// Runs a command against the router, as an admin, and returns its output.
    pub(super) async fn ask(&self, line: &str) -> ClusterResult<String> {
        output(&self.env, self.admin_command(line)).await
    }

    /// Starts an admin's command, which runs until the result is dropped.
    pub(super) fn start_command(&self, line: &str) -> io::Result<Process> {
        Process::start(line, self.admin_command(line), &self.processes.dir().join("command.log"))
    }

    /// Runs an admin's command whose last argument is a path. Its peak memory is read while it runs, because the
    /// figure that the kernel reports at the exit includes the memory of this process at the fork.
    pub(super) async fn measure(&self, line: &str, path: &Path) -> ClusterResult<CommandCost> {
        let mut messages = tempfile::tempfile()?;
        let mut command = self.admin_command(line);
        command.arg(std::path::absolute(path)?).stdout(Stdio::null()).stderr(messages.try_clone()?);
        let start = self.env.clock.now();
        // `Process` would copy the page tables of this process, which stalls the writes that it measures.
        let mut child = command.spawn()?;
        let mut peak_bytes = 0;
        while !cpu::has_ended(child.id()) {
            peak_bytes = cpu::peak_bytes_of(child.id()).unwrap_or(peak_bytes);
            self.env.clock.sleep(Duration::from_millis(1)).await;
        }
        if !child.wait()?.success() {
            messages.rewind()?;
            return Err(format!("meridian {line}: {}", io::read_to_string(messages)?).into());
        }
        let seconds = self.env.clock.now().saturating_duration_since(start).as_secs_f64();
        Ok(CommandCost { seconds, peak_mib: peak_bytes as f64 / f64::from(1 << 20) })
    }

    /// Makes a feed for rounds of so many points.
    pub(super) async fn feed(&self, mode: Mode, shape: &Shape, points: &[u64]) -> ClusterResult<Feed> {
        Ok(match mode {
            Mode::Frames => Feed::frames(&self.env, connect(&self.env, &self.grpc), shape, points).await?,
            Mode::Lines => Feed::lines(&self.env, shape, points)?,
        })
    }

    /// Writes a round at `rate` points a second, and returns the p99 of its latencies.
    pub(super) async fn p99(&self, mode: Mode, round: &Round, rate: u64) -> ClusterResult<TurnLatency> {
        let before = cpu::MachineTime::now()?;
        let p99_ms = self.send(mode, round, Some(rate)).await?.latency.value_at_quantile(0.99) as f64 / 1e3;
        Ok(TurnLatency { p99_ms, stolen: cpu::MachineTime::now()?.since(before).stolen })
    }

    /// Writes a round, at the highest rate unless one is given.
    pub(super) async fn send(&self, mode: Mode, round: &Round, rate: Option<u64>) -> ClusterResult<Tally> {
        let env = &self.env;
        let secret = self.secret.as_deref();
        let link = match mode {
            Mode::Lines => {
                Link::Lines(Connections::open(env, &self.http, DATABASE, CONCURRENCY).await?.with_token(secret))
            }
            Mode::Frames => {
                let token = secret.map(BearerToken::new).transpose()?.unwrap_or_default();
                let stream = Stream::open_with_token(env, (connect(env, &self.grpc), token), DATABASE, CONCURRENCY);
                Link::Frames(Box::new(stream.await?))
            }
        };
        Ok(link.send(env, &round.batches, Pace::new(env.clock.now(), None, rate)).await?)
    }

    /// Fails unless the database has this many rows.
    pub(super) async fn check_rows(&self, acknowledged: u64) -> ClusterResult<()> {
        let line = format!("query {} --db {DATABASE} --agg count --format csv", SHAPE.source.measurement());
        let answer = self.ask(&line).await?;
        match answer.trim().rsplit(',').next().and_then(|count| count.parse().ok()) == Some(acknowledged) {
            true => Ok(()),
            false => Err(format!("{acknowledged} rows were acknowledged, and the count is {answer}").into()),
        }
    }

    /// Waits until flushes and compactions have ended, or for half a minute.
    pub(super) async fn settle(&self) -> ClusterResult<()> {
        const QUIET_CORES: f64 = 0.25;
        for _ in 0..30 {
            let before = self.cpu_seconds()?;
            self.env.clock.sleep(Duration::from_secs(1)).await;
            if self.cpu_seconds()? - before < QUIET_CORES {
                break;
            }
        }
        Ok(())
    }

    /// Returns the number of compactions on all nodes so far.
    pub(super) async fn compactions(&self) -> ClusterResult<u64> {
        Ok(self.sum_of_nodes("meridian_node_compactions_total").await? as u64)
    }

    pub(super) async fn sum_of_nodes(&self, metric: &str) -> ClusterResult<f64> {
        let mut sum = 0.0;
        for node in self.processes.nodes_http() {
            sum += metric_value(&get(&self.env, &node, "/metrics").await?, metric);
        }
        Ok(sum)
    }

    pub(super) fn router_pid(&self) -> u32 {
        self.processes.router_pids()[0]
    }

    /// Returns the CPU time of all processes so far.
    pub(super) fn cpu_seconds(&self) -> ClusterResult<f64> {
        Ok(self.pids().map(cpu::seconds_of).sum::<Result<f64, _>>()?)
    }

    /// Returns the sum of the processes' peaks of memory. Each of them counts the pages of the binary.
    pub(super) fn peak_bytes(&self) -> ClusterResult<u64> {
        Ok(self.pids().map(cpu::peak_bytes_of).sum::<Result<u64, _>>()?)
    }

    fn pids(&self) -> impl Iterator<Item = u32> {
        self.processes.node_pids().into_iter().chain([self.router_pid()])
    }

    /// Relative paths in `line` are in the cluster's folder, and so vanish with it.
    fn admin_command(&self, line: &str) -> Command {
        let mut command = self.processes.command();
        command.args(line.split_whitespace()).current_dir(self.processes.dir()).stdin(Stdio::null());
        command
    }
}

/// Runs a command, and returns its output. Its messages become the error if it fails.
pub(super) async fn output(env: &Env, mut command: Command) -> ClusterResult<String> {
    let line = format!("{command:?}");
    stdout_of(&line, meridian_env::run(&*env.work, Class::Scan, move || command.output()).await?)
}

/// Returns what the command of this line has printed, or its error.
pub(super) fn stdout_of(line: &str, output: Output) -> ClusterResult<String> {
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout)?),
        false => Err(format!("{line}: {}", String::from_utf8_lossy(&output.stderr)).into()),
    }
}

/// Returns the value of a metric without labels; 0 if it is not there.
fn metric_value(page: &str, name: &str) -> f64 {
    let mut values = page.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
    values.next().unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_found_by_its_whole_name() {
        let page = "# TYPE meridian_node_blocks gauge\nmeridian_node_blocks_old 9\nmeridian_node_blocks 7\n";
        assert_eq!(metric_value(page, "meridian_node_blocks"), 7.0);
        assert_eq!(metric_value(page, "meridian_node"), 0.0);
    }
}
