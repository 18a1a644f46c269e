//! Keeps this node's record in the catalogue current: its addresses, and the newest version that it can read. While the
//! record is out of date, the node asks to be registered again. The leader may be unreachable just because the others
//! have old addresses of this node. So it asks the nodes given by `--join` as well as those in the catalogue.

use std::time::Duration;

use meridian_env::deadline;
use meridian_meta::{Command, Location, NodeSpec, Refused, Reply};
use meridian_proto::{PROTOCOL_VERSION, v1};
use meridian_types::{ClusterVersion, Code, Failure, Kind, NodeId};

use crate::call::FailureWithLeader;
use crate::identity::note_removal;
use crate::join::Membership;
use crate::join::address::check_resolves;
use crate::join::bootstrap::{JOIN_MAX, send_join};
use crate::join::duplicate::is_displaced;
use crate::meta::MetaReplica;
use crate::ticker::IDLE_EVERY;

const POLL_EVERY: Duration = Duration::from_millis(500);
const LEADER_POLL_EVERY: Duration = Duration::from_millis(50);
/// Time without a leader of the catalogue after which another node is asked what it knows of this one.
const ASK_OTHERS_AFTER: Duration = Duration::from_secs(2);

/// Registers this node whenever its record in the catalogue is out of date. Returns only an error that must end the
/// node: its registration was refused, or it was removed from the cluster.
pub(crate) async fn run(meta: &MetaReplica, membership: &Membership, join: &[String]) -> Failure {
    let failure = tokio::select! {
        biased;
        () = meta.process.raft.removed() => Failure::new(Code::Removed, Refused::Removed(meta.process.id).to_string()),
        failure = keep_registered(meta, membership, join) => failure,
    };
    if failure.code == Code::Removed {
        note_removal(&meta.env, &meta.process.dir, &failure.message).await;
    }
    failure
}

async fn keep_registered(meta: &MetaReplica, membership: &Membership, join: &[String]) -> Failure {
    let mut catalogues = meta.watch_catalogue();
    let clock = &*meta.env.clock;
    let mut ask_at = clock.now() + ASK_OTHERS_AFTER;
    let mut turn = 0;
    loop {
        catalogues.mark_unchanged();
        if meta.catalogue().is_forgotten(meta.process.id) {
            return Failure::new(Code::Removed, Refused::Removed(meta.process.id).to_string());
        }
        let mut outdated = outdated_registration(meta, membership);
        if meta.is_leader() || meta.group.hears_leader(clock.now()) {
            ask_at = clock.now() + ASK_OTHERS_AFTER;
        } else if outdated.is_none() && clock.now() >= ask_at {
            // A copy of this directory may have registered elsewhere. This node's catalogue would never hear of that.
            let others = other_addresses(meta, membership, join);
            if let Some(address) = others.get(turn % others.len().max(1))
                && is_displaced(&meta.process, &membership.advertised, address).await
            {
                outdated = Some(v1::Node { id: meta.process.id.0, ..(*membership.advertised).clone() });
            }
            (ask_at, turn) = (clock.now() + ASK_OTHERS_AFTER, turn + 1);
        }
        let is_registered = outdated.is_none();
        if let Some(at) = outdated
            && let Err(failure) = register(meta, membership, join, at).await
        {
            if is_final(&failure) {
                return failure;
            }
            tracing::warn!(node = %meta.process.id, %failure, "the addresses of this node are not known to all yet");
        }
        let pause = if is_registered { IDLE_EVERY } else { POLL_EVERY };
        drop(deadline(clock, meta.process.ticker.next(pause), catalogues.changed()).await);
    }
}

/// True if asking again would be refused in the same way.
fn is_final(failure: &Failure) -> bool {
    matches!(failure.kind(), Kind::NotAllowed | Kind::Fix) || failure.code == Code::InUse
}

/// Returns the addresses of `--join`, and then those of the other nodes in the catalogue.
fn other_addresses(meta: &MetaReplica, membership: &Membership, join: &[String]) -> Vec<String> {
    let catalogue = meta.catalogue();
    let known = catalogue.nodes().values().filter(|other| other.id != meta.process.id).map(|other| &other.addr_data);
    join.iter().chain(known).filter(|address| **address != membership.advertised.data_address).cloned().collect()
}

/// Returns this node's record if the catalogue has another one or none. The first node has its id before the catalogue
/// gives it one, so it asks without an id.
fn outdated_registration(meta: &MetaReplica, membership: &Membership) -> Option<v1::Node> {
    let catalogue = meta.catalogue();
    catalogue.formation()?;
    let at = v1::Node { id: meta.process.id.0, ..(*membership.advertised).clone() };
    match catalogue.nodes().get(&meta.process.id) {
        None => Some(v1::Node { id: 0, ..at }),
        Some(known) => {
            let known = (&known.addr_data, &known.addr_raft, &known.addr_http);
            let is_found = known == (&at.data_address, &at.raft_address, &at.http_address);
            let location = catalogue.location(meta.process.id);
            // A cluster that writes the first version stores neither these nor the versions that its nodes can read.
            let is_known = catalogue.cluster_version() == ClusterVersion::V0_1
                || (catalogue.node_version(meta.process.id) == Some(meta.process.newest)
                    && (&location.zone, &location.provider) == (&at.zone, &at.provider));
            (!is_found || !is_known).then_some(at)
        }
    }
}

async fn register(meta: &MetaReplica, membership: &Membership, join: &[String], at: v1::Node) -> Result<(), Failure> {
    check_resolves(&membership.env, &at).await?;
    if meta.is_leader() {
        return record_node(meta, at, membership.nonce, meta.process.newest)
            .await
            .map(drop)
            .map_err(|(failure, _)| failure);
    }
    let request = v1::JoinRequest {
        protocol: PROTOCOL_VERSION,
        nonce: membership.nonce,
        node: Some(at),
        cluster: meta.process.cluster.to_string(),
        forwarded: false,
        newest: meta.process.newest.number(),
    };
    let mut last = Failure::new(Code::Unreachable, "no other node is known");
    for address in &other_addresses(meta, membership, join) {
        let asked = tokio::select! {
            biased;
            asked = send_join(&membership.env, address, request.clone()) => asked,
            () = leads(meta) => return Err(Failure::new(Code::NoLeader, "this node leads now, and registers itself")),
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
async fn leads(meta: &MetaReplica) {
    while !meta.is_leader() {
        meta.env.clock.sleep(LEADER_POLL_EVERY).await;
    }
}

/// Registers a node, as leader of the catalogue: `nonce` names its directory, `at` has its addresses, and `newest`
/// is the newest version that it can read. Returns the node's id.
pub(crate) async fn record_node(
    meta: &MetaReplica,
    at: v1::Node,
    nonce: u64,
    newest: ClusterVersion,
) -> Result<NodeId, FailureWithLeader> {
    let v1::Node { id, region, zone, provider, .. } = at;
    let addr_data = at.data_address;
    let addr_raft = at.raft_address;
    let addr_http = at.http_address;
    let command = if meta.catalogue().cluster_version() > ClusterVersion::V0_1 {
        let node = NodeSpec { id: NodeId(id), region, addr_data, addr_raft, addr_http, nonce };
        Command::Register { node, location: Location { zone, provider }, newest }
    } else if id == 0 {
        Command::Join { nonce, region, addr_data, addr_raft, addr_http }
    } else {
        Command::RegisterNode(NodeSpec { id: NodeId(id), region, addr_data, addr_raft, addr_http, nonce })
    };
    match meta.command(&command, meta.env.clock.now() + JOIN_MAX).await? {
        Reply::Joined(node) => Ok(node),
        Reply::NodeRegistered => Ok(NodeId(id)),
        other => {
            let message = format!("registering a node was answered with {other:?}");
            Err((Failure::new(Code::Internal, message), None))
        }
    }
}
