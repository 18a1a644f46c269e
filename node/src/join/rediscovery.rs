//! Finds the other nodes again when all known addresses are out of date, for example after all nodes were restarted
//! with new ones. Asks for their status at the addresses given by `--join`. Only reads: announces nothing and never
//! joins a cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_types::{Code, Failure, NodeId};

use crate::join::bootstrap::node_statuses;
use crate::meta::MetaReplica;
use crate::process::Process;

const PROBE_EVERY: Duration = Duration::from_secs(1);

/// Looks for the other nodes while the catalogue has no leader. Returns only an error that must end this node: at every
/// address of `--join` there is a node of another cluster.
pub(crate) async fn run(meta: &MetaReplica, nonce: u64, join: &[String]) -> Failure {
    let mut is_first = true;
    let mut strangers = BTreeSet::new();
    loop {
        if is_first || meta.group.leader().is_none() {
            let mut others = 0;
            let mut foreign = None;
            for (address, status) in join.iter().zip(node_statuses(&meta.env, join).await) {
                if status.as_ref().is_some_and(|status| status.nonce == nonce) {
                    continue;
                }
                let Some(status) = status.filter(|status| !status.cluster.is_empty()) else {
                    others += 1;
                    continue;
                };
                if status.cluster != *meta.process.cluster {
                    if strangers.insert(address) {
                        let cluster = status.cluster.as_str();
                        tracing::warn!(
                            node = %meta.process.id, address, cluster,
                            "a node of another cluster is at an address of --join"
                        );
                    }
                    // If the address of a member was taken over, --join is not to blame.
                    if meta.catalogue().nodes().values().any(|member| member.addr_data == *address) {
                        others += 1;
                    }
                    foreign = Some((address, status.cluster));
                    continue;
                }
                others += 1;
                if let Some(at) =
                    status.at.filter(|_| NodeId(status.node) != meta.process.id && meta.group.leader().is_none())
                {
                    meta.process.raft.set_address(NodeId(status.node), &at.raft_address);
                }
            }
            if let Some((address, cluster)) = foreign.filter(|_| others == 0) {
                return wrong_join(&meta.process, address, &cluster);
            }
        }
        is_first = false;
        meta.process.ticker.tick(PROBE_EVERY).await;
    }
}

fn wrong_join(process: &Process, address: &str, cluster: &str) -> Failure {
    let message = format!(
        "this directory belongs to {} of cluster {}, but {address}, which it is to join, to cluster {cluster}: correct \
         --join, or use an empty directory to join the other cluster",
        process.id, process.cluster
    );
    Failure::new(Code::WrongCluster, message)
}
