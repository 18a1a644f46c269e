//! Work that the leader of a shard does on its own schedule. Each change is an entry in the log, so that all replicas
//! make it alike.

pub(crate) mod compare; // compares the replicas of a shard
pub(crate) mod cutoffs; // finds and repairs cutoffs in the future
pub(crate) mod forgetting; // series without rows
pub(crate) mod pairs; // replica labels become pair labels
pub(crate) mod retention; // points that are too old
pub(crate) mod selector_retention; // the same for the series of a selector
pub(crate) mod thinning; // intervals to which metrics are thinned
