//! Disk space of this node and of its peers, as far as replication depends on it. The node measures its own, and each
//! answer to a heartbeat or a probe carries the level. A node that reports none counts as having enough.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Instant;
use meridian_types::NodeId;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::group::Group;
use crate::machine::Machine;
use crate::types::{Payload, TypeConfig};

/// Metadata key for the level of the node that answers.
const KEY: &str = "meridian-disk";
const NAMES: [(DiskLevel, &str); 3] =
    [(DiskLevel::Low, "low"), (DiskLevel::Full, "full"), (DiskLevel::Exhausted, "exhausted")];

/// Time for which a request that did not fit counts. Its leader sends it again well within that.
const OVERSIZED_LASTS: Duration = Duration::from_secs(2);

/// Shortage of disk space on a node, from none to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum DiskLevel {
    /// The node has enough space.
    #[default]
    Enough,
    /// Other nodes should lead.
    Low,
    /// The node lives on its reserve. Leaders do not count it when they admit new data.
    Full,
    /// The rest of the reserve is kept for entries that add no data.
    Exhausted,
}

/// Bytes that replication may add to this node's disk until the next measurement.
#[derive(Clone, Copy, Debug)]
pub struct DiskRoom {
    /// For entries with data, in all.
    pub entry_bytes: u64,
    /// For one snapshot.
    pub snapshot_bytes: u64,
}

/// Last known level of each node, and the room on this one.
#[derive(Debug)]
pub(crate) struct Disks {
    levels: Mutex<BTreeMap<NodeId, DiskLevel>>,
    own: Mutex<OwnDisk>,
}

#[derive(Debug)]
struct OwnDisk {
    room: DiskRoom,
    /// Bytes of entries that were taken since the measurement.
    taken_bytes: u64,
    /// Time at which one request was last larger than all the room.
    oversized: Option<Instant>,
}

impl Disks {
    pub(crate) fn new() -> Self {
        let room = DiskRoom { entry_bytes: u64::MAX, snapshot_bytes: u64::MAX };
        Self { levels: Mutex::default(), own: Mutex::new(OwnDisk { room, taken_bytes: 0, oversized: None }) }
    }

    pub(crate) fn level(&self, node: NodeId) -> DiskLevel {
        self.levels.lock().get(&node).copied().unwrap_or_default()
    }

    pub(crate) fn snapshot_room(&self) -> u64 {
        self.own.lock().room.snapshot_bytes
    }

    pub(crate) fn set_own(&self, own: NodeId, level: DiskLevel, room: DiskRoom) {
        self.levels.lock().insert(own, level);
        let mut disk = self.own.lock();
        disk.room = room;
        disk.taken_bytes = 0;
    }

    /// True if a leader keeps sending more at once than there is room for.
    pub(crate) fn is_outgrown(&self, now: Instant) -> bool {
        self.own.lock().oversized.is_some_and(|at| now < at + OVERSIZED_LASTS)
    }

    /// Counts entries against the room. Returns false if they do not fit.
    fn take(&self, bytes: u64, now: Instant) -> bool {
        let mut disk = self.own.lock();
        if bytes > disk.room.entry_bytes {
            disk.oversized = Some(now);
        }
        let fits = bytes <= disk.room.entry_bytes - disk.taken_bytes;
        disk.taken_bytes += if fits { bytes } else { 0 };
        fits
    }

    /// Writes the level of this node into an answer.
    pub(crate) fn tell(&self, own: NodeId, answer: &mut MetadataMap) {
        let own = self.level(own);
        if let Some((_, name)) = NAMES.iter().find(|(level, _)| *level == own) {
            answer.insert(KEY, MetadataValue::from_static(name));
        }
    }

    /// Reads the level of a node from its answer.
    pub(crate) fn learn(&self, of: NodeId, answer: &MetadataMap) {
        let named = answer.get(KEY).and_then(|told| NAMES.iter().find(|(_, name)| told == *name));
        self.levels.lock().insert(of, named.map_or(DiskLevel::Enough, |(level, _)| *level));
    }
}

impl<M: Machine> Group<M> {
    /// Returns the last known level of a node's disk.
    pub fn disk_level(&self, node: NodeId) -> DiskLevel {
        self.peers().disks().level(node)
    }

    /// Returns the voters with full disks, if the other voters that answer are no quorum.
    pub fn blocking_disks(&self) -> Option<Vec<NodeId>> {
        let effective = self.effective();
        let membership = effective.membership();
        let voters = membership.voter_ids().filter_map(|id| Some(membership.get_node(&id)?.node));
        let mut full: Vec<_> = voters.filter(|node| self.disk_level(*node) >= DiskLevel::Full).collect();
        if full.is_empty() {
            return None;
        }
        full.sort_unstable();
        let reachable = self.peers().reachable();
        (!self.is_quorum(|node| !full.contains(&node) && !reachable.contains(&(node, false)))).then_some(full)
    }

    /// True if this replica leads one that takes no more data.
    pub fn has_exhausted_follower(&self) -> bool {
        self.is_leader() && self.members().voters.values().any(|node| self.disk_level(*node) == DiskLevel::Exhausted)
    }

    /// True if the log has used up its last segment, and there is no space for another one.
    pub fn is_log_blocked(&self) -> bool {
        self.log().is_blocked()
    }

    /// True if this follower has the space for a request.
    pub(crate) fn has_space_for(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let data = request.entries.iter().map(|entry| match &entry.payload {
            Payload::Normal(command) if M::adds_data(command.header.kind) => command.payload.len() as u64,
            _ => 0,
        });
        let bytes: u64 = data.sum();
        if bytes == 0 || self.is_log_blocked() {
            return !self.is_log_blocked();
        }
        let disks = self.peers().disks();
        let is_exhausted = self.log().is_full() || disks.level(self.peers().node()) == DiskLevel::Exhausted;
        if disks.take(bytes, self.env().clock.now()) && !is_exhausted {
            return true;
        }
        // A leader without a quorum of disks admits no more data. The last that it did admit must still be stored,
        // because no delete can overtake it. If a quorum has it already, that is only worth a part of the space.
        let is_needed = request.prev_log_id >= request.leader_commit;
        let is_last = request.entries.last().map(|entry| entry.log_id) >= request.leader_commit;
        (is_needed || is_last && bytes < disks.snapshot_room() / 4) && self.blocking_disks().is_some()
    }
}
