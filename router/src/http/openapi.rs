//! `GET /api/openapi.json`: the OpenAPI document of all routes.
//!
//! The attribute of a handler gives both its route and its operation. This module adds all that follows from the route:
//! the role, a unique id, and the form of a `POST`. The document is completed at the first request for it.

mod consistency; // headers of bounds and sessions
mod errors; // error responses of each dialect
pub(super) mod headers; // request headers of several routes
pub(super) mod influxql; // parameters and answers of /query
pub(super) mod prometheus; // parameters and answers of Prometheus' API
mod security; // credentials, and the role of each operation

use std::sync::{Arc, OnceLock};

use axum::Extension;
use axum::http::{Method, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use utoipa::openapi::path::{Operation, Parameter, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::{Content, ObjectBuilder, PathItem, RefOr, Required};
use utoipa::{IntoParams, OpenApi};
use utoipa_axum::router::UtoipaMethodRouter;

use super::routes::{DATABASE_PREFIX, Rules};

pub(super) use errors::{
    ErrorsV1, ErrorsV2, ErrorsV3, InfluxqlErrors, OtlpErrors, PrometheusErrors, RemoteWriteErrors,
};

/// The text of the document, once it has been asked for.
pub(super) type DocumentCache = Arc<OnceLock<Bytes>>;

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "this type only describes")]
pub(super) struct PolicyParameter {
    /// The retention policy, if not the default one.
    #[param(example = "autogen")]
    rp: Option<String>,
}

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Meridian",
        description = "The HTTP API of a router of Meridian, a replicated time-series database. Wherever a database or \
                       bucket is named, `database/policy` names one of its retention policies. The paths of Prometheus \
                       and OpenTelemetry also take `db` and `rp`. Integers may have 64 \
                       bits. Tokens are needed only while authentication is on.",
    ),
    servers((url = "..", description = "The router that serves this document, with any path prefix of a proxy.")),
    tags(
        (name = "Write", description = "Line protocol and deletes, as in InfluxDB 1, 2 and 3."),
        (name = "Query", description = "SQL, InfluxQL and Flux."),
        (name = "Prometheus", description = "PromQL, lists, remote write and remote read."),
        (name = "OpenTelemetry", description = "Metrics by OTLP."),
        (name = "Databases", description = "Databases, also as the buckets of InfluxDB 2."),
        (name = "Tasks", description = "Flux tasks with their runs, as in InfluxDB 2."),
        (name = "Cluster", description = "Status, probes and metrics."),
        (name = "Console", description = "The web console and this document."),
    ),
)]
struct DocumentHead;

/// Returns this OpenAPI document.
#[utoipa::path(
    get, path = "/api/openapi.json", operation_id = "openapi", tag = "Console",
    responses((status = 200, description = "A document of OpenAPI 3.1.", body = Object), ErrorsV2),
)]
pub(super) async fn document(Extension(cache): Extension<DocumentCache>) -> Response {
    let text = cache.get_or_init(|| openapi_document().into()).clone();
    ([(header::CONTENT_TYPE, "application/json")], text).into_response()
}

/// Returns the OpenAPI document of a router's HTTP routes, as JSON.
pub fn openapi_document() -> String {
    let (handlers, rules) = super::routes().into_parts();
    let mut document = DocumentHead::openapi().merge_from(handlers.into_openapi());
    document.merge(errors::ErrorComponents::openapi());
    security::add_schemes(document.components.get_or_insert_default());
    for (path, mut item) in std::mem::take(&mut document.paths.paths) {
        complete_path(&rules, &path, &mut item);
        // OpenAPI has no notation for a parameter of several segments.
        document.paths.paths.insert(path.replace("{*", "{"), item);
    }
    document.to_json().expect("all keys are strings")
}

/// Moves the route of a handler to another path, where it has its own operation id and takes more `parameters`.
pub(super) fn alias<S>(
    (schemas, mut paths, handler): UtoipaMethodRouter<S>,
    path: &str,
    id: &str,
    parameters: &[Parameter],
) -> UtoipaMethodRouter<S> {
    let (_, mut item) = paths.paths.pop_first().expect("a handler has a path");
    for (_, operation) in operations(&mut item) {
        operation.operation_id = Some(id.to_owned());
        prepend_parameters(operation, parameters);
    }
    paths.paths.insert(path.to_owned(), item);
    (schemas, paths, handler)
}

fn complete_path(rules: &Rules, path: &str, item: &mut PathItem) {
    // A handler that serves both methods reads its parameters from the URL and from a form, unless it names a body.
    if item.get == item.post
        && let (Some(get), Some(post)) = (&mut item.get, &mut item.post)
        && get.request_body.take().is_none()
    {
        add_form(post);
    }
    for (method, operation) in operations(item) {
        let mut id = format!("{method}_{}", operation.operation_id.take().unwrap_or_default()).to_lowercase();
        if path.starts_with(DATABASE_PREFIX) {
            id += "_in_database";
            prepend_parameters(operation, &prometheus::DatabaseSegment::into_params(|| None));
        }
        operation.operation_id = Some(id);
        let rule = rules.of(&method, path);
        if let Some(kind) = rule.consistency {
            consistency::add_headers(operation, kind);
        }
        security::add_role(operation, rule.requirement);
    }
}

pub(super) fn operations(item: &mut PathItem) -> impl Iterator<Item = (Method, &mut Operation)> {
    let methods = [
        (Method::GET, &mut item.get),
        (Method::POST, &mut item.post),
        (Method::PUT, &mut item.put),
        (Method::PATCH, &mut item.patch),
        (Method::DELETE, &mut item.delete),
    ];
    methods.into_iter().filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}

fn prepend_parameters(operation: &mut Operation, parameters: &[Parameter]) {
    operation.parameters.get_or_insert_default().splice(..0, parameters.iter().cloned().map(RefOr::T));
}

/// Offers the query parameters as a form too, so that none is required in the URL.
fn add_form(operation: &mut Operation) {
    let mut form = ObjectBuilder::new();
    for parameter in operation.parameters.iter_mut().flatten() {
        if let RefOr::T(parameter) = parameter
            && parameter.parameter_in == ParameterIn::Query
            && let Some(schema) = &parameter.schema
        {
            form = form.property(&parameter.name, schema.clone());
            if std::mem::replace(&mut parameter.required, Required::False) == Required::True {
                form = form.required(&parameter.name);
            }
        }
    }
    let form = form.build();
    if !form.properties.is_empty() {
        let body = RequestBodyBuilder::new()
            .description(Some("The query parameters, instead of those in the URL."))
            .content("application/x-www-form-urlencoded", Content::new(Some(form)));
        operation.request_body = Some(RefOr::T(body.build()));
    }
}
