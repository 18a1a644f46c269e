//! `platform`: many nodes in several cities, as processes on this machine. Each city has a placement, a database and a
//! router. Reports what idling, writes and panels cost, and how long the loss of a city and changes of nodes take.

mod city; // the rows and queries of one city

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use meridian_env::{Class, Env, Instant, real};
use meridian_trial::http::{HttpRequest, KeptConnection};
use meridian_trial::real::{Cluster, ClusterSetup};

use self::city::{City, FIELDS, HOSTS};
use super::cluster::{ClusterResult, stdout_of};
use crate::compare::{Bench, install};
use crate::cpu;
use crate::servers::{for_each_file, stop, unless_interrupted};

/// Time after which leaders without work are dormant, with a margin.
const REST: Duration = Duration::from_secs(25);
/// Length of the measurement of idle work.
const IDLE_SPAN: Duration = Duration::from_secs(10);
const HEALTHY_MAX: Duration = Duration::from_mins(10);
const STATUS_EVERY: Duration = Duration::from_secs(3);
/// Exit codes after which a command is to be repeated.
const RUN_AGAIN: [i32; 3] = [6, 7, 8];
const MEASURED_WRITES: u32 = 40;
/// Panels that each router is asked for at a time.
const PANELS_UNDER_WAY: usize = 32;
/// Time in which a change of the catalogue reaches all nodes and routers, and these have checked the nodes.
const SPREAD_SPAN: Duration = Duration::from_secs(2);

/// Options of `platform`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct PlatformArgs {
    #[command(flatten)]
    bench: Bench,
    /// Nodes at first. They take turns in the cities, and one more joins later.
    #[arg(long, default_value_t = 150, value_parser = clap::value_parser!(u16).range(3..=1_000))]
    nodes: u16,
    /// Cities.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u16).range(3..=100))]
    cities: u16,
    /// Shards of each city.
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..=1_024))]
    shards: u32,
    /// Connections that are open at the same time. Each asks for a panel.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    connections: u32,
    /// Nodes that are restarted in turn [default: all]
    #[arg(long)]
    restarts: Option<usize>,
}

/// Makes the run. It takes many minutes, so each figure is printed at once.
pub(crate) fn start(args: &PlatformArgs) -> ClusterResult<String> {
    if args.nodes < args.cities {
        return Err(format!("{} nodes are too few for {} cities: each needs one", args.nodes, args.cities).into());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let env = real::env()?;
    runtime.block_on(unless_interrupted(run(&env, args)))?.ok_or("interrupted: the servers are stopped")??;
    Ok("all acknowledged rows are there\n".to_owned())
}

async fn run(env: &Env, args: &PlatformArgs) -> ClusterResult<()> {
    say("machine", &install::machine())?;
    let mut platform = Platform::start(env, args).await?;
    platform.measure_idle().await?;
    platform.measure_writes().await?;
    platform.serve_panels(args.connections).await?;
    platform.measure_operations().await?;
    platform.lose_city().await?;
    platform.replace_node().await?;
    platform.restart_nodes(args.restarts.unwrap_or(usize::MAX)).await?;
    platform.check_rows().await
}

fn say(what: &str, figure: &str) -> ClusterResult<()> {
    Ok(writeln!(std::io::stdout(), "{what:<44}{figure}")?)
}

/// The running cluster. The last of its nodes joins later, and another one of its city is then removed.
struct Platform<'e> {
    env: &'e Env,
    cluster: Cluster,
    cities: Vec<City>,
    /// Number of nodes at first.
    nodes: usize,
    /// CPU seconds that all processes take in a second without work.
    idle_cores: f64,
}

impl<'e> Platform<'e> {
    async fn start(env: &'e Env, args: &PlatformArgs) -> ClusterResult<Self> {
        let (nodes, cities) = (usize::from(args.nodes), usize::from(args.cities));
        let defaults = ClusterSetup::with_defaults(&args.bench.program()?, &args.bench.parent());
        let setup =
            ClusterSetup { nodes, later_nodes: 1, regions: Some(cities), routers: cities, shards: 1, ..defaults };
        let (mut cluster, began) = (Cluster::prepare(env, setup).await?, env.clock.now());
        cluster.start(env).await?;
        for router in 0..cities {
            cluster.wait_for_router(env, router).await?;
        }
        let routers = cluster.fronts_http().into_iter().enumerate();
        let all = routers.map(|(number, http)| City::new(env, number, http)).collect();
        let platform = Self { env, cluster, cities: all, nodes, idle_cores: 0.0 };
        platform.say_time("seconds until all nodes have joined", began)?;
        for city in &platform.cities {
            let file = platform.cluster.dir().join("placement.toml");
            env.disk.replace(&file, city.placement(args.shards, cities).as_bytes())?;
            platform.ask("placement apply placement.toml").await?;
            platform.ask(&format!("db create {0} --placement {0} --shard-by host --if-absent", city.name())).await?;
            platform.wait_until_healthy().await?;
        }
        platform.say_time("seconds until all shards are healthy", began)?;
        Ok(platform)
    }

    async fn measure_idle(&mut self) -> ClusterResult<()> {
        self.env.clock.sleep(REST).await;
        let (nodes, routers) = (self.cluster.node_pids(), self.cluster.router_pids());
        let before = [cpu_seconds(&nodes)?, cpu_seconds(&routers)?];
        self.env.clock.sleep(IDLE_SPAN).await;
        for ((name, pids), before) in [("node", &nodes), ("router", &routers)].into_iter().zip(before) {
            let (cores, count) = ((cpu_seconds(pids)? - before) / IDLE_SPAN.as_secs_f64(), pids.len() as f64);
            self.idle_cores += cores;
            let files = pids.iter().map(|pid| self.open_files(*pid)).sum::<ClusterResult<usize>>()?;
            let (thousandths, mib) = (1e3 * cores / count, resident_mib(pids)? / count);
            let figures =
                format!("{thousandths:.1} thousandths of a core, {mib:.0} MiB, {} open files", files / pids.len());
            say(&format!("an idle {name}"), &figures)?;
        }
        let mut bytes = 0;
        for_each_file(self.cluster.dir(), &mut |_, file| bytes += file.blocks() * 512)?;
        say("MB on all disks", &(bytes / 1_000_000).to_string())
    }

    /// Measures one city, after each has made its series.
    async fn measure_writes(&mut self) -> ClusterResult<()> {
        self.write_everywhere().await?;
        self.env.clock.sleep(REST).await;
        let meter = self.meter()?;
        for _ in 0..MEASURED_WRITES {
            self.cities[0].write(self.env).await?;
        }
        let seconds = self.used_since(meter)? / f64::from(MEASURED_WRITES);
        let nanos = seconds * 1e9 / (HOSTS * FIELDS) as f64;
        say(&format!("CPU time for {HOSTS} rows"), &format!("{:.1} ms, {nanos:.0} ns a point", seconds * 1e3))
    }

    async fn serve_panels(&self, connections: u32) -> ClusterResult<()> {
        let mut users = Vec::new();
        for city in self.cities.iter().cycle().take(connections as usize) {
            users.push((city, KeptConnection::open(self.env, &city.http).await?));
        }
        let meter = self.meter()?;
        let panels = users.iter_mut().zip(0..).map(async |((city, connection), number)| {
            // On a slow machine, a router closes those that wait too long for their turn.
            connection.reopen_if_closed(self.env).await?;
            city.panel(number % HOSTS).run_on(self.env, connection).await
        });
        let answered = stream::iter(panels).buffer_unordered(PANELS_UNDER_WAY * self.cities.len());
        let mut seconds: Vec<f64> = answered.try_collect().await?;
        let millis = self.used_since(meter)? * 1e3 / f64::from(connections);
        say("CPU time for a panel of one series", &format!("{millis:.1} ms"))?;
        self.say_time(&format!("seconds for the panels of {connections} users"), meter.at)?;
        seconds.sort_by(f64::total_cmp);
        let [median, p99] = [50, 99].map(|percent| seconds[seconds.len() * percent / 100]);
        say("seconds for one of them", &format!("median {median:.2}, p99 {p99:.2}"))?;
        let mib = resident_mib(&self.cluster.router_pids())?;
        say("MiB of all routers, with these connections", &format!("{mib:.0}"))
    }

    /// Measures what concerns all nodes or all shards, while the leaders are at rest.
    async fn measure_operations(&self) -> ClusterResult<()> {
        self.env.clock.sleep(REST).await;
        let http = &self.cities[0].http;
        for page in ["/api/status", "/api/overview"] {
            let meter = self.meter()?;
            let bytes = HttpRequest::get(page).demand(self.env, http).await?.body.len();
            self.say_cost(&format!("{page} ({} kB)", bytes / 1_000), meter)?;
        }
        let meter = self.meter()?;
        self.ask("db create another --if-absent").await?;
        self.env.clock.sleep(SPREAD_SPAN).await;
        say("a change of the catalogue", &format!("{:.2} s of CPU", self.used_since(meter)?))?;
        let meter = self.meter()?;
        self.ask("backup create backups").await?;
        self.say_cost("a backup", meter)
    }

    /// Kills all nodes of the first city, which leads the shards of its database, and starts them again.
    async fn lose_city(&mut self) -> ClusterResult<()> {
        let lost = (0..self.nodes).step_by(self.cities.len());
        self.cities[0].write(self.env).await?;
        let began = self.env.clock.now();
        lost.clone().for_each(|node| self.cluster.kill(node));
        self.cities[0].write(self.env).await?;
        self.say_time("seconds from the loss of a city to a write", began)?;
        self.write_everywhere().await?;
        self.check_rows().await?;
        let began = self.env.clock.now();
        lost.into_iter().try_for_each(|node| self.cluster.start_node(node))?;
        self.wait_until_healthy().await?;
        self.say_time("seconds from its return to health", began)
    }

    async fn replace_node(&mut self) -> ClusterResult<()> {
        let (new, old, began) = (self.nodes, self.nodes - self.cities.len(), self.env.clock.now());
        self.cluster.start_node(new)?;
        self.cluster.wait_for_node(self.env, new).await?;
        // It is in the city of the new one, and ends by itself once it is removed.
        let _leaving = self.cluster.take_node(old);
        self.ask(&format!("cluster remove --yes {}", self.cluster.nodes()[old])).await?;
        self.write_everywhere().await?;
        self.say_time("seconds to add a node and remove another", began)
    }

    async fn restart_nodes(&mut self, count: usize) -> ClusterResult<()> {
        let (began, mut restarted) = (self.env.clock.now(), 0);
        for node in (0..=self.nodes).take(count) {
            let Some(mut process) = self.cluster.take_node(node) else { continue };
            stop(self.env, &mut process).await?;
            self.cluster.start_node(node)?;
            self.cluster.wait_for_node(self.env, node).await?;
            let city = node % self.cities.len();
            self.cities[city].write(self.env).await?;
            restarted += 1;
        }
        self.wait_until_healthy().await?;
        self.say_time(&format!("seconds to restart {restarted} nodes in turn"), began)
    }

    async fn write_everywhere(&mut self) -> ClusterResult<()> {
        for city in &mut self.cities {
            city.write(self.env).await?;
        }
        Ok(())
    }

    /// Asks each city through the router of the next one.
    async fn check_rows(&mut self) -> ClusterResult<()> {
        for (city, other) in self.cities.iter().zip(self.cities.iter().cycle().skip(1)) {
            for query in city.checks() {
                query.run_on(self.env, &mut KeptConnection::open(self.env, &other.http).await?).await?;
            }
        }
        Ok(self.cluster.check_alive()?)
    }

    async fn wait_until_healthy(&self) -> ClusterResult<()> {
        let until = self.env.clock.now() + HEALTHY_MAX;
        loop {
            let status = self.ask("cluster status --json").await?;
            let summary = serde_json::from_str::<serde_json::Value>(&status)?["summary"].to_string();
            if summary.starts_with("\"healthy:") {
                return Ok(());
            }
            if self.env.clock.now() >= until {
                return Err(format!("the cluster is not healthy after {HEALTHY_MAX:?}: {summary:.500}").into());
            }
            self.env.clock.sleep(STATUS_EVERY).await;
        }
    }

    /// Runs an admin's command in the cluster's folder, and returns its output. The catalogue's leader gets no larger
    /// share of a busy machine than any other node, so it may not answer for a while.
    async fn ask(&self, line: &str) -> ClusterResult<String> {
        let until = self.env.clock.now() + HEALTHY_MAX;
        loop {
            let mut command = self.cluster.command();
            command.args(line.split_whitespace()).arg("--timeout=2m").current_dir(self.cluster.dir());
            let output = meridian_env::run(&*self.env.work, Class::Scan, move || command.output()).await?;
            if !output.status.code().is_some_and(|code| RUN_AGAIN.contains(&code)) || self.env.clock.now() >= until {
                return stdout_of(line, output);
            }
            self.env.clock.sleep(STATUS_EVERY).await;
        }
    }

    fn meter(&self) -> ClusterResult<CpuReading> {
        let seconds = cpu_seconds(&self.cluster.node_pids())? + cpu_seconds(&self.cluster.router_pids())?;
        Ok(CpuReading { at: self.env.clock.now(), seconds })
    }

    /// Returns the CPU seconds of all processes, without those that they would have taken when idle.
    fn used_since(&self, before: CpuReading) -> ClusterResult<f64> {
        let now = self.meter()?;
        Ok(now.seconds - before.seconds - self.idle_cores * (now.at - before.at).as_secs_f64())
    }

    fn open_files(&self, pid: u32) -> ClusterResult<usize> {
        Ok(self.env.disk.list(format!("/proc/{pid}/fd").as_ref())?.len())
    }

    fn say_cost(&self, what: &str, before: CpuReading) -> ClusterResult<()> {
        let (seconds, cpu) = ((self.env.clock.now() - before.at).as_secs_f64(), self.used_since(before)?);
        say(what, &format!("{seconds:.2} s, {cpu:.2} s of CPU"))
    }

    fn say_time(&self, what: &str, began: Instant) -> ClusterResult<()> {
        say(what, &format!("{:.1}", (self.env.clock.now() - began).as_secs_f64()))
    }
}

/// The CPU time of all processes up to a moment.
#[derive(Clone, Copy)]
struct CpuReading {
    at: Instant,
    seconds: f64,
}

fn cpu_seconds(pids: &[u32]) -> ClusterResult<f64> {
    Ok(pids.iter().copied().map(cpu::seconds_of).sum::<Result<f64, _>>()?)
}

/// Each process counts the pages of the binary.
fn resident_mib(pids: &[u32]) -> ClusterResult<f64> {
    Ok(pids.iter().copied().map(cpu::resident_bytes_of).sum::<Result<u64, _>>()? as f64 / f64::from(1 << 20))
}
