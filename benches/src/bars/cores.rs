//! Measures the largest serial share in the CPU time of a process that is set up for 16 cores.
//!
//! A part that takes a tenth of the time keeps its process from using more than ten cores. So these shares give a
//! bound, also on a small machine. They do not show that a large one reaches it.

mod perf; // stack samples of a process
mod serial; // the tasks and locks that they belong to

use std::path::Path;
use std::time::Duration;

use futures::future::try_join_all;
use meridian_env::{Env, Instant};

use super::Effort;
use super::cluster::{ClusterResult, ClusterSetup, ProcessCluster};
use super::pods::{CheckedQuery, PodRows};
use super::table::Figure;
use super::writes::SHAPE;
use crate::cpu::{self, CpuError, Thread};
use crate::feed::Feed;
use crate::generate::Shape;
use crate::lines::Connections;
use crate::load::Mode;
use crate::pace::Pace;
use crate::servers::DATABASE;
use perf::PerfRecording;

/// With this `flush_after`, flushes are part of the writes, and queries read files.
const SETUP: ClusterSetup = ClusterSetup {
    shards: 32,
    node_flags: "--threads 16 --flush-after 4s",
    router_flags: "--threads 16",
    ..ClusterSetup::REPLICATED
};
/// Requests that are under way at a time.
const CLIENTS: u32 = 16;
const WRITES: Shape = Shape { rows_per_batch: 5_000, ..SHAPE };
/// Queries of one pod for each large query.
const PANELS: u64 = 10;

/// Keys of the bars of a node and of the router: that of threads, and that of tasks and locks.
type ShareKeys = [[&'static str; 2]; 2];
const WRITE_KEYS: ShareKeys =
    [["node_write_thread_share", "node_write_task_share"], ["router_write_thread_share", "router_write_task_share"]];
const QUERY_KEYS: ShareKeys =
    [["node_query_thread_share", "node_query_task_share"], ["router_query_thread_share", "router_query_task_share"]];

/// Measures the shares under writes, and then under queries.
pub(super) async fn cores(env: &Env, program: &Path, parent: &Path, effort: &Effort) -> ClusterResult<Vec<Figure>> {
    let cluster = ProcessCluster::start_with(env, program, parent, SETUP).await?;
    let history = PodRows::history(1_000, effort.queried_rows_per_pod, 10);
    history.write(&cluster).await?;
    let points = 3 * effort.lines_points;
    let mut feed = Feed::lines(env, &WRITES, &[1, points])?;
    let mut rows = cluster.send(Mode::Lines, &feed.round(1)?, None).await?.rows;
    let round = feed.round(points)?;
    let length = Duration::from_secs(2 * effort.half_load_seconds);
    let writes = async {
        let connections = Connections::open(env, &cluster.http, DATABASE, CLIENTS).await?;
        rows += connections.run(env, &round.batches, Pace::new(env.clock.now(), Some(length), None)).await?.rows;
        Ok(())
    };
    let mut figures = shares(&cluster, WRITE_KEYS, writes).await?;
    cluster.check_rows(rows).await?;
    let mix = query_mix(&history);
    let queries = async {
        let end = env.clock.now() + length;
        try_join_all((0..CLIENTS as usize).map(|client| query_until(&cluster, &mix, client, end))).await.map(drop)
    };
    figures.extend(shares(&cluster, QUERY_KEYS, queries).await?);
    Ok(figures)
}

/// Returns a large query that the router computes, one that the nodes compute, and some small ones.
fn query_mix(history: &PodRows) -> Vec<CheckedQuery> {
    let mut mix = vec![history.heavy_query(), windowed_sum(history, "pod =~ /web/")];
    for pod in 0..PANELS {
        let rows = PodRows { pods: pod..pod + 1, seconds: history.seconds.clone() };
        mix.push(windowed_sum(&rows, &format!("pod = 'web-{pod}'")));
    }
    mix
}

fn windowed_sum(rows: &PodRows, condition: &str) -> CheckedQuery {
    let range = format!("time >= {}s AND time <= {}s", rows.seconds[0], rows.seconds[rows.seconds.len() - 1]);
    let text = format!("SELECT sum(v) FROM pod WHERE {condition} AND {range} GROUP BY time(5m), ns");
    CheckedQuery::influxql(&text, "sum", rows.sum())
}

async fn query_until(cluster: &ProcessCluster, mix: &[CheckedQuery], first: usize, end: Instant) -> ClusterResult<()> {
    for query in mix.iter().cycle().skip(first).take_while(|_| cluster.env.clock.now() < end) {
        query.run(cluster).await?;
    }
    Ok(())
}

/// Runs the load, and returns the shares of the busiest node and of the router.
async fn shares(
    cluster: &ProcessCluster,
    keys: ShareKeys,
    load: impl Future<Output = ClusterResult<()>>,
) -> ClusterResult<Vec<Figure>> {
    cluster.settle().await?;
    let mut pids = cluster.node_pids();
    pids.push(cluster.router_pid());
    let recording = PerfRecording::start(&cluster.env, &pids, cluster.dir()).await;
    let before = pids.iter().map(|pid| ThreadTimes::of(*pid)).collect::<Result<Vec<_>, _>>()?;
    load.await?;
    let mut used = before.iter().map(ThreadTimes::used_since).collect::<Result<Vec<_>, _>>()?;
    let router = used.pop().expect("the router is the last process");
    let node = used.into_iter().max_by(|a, b| a.total().total_cmp(&b.total())).expect("a cluster has a node");
    let samples = async { recording?.finish(&cluster.env, &[node.pid, router.pid]).await }.await;
    let mut figures = Vec::new();
    for (process, [thread_key, task_key]) in [node, router].iter().zip(keys) {
        figures.push(process.figure(thread_key));
        figures.push(match &samples {
            Ok(samples) => serial::figure(task_key, samples, process.pid),
            Err(error) => Figure::missing(task_key, format!("perf: {error}")),
        });
    }
    Ok(figures)
}

/// CPU times of the threads of a process.
struct ThreadTimes {
    pid: u32,
    threads: Vec<Thread>,
}

impl ThreadTimes {
    fn of(pid: u32) -> Result<Self, CpuError> {
        Ok(Self { pid, threads: cpu::threads_of(pid)? })
    }

    /// Returns the times that were added since this reading.
    fn used_since(&self) -> Result<Self, CpuError> {
        let mut now = Self::of(self.pid)?;
        for thread in &mut now.threads {
            if let Some(before) = self.threads.iter().find(|before| before.number == thread.number) {
                thread.user -= before.user;
                thread.kernel -= before.kernel;
            }
        }
        Ok(now)
    }

    fn total(&self) -> f64 {
        self.threads.iter().map(|thread| thread.user + thread.kernel).sum()
    }

    fn figure(&self, key: &'static str) -> Figure {
        let total = self.total();
        let shares = self.threads.iter().map(|thread| (thread.name.clone(), (thread.user + thread.kernel) / total));
        largest_share(key, shares.collect(), &format!("{total:.1} CPU-seconds on {} threads", self.threads.len()))
    }
}

/// Makes the figure of the largest share, and lists the first few.
fn largest_share(key: &'static str, mut shares: Vec<(String, f64)>, whole: &str) -> Figure {
    shares.sort_by(|a, b| b.1.total_cmp(&a.1));
    let Some((_, largest)) = shares.first() else { return Figure::missing(key, format!("nothing in {whole}")) };
    let listed: Vec<_> = shares.iter().take(5).map(|(name, share)| format!("{name} {:.1} %", 100.0 * share)).collect();
    Figure::new(key, *largest, format!("of {whole}: {}", listed.join(", ")))
}
