//! Measures the CPU time in which a continuous query repairs its rollup after a late row.

use std::path::Path;
use std::time::Duration;

use meridian_env::Env;

use super::Effort;
use super::cluster::{ClusterResult, ClusterSetup, ProcessCluster};
use super::pods::{CheckedQuery, PodRows};
use super::table::Figure;
use crate::servers::{DATABASE, Talk, path};

const ROWS_PER_HOUR: u64 = 2;
const ROWS_PER_DAY: usize = 24 * ROWS_PER_HOUR as usize;
const HOUR_SECONDS: u64 = 3_600;
/// Pause between late rows. Continuous queries look for changes this often, so each row gets a repair of its own.
const LATE_EVERY: Duration = Duration::from_secs(5);
/// Time for the last repair, and for the run that its write to the target causes.
const TAIL: Duration = Duration::from_secs(11);
const IDLE: Duration = Duration::from_secs(20);
const BACKFILL_MAX: Duration = Duration::from_secs(300);

/// Writes the same number of late rows to a cluster with 30 days and to one with a day, at the same times.
pub(super) async fn rollups(env: &Env, program: &Path, parent: &Path, effort: &Effort) -> ClusterResult<Vec<Figure>> {
    let mut sides = Vec::new();
    for days in [30, 1] {
        let cluster = ProcessCluster::start_with(env, program, parent, ClusterSetup::SINGLE).await?;
        sides.push(RolledUp::fill(cluster, days, effort.rollup_series).await?);
    }
    env.clock.sleep(TAIL).await;
    let (before, start) = (cpu_seconds(&sides)?, env.clock.now());
    let repairs = 2 * effort.runs;
    for _ in 0..repairs {
        for side in &mut sides {
            side.write_late_row().await?;
        }
        env.clock.sleep(LATE_EVERY).await;
    }
    env.clock.sleep(TAIL).await;
    let (repaired, seconds) = (cpu_seconds(&sides)?, (env.clock.now() - start).as_secs_f64());
    env.clock.sleep(IDLE).await;
    let idled = cpu_seconds(&sides)?;
    for side in &sides {
        side.total().run(&side.cluster).await?;
    }
    let idle_cores = [0, 1].map(|at| (idled[at] - repaired[at]) / IDLE.as_secs_f64());
    let [month, day] =
        [0, 1].map(|at| 1e3 * (repaired[at] - before[at] - idle_cores[at] * seconds) / f64::from(repairs));
    let detail = format!(
        "ms of CPU a repair of {} series: {month:.1} by {day:.1}, without the idle {idle_cores:.4?} cores",
        effort.rollup_series
    );
    if month <= 0.0 || day <= 0.0 {
        return Err(format!("the repairs are lost in the noise: {detail}").into());
    }
    Ok(vec![Figure::new("rollup_repair_ratio", month / day, detail)])
}

fn cpu_seconds(sides: &[RolledUp]) -> ClusterResult<Vec<f64>> {
    sides.iter().map(|side| side.cluster.cpu_seconds()).collect()
}

/// A cluster with hourly rollups of its rows.
struct RolledUp {
    cluster: ProcessCluster,
    rows: u64,
    /// Time of the next late row. Each is in another hour of the middle day.
    late_second: u64,
}

impl RolledUp {
    /// Returns when rows and rollups are in files, and a first late row is repaired.
    async fn fill(cluster: ProcessCluster, days: usize, series: u64) -> ClusterResult<Self> {
        let history = PodRows::history(series, (days * ROWS_PER_DAY) as u64, HOUR_SECONDS / ROWS_PER_HOUR);
        for day in history.seconds.chunks(ROWS_PER_DAY) {
            PodRows { pods: 0..series, seconds: day.to_vec() }.write(&cluster).await?;
        }
        let text = format!(
            "CREATE CONTINUOUS QUERY hourly ON {DATABASE} BEGIN \
             SELECT mean(v) AS v, count(v) AS n INTO hourly FROM pod GROUP BY time(1h), * END"
        );
        let create = path("/query", &[("db", DATABASE), ("q", &text)]);
        Talk::open(&cluster.env, &cluster.http).await?.post(&cluster.env, &create, String::new(), drop).await?;
        let late_second = history.seconds[days / 2 * ROWS_PER_DAY] + 1;
        let mut side = Self { cluster, rows: history.count(), late_second };
        side.wait_for_rollup().await?;
        side.cluster.restart_first_node().await?;
        side.write_late_row().await?;
        side.wait_for_rollup().await?;
        side.cluster.settle().await?;
        Ok(side)
    }

    async fn write_late_row(&mut self) -> ClusterResult<()> {
        PodRows { pods: 0..1, seconds: vec![self.late_second] }.write(&self.cluster).await?;
        self.late_second += HOUR_SECONDS;
        self.rows += 1;
        Ok(())
    }

    /// Returns the query that succeeds if the rollup has counted every row.
    fn total(&self) -> CheckedQuery {
        CheckedQuery::influxql("SELECT sum(n) FROM hourly", "sum", self.rows)
    }

    async fn wait_for_rollup(&self) -> ClusterResult<()> {
        self.total().wait(&self.cluster, BACKFILL_MAX).await
    }
}
