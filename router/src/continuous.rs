//! Continuous queries: runs all of them while this router holds the lease. Why it works as it does:
//! docs/internals/design/continuous-queries.md.
//!
//! Makes no call while the cluster has no continuous query.

mod backlog; // windows that a query still has to compute, pure
mod job; // finds changes, and starts the pieces that are due
mod piece; // computes some windows
mod progress; // what survives the lease, pure
mod ranges; // sets of time, pure
mod tasks; // runs the statements of a query
mod tracked; // one query and its backlog

use std::sync::Arc;

pub(crate) use self::job::ContinuousJob;

use crate::auth::Authorizer;
use crate::delete::DeletePath;
use crate::diagnostics::ContinuousRuns;
use crate::process::Process;
use crate::query::QueryService;
use crate::services::Services;
use crate::write::WritePath;

/// The services through which the continuous queries keep their targets current.
#[derive(Debug)]
pub(crate) struct ContinuousQueries {
    process: Process,
    auth: Arc<Authorizer>,
    queries: Arc<QueryService>,
    writes: Arc<WritePath>,
    deletes: Arc<DeletePath>,
    runs: ContinuousRuns,
    /// Held while stale values are removed. Two queries that share a row would otherwise bring back each other's.
    removing: tokio::sync::Mutex<()>,
}

impl ContinuousQueries {
    pub(crate) fn new(services: &Services) -> Arc<Self> {
        let service = Arc::new(Self {
            process: Process::clone(services),
            auth: Arc::clone(&services.auth),
            queries: Arc::clone(&services.queries),
            writes: Arc::clone(&services.writes),
            deletes: Arc::clone(&services.deletes),
            runs: Arc::clone(&services.diagnostics.continuous_runs),
            removing: <_>::default(),
        });
        let search = Arc::downgrade(&service);
        services.catalogue.gaps.get_or_init(|| search);
        service
    }
}
