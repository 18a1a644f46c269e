//! `GET /api/overview`: the load of the last hour. Needs no quorum. All viewers share one poll of the processes.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use meridian_client::LoadHistory;
use meridian_env::{Class, Context};

use super::answer::failure_response;
use super::openapi::ErrorsV2;
use super::parameters::Parameters;
use super::{HttpState, Shared};
use crate::diagnostics::LoadOverview;

/// Shortest time between two polls. An earlier one would find no new sample.
pub(super) const POLL_EVERY: Duration = Duration::from_secs(LoadHistory::STEP_SECONDS.unsigned_abs());

/// Returns the load of the cluster in the last hour.
///
/// Each process keeps its own history in memory, so that of a process that has restarted or is down is missing.
#[utoipa::path(
    get, path = "/api/overview", operation_id = "overview", tag = "Cluster",
    responses((status = 200, description = "The load in steps of five seconds.", body = LoadOverview), ErrorsV2),
)]
pub(super) async fn overview(State(router): Shared, uri: Uri) -> Response {
    let polled = async {
        Parameters::of_uri(&uri, &[])?;
        let polling = router.panics.clone().catch_owned(poll(Arc::clone(&router)));
        router.overview_poll.join_or_start(&router.env, polling).await
    };
    let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    polled.await.map_or_else(|failure| failure_response(&failure), |(json, _)| (headers, json).into_response())
}

async fn poll(router: Arc<HttpState>) -> Bytes {
    let context = Context::own(router.env.clock.now() + router.config.request_timeout());
    let overview = router.diagnostics.overview(&context).await;
    let serialize = move || serde_json::to_vec(&overview).expect("strings and numbers are always JSON").into();
    meridian_env::run(&*router.env.work, Class::Control, serialize).await
}
