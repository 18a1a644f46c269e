//! `costs`: what one load of line protocol takes of nodes, router, disk and network. docs/operating/sizing.md is made
//! of such runs.

use std::fmt::Write as _;
use std::time::Duration;

use meridian_env::{Env, real};
use meridian_trial::real::ClusterSetup;

use super::cluster::{ClusterResult, MeasuredCluster};
use super::pods::CheckedQuery;
use crate::compare::{Bench, install};
use crate::cpu;
use crate::generate::Shape;
use crate::load::Mode;
use crate::servers::{DATABASE, unless_interrupted};
use crate::source::Source;

/// Length of each measurement of idle time or of queries, at least.
const SPAN: Duration = Duration::from_secs(4);

/// Options of `costs`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct CostsArgs {
    #[command(flatten)]
    bench: Bench,
    /// Nodes. Each shard has three replicas.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=512))]
    nodes: u16,
    /// Shards.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1_024))]
    shards: u32,
    /// Shard the database by the tag `hostname`, instead of by all tags.
    #[arg(long)]
    shard_by_host: bool,
    /// Hosts, each with ten tags.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    series: u32,
    /// Fields of each row.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100))]
    fields: u32,
    /// Rows of each series, after the one that creates it.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    rows_per_series: u64,
    /// Lines of one POST.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rows_per_batch: u32,
    /// Points a second.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
}

/// CPU seconds of all nodes, and of the router.
#[derive(Clone, Copy, Debug)]
struct CpuSplit {
    nodes: f64,
    router: f64,
}

impl CpuSplit {
    fn so_far(cluster: &MeasuredCluster) -> ClusterResult<Self> {
        let router = cpu::seconds_of(cluster.router_pid())?;
        Ok(Self { nodes: cluster.cpu_seconds()? - router, router })
    }

    /// Renders the time since `self`, divided by `count` and in units of so many seconds.
    fn since(self, cluster: &MeasuredCluster, count: f64, unit: f64) -> ClusterResult<String> {
        let now = Self::so_far(cluster)?;
        let [nodes, router] = [now.nodes - self.nodes, now.router - self.router].map(|used| used / count / unit);
        Ok(format!("nodes {nodes:.1}, router {router:.1}"))
    }
}

/// Makes the run and returns its report.
pub(crate) fn start(args: &CostsArgs) -> ClusterResult<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let env = real::env()?;
    runtime.block_on(unless_interrupted(run(&env, args)))?.ok_or("interrupted: the servers are stopped")?
}

async fn run(env: &Env, args: &CostsArgs) -> ClusterResult<String> {
    let CostsArgs { shards, series, fields, rows_per_batch, .. } = *args;
    let defaults = ClusterSetup::with_defaults(&args.bench.program()?, &args.bench.parent());
    let setup = ClusterSetup { nodes: args.nodes.into(), shards, ..defaults };
    let mut cluster = MeasuredCluster::start_empty(env, setup).await?;
    let database_flags = if args.shard_by_host { "--shard-by hostname" } else { "" };
    cluster.ask(&format!("db create {DATABASE} {database_flags}")).await?;
    let shape = Shape { source: Source::Cpu, series, fields, rows_per_batch, points: 1, seed: 1 };
    let first_points = u64::from(series) * u64::from(fields);
    let points = first_points * args.rows_per_series;
    let mut feed = cluster.feed(Mode::Lines, &shape, &[first_points, points]).await?;
    let mut lines = vec![("machine", install::machine()), ("idle, thousandths of a core", idle(&cluster).await?)];
    lines.push(("idle, MiB", memory(&cluster)?));

    let round = feed.round(first_points)?;
    let before = CpuSplit::so_far(&cluster)?;
    cluster.send(Mode::Lines, &round, None).await?;
    cluster.settle().await?;
    lines.push(("new series, µs each", before.since(&cluster, series.into(), 1e-6)?));
    lines.push(("with one row a series, MiB", memory(&cluster)?));

    let round = feed.round(points)?;
    let (before, loopback, began) = (CpuSplit::so_far(&cluster)?, cpu::loopback_bytes()?, env.clock.now());
    cluster.send(Mode::Lines, &round, Some(args.rate)).await?;
    let rate = points as f64 / (env.clock.now() - began).as_secs_f64();
    cluster.settle().await?;
    let bodies: u64 = round.batches.iter().map(|batch| batch.body.len() as u64).sum();
    let inside = (cpu::loopback_bytes()? - loopback).saturating_sub(bodies) as f64 / points as f64;
    lines.push(("points a second", format!("{rate:.0}")));
    lines.push(("writes, ns a point", before.since(&cluster, points as f64, 1e-9)?));
    lines.push(("traffic, bytes a point", format!("bodies {:.1}, others {inside:.2}", bodies as f64 / points as f64)));
    lines.push(("with all rows, MiB", memory(&cluster)?));

    let rows = args.rows_per_series + 1;
    lines.push(("query of one series, µs", queries(&cluster, "AND hostname = 'host_0'", rows).await?));
    lines.push(("query of all series, µs", queries(&cluster, "", rows * u64::from(series)).await?));
    let flush = cluster.last_flush_seconds().await? / (points + first_points) as f64;
    lines.push(("last flush, ns a point", format!("nodes {:.1}", flush * 1e9)));
    Ok(lines.into_iter().fold(String::new(), |mut text, (what, figures)| {
        writeln!(text, "{what:<30}{figures}").expect("a String takes everything");
        text
    }))
}

async fn idle(cluster: &MeasuredCluster) -> ClusterResult<String> {
    cluster.settle().await?;
    let before = CpuSplit::so_far(cluster)?;
    cluster.env.clock.sleep(SPAN).await;
    before.since(cluster, SPAN.as_secs_f64(), 1e-3)
}

fn memory(cluster: &MeasuredCluster) -> ClusterResult<String> {
    let nodes = cluster.processes.node_pids().into_iter().map(cpu::resident_bytes_of).sum::<Result<u64, _>>()?;
    Ok(format!("nodes {}, router {}", nodes >> 20, cpu::resident_bytes_of(cluster.router_pid())? >> 20))
}

/// Counts one field by the minute, again and again. The series that fulfil `condition` have so many `rows`.
async fn queries(cluster: &MeasuredCluster, condition: &str, rows: u64) -> ClusterResult<String> {
    let text =
        format!("SELECT count(usage_user) FROM cpu WHERE time > now() - 2d {condition} GROUP BY time(1m) fill(none)");
    let before = CpuSplit::so_far(cluster)?;
    let count = CheckedQuery::influxql(&text, "count", rows).repeat(cluster, SPAN).await?;
    before.since(cluster, count as f64, 1e-6)
}
