//! Follows the catalogue by watching one node, and the next one if that fails or is behind.

mod nearby; // choice of a near node
mod seeds; // the cluster of the first addresses

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_env::{Clock, deadline};
use meridian_proto::v1;

use self::nearby::NearbyWatch;
use crate::cluster::map::Map;
use crate::cluster::{BACKOFF, Inner};

/// Silence after which another node is watched. Nodes repeat the version at least once a second.
const WATCH_SILENCE_MAX: Duration = Duration::from_secs(3);

/// Keeps the map of `inner` current until the last handle is dropped. Watches one node after the other.
pub(crate) async fn follow(inner: Weak<Inner>, seeds: Vec<Arc<str>>) {
    bind(&inner, &seeds).await;
    let mut last = None;
    let mut nearby = NearbyWatch::default();
    loop {
        let Some(held) = inner.upgrade() else { return };
        let map = Arc::clone(&held.map.borrow());
        let known = map.nodes.values().map(|n| Arc::clone(&n.data_address));
        let in_turn = next_address(known.chain(seeds.iter().cloned()), last.as_ref());
        let Some(address) = nearby.choose(&held).or(in_turn) else { return };
        let clock = Arc::clone(&held.env.clock);
        drop(held);
        if let Err(why) = watch_one(&inner, &address, &*clock, &nearby).await {
            tracing::debug!(%address, why, "the watch of the catalogue ended");
            nearby.note_failure(&address, clock.now());
            clock.sleep(BACKOFF.longest).await;
        }
        last = Some(address);
    }
}

/// Waits until the cluster is known, or the last handle is dropped.
async fn bind(inner: &Weak<Inner>, seeds: &[Arc<str>]) {
    while let Some(held) = inner.upgrade().filter(|held| !held.channels.is_bound()) {
        let found = seeds::cluster_of(&held, seeds).await;
        held.conflict.send_replace(found.clone().err());
        if let Ok(Some(cluster)) = found {
            held.channels.bind(&cluster);
        }
        if !held.channels.is_bound() {
            held.env.clock.sleep(BACKOFF.longest).await;
        }
    }
}

/// Returns the address that follows `last`, so that all others are tried before it is again.
fn next_address(all: impl Iterator<Item = Arc<str>>, last: Option<&Arc<str>>) -> Option<Arc<str>> {
    let mut seen = BTreeSet::new();
    let all: Vec<_> = all.filter(|address| seen.insert(Arc::clone(address))).collect();
    all.iter().skip_while(|address| Some(*address) != last).nth(1).or(all.first()).cloned()
}

/// Watches a node until that fails, or until a much nearer one can be watched.
async fn watch_one(
    inner: &Weak<Inner>,
    address: &Arc<str>,
    clock: &dyn Clock,
    nearby: &NearbyWatch,
) -> Result<(), String> {
    let held = inner.upgrade().ok_or("closed")?;
    let mut client = held.channels.shards(address);
    drop(held);
    let ask = client.watch(v1::WatchRequest { watcher: "client".into(), knows_placements: true });
    let reply = deadline(clock, clock.now() + WATCH_SILENCE_MAX, ask).await.map_err(|e| e.to_string())?;
    let mut updates = reply.map_err(|e| e.to_string())?.into_inner();
    // A node that is behind may know fewer fields. Its first update therefore begins a new map, which replaces the
    // current one only if it is newer.
    let mut base: Option<Arc<Map>> = None;
    let mut heard_at = clock.since_boot();
    loop {
        let behind = async {
            match inner.upgrade() {
                Some(held) => held.behind.notified().await,
                None => std::future::pending().await,
            }
        };
        let next = tokio::select! {
            biased;
            next = deadline(clock, clock.now() + WATCH_SILENCE_MAX, updates.message()) => next,
            () = behind => return Err("the node is behind".into()),
        };
        let update = next.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?.ok_or("the node ended it")?;
        // Updates that have waited while this process was paused have an old time.
        if clock.since_boot() > std::mem::replace(&mut heard_at, clock.since_boot()) + 2 * WATCH_SILENCE_MAX {
            return Err("this process was paused".into());
        }
        let (time, time_without_jump) = (update.time, update.time_without_jump);
        let map = base.as_deref().cloned().unwrap_or_default().updated(update).map_err(|e| e.to_string())?;
        let map = Arc::new(map);
        base = Some(Arc::clone(&map));
        let held = inner.upgrade().ok_or("closed")?;
        let known = held.map.borrow().cluster.clone();
        if !known.is_empty() && known != map.cluster {
            return Err(format!("{address} belongs to cluster {}, not to {known}", map.cluster));
        }
        held.clock.learn(time);
        held.clock.learn_jump(time_without_jump);
        held.map.send_if_modified(|known| {
            let newer = map.version > known.version;
            if newer {
                *known = map;
            }
            newer
        });
        if nearby.has_nearer(&held, address) {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_whose_watch_has_ended_is_watched_last() {
        let next = |last: Option<&str>| {
            next_address(["a", "b", "c", "b", "seed"].into_iter().map(Arc::from), last.map(Arc::from).as_ref())
        };
        let lasts = [None, Some("a"), Some("b"), Some("c"), Some("seed"), Some("gone")];
        assert_eq!(lasts.map(next), ["a", "b", "c", "seed", "a", "a"].map(|address| Some(address.into())));
    }
}
