//! The release of each simulated node: the newest one or an older one. A node of the older release halts on every
//! format that only later ones have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_env::Rng;
use meridian_types::{ClusterVersion, NodeId};
use parking_lot::Mutex;

use crate::shape::{Mixed, Shape};

/// Releases by node. Clones share one list.
#[derive(Clone, Debug)]
pub(crate) struct Releases(Arc<Mutex<Running>>);

#[derive(Debug)]
struct Running {
    rng: Rng,
    /// The older release of this run.
    older: ClusterVersion,
    /// True if every restart draws one of the two releases.
    is_drawn: bool,
    /// The release that is installed on each node.
    nodes: BTreeMap<NodeId, ClusterVersion>,
    /// The nodes that have run the newest release.
    renewed: BTreeSet<NodeId>,
}

impl Running {
    fn draw(&self) -> ClusterVersion {
        if self.rng.chance(0.5) { ClusterVersion::NEWEST } else { self.older }
    }
}

impl Releases {
    /// The older release is 0.1 for odd seeds, 0.2 for multiples of 4, and else the previous one. A cluster may write
    /// the first formats under any release, since only an operator raises its version.
    pub(crate) fn new(seed: u64, shape: &Shape, rng: &Rng) -> Self {
        let mut running = Running {
            rng: rng.child("releases"),
            older: match seed % 4 {
                0 => ClusterVersion::V0_2,
                2 => ClusterVersion::PREVIOUS,
                _ => ClusterVersion::V0_1,
            },
            is_drawn: shape.mixed == Some(Mixed::Drawn),
            nodes: BTreeMap::new(),
            renewed: BTreeSet::new(),
        };
        for node in shape.nodes() {
            let version = match shape.mixed {
                None => ClusterVersion::NEWEST,
                // A cluster that the newest release has begun takes no node of the one before.
                Some(Mixed::Drawn) if node != NodeId(1) => running.draw(),
                Some(_) => running.older,
            };
            running.nodes.insert(node, version);
        }
        Self(Arc::new(Mutex::new(running)))
    }

    /// Returns the older release of this run.
    pub(crate) fn older(&self) -> ClusterVersion {
        self.0.lock().older
    }

    /// Starts a node with the release that is installed there, and returns that.
    pub(crate) fn start(&self, node: NodeId) -> ClusterVersion {
        let mut running = self.0.lock();
        let version = running.nodes[&node];
        if version == ClusterVersion::NEWEST {
            running.renewed.insert(node);
        }
        version
    }

    /// Draws the release of a node that is about to restart.
    pub(crate) fn again(&self, node: NodeId) {
        let mut running = self.0.lock();
        if running.is_drawn {
            let version = running.draw();
            running.nodes.insert(node, version);
        }
    }

    /// Installs a release on a node, which runs it from its next start on.
    pub(crate) fn install(&self, node: NodeId, version: ClusterVersion) {
        self.0.lock().nodes.insert(node, version);
    }

    /// Installs the newest release on all nodes and ends the draws. Returns the nodes that had the older one.
    pub(crate) fn finish(&self) -> Vec<NodeId> {
        let mut running = self.0.lock();
        running.is_drawn = false;
        let old = running.nodes.iter_mut().filter(|(_, version)| **version < ClusterVersion::NEWEST);
        old.map(|(node, version)| {
            *version = ClusterVersion::NEWEST;
            *node
        })
        .collect()
    }

    /// True if a node of the older release halted on a newer format, and the cluster may write that: every node has run
    /// the newest release.
    pub(crate) fn explain(&self, version: ClusterVersion, error: &str) -> bool {
        let running = self.0.lock();
        version < ClusterVersion::NEWEST
            && error.contains(&format!("install {}", ClusterVersion::NEWEST))
            && running.renewed.len() == running.nodes.len()
    }
}
