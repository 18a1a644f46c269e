//! The gRPC health service. Its status is that of `/ready`, for the router as a whole and for each of its services.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use tonic::server::NamedService;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::{AdminServer, DataServer, admin, data};
use crate::services::Services;

/// Interval between two checks for clients that watch the status.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct HealthService(pub(super) Arc<Services>);

fn check_name(request: &Request<HealthCheckRequest>) -> Result<(), Status> {
    let known = ["", DataServer::<data::Data>::NAME, AdminServer::<admin::Admin>::NAME];
    let name = &request.get_ref().service;
    match known.contains(&name.as_str()) {
        true => Ok(()),
        false => {
            Err(Status::not_found(format!("there is no service {name:?}: ask for {:?} or {:?}", known[1], known[2])))
        }
    }
}

async fn status(router: &Services) -> ServingStatus {
    if router.readiness.ready().await.is_ok() { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl Health for HealthService {
    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        check_name(&request)?;
        Ok(Response::new(response(status(&self.0).await)))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    /// Streams the current status and every change. Ends after it has reported that the router shuts down, because the
    /// shutdown waits for all calls.
    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        check_name(&request)?;
        let changes = futures::stream::unfold((Arc::clone(&self.0), None), |(router, reported)| async move {
            loop {
                if reported == Some(ServingStatus::NotServing) && router.shutdown.is_stopping() {
                    return None;
                }
                let status = status(&router).await;
                if reported != Some(status) {
                    return Some((Ok(response(status)), (router, Some(status))));
                }
                tokio::select! {
                    () = router.shutdown.stopped(), if !router.shutdown.is_stopping() => {}
                    () = router.env.clock.sleep(CHECK_INTERVAL) => {}
                }
            }
        });
        Ok(Response::new(changes.boxed()))
    }
}
