//! Measures the CPU time of creating measurements, against that of a tenth as many.

use std::path::Path;

use meridian_env::Env;

use super::Effort;
use super::cluster::{ClusterResult, ClusterSetup, ProcessCluster};
use super::pods::CheckedQuery;
use super::table::Figure;
use crate::compare::figures::median;
use crate::servers::{DATABASE, Talk, path};

const PER_REQUEST: u64 = 20;

/// Creates both numbers of measurements in turns, each time in a new cluster.
pub(super) async fn measurements(
    env: &Env,
    program: &Path,
    parent: &Path,
    effort: &Effort,
) -> ClusterResult<Vec<Figure>> {
    let count = effort.measurements;
    let mut few = Vec::new();
    let mut many = Vec::new();
    for _ in 0..effort.runs.div_ceil(2) {
        few.push(cpu_seconds(env, program, parent, count / 10).await?);
        many.push(cpu_seconds(env, program, parent, count).await?);
    }
    let detail = format!("CPU-seconds: {:.2} for {count} by {:.2} for {}", median(&many), median(&few), count / 10);
    Ok(vec![Figure::of_turns("measurements_cpu_ratio", &many, &few, &detail)])
}

async fn cpu_seconds(env: &Env, program: &Path, parent: &Path, count: u64) -> ClusterResult<f64> {
    let cluster = ProcessCluster::start_with(env, program, parent, ClusterSetup::SINGLE).await?;
    let mut talk = Talk::open(env, &cluster.http).await?;
    let path = path("/write", &[("db", DATABASE)]);
    // The work of the start would count for more in the smaller figure.
    cluster.settle().await?;
    let before = cluster.cpu_seconds()?;
    for first in (1..=count).step_by(PER_REQUEST as usize) {
        let lines = (first..first + PER_REQUEST).map(|number| format!("m{number},host=a v=1\n")).collect();
        talk.post(env, &path, lines, drop).await?;
    }
    let used = cluster.cpu_seconds()? - before;
    // Every tenth measurement is read, which covers each request twice.
    CheckedQuery::influxql("SELECT count(v) FROM /0$/", "count", count / 10).run(&cluster).await?;
    Ok(used)
}
