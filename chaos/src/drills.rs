//! One more fault at the end of a run, on the cluster that the other faults have left behind. It comes alone, so more
//! than safety can be demanded: writes or deletes go on, and the status tells the truth.

use std::time::Duration;

use meridian_client::health::ClusterHealth;
use meridian_env::{Env, Instant};
use meridian_trial::moves::cluster_status;
use meridian_trial::{TrialError, Violation, led_by, statuses};
use meridian_types::NodeId;

use crate::hosts;
use crate::shape::Shape;
use crate::trouble::Trouble;
use crate::workload::{Clients, FRONT};

/// Longest time of a drill, with the checks after it.
pub(crate) const DRILL_MAX: Duration = Duration::from_secs(150);
/// Longest time until one request is acknowledged.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// Time in which a node notices a full disk, and releases its reserve.
const DISK_NOTICED: Duration = Duration::from_secs(2);
/// Time in which the status shows that leaders have lost their quorum.
const CUT_NOTICED: Duration = Duration::from_secs(6);
/// Writes during one stage of a drill.
const WRITES: usize = 20;

/// Kind of a drill.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Drill {
    /// The disk of the busiest leader is full, and then loses its reserve as well.
    MinorityFull,
    /// All disks are full.
    AllFull,
    /// A node of another cluster has the address of the busiest leader.
    OtherCluster,
    /// Routers reach all nodes, but no node reaches another.
    NoQuorum,
}

impl Drill {
    pub(crate) const ALL: [Self; 4] = [Self::MinorityFull, Self::AllFull, Self::OtherCluster, Self::NoQuorum];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::MinorityFull => "full minority",
            Self::AllFull => "all disks full",
            Self::OtherCluster => "other cluster",
            Self::NoQuorum => "no quorum",
        }
    }

    /// Begins the fault, checks the cluster, and ends the fault. `nodes` are the addresses of the members.
    pub(crate) async fn run(
        self,
        env: &Env,
        shape: &Shape,
        clients: &Clients,
        nodes: &[String],
    ) -> Result<(), TrialError> {
        let led = led_by(&statuses(env, nodes).await);
        let busiest = nodes.iter().zip(led).max_by_key(|(_, led)| *led).and_then(|(at, _)| shape.host_at(at));
        let busiest = busiest.ok_or_else(|| TrialError::Harness("no node is left".into()))?;
        clients.count(self.name().into());
        let run = DrillRun { env, shape, clients };
        match self {
            Self::MinorityFull => run.minority_full(busiest).await,
            Self::AllFull => run.all_full().await,
            Self::OtherCluster => run.other_cluster(busiest).await,
            Self::NoQuorum => run.no_quorum().await,
        }
    }
}

struct DrillRun<'a> {
    env: &'a Env,
    shape: &'a Shape,
    clients: &'a Clients,
}

impl DrillRun<'_> {
    async fn minority_full(&self, node: NodeId) -> Result<(), TrialError> {
        for _ in 0..2 {
            self.clients.world.act(move |world| world.strike(&full(node))).await?;
            self.write().await?;
            self.env.clock.sleep(DISK_NOTICED).await;
        }
        self.write().await?;
        self.clients.world.act(move |world| world.lift(&full(node))).await
    }

    async fn all_full(&self) -> Result<(), TrialError> {
        self.fill_all().await?;
        self.clients.load.delete_once(self.env, FRONT, self.request_deadline()).await?;
        // Twice, to take the space that the nodes free meanwhile.
        self.fill_all().await?;
        self.fill_all().await?;
        self.expect_unhealthy("all disks are full").await?;
        self.clients.world.act(|world| world.shape.nodes().for_each(|node| world.lift(&full(node)))).await
    }

    async fn fill_all(&self) -> Result<(), TrialError> {
        self.clients.world.act(|world| world.shape.nodes().for_each(|node| world.strike(&full(node)))).await?;
        self.env.clock.sleep(DISK_NOTICED).await;
        Ok(())
    }

    async fn other_cluster(&self, node: NodeId) -> Result<(), TrialError> {
        self.clients.world.act(move |world| world.lend_address(node, true)).await?;
        hosts::begin_other(self.env, node, self.shape.shards).await?;
        self.write().await?;
        self.clients.load.delete_once(self.env, FRONT, self.request_deadline()).await?;
        self.expect_unhealthy("a node of another cluster stands in for a member").await?;
        self.clients.world.act(move |world| world.lend_address(node, false)).await
    }

    async fn no_quorum(&self) -> Result<(), TrialError> {
        for node in self.shape.nodes() {
            let to = self.shape.nodes().filter(|other| *other > node).map(|other| other.to_string()).collect();
            let cut = Trouble::Cut { from: vec![node.to_string()], to, one_way: false };
            self.clients.world.act(move |world| world.strike(&cut)).await?;
        }
        self.env.clock.sleep(CUT_NOTICED).await;
        self.expect_unhealthy("no node reaches another").await?;
        self.clients.world.act(|world| world.heal()).await
    }

    /// Writes through the routers in turn. Each write must be acknowledged.
    async fn write(&self) -> Result<(), TrialError> {
        let fronts: Vec<_> = self.shape.routers().map(|router| format!("{router}:7171")).collect();
        for front in fronts.iter().cycle().take(WRITES) {
            self.clients.load.write_once(self.env, front, self.request_deadline()).await?;
        }
        Ok(())
    }

    async fn expect_unhealthy(&self, truth: &str) -> Result<(), TrialError> {
        let status = cluster_status(self.env, FRONT).await;
        let status = status.map_err(|failure| TrialError::Liveness(format!("no status while {truth}: {failure}")))?;
        if ClusterHealth::of(&status).is_healthy() {
            return Err(Violation::Other(format!("the status is healthy, but {truth}")).into());
        }
        Ok(())
    }

    fn request_deadline(&self) -> Instant {
        self.env.clock.now() + REQUEST_MAX * self.shape.slower()
    }
}

fn full(node: NodeId) -> Trouble {
    Trouble::Full { node, bytes: 0 }
}
