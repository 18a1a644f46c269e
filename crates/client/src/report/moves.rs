//! The record of a move, with the progress of its new replica.

use std::collections::BTreeMap;

use meridian_proto::v1;
use meridian_types::{MoveId, NodeId, ShardId, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

/// A move of a replica between nodes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct MoveRecord {
    /// Id, such as `m7`.
    pub id: String,
    /// Shard whose replica moves.
    pub shard: String,
    /// Null if the shard gets a further copy.
    pub from: Option<String>,
    /// Null if the shard gives one up.
    pub to: Option<String>,
    /// `copying`, `switching`, `returning`, `done` or `cancelled`.
    pub phase: String,
    /// Reason for the move.
    pub reason: &'static str,
    /// Bytes of files that have arrived, while files are copied.
    pub arrived_bytes: Option<u64>,
    /// Size of these files.
    pub arriving_bytes: Option<u64>,
    /// Entries of the leader's log that the new copy has yet to apply. Null if nobody reports it.
    pub lag: Option<u64>,
    /// Entries that it has applied.
    pub applied_entries: Option<u64>,
    /// Time at which it began.
    pub begun: String,
    /// Time at which it ended; null while it is under way.
    pub ended: Option<String>,
}

impl From<&v1::Move> for MoveRecord {
    fn from(moving: &v1::Move) -> Self {
        Self::new(moving, &BTreeMap::new())
    }
}

impl MoveRecord {
    /// Makes the records of moves, with what the nodes say of the new copies.
    pub fn with_progress(moves: &[v1::Move], status: &v1::ClusterStatusReply) -> Vec<Self> {
        let progress = progress(status);
        moves.iter().map(|moving| Self::new(moving, &progress)).collect()
    }

    fn new(moving: &v1::Move, progress: &BTreeMap<(u32, u64), ReplicaProgress>) -> Self {
        let node = |replica: Option<v1::Replica>| replica.map(|replica| NodeId(replica.node).to_string());
        let phase = moving.phase().as_str_name().trim_start_matches("MOVE_PHASE_").to_ascii_lowercase();
        let time = |nanos: i64| Timestamp::new(nanos).map(|time| time.to_string()).unwrap_or_default();
        let progress = moving.to.and_then(|to| progress.get(&(moving.shard, to.id))).filter(|_| moving.ended == 0);
        let arriving = progress.map(|progress| progress.arrived).filter(|(_, all)| *all > 0);
        Self {
            id: MoveId(moving.id).to_string(),
            shard: ShardId(moving.shard).to_string(),
            from: node(moving.from),
            to: node(moving.to),
            lag: progress.and_then(|progress| progress.lag),
            applied_entries: progress.map(|progress| progress.applied),
            phase,
            reason: move_reason(moving.reason()),
            arrived_bytes: arriving.map(|(arrived, _)| arrived),
            arriving_bytes: arriving.map(|(_, all)| all),
            begun: time(moving.begun),
            ended: (moving.ended != 0).then(|| time(moving.ended)),
        }
    }

    /// True if the move has not ended.
    pub fn is_under_way(&self) -> bool {
        self.ended.is_none()
    }

    /// True if the copy comes from this node.
    pub fn is_from(&self, node: NodeId) -> bool {
        self.from == Some(node.to_string())
    }

    /// Says what becomes of the move.
    pub fn text(&self) -> String {
        let Self { id, shard, from, to, phase, .. } = self;
        match (from, to) {
            (Some(from), Some(to)) => format!("{id}: {shard} moves from {from} to {to}, {phase}"),
            (None, to) => format!("{id}: {shard} gets a replica on {}, {phase}", to.as_deref().unwrap_or("-")),
            (Some(from), None) => format!("{id}: {shard} drops its replica on {from}, {phase}"),
        }
    }
}

/// Returns the reason for a move in words.
pub fn move_reason(reason: v1::MoveReason) -> &'static str {
    match reason {
        v1::MoveReason::Unspecified => "unknown",
        v1::MoveReason::Asked => "asked for",
        v1::MoveReason::Leaves => "its node leaves",
        v1::MoveReason::Silent => "its node is silent",
        v1::MoveReason::Balance => "balance",
        v1::MoveReason::Rules => "its placement",
    }
}

/// Progress of a replica that follows its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ReplicaProgress {
    /// Entries of the leader's log that it has yet to apply.
    lag: Option<u64>,
    applied: u64,
    /// Bytes of files that have arrived, and the size of all; both 0 if none arrive.
    arrived: (u64, u64),
}

/// Returns the progress of each replica, by shard and replica.
fn progress(status: &v1::ClusterStatusReply) -> BTreeMap<(u32, u64), ReplicaProgress> {
    let replicas = status.nodes.iter().flat_map(|node| &node.groups);
    let mut leaders = BTreeMap::<u32, &v1::GroupState>::new();
    for state in replicas.clone().filter(|state| state.role == "leader") {
        if leaders.get(&state.group).is_none_or(|other| other.term <= state.term) {
            leaders.insert(state.group, state);
        }
    }
    let progress = replicas.map(|state| {
        let applied = state.applied_index.map_or(0, |applied| applied + 1);
        let last = leaders.get(&state.group).and_then(|leader| leader.last_index);
        let lag = last.map(|last| (last + 1).saturating_sub(applied));
        (
            (state.group, state.replica),
            ReplicaProgress { lag, applied, arrived: (state.arrived_bytes, state.arriving_bytes) },
        )
    });
    progress.collect()
}
