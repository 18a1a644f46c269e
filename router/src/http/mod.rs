//! The HTTP paths for clients of InfluxDB, Prometheus and OpenTelemetry, and for operators. Answers in the format of
//! each dialect. Decides nothing about data.

mod answer; // responses of InfluxDB 1 and 2
mod body; // request bodies, bounded and decompressed
mod buckets; // /api/v2/buckets, /api/v2/dbrps and /api/v2/orgs
mod cardinality; // GET /api/cardinality
mod changes; // GET /api/changes
mod compression; // gzip of answers
mod consistency; // headers of bounds and sessions
mod console; // the files of the web console
mod databases; // GET /api/databases
mod delete; // POST /api/v2/delete
mod flux; // POST /api/v2/query
mod graphql; // /graphql
mod guard; // admission of requests
mod import; // POST /api/import
mod influxdb3; // queries and databases under /api/v3
mod influxql; // /query
mod jobs; // GET /api/jobs
mod mimir; // /prometheus without a database
mod openapi; // GET /api/openapi.json
mod otlp; // POST /v1/metrics
mod overview; // GET /api/overview
mod panics; // panics of handlers and bodies
mod parameters; // names of parameters and JSON keys
mod probes; // /ping, /health, /ready and /metrics
mod prometheus; // Prometheus' API for queries
mod query_log; // GET /api/query-log
mod remote_write; // POST /api/v1/write
mod routes; // routes with their roles
mod sign_in; // /api/v2/setup, signin and signout
mod status; // GET /api/status
mod tasks; // /api/v2/tasks
mod tokens; // /api/tokens
mod unread_body; // bodies that a handler has not read
mod websocket; // GET /api/ws
mod write; // POST /api/v2/write, /write and /api/v3/write_lp

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router};
use meridian_env::{Listener, UrlRest, serve_http};
use meridian_types::Access::{Delete, Read, Write};
use meridian_types::{Code, Failure, Timestamp};
use tokio::sync::{Semaphore, watch};
use tower::ServiceExt;
use utoipa::IntoParams;
use utoipa_axum::router::UtoipaMethodRouterExt;
use utoipa_axum::routes;

use self::openapi::prometheus::DatabaseParameters;
use self::openapi::{DocumentCache, alias};
use self::prometheus::ruler;
use self::routes::ErrorFormat::{
    Flight, Graphql, Influxdb3, Influxql, Json, Otlp, Prometheus, RemoteWrite, WriteV1, WriteV2,
};
use self::routes::{Handlers, Routes, Rule, Rules};
use crate::auth::Caller;
use crate::auth::Requirement::{Admin, AnyRole, Monitor, Nothing, Public, Role, Unserved};
use crate::buffers::BufferPool;
use crate::clip::clip;
use crate::grpc::{CountedService, FlightService};
use crate::ignored_input::IgnoredInputLog;
use crate::services::Services;
use crate::status::SharedPoll;

pub use openapi::openapi_document;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Version of InfluxDB that this server reports to clients of InfluxDB 1. They choose what they send by it.
const INFLUXDB_VERSION: &str = "1.8.10";
/// Time for which a silent connection stays open beyond the longest that a request may take.
const IDLE_GRACE: Duration = Duration::from_mins(2);

/// The path of Prometheus that is answered with the way to delete series here.
const DELETE_SERIES: &str = "/api/v1/admin/tsdb/delete_series";
/// The methods of Flight. Clients of InfluxDB 3 call them at the address to which they write.
const FLIGHT: &str = "/arrow.flight.protocol.FlightService/{method}";

const PROMETHEUS_READ: Rule = Rule::read(Role(Read), Prometheus);
const REMOTE_WRITE: Rule = Rule::change(Role(Write), RemoteWrite);

/// The services, and the state that only HTTP has.
#[derive(Debug)]
struct HttpState {
    services: Arc<Services>,
    rules: Rules,
    buffers: BufferPool,
    status_poll: SharedPoll,
    overview_poll: SharedPoll,
    /// One permit for each import that may run.
    imports: Arc<Semaphore>,
    /// Each open WebSocket has a receiver.
    open_sockets: watch::Sender<()>,
    ignored_input: IgnoredInputLog,
    started: Timestamp,
}

/// Extracts the state in a handler.
type Shared = State<Arc<HttpState>>;
/// Extracts the caller that the guard has admitted.
type Peer = Extension<Arc<Caller>>;

impl Deref for HttpState {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.services
    }
}

/// Serves HTTP until the router stops, all requests are answered and all WebSockets are closed.
pub(crate) async fn serve(services: Arc<Services>, listener: Box<dyn Listener>) -> std::io::Result<()> {
    let stopped = Box::pin(services.shutdown.stopped());
    let config = Arc::clone(&services.config);
    let request_max = move || config.query_timeout().max(config.request_timeout()) + IDLE_GRACE;
    let (clock, ignored_input) = (Arc::clone(&services.env.clock), IgnoredInputLog::new(&services));
    let ((handlers, rules), budget) = (routes().into_parts(), services.budget.queries.clone());
    let open_sockets = watch::Sender::new(());
    let state = Arc::new(HttpState {
        services,
        rules,
        buffers: <_>::default(),
        status_poll: SharedPoll::new(status::POLL_EVERY),
        overview_poll: SharedPoll::new(overview::POLL_EVERY),
        imports: Arc::new(Semaphore::new(import::IMPORTS_MAX)),
        open_sockets: open_sockets.clone(),
        ignored_input,
        started: clock.wall(),
    });
    let paths = Router::from(handlers)
        .route(FLIGHT, post(flight))
        .fallback(fallback)
        .method_not_allowed_fallback(fallback)
        .layer(from_fn_with_state(Arc::clone(&state), around_handler))
        .with_state(state);
    serve_http(clock, listener, mimir::add_paths(paths), request_max, Some(budget), stopped).await?;
    open_sockets.closed().await;
    Ok(())
}

/// All routes, each with its role, error format and consistency. The attribute of a handler has its path and methods.
fn routes() -> Routes {
    let database = DatabaseParameters::into_params(|| None);
    let influxdb_1 = |handlers: Handlers| handlers.layer(map_response(async |response| as_influxdb_1(response)));
    let influxdb_write = alias(routes!(remote_write::write), "/api/v1/prom/write", "influxdb_remote_write", &database);
    let influxdb_read = alias(routes!(prometheus::read), "/api/v1/prom/read", "influxdb_remote_read", &database);
    let (probe, public) = (Rule::plain(Nothing, Json), Rule::plain(Public, Json));
    let (task_read, task_change) = (Rule::plain(AnyRole, Json), Rule::plain(Role(Write), Json));
    console_routes()
        .serve(routes!(write::v2), Rule::change(Role(Write), WriteV2))
        .serve(influxdb_1(routes!(write::v1)), Rule::change(Role(Write), WriteV1))
        .serve(influxdb_1(routes!(influxql::query)), Rule::read(AnyRole, Influxql))
        .serve(influxdb_1(routes!(probes::ping)), probe)
        .serve(routes!(delete::v2), Rule::change(Role(Delete), Json))
        .serve(routes!(flux::query), Rule::read(Role(Read), Json))
        .serve(routes!(write::v3), Rule::change(Role(Write), WriteV1))
        .serve(routes!(influxdb3::sql), Rule::read(Role(Read), Influxdb3))
        .serve(routes!(influxdb3::influxql), Rule::read(AnyRole, Influxdb3))
        .serve(routes!(influxdb3::databases), Rule::read(AnyRole, Influxdb3))
        .serve(routes!(influxdb3::create_database), Rule::change(Admin, Influxdb3))
        .serve(routes!(influxdb3::drop_database), Rule::change(Admin, Influxdb3).refusing_key())
        // Its handler is added beside these, because OpenAPI cannot describe it.
        .not_found(&[Method::POST], FLIGHT, Rule::plain(AnyRole, Flight))
        .serve(routes!(buckets::organisations), Rule::read(AnyRole, Json))
        .serve(routes!(buckets::list), Rule::read(AnyRole, Json))
        .serve(routes!(buckets::create), Rule::change(Admin, Json))
        .serve(routes!(buckets::show), Rule::read(AnyRole, Json))
        .serve(routes!(buckets::change), Rule::change(Admin, Json).refusing_key())
        .serve(routes!(buckets::remove), Rule::change(Admin, Json))
        .serve(routes!(buckets::labels), Rule::read(AnyRole, Json))
        .serve(routes!(buckets::mappings::list), Rule::read(AnyRole, Json))
        .serve(routes!(buckets::mappings::confirm), Rule::change(Admin, Json))
        .serve(routes!(sign_in::setup), probe)
        .serve(routes!(sign_in::sign_in), Rule::plain(AnyRole, Json))
        .serve(routes!(sign_in::sign_out), Rule::plain(AnyRole, Json))
        .serve(routes!(tasks::list), task_read)
        .serve(routes!(tasks::create), task_change.refusing_key())
        .serve(routes!(tasks::show), task_read)
        .serve(routes!(tasks::change), task_change.refusing_key())
        .serve(routes!(tasks::remove), task_change)
        .serve(routes!(tasks::labels), task_read)
        .serve(routes!(tasks::runs::list), task_read)
        .serve(routes!(tasks::runs::request), task_change.refusing_key())
        .serve(routes!(tasks::runs::show), task_read)
        .serve(routes!(tasks::runs::cancel), task_change)
        .serve(routes!(tasks::runs::retry), task_change.refusing_key())
        .serve(routes!(tasks::runs::logs), task_read)
        .serve(routes!(tasks::runs::logs_of_run), task_read)
        .serve(influxdb_write, REMOTE_WRITE)
        .serve(influxdb_read, PROMETHEUS_READ)
        .serve_with_prefix(prometheus_routes())
        .serve(routes!(probes::health), probe)
        .serve(routes!(probes::ready), probe)
        .serve(routes!(probes::metrics), probe)
        .serve(routes!(status::status), Rule { is_urgent: true, ..Rule::plain(Monitor, Json) })
        .serve(routes!(databases::list), Rule::read(AnyRole, Json))
        .serve(routes!(cardinality::cardinality), Rule::read(Role(Read), Json))
        .serve(routes!(changes::changes), Rule::plain(Role(Read), Json))
        .serve(routes!(websocket::open), Rule::plain(AnyRole, Json).refusing_key())
        .serve(routes!(graphql::query_in_url, graphql::query), Rule::read(Role(Read), Graphql))
        .serve(routes!(openapi::document).layer(Extension(DocumentCache::default())), public)
}

/// The files of the console, and the routes that only it has a use for.
fn console_routes() -> Routes {
    let (public, admin) = (Rule::plain(Public, Json), Rule::plain(Admin, Json));
    Routes::default()
        .serve(routes!(console::root), public)
        .serve(routes!(console::folder), public)
        .serve(routes!(console::index), public)
        .serve(routes!(console::asset), public)
        .serve(routes!(overview::overview), Rule { is_urgent: true, ..Rule::plain(Monitor, Json) })
        .serve(routes!(query_log::list), Rule { is_urgent: true, ..Rule::plain(AnyRole, Json) })
        .serve(routes!(import::import), Rule::plain(Role(Write), Json).refusing_key())
        .serve(routes!(jobs::list), admin)
        .serve(routes!(tokens::list, tokens::create), admin)
        .serve(routes!(tokens::revoke), admin.refusing_key())
}

/// The routes of Prometheus and OpenTelemetry, for one database.
fn prometheus_routes() -> Routes {
    let (export, reads) = (Rule::change(Role(Write), Otlp), [Method::GET, Method::POST]);
    let (ruler_read, ruler_change) =
        (Rule::plain(Role(Read), Prometheus), Rule::plain(Admin, Prometheus).refusing_key());
    Routes::default()
        .serve(routes!(otlp::export), export)
        .serve(alias(routes!(otlp::export), "/api/v1/otlp/v1/metrics", "prometheus_otlp_metrics", &[]), export)
        .serve(alias(routes!(otlp::export), "/otlp/v1/metrics", "mimir_otlp_metrics", &[]), export)
        .serve(routes!(remote_write::write), REMOTE_WRITE)
        .serve(alias(routes!(remote_write::write), "/api/v1/push", "mimir_remote_write", &[]), REMOTE_WRITE)
        .serve(alias(routes!(remote_write::write), "/api/v1/receive", "thanos_remote_write", &[]), REMOTE_WRITE)
        .serve(routes!(prometheus::federate), PROMETHEUS_READ)
        .serve(routes!(prometheus::read), PROMETHEUS_READ)
        .serve(routes!(prometheus::query), PROMETHEUS_READ)
        .serve(routes!(prometheus::query_range), PROMETHEUS_READ)
        .serve(routes!(prometheus::query_exemplars), PROMETHEUS_READ)
        .serve(routes!(prometheus::format_query), PROMETHEUS_READ)
        .serve(routes!(prometheus::parse_query), PROMETHEUS_READ)
        .serve(routes!(prometheus::series), PROMETHEUS_READ)
        .serve(routes!(prometheus::labels), PROMETHEUS_READ)
        .serve(routes!(prometheus::label_values), PROMETHEUS_READ)
        .serve(routes!(prometheus::metadata), PROMETHEUS_READ)
        .serve(routes!(prometheus::rules::rules), PROMETHEUS_READ)
        .serve(routes!(prometheus::rules::alerts), PROMETHEUS_READ)
        .serve(routes!(ruler::namespaces), ruler_read)
        .serve(routes!(ruler::namespace), ruler_read)
        .serve(routes!(ruler::group), ruler_read)
        .serve(routes!(ruler::put_group, ruler::remove_namespace), ruler_change)
        .serve(routes!(ruler::remove_group), ruler_change)
        .serve(routes!(prometheus::status::build_info), PROMETHEUS_READ)
        .serve(routes!(prometheus::status::config), PROMETHEUS_READ)
        .serve(routes!(prometheus::status::flags), PROMETHEUS_READ)
        .serve(routes!(prometheus::status::runtime_info), PROMETHEUS_READ)
        .serve(routes!(prometheus::status::tsdb), PROMETHEUS_READ)
        .serve(routes!(prometheus::status::features), PROMETHEUS_READ)
        .serve(routes!(prometheus::status::healthy), Rule::plain(Nothing, Json))
        .serve(routes!(prometheus::status::ready), Rule::plain(Nothing, Json))
        // Near misses need only the role of the route that was meant. Other paths of this API have its error format.
        .not_found(&[Method::POST], "/api/v1/prom/write", REMOTE_WRITE)
        .not_found(&reads, "/api/v1/prom/read", PROMETHEUS_READ)
        .not_found(&reads, "/api/v1/read", PROMETHEUS_READ)
        .not_found(&reads, "/api/v1/label/values", PROMETHEUS_READ)
        .not_found(&reads, "/api/v1/label/{*label}/values", PROMETHEUS_READ)
        .not_found(&[Method::POST, Method::PUT], DELETE_SERIES, Rule::plain(Role(Delete), Prometheus))
        .not_found(&[], "/api/v1/{*path}", Rule::plain(Unserved, Prometheus))
}

/// Does all that each request needs in one layer, because every layer is cloned and boxed for each of them.
async fn around_handler(State(router): Shared, request: Request, next: Next) -> Response {
    let rule = router.rules.of(request.method(), request.uri().path());
    let is_prometheus = rule.errors == Prometheus;
    // Only the parameters of Prometheus' API are read to the end of so long a URL.
    if request.extensions().get::<UrlRest>().is_some() && !(is_prometheus && request.method() == Method::GET) {
        return (StatusCode::URI_TOO_LONG, "the URL is over the limit of 65,534 bytes: send a form by POST\n")
            .into_response();
    }
    let compresses = is_prometheus && compression::accepts_gzip(request.headers());
    let guarded = |request| guard::guard(&router, rule, request, next);
    let caught = |request| panics::catch(&router.panics, rule.errors, request, guarded);
    let response = unread_body::drain(&*router.env.clock, request, caught).await;
    if compresses { compression::compress(&router.env.work, response) } else { response }
}

/// Adds the headers that InfluxDB 1 puts into every response. Some of its clients fail without them.
fn as_influxdb_1(mut response: Response) -> Response {
    response.headers_mut().insert("X-Influxdb-Version", HeaderValue::from_static(INFLUXDB_VERSION));
    response.headers_mut().insert("X-Influxdb-Build", HeaderValue::from_static("OSS"));
    response
}

async fn flight(State(router): Shared, request: Request) -> Response {
    let service = CountedService(router.budget.clone(), FlightService(Arc::clone(&router.services)));
    let Ok(response) = service.oneshot(request.map(tonic::body::Body::new)).await;
    response.into_response()
}

async fn fallback(State(router): Shared, method: Method, uri: Uri) -> Response {
    nothing_here(router.rules.of(&method, uri.path()), &uri)
}

fn nothing_here(rule: Rule, uri: &Uri) -> Response {
    let remedy = "the paths are in docs/reference/http.md, such as POST /api/v2/write, POST /api/v2/query, \
                  GET /query and GET /health";
    let message = format!("{} is not served here, or not by this method: {remedy}", clip(uri.path(), 100));
    let deletes =
        "series are deleted by InfluxQL: send DELETE FROM \"METRIC\" WHERE \"LABEL\" = 'VALUE' to POST /query?db=NAME";
    let failure = Failure::new(Code::NoSuchPath, if uri.path().ends_with(DELETE_SERIES) { deletes } else { &message });
    match rule.errors {
        Prometheus | RemoteWrite | Otlp => prometheus::refusal(failure),
        Influxdb3 => influxdb3::refusal(&failure),
        Graphql => graphql::refusal(&failure),
        Json | WriteV1 | WriteV2 | Influxql | Flight => answer::failure_response(&failure),
    }
}
