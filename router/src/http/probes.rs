//! `GET /ping`, `/health`, `/ready` and `/metrics`. They are public, so no answer names a database.

use axum::Json;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::answer::{BodyV2, failure_response};
use super::openapi::headers::MaxStalenessHeader;
use super::{INFLUXDB_VERSION, Shared, VERSION};
use crate::consistency::ConsistencyRequest;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Ping {
    /// Asks for a body.
    #[param(value_type = Option<bool>)]
    verbose: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct Pong {
    /// The version of InfluxDB 1 that Meridian stands in for.
    version: &'static str,
}

#[derive(Debug, Serialize, ToSchema)]
struct Liveness {
    name: &'static str,
    #[schema(pattern = "^pass$")]
    status: &'static str,
    version: &'static str,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "status")]
enum Readiness {
    #[serde(rename = "ready")]
    Ready {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        unserved: Vec<UnservedShard>,
    },
    #[serde(rename = "not ready")]
    NotReady { code: String, message: String },
}

/// A shard that cannot be served, with the reason.
#[derive(Debug, Serialize, ToSchema)]
struct UnservedShard {
    shard: String,
    message: String,
}

/// Answers the ping of InfluxDB's clients.
#[utoipa::path(
    get, path = "/ping", tag = "Cluster", params(Ping),
    responses(
        (status = 200, description = "The answer with `verbose`.", body = Pong),
        (status = 204, description = "The router is running.",
            headers(("X-Influxdb-Version" = String), ("X-Meridian-Version" = String))),
        (status = 400, description = "`verbose` is given twice.", body = String),
    ),
)]
pub(super) async fn ping(Query(ping): Query<Ping>) -> Response {
    let is_verbose = ping.verbose.is_some_and(|text| !matches!(&*text, "" | "0" | "false"));
    let headers = [("X-Meridian-Version", VERSION)];
    match is_verbose {
        true => (headers, Json(Pong { version: INFLUXDB_VERSION })).into_response(),
        false => (StatusCode::NO_CONTENT, headers).into_response(),
    }
}

/// Liveness check: answers as long as the process runs.
#[utoipa::path(
    get, path = "/health", tag = "Cluster",
    responses((status = 200, description = "The router is running.", body = Liveness)),
)]
pub(super) async fn health() -> Response {
    Json(Liveness { name: "meridian", status: "pass", version: VERSION }).into_response()
}

/// Readiness check: succeeds if at least one shard can be served, and lists those that cannot.
///
/// With a bound, it is enough that reads within the bound can be served.
#[utoipa::path(
    get, path = "/ready", tag = "Cluster", params(MaxStalenessHeader),
    responses(
        (status = 200, description = "Ready.", body = Readiness),
        (status = 400, description = "The bound is malformed.", body = BodyV2),
        (status = 503, description = "Not ready.", body = Readiness, headers(("Retry-After" = u64))),
    ),
)]
pub(super) async fn ready(State(router): Shared, headers: HeaderMap) -> Response {
    let readiness = match ConsistencyRequest::from_headers(&headers).map(|request| request.max_staleness) {
        Ok(Some(bound)) => router.readiness.ready_within(bound).await,
        Ok(None) => router.readiness.ready().await,
        Err(failure) => return failure_response(&failure),
    };
    match readiness {
        Ok(unserved) => {
            let unserved = unserved
                .iter()
                .map(|(shard, failure)| UnservedShard { shard: shard.to_string(), message: failure.to_string() });
            Json(Readiness::Ready { unserved: unserved.collect() }).into_response()
        }
        Err(failure) => {
            let body = Readiness::NotReady { code: failure.code.to_string(), message: failure.message };
            (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], Json(body)).into_response()
        }
    }
}

/// Returns the metrics of this router.
#[utoipa::path(
    get, path = "/metrics", tag = "Cluster",
    responses((status = 200, description = "The metrics, in the format that `Accept` asks for.",
        content((String = "text/plain"), (String = "application/openmetrics-text")))),
)]
pub(super) async fn metrics(State(router): Shared, headers: HeaderMap) -> Response {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let page = router.diagnostics.metrics_page(accept);
    ([(header::CONTENT_TYPE, page.content_type)], page.text).into_response()
}
