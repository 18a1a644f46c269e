//! The queries and databases of InfluxDB 3's API, under `/api/v3`. `GET` changes nothing.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use meridian_influxql::InfluxqlQuery;
use meridian_proto::v1;
use meridian_sql_wire::{AnswerFormat, Parameters as SqlParameters, SqlInput, SqlRequest, SqlSession};
use meridian_types::{Failure, parse_duration};
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::answer::{BodyV1, add_retry_after, failure_status};
use super::influxql::cut;
use super::openapi::headers::{IdempotencyHeader, TraceHeader};
use super::openapi::{ErrorsV3, PolicyParameter};
use super::parameters::Parameters;
use super::write::{bad_request, traceparent};
use super::{HttpState, Peer, Shared, body};
use crate::auth::Caller;
use crate::clip::clip;
use crate::ignored_input::IgnoredInput;
use crate::query::{JsonParameters, SqlAnswer};

/// Names of the formats, with their media types.
const FORMATS: [(&str, &str, AnswerFormat); 5] = [
    ("json", "application/json", AnswerFormat::Json),
    ("jsonl", "application/jsonl", AnswerFormat::JsonLines),
    ("csv", "text/csv", AnswerFormat::Csv),
    ("pretty", "text/plain; charset=utf-8", AnswerFormat::Pretty),
    ("parquet", "application/vnd.apache.parquet", AnswerFormat::Parquet),
];

/// A query. `GET` has these as parameters of the URL, and `POST` as a JSON object.
#[derive(Default, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
#[schema(as = QueryV3)]
pub(super) struct QueryRequest {
    /// The database.
    #[param(example = "demo")]
    db: Option<String>,
    /// One statement.
    #[param(example = "SELECT * FROM sensors LIMIT 5")]
    q: Option<String>,
    /// A JSON object with the values of placeholders such as `$name`.
    #[param(value_type = Option<String>, example = r#"{"city": "oslo"}"#)]
    #[schema(value_type = Option<Object>)]
    params: Option<Box<RawValue>>,
    /// `json`, `jsonl`, `csv`, `pretty` or `parquet`. Without it, `Accept` chooses, and JSON is the default.
    #[param(example = "json")]
    format: Option<String>,
    /// Refuses a statement that would change something.
    read_only: Option<bool>,
}

/// A new database.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = DatabaseV3)]
pub(super) struct DatabaseRequest {
    /// The name of the database.
    db: String,
    /// Time for which points are kept, such as `30d`. Without it, they are kept forever.
    retention_period: Option<String>,
}

/// Runs a statement in SQL.
#[utoipa::path(
    method(get, post), path = "/api/v3/query_sql", operation_id = "query_sql", tag = "Query",
    params(QueryRequest, PolicyParameter, IdempotencyHeader, TraceHeader),
    request_body(content = Option<QueryRequest>),
    responses((status = 200, description = "The rows.", content(
        (Vec<Object> = "application/json"), (String = "application/jsonl"), (String = "text/csv"),
        (String = "text/plain"), ("application/vnd.apache.parquet"),
    )), ErrorsV3),
)]
pub(super) async fn sql(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    answer(&router, caller, request, false).await.unwrap_or_else(|failure| refusal(&failure))
}

/// Runs a statement in InfluxQL, and answers with one table.
#[utoipa::path(
    method(get, post), path = "/api/v3/query_influxql", operation_id = "query_influxql", tag = "Query",
    params(QueryRequest, PolicyParameter, IdempotencyHeader, TraceHeader),
    request_body(content = Option<QueryRequest>),
    responses((status = 200, description = "The rows.", content(
        (Vec<Object> = "application/json"), (String = "application/jsonl"), (String = "text/csv"),
        (String = "text/plain"), ("application/vnd.apache.parquet"),
    )), ErrorsV3),
)]
pub(super) async fn influxql(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    answer(&router, caller, request, true).await.unwrap_or_else(|failure| refusal(&failure))
}

/// Lists the databases, as InfluxDB 3 does.
#[utoipa::path(
    get, path = "/api/v3/configure/database", operation_id = "list_databases_v3", tag = "Databases",
    params(
        ("format" = Option<String>, Query, description = "As for a query.", example = "json"),
        ("show_deleted" = Option<bool>, Query, description = "Changes nothing, since a drop leaves no trace."),
    ),
    responses((status = 200, description = "The names, as `iox::database`.", content(
        (Vec<Object> = "application/json"), (String = "application/jsonl"), (String = "text/csv"),
        (String = "text/plain"), ("application/vnd.apache.parquet"),
    )), ErrorsV3),
)]
pub(super) async fn databases(
    State(router): Shared,
    Extension(caller): Peer,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let listed = async {
        // No database is ever only marked as deleted.
        let parameters = Parameters::of_uri(&uri, &["format", "show_deleted"])?;
        let (media_type, format) = format_of(parameters.given("format"), &headers)?;
        let text = r#"SELECT datname AS "iox::database" FROM pg_catalog.pg_database ORDER BY 1"#.to_owned();
        let context = router.auth.context(caller, router.config.query_timeout(), None);
        let request = sql_request(SqlInput::Statement(text), SqlSession::of(""), format);
        let answer = router.queries.query_own_sql(context, request).await.map_err(|error| error.to_failure())?;
        Ok(respond(media_type, answer))
    };
    listed.await.unwrap_or_else(|failure| refusal(&failure))
}

/// Creates a database, as InfluxDB 3 does.
#[utoipa::path(
    post, path = "/api/v3/configure/database", operation_id = "create_database_v3", tag = "Databases",
    request_body(content = DatabaseRequest),
    responses((status = 200, description = "It is created."), ErrorsV3),
)]
pub(super) async fn create_database(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    let created = async {
        let (parts, body) = request.into_parts();
        Parameters::of_uri(&parts.uri, &[])?;
        let context = router.auth.context(caller, router.config.request_timeout(), None);
        let (body, _held) =
            body::read_json(&router, &context, &parts.headers, body, &mut IgnoredInput::default()).await?;
        let DatabaseRequest { db: name, retention_period } = from_json(&body)?;
        let retention = retention_period.as_deref().map(parse_duration).transpose();
        let retention = retention.map_err(|error| bad_request(format!("invalid retention_period: {error}")))?;
        let request =
            v1::CreateDatabaseRequest { name, retention: retention.unwrap_or_default().nanos(), ..<_>::default() };
        router.catalogue.create_database(&context, request).await
    };
    created.await.map_or_else(|failure| refusal(&failure), |_| StatusCode::OK.into_response())
}

/// Drops a database with all its data. That is kept for its grace period, if it has one.
#[utoipa::path(
    delete, path = "/api/v3/configure/database", operation_id = "drop_database_v3", tag = "Databases",
    params(
        ("db" = String, Query, description = "The database."),
        ("hard_delete_at" = Option<String>, Query, description = "Only `now` or `default`.", example = "now"),
    ),
    responses((status = 200, description = "It is dropped."), ErrorsV3),
)]
pub(super) async fn drop_database(
    State(router): Shared,
    Extension(caller): Peer,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let dropped = async {
        let parameters = Parameters::of_uri(&uri, &["db", "hard_delete_at"])?;
        if !matches!(parameters.text("hard_delete_at"), "" | "now" | "default") {
            return Err(bad_request("hard_delete_at must be now or default; see `db alter --drop-grace`".into()));
        }
        // A header alone drops nothing, since a proxy may have added it.
        let name =
            parameters.given("db").ok_or_else(|| bad_request("the request names no database: add db=NAME".into()))?;
        if parameters.database(&router.config, &headers)?.name()? != name {
            return Err(bad_request("a header names a retention policy, and db does not: leave it out".into()));
        }
        let context = router.auth.context(caller, router.config.request_timeout(), None);
        if parameters.text("hard_delete_at") == "now" {
            let map = router.cluster.refresh(&context).await?;
            let database = map.policies().find(name).ok().and_then(|stored| map.databases.get(stored));
            if database.is_some_and(|database| map.drop_grace(database.id) > 0) {
                let remedy = "leave out hard_delete_at, or use `meridian db drop --now`";
                return Err(bad_request(format!("database {name:?} has a grace period: {remedy}")));
            }
        }
        router.catalogue.drop_database(&context, name).await
    };
    dropped.await.map_or_else(|failure| refusal(&failure), |()| StatusCode::OK.into_response())
}

/// Returns the response to a failed request.
pub(super) fn refusal(failure: &Failure) -> Response {
    let error = format!("{}: {}", failure.code, failure.message);
    add_retry_after((failure_status(failure.code), axum::Json(BodyV1 { error: &error })).into_response(), failure)
}

async fn answer(
    router: &HttpState,
    caller: Arc<Caller>,
    request: Request,
    is_influxql: bool,
) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let context = router.auth.context(caller, router.config.query_timeout(), traceparent(&parts.headers));
    // `params` stays a text, so no tree is made of the body.
    let (body, mut held) =
        body::read_form(router, &context, &parts.headers, body, &mut IgnoredInput::default()).await?;
    let url = Parameters::of_uri(&parts.uri, &["db", "bucket", "rp", "q", "params", "format", "read_only"])?;
    let sent: QueryRequest = if body.is_empty() { QueryRequest::default() } else { from_json(&body)? };
    let [text, format] = [(sent.q, "q"), (sent.format, "format")]
        .map(|(value, name)| value.or_else(|| url.given(name).map(str::to_owned)));
    let text = text.ok_or_else(|| bad_request("the request has no statement: add q".into()))?;
    let parameters = JsonParameters::new(sent.params.as_deref().map(RawValue::get).or(url.given("params")))?;
    let (media_type, format) = format_of(format.as_deref(), &parts.headers)?;
    let may_change = parts.method == Method::POST && !url.switch("read_only")? && sent.read_only != Some(true);
    let mut named = url.database(&router.config, &parts.headers)?;
    named.add("db in the body", &sent.db.unwrap_or_default())?;
    let database = named.name()?;
    let read_only_because =
        (!may_change).then(|| "the request is read-only: send it by POST, without read_only".to_owned());
    let session = SqlSession { read_only_because, ..SqlSession::of(&database) };
    let answer = if is_influxql {
        let parameters = parameters.for_influxql(&mut held)?;
        let query = InfluxqlQuery { text, database, parameters, may_change, ..InfluxqlQuery::default() };
        router
            .queries
            .query_influxql_table(context, query, sql_request(SqlInput::InfluxqlAnswer, session, format))
            .await
    } else {
        let request =
            SqlRequest { parameters: parameters.for_sql(), ..sql_request(SqlInput::Statement(text), session, format) };
        router.queries.query_sql(context, request).await
    };
    Ok(respond(media_type, answer.map_err(|error| error.to_failure())?))
}

fn sql_request(input: SqlInput, session: SqlSession, format: AnswerFormat) -> SqlRequest {
    SqlRequest { input, parameters: SqlParameters::None, session, format, describes_only: false }
}

fn from_json<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(bytes)
        .map_err(|error| bad_request(format!("invalid JSON: {}", clip(&error.to_string(), 300))))
}

fn format_of(name: Option<&str>, headers: &HeaderMap) -> Result<(&'static str, AnswerFormat), Failure> {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let found = match name.map(|name| if name == "json_lines" { "jsonl" } else { name }) {
        Some(name) => FORMATS.into_iter().find(|known| known.0.eq_ignore_ascii_case(name)).ok_or_else(|| {
            bad_request(format!("format is {:?}: use json, jsonl, csv, pretty or parquet", clip(name, 32)))
        })?,
        None => {
            let mut offers = accept.split(',').map(|offer| offer.split(';').next().unwrap_or_default().trim());
            let known = |offer| FORMATS.into_iter().find(|known| known.1.split(';').next() == Some(offer));
            offers.find_map(known).unwrap_or_else(|| FORMATS[0].clone())
        }
    };
    Ok((found.1, found.2))
}

/// Sends an answer. If it breaks off, the reason follows and the connection is cut, which no client takes for an end.
fn respond(media_type: &'static str, answer: SqlAnswer) -> Response {
    let parts = answer.into_data().flat_map(|part| match part {
        Ok(part) => stream::iter([Ok(part)]).left_stream(),
        Err(failure) => {
            let reason = format!("\n{}: {}\n", failure.code, failure.message);
            stream::iter([Ok(reason.into())]).chain(stream::once(cut(failure))).right_stream()
        }
    });
    ([(header::CONTENT_TYPE, media_type)], Body::from_stream(parts)).into_response()
}
