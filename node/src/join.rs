//! Membership of this node: it forms or joins a cluster, and keeps the other nodes able to find it.

pub(crate) mod address; // checks of the addresses that a node advertises
mod affiliation; // keeps clusters apart
pub(crate) mod bootstrap; // the first start: begin a cluster or join one
pub(crate) mod duplicate; // refuses a second process with the same directory
pub(crate) mod formation; // forms a new cluster, step by step
pub(crate) mod rediscovery; // finds the other nodes after all addresses changed
pub(crate) mod register; // keeps the node's record in the catalogue current

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_env::{Env, Instant};
use meridian_proto::v1;
use meridian_raft::Generation;
use meridian_types::{ClusterVersion, Failure, limits};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use self::affiliation::Affiliation;
use crate::identity::FoundingSpec;

/// The standing of this node in a cluster. It exists from the start, before all other services. Clones share it.
#[derive(Clone)]
pub(crate) struct Membership {
    pub(crate) env: Env,
    /// Record that the node advertises: its region and addresses, without an id.
    pub(crate) advertised: Arc<v1::Node>,
    pub(crate) nonce: u64,
    /// Random number that tells this process from any other with the same nonce.
    pub(crate) process_nonce: u64,
    /// Generation with which the directory was opened.
    pub(crate) generation_at_start: Generation,
    /// Newest version of formats and rules that this node can follow.
    pub(crate) newest: ClusterVersion,
    phase: watch::Sender<Phase>,
    /// gRPC addresses of nodes that asked to be let in before this one belonged to a cluster.
    asking: Arc<Mutex<BTreeSet<String>>>,
    pub(crate) begin: mpsc::Sender<InitRequest>,
    pub(crate) affiliation: Affiliation,
}

/// Phase in the life of a node.
#[derive(Clone)]
pub(crate) enum Phase {
    /// The node belongs to no cluster yet, for this reason.
    Waiting(String),
    /// The node is about to begin a cluster.
    Initialising,
    /// The node belongs to a cluster, and has run since this time.
    Member(Instant),
    /// The node is about to end, and still serves.
    Stopping,
}

/// Request to begin a cluster here, and the channel for its answer.
pub(crate) struct InitRequest {
    pub(crate) founding: FoundingSpec,
    /// True if the cluster may begin only once all its nodes answer that they belong to none.
    pub(crate) if_absent: bool,
    pub(crate) answer: oneshot::Sender<Result<(), Failure>>,
}

impl Membership {
    /// Returns the standing of a node that belongs to no cluster yet, and the requests to begin one.
    pub(crate) fn new(
        env: &Env,
        at: v1::Node,
        nonce: u64,
        generation_at_start: Generation,
        newest: ClusterVersion,
    ) -> (Self, mpsc::Receiver<InitRequest>) {
        let (begin, init_requests) = mpsc::channel(1);
        let membership = Self {
            env: env.clone(),
            advertised: Arc::new(at),
            nonce,
            process_nonce: env.rng.u64(),
            generation_at_start,
            newest,
            phase: watch::Sender::new(Phase::Waiting("it has just started".into())),
            asking: Arc::default(),
            begin,
            affiliation: Affiliation::new(&env.clock),
        };
        (membership, init_requests)
    }

    /// Remembers the address of a node that looks for a cluster.
    pub(crate) fn remember_asking(&self, address: String) {
        let mut asking = self.asking.lock();
        if asking.len() < limits::NODES_MAX as usize {
            asking.insert(address);
        }
    }

    /// Returns the gRPC addresses of the nodes that have asked this one to let them in.
    pub(crate) fn asking(&self) -> BTreeSet<String> {
        self.asking.lock().clone()
    }

    pub(crate) fn set(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase.borrow().clone()
    }

    pub(crate) fn phases(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }
}
