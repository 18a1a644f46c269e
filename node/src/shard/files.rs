//! Directory of a shard's files, and the time partitions into which its rows are divided.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use meridian_env::Disk;
use meridian_meta::Catalogue;
use meridian_types::{ClusterVersion, DatabaseId};
use tokio::sync::watch;

use super::ShardVersions;

/// Shortest time partition. Shorter ones would make too many small files.
const PARTITION_NANOS_MIN: i64 = 1_000_000_000;

/// Directory of a shard's files, with all that is needed to write them.
#[derive(Clone, Debug)]
pub(crate) struct ShardFiles {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: std::path::PathBuf,
    /// Longest time partition, in nanoseconds.
    pub(crate) partition_max: i64,
    /// Catalogue, for the retention of databases.
    pub(crate) catalogue: watch::Receiver<Arc<Catalogue>>,
    /// Highest stamp that any shard of this node has applied.
    pub(crate) stamps: Arc<AtomicI64>,
    /// Cluster versions of this node's shards.
    pub(crate) versions: ShardVersions,
    /// Newest version that this program can follow.
    pub(crate) newest: ClusterVersion,
}

/// Returns the length of a database's time partitions: an eighth of its retention, so that expired points are removed
/// as whole files.
pub(super) fn partition(files: &ShardFiles, catalogue: &Catalogue, database: DatabaseId) -> i64 {
    let retention = catalogue.database_by_id(database).map_or(0, |database| database.retention.nanos());
    match retention {
        0 => files.partition_max,
        some => (some / 8).clamp(PARTITION_NANOS_MIN, files.partition_max.max(PARTITION_NANOS_MIN)),
    }
}

/// Returns the longest partition into which old rows of a database are merged, so that expired points are removed as
/// whole files.
pub(super) fn partition_of_old(catalogue: &Catalogue, database: DatabaseId) -> i64 {
    match catalogue.database_by_id(database).map(|database| database.retention.nanos()) {
        Some(0) => i64::MAX,
        some => some.unwrap_or(0) / 8,
    }
}

/// True if the files of `found` belong to an earlier replica than `owner`. While the catalogue is being rebuilt from
/// its log, it may name an earlier replica than that of the files. These must stay.
pub(super) fn is_replaced(found: &str, owner: &str) -> bool {
    let parts = |text: &str| -> Option<(String, u64)> {
        let (life, replica) = text.rsplit_once("/r")?;
        Some((life.to_owned(), replica.parse().ok()?))
    };
    match (parts(found), parts(owner)) {
        (Some((life, found)), Some((wanted, replica))) if life == wanted => found < replica,
        _ => true,
    }
}
