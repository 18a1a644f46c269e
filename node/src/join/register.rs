//! Keeps this node's record in the catalogue current: its addresses, and the newest version that it can read. While the
//! record is out of date, the node asks to be registered again. The leader may be unreachable just because the others
//! have old addresses of this node. So it asks the nodes given by `--join` as well as those in the catalogue.

use std::time::Duration;

use meridian_env::deadline;
use meridian_meta::Refused;
use meridian_proto::{PROTOCOL_VERSION, v1};
use meridian_raft::Groups;
use meridian_types::{ClusterVersion, Code, Failure, Kind};

use crate::identity::note_removal;
use crate::join::address::check_resolves;
use crate::join::bootstrap::send_join;
use crate::join::duplicate::is_displaced;
use crate::node::Node;
use crate::service::NodeService;

const POLL_EVERY: Duration = Duration::from_millis(500);
const LEADER_POLL_EVERY: Duration = Duration::from_millis(50);
/// Time without a leader of the catalogue after which another node is asked what it knows of this one.
const ASK_OTHERS_AFTER: Duration = Duration::from_secs(2);

/// Registers this node whenever its record in the catalogue is out of date. Returns only an error that must end the
/// node: its registration was refused, or it was removed from the cluster.
pub(crate) async fn run(node: &Node, groups: &Groups, service: &NodeService, join: &[String]) -> Failure {
    let failure = tokio::select! {
        biased;
        () = groups.removed() => Failure::new(Code::Removed, Refused::Removed(node.id).to_string()),
        failure = keep_registered(node, service, join) => failure,
    };
    if failure.code == Code::Removed {
        note_removal(&node.env, &node.dir, &failure.message).await;
    }
    failure
}

async fn keep_registered(node: &Node, service: &NodeService, join: &[String]) -> Failure {
    let (mut catalogues, clock) = (node.watch_catalogue(), &*node.env.clock);
    let (mut ask_at, mut turn) = (clock.now() + ASK_OTHERS_AFTER, 0);
    loop {
        catalogues.mark_unchanged();
        if node.catalogue().is_forgotten(node.id) {
            return Failure::new(Code::Removed, Refused::Removed(node.id).to_string());
        }
        let mut outdated = outdated_registration(node, service);
        if node.meta.is_leader() || node.meta.hears_leader(clock.now()) {
            ask_at = clock.now() + ASK_OTHERS_AFTER;
        } else if outdated.is_none() && clock.now() >= ask_at {
            // A copy of this directory may have registered elsewhere. This node's catalogue would never hear of that.
            let others = other_addresses(node, service, join);
            if let Some(address) = others.get(turn % others.len().max(1))
                && is_displaced(node, &service.advertised, address).await
            {
                outdated = Some(v1::Node { id: node.id.0, ..(*service.advertised).clone() });
            }
            (ask_at, turn) = (clock.now() + ASK_OTHERS_AFTER, turn + 1);
        }
        if let Some(at) = outdated
            && let Err(failure) = register(node, service, join, at).await
        {
            if is_final(&failure) {
                return failure;
            }
            tracing::warn!(node = %node.id, %failure, "the addresses of this node are not known to all yet");
        }
        drop(deadline(clock, clock.now() + POLL_EVERY, catalogues.changed()).await);
    }
}

/// True if asking again would be refused in the same way.
fn is_final(failure: &Failure) -> bool {
    matches!(failure.kind(), Kind::NotAllowed | Kind::Fix) || failure.code == Code::InUse
}

/// Returns the addresses of `--join`, and then those of the other nodes in the catalogue.
fn other_addresses(node: &Node, service: &NodeService, join: &[String]) -> Vec<String> {
    let catalogue = node.catalogue();
    let known = catalogue.nodes().values().filter(|other| other.id != node.id).map(|other| &other.addr_data);
    join.iter().chain(known).filter(|address| **address != service.advertised.data_address).cloned().collect()
}

/// Returns this node's record if the catalogue has another one or none. The first node has its id before the catalogue
/// gives it one, so it asks without an id.
fn outdated_registration(node: &Node, service: &NodeService) -> Option<v1::Node> {
    let catalogue = node.catalogue();
    catalogue.formation()?;
    let at = v1::Node { id: node.id.0, ..(*service.advertised).clone() };
    match catalogue.nodes().get(&node.id) {
        None => Some(v1::Node { id: 0, ..at }),
        Some(known) => {
            let known = (&known.addr_data, &known.addr_raft, &known.addr_http);
            let is_found = known == (&at.data_address, &at.raft_address, &at.http_address);
            let location = catalogue.location(node.id);
            // A cluster that writes the first version stores neither these nor the versions that its nodes can read.
            let is_known = catalogue.cluster_version() == ClusterVersion::V0_1
                || (catalogue.node_version(node.id) == Some(node.newest)
                    && (&location.zone, &location.provider) == (&at.zone, &at.provider));
            (!is_found || !is_known).then_some(at)
        }
    }
}

async fn register(node: &Node, service: &NodeService, join: &[String], at: v1::Node) -> Result<(), Failure> {
    check_resolves(&service.env, &at).await?;
    if node.meta.is_leader() {
        return node.register(at, service.nonce, node.newest).await.map(drop).map_err(|(failure, _)| failure);
    }
    let request = v1::JoinRequest {
        protocol: PROTOCOL_VERSION,
        nonce: service.nonce,
        node: Some(at),
        cluster: node.cluster.to_string(),
        forwarded: false,
        newest: node.newest.number(),
    };
    let mut last = Failure::new(Code::Unreachable, "no other node is known");
    for address in &other_addresses(node, service, join) {
        let asked = tokio::select! {
            biased;
            asked = send_join(&service.env, address, request.clone()) => asked,
            () = leads(node) => return Err(Failure::new(Code::NoLeader, "this node leads now, and registers itself")),
        };
        match asked {
            Ok(_) => return Ok(()),
            // Another cluster may have an address of `join`. That is no reason to leave this one.
            Err(failure) if failure.code != Code::WrongCluster && is_final(&failure) => return Err(failure),
            Err(failure) => last = Failure { message: format!("{address}: {failure}"), ..failure },
        }
    }
    Err(last)
}

/// Resolves when this node leads the catalogue. The nodes that were asked may still look for it at its old address.
async fn leads(node: &Node) {
    while !node.meta.is_leader() {
        node.env.clock.sleep(LEADER_POLL_EVERY).await;
    }
}
