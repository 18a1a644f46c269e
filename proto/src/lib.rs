//! The wire protocol: generated messages and services, conversions to domain types, and the one table that maps a
//! failure's kind to gRPC, HTTP and exit codes. Knows no openraft, opens no connection.

mod access;
mod answer;
mod changed_rows; // a message that leaves a part encoded
mod continuous;
mod convert;
mod metric_settings;
mod operations;
mod policies;
mod reads;
mod series_settings;
mod status;
mod tasks;
mod values; // a message with a codec of our own

/// Generated from `meridian/v1/*.proto`, whose comments document them.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::clone_on_ref_ptr,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod v1 {
    pub use crate::changed_rows::ChangedRows;
    pub use crate::values::Values;

    tonic::include_proto!("meridian.v1");
}

pub use access::{limits_from_wire, limits_to_wire, token_hash, token_to_wire};
pub use answer::ResultRow;
pub use convert::{ConvertError, request_id};
pub use metric_settings::{metric_settings_from_wire, metric_settings_to_wire, thinning_from_wire, thinning_to_wire};
pub use operations::{overrides_from_wire, overrides_to_wire};
pub use policies::{policies_from_wire, policies_to_wire};
pub use reads::{attach, attached};
pub use status::{exit_code, failure_of, http_status, leader_of, status_naming_leader, status_of};

/// Descriptors of all messages and services, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Version of the Peer and Shards services. Another version is refused, so neighbouring releases must have the same
/// one. New things are either fields and methods that the older release ignores, or they wait until the cluster writes
/// the version that has them (`meridian_types::ClusterVersion`).
pub const PROTOCOL_VERSION: u32 = 4;

/// Metadata key for the id of the caller's cluster. A node of another cluster refuses the call, and puts its own id
/// under this key of the status.
pub const CLUSTER_KEY: &str = "meridian-cluster";

/// Metadata key by which a call of `NodeStatus` says that it needs no `formation`. That lists all nodes, which is too
/// much for a caller that asks each of them.
pub const WITHOUT_FORMATION_KEY: &str = "meridian-without-formation";

/// Name in a node's gRPC health service that is not serving while the node's disk is full.
pub const HEALTH_DISK: &str = "meridian.disk";
