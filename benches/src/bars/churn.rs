//! Measures a node after ten generations of series, expired or kept, against a node that has seen only the newest one.
//!
//! All three get the same rows of the newest generation for as long as they are measured, and take turns.

use std::path::Path;
use std::time::Duration;

use meridian_env::Env;

use super::Effort;
use super::cluster::{ClusterResult, ClusterSetup, ProcessCluster};
use super::pods::{CheckedQuery, PodRows};
use super::table::Figure;
use crate::compare::figures::median;
use crate::cpu;
use crate::servers::DATABASE;

const OLD_GENERATIONS: u64 = 9;
const DAY_SECONDS: u64 = 86_400;
/// Series leave memory after some flushes, so a short `flush_after` stands in for days. The default of `memory_bytes`
/// depends on the machine, and with it the number of idle series that stay.
const SETUP: ClusterSetup = ClusterSetup { node_flags: "--flush-after 2s --memory-bytes 1GiB", ..ClusterSetup::SINGLE };
/// Pause after each old generation: twice `flush_after`.
const GENERATION_PAUSE: Duration = Duration::from_secs(4);
/// Turns of a second or more that do not count, in which the last old generation leaves memory.
const WARM_UP_TURNS: u32 = 10;
const QUERIES_PER_TURN: usize = 3;

/// Measures all bars of churn.
pub(super) async fn churn(env: &Env, program: &Path, parent: &Path, effort: &Effort) -> ClusterResult<Vec<Figure>> {
    let mut one = ChurnedCluster::start(env, program, parent, effort).await?;
    let mut expired = ChurnedCluster::start(env, program, parent, effort).await?;
    let mut kept = ChurnedCluster::start(env, program, parent, effort).await?;
    for age_days in (1..=OLD_GENERATIONS).rev() {
        let first = age_days * effort.generation_series;
        let second = wall_seconds(env) - age_days * DAY_SECONDS;
        let rows = PodRows { pods: first..first + effort.generation_series, seconds: vec![second, second + 10] };
        tokio::try_join!(rows.write(&expired.cluster), rows.write(&kept.cluster))?;
        kept.old_rows += rows.count();
        env.clock.sleep(GENERATION_PAUSE).await;
        expired.cluster.ask(&format!("db alter {DATABASE} --retention {}h --yes", 24 * age_days - 12)).await?;
    }
    let end = env.clock.now() + Duration::from_secs(effort.newest_generation_seconds);
    let mut sides = [&mut one, &mut expired, &mut kept];
    for turn in 0..WARM_UP_TURNS + 3 * effort.runs {
        let next_turn = env.clock.now() + Duration::from_secs(1);
        for side in &mut sides {
            side.write_newest().await?;
            if turn >= WARM_UP_TURNS {
                side.measure_running().await?;
            }
        }
        env.clock.sleep_until(next_turn).await;
    }
    for _ in 0..effort.runs {
        for side in &mut sides {
            side.measure_restart().await?;
        }
    }
    while env.clock.now() < end {
        env.clock.sleep(GENERATION_PAUSE).await;
        for side in &mut sides {
            side.write_newest().await?;
        }
    }
    for side in sides {
        side.costs.last_router_mib = resident_mib(side.cluster.router_pid())?;
        let rows = side.old_rows + side.new_rows;
        CheckedQuery::influxql("SELECT count(v) FROM pod", "count", rows).run(&side.cluster).await?;
    }
    let mut figures = expired.costs.figures(
        &one.costs,
        ["expired_memory_ratio", "expired_restart_memory_ratio", "expired_start_ratio", "expired_query_ratio"],
    );
    figures.extend(kept.costs.figures(
        &one.costs,
        ["kept_memory_ratio", "kept_restart_memory_ratio", "kept_start_ratio", "kept_query_ratio"],
    ));
    Ok(figures)
}

/// One node and its router, with the rows that they must have.
struct ChurnedCluster {
    cluster: ProcessCluster,
    /// Last rows of the newest generation.
    newest: PodRows,
    old_rows: u64,
    new_rows: u64,
    costs: ChurnCosts,
}

impl ChurnedCluster {
    async fn start(env: &Env, program: &Path, parent: &Path, effort: &Effort) -> ClusterResult<Self> {
        let cluster = ProcessCluster::start_with(env, program, parent, SETUP).await?;
        let newest = PodRows { pods: 0..effort.generation_series, seconds: Vec::new() };
        Ok(Self { cluster, newest, old_rows: 0, new_rows: 0, costs: ChurnCosts::default() })
    }

    /// Writes the next second of the newest generation, which began half a minute before its first write.
    async fn write_newest(&mut self) -> ClusterResult<()> {
        let last = self.newest.seconds.pop().unwrap_or_else(|| wall_seconds(&self.cluster.env) - 30);
        self.newest.seconds.push(last + 1);
        self.new_rows += self.newest.count();
        self.newest.write(&self.cluster).await
    }

    async fn measure_running(&mut self) -> ClusterResult<()> {
        let mut times = Vec::new();
        for _ in 0..QUERIES_PER_TURN {
            times.push(self.query_ms().await?);
        }
        self.costs.query_ms.push(median(&times));
        self.costs.node_mib.push(resident_mib(self.cluster.node_pids()[0])?);
        self.costs.router_mib.push(resident_mib(self.cluster.router_pid())?);
        Ok(())
    }

    /// Reads the memory only after a write and a query, because a node that has just started has loaded no series.
    async fn measure_restart(&mut self) -> ClusterResult<()> {
        self.costs.start_ms.push(1e3 * self.cluster.restart_first_node().await?.as_secs_f64());
        let node = self.cluster.node_pids()[0];
        self.costs.start_cpu_ms.push(1e3 * cpu::seconds_of(node)?);
        self.write_newest().await?;
        self.query_ms().await?;
        self.costs.restarted_mib.push(resident_mib(node)?);
        Ok(())
    }

    async fn query_ms(&self) -> ClusterResult<f64> {
        let text = "SELECT count(v) FROM pod WHERE time > now() - 5m GROUP BY ns";
        Ok(1e3 * CheckedQuery::influxql(text, "count", self.new_rows).run(&self.cluster).await?)
    }
}

/// Readings of one cluster, one of each turn.
#[derive(Default)]
struct ChurnCosts {
    node_mib: Vec<f64>,
    router_mib: Vec<f64>,
    query_ms: Vec<f64>,
    start_ms: Vec<f64>,
    start_cpu_ms: Vec<f64>,
    restarted_mib: Vec<f64>,
    /// Read once, when the router has had the time to drop old series from its cache.
    last_router_mib: f64,
}

impl ChurnCosts {
    fn figures(&self, one: &Self, [memory, restarted, start, query]: [&'static str; 4]) -> Vec<Figure> {
        let router = format!(
            "MiB of the router: {}, at the end {:.0} by {:.0}; of the node",
            medians(&self.router_mib, &one.router_mib),
            self.last_router_mib,
            one.last_router_mib
        );
        let start_cpu = format!("ms of CPU: {}; until /ready", medians(&self.start_cpu_ms, &one.start_cpu_ms));
        vec![
            ratio(memory, &router, &self.node_mib, &one.node_mib),
            ratio(restarted, "MiB", &self.restarted_mib, &one.restarted_mib),
            ratio(start, &start_cpu, &self.start_ms, &one.start_ms),
            ratio(query, "ms", &self.query_ms, &one.query_ms),
        ]
    }
}

fn ratio(key: &'static str, label: &str, ten: &[f64], one: &[f64]) -> Figure {
    Figure::of_turns(key, ten, one, &format!("{label}: {}", medians(ten, one)))
}

fn medians(ten: &[f64], one: &[f64]) -> String {
    format!("{:.0} by {:.0}", median(ten), median(one))
}

fn resident_mib(pid: u32) -> ClusterResult<f64> {
    Ok(cpu::resident_bytes_of(pid)? as f64 / f64::from(1 << 20))
}

fn wall_seconds(env: &Env) -> u64 {
    env.clock.wall().nanos().unsigned_abs() / 1_000_000_000
}
