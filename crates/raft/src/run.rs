//! One run of openraft for a replica. openraft reads its timeouts only when it starts. So if the peers turn out to be
//! farther away than expected, the replica gets a new run. The machine goes on from its current state, and the log
//! stays.
//!
//! A run must never begin while the previous one may still apply entries.

use std::sync::Arc;

use futures::future::BoxFuture;
use meridian_env::{Env, Halt};
use openraft::{Config, Raft, SnapshotPolicy};
use tokio::sync::watch;

use crate::adapter::Adapter;
use crate::any_machine::AnyMachine;
use crate::groups::GroupSpec;
use crate::liveness::timing::Timing;
use crate::network::Network;
use crate::storage::Storage;
use crate::types::TypeConfig;

/// A running openraft, with its timeouts.
#[derive(Clone)]
pub(crate) struct Run {
    pub(crate) raft: Raft<TypeConfig, Adapter>,
    /// Closed when openraft applies no more entries.
    pub(crate) applies: watch::Receiver<()>,
    pub(crate) timing: Timing,
}

impl Run {
    /// Starts a replica from the current state of its machine and its log. The future is boxed so that openraft is
    /// compiled here, and not in each crate that awaits it.
    #[inline(never)]
    pub(crate) fn begin(
        spec: GroupSpec,
        machine: Arc<dyn AnyMachine>,
        env: Env,
        network: Network,
        timing: Timing,
    ) -> BoxFuture<'static, Result<Self, Halt>> {
        Box::pin(async move {
            let storage = Storage::new(network.log.clone());
            let adapter = Adapter::open(spec, machine, env, storage.link())?;
            let (applies, config) = (adapter.alive(), Arc::new(config(network.peers.cluster(), timing)?));
            let raft = Raft::new(spec.replica.0, config, network, storage, adapter).await;
            let raft = raft.map_err(|error| Halt::new(format!("starting {}: {error}", spec.group)))?;
            Ok(Self { raft, applies, timing })
        })
    }

    /// Waits until openraft applies no more entries. After a shutdown, it still applies the entries that it was told to
    /// apply before.
    pub(crate) async fn stopped_applying(&self) {
        let mut applies = self.applies.clone();
        while applies.changed().await.is_ok() {}
    }
}

fn config(cluster: &str, timing: Timing) -> Result<Config, Halt> {
    let config = Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: timing.heartbeat_ms,
        // A follower that has just acknowledged entries needs no heartbeat. With a whole interval here, a heartbeat
        // would now and then suppress the next one.
        heartbeat_min_interval: Some(timing.heartbeat_ms * 7 / 8),
        election_timeout_min: timing.election_ms_min,
        election_timeout_max: timing.election_ms_max,
        snapshot_policy: SnapshotPolicy::Never,
        replication_lag_threshold: u64::MAX,
        // openraft does not purge by itself, either. Only `Group::purge` and received snapshots remove entries.
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        // A restarted leader would stand for election without a pre-vote, and so depose its successor.
        enable_leader_restore: Some(false),
        // A replica whose disk lied about its syncs comes back without entries that it has acknowledged. With this
        // setting, the leader sends them again. Otherwise, one such disk would end the leaders of all its groups.
        allow_log_reversion: Some(true),
        ..Config::default()
    };
    config.validate().map_err(|error| Halt::new(format!("the Raft settings do not fit together: {error}")))
}
