//! Measures the CPU time of a count before and after many small deletes.

use std::path::Path;

use meridian_env::Env;

use super::Effort;
use super::cluster::{ClusterResult, ClusterSetup, ProcessCluster};
use super::pods::{CheckedQuery, PodRows};
use super::table::Figure;
use crate::servers::{DATABASE, Talk, path};

const DELETES: u64 = 1_000;
const PODS: u64 = 5_000;
const DAYS: u64 = 10;
const ROWS_PER_DAY: u64 = 8;
const DAY_SECONDS: u64 = 86_400;

/// Deletes rows that are in files, and counts without waiting for a flush or a compaction.
pub(super) async fn deletes(env: &Env, program: &Path, parent: &Path, effort: &Effort) -> ClusterResult<Vec<Figure>> {
    let mut cluster = ProcessCluster::start_with(env, program, parent, ClusterSetup::SINGLE).await?;
    let history = PodRows::history(PODS, DAYS * ROWS_PER_DAY, DAY_SECONDS / ROWS_PER_DAY);
    history.write(&cluster).await?;
    cluster.restart_first_node().await?;
    cluster.settle().await?;
    let mut rows = history.count();
    let before = count_cpu_ms(&cluster, rows, effort).await?;
    let compactions = cluster.compactions().await?;
    let mut talk = Talk::open(env, &cluster.http).await?;
    for number in 0..DELETES {
        let mut text = format!("DELETE FROM pod WHERE pod = 'web-{}'", number * (PODS / DELETES));
        // Every second delete takes a whole series, and the others take 24 hours from a noon on.
        if number % 2 == 0 {
            rows -= DAYS * ROWS_PER_DAY;
        } else {
            let noon = history.seconds[0] + number % (DAYS - 1) * DAY_SECONDS + DAY_SECONDS / 2;
            text += &format!(" AND time >= {noon}s AND time < {}s", noon + DAY_SECONDS);
            rows -= ROWS_PER_DAY;
        }
        talk.post(env, &path("/query", &[("db", DATABASE), ("q", &text)]), String::new(), drop).await?;
    }
    let after = count_cpu_ms(&cluster, rows, effort).await?;
    let detail = format!(
        "ms of CPU: {after:.1} for {rows} rows by {before:.1} for {}; {} compactions since the first delete",
        history.count(),
        cluster.compactions().await? - compactions,
    );
    Ok(vec![Figure::new("deletes_count_ratio", after / before, detail)])
}

/// Repeats the count for half a CPU second for each run, and returns the mean. A first execution does not count.
async fn count_cpu_ms(cluster: &ProcessCluster, rows: u64, effort: &Effort) -> ClusterResult<f64> {
    let query = CheckedQuery::influxql("SELECT count(v) FROM pod", "count", rows);
    query.run(cluster).await?;
    let before = cluster.cpu_seconds()?;
    let mut executions = 0;
    while cluster.cpu_seconds()? - before < 0.5 * f64::from(effort.runs) {
        query.run(cluster).await?;
        executions += 1;
    }
    Ok(1e3 * (cluster.cpu_seconds()? - before) / f64::from(executions))
}
