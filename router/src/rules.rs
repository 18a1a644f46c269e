//! Recording and alerting rules: stores their files, shows their state, and evaluates them while this router holds the
//! lease. Why it works as it does: docs/internals/design/rules.md.
//!
//! A rule reads and writes only the database of its file.

mod evaluation; // one group for one time
mod files; // loads, drops and lists files
mod notifier; // sends alerts to the Alertmanagers
mod runner; // takes turns among the groups

use std::sync::Arc;

use meridian_proto::v1::{self, JobKind};

pub(crate) use self::notifier::AlertmanagerClient;
use crate::auth::Authorizer;
use crate::jobs::{Job, LeaderClock};
use crate::process::Process;
use crate::query::QueryService;
use crate::write::WritePath;

/// See the module.
#[derive(Debug)]
pub(crate) struct RuleService {
    process: Process,
    auth: Arc<Authorizer>,
    queries: Arc<QueryService>,
    writes: Arc<WritePath>,
    alertmanagers: Arc<AlertmanagerClient>,
}

impl RuleService {
    pub(crate) fn new(
        process: &Process,
        auth: &Arc<Authorizer>,
        queries: &Arc<QueryService>,
        writes: &Arc<WritePath>,
        alertmanagers: Arc<AlertmanagerClient>,
    ) -> Self {
        let (auth, queries, writes) = (Arc::clone(auth), Arc::clone(queries), Arc::clone(writes));
        Self { process: process.clone(), auth, queries, writes, alertmanagers }
    }

    /// Returns the time of the cluster. The steady time of the lease may lag for an hour, which alerts cannot.
    fn now_ms(&self) -> i64 {
        self.process.env.clock.wall().nanos().div_euclid(1_000_000)
    }
}

impl Job for RuleService {
    const KIND: JobKind = JobKind::Rules;
    const NAME: &str = "rules";

    async fn wait_for_work(&self) {
        self.process.cluster.wait_for_rules().await;
    }

    async fn run(self: &Arc<Self>, _: &Arc<LeaderClock>) {
        let notifier = self.alertmanagers.notifier(&self.process.metrics.rules);
        tokio::select! {
            biased;
            () = runner::run(self, &notifier) => {}
            never = notifier.deliver() => match never {},
        }
    }

    fn note_lease(&self, is_held: bool) {
        self.process.metrics.rules.note_lease(is_held);
    }
}

/// Returns the number by which progress and status name a group. It is stored.
fn group_id(file: &v1::StoredRuleFile, group: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64([&file.database, &file.name, group].join("\0").as_bytes())
}
