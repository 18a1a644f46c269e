//! Life of a node: opens the directory and the listeners, enters a cluster, runs the Raft groups, and shuts down.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_client::{Cluster, LoadHistory};
use meridian_env::{Class, Env, Halt, Listener, Port, TaskSet, Tasks, deadline, listen};
use meridian_raft::{GenerationRecord, Group, GroupSpec, Groups, GroupsConfig};
use meridian_types::{ClusterVersion, Code, Failure, GroupId, Incarnation, NodeId};
use tokio::sync::{mpsc, watch};

use crate::clock::{ClusterClock, StoredTime};
use crate::config::{Addresses, Config};
use crate::control::{fences, leaders, purge, reclaim, reconcile, resize, series, steer};
use crate::disk::{DiskMonitor, fit_to_volume};
use crate::identity::{DataDir, Identity, LOG, REGISTRY};
use crate::join::bootstrap::{FIRST_NODE, obtain_identity};
use crate::join::{InitRequest, Membership, address, duplicate, formation, rediscovery, register};
use crate::maintenance::{compare, cutoffs, forgetting, retention, selector_retention, thinning};
use crate::memory::MemoryPressure;
use crate::meta::{Meta, MetaReplica};
use crate::metrics::Metrics;
use crate::probe::ReplicaProbe;
use crate::process::{Process, ProcessState};
use crate::replicas::files::INCOMING;
use crate::scan_memory::ScanMemory;
use crate::service::NodeService;
use crate::services::Services;
use crate::ticker::Ticker;
use crate::{backup, cold, drain, generation, http, serve, settings, storage};

/// Longest time for telling peers that the node is gone.
const STOP_SERVICES_MAX: Duration = Duration::from_millis(300);

/// Reason for which a node ended.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The node cannot start with these settings or this directory. It has broken no promise.
    #[error(transparent)]
    Start(Failure),
    /// The node can no longer keep its promises, so the process must abort.
    #[error(transparent)]
    Halt(#[from] Halt),
}

impl From<Failure> for RunError {
    fn from(failure: Failure) -> Self {
        Self::Start(failure)
    }
}

/// Runs a node until `stop` resolves, the node is refused, or it must halt. `started` gets the addresses at which it
/// listens.
pub async fn run(
    env: Env,
    config: Config,
    started: impl FnOnce(Addresses) + Send,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), RunError> {
    run_with_probe(env, config, |addresses, _| started(addresses), stop).await
}

/// Like [`run`], and `started` also gets a probe of the node's replicas.
pub async fn run_with_probe(
    env: Env,
    config: Config,
    started: impl FnOnce(Addresses, ReplicaProbe) + Send,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), RunError> {
    run_boxed(env, config, Box::new(started), stop.boxed()).await
}

/// Callback that gets the addresses and the probe.
type Started<'a> = Box<dyn FnOnce(Addresses, ReplicaProbe) + Send + 'a>;

/// Async and generic code is compiled in each crate that awaits it. Behind this box, the node is compiled once, here.
#[inline(never)]
fn run_boxed<'a>(
    env: Env,
    config: Config,
    started: Started<'a>,
    stop: BoxFuture<'a, ()>,
) -> BoxFuture<'a, Result<(), RunError>> {
    async move {
        let (callers, replication) = (env.tasks.pinned(), env.tasks.on_one_thread());
        replication.enclose(run_node(env, callers, config, started, stop).boxed()).await
    }
    .boxed()
}

/// Raft, its connections and the log run where this does. Calls from outside run as tasks of `callers`.
async fn run_node(
    env: Env,
    callers: Tasks,
    mut config: Config,
    started: Started<'_>,
    stop: BoxFuture<'_, ()>,
) -> Result<(), RunError> {
    let mut data_dir = DataDir::open(&env, &config).boxed().await.map_err(Failure::from)?;
    fit_to_volume(&env, &mut config).boxed().await;
    let generations = generation::read(&env, data_dir.path()).boxed().await;
    let data = bind(&env, &config.listen.data, Port::NodeData).await?;
    let mut raft = bind(&env, &config.listen.raft, Port::NodeRaft).await?;
    let web = bind(&env, &config.listen.http, Port::NodeHttp).await?;
    let listening = Addresses { data: data.local_addr(), raft: raft.local_addr(), http: web.local_addr() };
    let at = address::own(&config, &listening)?;
    let (membership, init_requests) = Membership::new(&env, at, data_dir.nonce, generations.own, config.newest);
    let service = NodeService::new(membership.clone());
    let closing = watch::Sender::new(false);
    let mut calls = TaskSet::new(&env);
    let mut tasks = TaskSet::new(&env);
    calls.spawn(callers.clone().enclose(serve::data(data, service.clone(), closing.subscribe())));
    tasks.spawn(callers.enclose(http::serve(web, service.clone())));
    started(listening.clone(), ReplicaProbe(service.clone()));

    let mut stop = pin!(stop);
    let start =
        NodeStart { env: &env, config: &config, service: &service, listening: &listening.data, closing: &closing };
    let entered = tokio::select! {
        biased;
        () = &mut stop => None,
        // Boxed: the compiler cannot prove Send for nested borrows held across awaits (rust-lang/rust#102211).
        entered = start.enter_cluster(&mut data_dir, generations, init_requests, &mut tasks).boxed() => Some(entered),
        never = serve::turn_away(&mut *raft, &service) => match never {},
    };
    let services = match entered {
        Some(Ok(services)) => Arc::new(services),
        ended => {
            // The addresses must be free when this function returns, because the next process may want them.
            tokio::join!(calls.shutdown(), tasks.shutdown());
            return ended.map_or(Ok(()), |failed| failed.map(drop));
        }
    };
    service.become_member(&services);
    let Services { process, meta, replicas, control, .. } = &*services;
    let gone = watch::Sender::new(false);
    let mut peers = TaskSet::new(&env);
    peers.spawn(serve::peers(env.clone(), raft, process.raft.clone(), gone.subscribe()));
    spawn_background_tasks(&mut tasks, &services, &config);
    let storing = storage::run(replicas.clone(), config.storage.clone(), config.log.segment_bytes).boxed();
    let passes = reconcile::run(control.clone(), data_dir).boxed();
    let rediscovered = rediscovery::run(meta, membership.nonce, &config.join).boxed();
    let registered = register::run(meta, &membership, &config.join).boxed();
    let end = tokio::select! {
        biased;
        halt = process.raft.halted() => Err(halt.into()),
        halt = passes => Err(halt.into()),
        failure = rediscovered => Err(failure.into()),
        failure = registered => Err(failure.into()),
        halt = storing => Err(halt.into()),
        halt = process.wait_for_halt() => Err(halt.into()),
        // Without its listeners the node is of no use, so it ends and reports why.
        Some(_) = tasks.join_next() => Err(Halt::new("a service ended: see the log").into()),
        Some(_) = peers.join_next() => Err(Halt::new("the service for peers ended: see the log").into()),
        Some(_) = calls.join_next() => Err(Halt::new("the service for routers ended: see the log").into()),
        () = stop => Ok(()),
    };
    let end = match end {
        Ok(()) => drain::drain(&membership, replicas, &closing, &mut calls).boxed().await.map_err(RunError::Halt),
        failed => failed,
    };
    gone.send_replace(true);
    stop_services(&env, peers, [calls, tasks]).await;
    end
}

/// Spawns the background tasks of all services.
fn spawn_background_tasks(tasks: &mut TaskSet<()>, services: &Services, config: &Config) {
    let Services { process, meta, replicas, cold, backups, control, .. } = services;
    tasks.spawn(leaders::run(control.clone()));
    tasks.spawn(steer::run(control.clone()));
    tasks.spawn(fences::run(replicas.clone()));
    tasks.spawn(purge::run(meta.clone()));
    tasks.spawn(settings::follow(meta.clone(), config.storage.snapshot_bytes_per_second));
    tasks.spawn(backup::expire(backups.clone()));
    tasks.spawn(series::run(meta.clone()));
    tasks.spawn(resize::run(meta.clone()));
    tasks.spawn(retention::run(replicas.clone()));
    tasks.spawn(selector_retention::run(replicas.clone()));
    tasks.spawn(thinning::run(replicas.clone()));
    tasks.spawn(cold::run(cold.clone()));
    tasks.spawn(cutoffs::run(replicas.clone()));
    tasks.spawn(Arc::clone(&process.clock).run(process.env.clone(), process.ticker.clone(), process.dir.to_path_buf()));
    tasks.spawn(forgetting::run(replicas.clone(), config.storage.flush_after));
    tasks.spawn(reclaim::run(control.clone(), process.env.clock.now()));
    tasks.spawn(compare::run(replicas.clone(), config.storage.compare_every));
}

/// Tells peers that the node is gone, then stops all services, which frees their addresses.
async fn stop_services(env: &Env, mut peers: TaskSet<()>, others: [TaskSet<()>; 2]) {
    // The wait has a limit, because idle streams do not end by themselves.
    drop(deadline(&*env.clock, env.clock.now() + STOP_SERVICES_MAX, peers.join_next()).await);
    for mut tasks in others.into_iter().chain([peers]) {
        tasks.shutdown().await;
    }
}

fn bind(env: &Env, at: &str, port: Port) -> impl Future<Output = Result<Box<dyn Listener>, Failure>> + Send + use<> {
    let (listening, at) = (listen(env, at, port), at.to_owned());
    async move { listening.await.map_err(|error| Failure::new(Code::InUse, format!("cannot listen on {at}: {error}"))) }
}

/// A node that listens, and has yet to enter its cluster.
struct NodeStart<'a> {
    env: &'a Env,
    config: &'a Config,
    service: &'a NodeService,
    /// Address at which it listens for routers.
    listening: &'a str,
    closing: &'a watch::Sender<bool>,
}

impl NodeStart<'_> {
    /// Enters the cluster of this directory. If the directory belongs to none yet, first waits until it begins or joins
    /// one.
    async fn enter_cluster(
        &self,
        data_dir: &mut DataDir,
        generations: GenerationRecord,
        init_requests: mpsc::Receiver<InitRequest>,
        tasks: &mut TaskSet<()>,
    ) -> Result<Services, RunError> {
        let Self { env, config, service, .. } = *self;
        let membership = &service.membership;
        let (identity, has_run) = match data_dir.identity() {
            Some(identity) => (identity, true),
            None => (obtain_identity(data_dir, membership, &config.join, init_requests).await?, false),
        };
        membership.affiliation.set(&identity.cluster);
        if has_run {
            let known = data_dir.nodes.iter().map(|other| &other.data_address).chain(&config.join).cloned().collect();
            duplicate::check_start(membership, &identity, known).boxed().await?;
        }
        let time = StoredTime::read(env, data_dir.path()).await;
        let groups = open_log(env, config, data_dir, &identity).await.map_err(|halt| match halt.is_data_lost {
            // No replica has run yet, so the process need not abort.
            true => RunError::Start(Failure::new(Code::LostDisk, halt.reason)),
            false => RunError::Halt(halt),
        })?;
        groups.generations().restore(generations.clone());
        let ticker = Ticker::new(&env.clock, groups.log_written());
        // On a full disk, all that follows needs the space of the reserve.
        tasks.spawn(DiskMonitor::start(env, config, &groups, &service.disk).await.run(ticker.clone()));
        // The log must have its first segment before anything else is written. So a directory that has other data but
        // no log has lost its log, and one that has neither is new.
        groups.log_begun().await;
        let meta_group = start_meta(env, data_dir, config.newest, &identity, &groups).await?;
        let process = self.process(data_dir, &identity, groups, time, ticker);
        let services = Services::new(process, meta_group, membership, config);
        set_addresses(&services.meta, data_dir);
        if has_run {
            services.cold.note_restart(env.clock.now());
        }
        tasks.spawn(generation::run(services.replicas.clone(), generations));
        Ok(services)
    }

    fn process(
        &self,
        data_dir: &DataDir,
        identity: &Identity,
        groups: Groups,
        time: StoredTime,
        ticker: Ticker,
    ) -> Process {
        let Self { env, config, service, .. } = *self;
        let others = data_dir.nodes.iter().filter(|other| NodeId(other.id) != identity.node());
        // The certificate names the advertised host, and not one such as 0.0.0.0.
        let own = if env.net.tls().is_some() { &service.membership.advertised.data_address } else { self.listening };
        let seeds = std::iter::once(own.to_owned()).chain(others.map(|other| other.data_address.clone())).collect();
        Process::new(ProcessState {
            env: env.clone(),
            id: identity.node(),
            cluster: identity.cluster.as_str().into(),
            newest: config.newest,
            started: env.clock.wall(),
            dir: data_dir.path().into(),
            client: Cluster::connect_node(env, &identity.cluster, seeds),
            clock: Arc::new(ClusterClock::new(env, groups.clone(), time)),
            raft: groups,
            ticker,
            disk: Arc::clone(&service.disk),
            pressure: MemoryPressure::new(&config.storage),
            scan_memory: Arc::new(ScanMemory::new(config.storage.scan_memory_bytes)),
            metrics: Metrics::default(),
            load: LoadHistory::default(),
            halted: watch::Sender::new(None),
            closing: self.closing.subscribe(),
        })
    }
}

/// Tells Raft where the other nodes are.
fn set_addresses(meta: &MetaReplica, data_dir: &DataDir) {
    let groups = &meta.process.raft;
    for other in &data_dir.nodes {
        groups.set_address(NodeId(other.id), &other.raft_address);
    }
    // The catalogue is newer than the stored list of nodes, unless it is being rebuilt from the log.
    for other in meta.catalogue().nodes().values() {
        groups.set_address(other.id, &other.addr_raft);
    }
    meta.catalogue().forgotten().for_each(|removed| groups.forget(removed));
}

async fn open_log(env: &Env, config: &Config, data_dir: &DataDir, identity: &Identity) -> Result<Groups, Halt> {
    let settings = GroupsConfig {
        cluster: identity.cluster.clone(),
        node: identity.node(),
        timing: config.timing,
        log: config.log.clone(),
        incoming: data_dir.path().join(INCOMING),
        snapshot_bytes_per_second: config.storage.snapshot_bytes_per_second,
    };
    Groups::open(env.clone(), &data_dir.path().join(LOG), settings).await
}

/// Starts this node's replica of the catalogue; every node has one. The node that begins a cluster is its only voter at
/// first.
async fn start_meta(
    env: &Env,
    data_dir: &DataDir,
    newest: ClusterVersion,
    identity: &Identity,
    groups: &Groups,
) -> Result<Group<Meta>, Halt> {
    let (disk_env, dir, file) = (env.clone(), data_dir.path().join(REGISTRY), data_dir.identity_file());
    let open = move || {
        disk_env.disk.create_dir(&dir).map_err(|error| Halt::io(dir.display(), &error))?;
        Meta::open(&disk_env, &dir, file, newest)
    };
    let meta = meridian_env::run(&*env.work, Class::Serial, open).await?;
    let replica = formation::replica_id(identity.node());
    let group = groups.start(GroupSpec { group: GroupId::META, incarnation: Incarnation(1), replica }, meta).await?;
    if identity.founding.is_some() && identity.node() == FIRST_NODE {
        group.initialize(&[(replica, FIRST_NODE)].into()).await?;
    }
    Ok(group)
}
