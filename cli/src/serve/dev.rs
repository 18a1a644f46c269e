//! `meridian dev`: runs a whole cluster on this machine, in one process or with a process for each node and the router.
//! It replicates and fsyncs like any other cluster, and its data is there again at the next start.

mod children; // one process for each part
mod demo; // data of simulated sensors
mod here; // all parts in this process
mod record; // settings and addresses that are kept in the directory

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use meridian_client::{Cluster, connect};
use meridian_commands::credentials;
use meridian_commands::failure::CliError;
use meridian_commands::terminal::output;
use meridian_env::{Context, Env, Listener, Secret, deadline, listen_anywhere};
use meridian_node::{Addresses, LogSettings, StorageSettings, Timing};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure, NodeId, TokenHash};

use crate::log::LogArgs;
use crate::serve::cold::ColdArgs;
use crate::serve::dev::children::Children;
use crate::serve::dev::demo::DemoWriter;
use crate::serve::dev::here::LocalCluster;
use crate::serve::dev::record::{NodeRecord, Record};
use crate::serve::influx::{self, Setup};
use crate::serve::{self, Signals};
use crate::serve::{security, sizing};

/// Longest wait for a start. After that, the command fails and says what is missing.
const READY_MAX: Duration = Duration::from_secs(60);
/// Longest wait for one answer of a node.
const ANSWER_MAX: Duration = Duration::from_secs(30);
const POSTGRES: &str = "127.0.0.1:7432";
/// Held until the router listens at [`POSTGRES`]. Two clusters that start together would otherwise both find that free.
const POSTGRES_CLAIM: &str = "127.0.0.2:7432";
const ASK_EVERY: Duration = Duration::from_millis(20);

/// Start a whole cluster on this machine: storage nodes and a router, replicated and fsynced
///
/// The data is in --data and is there again at the next start. Ctrl-C stops it, and so does closing the terminal in
/// whose foreground it was started.
///
/// With --demo and --processes, kill the process of a node and watch the console: the others run on.
///
/// Example: meridian dev --data ./meridian-data
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Write 100 simulated sensors to the database `demo`: a day of history, then a row each every second, kept
    /// for two days
    #[arg(long)]
    demo: bool,
    /// Where all data goes
    #[arg(long, default_value = "./meridian-data", value_name = "DIR")]
    data: PathBuf,
    /// Listen address for HTTP
    #[arg(long, default_value = "127.0.0.1:8086", value_name = "HOST:PORT")]
    http: String,
    /// Listen address for gRPC
    #[arg(long, default_value = "127.0.0.1:7171", value_name = "HOST:PORT")]
    grpc: String,
    #[command(flatten)]
    layout: ClusterLayout,
    #[command(flatten)]
    router: RouterSettings,
    #[command(flatten)]
    cold: ColdArgs,
    #[command(flatten)]
    pub(crate) machine: MachineShare,
    /// Run each node and the router as a process of its own, as `meridian node` and `meridian router` do
    #[arg(long)]
    processes: bool,
    /// Turn authentication on, with the secret in this file as the token `admin`
    #[arg(long, env = "MERIDIAN_ADMIN_TOKEN_FILE", hide_env_values = true, value_name = "FILE")]
    admin_token_file: Option<String>,
    /// File to which the audit log is appended [default: audit.log in the data directory]
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
    /// Allow addresses that other machines can reach, although there is no TLS
    #[arg(long)]
    insecure_listen: bool,
    /// True if it was started in the foreground of a terminal, and not under `nohup`.
    #[arg(skip)]
    pub(crate) ends_with_terminal: bool,
}

impl Args {
    /// Returns the addresses of the router.
    fn addresses(&self) -> Vec<&str> {
        [&self.http, &self.grpc].into_iter().chain(&self.router.postgres).map(String::as_str).collect()
    }
}

// Settings that are fixed when the cluster is formed. A doc comment would replace the help of the command.
#[derive(Debug, clap::Args)]
struct ClusterLayout {
    /// Regions; one storage node is started in each [default: a,b,c]
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    regions: Option<Vec<String>>,
    /// Initial number of shards [default: 8]
    #[arg(long, value_name = "N")]
    shards: Option<u32>,
}

// Settings that are passed on to the router. A doc comment would replace the help of the command.
#[derive(Debug, clap::Args)]
struct RouterSettings {
    /// Listen address for the PostgreSQL protocol [default: 127.0.0.1:7432, or else a free port]
    #[arg(long, value_name = "HOST:PORT")]
    postgres: Option<String>,
    /// Query timeout, not counting time spent waiting for the client to read
    #[arg(long, default_value = "60s", value_name = "SPAN", value_parser = crate::serve::settings::span)]
    query_timeout: Duration,
    /// Database of Prometheus and OpenTelemetry requests that name none
    #[arg(long, default_value = "prometheus", value_name = "NAME", value_parser = crate::serve::settings::database)]
    prometheus_database: String,
    /// Do not take the database of a request from X-Scope-OrgID, THANOS-TENANT or AccountID
    #[arg(long)]
    ignore_tenant_headers: bool,
    /// Alertmanagers, each of which gets every alert of the rules
    #[arg(long, value_delimiter = ',', value_name = "URL,…", value_parser = crate::serve::router::base_url)]
    alertmanager: Vec<String>,
    /// Sites whose pages may open WebSockets, and send changes without an Authorization header; * is all
    #[arg(long, value_delimiter = ',', value_name = "ORIGIN,…", value_parser = meridian_router::parse_origin)]
    allowed_origins: Vec<String>,
    #[command(flatten)]
    telemetry: super::telemetry::TelemetryArgs,
}

// The part of the machine that the cluster may use. A doc comment would replace the help of the command.
#[derive(Debug, clap::Args)]
pub(crate) struct MachineShare {
    /// Number of cores to size thread pools for; auto uses all of the machine or container
    #[arg(long, env = "MERIDIAN_THREADS", hide_env_values = true, value_name = "N")]
    #[arg(default_value = sizing::AUTO, value_parser = sizing::threads)]
    pub(crate) threads: usize,
    /// Memory limit of the nodes and the router together; auto uses that of the machine or container
    #[arg(long, env = "MERIDIAN_MEMORY_LIMIT_BYTES", hide_env_values = true, value_name = "SIZE")]
    #[arg(default_value = sizing::AUTO, value_parser = sizing::memory_limit)]
    memory_limit_bytes: u64,
}

/// All that is put into the catalogue at each start, and what is given up then.
#[derive(Debug)]
struct StartupChanges {
    admin_token: Option<Secret>,
    setup: Option<Setup>,
    /// The listener at [`POSTGRES_CLAIM`].
    port_claim: Option<Box<dyn Listener>>,
}

/// The nodes and the router of a cluster, as tasks or as child processes. `stop` ends them in order, and gets a bounded
/// time for it.
trait Parts {
    /// Starts a node. `name` is the name of its directory.
    fn start_node(&mut self, name: &str, config: meridian_node::Config) -> Result<(), Failure>;

    /// Starts the router.
    fn start_router(&mut self, config: meridian_router::Config) -> Result<(), Failure>;

    /// Resolves when a part ends that was not asked to stop. A node that was removed from the cluster may end.
    async fn ended(&mut self) -> Failure;

    /// Lets the cluster run on when the process of a node ends, so that people can try an outage.
    fn tolerate_node_exits(&mut self) {}

    /// Stops one part after the other, and waits for each. The router goes first, so that its last requests still reach
    /// the nodes.
    async fn stop(&mut self);
}

pub(crate) async fn run(
    env: Env,
    mut args: Args,
    log: &LogArgs,
    running_log: crate::log::RunningLog,
) -> Result<(), CliError> {
    serve::warn_of_few_files();
    let setup = influx::setup(&env).await?;
    if setup.is_some() {
        args.data = influx::data_dir(&env, args.data).await?;
    }
    serve::check_listen(&args.addresses(), args.insecure_listen)?;
    for address in args.addresses() {
        let help =
            "stop what listens there, such as another `meridian dev`, or choose other addresses with --http and --grpc";
        serve::check_free(&env, address).await.map_err(|failure| CliError::with_help(failure, help))?;
    }
    let mut port_claim = None;
    if args.router.postgres.is_none() && env.sql_workers.is_some() {
        let _held = (env.net.listen(&args.http).await, env.net.listen(&args.grpc).await);
        let claim = env.net.listen(POSTGRES_CLAIM).await;
        // macOS has only one address of loopback, and so nothing to claim.
        let is_claimed_by_other = claim.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
        port_claim = claim.ok();
        let wanted = if is_claimed_by_other { "127.0.0.1:0" } else { POSTGRES };
        args.router.postgres = Some(free_address(&env, wanted).await?.local_addr());
    }
    let admin_token = credentials::admin_token(&env, &args.admin_token_file).await?;
    let changes = StartupChanges { admin_token, setup, port_claim };
    meridian_env::real::make_files_private_unless_shared(&args.data);
    let (_lock, record) = record::open(&env, &args.data, args.layout.regions.clone(), args.layout.shards).await?;
    // On stderr, its JSON would bury the banner.
    let audit_log = args.audit_log.clone().unwrap_or_else(|| args.data.join("audit.log"));
    let env = security::with_audit_log(env, Some(audit_log.clone()))?;
    if args.processes {
        let of_nodes = args.cold.arguments().into_iter().chain(args.router.telemetry.node_arguments()).collect();
        let children = Children::new(&env, log, &audit_log, (of_nodes, args.router.telemetry.router_arguments()))?;
        live(&env, (&args, changes), record, children).await
    } else {
        let (env, spans) = args.router.telemetry.settings().apply(env, running_log, "meridian").await?;
        let ended = live(&env, (&args, changes), record, LocalCluster::new(&env, args.cold.open(&env).await?)).await;
        spans.finish().await;
        ended
    }
}

/// Runs all parts until one of them ends, or a signal asks to stop.
async fn live(
    env: &Env,
    (args, changes): (&Args, StartupChanges),
    mut record: Record,
    mut parts: impl Parts,
) -> Result<(), CliError> {
    let signals = Signals::new(env);
    let end = tokio::select! {
        biased;
        () = signals.first() => Ok(()),
        () = meridian_env::real::terminal_closed(env), if args.ends_with_terminal => Ok(()),
        Err(failed) = up(env, (args, changes), &mut record, &mut parts) => Err(failed),
    };
    output::say("stopping …");
    serve::stop_within(env, &signals, parts.stop()).await;
    env.audit.flush();
    end
}

/// Starts all parts, prints the welcome text, and returns only if a part ends.
async fn up(
    env: &Env,
    (args, changes): (&Args, StartupChanges),
    record: &mut Record,
    parts: &mut impl Parts,
) -> Result<Infallible, CliError> {
    choose_addresses(env, &args.addresses(), record).await?;
    record::save(env, &args.data, record).await?;
    if record.formed {
        for (name, node) in record.named() {
            if record::is_removed(env, &args.data.join(&name)).await {
                output::say(&format!("{name} was removed from the cluster, and does not start"));
                continue;
            }
            record::check_kept(env, &args.data, &name).await?;
            parts.start_node(&name, node_config(args, record, &name, node))?;
        }
    } else {
        form(env, args, record, parts).await?;
    }
    let nodes: Vec<_> = record.nodes.iter().map(|node| node.data.clone()).collect();
    if let Some(secret) = &changes.admin_token {
        watched(parts, enable_authentication(env, nodes.clone(), secret.hash())).await?;
    }
    parts.start_router(meridian_router::Config {
        http: args.http.clone(),
        grpc: args.grpc.clone(),
        postgres: args.router.postgres.clone(),
        nodes: nodes.clone(),
        allowed_origins: args.router.allowed_origins.clone(),
        alerting: meridian_router::AlertingConfig { alertmanagers: args.router.alertmanager.clone(), ..<_>::default() },
        auto_create_databases: true,
        prometheus_database: args.router.prometheus_database.clone(),
        ignores_tenant_headers: args.router.ignore_tenant_headers,
        query_timeout: args.router.query_timeout,
        slow_query_threshold: args.router.telemetry.slow_query_threshold,
        trace_ratio: args.router.telemetry.trace_ratio,
        ..sizing::router_defaults(memory_share(args, record))
    })?;
    watched(parts, serve::wait_ready(env, &args.http, READY_MAX)).await?;
    drop(changes.port_claim);
    record.formed = true;
    record::save(env, &args.data, record).await?;
    if let Some(setup) = changes.setup {
        watched(parts, setup.create(env, nodes)).await?;
    }
    let demo = if args.demo { Some(start_demo(env, args, changes.admin_token.as_ref(), parts).await?) } else { None };
    welcome(args, record)?;
    if changes.admin_token.is_some() {
        output::say("authentication is on: add -H 'Authorization: Token SECRET' to curl, and --token-file to commands");
    }
    let Some(demo) = demo else { return Err(parts.ended().await.into()) };
    parts.tolerate_node_exits();
    let Err(error) = watched::<!>(parts, async { demo.run().await }).await;
    Err(error.into())
}

/// Stores the history of the demo.
async fn start_demo(
    env: &Env,
    args: &Args,
    secret: Option<&Secret>,
    parts: &mut impl Parts,
) -> Result<DemoWriter, CliError> {
    output::say("writing a day of demo data …");
    watched(parts, DemoWriter::start(env, &args.grpc, secret)).await.map_err(|failure| {
        let failure = Failure { message: format!("the history of --demo is incomplete: {failure}"), ..failure };
        CliError::with_help(failure, "start without --demo, or with another --data")
    })
}

/// Starts the nodes one after the other, so that each gets the id after which its directory is named.
async fn form(env: &Env, args: &Args, record: &Record, parts: &mut impl Parts) -> Result<(), Failure> {
    for (number, (name, node)) in (1..).zip(record.named()) {
        parts.start_node(&name, node_config(args, record, &name, node))?;
        if number == 1 {
            watched(parts, begin(env, &node.data, record)).await?;
        }
        watched(parts, joined(env, &node.data, NodeId(number))).await?;
    }
    Ok(())
}

/// Awaits `task`, and fails early if a part ends before it.
async fn watched<T>(parts: &mut impl Parts, task: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::select! {
        biased;
        failure = parts.ended() => Err(failure),
        done = task => done,
    }
}

/// Begins the cluster at its first node, unless an earlier start has done so.
async fn begin(env: &Env, address: &str, record: &Record) -> Result<(), Failure> {
    let nodes = u32::try_from(record.nodes.len()).expect("as many nodes as were named");
    let request = v1::InitClusterRequest { nodes, shards: record.shards, replication: 0, if_absent: false };
    let failure = loop {
        let mut client = AdminClient::new(connect(env, address));
        let end = env.clock.now() + ANSWER_MAX;
        match deadline(&*env.clock, end, client.init_cluster(request)).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(status)) => match failure_of(&status, false) {
                failure if failure.code == Code::ClusterExists => return Ok(()),
                // A child process needs a moment until it listens.
                failure if failure.code == Code::Unreachable => env.clock.sleep(ASK_EVERY).await,
                failure => break failure,
            },
            Err(_) => break Failure::new(Code::NotReady, format!("the first node at {address} does not answer")),
        }
    };
    Err(failure)
}

/// Waits until the node at `address` belongs to the cluster.
async fn joined(env: &Env, address: &str, node: NodeId) -> Result<(), Failure> {
    let end = env.clock.now() + READY_MAX;
    let mut last = String::from("it does not answer");
    while env.clock.now() < end {
        let mut client = AdminClient::new(connect(env, address));
        match deadline(&*env.clock, end, client.node_status(v1::NodeStatusRequest {})).await {
            Ok(Ok(reply)) => {
                let status = reply.into_inner();
                if status.node != 0 {
                    return Ok(());
                }
                last = status.waits_for;
            }
            Ok(Err(status)) => last = failure_of(&status, false).to_string(),
            Err(_) => {}
        }
        env.clock.sleep(ASK_EVERY).await;
    }
    Err(Failure::new(Code::NotReady, format!("{node} has not joined after {} s: {last}", READY_MAX.as_secs())))
}

/// Turns authentication on before the router starts, so that nothing is served without a token.
async fn enable_authentication(env: &Env, nodes: Vec<String>, admin_token: TokenHash) -> Result<(), Failure> {
    let cluster = Cluster::connect(env, nodes);
    let request = v1::SetAuthenticationRequest { enabled: true, admin_token_hash: admin_token.0.to_vec().into() };
    let context = Context::own(env.clock.now() + READY_MAX);
    cluster
        .set_authentication(&context, request)
        .await
        .map_err(|failure| Failure { message: format!("--admin-token-file cannot be applied: {failure}"), ..failure })
}

/// Chooses free addresses for every node, if possible those of its last start. `router` has those of the router.
async fn choose_addresses(env: &Env, router: &[&str], record: &mut Record) -> Result<(), Failure> {
    // The listeners stay open until all addresses are chosen, so that none is chosen twice.
    let mut held = Vec::new();
    for address in router {
        held.extend(env.net.listen(address).await);
    }
    for node in &mut record.nodes {
        for address in [&mut node.data, &mut node.raft, &mut node.http] {
            let listener = free_address(env, address).await?;
            *address = listener.local_addr();
            held.push(listener);
        }
    }
    Ok(())
}

/// Listens at the address if it is free, otherwise at any free port of 127.0.0.1.
async fn free_address(env: &Env, address: &str) -> Result<Box<dyn Listener>, Failure> {
    if !address.ends_with(":0")
        && let Ok(listener) = env.net.listen(address).await
    {
        return Ok(listener);
    }
    let free = listen_anywhere(&*env.net, &env.rng).await;
    free.map_err(|e| Failure::new(Code::Internal, format!("no free port on 127.0.0.1: {e}")))
}

/// Returns the memory of each node, and of the router.
fn memory_share(args: &Args, record: &Record) -> u64 {
    args.machine.memory_limit_bytes.div_ceil(record.nodes.len() as u64 + 1)
}

fn node_config(args: &Args, record: &Record, name: &str, node: &NodeRecord) -> meridian_node::Config {
    let at = Addresses { data: node.data.clone(), raft: node.raft.clone(), http: node.http.clone() };
    let share = memory_share(args, record);
    // A node compares its limit with the memory of its whole process.
    let memory_limit_bytes = if args.processes { share } else { args.machine.memory_limit_bytes };
    meridian_node::Config {
        data: args.data.join(name),
        listen: at.clone(),
        advertise: at,
        region: node.region.clone(),
        zone: String::new(),
        provider: String::new(),
        join: record.nodes.iter().map(|node| node.data.clone()).collect(),
        storage: StorageSettings { memory_limit_bytes, ..sizing::node_defaults(share) },
        cold: <_>::default(),
        timing: Timing::default(),
        log: LogSettings::default(),
        newest: meridian_types::ClusterVersion::NEWEST,
    }
}

fn welcome(args: &Args, record: &Record) -> Result<(), CliError> {
    let regions: Vec<_> = record.nodes.iter().map(|n| n.region.as_str()).collect();
    let (http, grpc) = (&args.http, &args.grpc);
    let server = if grpc == "127.0.0.1:7171" { String::new() } else { format!(" --server {grpc}") };
    // The program as it was typed to start this process, so that the example works in the same place.
    let meridian = std::env::args().next().unwrap_or_else(|| "meridian".into());
    let demo = if args.demo { "  Demo     100 devices write to `sensors` in the database `demo`\n" } else { "" };
    let sql = args.router.postgres.as_ref().map(|address| {
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        format!("  SQL      PostgreSQL at {address} (psql -h {host} -p {port} demo)\n")
    });
    let text = format!(
        "Meridian {version} is ready.\n\n\
         \x20 Console  http://{http}/ui/\n\
         \x20 HTTP     http://{http}\n\
         \x20 gRPC     {grpc}\n\
         {sql}\
         \x20 Data     {data}\n\
         \x20 Cluster  {nodes} in regions {regions}; {shards} with {replicas} each\n\
         {demo}\n\
         Write a point, and query it:\n\n\
         \x20 curl -i 'http://{http}/api/v2/write?bucket=demo' --data-binary 'weather,city=oslo temperature=3.5'\n\
         \x20 {meridian} query weather --db demo{server}\n\n\
         Press Ctrl-C to stop. The data is kept.\n",
        version = env!("CARGO_PKG_VERSION"),
        sql = sql.unwrap_or_default(),
        data = args.data.display(),
        nodes = output::counted(record.nodes.len() as u64, "node"),
        regions = regions.join(", "),
        shards = output::counted(record.shards.into(), "shard"),
        replicas = output::counted(record.nodes.len().min(3) as u64, "replica"),
    );
    output::print(text)
}
