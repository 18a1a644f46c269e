//! Admits each HTTP request before its handler sees it, and refuses in the dialect of its route.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use meridian_env::{HttpConnection, Identity};
use meridian_types::{Access, Code, Failure};

use super::answer::{Dialect, failure_response, write_response};
use super::consistency::add_report;
use super::routes::{ErrorFormat, Rule};
use super::{HttpState, as_influxdb_1, graphql, influxdb3, influxql, nothing_here, otlp, prometheus, remote_write};
use crate::auth::{Caller, Requirement};
use crate::consistency::{ConsistencyRequest, admit_consistency};
use crate::status::STATUS_WAIT_MAX;

/// Headers that say where a body ends. By the rules of HTTP, a request without them has none.
static FRAMING_HEADERS: [HeaderName; 2] = [header::CONTENT_LENGTH, header::TRANSFER_ENCODING];

/// Passes a request on with its [`Caller`] as an extension, or refuses it.
pub(super) async fn guard(router: &HttpState, rule: Rule, mut request: Request, next: Next) -> Response {
    let peer: Identity = request.extensions_mut().remove().expect("the server adds it to each request");
    let caller = Caller::new(peer, request.headers(), request.uri(), &router.config.allowed_origins);
    let uri = request.uri().clone();
    let required = rule.requirement;
    if !matches!(required, Requirement::Nothing | Requirement::Public) {
        router.auth.note_unsecured(&caller);
    }
    let wait = if rule.is_urgent { STATUS_WAIT_MAX } else { router.config.request_timeout() };
    let connection: Arc<HttpConnection> = request.extensions().get().cloned().expect("the server adds it as well");
    let is_write = required == Requirement::Role(Access::Write);
    if is_write {
        connection.finish_without_client();
    }
    let lacks_length = is_write && !FRAMING_HEADERS.iter().any(|name| request.headers().contains_key(name));
    let mut response = match router.auth.admit(&caller, required, uri.path(), wait).await {
        Err(failure) => refusal(rule.errors, request.headers(), failure),
        Ok(()) if required == Requirement::Unserved => nothing_here(rule, &uri),
        // A write that really is empty succeeds, because clients test their connection with it.
        Ok(()) if lacks_length && connection.has_undeclared_body(&*router.env.clock).await => {
            let message = "the request has a body but no Content-Length, so nothing was written: add that header";
            refusal(rule.errors, request.headers(), Failure::new(Code::BadRequest, message))
        }
        Ok(()) => run_handler(router, rule, caller, request, next).await,
    };
    if response.status() == StatusCode::UNAUTHORIZED {
        // After a challenge for `Basic`, a browser would send its user's token for any site.
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Runs the handler under the request's bound and in its session.
async fn run_handler(router: &HttpState, rule: Rule, mut caller: Caller, mut request: Request, next: Next) -> Response {
    if rule.refuses_key
        && let Err(failure) = caller.key.refuse("this request")
    {
        return refusal(rule.errors, request.headers(), failure);
    }
    if let Some(kind) = rule.consistency {
        let asked = ConsistencyRequest::from_headers(request.headers());
        let admitted = async { admit_consistency(&router.cluster, &router.config, asked?, kind).await };
        caller.consistency = match admitted.await {
            Ok(consistency) => consistency,
            Err(failure) => return refusal(rule.errors, request.headers(), failure),
        };
    }
    let consistency = caller.consistency.clone();
    request.extensions_mut().insert(Arc::new(caller));
    let mut response = next.run(request).await;
    if let Some(consistency) = consistency {
        add_report(&mut response, consistency.report_ahead(&router.cluster));
    }
    response
}

/// Returns the response to a request that is refused before its handler runs.
pub(super) fn refusal(errors: ErrorFormat, headers: &HeaderMap, failure: Failure) -> Response {
    match errors {
        ErrorFormat::Json => failure_response(&failure),
        ErrorFormat::WriteV1 => as_influxdb_1(write_response(Dialect::V1, "", &Err(failure.into()))),
        ErrorFormat::WriteV2 => write_response(Dialect::V2, "", &Err(failure.into())),
        ErrorFormat::Influxql => as_influxdb_1(influxql::refusal(&failure, influxql::accepted_format(headers))),
        ErrorFormat::Influxdb3 => influxdb3::refusal(&failure),
        ErrorFormat::Graphql => graphql::refusal(&failure),
        ErrorFormat::Flight => meridian_proto::status_of(&failure).into_http(),
        ErrorFormat::Prometheus => prometheus::refusal(failure),
        ErrorFormat::RemoteWrite => remote_write::refusal(&failure),
        ErrorFormat::Otlp => otlp::refusal(&failure, headers),
    }
}
