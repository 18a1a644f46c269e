//! Forms a new cluster, driven by the leader of the catalogue. The first node founds the cluster, and every node that
//! joins follows the catalogue. Once the requested number of nodes has joined, the voters are chosen, and only then are
//! shards placed. So no write is acknowledged while a single disk holds it, unless the cluster was asked to have one
//! node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_meta::{ClusterId, Command};
use meridian_raft::Others;
use meridian_types::{NodeId, ReplicaId};

use crate::identity::Identity;
use crate::meta::MetaReplica;

/// Longest time for one command.
const STEP_MAX: Duration = Duration::from_secs(5);

/// Returns the id of the catalogue's replica on a node, which is the node's own number.
pub(crate) fn replica_id(node: NodeId) -> ReplicaId {
    ReplicaId(node.0.into())
}

/// Does the next missing step, as leader of the catalogue. Returns true if it succeeded. A step that fails is tried
/// again at a later pass, by the leader of that time.
pub(crate) async fn advance(meta: &MetaReplica, identity: &Identity) -> bool {
    let catalogue = meta.catalogue();
    let at = meta.env.clock.now() + STEP_MAX;
    let Some(begun) = catalogue.formation() else {
        let Some(founding) = identity.founding else { return false };
        let cluster = ClusterId(u128::from_str_radix(&meta.process.cluster, 16).unwrap_or_default());
        let nodes = founding.nodes;
        let shards = founding.shards;
        let replication = founding.replication;
        let init = Command::Init { cluster, nodes, shards, replication };
        return is_done("the cluster is begun", meta.command(&init, at).await.map_err(|(failure, _)| failure));
    };
    if catalogue.nodes().len() <= 1 && !catalogue.is_formed() && catalogue.cluster_version() < meta.process.newest {
        // A new cluster writes the newest formats. Nodes that join later are checked for whether they can read them.
        let raise =
            Command::RaiseVersion { to: meta.process.newest, nodes: vec![(meta.process.id, meta.process.newest)] };
        return is_done("the cluster has its version", meta.command(&raise, at).await.map_err(|(failure, _)| failure));
    }
    let admin = identity.founding.and_then(|founding| founding.admin_token);
    if admin.is_some() && catalogue.authentication().tokens.is_empty() {
        // No shard exists yet, so nothing is ever served without a token.
        let enable = Command::SetAuthentication { is_enabled: true, admin, now: meta.env.clock.wall() };
        return is_done("authentication is on", meta.command(&enable, at).await.map_err(|(failure, _)| failure));
    }
    let members = meta.group.members();
    let follows = |id: &NodeId| {
        let replica = replica_id(*id);
        members.voters.contains_key(&replica) || members.learners.contains_key(&replica)
    };
    let new = BTreeMap::from_iter(catalogue.nodes().keys().filter(|id| !follows(id)).map(|id| (replica_id(*id), *id)));
    if !new.is_empty() {
        return is_done("new nodes follow the catalogue", meta.group.add_learners(&new, at).await);
    }
    if catalogue.is_formed() || catalogue.nodes().len() < begun.nodes as usize {
        return false;
    }
    let chosen = catalogue.voters(&BTreeSet::new(), &BTreeSet::new());
    let chosen: BTreeMap<ReplicaId, NodeId> = chosen.into_iter().map(|id| (replica_id(id), id)).collect();
    if members.is_changing || members.voters != chosen {
        let seen = meta.group.membership_id();
        let set = meta.group.set_voters(&chosen, Others::Follow, &seen, at).await;
        return is_done("the voters on the catalogue are chosen", set);
    }
    is_done("the shards have their places", meta.command(&Command::Form, at).await.map_err(|(failure, _)| failure))
}

fn is_done<T, E: std::fmt::Display>(what: &str, outcome: Result<T, E>) -> bool {
    match outcome {
        Ok(_) => tracing::info!("{what}"),
        Err(ref error) => tracing::warn!(%error, "not yet: {what}"),
    }
    outcome.is_ok()
}
