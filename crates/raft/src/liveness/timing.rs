//! Timeouts of Raft, which depend on the distance between the voters of a group. openraft counts an answer to a
//! heartbeat only until the next heartbeat, and an answer to a vote request only within the shortest election timeout.
//! So timeouts that are right within a region never elect a leader across an ocean.

use std::time::Duration;

/// Heartbeat interval and election timeouts, in milliseconds. The heartbeat interval and its slack must stay below the
/// election timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// Time between two heartbeats of a leader.
    pub heartbeat_ms: u64,
    /// Shortest election timeout: silence after which a follower stands for election.
    pub election_ms_min: u64,
    /// Longest election timeout. It is also the length of a leader's lease, which holds other candidates back.
    pub election_ms_max: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self { heartbeat_ms: 120, election_ms_min: 300, election_ms_max: 400 }
    }
}

impl Timing {
    /// Longest time for which a heartbeat waits for those of other groups to the same node.
    pub(crate) fn heartbeat_delay(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms / 8)
    }

    /// True if heartbeats over this round trip are answered before the next one is sent, with room for a busy machine.
    pub(crate) fn reaches(&self, round_trip: Duration) -> bool {
        let left = Duration::from_millis(self.heartbeat_ms) - self.heartbeat_delay();
        left >= round_trip * 6 / 5 + Duration::from_millis(10)
    }

    /// Returns these timeouts if they suit the round trip. Otherwise returns longer ones, so that three heartbeats are
    /// answered within the shortest election timeout.
    pub(crate) fn stretched(self, round_trip: Duration) -> Self {
        if self.reaches(round_trip) {
            return self;
        }
        let heartbeat_ms = u64::try_from(round_trip.as_millis()).unwrap_or(u64::MAX / 2) * 3 / 2 + 20;
        Self { heartbeat_ms, election_ms_min: heartbeat_ms * 10 / 3, election_ms_max: heartbeat_ms * 20 / 3 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_with_the_distance_and_stay_as_they_are_within_a_region() {
        let at = |ms| Timing::default().stretched(Duration::from_millis(ms));
        assert_eq!((at(0), at(2), at(40)), (Timing::default(), Timing::default(), Timing::default()));
        assert_eq!(at(100), Timing { heartbeat_ms: 170, election_ms_min: 566, election_ms_max: 1_133 });
        for ms in [80, 90, 100, 150, 240, 400] {
            let round_trip = Duration::from_millis(ms);
            assert!(!Timing::default().reaches(round_trip) && at(ms).reaches(round_trip), "{ms} ms");
            assert!(at(ms).election_ms_min > 5 * ms, "a vote and a heartbeat fit in");
        }
    }
}
