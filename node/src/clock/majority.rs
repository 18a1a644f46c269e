//! Finds the time on which most clocks of a cluster agree. Pure. Each clock is given as the time that it gives to this
//! machine's boot, in nanoseconds.

use meridian_raft::{ClockReading, PeerClock};
use meridian_types::limits::CLOCK_OFFSET_NANOS_MAX;

/// This node's own clock is used if it is this close to the median, because readings of the others are less exact.
const OWN_CLOCK_WITHIN_NANOS: u64 = 1_000_000_000;

/// Result of comparing the clocks of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ClockComparison {
    /// The median of the clocks, if a majority of all nodes is close to it. If this node has read too few, it is the
    /// median that its neighbours have found.
    pub(super) agreed: Option<i64>,
    /// True if this node has read that majority itself. Only then is the time passed on, so that none goes in circles.
    pub(super) is_first_hand: bool,
    /// Number of nodes that have a clock to compare, including this one and those that are silent.
    pub(super) nodes: usize,
    /// True if some clock is far from this node's.
    pub(super) has_dissent: bool,
    /// True if the steady time of most other nodes that answer is the agreed time.
    pub(super) is_steady_elsewhere: bool,
}

pub(super) fn is_close(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= CLOCK_OFFSET_NANOS_MAX.unsigned_abs()
}

fn readings(peers: &[PeerClock]) -> impl Iterator<Item = &ClockReading> + Clone {
    peers.iter().filter_map(|peer| match peer {
        PeerClock::Read(reading) => Some(reading),
        PeerClock::Unknown | PeerClock::NotReported => None,
    })
}

pub(super) fn compare(own: i64, peers: &[PeerClock]) -> ClockComparison {
    let readings = readings(peers);
    let clocks: Vec<i64> = readings.clone().map(|reading| reading.wall).chain([own]).collect();
    let read = median(clocks.clone()).unwrap_or(own);
    // Silent nodes count, or a node that is cut off would be a majority. Nodes of 0.3 do not, or retention would stop
    // during an upgrade.
    let nodes = 1 + peers.iter().filter(|peer| **peer != PeerClock::NotReported).count();
    let is_first_hand = 2 * clocks.iter().filter(|clock| is_close(**clock, read)).count() > nodes;
    let told = || median(readings.clone().filter_map(|reading| reading.majority).collect());
    let agreed = if is_first_hand { Some(read) } else { told() };
    let is_agreed = |time: i64| is_close(time, agreed.unwrap_or(read));
    let steady = readings.filter(|reading| reading.steady.is_some_and(is_agreed)).count();
    ClockComparison {
        agreed: agreed.map(|agreed| if own.abs_diff(agreed) <= OWN_CLOCK_WITHIN_NANOS { own } else { agreed }),
        is_first_hand,
        nodes,
        has_dissent: clocks.iter().any(|clock| !is_close(*clock, own)),
        is_steady_elsewhere: 2 * steady > clocks.len() - 1,
    }
}

/// Of two in the middle, returns the earlier one, which expires less.
fn median(mut clocks: Vec<i64>) -> Option<i64> {
    clocks.sort_unstable();
    clocks.get(clocks.len().checked_sub(1)? / 2).copied()
}

/// Returns a clock that is credible without a majority, because a steady time vouches for it: that of its own node, or
/// `steady`, which this node has from before its start. `None` for a single node, which has nobody to ask.
pub(super) fn corroborated(own: i64, steady: i64, peers: &[PeerClock]) -> Option<i64> {
    let readings = readings(peers);
    let unchanged = readings.clone().find(|peer| peer.steady.is_some_and(|steady| is_close(steady, peer.wall)));
    let own = peers.iter().any(|peer| *peer != PeerClock::NotReported).then_some(own);
    let mut clocks = own.into_iter().chain(readings.map(|reading| reading.wall));
    unchanged.map(|reading| reading.wall).or_else(|| clocks.find(|clock| is_close(*clock, steady)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: i64 = 1_000_000_000;
    const YEAR: i64 = 365 * 86_400 * SECOND;

    fn read(wall: i64) -> PeerClock {
        PeerClock::Read(ClockReading { wall, steady: Some(0), majority: None })
    }

    #[test]
    fn a_majority_of_all_nodes_decides() {
        let agreed = |own, peers: &[PeerClock]| compare(own, peers).agreed;
        assert_eq!(agreed(YEAR, &[]), Some(YEAR));
        assert_eq!(agreed(5, &[read(0), read(-YEAR)]), Some(5));
        assert_eq!(agreed(YEAR, &[read(0), read(9)]), Some(9));
        assert_eq!(agreed(YEAR, &[read(0), PeerClock::Unknown]), None);
        assert_eq!(agreed(YEAR, &[PeerClock::Unknown; 2]), None);
        assert_eq!(agreed(0, &[read(YEAR), read(-YEAR)]), None);
        assert_eq!(agreed(7, &[PeerClock::NotReported; 2]), Some(7));
    }

    #[test]
    fn clocks_that_jump_together_are_steady_nowhere() {
        assert!(compare(YEAR, &[read(0), read(0)]).is_steady_elsewhere);
        assert!(!compare(YEAR, &[read(YEAR), read(YEAR)]).is_steady_elsewhere);
        assert!(!compare(0, &[]).is_steady_elsewhere);
    }

    #[test]
    fn without_a_majority_a_steady_time_vouches_for_a_clock() {
        let started = |wall| PeerClock::Read(ClockReading { wall, steady: None, majority: None });
        assert_eq!(corroborated(YEAR, -YEAR, &[read(7), PeerClock::Unknown]), Some(7));
        assert_eq!(corroborated(YEAR, 0, &[started(7), PeerClock::Unknown]), Some(7));
        assert_eq!(corroborated(5, 0, &[read(YEAR), PeerClock::Unknown]), Some(5));
        assert_eq!(corroborated(YEAR, 0, &[read(-YEAR), PeerClock::Unknown]), None);
        assert_eq!(corroborated(5, 0, &[]), None);
    }

    proptest! {
        /// The wrong clocks are those of this node and of its neighbours, including the one that tells the time.
        #[test]
        fn a_minority_of_wrong_clocks_misleads_no_node_that_reads_only_them(
            nodes in 9..200_usize, neighbours in 1..4_usize, wrong in YEAR..9 * YEAR,
        ) {
            let clock = |node| if 2 * (node + 1) < nodes { wrong } else { 0 };
            let voter = compare(clock(0), &Vec::from_iter((1..nodes).map(|node| read(clock(node)))));
            let mut peers = vec![PeerClock::Unknown; nodes - 1];
            peers[..neighbours].fill(read(wrong));
            prop_assert_eq!(compare(wrong, &peers).agreed, None);
            peers[0] = PeerClock::Read(ClockReading { wall: wrong, steady: None, majority: voter.agreed });
            let comparison = compare(wrong, &peers);
            prop_assert_eq!((comparison.agreed, comparison.is_first_hand), (Some(0), false));
        }

        #[test]
        fn one_wrong_clock_never_moves_the_time(
            mut clocks in proptest::collection::vec(-SECOND..SECOND, 2..7), wrong: i64, place: proptest::sample::Index,
        ) {
            clocks.insert(place.index(clocks.len() + 1), wrong);
            let agreed = compare(clocks[0], &Vec::from_iter(clocks[1..].iter().copied().map(read))).agreed;
            prop_assert!(agreed.is_some_and(|time| time.abs() <= 2 * SECOND), "{agreed:?}");
        }
    }
}
