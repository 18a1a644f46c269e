//! The pause between the heartbeats of a quiet leader. It is longer in a large cluster, where the groups of a node have
//! their followers on different nodes, so that few heartbeats share a call.

use std::time::Duration;

use crate::liveness::timing::Timing;
use crate::peers::Peers;

/// Longest time from one heartbeat of a quiet leader to the answer to the next one, if its node vouches for it. Whoever
/// asks which replicas answer wants to have heard of them within a second.
const SPARSE_MS: u64 = 850;
/// Number of nodes from which leaders take longer, and that time. A healthy leader hears its quorum within 5 s.
const LARGE_NODES: usize = 32;
const LARGE_SPARSE_MS: u64 = 3_000;
/// Followers allow for more, and from fewer nodes on, because they may not know yet of all that have joined.
const LENIENT_NODES: usize = 24;
const LENIENT_SPARSE_MS: u64 = 4_000;

/// The timeouts of a replica, with the longest pause between the heartbeats of a quiet leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cadence {
    pub(crate) timing: Timing,
    sparse_ms: u64,
}

impl Default for Cadence {
    fn default() -> Self {
        Self { timing: Timing::default(), sparse_ms: SPARSE_MS }
    }
}

impl Cadence {
    /// Returns the cadence that a leader keeps.
    pub(crate) fn of_leader(peers: &Peers, timing: Timing) -> Self {
        // While all nodes are neighbours, some may run 0.4, whose followers allow for no longer pause.
        let is_large = peers.count() >= LARGE_NODES && peers.expected_peers.lock().is_some();
        Self { timing, sparse_ms: if is_large { LARGE_SPARSE_MS } else { SPARSE_MS } }
    }

    /// Returns the cadence that a follower expects.
    pub(crate) fn of_follower(peers: &Peers, timing: Timing) -> Self {
        Self { timing, sparse_ms: if peers.count() >= LENIENT_NODES { LENIENT_SPARSE_MS } else { SPARSE_MS } }
    }

    /// Returns the time by which a pause may be longer than in a small cluster.
    pub(crate) fn extra_pause(self) -> Duration {
        Duration::from_millis(self.sparse_ms - SPARSE_MS)
    }

    /// Returns the time within which a quiet leader gets an answer from each follower that is there.
    pub(crate) fn answered_within(self) -> Duration {
        Duration::from_millis(self.sparse_ms + self.timing.heartbeat_ms)
    }

    /// Returns the number of heartbeats that a quiet leader leaves out before each that it sends.
    pub(crate) fn left_out_max(self) -> u64 {
        // An answer takes at most two thirds of an interval: see `Timing::stretched`.
        let sparse = self.sparse_ms.saturating_sub(self.timing.heartbeat_ms * 2 / 3);
        (sparse / (self.timing.heartbeat_ms * 17 / 16)).saturating_sub(1)
    }
}
