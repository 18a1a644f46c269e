//! Ids. Each kind of number has its own type. They print as operators read them: `n3`, `s12`, `g0`.

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty), $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

id!(
    /// A database. Assigned by the meta log and never reused: drop and re-create gives a new one.
    DatabaseId(u32),
    "d"
);
id!(
    /// One storage node. Assigned by the meta log and never reused.
    NodeId(u32),
    "n"
);
id!(
    /// One shard: a Raft group that holds points. Counted from 1, because `g0` is the meta group.
    ShardId(u32),
    "s"
);
id!(
    /// One copy of a group on one node, and Raft's id inside the group. Never reused.
    ReplicaId(u64),
    "r"
);
id!(
    /// The move of a replica to another node. Assigned by the meta log and never reused.
    MoveId(u64),
    "m"
);
id!(
    /// Generation of a shard's data. Starts at 1, and rises when the shard is recovered from a lost majority.
    Incarnation(u32),
    "i"
);
id!(
    /// One run of `meridian backup restore`. Drawn at random by the command.
    RestoreId(u64),
    ""
);
id!(
    /// A continuous query. Assigned by the meta log from 1 on, and never reused.
    ContinuousQueryId(u64),
    "q"
);
id!(
    /// A Flux task. Drawn by the router that creates it.
    TaskId(u64),
    ""
);
id!(
    /// One run of a task, unique within that task.
    TaskRunId(u64),
    ""
);
id!(
    /// One version of the table that maps slots to shards.
    EpochId(u32),
    "e"
);
id!(
    /// Position in one group's Raft log. The first entry has index 0, as openraft counts.
    LogIndex(u64),
    ""
);
id!(
    /// Number of a series within one incarnation of a shard. Assigned in `apply`, dense, never reused.
    SeriesNumber(u32),
    ""
);
id!(
    /// The top 16 bits of a series' 128-bit hash.
    Slot(u16),
    ""
);

/// Id of a log entry. Of two logs of one group, that whose last entry is greater is more up to date.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct LogPosition {
    /// Term in which the entry was made.
    pub term: u64,
    /// Leader that made it.
    pub leader: ReplicaId,
    /// Index in the log.
    pub index: LogIndex,
}

/// One Raft group as the log and the network know it. Prints as `g0` for the meta group, and as its shard, such as
/// `s4`, for all others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The group that holds the catalogue.
    pub const META: Self = Self(0);
}

impl std::fmt::Display for GroupId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if *self == Self::META { f.write_str("g0") } else { write!(f, "s{}", self.0) }
    }
}

impl std::fmt::Debug for GroupId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

impl From<ShardId> for GroupId {
    fn from(shard: ShardId) -> Self {
        assert_ne!(shard.0, 0, "s0 would be the meta group");
        Self(shard.0)
    }
}
