//! Continuous queries: runs all of them while this router holds the lease. Why it works as it does:
//! docs/internals/design/continuous-queries.md.
//!
//! Makes no call while the cluster has no continuous query. Never removes a row.

mod backlog; // windows that a query still has to compute, pure
mod piece; // computes some windows
mod progress; // what survives the lease, pure
mod ranges; // sets of time, pure
mod runner; // finds changes, and takes turns among the queries

use std::sync::Arc;

use meridian_client::Cluster;
use meridian_env::Env;
use meridian_proto::v1::JobKind;

use crate::auth::Authorizer;
use crate::config::LiveConfig;
use crate::diagnostics::{ContinuousRuns, Diagnostics};
use crate::jobs::{Job, LeaderClock};
use crate::metrics::Metrics;
use crate::process::Process;
use crate::query::QueryService;

/// The scheduled job that keeps the targets of the continuous queries current.
#[derive(Debug)]
pub(crate) struct ContinuousQueries {
    env: Env,
    config: Arc<LiveConfig>,
    cluster: Cluster,
    metrics: Arc<Metrics>,
    auth: Arc<Authorizer>,
    queries: Arc<QueryService>,
    runs: ContinuousRuns,
}

impl ContinuousQueries {
    pub(crate) fn new(
        process: &Process,
        auth: &Arc<Authorizer>,
        queries: &Arc<QueryService>,
        diagnostics: &Diagnostics,
    ) -> Arc<Self> {
        let Process { env, config, cluster, metrics, .. } = process.clone();
        let (auth, queries, runs) = (Arc::clone(auth), Arc::clone(queries), Arc::clone(&diagnostics.continuous_runs));
        Arc::new(Self { env, config, cluster, metrics, auth, queries, runs })
    }
}

impl Job for ContinuousQueries {
    const KIND: JobKind = JobKind::ContinuousQueries;
    const NAME: &str = "continuous queries";

    async fn wait_for_work(&self) {
        self.cluster.wait_for_continuous_queries().await;
    }

    async fn run(self: &Arc<Self>, clock: &Arc<LeaderClock>) {
        runner::run(self, clock).await;
    }

    fn note_lease(&self, is_held: bool) {
        self.metrics.continuous.note_lease(is_held);
        self.runs.lock().clear();
    }
}
