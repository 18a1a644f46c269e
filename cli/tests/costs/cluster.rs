//! Three nodes with eight shards and a router, as `meridian dev` has them, in simulated time and without faults. So the
//! speed of the machine decides neither what shares a batch nor how much idle work is done meanwhile.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use meridian_client::connect;
use meridian_env::sim::{SimHost, seed_ambient};
use meridian_env::{Class, Env, Rng, Work};
use meridian_node::{Addresses, LogSettings};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::{create_database, statuses, wait_settled};
use meridian_types::GroupId;
use tokio::runtime::{Handle, RuntimeMetrics};
use turmoil::{Protocol, Segment};

use crate::Counter;
use crate::allocator::{ALLOCATIONS, IS_SIMULATOR, LIVE_BYTES};
use crate::sql_worker::ThreadWorkers;

/// Simulated time of each measurement. Most idle work repeats after a whole second, so all have nearly the same.
pub(crate) const WINDOW: Duration = Duration::from_secs(2);
/// The idle cluster is watched for longer, so that its rare work counts too.
const IDLE_WINDOW: Duration = Duration::from_secs(10);
/// Length of a step, and the latency of every message.
const TICK: Duration = Duration::from_millis(1);
const SETTLE_MAX: Duration = Duration::from_mins(1);
const NODES: [&str; 3] = ["n1", "n2", "n3"];

/// Writes to the simulated network, and to the socket of the SQL worker.
pub(crate) static SOCKET_WRITES: AtomicU64 = AtomicU64::new(0);

pub(crate) type Counts = BTreeMap<Counter, f64>;

/// A running cluster, as its client sees it.
pub(crate) struct CountedCluster {
    pub(crate) env: Env,
    servers: Vec<SimHost>,
    runtimes: Rc<RefCell<Vec<RuntimeMetrics>>>,
    /// The counts of one second without work.
    pub(crate) idle_second: Counts,
}

/// Forms a cluster with the database of `meridian_trial`, and runs `client` against it.
pub(crate) fn simulate<T: 'static>(client: impl AsyncFnOnce(CountedCluster) -> T + 'static) -> T {
    let seed = std::env::var("MERIDIAN_TEST_SEED").map_or(1, |text| text.parse().expect("the seed is a number"));
    seed_ambient(seed);
    IS_SIMULATOR.set(true);
    let rng = Rng::from_seed(seed);
    let mut sim = turmoil::Builder::new()
        .simulation_duration(Duration::from_mins(10))
        .tick_duration(TICK)
        .min_message_latency(TICK)
        .max_message_latency(TICK)
        .tcp_capacity(65_536)
        .rng_seed(seed)
        .build();

    let mut cluster = CountedCluster {
        env: SimHost::new("client", &rng).env(),
        servers: NODES.iter().chain(&["router"]).map(|name| SimHost::new(name, &rng)).collect(),
        runtimes: Rc::default(),
        idle_second: Counts::new(),
    };
    for host in cluster.servers.clone() {
        let runtimes = Rc::clone(&cluster.runtimes);
        sim.host(host.name().to_owned(), move || serve(host.clone(), Rc::clone(&runtimes)));
    }
    let outcome = Rc::new(Cell::new(None));
    let slot = Rc::clone(&outcome);
    sim.client("client", async move {
        cluster.form().await;
        let idle = cluster.count_window(IDLE_WINDOW, async {}).await.into_iter();
        cluster.idle_second = idle.map(|(counter, count)| (counter, count / IDLE_WINDOW.as_secs_f64())).collect();
        slot.set(Some(client(cluster).await));
        Ok(())
    });
    while !sim.step().expect("no host fails") {
        // Each write is one segment, which is on its link for exactly one step.
        sim.links(|links| {
            let writes = links.flatten().filter(|sent| matches!(sent.protocol(), Protocol::Tcp(Segment::Data(..))));
            SOCKET_WRITES.fetch_add(writes.count() as u64, Ordering::Relaxed);
        });
    }
    outcome.take().expect("the client has ended")
}

/// Runs the node or the router of a host. It gets a task, because the runtime counts only the polls of tasks.
async fn serve(host: SimHost, runtimes: Rc<RefCell<Vec<RuntimeMetrics>>>) -> turmoil::Result {
    #[expect(clippy::disallowed_methods, reason = "each host has a runtime, whose polls are counted")]
    runtimes.borrow_mut().push(Handle::current().metrics());
    let env = host.env();
    let env = Env { work: Arc::new(SteadyWork(env.clone())), sql_workers: Some(Arc::new(ThreadWorkers)), ..env };
    if NODES.contains(&host.name()) {
        env.spawn(meridian_node::run(env.clone(), node_config(host.name()), |_| {}, pending())).await??;
    } else {
        let config = meridian_router::Config {
            http: "0.0.0.0:8086".into(),
            grpc: "0.0.0.0:7171".into(),
            nodes: node_addresses(),
            ..<_>::default()
        };
        env.spawn(meridian_router::run(env.clone(), config, |_| {}, pending())).await??;
    }
    Ok(())
}

/// Runs each job as a task. Those of the log take one step, and all others no time. The usual simulation draws these
/// times, and the number of syncs would then vary twofold between seeds.
#[derive(Debug)]
struct SteadyWork(Env);

impl Work for SteadyWork {
    fn run(&self, class: Class, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let delay = (class == Class::Log).then(|| self.0.clock.sleep(TICK));
        let task = self.0.spawn(async move {
            OptionFuture::from(delay).await;
            job();
        });
        Box::pin(async move { task.await.expect("no job panics") })
    }
}

fn node_config(name: &str) -> meridian_node::Config {
    let addresses =
        |host| Addresses { data: format!("{host}:7172"), raft: format!("{host}:7173"), http: format!("{host}:7174") };
    meridian_node::Config {
        data: "/data".into(),
        listen: addresses("0.0.0.0"),
        advertise: addresses(name),
        region: "region".into(),
        zone: String::new(),
        provider: String::new(),
        join: node_addresses(),
        storage: <_>::default(),
        cold: <_>::default(),
        timing: <_>::default(),
        // The cache is full before memory is measured, as in a cluster that has run for a while.
        // The simulated disk is in memory, so a segment that grows would count as live bytes.
        log: LogSettings { cache_bytes: 256 << 10, first_segment_bytes: u64::MAX, ..<_>::default() },
        newest: meridian_types::ClusterVersion::NEWEST,
    }
}

fn node_addresses() -> Vec<String> {
    NODES.iter().map(|name| format!("{name}:7172")).collect()
}

impl CountedCluster {
    /// Returns the counts of `work` for each of its units, less those of the idle cluster.
    pub(crate) async fn measure(&self, units: u32, work: impl Future<Output = ()>) -> Counts {
        let mut counts = self.count_window(WINDOW, work).await;
        for (counter, count) in &mut counts {
            *count = (*count - self.idle_second[counter] * WINDOW.as_secs_f64()) / f64::from(units);
        }
        counts
    }

    /// Creates a database that is sharded by host.
    pub(crate) async fn create_sharded(&self, name: &str) {
        let request = v1::CreateDatabaseRequest { name: name.into(), shard_by: vec!["host".into()], ..<_>::default() };
        AdminClient::new(connect(&self.env, "router:7171")).create_database(request).await.expect("the name is new");
    }

    async fn form(&self) {
        let env = &self.env;
        let init = v1::InitClusterRequest { nodes: 3, shards: 8, replication: 3, if_absent: true };
        while AdminClient::new(connect(env, &node_addresses()[0])).init_cluster(init).await.is_err() {
            env.clock.sleep(Duration::from_millis(50)).await;
        }
        let until = env.clock.now() + SETTLE_MAX;
        create_database(env, "router:7171", until).await.expect("the cluster forms");
        wait_settled(env, &node_addresses(), NODES.len(), until).await.expect("the cluster settles");
        while !self.are_leaders_spread().await {
            env.clock.sleep(Duration::from_millis(500)).await;
        }
        env.clock.sleep(Duration::from_secs(2)).await;
    }

    /// True once every node leads two or three shards, as it then does for good.
    async fn are_leaders_spread(&self) -> bool {
        statuses(&self.env, &node_addresses()).await.into_iter().all(|status| {
            let groups = status.expect("the node answers").groups;
            let led = groups.iter().filter(|group| group.group != GroupId::META.0 && group.role == "leader");
            (2..=3).contains(&led.count())
        })
    }

    async fn count_window(&self, window: Duration, work: impl Future<Output = ()>) -> Counts {
        let clock = &self.env.clock;
        let entries_before = self.entries().await;
        let before = self.totals();
        let end = clock.now() + window;
        work.await;
        assert!(clock.now() < end, "the work takes longer than its window");
        clock.sleep_until(end).await;
        let after = self.totals();
        let mut counts: Counts =
            after.into_iter().map(|(counter, total)| (counter, total - before[&counter])).collect();
        counts.insert(Counter::Entries, (self.entries().await - entries_before) as f64);
        counts
    }

    /// Returns the counters that can be read without causing work.
    fn totals(&self) -> Counts {
        let disk_bytes: u64 = self.servers.iter().map(|host| host.disk().memory_bytes()).sum();
        let totals = [
            (Counter::Syncs, self.servers.iter().map(|host| host.disk().syncs()).sum()),
            (Counter::SocketWrites, SOCKET_WRITES.load(Ordering::Relaxed)),
            (Counter::Polls, self.runtimes.borrow().iter().map(|runtime| runtime.worker_poll_count(0)).sum()),
            (Counter::Allocations, ALLOCATIONS.load(Ordering::Relaxed)),
            (Counter::LiveBytes, LIVE_BYTES.load(Ordering::Relaxed) - disk_bytes),
        ];
        totals.into_iter().map(|(counter, total)| (counter, total as f64)).collect()
    }

    /// Returns the entries of all groups so far. Every node has a replica of each.
    async fn entries(&self) -> u64 {
        let status = statuses(&self.env, &node_addresses()[..1]).await.remove(0).expect("the node answers");
        // The connection of this call closes meanwhile.
        self.env.clock.sleep(20 * TICK).await;
        status.groups.iter().filter_map(|group| group.last_index).sum()
    }
}
