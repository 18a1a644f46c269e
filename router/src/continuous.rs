//! Continuous queries: creates and drops them, and runs all of them while this router holds the lease. Why it works
//! as it does: docs/internals/design/continuous-queries.md.
//!
//! Makes no call while the cluster has no continuous query. Never removes a row.

mod backlog; // windows that a query still has to compute, pure
mod databases; // the stored databases of a query, and their retention
mod definitions; // creates, drops and reads queries
mod lease; // the right to run them, and the leader's clock
mod metrics; // lag and errors
mod piece; // computes some windows
mod progress; // what survives the lease, pure
mod ranges; // sets of time, pure
mod runner; // finds changes, and takes turns among the queries

use std::convert::Infallible;
use std::sync::Arc;

use crate::state::RouterState;
use lease::Lease;

pub(crate) use metrics::ContinuousMetrics;
pub(crate) use piece::PieceQuery;

impl RouterState {
    /// Competes for the lease, and runs the continuous queries under it, until the router begins to stop.
    pub(crate) async fn run_continuous_queries(self: &Arc<Self>) -> Infallible {
        tokio::select! {
            biased;
            () = self.stopped() => std::future::pending().await,
            never = Box::pin(compete(self)) => never,
        }
    }
}

async fn compete(router: &Arc<RouterState>) -> Infallible {
    let id = router.env.rng.child("continuous queries").u64();
    loop {
        let lease = Lease::acquire(router, id).await;
        tracing::debug!("this router has taken the lease of the continuous queries");
        router.metrics.continuous.holds_lease.set(1);
        let why = tokio::select! {
            biased;
            why = lease.keep(router) => why,
            never = runner::run(router, &lease.clock) => match never {},
        };
        router.metrics.continuous.clear_gauges();
        tracing::debug!(why, "this router has lost the lease of the continuous queries");
    }
}
