//! Listeners of a node. gRPC for routers, operators and joining nodes is served from the start; gRPC for peers once
//! there are replicas to call.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meridian_env::{Env, GuardLayer, Listener, deadline, incoming};
use meridian_proto::v1::cold_tier_server::ColdTierServer;
use meridian_proto::v1::operations_server::OperationsServer;
use meridian_proto::v1::relay_server::RelayServer;
use meridian_proto::{DESCRIPTORS, HEALTH_DISK};
use meridian_raft::Groups;
use meridian_types::{CertificateRole, limits};
use tokio::sync::watch;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use crate::join::Phase;
use crate::service::{NodeService, PeerGuard, check_role};

/// Time between two pings to a caller. Callers ping more often while they wait, so this only finds those that are gone.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Longest wait for the first call on a connection that is turned away.
const FIRST_CALL_MAX: Duration = Duration::from_millis(500);
/// Most open calls on one connection. After a pause of this node, its callers may have cancelled as many. All scans
/// that a router can have open take half of them, so those that wait for a slow client keep no other call out.
const STREAMS_MAX: u32 = (2 * limits::QUERIES_RUNNING_MAX * limits::QUERY_OPEN_SCANS_MAX) as u32;

/// Serves peers until the node is gone, and then tells every peer to close its connection. An open connection would
/// answer for replicas that no longer run.
pub(crate) async fn peers(env: Env, listener: Box<dyn Listener>, groups: Groups, mut gone: watch::Receiver<bool>) {
    let server = server().layer(GuardLayer(PeerGuard(env))).add_routes(groups.service());
    let server = server.serve_with_incoming_shutdown(incoming(listener).boxed(), async move {
        drop(gone.wait_for(|gone| *gone).await);
    });
    if let Err(error) = server.await {
        tracing::error!(%error, "the service for peers ended");
    }
}

/// Accepts connections, notes whom they call, and closes them. There is no replica to call yet.
pub(crate) async fn turn_away(listener: &mut dyn Listener, service: &NodeService) -> std::convert::Infallible {
    let clock = &*service.env.clock;
    let affiliation = &service.membership.affiliation;
    let mut calls = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            accepted = listener.accept() => match accepted {
                Ok(conn) if check_role(&service.env, &conn.peer, &[CertificateRole::Node], "").is_err() => {}
                Ok(conn) => calls.push(deadline(clock, clock.now() + FIRST_CALL_MAX, conn.first_call())),
                Err(error) => tracing::debug!(%error, "a connection could not be turned away"),
            },
            Some(call) = calls.next() => call.iter().flatten().for_each(|call| affiliation.note_call(call)),
        }
    }
}

/// Serves routers, operators and joining nodes. Ends when it is told to close and all calls are answered.
pub(crate) async fn data(listener: Box<dyn Listener>, service: NodeService, mut closing: watch::Receiver<bool>) {
    let (health, health_service) = tonic_health::server::health_reporter();
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    // Older tools, such as grpcurl 1.8, know only the alpha version.
    let v1 = reflection().build_v1();
    let v1alpha = reflection().build_v1alpha();
    let server = server()
        .layer(GuardLayer(service.clone()))
        .add_service(service.shards_server())
        .add_service(service.admin_server())
        .add_service(service.backups_server())
        .add_service(ColdTierServer::new(service.clone()))
        .add_service(OperationsServer::new(service.clone()).max_decoding_message_size(limits::MESSAGE_BYTES_MAX))
        .add_service(RelayServer::new(service.clone()).max_decoding_message_size(limits::MESSAGE_BYTES_MAX))
        .add_service(service.continuous_queries_server())
        .add_service(service.rule_store_server())
        .add_service(service.task_store_server())
        .add_service(health_service)
        .add_service(v1.expect("the descriptors were made by the build of this binary"))
        .add_service(v1alpha.expect("the descriptors were made by the build of this binary"))
        .serve_with_incoming_shutdown(incoming(listener).boxed(), async move {
            // If the sender is gone, the node is gone too.
            drop(closing.wait_for(|closing| *closing).await);
        });
    let ended = tokio::select! {
        biased;
        ended = server => ended,
        never = tell_disk(health.clone(), service.clone()) => match never {},
        never = tell_health(health, service) => match never {},
    };
    if let Err(error) = ended {
        tracing::error!(%error, "the service for routers ended");
    }
}

/// Reports the node's health to load balancers: serving while it belongs to a cluster and is not about to end.
async fn tell_health(health: HealthReporter, service: NodeService) -> std::convert::Infallible {
    let mut phases = service.membership.phases();
    loop {
        let is_member = matches!(&*phases.borrow_and_update(), Phase::Member(..));
        let status = if is_member { ServingStatus::Serving } else { ServingStatus::NotServing };
        health.set_service_status("", status).await;
        if phases.changed().await.is_err() {
            std::future::pending::<!>().await;
        }
    }
}

/// Reports to routers whether the disk is full.
async fn tell_disk(health: HealthReporter, service: NodeService) -> std::convert::Infallible {
    let mut levels = service.disk.levels();
    loop {
        let status = if service.disk.check().is_ok() { ServingStatus::Serving } else { ServingStatus::NotServing };
        health.set_service_status(HEALTH_DISK, status).await;
        levels.changed().await.expect("the service holds the sender");
    }
}

fn server() -> Server {
    let settings = meridian_env::ChannelSettings::default();
    Server::builder()
        .initial_stream_window_size(settings.stream_window)
        .initial_connection_window_size(settings.connection_window)
        .max_frame_size(Some(settings.frame_bytes_max))
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(settings.keep_alive_timeout))
        .max_concurrent_streams(STREAMS_MAX)
        .http2_max_pending_accept_reset_streams(Some(STREAMS_MAX as usize))
}
