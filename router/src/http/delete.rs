//! `POST /api/v2/delete`, the delete of InfluxDB 2. Returns `204` or an error in the format of InfluxDB 2.

use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use meridian_dialect::delete_predicate;
use meridian_query::{MATCHERS_MAX, MatchOp, Matcher, Selection, SelectionError};
use meridian_types::{Access, Code, Failure, TimeError, TimeRange, Timestamp, parse_time};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::buckets;
use super::openapi::headers::{GzipHeader, IdempotencyHeader, TraceHeader};
use super::openapi::{ErrorsV2, PolicyParameter};
use super::parameters::{JsonKeys, Parameters};
use super::write::traceparent;
use super::{HttpState, Peer, Shared, answer};
use super::{body, write};
use crate::auth::{Caller, RequestContext};
use crate::clip::clip;
use crate::ignored_input::IgnoredInput;

/// Limit on the JSON of one delete. It is many times the largest selection, because escapes may take several bytes
/// each.
const BODY_BYTES_MAX: usize = 2 << 20;
/// Limit on the bytes of an error text, which may quote long names.
const TEXT_BYTES_MAX: usize = 1_024;

/// Parameters of the query string.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "this type only describes")]
pub(super) struct Params {
    /// The database, by name or id. Either this or `bucketID` is required.
    #[param(example = "demo")]
    bucket: Option<String>,
    /// The id of the database.
    #[param(rename = "bucketID")]
    bucket_id: Option<String>,
}

/// JSON body of the request.
// The OpenAPI document learns only from serde's attribute that other keys are refused.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct DeleteBody {
    /// The first time to delete.
    #[schema(value_type = String, format = DateTime)]
    start: Option<String>,
    /// The last time to delete.
    #[schema(value_type = String, format = DateTime)]
    stop: Option<String>,
    /// Conditions `name="value"` on `_measurement` and tags, joined by `AND`. Without any, all rows in the range go.
    predicate: Option<String>,
}

impl DeleteBody {
    fn read(mut keys: JsonKeys<'_>) -> Result<Self, Failure> {
        let body = Self { start: keys.take("start")?, stop: keys.take("stop")?, predicate: keys.take("predicate")? };
        keys.refuse_rest(&["start", "stop", "predicate"])?;
        Ok(body)
    }
}

/// Reason why a body is no valid delete.
#[derive(Debug, thiserror::Error)]
enum DeleteBodyError {
    #[error("the body has {0} bytes, over the limit of {BODY_BYTES_MAX} per delete: use fewer or shorter conditions")]
    TooLarge(usize),
    #[error("the body is not JSON of the form {{\"start\": TIME, \"stop\": TIME, \"predicate\": TEXT}}: {0}")]
    NotJson(#[from] serde_json::Error),
    #[error("{0}")]
    Key(Failure),
    #[error("{0:?} is missing: give \"start\" and \"stop\" in RFC 3339, such as 2026-01-31T12:00:00Z")]
    NoTime(&'static str),
    #[error("{what:?} is {text:?}: give it in RFC 3339, such as 2026-01-31T12:00:00Z, within the years 1678 to 2261")]
    BadTime { what: &'static str, text: String },
    #[error("\"stop\" is before \"start\": {0}")]
    Range(#[from] TimeError),
    #[error("{0}")]
    Predicate(#[from] delete_predicate::PredicateError),
    #[error("{0}")]
    Matcher(#[from] meridian_query::PlanError),
    #[error("{0}")]
    Selection(#[from] SelectionError),
}

impl From<DeleteBodyError> for Failure {
    fn from(error: DeleteBodyError) -> Self {
        let code = match &error {
            DeleteBodyError::TooLarge(_) => Code::OverLimit,
            DeleteBodyError::Selection(error) => error.code(),
            _ => Code::BadRequest,
        };
        Self::new(code, clip(&error.to_string(), TEXT_BYTES_MAX))
    }
}

/// Deletes rows, as InfluxDB 2 does.
#[utoipa::path(
    post, path = "/api/v2/delete", operation_id = "delete", tag = "Write",
    params(Params, PolicyParameter, IdempotencyHeader, GzipHeader, TraceHeader), request_body = DeleteBody,
    responses((status = 204, description = "The rows are deleted."), ErrorsV2),
)]
pub(super) async fn v2(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    match delete(&router, caller, request).await {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(failure) => answer::failure_response(&failure),
    }
}

async fn delete(router: &HttpState, caller: Arc<Caller>, request: Request) -> Result<(), Failure> {
    let (parts, body) = request.into_parts();
    let ids = caller.key.ids()?;
    let context = router.auth.context(caller, router.config.request_timeout(), traceparent(&parts.headers));
    let database = database_of(router, &context, &parts).await?;
    let mut unknown = IgnoredInput::default();
    let (body, _held) = body::read_json(router, &context, &parts.headers, body, &mut unknown).await?;
    unknown.refuse(&[])?;
    let selection = selection(&body)?;
    match router.deletes.delete("delete_v2", &context, &database, selection, ids).await {
        // InfluxDB also reports success if there is nothing to delete.
        Err(failure) if failure.code == Code::NoMeasurement => Ok(()),
        other => other.map(drop),
    }
}

/// Returns the name of the bucket, which is given by name, by id, or by both.
async fn database_of(router: &HttpState, context: &RequestContext, parts: &Parts) -> Result<String, Failure> {
    let parameters = Parameters::of_uri(&parts.uri, &["bucket", "bucketID", "db", "rp"])?;
    let named = parameters.database(&router.config, &parts.headers)?;
    let Some(id) = parameters.given("bucketID") else {
        return buckets::name_of(router, context, named.required("bucket")?, Access::Delete).await;
    };
    let name = buckets::name_of_id(router, context, id, Access::Delete).await?;
    let map = router.cluster.map();
    if map.policies().find(&named.name_or(&name)) != map.policies().find(&name) {
        return Err(write::bad_request("bucket or rp, and bucketID name different buckets: give one".into()));
    }
    Ok(name)
}

/// Converts a body into a selection.
fn selection(body: &[u8]) -> Result<Selection, DeleteBodyError> {
    if body.len() > BODY_BYTES_MAX {
        return Err(DeleteBodyError::TooLarge(body.len()));
    }
    let body = DeleteBody::read(serde_json::from_slice(body)?).map_err(DeleteBodyError::Key)?;
    let start = time("start", body.start)?;
    // In InfluxDB, the range includes its end. A client that gives the same time twice means the points of that
    // instant.
    let end = time("stop", body.stop)?.saturating_add(1);
    let predicate = delete_predicate::parse(body.predicate.as_deref().unwrap_or_default())?;
    if predicate.tags.len() > MATCHERS_MAX {
        return Err(SelectionError::TooMany { count: predicate.tags.len() }.into());
    }
    let matchers = predicate.tags.into_iter().map(|(tag, value)| Matcher::new(tag, MatchOp::Eq, value));
    let selection = Selection::builder(TimeRange::new(start, end)?).measurement(predicate.measurement);
    Ok(selection.matchers(matchers.collect::<Result<Vec<_>, _>>()?).build()?)
}

/// Parses a time. One outside the range of storable times becomes the nearest storable time.
fn time(what: &'static str, text: Option<String>) -> Result<Timestamp, DeleteBodyError> {
    let text = text.ok_or(DeleteBodyError::NoTime(what))?;
    let bad = |text: &str| DeleteBodyError::BadTime { what, text: clip(text, 64).to_owned() };
    // Only RFC 3339 is accepted. Of the formats that `parse_time` knows, it alone contains this letter. Some of the
    // others depend on the current time, so a retry would delete other rows.
    if !text.contains(['T', 't']) {
        return Err(bad(&text));
    }
    match parse_time(&text, Timestamp::default()) {
        Ok(time) => Ok(time),
        Err(TimeError::OutOfRange(nanos)) => Ok(Timestamp::default().saturating_add(nanos)),
        Err(_) => Err(bad(&text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `start end measurement tags` of the selection in a body, or the code and the message of the failure.
    fn parsed(body: &str) -> String {
        let failed = |error| Failure::from(error);
        match selection(body.as_bytes()).map_err(failed) {
            Err(failure) => format!("{}: {failure}", failure.code),
            Ok(found) => {
                let tags: String =
                    found.matchers.iter().map(|m| format!(" {}{}{}", m.tag(), m.op(), m.value())).collect();
                let name = found.measurement.unwrap_or_else(|| "*".into());
                format!("{} {} {name}{tags}", found.range.start(), found.range.end())
            }
        }
    }

    fn between(start: &str, stop: &str) -> String {
        parsed(&format!(r#"{{"start": {start:?}, "stop": {stop:?}}}"#))
    }

    #[test]
    fn bodies_as_clients_send_them() {
        let body = concat!(
            r#"{"start":"2026-01-01T00:00:00Z","stop":"2026-01-02T00:00:00.000000001+01:00","#,
            r#""predicate":"_measurement=\"cpu\" AND host=\"a\""}"#
        );
        assert_eq!(parsed(body), "2026-01-01T00:00:00Z 2026-01-01T23:00:00.000000002Z cpu host=a");
        let instant = between("2026-01-01T00:00:00Z", "2026-01-01T00:00:00Z");
        assert_eq!(instant, "2026-01-01T00:00:00Z 2026-01-01T00:00:00.000000001Z *", "the end is inside");
        let all = between("1677-09-21T00:12:44Z", "2262-04-11T23:47:16Z");
        assert_eq!(all, "1678-01-01T00:00:00Z 2262-01-01T00:00:00Z *", "InfluxDB's own bounds are more than all");
    }

    #[test]
    fn what_names_nothing_is_refused_with_its_part() {
        let day = |text: &str| between(text, "2026-01-02T00:00:00Z");
        assert!(parsed("").starts_with("E0001: the body is not JSON of the form {\"start\": TIME"), "{}", parsed(""));
        assert!(parsed("[1]").starts_with("E0001: the body is not JSON"));
        assert_eq!(
            parsed(r#"{"start":"2026-01-01T00:00:00Z"}"#),
            "E0001: \"stop\" is missing: give \"start\" and \"stop\" in RFC 3339, such as 2026-01-31T12:00:00Z"
        );
        for text in
            ["-1h", "now", "1700000000s", "1700000000", "today", "T", "-T", "2026-01-01", "9999-12-31T00:00:00Z"]
        {
            let remedy = "give it in RFC 3339, such as 2026-01-31T12:00:00Z, within the years 1678 to 2261";
            assert_eq!(day(text), format!("E0001: \"start\" is {text:?}: {remedy}"));
        }
        let turned = day("2026-01-03T00:00:00Z");
        assert!(turned.starts_with("E0001: \"stop\" is before \"start\""), "{turned}");
        let predicate = |text: &str| {
            parsed(&format!(r#"{{"start":"2026-01-01T00:00:00Z","stop":"2026-01-02T00:00:00Z","predicate":{text:?}}}"#))
        };
        assert!(predicate("a=\"b\" OR c=\"d\"").contains("OR at byte 7"), "{}", predicate("a=\"b\" OR c=\"d\""));
        assert!(predicate("_measurement=\"\"").starts_with("E0001: invalid measurement name \"\""));
        assert!(
            predicate("\"\"=\"\"").starts_with("E0001: \"\" is an invalid name for tags"),
            "{}",
            predicate("\"\"=\"\"")
        );
        let many = vec!["a=b"; 65].join(" AND ");
        assert!(predicate(&many).starts_with("E0003: 65 matchers are over the limit of 64"));
        assert!(parsed(&" ".repeat(BODY_BYTES_MAX + 1)).starts_with("E0003: the body has"));
    }
}
