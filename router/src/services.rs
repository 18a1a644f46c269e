//! Builds the services of a router, each on those that it uses. Only the front ends see all of them.

use std::ops::Deref;
use std::sync::Arc;

use crate::auth::Authorizer;
use crate::catalogue::CatalogueService;
use crate::changes::ChangeFeed;
use crate::delete::DeletePath;
use crate::diagnostics::Diagnostics;
use crate::process::Process;
use crate::query::QueryService;
use crate::ready::Readiness;
use crate::rules::{AlertmanagerClient, RuleService};
use crate::tags::TagChecker;
use crate::tasks::TaskService;
use crate::write::WritePath;

/// The services that HTTP and gRPC offer. They have all state and behaviour, and none of them knows this struct.
#[derive(Debug)]
pub(crate) struct Services {
    process: Process,
    pub(crate) auth: Arc<Authorizer>,
    pub(crate) catalogue: Arc<CatalogueService>,
    pub(crate) writes: Arc<WritePath>,
    pub(crate) deletes: Arc<DeletePath>,
    pub(crate) queries: Arc<QueryService>,
    pub(crate) feed: Arc<ChangeFeed>,
    pub(crate) rules: Arc<RuleService>,
    pub(crate) tasks: Arc<TaskService>,
    pub(crate) readiness: Readiness,
    pub(crate) diagnostics: Diagnostics,
}

impl Services {
    pub(crate) fn new(process: Process, alertmanagers: Arc<AlertmanagerClient>, grpc: &str) -> Self {
        let auth = Arc::new(Authorizer::new(&process));
        let catalogue = Arc::new(CatalogueService::new(&process, &auth));
        let tags = Arc::new(TagChecker::new(process.cluster.clone()));
        let writes = Arc::new(WritePath::new(&process, &auth, &catalogue));
        let deletes = Arc::new(DeletePath::new(&process, &auth, &tags, &catalogue, &writes));
        let queries = Arc::new(QueryService::new(&process, &auth, tags, &catalogue, &writes, &deletes));
        let feed = Arc::new(ChangeFeed::new(&process, &auth));
        let rules = Arc::new(RuleService::new(&process, &auth, &queries, &writes, alertmanagers));
        let (tasks, readiness) = (Arc::new(TaskService::new(&process, &auth, &queries)), Readiness::new(&process));
        let diagnostics = Diagnostics::new(&process, &auth, &queries, grpc);
        Self { process, auth, catalogue, writes, deletes, queries, feed, rules, tasks, readiness, diagnostics }
    }
}

impl Deref for Services {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}
