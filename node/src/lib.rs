//! The storage node: holds replicas of shards and of the catalogue, and serves routers and peers.
//!
//! [`run`] is the whole node, for `main` and for the simulation alike. It reaches the outside world only through its
//! `Env`.

mod address; // checks of the addresses that a node advertises
mod bootstrap; // the first start: begin a cluster or join one
mod compare; // compares the replicas of a shard
mod config;
mod damage; // record of damaged replicas
mod drain; // orderly shutdown
mod formation; // forms a new cluster, step by step
mod http;
mod identity; // data directory and the node's identity in it
mod inspect; // report on the directory of a stopped node
mod leaders; // who should lead, and transfers
mod looks; // which groups the background tasks look at
mod members; // members of the groups that this node leads
mod meta;
mod metrics;
mod reclaim; // takes leadership back after a restart
mod reconcile; // keeps the node in step with the catalogue
mod rediscovery; // finds the other nodes after all addresses changed
mod register; // keeps the node's record in the catalogue current
mod replicas; // replicas of shards on this node
mod reports; // what the planner knows of other nodes
mod requests;
mod retention;
mod retired; // replicas that have moved away
mod run;
mod serve;
mod service;
mod shard;
mod state; // shard state that the manifest stores
mod steer; // moves that the cluster makes by itself, and nodes that leave
mod storage; // flushes, log purges and compactions
mod voters; // who votes on the catalogue

pub use config::{Addresses, Config, StorageSettings};
pub use identity::REMOVED;
pub use inspect::{
    CatalogueReport, DatabaseReport, FileReport, InspectError, NodeReport, Part, ReplicaReport, Report, SegmentReport,
    ShardReport, Usage, inspect,
};
pub use meridian_raft::{LogSettings, Timing};
pub use run::{RunError, run};
pub use service::Updates;
