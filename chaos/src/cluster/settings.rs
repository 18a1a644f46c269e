//! Settings of simulated nodes and routers.

use std::time::Duration;

use meridian_node::{Addresses, LogSettings, StorageSettings, Timing};
use meridian_types::ClusterVersion;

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
        cold: <_>::default(),
        timing: Timing::default(),
        log: LogSettings {
            segment_bytes: 64 << 10,
            first_segment_bytes: 16 << 10,
            bytes_max: 512 << 10,
            ..LogSettings::default()
        },
        newest,
    }
}

/// Returns the settings of a router in front of the nodes with these addresses.
pub(crate) fn router(nodes: Vec<String>, request_timeout: Duration) -> meridian_router::Config {
    meridian_router::Config {
        http: "0.0.0.0:8086".into(),
        grpc: "0.0.0.0:7171".into(),
        nodes,
        auto_create_databases: false,
        request_timeout,
        ..meridian_router::Config::default()
    }
}

/// Returns the addresses of the node on a host.
pub(super) fn addresses(host: &str) -> Addresses {
    Addresses { data: format!("{host}:7172"), raft: format!("{host}:7173"), http: format!("{host}:7174") }
}
