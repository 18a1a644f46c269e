//! Continuous queries: runs all of them while this router holds the lease. Why it works as it does:
//! docs/internals/design/continuous-queries.md.
//!
//! Makes no call while the cluster has no continuous query. Never removes a row.

mod backlog; // windows that a query still has to compute, pure
mod lease; // the right to run them, and the leader's clock
mod piece; // computes some windows
mod progress; // what survives the lease, pure
mod ranges; // sets of time, pure
mod runner; // finds changes, and takes turns among the queries

use std::convert::Infallible;
use std::sync::Arc;

use lease::Lease;
use meridian_client::Cluster;
use meridian_env::Env;

use crate::auth::Authorizer;
use crate::config::Config;
use crate::metrics::Metrics;
use crate::process::{Process, Shutdown};
use crate::query::QueryService;

/// The scheduled job that keeps the targets of the continuous queries current.
#[derive(Debug)]
pub(crate) struct ContinuousQueries {
    env: Env,
    config: Arc<Config>,
    cluster: Cluster,
    metrics: Arc<Metrics>,
    shutdown: Shutdown,
    auth: Arc<Authorizer>,
    queries: Arc<QueryService>,
}

impl ContinuousQueries {
    pub(crate) fn new(process: &Process, auth: Arc<Authorizer>, queries: Arc<QueryService>) -> Arc<Self> {
        let Process { env, config, cluster, metrics, shutdown, .. } = process.clone();
        Arc::new(Self { env, config, cluster, metrics, shutdown, auth, queries })
    }

    /// Competes for the lease, and runs the continuous queries under it, until the router begins to stop.
    pub(crate) async fn run(self: &Arc<Self>) -> Infallible {
        tokio::select! {
            biased;
            () = self.shutdown.stopped() => std::future::pending().await,
            never = Box::pin(compete(self)) => never,
        }
    }
}

async fn compete(service: &Arc<ContinuousQueries>) -> Infallible {
    let id = service.env.rng.child("continuous queries").u64();
    loop {
        let lease = Lease::acquire(service, id).await;
        tracing::debug!("this router has taken the lease of the continuous queries");
        service.metrics.continuous.holds_lease.set(1);
        let why = tokio::select! {
            biased;
            why = lease.keep(service) => why,
            never = runner::run(service, &lease.clock) => match never {},
        };
        service.metrics.continuous.clear_gauges();
        tracing::debug!(why, "this router has lost the lease of the continuous queries");
    }
}
