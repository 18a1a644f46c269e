//! Limits that an operator sets for one database.

use serde::{Deserialize, Serialize};

/// Limits of a database, over all its retention policies. 0 is no limit. Stored in the catalogue.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct DatabaseLimits {
    /// Series in the whole cluster. Approximate, because it is summed from reports of the nodes.
    pub series: u64,
    /// Points that one router takes in a second.
    pub points_per_second: u64,
    /// Queries that one router runs at a time.
    pub queries: u64,
}
