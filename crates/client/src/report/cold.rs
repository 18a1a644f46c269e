//! The state of the cold tier, summed over the leaders of all shards.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::v1;
use meridian_types::{Duration, NodeId};
use serde::Serialize;
use utoipa::ToSchema;

/// The cold tier of a cluster.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, ToSchema)]
pub struct ColdRecord {
    /// Paths or URLs of the stores, as the nodes have them.
    pub stores: Vec<String>,
    /// Bytes of objects that wait to be deleted.
    pub garbage_bytes: u64,
    /// One for each retention policy.
    pub databases: Vec<ColdDatabaseRecord>,
    /// The reasons why nodes cannot use a store, or their cache.
    pub problems: Vec<String>,
    /// False if some shard has no leader that answers, or two, so that the sums are off.
    pub is_complete: bool,
}

/// The bytes of one retention policy. Each counts once, however many replicas have it.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, ToSchema)]
pub struct ColdDatabaseRecord {
    /// Name under which it is stored.
    pub database: String,
    /// Age at which its rows move; null is never.
    pub cold_after: Option<String>,
    /// Bytes in the cold store.
    pub cold_bytes: u64,
    /// Objects in the cold store.
    pub cold_files: u64,
    /// Bytes on the nodes.
    pub local_bytes: u64,
    /// Those of them that are old enough to move, estimated.
    pub waiting_bytes: u64,
}

impl ColdRecord {
    /// Returns `None` if no node has or needs a store.
    pub fn of(status: &v1::ClusterStatusReply) -> Option<Self> {
        let nodes =
            status.nodes.iter().filter_map(|state| Some((NodeId(state.node.as_ref()?.id), state.cold.as_ref()?)));
        let mut record = nodes.clone().next().map(|_| Self::default())?;
        let (mut stores, mut counted) = (BTreeSet::new(), Vec::<u32>::new());
        let mut databases: BTreeMap<&str, ColdDatabaseRecord> = BTreeMap::new();
        for (node, cold) in nodes {
            stores.extend(cold.stores.iter().map(|store| &store.location).filter(|location| !location.is_empty()));
            for store in cold.stores.iter().filter(|store| !store.error.is_empty()) {
                let problem =
                    if store.location.is_empty() { store.error.clone() } else { format!("{node}: {}", store.error) };
                record.problems.push(problem);
            }
            record.problems.extend((!cold.cache_error.is_empty()).then(|| format!("{node}: {}", cold.cache_error)));
            counted.extend(&cold.shards);
            record.garbage_bytes += cold.garbage_bytes;
            for part in &cold.databases {
                let sum = databases.entry(&part.name).or_default();
                sum.database.clone_from(&part.name);
                sum.cold_after =
                    Duration::from_nanos(part.after).filter(|_| part.after > 0).map(|after| after.to_string());
                sum.cold_bytes += part.cold_bytes;
                sum.cold_files += part.cold_files;
                sum.local_bytes += part.local_bytes;
                sum.waiting_bytes += part.waiting_bytes;
            }
        }
        let mut shards = Vec::from_iter(status.shards.iter().map(|shard| shard.id));
        shards.sort_unstable();
        counted.sort_unstable();
        let stores = stores.into_iter().cloned().collect();
        Some(Self { stores, databases: databases.into_values().collect(), is_complete: counted == shards, ..record })
    }
}
