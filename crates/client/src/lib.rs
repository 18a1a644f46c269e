//! Access to a cluster, for routers and for Rust programs that know which shard owns a series. It offers the map of the
//! cluster and its watch, calls that follow leaders, deadlines on everything, and retries with the same request id.
//! There are also a writer and a reader of the change feed, for programs that go through a router. All that only
//! routers and nodes call is in the module `cluster`.
//!
//! This crate repeats a call until its deadline. Callers that outlast a deadline or an overload, such as imports,
//! backups, pipelines and the router's jobs, repeat it again themselves. It knows no storage and no openraft.

mod changes;
mod cluster;
mod conflicts;
mod credentials;
mod failover;
#[doc(hidden)]
pub mod health;
mod import_job;
mod load_history;
mod placement_file;
#[doc(hidden)]
pub mod report;
mod session;
mod toml_error;
mod writer;

pub use changes::{Change, ChangeReader, DeletedRows, JsonStyle, RowJsonWriter, TagCondition, WrittenRow, WrittenRows};
pub use cluster::delete::Deletion;
pub use cluster::map::{Database, Map, Node, Shard};
#[doc(hidden)]
pub use cluster::operations::process_report;
#[doc(hidden)]
pub use cluster::propose::FrameRouting;
pub use cluster::propose::{Proposal, Written};
pub use cluster::scan::Scan;
#[doc(hidden)]
pub use cluster::seal::ShardSeal;
#[doc(hidden)]
pub use cluster::shard_changes::{ChangedRanges, ShardPositions};
pub use cluster::tags::Tags;
#[doc(hidden)]
pub use cluster::time::{CorrectedClock, PlausibleTime};
pub use cluster::{Cluster, ReadScope, SessionFloor};
pub use conflicts::{Conflicts, Extent, Fields, Times, hash_series, row_points};
pub use credentials::{BearerToken, TlsSettings, with_tls};
pub use failover::{connect, connect_any};
#[doc(hidden)]
pub use import_job::ImportJob;
#[doc(hidden)]
pub use load_history::LoadHistory;
pub use placement_file::{PlacementFileError, read_placement};
pub use session::{Pending, Session, Sessions};
#[doc(hidden)]
pub use toml_error::describe_toml_error;
#[doc(hidden)]
pub use writer::{BatchParts, BatchWriter, PackedRow, PartOutcome, RowPacker, RowSeries, WriteTransport};
pub use writer::{Bounds, Encoder, FrameStream, Made, Report, Series, Unstored, Writer, WriterSettings};
