//! Faults and operations that hit a shard while it has marked series.

use meridian_proto::v1;
use meridian_trial::call::call;
use meridian_types::NodeId;

use super::PASS_MS;
use super::interleavings::LEADER_CHANGED;
use crate::cluster::HostFault;
use crate::scenarios::testbed::{TestCluster, hosts_by_id, leader_of};

#[derive(Clone, Debug)]
pub(super) enum Disturbance {
    AnyFault,
    FollowerCrash,
    LeaderCrash,
    LeaderTransfer,
    /// The leader cannot commit while it checks the marked series again, so it sees none of the latest writes.
    SlowCommit,
    Move,
    /// A node misses the generation, and returns after the mark. It often needs a snapshot.
    Absence(HostFault),
}

impl Disturbance {
    pub(super) fn draw(cluster: &TestCluster<'_>) -> Self {
        match cluster.bed.rng.below(10) {
            0 | 1 => Self::AnyFault,
            2 => Self::FollowerCrash,
            3 => Self::LeaderCrash,
            4 => Self::LeaderTransfer,
            5 => Self::SlowCommit,
            6..9 if cluster.nodes.len() > 3 => Self::Move,
            _ => Self::Absence(HostFault::PowerLoss(vec![cluster.bed.pick(&cluster.nodes)])),
        }
    }

    /// Does what must come before the mark.
    pub(super) async fn prepare(&self, cluster: &TestCluster<'_>) {
        if let Self::Absence(fault) = self {
            fault.set(cluster.bed, true).await;
        }
    }

    /// Undoes [`Self::prepare`].
    pub(super) async fn repair(&self, cluster: &TestCluster<'_>) {
        if let Self::Absence(fault) = self {
            fault.set(cluster.bed, false).await;
        }
    }

    /// Hits a shard that has just marked series. Gives up if the cluster does not answer, or refuses.
    pub(super) async fn strike(&self, cluster: &TestCluster<'_>, shard: u32) -> Option<()> {
        let bed = cluster.bed;
        tracing::info!(disturbance = ?self, shard);
        // Some replicas flush the mark meanwhile, and others have it in their logs only.
        bed.sleep_ms(if matches!(self, Self::SlowCommit) { PASS_MS - 150..PASS_MS - 100 } else { 0..500 }).await;
        self.repair(cluster).await;
        let status = cluster.status(1).await.ok()?;
        let hosts = hosts_by_id(&status);
        let leader = leader_of(&status, shard)?;
        let replicas = &status.shards.iter().find(|known| known.id == shard)?.replicas;
        let holders = Vec::from_iter(replicas.iter().map(|replica| NodeId(replica.node)));
        let follower = *bed.pick(&Vec::from_iter(holders.iter().filter(|node| **node != leader)));
        match self {
            Self::AnyFault => HostFault::draw(cluster).last_ms(bed, 50..1_500).await,
            Self::FollowerCrash => HostFault::PowerLoss(vec![hosts[&follower].clone()]).last_ms(bed, 10..300).await,
            Self::LeaderCrash => HostFault::PowerLoss(vec![hosts[&leader].clone()]).last_ms(bed, 10..900).await,
            Self::LeaderTransfer => cluster.transfer_leader(shard, follower.0).await,
            Self::SlowCommit => {
                HostFault::Pause(hosts[&leader].clone(), cluster.nodes.clone()).last_ms(bed, 150..500).await;
            }
            Self::Move => {
                let to_node = hosts.keys().find(|node| !holders.contains(node))?.0;
                let request = v1::MoveReplicaRequest { shard, from_node: bed.pick(&holders).0, to_node };
                call(&bed.env, cluster.admin().move_replica(request)).await.ok()?;
            }
            Self::Absence(_) => {}
        }
        if leader_of(&cluster.status(1).await.ok()?, shard)? != leader {
            tracing::info!(shard, "{LEADER_CHANGED}");
        }
        Some(())
    }
}
