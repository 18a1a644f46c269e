//! Control loops: they bring replicas, voters and leaders to where the catalogue wants them.

pub(crate) mod fences; // dropped measurements and changed default policies, in the shards
pub(crate) mod leaders; // who should lead, and transfers
mod lifecycle; // starts and replaces the replicas of this node
pub(crate) mod members; // members of the groups that this node leads
mod peers; // the nodes with which this one shares shards
pub(crate) mod purge; // ends the grace periods of dropped databases
pub(crate) mod readers; // readers of the groups that this node leads
mod readiness; // tells whether a rolling restart may go on
pub(crate) mod reclaim; // takes leadership back after a restart
pub(crate) mod reconcile; // keeps the node in step with the catalogue
pub(crate) mod reports; // what the rebalancer knows of other nodes
pub(crate) mod resize; // drives resizes, and removes expired epochs
pub(crate) mod series; // databases at their limit of series
pub(crate) mod steer; // moves that the cluster makes by itself, and nodes that leave
pub(crate) mod voters; // who votes on the catalogue

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Env, ThreadSafe};
use meridian_raft::Timing;

use self::reports::{Silence, UsageReports};
use crate::backup::Backups;
use crate::cold::ColdTier;
use crate::join::Membership;
use crate::meta::MetaReplica;
use crate::process::Process;
use crate::replicas::Replicas;

/// The state that the control loops share.
#[derive(Clone)]
pub(crate) struct Control(ThreadSafe<Arc<ControlState>>);

/// The state behind [`Control`].
pub(crate) struct ControlState {
    pub(crate) env: Env,
    pub(crate) process: Process,
    pub(crate) meta: MetaReplica,
    pub(crate) replicas: Replicas,
    cold: ColdTier,
    backups: Backups,
    membership: Membership,
    /// Time after a start during which a replica may name a leader that it only remembers.
    settle_time: Duration,
    /// Nodes that do not answer this one.
    silence: Silence,
    /// Sizes and write rates that the nodes have reported to this one.
    usage: UsageReports,
}

impl Deref for Control {
    type Target = ControlState;

    fn deref(&self) -> &ControlState {
        &self.0
    }
}

impl Control {
    pub(crate) fn new(
        replicas: &Replicas,
        cold: &ColdTier,
        backups: &Backups,
        membership: &Membership,
        timing: Timing,
    ) -> Self {
        Self(ThreadSafe::new(Arc::new(ControlState {
            env: replicas.env.clone(),
            process: replicas.process.clone(),
            meta: replicas.meta.clone(),
            replicas: replicas.clone(),
            cold: cold.clone(),
            backups: backups.clone(),
            membership: membership.clone(),
            // Without a heartbeat, a replica starts an election after `election_ms_max` at the latest. So after twice
            // that time, it has heard from any leader that it knows.
            settle_time: 2 * Duration::from_millis(timing.election_ms_max),
            silence: Silence::default(),
            usage: UsageReports::default(),
        })))
    }
}
