//! Ranks nodes for reads that any replica may answer: those that respond, then the own region, then the round trip.

use std::time::Duration;

use meridian_types::NodeId;

use super::{Cluster, Inner};
use crate::cluster::distance::ProbeResult;
use crate::cluster::map::Map;

/// Round trips are compared in steps of this length, so that jitter does not move reads between neighbours.
const DISTANCE_STEP: Duration = Duration::from_millis(5);
/// Time for which an answer outweighs a failed probe.
const ANSWER_LASTS: Duration = Duration::from_secs(1);

/// Prospect that a node answers, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Liveness {
    Up,
    /// It did not answer the last call.
    Silent,
    /// It did not answer the last probe.
    Down,
}

/// Rank of a node. The lowest is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Proximity {
    pub(crate) liveness: Liveness,
    /// True unless the node is in the region of this process.
    pub(crate) is_foreign: bool,
    /// Round trip in steps; the highest number if it is unknown.
    pub(crate) distance: u128,
}

impl Proximity {
    /// True if this node is in the own region and the other is not, or if it is less than half as far.
    pub(crate) fn is_much_nearer_than(self, other: Self) -> bool {
        (self.is_foreign, self.distance) < (other.is_foreign, other.distance / 2)
    }
}

impl Cluster {
    /// Names the region of this process. Reads with a staleness bound and the watch of the catalogue prefer its nodes.
    pub fn set_region(&self, region: &str) {
        *self.inner.region.lock() = Some(region.to_owned());
        self.inner.reads_nearby.store(true, std::sync::atomic::Ordering::Relaxed);
    }
}

impl Inner {
    pub(crate) fn proximity(&self, map: &Map, node: NodeId) -> Proximity {
        let is_foreign = map.nodes.get(&node).is_none_or(|known| self.region.lock().as_ref() != Some(&known.region));
        let distance = self.distances.to(node).map_or(u128::MAX, |trip| trip.as_nanos() / DISTANCE_STEP.as_nanos());
        Proximity { liveness: self.liveness(node), is_foreign, distance }
    }

    pub(super) fn liveness(&self, node: NodeId) -> Liveness {
        let is_down = self.probes.lock().get(&node) == Some(&ProbeResult::Down);
        if is_down && self.heard.lock().get(&node).is_none_or(|heard| *heard + ANSWER_LASTS < self.env.clock.now()) {
            return Liveness::Down;
        }
        if self.silent.lock().contains_key(&node) { Liveness::Silent } else { Liveness::Up }
    }
}
