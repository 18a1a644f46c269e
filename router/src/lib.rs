//! Router: the stateless server through which clients reach a cluster. Takes writes, deletes and queries, splits them
//! by shard, and answers when every shard has.
//!
//! Knows no engine, no Raft and no catalogue log, and reaches nodes only through `crates/client`. Keeps no state that a
//! restart would lose. Uses network, clock and threads only through `Env`, so that [`run`] is the same in production
//! and in simulation.

pub use meridian_client::report; // records for operators

// The front ends. Modules import each other in one direction, as ARCHITECTURE.md shows.
mod grpc; // gRPC services
mod http; // HTTP paths for clients and operators
mod postgres; // PostgreSQL's protocol
mod services; // the services that they offer

// The services.
mod auth; // who may do what
mod cancel_keys; // the keys of PostgreSQL's sessions
mod catalogue; // changes of databases, policies and continuous queries
mod changes; // the change feed
mod continuous; // runs continuous queries
mod delete; // deletes, in all shards
mod diagnostics; // the query logs and reports of all processes
mod query; // queries
mod ready; // readiness check
mod rules; // recording and alerting rules
mod status; // status of the cluster
mod tags; // check of tag names
mod tasks; // Flux tasks
mod write; // writes

// Their parts.
mod budget; // memory that clients can take
mod buffers; // buffers of large request bodies
mod clip; // text of a bounded length
mod config; // settings
mod consistency; // bounded staleness and sessions
mod database_limits; // points and queries of each database
mod idempotency; // request ids from Idempotency-Key
mod ignored_input; // input that InfluxDB or Prometheus would ignore
mod jobs; // work of one router at a time
mod lookup; // look-ups in the map
mod metrics; // counters and histograms
mod named_database; // the database that a request names
mod opaque; // text of tokens and positions
mod panics; // panics of requests
mod process; // handles from which services are built
mod selection; // matchers and deletes of gRPC

use std::future::Future;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use meridian_client::Cluster;
use meridian_env::{Env, Listener, Port, deadline};
use meridian_types::NodeId;
use tokio::sync::watch;

use crate::continuous::{ContinuousJob, ContinuousQueries};
use crate::process::Process;
use crate::rules::{AlertmanagerClient, RuleJob};
use crate::services::Services;
use crate::tasks::TaskJob;

pub use auth::parse_origin;
pub use config::{AlertingConfig, Config};
pub use http::openapi_document;

/// Addresses at which a router listens, each as `host:port`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RouterAddresses {
    /// Address for HTTP.
    pub http: String,
    /// Address for gRPC.
    pub grpc: String,
    /// Address for PostgreSQL's protocol, if that is served.
    pub postgres: Option<String>,
}

/// Reason why a router could not serve.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The settings name no node.
    #[error("no nodes were given: specify the gRPC address of at least one, such as 127.0.0.1:7172")]
    NoNodes,
    /// The router cannot listen at an address.
    #[error("{what} cannot listen on {address}: {source}; choose a free address of this host")]
    Listen {
        /// `HTTP`, `gRPC` or `PostgreSQL`.
        what: &'static str,
        /// Address from the settings.
        address: String,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// The nodes belong to different clusters.
    #[error("--nodes: {}", .0.message)]
    MixedClusters(meridian_types::Failure),
    /// A file of the settings for Alertmanager cannot be used.
    #[error("--alertmanager: {0}")]
    Alerting(String),
    /// The gRPC server ended without being told to.
    #[error("the gRPC server failed: {0}")]
    Grpc(#[from] tonic::transport::Error),
    /// The HTTP server ended without being told to.
    #[error("the HTTP server failed: {0}")]
    Http(std::io::Error),
}

/// Serves until `stop` resolves. Then takes no more requests, and completes those in progress for `request_timeout` at
/// most. Calls `started` with the addresses before it accepts the first request.
pub async fn run(
    env: Env,
    config: Config,
    started: impl FnOnce(RouterAddresses) + Send,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), RunError> {
    run_boxed(env, config, Box::new(started), Box::pin(stop)).await
}

/// Callback that gets the addresses.
type Started<'a> = Box<dyn FnOnce(RouterAddresses) + Send + 'a>;

/// Async and generic code is compiled in each crate that awaits it. Behind this box, the router is compiled once, here.
#[inline(never)]
fn run_boxed<'a>(
    env: Env,
    config: Config,
    started: Started<'a>,
    stop: BoxFuture<'a, ()>,
) -> BoxFuture<'a, Result<(), RunError>> {
    Box::pin(run_router(env, config, started, stop))
}

async fn run_router(
    env: Env,
    config: Config,
    started: Started<'_>,
    mut stop: BoxFuture<'_, ()>,
) -> Result<(), RunError> {
    if config.nodes.is_empty() {
        return Err(RunError::NoNodes);
    }
    let alerts = Arc::new(AlertmanagerClient::load(&env, &config.alerting).await.map_err(RunError::Alerting)?);
    let (http, grpc, postgres) = (config.http.clone(), config.grpc.clone(), config.postgres.clone());
    let mut listeners = Listeners::open(&env, &RouterAddresses { http, grpc, postgres }).await?;
    let addresses = listeners.addresses();
    started(addresses.clone());
    let mut cluster = Cluster::connect(&env, config.nodes.clone());
    // Any cache may hold something that the nodes have forgotten, so the router starts again with none.
    while let ServingEnd::RolledBack(node) = serve(&env, &config, (&cluster, &alerts), listeners, &mut stop).await? {
        tracing::warn!(%node, "a node runs on an older copy of its directory: this router drops its caches");
        listeners = Listeners::open(&env, &addresses).await?;
        cluster = cluster.reconnect(&config.nodes);
    }
    Ok(())
}

/// Reason why [`serve`] has returned.
enum ServingEnd {
    Stopped,
    /// Open connections still complete their requests, without this node.
    RolledBack(NodeId),
}

async fn serve(
    env: &Env,
    config: &Config,
    (cluster, alerts): (&Cluster, &Arc<AlertmanagerClient>),
    Listeners { http, grpc, postgres }: Listeners,
    stop: &mut BoxFuture<'_, ()>,
) -> Result<ServingEnd, RunError> {
    let (stop_sender, stopping) = watch::channel(false);
    let process = Process::new(env.clone(), config.clone(), cluster.clone(), stopping);
    let services = Arc::new(Services::new(process, Arc::clone(alerts), &grpc.local_addr()));
    let continuous = ContinuousQueries::new(&services);
    let http = http::serve(Arc::clone(&services), http).map_err(RunError::Http);
    let grpc = grpc::serve(Arc::clone(&services), grpc).map_err(RunError::Grpc);
    let postgres = postgres::serve(Arc::clone(&services), postgres).map(Ok);
    let metrics = &services.metrics;
    let serving = async {
        tokio::select! {
            biased;
            served = async { tokio::try_join!(http, grpc, postgres) } => served.map(|_| ServingEnd::Stopped),
            never = services.auth.keep_tokens_current() => match never {},
            never = consistency::warn_of_unknown_region(cluster, &services.config) => match never {},
            never = services.config.follow(&services.env, cluster) => match never {},
            never = services.diagnostics.attend_nodes() => match never {},
            never = services.queries.log.append_to_file() => match never {},
            never = metrics.load.sample_forever(&*env.clock, &metrics.points_written) => match never {},
            never = jobs::run::<ContinuousJob>(&services, &continuous) => match never {},
            never = jobs::run::<RuleJob>(&services, &services.rules) => match never {},
            never = jobs::run::<TaskJob>(&services, &services.tasks) => match never {},
            never = services.queries.sql_workers.end_idle_forever() => match never {},
            never = services.writes.series_cache.evict_idle_forever(&services.env) => match never {},
        }
    };
    tokio::pin!(serving);
    tokio::select! {
        biased;
        ended = &mut serving => return ended,
        conflict = cluster.conflict() => return Err(RunError::MixedClusters(conflict)),
        () = stop => {}
        node = cluster.rolled_back_node() => {
            stop_sender.send_replace(true);
            return Ok(ServingEnd::RolledBack(node));
        }
    }
    stop_sender.send_replace(true);
    match deadline(&*env.clock, env.clock.now() + services.config.request_timeout(), serving).await {
        Ok(ended) => ended,
        Err(_) => {
            tracing::warn!(
                "requests were still under way when the time to drain was over; their clients see them cut off"
            );
            Ok(ServingEnd::Stopped)
        }
    }
}

struct Listeners {
    http: Box<dyn Listener>,
    grpc: Box<dyn Listener>,
    postgres: Option<Box<dyn Listener>>,
}

impl Listeners {
    async fn open(env: &Env, at: &RouterAddresses) -> Result<Self, RunError> {
        let listen = async |what: &'static str, port: Port, address: &String| {
            let failed = |source| RunError::Listen { what, address: address.clone(), source };
            meridian_env::listen(env, address, port).await.map_err(failed)
        };
        Ok(Self {
            http: listen("HTTP", Port::RouterHttp, &at.http).await?,
            grpc: listen("gRPC", Port::RouterGrpc, &at.grpc).await?,
            postgres: match &at.postgres {
                Some(address) => Some(listen("PostgreSQL", Port::RouterPostgres, address).await?),
                None => None,
            },
        })
    }

    fn addresses(&self) -> RouterAddresses {
        let postgres = self.postgres.as_ref().map(|listener| listener.local_addr());
        RouterAddresses { http: self.http.local_addr(), grpc: self.grpc.local_addr(), postgres }
    }
}
