//! `POST /api/v2/query`: Flux, answered as annotated CSV.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use meridian_flux::{Dialect, FluxQuery};
use meridian_types::{Code, Failure, Reservation, Timestamp, parse_time};
use serde::de::IgnoredAny;
use serde_json::Value as Json;
use utoipa::ToSchema;

use super::answer::failure_response;
use super::openapi::ErrorsV2;
use super::openapi::headers::{GzipHeader, IdempotencyHeader, TraceHeader};
use super::parameters::{JsonKeys, KnownParameters, Parameters};
use super::write::{bad_request, traceparent};
use super::{HttpState, Peer, Shared, body};
use crate::auth::Caller;
use crate::clip::clip;
use crate::ignored_input::IgnoredInput;
use crate::named_database::NamedDatabase;
use crate::query::{TextQuery, TextReply, reserve_json};

/// Any node gives the same rows.
const PARAMETERS: KnownParameters<'_> =
    KnownParameters { used: &["explain", "read_only", "db", "bucket", "rp"], inert: &["node_id"], refused: &[] };
/// Keys of a request that cannot change its rows. The first two are other forms of the program, over which `query` has
/// precedence. The others are wishes for an answer without rows.
const INERT_KEYS: [&str; 4] = ["ast", "spec", "PreferNoContent", "PreferNoContentWithError"];

/// The body of a request in JSON.
#[derive(Debug, ToSchema)]
#[schema(as = FluxRequest)]
struct QueryBody {
    /// The program.
    #[schema(value_type = String, example = "from(bucket: \"demo\") |> range(start: -1m)")]
    query: Option<String>,
    /// Only `flux` is served.
    #[schema(rename = "type")]
    language: Option<String>,
    dialect: Option<AskedDialect>,
    /// Options as a syntax tree, as InfluxDB's clients send them.
    #[schema(value_type = Option<Object>, rename = "extern")]
    options: Json,
    /// Values that the program finds as `params`.
    #[schema(value_type = Option<Object>)]
    params: Json,
    /// The time of `now()` and of relative ranges.
    #[schema(format = DateTime)]
    now: Option<String>,
}

#[derive(Default, Debug, ToSchema)]
#[schema(as = CsvDialect, rename_all = "camelCase")]
struct AskedDialect {
    /// False leaves out the names of columns.
    header: Option<bool>,
    /// One character, by default a comma.
    delimiter: Option<String>,
    /// Any of `datatype`, `group` and `default`.
    annotations: Option<Vec<String>>,
    /// `RFC3339` or `RFC3339Nano`. Times have all their digits in both.
    date_time_format: Option<String>,
}

impl QueryBody {
    fn read(mut keys: JsonKeys<'_>, ignored: &mut IgnoredInput) -> Result<Self, Failure> {
        let body = Self {
            query: keys.take("query")?,
            language: keys.take("type")?,
            dialect: keys.take("dialect")?.map(|keys| AskedDialect::read(keys, ignored)).transpose()?,
            options: keys.take("extern")?.unwrap_or_default(),
            params: keys.take("params")?.unwrap_or_default(),
            now: keys.take("now")?,
        };
        if body.query.as_deref().is_none_or(str::is_empty) {
            for name in ["ast", "spec"] {
                if keys.take::<IgnoredAny>(name)?.is_some() {
                    return Err(bad_request(format!("key {name:?} is not supported: send the program as \"query\"")));
                }
            }
        }
        keys.ignore_rest(&INERT_KEYS, ignored);
        Ok(body)
    }
}

impl AskedDialect {
    fn read(mut keys: JsonKeys<'_>, ignored: &mut IgnoredInput) -> Result<Self, Failure> {
        let dialect = Self {
            header: keys.take("header")?,
            delimiter: keys.take("delimiter")?,
            annotations: keys.take("annotations")?,
            date_time_format: keys.take("dateTimeFormat")?,
        };
        // InfluxDB uses neither. Its clients send the characters that every answer has, which is not worth a log line.
        for (name, usual) in [("commentPrefix", "#"), ("quoteChar", "\"")] {
            if keys.take::<Json>(name)?.is_some_and(|value| value != usual && value != "") {
                ignored.add(format_args!("key {name:?}"));
            }
        }
        keys.ignore_rest(&[], ignored);
        Ok(dialect)
    }
}

impl TryFrom<AskedDialect> for Dialect {
    type Error = Failure;

    fn try_from(asked: AskedDialect) -> Result<Self, Failure> {
        let annotations = asked.annotations.unwrap_or_default();
        check_choices("annotations", &annotations, &["datatype", "group", "default"])?;
        check_choices("dateTimeFormat", asked.date_time_format.as_slice(), &["RFC3339", "RFC3339Nano"])?;
        let delimiter = asked.delimiter.filter(|text| !text.is_empty()).map_or(Some(','), |text| text.parse().ok());
        match delimiter.filter(|delimiter| !matches!(delimiter, '"' | '\r' | '\n')) {
            Some(delimiter) => {
                Ok(Self { header: asked.header.unwrap_or(true), delimiter, annotations, ..Self::default() })
            }
            None => Err(bad_request("delimiter must be one character, and no quote or line end".into())),
        }
    }
}

fn check_choices(key: &str, values: &[String], choices: &[&str]) -> Result<(), Failure> {
    match values.iter().find(|value| !value.is_empty() && !choices.contains(&value.as_str())) {
        Some(value) => Err(bad_request(format!("{key} has {:?}: use {}", clip(value, 32), choices.join(" or ")))),
        None => Ok(()),
    }
}

/// Runs a query in Flux.
///
/// An answer that breaks off ends with a table of the columns `error` and `reference`.
#[utoipa::path(
    post, path = "/api/v2/query", operation_id = "flux", tag = "Query",
    params(
        ("explain" = Option<bool>, Query, description = "Answers with the plan."),
        ("read_only" = Option<bool>, Query, description = "Makes `to()` fail, before it writes."),
        IdempotencyHeader,
        GzipHeader,
        TraceHeader,
    ),
    request_body(content((QueryBody = "application/json"), (String = "application/vnd.flux"))),
    responses(
        (status = 200, description = "Annotated CSV, or the plan.", content(
            (String = "text/csv"), (String = "text/plain"),
        )),
        ErrorsV2,
    ),
)]
pub(super) async fn query(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    match answer(&router, caller, request).await {
        Ok(response) => response,
        Err(failure) => {
            let mut response = failure_response(&failure);
            let code = match failure.code {
                Code::NoDatabase => "not found",
                Code::Unauthenticated => "unauthorized",
                Code::Forbidden => "forbidden",
                _ => "invalid",
            };
            if response.status().is_client_error() {
                let name = HeaderName::from_static("x-platform-error-code");
                response.headers_mut().insert(name, HeaderValue::from_static(code));
            }
            response
        }
    }
}

async fn answer(router: &Arc<HttpState>, caller: Arc<Caller>, request: Request) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let context = router.auth.context(caller, router.config.query_timeout(), traceparent(&parts.headers));
    let mut parameters = Parameters::ignoring_unknown(&parts.uri, PARAMETERS)?;
    let (body, mut held) = body::read_form(router, &context, &parts.headers, body, &mut parameters.ignored).await?;
    let (query, now) = parse(&parts.headers, &body, &mut parameters.ignored, &mut held)?;
    check_bucket(&parameters.database(&router.config, &parts.headers)?, &query)?;
    let explains = parameters.switch("explain")?;
    router.ignored_input.note("flux", &context.caller, &parameters.ignored);
    let dialect = query.dialect.clone();
    let query = TextQuery::flux(query, now, explains).read_only_if(parameters.switch("read_only")?).holding(held);
    let body = body_of(router.queries.query_text(context, query).await?, dialect);
    let content_type = if explains { "text/plain; charset=utf-8" } else { "text/csv; charset=utf-8" };
    Ok(([(header::CONTENT_TYPE, content_type)], body).into_response())
}

/// A program names its own buckets, so a request may only repeat one of them.
fn check_bucket(named: &NamedDatabase, query: &FluxQuery) -> Result<(), Failure> {
    let name = named.name()?;
    let is_in = |text: &str| text.contains(&format!("\"{name}\"")) || text.contains(&format!("\"{name}/"));
    if name.is_empty() || is_in(&query.text) || is_in(&query.params.to_string()) || is_in(&query.options.to_string()) {
        return Ok(());
    }
    named.refuse(&format!("name the bucket in the program, as from(bucket: {:?})", clip(&name, 200)))
}

/// Reads the query of a body, which is JSON or the program itself, and the time that it gives for `now()`.
fn parse(
    headers: &HeaderMap,
    body: &Bytes,
    ignored: &mut IgnoredInput,
    held: &mut Reservation,
) -> Result<(FluxQuery, Option<Timestamp>), Failure> {
    let text = std::str::from_utf8(body).map_err(|error| bad_request(format!("the query is not UTF-8: {error}")))?;
    let text = text.trim_start_matches('\u{feff}');
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.starts_with("application/vnd.flux") || !text.trim_start().starts_with('{') {
        return Ok((FluxQuery { text: text.to_owned(), ..FluxQuery::default() }, None));
    }
    reserve_json(held, body)?;
    let keys = serde_json::from_str(text).map_err(|error| {
        bad_request(format!("the body is not a valid query: {error}; send {{\"query\": \"from(…)\"}}"))
    })?;
    let asked = QueryBody::read(keys, ignored)?;
    if asked.language.as_deref().is_some_and(|language| !matches!(language, "" | "flux")) {
        return Err(bad_request("only \"type\": \"flux\" is served here: send InfluxQL to /query".into()));
    }
    let query = asked.query.ok_or_else(|| bad_request("the body has no \"query\"".into()))?;
    let dialect = asked.dialect.unwrap_or_default().try_into()?;
    let now = parse_now(&asked.now.unwrap_or_default())?;
    Ok((FluxQuery { text: query, options: asked.options, params: asked.params, dialect, is_plain: false }, now))
}

fn parse_now(text: &str) -> Result<Option<Timestamp>, Failure> {
    // Programs in Go send the year 1 for a time that is not set.
    if matches!(text, "" | "0001-01-01T00:00:00Z") {
        return Ok(None);
    }
    match parse_time(text, Timestamp::default()) {
        Ok(now) if text.contains(['T', 't']) => Ok(Some(now)),
        _ => Err(bad_request(format!("now is {:?}: use RFC 3339, such as 2026-01-31T12:00:00Z", clip(text, 64)))),
    }
}

/// Sends an answer. If it breaks off, ends it with a table that names the error, as InfluxDB does.
fn body_of(reply: TextReply, dialect: Dialect) -> Body {
    let (first, parts) = match reply {
        TextReply::Whole(bytes) => return bytes.into(),
        TextReply::Parts(first, parts) => (first, parts),
    };
    let rest = parts.map(move |part| part.unwrap_or_else(|failure| dialect.error_table(&failure.message).into()));
    Body::from_stream(stream::iter(first).chain(rest).map(Ok::<_, std::convert::Infallible>))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_come_as_json_or_as_text() {
        let headers = |kind: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONTENT_TYPE, kind.parse().expect("plain text"));
            headers
        };
        let text = |kind: &str, body: &str| {
            let mut held = meridian_types::MemoryBudget::new(1 << 20).hold();
            let parsed = parse(&headers(kind), &body.to_owned().into(), &mut IgnoredInput::default(), &mut held);
            parsed.map(|(query, _)| (query.text, query.dialect.annotations.len())).map_err(|failure| failure.message)
        };
        let flux = "from(bucket: \"b\")";
        assert_eq!(text("application/vnd.flux", flux), Ok((flux.into(), 0)));
        assert_eq!(text("text/plain", flux), Ok((flux.into(), 0)), "people use curl");
        let json = r#"{"query": "x", "type": "flux", "dialect": {"annotations": ["group"]}}"#;
        assert_eq!(text("application/json; charset=utf-8", json), Ok(("x".into(), 1)));
        for bad in ["{", r#"{"type": "flux"}"#, r#"{"query": "SHOW", "type": "influxql"}"#] {
            assert!(text("application/json", bad).is_err(), "{bad}");
        }
    }
}
