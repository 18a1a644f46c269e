//! `/graphql`: names, rows and windows, read-only. Each list of rows is a `Select`, as over gRPC.
//!
//! Resolvers are pure. They note the reads that they lack, and the query runs again once these are answered. So no
//! answer is built on a thread that serves connections, and fields that fragments repeat see the same rows.

mod filter; // the arguments of rows and windows
mod reads; // the reads of one request, and its memory
mod schema; // types and resolvers
mod shape; // limits on a document, and the size of its objects
mod value; // the scalar for values of fields

use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use juniper::{FieldError, GraphQLError, IntoFieldError, Variables};
use meridian_env::{Class, run};
use meridian_types::{Code, Failure, Reservation, limits};
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::json;
use serde_json::value::RawValue;
use utoipa::{IntoResponses, ToSchema};

use self::reads::{FieldFailure, Reads};
use self::schema::Schema;
use self::shape::DocumentShape;
use super::answer::{add_retry_after, failure_status};
use super::parameters::Parameters;
use super::write::{bad_request, traceparent};
use super::{HttpState, Peer, Shared, body};
use crate::auth::RequestContext;
use crate::budget::{counted, parsed_bytes};
use crate::clip::clip;
use crate::ignored_input::IgnoredInput;
use crate::named_database::NamedDatabase;

/// Mistakes of an invalid document that are reported.
const ERRORS_MAX: usize = 20;

/// A request of GraphQL.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct GraphqlRequest {
    /// The document.
    #[schema(example = "{ databases }")]
    query: String,
    /// The operation to run, if the document has several.
    operation_name: Option<String>,
    #[serde(default, deserialize_with = "variables")]
    #[schema(value_type = Option<Object>)]
    variables: Option<Variables>,
    /// Has no effect.
    #[serde(rename = "extensions")]
    #[schema(value_type = Option<Object>)]
    _extensions: Option<IgnoredAny>,
    /// Has no effect. Relay sends it beside the document.
    #[serde(rename = "id")]
    #[schema(value_type = Option<String>)]
    _id: Option<IgnoredAny>,
}

/// Reason why a request has no `data`, not even null.
enum Unanswered {
    Invalid(GraphQLError),
    Failed(Failure),
}

/// The responses, which all have the form of GraphQL.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "this type only describes")]
enum GraphqlResponses {
    /// Either all `data`, or the `errors` of a field that has failed.
    #[response(status = 200)]
    Answer(serde_json::Value),
    /// The request is invalid.
    #[response(status = 400)]
    Invalid(serde_json::Value),
    /// The token is missing or invalid.
    #[response(status = 401)]
    Unauthenticated(serde_json::Value),
    /// The token may read no database.
    #[response(status = 403)]
    Forbidden(serde_json::Value),
    /// The request is over a limit.
    #[response(status = 413)]
    OverLimit(serde_json::Value),
    /// The router is overloaded or not ready.
    #[response(status = 503)]
    Unavailable(serde_json::Value),
}

/// Answers a query of GraphQL that is in the URL.
#[utoipa::path(
    get, path = "/graphql", operation_id = "graphql", tag = "Query",
    params(
        ("query" = String, Query, description = "The document.", example = "query Names { databases }"),
        ("operationName" = Option<String>, Query, description = "The operation to run.", example = "Names"),
        ("variables" = Option<String>, Query, description = "A JSON object.", example = "{}"),
        ("extensions" = Option<String>, Query, description = "Has no effect.", example = "{}"),
    ),
    responses(GraphqlResponses),
)]
pub(super) async fn query_in_url(router: Shared, caller: Peer, request: Request) -> Response {
    query(router, caller, request).await
}

/// Answers a query of GraphQL. Introspection describes the schema.
#[utoipa::path(
    post, path = "/graphql", operation_id = "graphql", tag = "Query",
    request_body = GraphqlRequest, responses(GraphqlResponses),
)]
pub(super) async fn query(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    let context = router.auth.context(caller, router.config.query_timeout(), traceparent(request.headers()));
    match answer(&router, &context, request).await {
        Ok(response) => response,
        Err(Unanswered::Failed(failure)) => refusal(&failure),
        Err(Unanswered::Invalid(error)) => {
            (StatusCode::BAD_REQUEST, axum::Json(json!({"errors": error}))).into_response()
        }
    }
}

/// Returns the response to a request that was not run.
pub(super) fn refusal(failure: &Failure) -> Response {
    let error: FieldError = FieldFailure(failure.clone()).into_field_error();
    let errors = json!({"errors": [{"message": error.message(), "extensions": error.extensions()}]});
    add_retry_after((failure_status(failure.code), axum::Json(errors)).into_response(), failure)
}

async fn answer(router: &HttpState, context: &RequestContext, request: Request) -> Result<Response, Unanswered> {
    let (request, _held) = read_request(router, context, request).await?;
    let work = &*router.env.work;
    let checking = run(work, Class::LongScan, move || {
        let schema = shape::with_limits(schema::schema());
        DocumentShape::of(&schema, &request).map(|shape| (Arc::new((schema, request)), shape))
    });
    let (operation, shape) = checking.await?;
    let mut reads = Reads::new(&router.budget.queries, shape, router.env.clock.wall())?;
    loop {
        let operation = Arc::clone(&operation);
        let text;
        (text, reads) = run(work, Class::LongScan, move || (execute(&operation.0, &operation.1, &reads), reads)).await;
        if let Some(text) = text? {
            drop(reads);
            let text = counted(&router.budget.queries, text.into())?;
            return Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response());
        }
        reads.answer_all(router, context).await;
    }
}

async fn read_request(
    router: &HttpState,
    context: &RequestContext,
    request: Request,
) -> Result<(GraphqlRequest, Reservation), Failure> {
    let (parts, body) = request.into_parts();
    NamedDatabase::default().with_headers(&router.config, &parts.headers)?.refuse("name the database in the query")?;
    if parts.method != Method::POST {
        let held = router.budget.queries.reserve(parsed_bytes(parts.uri.query().map_or(0, str::len)))?;
        return Ok((request_in(&parts.uri)?, held));
    }
    Parameters::of_uri(&parts.uri, &[])?;
    let (budget, mut ignored) = (&router.budget.queries, IgnoredInput::default());
    let (json, mut held) = body::read(router, budget, context, &parts.headers, body, &mut ignored).await?;
    let (bytes, max) = (json.len(), limits::GRAPHQL_REQUEST_BYTES_MAX);
    if bytes > max {
        let text = format!("the request has {bytes} bytes, over the limit of {max}: split the query");
        return Err(Failure::new(Code::OverLimit, text));
    }
    held.add(parsed_bytes(bytes))?;
    let invalid =
        |why: &str| bad_request(format!(r#"{why}: send one JSON object, such as {{"query": "{{ databases }}"}}"#));
    if json.trim_ascii_start().starts_with(b"[") {
        return Err(invalid("batches are not supported"));
    }
    let mut request: GraphqlRequest = serde_json::from_slice(&json)
        .map_err(|error| invalid(&format!("the body is invalid: {}", clip(&error.to_string(), 300))))?;
    request.operation_name.take_if(|name| name.is_empty());
    Ok((request, held))
}

/// Reads the variables. Some clients send their JSON as a string, and PHP sends an empty object as a list.
fn variables<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Variables>, D::Error> {
    let given = <&RawValue>::deserialize(json)?.get();
    let unquoted: Option<String> = serde_json::from_str(given).ok();
    match unquoted.as_deref().unwrap_or(given).trim() {
        "" | "[]" => Ok(None),
        json => serde_json::from_str(json).map_err(D::Error::custom),
    }
}

fn request_in(uri: &Uri) -> Result<GraphqlRequest, Failure> {
    let parameters = Parameters::of_uri(uri, &["query", "operationName", "variables", "extensions"])?;
    let missing = || bad_request(r#"parameter "query" is missing: add it, or send JSON by POST"#.into());
    let invalid = |error: serde_json::Error| {
        bad_request(format!(r#"parameter "variables" is no JSON object: {}"#, clip(&error.to_string(), 300)))
    };
    Ok(GraphqlRequest {
        query: parameters.given("query").ok_or_else(missing)?.to_owned(),
        operation_name: parameters.given("operationName").map(str::to_owned),
        variables: serde_json::from_str(parameters.given("variables").unwrap_or("null")).map_err(invalid)?,
        _extensions: None,
        _id: None,
    })
}

/// Runs the query once. Returns its answer as JSON, unless that needs more reads.
fn execute(schema: &Schema, request: &GraphqlRequest, reads: &Reads) -> Result<Option<Vec<u8>>, Unanswered> {
    let (name, none) = (request.operation_name.as_deref(), Variables::new());
    let variables = request.variables.as_ref().unwrap_or(&none);
    let (data, errors) = juniper::execute_sync(&request.query, name, schema, variables, reads)?;
    let answer = match errors.first() {
        // Even if other fields have values. Some of these may be stand-ins for rows that were never read.
        Some(error) => serde_json::to_vec(&json!({"data": null, "errors": [error]})),
        None if reads.has_unanswered() => return Ok(None),
        None => serde_json::to_vec(&juniper::http::GraphQLResponse::from_result(Ok((data, errors)))),
    };
    Ok(Some(answer.expect("all keys are strings")))
}

impl From<Failure> for Unanswered {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<GraphQLError> for Unanswered {
    fn from(mut error: GraphQLError) -> Self {
        if let GraphQLError::ValidationError(errors) = &mut error {
            errors.truncate(ERRORS_MAX);
        }
        Self::Invalid(error)
    }
}
