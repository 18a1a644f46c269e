//! The operator of a cluster whose nodes run two releases. Tries again and again to raise the cluster version, and to
//! use what only the newer formats have.

use std::time::Duration;

use meridian_client::connect;
use meridian_env::Env;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::call;
use meridian_types::ClusterVersion;

/// A database name outside ASCII, which only the newest release accepts.
const NAME: &str = "\u{b0a0}\u{c528}";
/// Longest wait between two tries.
const AGAIN_MS_MAX: u64 = 1_500;

/// Returns once the cluster writes the newest formats and has altered a database, a command on which older nodes halt.
pub(crate) async fn run(env: &Env, nodes: &[String]) {
    let mut is_raised = false;
    for node in nodes.iter().cycle() {
        env.clock.sleep(Duration::from_millis(env.rng.below(AGAIN_MS_MAX / nodes.len() as u64))).await;
        let mut admin = AdminClient::new(connect(env, node));
        let raise = v1::RaiseVersionRequest { to: ClusterVersion::NEWEST.number() };
        is_raised |= call::call(env, admin.raise_version(raise)).await.is_ok();
        // Also sent before the version is raised. It must be refused then, and must not enter any log.
        let create = v1::CreateDatabaseRequest { name: NAME.into(), if_absent: true, ..Default::default() };
        let alter = v1::AlterDatabaseRequest { name: NAME.into(), future: Some(1), ..Default::default() };
        let is_created = call::call(env, admin.create_database(create)).await.is_ok();
        let is_changed = call::call(env, admin.alter_database(alter)).await.is_ok();
        if is_raised && is_created && is_changed {
            return;
        }
    }
}
