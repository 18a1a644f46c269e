//! Settings of simulated nodes, and the beginning of their cluster.

use std::time::Duration;

use meridian_client::connect;
use meridian_env::{Env, deadline};
use meridian_node::{Addresses, LogSettings, StorageSettings, Timing};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{failure_of, v1};
use meridian_trial::{TrialError, create_database, wait_settled};
use meridian_types::{ClusterVersion, Code, NodeId};

use crate::shape::Shape;
use crate::workload::HEAL_MAX;

/// Longest wait of the operator for one answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Begins the cluster on the first node: the others join it by themselves.
pub(crate) async fn begin(env: &Env, shape: Shape) {
    let replication = shape.copies() as u32;
    let nodes = shape.first_nodes();
    let request = v1::InitClusterRequest { nodes, shards: shape.shards, replication, if_absent: false };
    initialize(env, "n1:7172", request).await;
}

/// Makes a cluster of the one node to which an address was lent. Its shards and its database have the ids of ours.
pub(crate) async fn begin_other(env: &Env, host: NodeId, shards: u32) -> Result<(), TrialError> {
    let address = format!("{host}:7172");
    initialize(env, &address, v1::InitClusterRequest { nodes: 1, shards, replication: 1, if_absent: false }).await;
    let until = env.clock.now() + HEAL_MAX;
    create_database(env, &address, until).await.map_err(|failure| TrialError::Liveness(failure.message))?;
    wait_settled(env, &[address], 1, until).await.map(drop)
}

/// Begins a cluster at the node with this address.
pub(crate) async fn initialize(env: &Env, address: &str, request: v1::InitClusterRequest) {
    let clock = &*env.clock;
    loop {
        let mut client = AdminClient::new(connect(env, address));
        match deadline(clock, clock.now() + ANSWER_MAX, client.init_cluster(request)).await {
            Ok(Ok(_)) => return,
            // An earlier try has succeeded, and its answer was lost.
            Ok(Err(status)) if failure_of(&status, true).code == Code::ClusterExists => return,
            _ => clock.sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Draws a node's budget for scans. It is often so small that a few hundred rows take several slices.
pub(crate) fn scan_memory_bytes(rng: &meridian_env::Rng) -> u64 {
    if rng.chance(0.5) { 4 << 10 << rng.below(5) } else { StorageSettings::default().scan_memory_bytes }
}

/// Returns the settings of a node.
pub(crate) fn config(node: NodeId, newest: ClusterVersion, shape: &Shape) -> meridian_node::Config {
    meridian_node::Config {
        region: shape.region_name(node),
        // A city has several sites, so that a placement may keep copies there apart.
        zone: if shape.cities.is_empty() { String::new() } else { format!("site-{node}") },
        ..small_node(&node.to_string(), shape.addresses(), newest)
    }
}

/// Returns the settings of a node in a cluster of one region.
pub(crate) fn small_node(host: &str, join: Vec<String>, newest: ClusterVersion) -> meridian_node::Config {
    meridian_node::Config {
        data: "/data".into(),
        listen: addresses("0.0.0.0"),
        advertise: addresses(host),
        region: "region-0".into(),
        zone: String::new(),
        provider: String::new(),
        join,
        // Small, so that a run of seconds flushes, compacts, purges and sends snapshots as years would.
        storage: StorageSettings {
            memory_bytes: 256 << 10,
            log_bytes: 512 << 10,
            log_keep_bytes: 8 << 10,
            flush_after: Duration::from_secs(2),
            compare_every: Duration::from_secs(5),
            ..StorageSettings::default()
        },
        timing: Timing::default(),
        log: LogSettings { segment_bytes: 64 << 10, bytes_max: 512 << 10, ..LogSettings::default() },
        newest,
    }
}

/// Returns the addresses of the node on a host.
pub(crate) fn addresses(host: &str) -> Addresses {
    Addresses { data: format!("{host}:7172"), raft: format!("{host}:7173"), http: format!("{host}:7174") }
}
