//! Lists of what has happened to the processes of a simulation: starts, kills, and ends of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Number of restarts of each host. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Starts(pub(crate) Arc<Mutex<BTreeMap<String, u32>>>);

impl Starts {
    pub(crate) fn of(&self, host: &str) -> u32 {
        self.0.lock().get(host).copied().unwrap_or(0)
    }
}

/// Hosts without a process. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Killed(pub(crate) Arc<Mutex<BTreeSet<String>>>);

impl Killed {
    pub(crate) fn has(&self, host: &str) -> bool {
        self.0.lock().contains(host)
    }
}

/// The signal that asks each running node to stop in order. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Terminated(Arc<Mutex<BTreeMap<NodeId, oneshot::Sender<()>>>>);

impl Terminated {
    /// Returns the signal for a node that starts.
    pub(crate) fn listen(&self, node: NodeId) -> impl Future<Output = ()> + use<> {
        let (send, sent) = oneshot::channel();
        self.0.lock().insert(node, send);
        async move { drop(sent.await) }
    }

    pub(crate) fn send(&self, node: NodeId) {
        // The receiver wakes when its sender is dropped.
        self.0.lock().remove(&node);
    }
}

/// Nodes that end by themselves, as a process that aborts.
#[derive(Debug, Default)]
pub(crate) struct EndedNodes {
    /// Nodes that may end, because a sync of theirs fails.
    pub(crate) expected: BTreeSet<NodeId>,
    /// True if every node may end.
    pub(crate) anyone: bool,
    /// Nodes that have ended, and are not marked as down yet.
    pub(crate) nodes: Vec<NodeId>,
    /// Nodes that have stopped in order, and are not marked as down yet.
    pub(crate) stopped: Vec<NodeId>,
    /// Nodes that have ended because they were removed from the cluster.
    pub(crate) removed: BTreeSet<NodeId>,
}

impl EndedNodes {
    pub(crate) fn may(&self, node: NodeId) -> bool {
        self.anyone || self.expected.contains(&node)
    }
}
