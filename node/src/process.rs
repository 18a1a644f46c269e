//! The lowest layer of a node: its identity, its clocks, its log, and the resources that all services share. Knows no
//! catalogue and no shard.

use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use meridian_client::{Cluster, LoadHistory};
use meridian_env::{Env, Halt, ThreadSafe};
use meridian_raft::Groups;
use meridian_types::{ClusterVersion, NodeId, Timestamp};
use tokio::sync::watch::{Receiver, Sender};

use crate::clock::ClusterClock;
use crate::disk::DiskStatus;
use crate::memory::MemoryPressure;
use crate::metrics::Metrics;
use crate::scan_memory::ScanMemory;
use crate::ticker::Ticker;

/// The process of a node that belongs to a cluster.
#[derive(Clone)]
pub(crate) struct Process(ThreadSafe<Arc<ProcessState>>);

/// The state behind [`Process`].
pub(crate) struct ProcessState {
    pub(crate) env: Env,
    pub(crate) id: NodeId,
    pub(crate) cluster: Arc<str>,
    /// Newest version of formats and rules that this node can follow.
    pub(crate) newest: ClusterVersion,
    /// Time at which this process opened the node.
    pub(crate) started: Timestamp,
    /// Data directory, with the files of the replicas.
    pub(crate) dir: Arc<Path>,
    /// Raft groups and their log.
    pub(crate) raft: Groups,
    /// Client for calls to the other nodes.
    pub(crate) client: Cluster,
    /// Time of the cluster. Use it instead of the wall clock.
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) ticker: Ticker,
    pub(crate) disk: Arc<DiskStatus>,
    /// Memory that the node uses, and its limits.
    pub(crate) pressure: MemoryPressure,
    pub(crate) scan_memory: Arc<ScanMemory>,
    pub(crate) metrics: Metrics,
    pub(crate) load: LoadHistory,
    /// First local fault that was found outside of Raft.
    pub(crate) halted: Sender<Option<Halt>>,
    /// Becomes true when open streams must end.
    pub(crate) closing: Receiver<bool>,
}

impl Deref for Process {
    type Target = ProcessState;

    fn deref(&self) -> &ProcessState {
        &self.0
    }
}

impl Process {
    pub(crate) fn new(state: ProcessState) -> Self {
        Self(ThreadSafe::new(Arc::new(state)))
    }

    /// Resolves when open streams must end.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut closing = self.closing.clone();
        // A closed sender means the same.
        async move { drop(closing.wait_for(|closing| *closing).await) }
    }

    /// Makes the node halt, because it can no longer keep its promises.
    pub(crate) fn halt(&self, halt: Halt) {
        self.halted.send_if_modified(|halted| halted.is_none() && halted.replace(halt).is_none());
    }

    /// Resolves when the node must halt.
    pub(crate) async fn wait_for_halt(&self) -> Halt {
        let mut halted = self.halted.subscribe();
        let seen = halted.wait_for(Option::is_some).await.ok().and_then(|halt| halt.clone());
        match seen {
            Some(halt) => halt,
            None => std::future::pending().await,
        }
    }
}
