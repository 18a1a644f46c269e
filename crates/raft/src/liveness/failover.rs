//! Elections that begin at once when the process of a leader has ended. Its kernel then closes its connections and
//! refuses new ones, which no living process does, so its followers need not wait until its lease has ended. A machine
//! that fails, or that is cut off, refuses nothing: its followers begin the same election once the lease has ended.
//!
//! This only chooses when to ask for votes. Who leads is still decided by the votes, so a wrong guess costs a change of
//! leader and nothing else.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use meridian_env::deadline;
use meridian_types::{NodeId, ReplicaId};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use parking_lot::RwLock;
use tokio::sync::mpsc;

use crate::group::Group;
use crate::machine::Machine;
use crate::peers::Peers;
use crate::service::{Replica, ReplicaMap};

/// A process that ends closes its connections first and its listener up to this much later.
const ENDS_WITHIN: Duration = Duration::from_millis(300);
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// Each follower asks for votes so many times, in turn with the others. A follower that lacks entries gets none, so
/// another one has to ask.
const ROUNDS: u32 = 2;

/// The way in which a leader was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaderLoss {
    /// The leader's process has ended.
    Ended,
    /// The leader is silent, and may come back.
    Silent,
}

/// Reports the node at the other end of a stream once the stream has ended, for whatever reason.
pub(crate) struct StreamEnd {
    pub(crate) from: NodeId,
    pub(crate) peers: Arc<Peers>,
}

impl Drop for StreamEnd {
    fn drop(&mut self) {
        self.peers.suspect(self.from);
    }
}

/// Checks each suspected node, and starts elections in the groups that it led if its process has ended.
pub(crate) async fn watch(
    mut ended: mpsc::UnboundedReceiver<NodeId>,
    peers: Weak<Peers>,
    replicas: Weak<RwLock<ReplicaMap>>,
) {
    while let Some(node) = ended.recv().await {
        let mut nodes = BTreeSet::from([node]);
        while let Ok(node) = ended.try_recv() {
            nodes.insert(node);
        }
        let (Some(peers), Some(replicas)) = (peers.upgrade(), replicas.upgrade()) else { return };
        join_all(nodes.into_iter().map(|node| check(node, &peers, &replicas))).await;
    }
}

async fn check(node: NodeId, peers: &Peers, replicas: &RwLock<ReplicaMap>) {
    if !has_ended(node, peers).await {
        return;
    }
    tracing::info!(%node, "the process of a node has ended: the groups that it led elect another leader");
    for replica in replicas.read().values().map(Arc::clone) {
        peers.env.spawn(async move { replica.replace_leader(node).await });
    }
}

/// True if nothing listens at the node's address any more.
async fn has_ended(node: NodeId, peers: &Peers) -> bool {
    let clock = &**peers.clock();
    let until = clock.now() + ENDS_WITHIN;
    while clock.now() < until && !peers.answers(node).await {
        let Some(address) = peers.address(node) else { return false };
        match deadline(clock, until, peers.env.net.connect_plain(&address)).await {
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return true,
            _ => clock.sleep(PROBE_INTERVAL).await,
        }
    }
    false
}

impl<M: Machine> Group<M> {
    /// Finds another leader if the process of the replica that was asked to take over has ended. openraft would propose
    /// nothing until an election timeout has passed.
    pub(crate) async fn watch_successor(self, successor: ReplicaId) {
        let Some(node) = self.members().voters.get(&successor).copied() else { return };
        self.env().clock.sleep(self.election_step()).await;
        if node == self.peers().node() || self.leader() == Some(node) || !has_ended(node, self.peers()).await {
            return;
        }
        match self.successors().into_iter().find(|other| other.replica != successor) {
            Some(other) => drop(self.raft().trigger().transfer_leader(other.replica.0).await),
            None => self.stand_for_election(node, LeaderLoss::Ended).await,
        }
    }

    /// Returns a time in which a request for a vote reaches all replicas.
    fn election_step(&self) -> Duration {
        Duration::from_millis(self.run().timing.election_ms_min / 8)
    }

    /// Asks for votes at once, if the leader or candidate that has this replica's vote is on `gone`.
    pub(crate) async fn stand_for_election(&self, gone: NodeId, loss: LeaderLoss) {
        let (raft, metrics) = (self.raft(), self.raft().metrics());
        let vote = metrics.borrow_watched().vote;
        let (leader, members) = (vote.leader_id.node_id, self.members());
        if members.voters.get(&ReplicaId(leader)) != Some(&gone) {
            return;
        }
        let end_lease = async || {
            self.pace().give_up_leader(self.env().clock.now());
            // openraft ends the lease when a leader hands over, and does no more than that if the successor is another
            // replica. It fails only if this replica has ended.
            drop(raft.handle_transfer_leader(TransferLeaderRequest::new(vote, leader, None)).await);
        };
        end_lease().await;
        // An end is noticed once for each stream and caller. Each further request would only disturb the election.
        let Ok(_turns) = self.pace().election_turns.try_lock() else { return };
        let others: Vec<u64> = members.voters.keys().map(|replica| replica.0).filter(|r| *r != leader).collect();
        let Some(turn) = others.iter().position(|replica| *replica == self.spec().replica.0) else { return };
        let (turn, turns) = (u32::try_from(turn).unwrap_or(u32::MAX), u32::try_from(others.len()).unwrap_or(u32::MAX));
        // By then the others have noticed as well, and a vote has arrived everywhere before the next one is asked for.
        let step = self.election_step();
        let clock = &*self.env().clock;
        clock.sleep(step * (turn + 1) / 2).await;
        for _ in 0..ROUNDS {
            // The metrics show a new vote only once it is synced. A request meanwhile would begin yet another term.
            if !self.holds(&vote) || metrics.borrow_watched().vote != vote {
                return;
            }
            // Entries that an ended process had sent may have been appended meanwhile, and have renewed the lease.
            if loss == LeaderLoss::Ended {
                end_lease().await;
            }
            if raft.trigger().elect(true).await.is_err() {
                return;
            }
            clock.sleep(step * turns).await;
        }
    }
}
