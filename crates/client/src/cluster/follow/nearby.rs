//! Keeps the watch of the catalogue on a near node, for a process that reads with a staleness bound. If its region is
//! cut off, it still needs each version that the replicas there report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use meridian_env::Instant;

use crate::cluster::{Inner, Liveness, Proximity};

/// Time for which a node is passed over after its watch has ended. It doubles while the node keeps failing, because
/// each new watch begins with the whole catalogue.
const AVOIDED_MIN: Duration = Duration::from_secs(2);
const AVOIDED_MAX: Duration = Duration::from_secs(32);

/// Chooses the node to watch.
#[derive(Debug, Default)]
pub(super) struct NearbyWatch {
    /// For each address, the time at which its watch has failed, and for how long it is passed over.
    failures: BTreeMap<Arc<str>, (Instant, Duration)>,
}

impl NearbyWatch {
    /// Returns the nearest node that is not down. If all of these are passed over, returns the one that is due first.
    pub(super) fn choose(&self, inner: &Inner) -> Option<Arc<str>> {
        let now = inner.env.clock.now();
        let up = ranked(inner).into_iter().filter(|(rank, _)| rank.liveness != Liveness::Down);
        up.min_by_key(|(rank, address)| (self.avoided_until(address, now), *rank)).map(|(_, address)| address)
    }

    /// True if the watch should move to a much nearer node. An address that is not in the map counts as far.
    pub(super) fn has_nearer(&self, inner: &Inner, watched: &Arc<str>) -> bool {
        let Some(chosen) = self.choose(inner) else { return false };
        let ranks: BTreeMap<_, _> = ranked(inner).into_iter().map(|(rank, address)| (address, rank)).collect();
        let is_nearer = match (ranks.get(&chosen), ranks.get(watched)) {
            (Some(chosen), Some(watched)) => chosen.is_much_nearer_than(*watched),
            _ => true,
        };
        is_nearer && self.avoided_until(&chosen, inner.env.clock.now()).is_none()
    }

    /// Records that a watch has broken, or that its node is behind.
    pub(super) fn note_failure(&mut self, address: &Arc<str>, now: Instant) {
        self.failures.retain(|_, (failed, _)| now < *failed + 2 * AVOIDED_MAX);
        let avoided = self.failures.get(address).map_or(AVOIDED_MIN, |(_, avoided)| AVOIDED_MAX.min(2 * *avoided));
        self.failures.insert(Arc::clone(address), (now, avoided));
    }

    fn avoided_until(&self, address: &str, now: Instant) -> Option<Instant> {
        self.failures.get(address).map(|(failed, avoided)| *failed + *avoided).filter(|until| now < *until)
    }
}

/// Returns the rank and the address of each node. Empty for a process that may watch any node.
fn ranked(inner: &Inner) -> Vec<(Proximity, Arc<str>)> {
    if !inner.reads_nearby.load(Ordering::Relaxed) {
        return Vec::new();
    }
    let map = Arc::clone(&inner.map.borrow());
    map.nodes.iter().map(|(id, node)| (inner.proximity(&map, *id), Arc::clone(&node.data_address))).collect()
}
