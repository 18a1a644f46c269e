//! The HTTP paths for clients of InfluxDB, Prometheus and OpenTelemetry, and for operators. Answers in the format of
//! each dialect. Decides nothing about data.

mod answer; // responses of InfluxDB 1 and 2
mod body; // request bodies, bounded and decompressed
mod buckets; // /api/v2/buckets and /api/v2/orgs
mod cardinality; // GET /api/cardinality
mod changes; // GET /api/changes
mod consistency; // headers of bounds and sessions
mod console; // the files of the web console
mod databases; // GET /api/databases
mod delete; // POST /api/v2/delete
mod flux; // POST /api/v2/query
mod guard; // admission of requests
mod influxql; // /query
mod key; // Idempotency-Key
mod openapi; // GET /api/openapi.json
mod otlp; // POST /v1/metrics
mod panics; // panics of handlers and bodies
mod parameters; // names of parameters and JSON keys
mod probes; // /ping, /health, /ready and /metrics
mod prometheus; // Prometheus' API for queries
mod remote_write; // POST /api/v1/write
mod status; // GET /api/status
mod unread_body; // bodies that a handler has not read
mod write; // POST /api/v2/write and /write

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderValue, Uri};
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::Response;
use axum::{Extension, Router};
use meridian_env::{Listener, serve_http};
use meridian_types::{Code, Failure};
use utoipa::IntoParams;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouterExt};
use utoipa_axum::routes;

use self::openapi::prometheus::DatabaseParameters;
use self::openapi::{DocumentCache, alias};
use crate::RunError;
use crate::auth::MetricsApi;
use crate::state::{RouterState, clip};

pub use openapi::openapi_document;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Version of InfluxDB that this server reports to clients of InfluxDB 1. They choose what they send by it.
const INFLUXDB_VERSION: &str = "1.8.10";
/// Prefix that selects a database for the paths of Prometheus and OpenTelemetry.
const DATABASE_PREFIX: &str = "/prometheus/{database}";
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
    Router::from(routes())
        .fallback(nothing_here)
        .method_not_allowed_fallback(nothing_here)
        .layer(from_fn_with_state(Arc::clone(&router), around_handler))
        .with_state(router)
}

/// All routes with their descriptions. The attribute of each handler has its path and methods.
fn routes() -> OpenApiRouter<Arc<RouterState>> {
    let database = DatabaseParameters::into_params(|| None);
    let influxdb_1 = OpenApiRouter::default()
        .routes(routes!(write::v1))
        .routes(routes!(influxql::query))
        .routes(routes!(probes::ping))
        .layer(map_response(async |response| as_influxdb_1(response)));
    let prometheus = prometheus_routes();
    OpenApiRouter::default()
        .merge(influxdb_1)
        .routes(routes!(write::v2))
        .routes(routes!(delete::v2))
        .routes(routes!(flux::query))
        .routes(routes!(buckets::organisations))
        .routes(routes!(buckets::list, buckets::create))
        .routes(routes!(buckets::show, buckets::change, buckets::remove))
        .routes(routes!(buckets::labels))
        .merge(prometheus.clone())
        .nest(DATABASE_PREFIX, prometheus)
        .routes(alias(routes!(remote_write::write), "/api/v1/prom/write", "influxdb_remote_write", &database))
        .routes(alias(routes!(prometheus::read), "/api/v1/prom/read", "influxdb_remote_read", &database))
        .routes(routes!(probes::health))
        .routes(routes!(probes::ready))
        .routes(routes!(probes::metrics))
        .routes(routes!(status::status))
        .routes(routes!(databases::list))
        .routes(routes!(cardinality::cardinality))
        .routes(routes!(changes::changes))
        .routes(routes!(console::root))
        .routes(routes!(console::folder))
        .routes(routes!(console::index))
        .routes(routes!(console::asset))
        .routes(routes!(openapi::document).layer(Extension(DocumentCache::default())))
}

/// The routes of Prometheus and OpenTelemetry, for one database.
fn prometheus_routes() -> OpenApiRouter<Arc<RouterState>> {
    OpenApiRouter::default()
        .routes(routes!(otlp::export))
        .routes(alias(routes!(otlp::export), "/api/v1/otlp/v1/metrics", "prometheus_otlp_metrics", &[]))
        .routes(routes!(remote_write::write))
        .routes(routes!(prometheus::read))
        .routes(routes!(prometheus::query))
        .routes(routes!(prometheus::query_range))
        .routes(routes!(prometheus::query_exemplars))
        .routes(routes!(prometheus::format_query))
        .routes(routes!(prometheus::series))
        .routes(routes!(prometheus::labels))
        .routes(routes!(prometheus::label_values))
        .routes(routes!(prometheus::metadata))
        .routes(routes!(prometheus::rules))
        .routes(routes!(prometheus::alerts))
        .routes(routes!(prometheus::build_info))
}

/// Does all that each request needs in one layer, because every layer is cloned and boxed for each of them.
async fn around_handler(State(router): State<Arc<RouterState>>, request: Request, next: Next) -> Response {
    let guarded = |request| guard::guard(&router, request, next);
    unread_body::drain(&*router.env.clock, request, |request| panics::catch(&router.panics, request, guarded)).await
}

/// Adds the headers that InfluxDB 1 puts into every response. Some of its clients fail without them.
fn as_influxdb_1(mut response: Response) -> Response {
    response.headers_mut().insert("X-Influxdb-Version", HeaderValue::from_static(INFLUXDB_VERSION));
    response.headers_mut().insert("X-Influxdb-Build", HeaderValue::from_static("OSS"));
    response
}

async fn nothing_here(uri: Uri) -> Response {
    let message = format!(
        "{} is not served here, or not by this method: the paths are in docs/reference/http.md, such as \
         POST /api/v2/write, POST /api/v2/query, GET /query and GET /health",
        clip(uri.path(), 100)
    );
    let failure = Failure::new(Code::NoSuchPath, message);
    match MetricsApi::of_path(uri.path()) {
        Some(_) => prometheus::refusal(failure),
        None => answer::failure_response(&failure),
    }
}
