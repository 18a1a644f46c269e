//! `GET` and `POST /query`: InfluxQL, answered as JSON, CSV or MessagePack. Parameters come in the URL, in a form, or
//! in both. A browser changes nothing by `GET`, because any link or image could make it send one.

pub(super) mod multipart; // forms with files

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use meridian_influxql::{Format, InfluxqlQuery};
use meridian_types::{Code, Failure, Kind, Reservation};

use super::answer::{BodyV1, failure_status};
use super::openapi::InfluxqlErrors;
use super::openapi::headers::{IdempotencyHeader, TraceHeader};
use super::openapi::influxql::{InfluxqlAnswer, InfluxqlParameters};
use super::parameters::{KnownParameters, Parameters, form_pairs};
use super::write::{bad_request, traceparent};
use super::{HttpState, Peer, Shared, body};
use crate::auth::Caller;
use crate::clip::clip;
use crate::query::{JsonParameters, TextQuery, TextReply};

const JSON: &str = "application/json";
pub(super) const MESSAGE_PACK: &str = "application/x-msgpack";

const PARAMETERS: KnownParameters<'_> = KnownParameters {
    used: &[
        "q",
        "db",
        "bucket",
        "rp",
        "epoch",
        "time_format",
        "params",
        "chunked",
        "chunk_size",
        "pretty",
        "async",
        "explain",
        "read_only",
    ],
    // Some clients send these with every request. They mean nothing for a query, in InfluxDB too.
    inert: &["precision", "time_precision", "node_id"],
    refused: &[],
};

/// Runs statements in InfluxQL.
///
/// Each statement needs the role for what it does. Send changes by `POST`, whose form may also be multipart.
#[utoipa::path(
    method(get, post), path = "/query", operation_id = "influxql", tag = "Query",
    params(InfluxqlParameters, IdempotencyHeader, TraceHeader),
    responses(
        (status = 200, description = "The results, in the format that `Accept` asks for. Each may have an `error`.",
            content(
                (InfluxqlAnswer = "application/json"), (String = "text/csv"), ("application/x-msgpack"),
                (String = "text/plain"),
            )),
        InfluxqlErrors,
    ),
)]
pub(super) async fn query(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    let accepted = accepted_format(request.headers());
    answer(&router, caller, request).await.unwrap_or_else(|failure| refusal(&failure, accepted))
}

/// Returns the response to a request of which nothing was run.
pub(super) fn refusal(failure: &Failure, accepted: Format) -> Response {
    let is_syntax = failure.kind() == Kind::Fix
        && !matches!(failure.code, Code::Killed | Code::BadSessionToken)
        && !failure.message.starts_with("missing");
    // Clients look for these words.
    let text = if is_syntax { format!("error parsing query: {}", failure.message) } else { failure.message.clone() };
    let status = failure_status(failure.code);
    let mut response = if accepted == Format::MessagePack {
        (status, [(header::CONTENT_TYPE, MESSAGE_PACK)], accepted.error_text(&text)).into_response()
    } else {
        (status, axum::Json(BodyV1 { error: &text })).into_response()
    };
    let line: String = text.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' }).take(1_000).collect();
    if let Ok(value) = HeaderValue::from_str(&line) {
        response.headers_mut().insert(HeaderName::from_static("x-influxdb-error"), value);
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

async fn answer(router: &Arc<HttpState>, caller: Arc<Caller>, request: Request) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let context = router.auth.context(caller, router.config.query_timeout(), traceparent(&parts.headers));
    let mut parameters = Parameters::ignoring_unknown(&parts.uri, PARAMETERS)?;
    let (body, mut held) = body::read_form(router, &context, &parts.headers, body, &mut parameters.ignored).await?;
    // A proxy may add this to the URL, so the form cannot take it back.
    let is_read_only = parameters.switch("read_only")?;
    let form = match multipart::boundary(header_text(&parts.headers, header::CONTENT_TYPE)) {
        Some(boundary) => multipart::fields(&body, boundary)?,
        None => form_pairs(&body)?,
    };
    let mut parameters = parameters.with_pairs(form, PARAMETERS)?;
    let mut query = parse(&mut parameters, &parts.headers, &parts.method, &mut held)?;
    let named = parameters.database(&router.config, &parts.headers)?;
    (query.database, query.policy) = (named.database().to_owned(), named.policy().to_owned());
    query.may_change &= !is_read_only;
    let format = query.format;
    let explains = parameters.switch("explain")?;
    let is_pretty = parameters.switch("pretty")? && !explains && matches!(format, Format::Json | Format::Chunks(_));
    let caller = Arc::clone(&context.caller);
    let reply = router.queries.query_text(context, TextQuery::influxql(query, explains).holding(held)).await?;
    // Only now is it known that no delete has refused this input.
    router.ignored_input.note("influxql", &caller, &parameters.ignored);
    let format = format.of_answer(reply.start());
    let kind = match format {
        _ if explains => "text/plain; charset=utf-8",
        Format::Json | Format::Chunks(_) => JSON,
        Format::Csv | Format::QuotedCsv => "text/csv",
        Format::MessagePack | Format::MessagePackChunks(_) => MESSAGE_PACK,
    };
    Ok(([(header::CONTENT_TYPE, kind)], body_of(reply, format, is_pretty)).into_response())
}

fn parse(
    parameters: &mut Parameters<'_>,
    headers: &HeaderMap,
    method: &Method,
    held: &mut Reservation,
) -> Result<InfluxqlQuery, Failure> {
    let text = parameters.given("q").ok_or_else(|| bad_request("missing required parameter \"q\"".into()))?.to_owned();
    if parameters.switch("async")? {
        return Err(bad_request("async=true is not supported: leave it out, and wait for the answer".into()));
    }
    let values = JsonParameters::new(parameters.given("params"))?.for_influxql(held)?;
    // Like InfluxDB, take the default in place of a size that is not a number of rows.
    let chunk_size = parameters.count("chunk_size").ok().map(Option::unwrap_or_default);
    let chunk_size = chunk_size.unwrap_or_else(|| {
        parameters.ignored.add(format_args!("an invalid value of parameter \"chunk_size\""));
        0
    });
    let format = match (accepted_format(headers), parameters.switch("chunked")?) {
        (Format::MessagePack, true) if !is_python_client(headers) => Format::MessagePackChunks(chunk_size),
        (Format::MessagePack | Format::Json, true) => Format::Chunks(chunk_size),
        (whole, _) => whole,
    };
    let is_deliberate = method == Method::POST || method == Method::GET && !is_browser(headers);
    Ok(InfluxqlQuery {
        text,
        parameters: values,
        epoch: epoch(parameters, format)?,
        format,
        reads_json: format == Format::MessagePack && is_python_client(headers),
        may_change: !parameters.switch("read_only")? && is_deliberate,
        warns_of_changes: method != Method::POST,
        ignored_input: parameters.ignored.first().map(str::to_owned),
        ..Default::default()
    })
}

/// Returns the nanoseconds of the unit of times, or `None` for RFC 3339.
fn epoch(parameters: &Parameters<'_>, format: Format) -> Result<Option<i64>, Failure> {
    match parameters.text("time_format") {
        "" | "epoch" => {}
        "rfc3339" if matches!(format, Format::Json | Format::Chunks(_)) => return Ok(None),
        other => {
            let text = format!("time_format is {:?}: use epoch, or rfc3339 for answers in JSON", clip(other, 32));
            return Err(bad_request(text));
        }
    }
    Ok(Some(match parameters.text("epoch") {
        "" => return Ok(None),
        "ns" | "n" => 1,
        "u" | "us" | "µ" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60 * 1_000_000_000,
        "h" => 3_600 * 1_000_000_000,
        other => {
            return Err(bad_request(format!("epoch {:?} is invalid: use one of ns u ms s m h", clip(other, 32))));
        }
    }))
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Returns the known format with the highest weight in `Accept`; of several, the first.
pub(super) fn accepted_format(headers: &HeaderMap) -> Format {
    let offers = header_text(headers, header::ACCEPT).rsplit(',').filter_map(|offer| {
        let mut parts = offer.split(';').map(str::trim);
        let format = match parts.next()? {
            JSON => Format::Json,
            MESSAGE_PACK => Format::MessagePack,
            other if other.contains("csv") => Format::Csv,
            _ => return None,
        };
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0_f32);
        (weight > 0.0).then_some((format, weight))
    });
    offers.max_by(|a, b| a.1.total_cmp(&b.1)).map_or(Format::Json, |(format, _)| format)
}

/// True for Python's `influxdb`. It always asks for MessagePack, but can read chunks only as JSON.
fn is_python_client(headers: &HeaderMap) -> bool {
    header_text(headers, header::USER_AGENT).starts_with("python-requests/")
        && header_text(headers, header::CONTENT_TYPE) == JSON
}

/// `Sec-Fetch-Mode` is no sign of a browser: Node's `fetch` sends it too.
fn is_browser(headers: &HeaderMap) -> bool {
    ["sec-fetch-site", "origin", "referer"].into_iter().any(|name| headers.contains_key(name))
        || headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

/// Sends an answer. If it breaks off, the reason follows and the connection is cut, which no client takes for an end.
fn body_of(reply: TextReply, format: Format, is_pretty: bool) -> Body {
    match reply {
        TextReply::Whole(bytes) if is_pretty => indented(&bytes).into(),
        TextReply::Whole(bytes) => bytes.into(),
        TextReply::Parts(first, parts) => {
            let rest = parts.flat_map(move |part| match part {
                Ok(part) => stream::iter([Ok(part)]).left_stream(),
                Err(failure) => stream::iter([Ok(format.error_text(&failure.message).into())])
                    .chain(stream::once(cut(failure)))
                    .right_stream(),
            });
            Body::from_stream(stream::iter(first).map(Ok).chain(rest))
        }
    }
}

/// Fails the body, after the server has had a turn to write what it holds.
pub(super) async fn cut<T>(failure: Failure) -> Result<T, Failure> {
    tokio::task::yield_now().await;
    Err(failure)
}

/// Spreads JSON over lines, for people.
fn indented(json: &[u8]) -> Vec<u8> {
    let (mut out, mut depth, mut in_text, mut is_escaped) = (Vec::new(), 0_usize, false, false);
    let line = |out: &mut Vec<u8>, depth: usize| {
        out.push(b'\n');
        out.resize(out.len() + 4 * depth, b' ');
    };
    for byte in json.iter().copied().filter(|byte| *byte != b'\n') {
        if in_text {
            out.push(byte);
            in_text = byte != b'"' || is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            continue;
        }
        match byte {
            b'{' | b'[' => {
                depth += 1;
                out.push(byte);
                line(&mut out, depth);
            }
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                line(&mut out, depth);
                out.push(byte);
            }
            b',' => {
                out.push(byte);
                line(&mut out, depth);
            }
            b':' => out.extend(b": "),
            _ => {
                in_text = byte == b'"';
                out.push(byte);
            }
        }
    }
    out.push(b'\n');
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::parameters::assert_documented;

    #[test]
    fn parameters_come_from_both_places() {
        let parsed = |text: &str| {
            let mut parameters = Parameters::default().with_pairs(form_pairs(text.as_bytes())?, PARAMETERS)?;
            parse(
                &mut parameters,
                &HeaderMap::new(),
                &Method::GET,
                &mut meridian_types::MemoryBudget::new(1 << 20).hold(),
            )
        };
        let query =
            parsed("q=SHOW+DATABASES&db=d&epoch=ms&chunked=true&chunk_size=5&params=%7B%22a%22%3A1%7D").expect("valid");
        assert_eq!((&*query.text, query.epoch), ("SHOW DATABASES", Some(1_000_000)));
        assert_eq!((query.format, query.parameters.len()), (Format::Chunks(5), 1));
        for odd in ["q=x&q=y", "q=x&epoc=s", "q=x&chunk_size=many"] {
            assert!(parsed(odd).is_ok_and(|query| query.text == "x" && query.ignored_input.is_some()), "{odd}");
        }
        assert_documented("get", "/query", PARAMETERS.used);
        for bad in ["", "q=", "q=x&epoch=w", "q=x&params=5", "q=x&chunked=maybe", "q=x&read_only=0&read_only=1"] {
            assert!(parsed(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_killed_query_is_no_syntax_error() {
        for (code, text) in [(Code::Killed, "why"), (Code::BadQuery, "error parsing query: why")] {
            assert_eq!(refusal(&Failure::new(code, "why"), Format::Json).headers()["x-influxdb-error"], text);
        }
    }

    #[test]
    fn people_get_lines() {
        let text = String::from_utf8(indented(br#"{"a":["x,{\"",1]}"#)).expect("text");
        assert_eq!(text, "{\n    \"a\": [\n        \"x,{\\\"\",\n        1\n    ]\n}\n");
    }
}
