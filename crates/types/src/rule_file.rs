//! Files of recording and alerting rules, as the catalogue stores them. Only routers read their content.

use serde::{Deserialize, Serialize};

/// Names a rule file. Stored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RuleFileName {
    /// Name of the database that its rules read and write.
    pub database: String,
    /// Name of the file, unique in that database.
    pub file: String,
}

/// The content of a rule file. Stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RuleFile {
    /// The groups in JSON, as `crates/rules` writes them.
    pub groups: String,
    /// Time since which the file has these groups.
    pub loaded: crate::Timestamp,
}
