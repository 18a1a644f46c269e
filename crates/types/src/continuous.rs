//! Continuous queries, as the catalogue stores them. Only routers read the statement.

use serde::{Deserialize, Serialize};

/// A continuous query. Stored in the catalogue, where it never changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ContinuousDefinition {
    /// Name of the database to which it belongs.
    pub database: String,
    /// Name, unique in that database.
    pub name: String,
    /// The whole `CREATE CONTINUOUS QUERY`, with the database and the retention policy of each measurement.
    pub statement: String,
}

impl std::fmt::Display for ContinuousDefinition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} on {:?}", self.name, self.database)
    }
}
