//! Cluster version: the formats and rules that all nodes of a cluster can read, and that any of them may therefore
//! write.

use serde::{Deserialize, Serialize};

/// A set of formats and rules, named after the first release that has them. A cluster writes one version, and each of
/// its nodes can read that one and all earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(u32);

impl ClusterVersion {
    /// The first version. Its releases do not report which version they can read.
    pub const V0_1: Self = Self(1);
    /// Adds: databases can be altered and can have names in any script; integer fields can become float fields.
    pub const V0_2: Self = Self(2);
    /// Adds: retention policies; measurements and placements can be dropped; deletes take lists of values; tokens;
    /// limits of databases; restores, and recovery from a lost majority; readers and resizing; the change index, and
    /// continuous queries.
    pub const V0_3: Self = Self(3);
    /// Adds: shards refuse points before their cutoff; cutoffs can be repaired; a session from the future expires no
    /// other one.
    pub const V0_4: Self = Self(4);
    /// Adds no format to those of 0.4.
    pub const V0_5: Self = Self(5);
    /// Adds no format to those of 0.5. Replica labels become pair labels.
    pub const V0_6: Self = Self(6);
    /// The newest version that this program can read.
    pub const NEWEST: Self = Self::V0_6;
    /// The version before, which the previous release wrote.
    pub const PREVIOUS: Self = Self::V0_5;

    /// Reads the number from a message or a file. Programs of the first version leave it out, which reads as 0.
    pub fn from_number(number: u32) -> Self {
        Self(number.max(Self::V0_1.0))
    }

    /// Returns the number for messages and files.
    pub fn number(self) -> u32 {
        self.0
    }
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::V0_1
    }
}

impl std::fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "0.{}", self.0)
    }
}
