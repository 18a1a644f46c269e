//! The HTTP paths for clients of InfluxDB, Prometheus and OpenTelemetry, and for operators. Answers in the format of
//! each dialect. Decides nothing about data.

mod answer; // responses of InfluxDB 1 and 2
mod body; // request bodies, bounded and decompressed
mod buckets; // /api/v2/buckets and /api/v2/orgs
mod delete; // POST /api/v2/delete
mod flux; // POST /api/v2/query
mod guard; // admission of requests
mod influxql; // /query
mod key; // Idempotency-Key
mod otlp; // POST /v1/metrics
mod parameters; // names of parameters and JSON keys
mod prometheus; // Prometheus' API for queries
mod remote_write; // POST /api/v1/write
mod unread_body; // bodies that a handler has not read
mod write; // POST /api/v2/write and /write

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use meridian_env::{Listener, serve_http};
use meridian_metrics::ProcessFigures;
use meridian_types::{Code, Failure, ShardId};
use serde::Deserialize;
use serde_json::json;

use crate::RunError;
use crate::auth::MetricsApi;
use crate::state::{RouterState, clip};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Version of InfluxDB that this server reports to clients of InfluxDB 1. They choose what they send by it.
const INFLUXDB_VERSION: &str = "1.8.10";
/// Time for which a silent connection stays open beyond the longest that a request may take.
const IDLE_GRACE: Duration = Duration::from_mins(2);

/// Serves HTTP until the router stops and all requests are answered.
pub(crate) async fn serve(router: Arc<RouterState>, listener: Box<dyn Listener>) -> Result<(), RunError> {
    let stopped = Box::pin(router.stopped());
    let request_max = router.config.query_timeout.max(router.config.request_timeout) + IDLE_GRACE;
    let clock = Arc::clone(&router.env.clock);
    serve_http(clock, listener, paths(router), request_max, stopped).await.map_err(RunError::Http)
}

fn paths(router: Arc<RouterState>) -> Router {
    let influxdb_1 = Router::new()
        .route("/write", post(write::v1))
        .route("/query", get(influxql::query).post(influxql::query))
        .route("/ping", get(ping))
        .layer(map_response(async |response| as_influxdb_1(response)));
    Router::new()
        .merge(influxdb_1)
        .route("/api/v2/write", post(write::v2))
        .route("/api/v2/delete", post(delete::v2))
        .route("/api/v2/query", post(flux::query))
        .route("/api/v2/orgs", get(buckets::organisations))
        .route("/api/v2/buckets", get(buckets::list).post(buckets::create))
        .route("/api/v2/buckets/{id}", get(buckets::show).patch(buckets::change).delete(buckets::remove))
        .merge(prometheus_paths())
        .nest("/prometheus/{database}", prometheus_paths())
        .route("/api/v1/prom/write", post(remote_write::write))
        .route("/api/v1/prom/read", post(prometheus::read))
        .route("/health", get(health))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .fallback(nothing_here)
        .method_not_allowed_fallback(nothing_here)
        .layer(from_fn_with_state(Arc::clone(&router), around_handler))
        .with_state(router)
}

/// The paths of Prometheus and OpenTelemetry, for one database.
fn prometheus_paths() -> Router<Arc<RouterState>> {
    Router::new()
        .route("/v1/metrics", post(otlp::export))
        .route("/api/v1/otlp/v1/metrics", post(otlp::export))
        .route("/api/v1/write", post(remote_write::write))
        .route("/api/v1/read", post(prometheus::read))
        .route("/api/v1/query", get(prometheus::query).post(prometheus::query))
        .route("/api/v1/query_range", get(prometheus::query_range).post(prometheus::query_range))
        .route("/api/v1/query_exemplars", get(prometheus::query_exemplars).post(prometheus::query_exemplars))
        .route("/api/v1/format_query", get(prometheus::format_query).post(prometheus::format_query))
        .route("/api/v1/series", get(prometheus::series).post(prometheus::series))
        .route("/api/v1/labels", get(prometheus::labels).post(prometheus::labels))
        .route("/api/v1/label/{label}/values", get(prometheus::label_values).post(prometheus::label_values))
        .route("/api/v1/metadata", get(prometheus::metadata).post(prometheus::metadata))
        .route("/api/v1/rules", get(prometheus::rules).post(prometheus::rules))
        .route("/api/v1/alerts", get(prometheus::alerts).post(prometheus::alerts))
        .route("/api/v1/status/buildinfo", get(prometheus::build_info).post(prometheus::build_info))
}

/// Does all that each request needs in one layer, because every layer is cloned and boxed for each of them.
async fn around_handler(State(router): State<Arc<RouterState>>, request: Request, next: Next) -> Response {
    unread_body::drain(&*router.env.clock, request, |request| guard::guard(&router, request, next)).await
}

/// Adds the headers that InfluxDB 1 puts into every response. Some of its clients fail without them.
fn as_influxdb_1(mut response: Response) -> Response {
    response.headers_mut().insert("X-Influxdb-Version", HeaderValue::from_static(INFLUXDB_VERSION));
    response.headers_mut().insert("X-Influxdb-Build", HeaderValue::from_static("OSS"));
    response
}

#[derive(Debug, Deserialize)]
struct Ping {
    verbose: Option<String>,
}

async fn ping(Query(ping): Query<Ping>) -> Response {
    let is_verbose = ping.verbose.is_some_and(|text| !matches!(&*text, "" | "0" | "false"));
    let headers = [("X-Meridian-Version", VERSION)];
    match is_verbose {
        true => (headers, Json(json!({"version": INFLUXDB_VERSION}))).into_response(),
        false => (StatusCode::NO_CONTENT, headers).into_response(),
    }
}

/// Liveness check: answers as long as the process runs.
async fn health() -> Response {
    Json(json!({"name": "meridian", "status": "pass", "version": VERSION})).into_response()
}

/// Readiness check: succeeds if at least one shard can be served, and lists those that cannot.
async fn ready(State(router): State<Arc<RouterState>>) -> Response {
    match router.ready().await {
        Ok(unserved) if unserved.is_empty() => Json(json!({"status": "ready"})).into_response(),
        Ok(unserved) => {
            let with_reason = |(shard, failure): (&ShardId, &Failure)| {
                let (shard, message) = (shard.to_string(), failure.to_string());
                json!({"shard": shard, "message": message})
            };
            let unserved: Vec<_> = unserved.iter().map(with_reason).collect();
            Json(json!({"status": "ready", "unserved": unserved})).into_response()
        }
        Err(failure) => {
            let body = json!({
                "status": "not ready",
                "code": failure.code.to_string(),
                "message": failure.message,
            });
            (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], Json(body)).into_response()
        }
    }
}

async fn metrics(State(router): State<Arc<RouterState>>, headers: HeaderMap) -> Response {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let (map_version, query_memory) = (router.cluster.map().version, router.query_memory.reserved());
    router.metrics.queries_queued.set(i64::try_from(router.queries.queued()).unwrap_or(i64::MAX));
    let page = router.metrics.page(map_version, query_memory, ProcessFigures::of(&router.env), accept);
    ([(header::CONTENT_TYPE, page.content_type)], page.text).into_response()
}

async fn nothing_here(uri: Uri) -> Response {
    let message = format!(
        "{} is not served here, or not by this method: the paths are in docs/http.md, such as POST /api/v2/write, \
         POST /api/v2/query, GET /query and GET /health",
        clip(uri.path(), 100)
    );
    let failure = Failure::new(Code::NoSuchPath, message);
    match MetricsApi::of_path(uri.path()) {
        Some(_) => prometheus::refusal(failure),
        None => answer::failure_response(&failure),
    }
}
