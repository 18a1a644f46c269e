//! Finds the other nodes again when all known addresses are out of date, for example after all nodes were restarted
//! with new ones. Asks for their status at the addresses given by `--join`. Only reads: announces nothing and never
//! joins a cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_raft::Groups;
use meridian_types::{Code, Failure, NodeId};

use crate::join::bootstrap::node_statuses;
use crate::node::Node;

const PROBE_EVERY: Duration = Duration::from_secs(1);

/// Looks for the other nodes while the catalogue has no leader. Returns only an error that must end this node: at every
/// address of `--join` there is a node of another cluster.
pub(crate) async fn run(node: &Node, groups: &Groups, nonce: u64, join: &[String]) -> Failure {
    let mut is_first = true;
    let mut strangers = BTreeSet::new();
    loop {
        if is_first || node.meta.leader().is_none() {
            let (mut others, mut foreign) = (0, None);
            for (address, status) in join.iter().zip(node_statuses(&node.env, join).await) {
                if status.as_ref().is_some_and(|status| status.nonce == nonce) {
                    continue;
                }
                let Some(status) = status.filter(|status| !status.cluster.is_empty()) else {
                    others += 1;
                    continue;
                };
                if status.cluster != *node.cluster {
                    if strangers.insert(address) {
                        let (node, cluster) = (node.id, status.cluster.as_str());
                        tracing::warn!(%node, address, cluster, "a node of another cluster is at an address of --join");
                    }
                    // If the address of a member was taken over, --join is not to blame.
                    if node.catalogue().nodes().values().any(|member| member.addr_data == *address) {
                        others += 1;
                    }
                    foreign = Some((address, status.cluster));
                    continue;
                }
                others += 1;
                if let Some(at) = status.at.filter(|_| NodeId(status.node) != node.id && node.meta.leader().is_none()) {
                    groups.set_address(NodeId(status.node), &at.raft_address);
                }
            }
            if let Some((address, cluster)) = foreign.filter(|_| others == 0) {
                return wrong_join(node, address, &cluster);
            }
        }
        is_first = false;
        node.env.clock.sleep(PROBE_EVERY).await;
    }
}

fn wrong_join(node: &Node, address: &str, cluster: &str) -> Failure {
    let message = format!(
        "this directory belongs to {} of cluster {}, but {address}, which it is to join, to cluster {cluster}: correct \
         --join, or use an empty directory to join the other cluster",
        node.id, node.cluster
    );
    Failure::new(Code::WrongCluster, message)
}
