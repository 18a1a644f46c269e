//! A cluster of real processes, for trials and benchmarks alike: nodes and routers of the built binary. Only this
//! module knows their command lines.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use meridian_env::Env;
use tempfile::TempDir;

use super::certificates::Certificates;
use super::disk::Disk;
use super::network::{self, Network};
use super::plan::Kind;
use super::process::{self, Process, free_addresses};
use super::{say, tool};
use crate::lines::HttpRouter;
use crate::registers::TrialError;

/// Number of storage nodes of a trial.
pub const NODES: usize = 3;
/// Most nodes whose addresses a process is started with.
const SEEDS_MAX: usize = 8;
/// Number of attempts to begin the cluster. A process needs some time until it listens.
const INIT_TRIES: u32 = 200;
/// More nodes on one machine take a while to join, and the first may answer late meanwhile.
const QUICK_NODES_MAX: usize = 32;
/// Exit code of a command that has certainly changed nothing and may be repeated.
const RETRY: i32 = 6;

/// Flag that lets processes listen on any address. It is safe, because the network contains only the trial.
const INSECURE: &str = "--insecure-listen";

/// Limits so small that flushes, compactions, purges and snapshots happen within seconds.
const SMALL_LIMITS: [(&str, &str); 3] =
    [("MERIDIAN_MEMORY_BYTES", "4194304"), ("MERIDIAN_LOG_BYTES", "8388608"), ("MERIDIAN_FLUSH_AFTER", "2s")];

/// Protection of a cluster's connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Security {
    /// No TLS and no tokens.
    Plain,
    /// TLS, while authentication is off.
    Tls,
    /// TLS, and authentication from the start.
    TlsAndTokens,
}

/// Size and settings of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterSetup {
    /// Path of the `meridian` binary.
    pub meridian: PathBuf,
    /// The folder below which the cluster gets one of its own.
    pub parent: PathBuf,
    /// Number of nodes with which the cluster is formed.
    pub nodes: usize,
    /// Number of further nodes, which get addresses and are started by the caller.
    pub later_nodes: usize,
    /// Number of regions, in which nodes and routers take turns. Without one, each node has its own, and routers none.
    pub regions: Option<usize>,
    /// Number of routers.
    pub routers: usize,
    /// Number of shards.
    pub shards: u32,
    /// Kinds of faults for which the nodes get networks and file systems of their own.
    pub faults: Vec<Kind>,
    /// Protection of the connections.
    pub security: Security,
    /// True if processes start with small limits and short timeouts, in place of those that users have.
    pub has_small_limits: bool,
    /// True if the nodes share the folder `cold` as their cold store.
    pub has_cold_store: bool,
    /// Cores for which each process is sized, in place of those of this machine.
    pub threads: Option<usize>,
}

impl ClusterSetup {
    /// Returns three nodes and a router with the settings that users have.
    pub fn with_defaults(meridian: &Path, parent: &Path) -> Self {
        Self {
            meridian: meridian.to_owned(),
            parent: parent.to_owned(),
            nodes: NODES,
            later_nodes: 0,
            regions: None,
            routers: 1,
            shards: 8,
            faults: Vec::new(),
            security: Security::Plain,
            has_small_limits: false,
            has_cold_store: false,
            threads: None,
        }
    }

    /// Returns the cluster of a trial with faults of these kinds.
    pub(super) fn for_trial(meridian: &Path, faults: &[Kind]) -> Self {
        let defaults = Self::with_defaults(meridian, &std::env::temp_dir());
        Self { routers: 2, shards: 4, faults: faults.to_vec(), has_small_limits: true, ..defaults }
    }
}

/// A node, with the addresses at which it listens.
#[derive(Debug)]
struct Node {
    data: String,
    raft: String,
    http: String,
    process: Option<Process>,
}

#[derive(Debug)]
struct Router {
    http: String,
    grpc: String,
    process: Option<Process>,
}

/// All processes of a cluster. Dropping it kills them.
#[derive(Debug)]
pub struct Cluster {
    setup: ClusterSetup,
    nodes: Vec<Node>,
    routers: Vec<Router>,
    /// Network namespaces of the nodes; without them, all processes are on loopback.
    network: Option<Network>,
    /// File systems of the nodes, or none.
    disks: Vec<Disk>,
    /// Present if the cluster has TLS.
    certificates: Option<Certificates>,
    // Declared after the processes, so that it is dropped after them, and none of them loses its directory.
    dir: TempDir,
}

impl Cluster {
    /// Makes the folder, the addresses and the certificates of a cluster. Starts no server.
    pub async fn prepare(env: &Env, mut setup: ClusterSetup) -> Result<Self, TrialError> {
        // Commands may run in another folder.
        setup.meridian = std::path::absolute(&setup.meridian)?;
        let dir = tempfile::Builder::new().prefix("meridian-cluster-").tempdir_in(&setup.parent)?;
        let is_apart = setup.faults.iter().any(|kind| kind.needs_privileges());
        assert!(!is_apart || setup.later_nodes == 0, "only the first nodes get networks");
        let network = is_apart.then(|| Network::make(setup.nodes)).transpose()?;
        let mut disks = Vec::new();
        if setup.faults.iter().any(|kind| matches!(kind, Kind::PowerCut | Kind::FullDisk | Kind::FailingSync)) {
            for number in 1..=setup.nodes {
                disks.push(Disk::make(&dir.path().join(format!("disk{number}")))?);
            }
        }
        let addresses = match is_apart {
            true => addresses_apart(&setup),
            false => free_addresses(env, 3 * (setup.nodes + setup.later_nodes) + 2 * setup.routers).await?,
        };
        let certificates = match setup.security {
            Security::Plain => None,
            Security::Tls | Security::TlsAndTokens => {
                let hosts = BTreeSet::from_iter(addresses.iter().filter_map(|at| Some(at.rsplit_once(':')?.0)));
                Some(Certificates::create(env, &setup.meridian, dir.path(), &Vec::from_iter(hosts))?)
            }
        };
        let mut addresses = addresses.into_iter();
        let mut next = || addresses.next().expect("each port has an address");
        let nodes = (0..setup.nodes + setup.later_nodes)
            .map(|_| Node { data: next(), raft: next(), http: next(), process: None })
            .collect();
        let routers = (0..setup.routers).map(|_| Router { http: next(), grpc: next(), process: None }).collect();
        Ok(Self { setup, nodes, routers, network, disks, certificates, dir })
    }

    /// Starts all processes. Returns once the cluster is formed, when its routers may not be ready yet. Call it from
    /// the thread that waits for the end, because all processes die with the thread that started them.
    pub async fn start(&mut self, env: &Env) -> Result<(), TrialError> {
        (0..self.setup.nodes).try_for_each(|node| self.start_node(node))?;
        self.init_cluster(env).await?;
        (0..self.routers.len()).try_for_each(|router| self.start_router(router))
    }

    /// Waits until a running node says at `/ready` that it has caught up.
    pub async fn wait_for_node(&mut self, env: &Env, node: usize) -> Result<(), TrialError> {
        let Node { http, process, .. } = &mut self.nodes[node];
        process.as_mut().expect("the node was started").wait_until_ready(env, http, "/ready").await
    }

    /// Waits until a running router takes writes.
    pub async fn wait_for_router(&mut self, env: &Env, router: usize) -> Result<(), TrialError> {
        let Router { http, process, .. } = &mut self.routers[router];
        process.as_mut().expect("the router was started").wait_until_ready(env, http, "/ready").await
    }

    /// Returns the folder that has the nodes' directories `n1`, `n2` and so on, the logs, and the CA in `ca`.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the gRPC addresses of all nodes.
    pub fn nodes(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.data.clone()).collect()
    }

    /// Returns the HTTP addresses of all nodes.
    pub fn nodes_http(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.http.clone()).collect()
    }

    /// Returns the gRPC addresses of all routers.
    pub fn fronts(&self) -> Vec<String> {
        self.routers.iter().map(|router| router.grpc.clone()).collect()
    }

    /// Returns the HTTP addresses of all routers.
    pub fn fronts_http(&self) -> Vec<String> {
        self.routers.iter().map(|router| router.http.clone()).collect()
    }

    /// Returns the pids of the nodes that run.
    pub fn node_pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|node| node.process.as_ref()).map(Process::id).collect()
    }

    /// Returns the pids of the routers that run.
    pub fn router_pids(&self) -> Vec<u32> {
        self.routers.iter().filter_map(|router| router.process.as_ref()).map(Process::id).collect()
    }

    /// Like [`Self::fronts_http`], with the admin's token if they need one.
    pub(super) fn http_routers(&self) -> Vec<HttpRouter> {
        let token = self.token_source().map(|certificates| &certificates.token);
        self.fronts_http().into_iter().map(|address| HttpRouter { address, token: token.cloned() }).collect()
    }

    /// Returns the environment of a client that dials routers and nodes as an admin.
    pub(super) fn admin_env(&self, env: &Env) -> Result<Env, TrialError> {
        match &self.certificates {
            Some(certificates) => certificates.admin_env(env, self.nodes()),
            None => Ok(env.clone()),
        }
    }

    /// Returns the binary, set up as an admin's client of all routers.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.setup.meridian);
        clean(&mut command).env("MERIDIAN_SERVER", self.fronts().join(",")).args(self.certificate_flag("admin"));
        command
    }

    /// Starts a node on its directory.
    pub fn start_node(&mut self, node: usize) -> Result<(), TrialError> {
        let at = &self.nodes[node];
        let name = format!("n{}", node + 1);
        let mut command = match self.network {
            None => Command::new(&self.setup.meridian),
            Some(_) => Network::command(node, &self.setup.meridian),
        };
        let data = self.disks.get(node).map_or_else(|| self.dir.path().to_owned(), Disk::mounted).join(&name);
        command.arg("node").arg("--data").arg(data);
        let region = self.setup.regions.map_or(node, |regions| node % regions);
        command.args(["--region", &format!("r{}", region + 1), "--join", &self.seeds()]);
        command.args(["--listen-data", &at.data, "--listen-raft", &at.raft, "--listen-http", &at.http]);
        clean(&mut command).args(self.listening_flag("node")).args(self.threads_flag());
        if self.setup.has_small_limits {
            command.envs(SMALL_LIMITS);
        }
        if self.setup.has_cold_store {
            let store = self.dir.path().join("cold");
            #[expect(clippy::disallowed_methods, reason = "a folder for a child process")]
            std::fs::create_dir_all(&store)?;
            command.arg("--cold-store").arg(store);
        }
        self.nodes[node].process = Some(Process::start(&name, command, &self.log(&name))?);
        Ok(())
    }

    /// Starts a router at its addresses.
    pub fn start_router(&mut self, router: usize) -> Result<(), TrialError> {
        let Router { http, grpc, .. } = &self.routers[router];
        let mut command = Command::new(&self.setup.meridian);
        command.args(["router", "--nodes", &self.seeds(), "--http", http, "--grpc", grpc]);
        command.args(self.setup.regions.map(|regions| format!("--region=r{}", router % regions + 1)));
        if self.setup.has_small_limits {
            // Many pauses are longer than this timeout, so that some outcomes are unknown.
            command.args(["--request-timeout", "1s"]);
        }
        clean(&mut command).args(self.listening_flag("router")).args(self.threads_flag());
        let name = format!("router{}", router + 1);
        self.routers[router].process = Some(Process::start(&name, command, &self.log(&name))?);
        Ok(())
    }

    fn seeds(&self) -> String {
        self.nodes()[..self.setup.nodes.min(SEEDS_MAX)].join(",")
    }

    fn threads_flag(&self) -> Option<String> {
        self.setup.threads.map(|threads| format!("--threads={threads}"))
    }

    /// Kills a node, if it runs.
    pub fn kill(&mut self, node: usize) {
        drop(self.take_node(node));
    }

    /// Kills a router, if it runs.
    pub fn kill_router(&mut self, router: usize) {
        drop(self.routers[router].process.take());
    }

    /// Hands the process of a running node over, so that the caller can end it in another way.
    pub fn take_node(&mut self, node: usize) -> Option<Process> {
        self.nodes[node].process.take()
    }

    /// Pauses a running node, until [`Cluster::resume`].
    pub(crate) fn pause(&self, node: usize) {
        self.nodes[node].process.iter().for_each(Process::pause);
    }

    pub(crate) fn resume(&self, node: usize) {
        self.nodes[node].process.iter().for_each(Process::resume);
    }

    /// Returns the network of the nodes.
    pub(crate) fn network(&self) -> Result<&Network, TrialError> {
        self.network.as_ref().ok_or_else(|| TrialError::Harness("the nodes have no network of their own".into()))
    }

    /// Returns the file system of a node.
    pub(super) fn disk(&self, node: usize) -> Result<&Disk, TrialError> {
        self.disks.get(node).ok_or_else(|| TrialError::Harness("the nodes have no file systems of their own".into()))
    }

    /// True if a node has ended by itself.
    pub(crate) fn has_ended(&mut self, node: usize) -> bool {
        self.nodes[node].process.as_mut().is_some_and(|process| process.ended().is_some())
    }

    /// Fails if a process has ended by itself.
    pub fn check_alive(&mut self) -> Result<(), TrialError> {
        let nodes = self.nodes.iter_mut().filter_map(|node| node.process.as_mut());
        let routers = self.routers.iter_mut().filter_map(|router| router.process.as_mut());
        for process in nodes.chain(routers) {
            if let Some(status) = process.ended() {
                return Err(TrialError::Crash(format!("{} ended by itself: {status}", process.name())));
            }
        }
        Ok(())
    }

    /// Keeps all files after a failure, and prints the last lines of each log.
    pub(super) fn keep(&mut self) {
        let nodes = (1..=self.nodes.len()).map(|number| format!("n{number}"));
        let routers = (1..=self.routers.len()).map(|number| format!("router{number}"));
        for name in nodes.chain(routers) {
            say(&format!("\n{}", process::tail(&self.log(&name))));
        }
        (0..self.nodes.len()).for_each(|node| self.kill(node));
        for (disk, number) in self.disks.iter().zip(1..) {
            // The file system disappears with the trial, so its image is copied. If that fails, the trial must still
            // report its own failure. The unmount writes all cached data to the image first.
            drop(tool::run(&format!("umount {}", disk.mounted().display())));
            let copy = self.dir.path().join(format!("n{number}.image"));
            drop(tool::run(&format!("cp --sparse=always {} {}", disk.image().display(), copy.display())));
        }
        self.dir.disable_cleanup(true);
        say(&format!("what is left of it: {}", self.dir.path().display()));
    }

    /// Begins the cluster at its first node. Returns once it is formed.
    async fn init_cluster(&self, env: &Env) -> Result<(), TrialError> {
        let mut command = Command::new(&self.setup.meridian);
        command.args(["cluster", "init", "--server", &self.nodes[0].data]);
        command.args(["--nodes", &self.setup.nodes.to_string(), "--shards", &self.setup.shards.to_string()]);
        if self.setup.nodes > QUICK_NODES_MAX {
            command.args(["--if-absent", "--timeout=2m", "--wait=5m"]);
        }
        clean(&mut command).args(self.certificate_flag("admin"));
        if let Some(certificates) = self.token_source() {
            command.arg("--admin-token-file").arg(certificates.token_file());
        }
        for _ in 0..INIT_TRIES {
            let output = command.output()?;
            if output.status.success() {
                return Ok(());
            }
            let said = String::from_utf8_lossy(&output.stderr);
            if output.status.code() != Some(RETRY) {
                return Err(TrialError::Crash(format!("the cluster does not begin: {said}")));
            }
            env.clock.sleep(Duration::from_millis(50)).await;
        }
        Err(TrialError::Liveness("the first node does not listen".into()))
    }

    /// Returns the files with the admin's token, if the cluster begins with one.
    fn token_source(&self) -> Option<&Certificates> {
        self.certificates.as_ref().filter(|_| self.setup.security == Security::TlsAndTokens)
    }

    fn certificate_flag(&self, role: &str) -> Option<String> {
        self.certificates.as_ref().map(|certificates| certificates.flag(role))
    }

    /// Returns the flag with which a server of this role may listen at its addresses.
    fn listening_flag(&self, role: &str) -> Option<String> {
        self.certificate_flag(role).or_else(|| self.network.as_ref().map(|_| INSECURE.to_owned()))
    }

    fn log(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.log"))
    }
}

/// Returns the usual ports of each node on its own host, and then those of each router on the host of the clients.
fn addresses_apart(setup: &ClusterSetup) -> Vec<String> {
    let mut addresses = Vec::new();
    for node in 0..setup.nodes {
        addresses.extend([7_171, 7_172, 7_173].map(|port| format!("{}:{port}", network::address(node))));
    }
    for router in 0..setup.routers {
        addresses.extend([8_086, 7_171].map(|port| format!("{}:{}", network::HERE, port + router)));
    }
    addresses
}

/// Removes the settings of the machine's owner, which are for another cluster.
fn clean(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("MERIDIAN_")) {
        command.env_remove(name);
    }
    command.env_remove("RUST_LOG").env("RUST_BACKTRACE", "1")
}
