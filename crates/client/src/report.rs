//! Records for operators, made of the replies of the Admin service. Pure. The HTTP API serves them and the command line
//! prints them with `--json`, so that both say the same.

mod cluster; // nodes, groups and replicas
mod cold; // bytes in the cold tier
mod database; // settings and limits of databases
mod epochs; // time ranges of shards, and resizes
mod moves; // moves of replicas
mod query;

pub use cluster::{ClusterRecord, GroupRecord, NodeRecord, ReplicaRecord};
pub use cold::{ColdDatabaseRecord, ColdRecord};
pub use database::DatabaseRecord;
pub use epochs::{EpochRecord, ResizeRecord};
pub use moves::{MoveRecord, move_reason};
#[doc(hidden)]
pub use query::QueryRecord;
