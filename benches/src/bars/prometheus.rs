//! Measures remote write and PromQL beside VictoriaMetrics. Both get the same requests, and must count all samples.

mod dashboard; // the queries, their check and their times
mod fleet; // series, and their requests
mod real_panels; // the queries of a Grafana dashboard over recorded scrapes
mod recording; // recorded scrapes, and their requests
mod replayed; // the measurements with these
mod steady; // the same with separate processes, at a steady rate

use std::path::{Path, PathBuf};

use meridian_env::Env;
use meridian_trial::bars::Figure;
use meridian_types::TimeRange;

use super::Args;
use super::cluster::ClusterResult;
use crate::compare::install;
use crate::cpu;
use crate::drive::DriveError;
use crate::pace::{Batch, Pace};
use crate::servers::{Product, Server};
use fleet::{Fleet, SCRAPES_PER_HOUR};
pub(super) use real_panels::real_panels;
pub(super) use replayed::real_metrics;
pub(super) use steady::{rare_scrapes, steady};

const CONNECTIONS: u32 = 4;

/// Amount of work for each measurement.
struct MetricsEffort {
    /// Series of each host, all with names of their own, where only writes are measured.
    names: usize,
    turns: usize,
    scrapes_per_turn: usize,
    active_hosts: usize,
    queried_hosts: usize,
    /// Range of the long queries.
    hours: usize,
    executions: usize,
}

impl MetricsEffort {
    fn of(args: &Args) -> Self {
        if args.quick {
            Self {
                names: 1_000,
                turns: 1,
                scrapes_per_turn: 20,
                active_hosts: 10,
                queried_hosts: 8,
                hours: 2,
                executions: 3,
            }
        } else {
            Self {
                names: 10_000,
                turns: 5,
                scrapes_per_turn: 100,
                active_hosts: 100,
                queried_hosts: 100,
                hours: 24,
                executions: 15,
            }
        }
    }
}

/// Compares the CPU time per sample of known series, with all background work.
pub(super) async fn remote_write(env: &Env, args: &Args, program: &Path) -> ClusterResult<Vec<Figure>> {
    let effort = MetricsEffort::of(args);
    let mut servers = start_both(env, args, program).await?;
    let mut fleet = Fleet::new(fleet::numbered(3, effort.names), start_ms(env, 3));
    write(env, &servers, &fleet.requests(1)?).await?;
    check_counts(&servers, &[&fleet]).await?;
    let first_samples = fleet.samples();
    let mut seconds = [0.0; 2];
    for _ in 0..effort.turns {
        let requests = (0..effort.scrapes_per_turn).map(|_| fleet.requests(1)).collect::<Result<Vec<_>, _>>()?.concat();
        for (server, seconds) in servers.iter().zip(&mut seconds) {
            let before = server.cpu_seconds()?;
            write(env, [server], &requests).await?;
            *seconds += server.settle().await?.cpu_seconds - before;
        }
    }
    seconds[0] += servers[0].close().await?;
    check_counts(&servers, &[&fleet]).await?;
    let samples = fleet.samples() - first_samples;
    let [ours, theirs] = seconds.map(|seconds| seconds * 1e9 / samples as f64);
    let detail = format!("{ours:.0} by {theirs:.0} ns a sample, {samples} samples; {}", version(&servers[1]));
    Ok(vec![Figure::new("remote_write_cpu_ratio", ours / theirs, detail)])
}

/// Compares the peak memory while each of many series gets a few samples.
pub(super) async fn active_series(env: &Env, args: &Args, program: &Path) -> ClusterResult<Vec<Figure>> {
    const SCRAPES: usize = 8;
    let effort = MetricsEffort::of(args);
    let servers = start_both(env, args, program).await?;
    let mut fleet = Fleet::new(fleet::numbered(effort.active_hosts, effort.names), start_ms(env, 1));
    for _ in 0..SCRAPES {
        write(env, &servers, &fleet.requests(1)?).await?;
    }
    let mut peak_mib = [0.0; 2];
    for (server, peak_mib) in servers.iter().zip(&mut peak_mib) {
        server.settle().await?;
        *peak_mib = cpu::peak_bytes_of(server.pid())? as f64 / f64::from(1 << 20);
    }
    check_counts(&servers, &[&fleet]).await?;
    let [ours, theirs] = peak_mib;
    let series = effort.active_hosts * effort.names;
    let peer = version(&servers[1]);
    let detail = format!("{ours:.0} by {theirs:.0} MiB, {series} series; ours has three copies and a router; {peer}");
    Ok(vec![Figure::new("active_series_memory_ratio", ours / theirs, detail)])
}

/// Compares the latency of the queries of a dashboard.
pub(super) async fn promql(env: &Env, args: &Args, program: &Path) -> ClusterResult<Vec<Figure>> {
    let effort = MetricsEffort::of(args);
    let oracle = start_prometheus(env, args).await?;
    let servers = start_both(env, args, program).await?;
    // The first step looks back for an hour.
    let start = start_ms(env, effort.hours + 1);
    let mut queried = Fleet::new(fleet::queried(effort.queried_hosts), start);
    let mut others = Fleet::new(fleet::numbered(effort.queried_hosts, fleet::UNQUERIED_SERIES), start);
    // Prometheus refuses samples that are an hour behind its newest. The last hour is written scrape by scrape.
    for half_hour in 0..2 * (effort.hours + 1) {
        let scrapes = SCRAPES_PER_HOUR / 2;
        let together = if half_hour < 2 * effort.hours { scrapes } else { 1 };
        for _ in 0..scrapes / together {
            write(env, servers.iter().chain([&oracle]), &queried.requests(together)?).await?;
            write(env, &servers, &others.requests(together)?).await?;
        }
    }
    let end_seconds = queried.end_ms() / 1_000;
    let panels = dashboard::generated_panels(env, [&servers[0], &oracle], end_seconds, effort.hours).await?;
    drop(oracle);
    check_counts(&servers, &[&queried, &others]).await?;
    let keys = ["promql_mean_ratio", "promql_worst_ratio"];
    Ok(dashboard::figures(env, servers.each_ref(), &panels, effort.executions, keys).await?.into())
}

async fn start_prometheus(env: &Env, args: &Args) -> ClusterResult<Server> {
    let program = find_peer(Product::Prometheus, args.prometheus.as_deref())?;
    Ok(Server::start(env, Product::Prometheus, &program, &args.bench.parent()).await?)
}

/// Starts Meridian and VictoriaMetrics, and returns them in this order.
pub(super) async fn start_both(env: &Env, args: &Args, program: &Path) -> ClusterResult<[Server; 2]> {
    let peer = find_peer(Product::VictoriaMetrics, args.victoria_metrics.as_deref())?;
    let parent = args.bench.parent();
    Ok([
        Server::start(env, Product::Meridian, program, &parent).await?,
        Server::start(env, Product::VictoriaMetrics, &peer, &parent).await?,
    ])
}

fn find_peer(product: Product, given: Option<&Path>) -> ClusterResult<PathBuf> {
    let installed = install::find(&[product], false)?.there.pop().map(|(_, program)| program);
    let name = product.program();
    given.map(Path::to_owned).or(installed).ok_or_else(|| format!("install {name}, or give --{name} PATH").into())
}

fn version(server: &Server) -> String {
    format!("{}: {}", server.product.name(), install::version(server.product, &server.program))
}

/// Returns a whole multiple of five minutes that lies at least so many hours back.
fn start_ms(env: &Env, hours: usize) -> i64 {
    env.clock.wall().nanos() / 300_000_000_000 * 300_000 - hours as i64 * 3_600_000
}

/// Sends the requests to one server after the other.
async fn write(env: &Env, servers: impl IntoIterator<Item = &Server>, requests: &[Batch]) -> ClusterResult<()> {
    for server in servers {
        let connections = server.connections(CONNECTIONS).await?.by_path(server.prometheus_path("write"));
        let sent = connections.for_remote_write().run(env, requests, Pace::new(env.clock.now(), None, None)).await;
        sent.map_err(|error| format!("remote write to {}: {error}", server.product.name()))?;
    }
    Ok(())
}

/// Waits for the end of background work, and fails unless each server has all samples of fleets with the same range.
async fn check_counts(servers: &[Server], fleets: &[&Fleet]) -> ClusterResult<()> {
    let sent = fleets.iter().map(|fleet| fleet.samples()).sum();
    for server in servers {
        server.settle().await?;
        check_count(server, fleets[0].range()?, sent).await?;
    }
    Ok(())
}

async fn check_count(server: &Server, range: TimeRange, sent: u64) -> ClusterResult<()> {
    match server.count_samples(range).await? {
        found if found == sent => Ok(()),
        found => Err(DriveError::Miscounted { name: server.product.name(), sent, found }.into()),
    }
}
