//! The storage node: holds replicas of shards and of the catalogue, and serves routers and peers.
//!
//! [`run`] is the whole node, for `main` and for the simulation alike. It reaches the outside world only through its
//! `Env`.

// The layers, from the top. A module uses only those below it: ARCHITECTURE.md has the table.
mod run;

mod drain; // orderly shutdown
mod http;
mod inspect; // report on the directory of a stopped node
mod probe; // lets the simulation read the replicas
mod serve;
mod service; // the gRPC services

mod collector; // metrics that are read at each scrape
mod services; // builds the services

mod control; // control loops for replicas, voters and leaders
mod read;
mod router_registry; // routers, their leases and the status of their rules
mod write;

mod backup; // this node's part in backups, restores and recoveries

mod cold; // old rows in an object store

mod generation; // notices an older copy of the directory
mod maintenance; // retention, thinning, forgetting and comparisons
mod storage; // flushes, log purges and compactions

mod join; // forms or joins a cluster
mod replicas; // replicas of shards on this node
mod settings; // settings that change while the node runs

mod meta; // the replica of the catalogue

mod process; // identity, log and shared resources

mod call; // deadlines and failures of calls
mod clock; // the time of the cluster, which no single clock decides
mod config;
mod disk; // free space and the reserve
mod identity; // data directory and the node's identity in it
mod memory; // memory in use, and its limits
mod metrics;
mod scan_memory;
mod ticker; // times of periodic tasks

pub use config::{Addresses, ColdSettings, Config, StorageSettings};
pub use identity::REMOVED;
pub use inspect::{
    CatalogueReport, DatabaseReport, FileReport, InspectError, NodeReport, Part, ReplicaReport, Report, SegmentReport,
    ShardReport, Usage, inspect,
};
pub use meridian_raft::{LogSettings, Timing};
pub use meridian_shard::{OfflineShard, written_time_spans};
pub use probe::ReplicaProbe;
pub use run::{RunError, run, run_with_probe};
pub use service::Updates;
