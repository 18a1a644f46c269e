//! Router: the stateless server through which clients reach a cluster. Takes writes, deletes and queries, splits them
//! by shard, and answers when every shard has.
//!
//! Knows no engine, no Raft and no catalogue log, and reaches nodes only through `crates/client`. Keeps no state that a
//! restart would lose. Uses network, clock and threads only through `Env`, so that [`run`] is the same in production
//! and in simulation.

pub use meridian_client::report; // records for operators

mod auth; // who may do what
mod buffers; // buffers of large request bodies
mod changes; // the change feed
mod consistency; // bounded staleness and sessions
mod continuous; // continuous queries
mod database_limits; // points and queries of each database
mod databases; // lists and changes of databases
mod delete; // deletes, in all shards
mod grpc; // gRPC services
mod http; // HTTP paths for clients and operators
mod ignored_input; // input that InfluxDB or Prometheus would ignore
mod metrics; // counters and histograms
mod opaque; // text of tokens and positions
mod panics; // panics of requests
mod policies; // changes of retention policies
mod query; // queries
mod ready; // readiness check
mod schema; // measurements, fields and tags
mod state; // state that all requests share
mod status; // status of the cluster
mod tags; // check of tag names
mod write; // writes

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_client::Cluster;
use meridian_env::{Env, Listener, Port, deadline};
use meridian_types::NodeId;
use tokio::sync::watch;

use crate::state::RouterState;

pub use auth::parse_origin;
pub use http::openapi_document;

/// Settings of a router.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// Address for HTTP, as `host:port`. Port 0 chooses a free one.
    pub http: String,
    /// Address for gRPC, as `host:port`. Port 0 chooses a free one.
    pub grpc: String,
    /// gRPC addresses of some nodes of the cluster, as `host:port`. The router learns the others from them.
    pub nodes: Vec<String>,
    /// Region of this router. Reads with a bound on staleness prefer its replicas, and then the nearest ones.
    pub region: Option<String>,
    /// True if a write to a database or retention policy that does not exist creates it.
    pub auto_create_databases: bool,
    /// Database of Prometheus and OpenTelemetry requests that name none.
    pub prometheus_database: String,
    /// Longest time from the arrival of a write to its answer. Also limits the time to drain requests at shutdown.
    pub request_timeout: Duration,
    /// Longest time of a query, without the waits for its client. A gRPC client may set another.
    pub query_timeout: Duration,
    /// Memory that all queries in Flux, InfluxQL and PromQL may hold together.
    pub query_memory_bytes: u64,
    /// Memory that the router may use. It sizes the cache of series and the budget for writes in progress.
    pub memory_limit_bytes: u64,
    /// True if every client needs a token or an admin certificate, even while authentication is off.
    pub refuses_anonymous: bool,
    /// Sites whose pages may send changes without an `Authorization` header, as [`parse_origin`] returns them.
    pub allowed_origins: Vec<String>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            http: "127.0.0.1:8086".into(),
            grpc: "127.0.0.1:7171".into(),
            nodes: Vec::new(),
            region: None,
            auto_create_databases: false,
            prometheus_database: "prometheus".into(),
            request_timeout: Duration::from_secs(10),
            query_timeout: Duration::from_mins(1),
            query_memory_bytes: 512 << 20,
            memory_limit_bytes: 4 << 30,
            refuses_anonymous: false,
            allowed_origins: Vec::new(),
        }
    }
}

/// Addresses at which a router listens, each as `host:port`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RouterAddresses {
    /// Address for HTTP.
    pub http: String,
    /// Address for gRPC.
    pub grpc: String,
}

/// Reason why a router could not serve.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The settings name no node.
    #[error("no node is named: name the gRPC address of at least one, such as 127.0.0.1:7172")]
    NoNodes,
    /// The router cannot listen at an address.
    #[error("{what} cannot listen at {address}: {source}; choose a free address of this host")]
    Listen {
        /// `HTTP` or `gRPC`.
        what: &'static str,
        /// Address from the settings.
        address: String,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// The nodes belong to different clusters.
    #[error("--nodes: {}", .0.message)]
    MixedClusters(meridian_types::Failure),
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
    let mut http = listen(&env, Port::RouterHttp, &config.http).await?;
    let mut grpc = listen(&env, Port::RouterGrpc, &config.grpc).await?;
    let addresses = RouterAddresses { http: http.local_addr(), grpc: grpc.local_addr() };
    started(addresses.clone());
    let mut cluster = Cluster::connect(&env, config.nodes.clone());
    // Any cache may hold something that the nodes have forgotten, so the router starts again with none.
    while let ServingEnd::RolledBack(node) = serve(&env, &config, &cluster, http, grpc, &mut stop).await? {
        tracing::warn!(%node, "a node runs on an older copy of its directory: this router drops its caches");
        http = listen(&env, Port::RouterHttp, &addresses.http).await?;
        grpc = listen(&env, Port::RouterGrpc, &addresses.grpc).await?;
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
    cluster: &Cluster,
    http: Box<dyn Listener>,
    grpc: Box<dyn Listener>,
    stop: &mut BoxFuture<'_, ()>,
) -> Result<ServingEnd, RunError> {
    let (stop_sender, stopping) = watch::channel(false);
    let router = Arc::new(RouterState::new(env.clone(), config.clone(), cluster.clone(), stopping));
    let http = http::serve(Arc::clone(&router), http);
    let grpc = grpc::serve(Arc::clone(&router), grpc);
    let serving = async {
        tokio::select! {
            biased;
            served = async { tokio::try_join!(http, grpc) } => served.map(|_| ServingEnd::Stopped),
            never = router.keep_tokens_current() => match never {},
            never = router.warn_of_unknown_region() => match never {},
            never = router.run_continuous_queries() => match never {},
            never = router.series_cache.evict_idle_forever(&router.env) => match never {},
        }
    };
    tokio::pin!(serving);
    tokio::select! {
        biased;
        ended = &mut serving => return ended,
        conflict = router.cluster.conflict() => return Err(RunError::MixedClusters(conflict)),
        () = stop => {}
        node = cluster.rolled_back_node() => {
            stop_sender.send_replace(true);
            return Ok(ServingEnd::RolledBack(node));
        }
    }
    stop_sender.send_replace(true);
    match deadline(&*env.clock, env.clock.now() + config.request_timeout, serving).await {
        Ok(ended) => ended,
        Err(_) => {
            tracing::warn!(
                "requests were still under way when the time to drain was over; their clients see them cut off"
            );
            Ok(ServingEnd::Stopped)
        }
    }
}

async fn listen(env: &Env, port: Port, address: &str) -> Result<Box<dyn Listener>, RunError> {
    let what = if port == Port::RouterHttp { "HTTP" } else { "gRPC" };
    let failed = |source| RunError::Listen { what, address: address.to_owned(), source };
    meridian_env::listen(env, address, port).await.map_err(failed)
}
