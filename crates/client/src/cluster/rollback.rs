//! Notices a node that has gone back to an older copy of its directory. If all nodes do, none of them can tell, and a
//! router would keep writing to databases and fields that they have forgotten. Why: docs/internals/design/cluster.md.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use meridian_env::{NodeChannel, deadline};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

use crate::Cluster;
use crate::cluster::admin::short_status_request;
use crate::cluster::distance::in_turn;

/// Shortest and longest time between two polls of the generations. A change of the catalogue is followed by one soon.
const POLL_PAUSE_MIN: Duration = Duration::from_secs(1);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The shortest time counts once for so many nodes of a poll.
const NODES_PER_PAUSE: usize = 16;
/// Polls of all nodes that follow a change. Each has begun a new generation by the last of them, so a copy that lacks
/// the change is noticed on any node. Later polls ask a few nodes in turn.
const POLLS_OF_ALL: usize = 3;
/// Longest wait for the answers to a poll.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

impl Cluster {
    /// Resolves when a node turns out to run on an older copy of its directory than this handle has seen. The handle
    /// sends no calls to such a node: replace it by [`Cluster::reconnect`]. Nothing is checked before the first poll.
    #[doc(hidden)]
    pub async fn rolled_back_node(&self) -> NodeId {
        let detector = &self.inner.channels.rollbacks;
        detector.is_enabled.store(true, Ordering::Relaxed);
        let mut found = detector.found.subscribe();
        tokio::select! {
            biased;
            node = found.wait_for(Option::is_some) => node.expect("self holds the sender").expect("waited for"),
            never = self.poll_generations() => match never {},
        }
    }

    /// Returns a new handle to the same cluster, which keeps only the addresses of the nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn reconnect(&self, seeds: &[String]) -> Self {
        let map = self.map();
        let known = map.nodes.values().map(|node| node.data_address.to_string());
        let seeds = seeds.iter().cloned().chain(known).collect();
        match &*map.cluster {
            "" => Self::connect(&self.inner.env, seeds),
            cluster => Self::connect_to(&self.inner.env, cluster, seeds),
        }
    }

    async fn poll_generations(&self) -> Infallible {
        let (clock, channels) = (&*self.inner.env.clock, &self.inner.channels);
        let mut maps = self.inner.map.subscribe();
        let mut since_change = 0;
        loop {
            let has_changed = deadline(clock, clock.now() + POLL_PAUSE_MAX, maps.changed()).await.is_ok();
            since_change = if has_changed { 0 } else { since_change + 1 };
            let map = self.map();
            let nodes: Vec<NodeId> = match since_change {
                ..POLLS_OF_ALL => map.nodes.keys().copied().collect(),
                turn => in_turn(&map, turn).collect(),
            };
            let count = nodes.len();
            let nodes = nodes.iter().map(|id| channels.admin(&map.nodes[id].data_address));
            let checks = join_all(nodes.map(|node| channels.rollbacks.check(node, &map.cluster)));
            // A node that does not answer is checked when its next connection opens.
            drop(deadline(clock, clock.now() + ANSWER_WAIT_MAX, checks).await);
            clock.sleep((POLL_PAUSE_MIN * (count / NODES_PER_PAUSE).max(1) as u32).min(POLL_PAUSE_MAX)).await;
        }
    }
}

/// Remembers the generation of each node's directory.
#[derive(Debug, Default)]
pub(crate) struct RollbackDetector {
    is_enabled: AtomicBool,
    /// By the nonce of the directory.
    seen: Mutex<BTreeMap<u64, SeenGeneration>>,
    found: watch::Sender<Option<NodeId>>,
}

#[derive(Clone, Copy, Debug)]
struct SeenGeneration {
    node: NodeId,
    generation: u64,
    process: u64,
}

impl RollbackDetector {
    /// Returns the status of a node, or an error if it belongs to `cluster` and was rolled back.
    pub(crate) async fn check(
        &self,
        mut node: AdminClient<NodeChannel>,
        cluster: &str,
    ) -> Result<v1::NodeStatusReply, Status> {
        // Answers may overtake each other, so each is compared with what was known before its call.
        let before = self.seen.lock().clone();
        let status = node.node_status(short_status_request()).await?.into_inner();
        self.compare(&before, &status, cluster).map(|()| status)
    }

    fn compare(
        &self,
        before: &BTreeMap<u64, SeenGeneration>,
        status: &v1::NodeStatusReply,
        cluster: &str,
    ) -> Result<(), Status> {
        let is_enabled = self.is_enabled.load(Ordering::Relaxed);
        let Some(generation) = status.generation.filter(|_| is_enabled) else { return Ok(()) };
        // A node that is starting names no cluster yet, but its nonce tells which directory it has.
        if let Some(seen) = before.get(&status.nonce).filter(|seen| seen.is_ahead_of(status.process, generation)) {
            self.found.send_replace(Some(seen.node));
            return Err(Status::unavailable("the node runs on an older copy of its data directory: try again"));
        }
        let mut seen = self.seen.lock();
        let is_newest = seen.get(&status.nonce).is_none_or(|seen| seen.generation <= generation.current);
        if is_newest && status.node != 0 && status.cluster == cluster {
            let (node, process) = (NodeId(status.node), status.process);
            seen.insert(status.nonce, SeenGeneration { node, generation: generation.current, process });
        }
        Ok(())
    }
}

impl SeenGeneration {
    fn is_ahead_of(self, process: u64, reported: v1::DirectoryGeneration) -> bool {
        // A new process may already have counted past what was seen. The same one goes back only with a snapshot of a
        // virtual machine that includes its memory.
        self.generation > if process == self.process { reported.current } else { reported.at_start }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_image_is_noticed_while_its_node_is_still_starting() {
        let detector = RollbackDetector { is_enabled: true.into(), ..Default::default() };
        let compare = |(node, cluster): (u32, &str), process, at_start| {
            let generation = Some(v1::DirectoryGeneration { at_start, current: at_start });
            let cluster = cluster.to_owned();
            let status = v1::NodeStatusReply { nonce: 7, node, cluster, process, generation, ..Default::default() };
            let before = detector.seen.lock().clone();
            detector.compare(&before, &status, "own").is_ok()
        };
        assert!(compare((3, "own"), 1, 5) && compare((0, ""), 2, 5));
        assert!(!compare((0, ""), 3, 4));
        assert_eq!(*detector.found.borrow(), Some(NodeId(3)));
    }

    #[test]
    fn a_restart_is_no_rollback_but_an_older_image_is() {
        let seen = SeenGeneration { node: NodeId(1), generation: 5, process: 1 };
        for (process, at_start, current, is_rollback) in
            [(1, 2, 5, false), (1, 2, 4, true), (2, 5, 5, false), (2, 7, 9, false), (2, 4, 9, true)]
        {
            let reported = v1::DirectoryGeneration { at_start, current };
            assert_eq!(seen.is_ahead_of(process, reported), is_rollback, "process {process}: {reported:?}");
        }
    }
}
