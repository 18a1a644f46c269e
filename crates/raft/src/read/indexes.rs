//! Fetches read indexes for the replicas that are read with a staleness bound: every second, in one call to each node
//! that leads some of their groups. No Raft core takes part, so idle groups stay asleep.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_env::deadline;
use meridian_proto::v1;
use meridian_types::{LogIndex, Mutant, NodeId};
use parking_lot::RwLock;

use crate::peers::{Peers, Purpose};
use crate::read::confirm::{Claim, confirm};
use crate::service::{Replica, ReplicaMap};

/// Time from one round to the next.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between two calls to a node, however many reads are refused.
const CALL_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// Longest wait for a leader's node, which asks other nodes in turn. The next round does not wait for it.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Fetches read indexes for as long as the node lives. Sleeps while no replica wants any.
pub(crate) async fn refresh(peers: Weak<Peers>, replicas: Weak<RwLock<ReplicaMap>>) {
    let Some(held) = peers.upgrade() else { return };
    let clock = Arc::clone(held.clock());
    let mut urgent = held.urgent_read_indexes.subscribe();
    drop(held);
    let mut next_round = None;
    loop {
        let (Some(peers), Some(replicas)) = (peers.upgrade(), replicas.upgrade()) else { return };
        let is_round = next_round.is_none_or(|at| clock.now() >= at);
        let now = clock.since_boot();
        let mut due: Vec<_> = replicas.read().values().cloned().collect();
        due.retain(|replica| replica.freshness().lock().take_due(now, is_round));
        if is_round {
            next_round = (!due.is_empty()).then(|| clock.now() + ROUND_INTERVAL);
        }
        ask_leaders(&peers, due);
        drop((peers, replicas));
        clock.sleep(CALL_INTERVAL_MIN).await;
        match next_round {
            Some(at) => drop(deadline(&*clock, at, urgent.changed()).await),
            None => drop(urgent.changed().await),
        }
    }
}

fn ask_leaders(peers: &Arc<Peers>, due: Vec<Arc<dyn Replica>>) {
    let mut by_leader: BTreeMap<NodeId, (Vec<_>, Vec<_>)> = BTreeMap::new();
    for replica in due {
        match replica.link_to_leader() {
            Some((node, group)) => by_leader.entry(node).or_default().extend([(replica, group)]),
            None => replica.note_read_index(peers.clock().since_boot(), None),
        }
    }
    for (node, (replicas, groups)) in by_leader {
        peers.env.spawn(ask_node(Arc::clone(peers), node, replicas, groups));
    }
}

async fn ask_node(peers: Arc<Peers>, node: NodeId, replicas: Vec<Arc<dyn Replica>>, groups: Vec<v1::GroupRef>) {
    let mut asked_at = peers.clock().since_boot();
    let indexes = if node == peers.node() {
        confirmed(&peers, replicas.iter().map(|replica| replica.claimed_read_index()).collect()).await
    } else {
        call(&peers, node, groups).await.unwrap_or_default()
    };
    if Mutant::FreshOnReply.is_planted() {
        asked_at = peers.clock().since_boot();
    }
    for (place, replica) in replicas.iter().enumerate() {
        replica.note_read_index(asked_at, indexes.get(place).and_then(|read| read.index).map(LogIndex));
    }
}

/// Returns one answer for each group, or `None` if the call fails. Nodes of 0.2 do not know it.
async fn call(peers: &Peers, node: NodeId, groups: Vec<v1::GroupRef>) -> Option<Vec<v1::ReadIndex>> {
    let count = groups.len();
    let mut client = peers.client(node, Purpose::Control).ok()?;
    let mut request = tonic::Request::new(v1::ReadIndexesRequest { groups });
    peers.identify(node, request.metadata_mut());
    let clock = &**peers.clock();
    let reply = deadline(clock, clock.now() + CALL_TIMEOUT, client.read_indexes(request)).await.ok()?.ok()?;
    Some(reply.into_inner().indexes).filter(|indexes| indexes.len() == count)
}

/// Returns the read index of each group whose claim a majority confirms.
pub(crate) async fn confirmed(peers: &Arc<Peers>, claimed: Vec<Option<(LogIndex, Claim)>>) -> Vec<v1::ReadIndex> {
    let mut answers = vec![v1::ReadIndex::default(); claimed.len()];
    let led = answers.iter_mut().zip(claimed);
    let (led, mut claims): (Vec<_>, Vec<_>) =
        led.filter_map(|(answer, claimed)| claimed.map(|(index, claim)| ((answer, index), claim))).unzip();
    // A group without a majority does not fail the others.
    drop(confirm(peers, &mut claims).await);
    for ((answer, index), claim) in led.into_iter().zip(claims) {
        answer.index = claim.is_confirmed().then_some(index.0);
    }
    answers
}
