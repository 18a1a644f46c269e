//! Access to a cluster, for routers and for Rust programs that know which shard owns a series. It offers the map of the
//! cluster and its watch, calls that follow leaders, deadlines on everything, and retries with the same request id.
//! There are also a writer and a reader of the change feed, for programs that go through a router.
//!
//! This crate repeats a call until its deadline. Callers that outlast a deadline or an overload, such as imports,
//! backups, pipelines and the router's jobs, repeat it again themselves. It knows no storage and no openraft.

mod access;
mod admin;
mod backups;
mod changes;
mod cluster;
mod cluster_time;
mod conflicts;
mod continuous;
mod count;
mod credentials;
mod delete;
mod distance;
mod failover;
mod follow;
#[doc(hidden)]
pub mod health;
mod map;
mod names;
mod nodes;
mod placement_file;
mod propose;
mod rollback;
mod scan;
mod scan_stream;
mod seal;
mod session;
mod shard_changes;
mod tags;
mod toml_error;
mod votes;
mod writer;

pub use changes::{Change, ChangeReader, DeletedRows, JsonStyle, RowJsonWriter, TagCondition, WrittenRow, WrittenRows};
pub use cluster::{Cluster, ReadScope, SessionFloor};
#[doc(hidden)]
pub use cluster_time::{CorrectedClock, PlausibleTime};
pub use conflicts::{Conflicts, Extent, Fields, Times, hash_series, row_points};
pub use credentials::{BearerToken, TlsSettings, with_tls};
pub use delete::Deletion;
pub use failover::connect_any;
pub use map::{Database, Map, Node, Shard};
pub use nodes::connect;
pub use placement_file::{PlacementFileError, read_placement};
pub use propose::{Proposal, Written};
pub use scan::Scan;
#[doc(hidden)]
pub use seal::ShardSeal;
pub use session::{Pending, Session, Sessions};
#[doc(hidden)]
pub use shard_changes::{ChangedRanges, ShardPositions};
pub use tags::Tags;
#[doc(hidden)]
pub use toml_error::describe_toml_error;
#[doc(hidden)]
pub use writer::{BatchParts, BatchWriter, PartOutcome, WriteTransport};
pub use writer::{Bounds, Encoder, FrameStream, Made, Report, Series, Unstored, Writer, WriterSettings};
