//! Adjusts the timeouts of each replica to the distance of its peers. Followers change first. The leader hands over to
//! one of them before it changes. The measurements for this also show which nodes answer.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use meridian_types::{GroupId, NodeId};
use parking_lot::RwLock;

use crate::liveness::neighbours;
use crate::liveness::reachability::{Reachability, ReachabilityChange};
use crate::liveness::timing::Timing;
use crate::peers::Peers;
use crate::service::ReplicaMap;

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A neighbour that answers is probed at every check in a small cluster, and one check later for so many more nodes.
const NODES_PER_CHECK: usize = 8;
/// Most checks from one probe to the next. Readings of clocks must not run out, and a connection needs no pings then.
const PROBE_CHECKS_MAX: usize = 4;
/// Number of checks for which a leader lets the others change first.
const LEADER_AFTER: u32 = 3;
/// Number of checks after which shorter timeouts are trusted to be long enough.
const SHORTER_AFTER: u32 = 60;

/// Measures distances and adjusts timeouts for as long as the node lives. `near` are the timeouts within a region.
pub(crate) async fn adjust(peers: Weak<Peers>, replicas: Weak<RwLock<ReplicaMap>>, near: Timing) {
    // For each group, the number of checks in which its timeouts were too short, or longer than needed.
    let mut since: BTreeMap<GroupId, u32> = BTreeMap::new();
    let mut reachability = Reachability::default();
    loop {
        let (Some(peers), Some(replicas)) = (peers.upgrade(), replicas.upgrade()) else { return };
        peers.set_neighbours(neighbours::of(&peers, &replicas.read()).as_ref());
        let probe_checks = (peers.count() / NODES_PER_CHECK).clamp(1, PROBE_CHECKS_MAX) as u32;
        peers.measure(CHECK_INTERVAL * probe_checks).await;
        log_changes(&mut reachability, &peers);
        let all = replicas.read().clone();
        since.retain(|group, _| all.contains_key(group));
        let mut changes = Vec::new();
        for (group, replica) in all {
            // All nodes follow the catalogue, and only its voters go by timeouts.
            let voters = Some(replica.voters()).filter(|nodes| group != GroupId::META || nodes.contains(&peers.node()));
            let Some(change) = voters.and_then(|voters| wanted_change(&peers, &voters, replica.timing(), near)) else {
                since.remove(&group);
                continue;
            };
            let looks = since.entry(group).or_default();
            *looks += 1;
            let after = match change {
                Change::Longer(_) if replica.leads() => LEADER_AFTER,
                Change::Longer(_) => 1,
                // The groups of a large cluster take turns, or their restarts would be the next overload.
                Change::Shorter(_) => SHORTER_AFTER + group.0 % SHORTER_AFTER * (probe_checks - 1),
            };
            if *looks >= after {
                since.remove(&group);
                let (Change::Longer(timing) | Change::Shorter(timing)) = change;
                changes.push(async move { replica.restart_with(timing).await });
            }
        }
        join_all(changes).await;
        let clock = std::sync::Arc::clone(peers.clock());
        drop((peers, replicas));
        clock.sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the change that the timeouts of a replica with these voters need. Busy machines answer some probes quickly
/// and others late, so timeouts are not shortened while that would be too short for any.
fn wanted_change(peers: &Peers, voters: &[NodeId], now: Timing, near: Timing) -> Option<Change> {
    let change = change(now, near, farthest(peers, voters.iter().copied())?)?;
    let Change::Shorter(shorter) = change else { return Some(change) };
    let mut round_trips = voters.iter().filter_map(|node| peers.last_round_trip(*node));
    round_trips.all(|took| took < Duration::from_millis(shorter.heartbeat_ms)).then_some(change)
}

/// Returns the longest of the known round trips to these nodes.
pub(crate) fn farthest(peers: &Peers, nodes: impl IntoIterator<Item = NodeId>) -> Option<Duration> {
    nodes.into_iter().filter(|node| *node != peers.node()).filter_map(|node| peers.distances().to(node)).max()
}

fn log_changes(reachability: &mut Reachability, peers: &Peers) {
    let now = peers.clock().now();
    for (node, is_heard) in peers.reachable() {
        match reachability.observe(node, is_heard, now) {
            Some(ReachabilityChange::Silent) => {
                tracing::warn!(%node, "a node does not answer; this is logged once for each outage")
            }
            Some(ReachabilityChange::Back(away)) => {
                tracing::info!(%node, away_s = away.as_secs(), "a node answers again")
            }
            None => {}
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    Longer(Timing),
    Shorter(Timing),
}

/// Returns the change that a replica's timeouts need if its farthest peer is at this distance. Timeouts that are
/// slightly too long stay.
fn change(now: Timing, near: Timing, farthest: Duration) -> Option<Change> {
    let right = near.stretched(farthest);
    match now.reaches(farthest) {
        // A distance that keeps growing is load, and each restart adds to that. So the next one leaves room.
        false if now != near => Some(Change::Longer(near.stretched(farthest * 3 / 2))),
        false => Some(Change::Longer(right)),
        true => (right.heartbeat_ms * 3 / 2 < now.heartbeat_ms).then_some(Change::Shorter(right)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_change_only_when_they_are_far_from_right() {
        let (near, ms) = (Timing::default(), Duration::from_millis);
        let at = |distance| near.stretched(ms(distance));
        assert_eq!(change(near, near, ms(2)), None);
        assert_eq!(change(near, near, ms(100)), Some(Change::Longer(at(100))));
        for nearly in [85, 100, 115] {
            assert_eq!(change(at(100), near, ms(nearly)), None, "{nearly} ms");
        }
        assert_eq!(change(at(100), near, ms(150)), Some(Change::Longer(at(225))));
        assert_eq!(change(at(225), near, ms(150)), None);
        assert_eq!(change(at(240), near, ms(1)), Some(Change::Shorter(near)));
    }
}
