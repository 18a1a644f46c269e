//! Raises the cluster version, from which on the cluster writes formats that earlier releases cannot read. First every
//! node is asked whether it can read them, then the catalogue decides.

use meridian_env::Instant;
use meridian_meta::{Command, Reply};
use meridian_types::{ClusterVersion, Code, Failure, GroupId, Mutant, NodeId};

use crate::call::{FailureWithLeader, not_leader};
use crate::join::bootstrap::node_statuses;
use crate::maintenance::pairs;
use crate::meta::MetaReplica;

/// Raises the cluster version to `to`, as leader of the catalogue, if every node can read it. Repeating this
/// changes nothing.
pub(super) async fn raise_cluster(
    meta: &MetaReplica,
    to: ClusterVersion,
    at: Instant,
) -> Result<ClusterVersion, FailureWithLeader> {
    if !meta.group.is_leader() {
        return Err(not_leader(&GroupId::META, meta.group.leader().filter(|leader| *leader != meta.process.id)));
    }
    let catalogue = meta.catalogue();
    if let Some(begun) = catalogue.formation().filter(|_| !catalogue.is_formed()) {
        // A node that has yet to join cannot be asked.
        let refused = meridian_meta::Refused::NotFormed { joined: catalogue.nodes().len(), wanted: begun.nodes };
        return Err((refused.into(), None));
    }
    let nodes = newest_versions(meta, to).await.map_err(|failure| (failure, None))?;
    match meta.command(&Command::RaiseVersion { to, nodes }, at).await? {
        Reply::Raised(version) => {
            Box::pin(pairs::replace_replica_labels(meta)).await;
            Ok(version)
        }
        other => Err((Failure::new(Code::Internal, format!("a raise was answered with {other:?}")), None)),
    }
}

/// Returns the newest version that each node can read, if all can read `to`.
async fn newest_versions(meta: &MetaReplica, to: ClusterVersion) -> Result<Vec<(NodeId, ClusterVersion)>, Failure> {
    let catalogue = meta.catalogue();
    if Mutant::RaiseTooEarly.is_planted() {
        return Ok(catalogue.nodes().keys().map(|id| (*id, to)).collect());
    }
    let others: Vec<_> = catalogue.nodes().values().filter(|other| other.id != meta.process.id).collect();
    let addresses: Vec<String> = others.iter().map(|other| other.addr_data.clone()).collect();
    let mut nodes = vec![(meta.process.id, meta.process.newest)];
    for (other, status) in others.iter().zip(node_statuses(&meta.env, &addresses).await) {
        let status = status.filter(|status| status.nonce == other.nonce).ok_or_else(|| {
            let message = format!(
                "{} at {} does not answer, so its supported cluster version is unknown: start it, and try again",
                other.id, other.addr_data
            );
            // This code keeps the caller from asking other nodes, which know no more.
            Failure::new(Code::WrongVersion, message)
        })?;
        nodes.push((other.id, ClusterVersion::from_number(status.newest)));
    }
    // The catalogue would refuse the command, too. But older nodes would halt on its entry.
    match nodes.iter().find(|(_, newest)| *newest < to) {
        Some((node, newest)) => {
            let refused = meridian_meta::Refused::TooOld { node: *node, newest: *newest, to };
            Err(refused.into())
        }
        None => Ok(nodes),
    }
}
