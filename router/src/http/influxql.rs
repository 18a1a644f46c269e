//! `GET` and `POST /query`: InfluxQL, answered as JSON or CSV. Parameters come in the URL, in a form, or in both.
//! Statements that change something come by `POST` only.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use meridian_env::Identity;
use meridian_language::{Format, InfluxqlQuery};
use meridian_types::{Failure, Kind};
use serde_json::json;

use super::answer::failure_status;
use super::body;
use super::parameters::Parameters;
use super::write::bad_request;
use crate::query::{TextQuery, TextReply};
use crate::state::RouterState;

/// The last three mean nothing for a query, in InfluxDB too. Some clients send them with every request.
const PARAMETERS: [&str; 12] = [
    "q",
    "db",
    "rp",
    "epoch",
    "params",
    "chunked",
    "chunk_size",
    "pretty",
    "explain",
    "precision",
    "time_precision",
    "node_id",
];

pub(super) async fn query(
    State(router): State<Arc<RouterState>>,
    ConnectInfo(peer): ConnectInfo<Identity>,
    request: Request,
) -> Response {
    match answer(&router, peer, request).await {
        Ok((reply, format, is_pretty)) => {
            let kind = if format == Format::Csv { "text/csv" } else { "application/json" };
            ([(header::CONTENT_TYPE, kind)], body_of(reply, format, is_pretty)).into_response()
        }
        Err(failure) => refusal(&failure),
    }
}

/// Returns the response to a request of which nothing was run.
fn refusal(failure: &Failure) -> Response {
    // Clients look for these words.
    let text = match failure.kind() {
        Kind::Fix if !failure.message.starts_with("missing") => format!("error parsing query: {}", failure.message),
        _ => failure.message.clone(),
    };
    let status = failure_status(failure.code);
    let mut response = (status, axum::Json(json!({"error": text}))).into_response();
    let line: String = text.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' }).take(1_000).collect();
    if let Ok(value) = HeaderValue::from_str(&line) {
        response.headers_mut().insert(HeaderName::from_static("x-influxdb-error"), value);
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

async fn answer(
    router: &Arc<RouterState>,
    peer: Identity,
    request: Request,
) -> Result<(TextReply, Format, bool), Failure> {
    let (parts, body) = request.into_parts();
    let traceparent = parts.headers.get("traceparent").and_then(|value| value.to_str().ok());
    let context = router.context(peer.address, router.config.query_timeout, traceparent);
    let (body, _held) = body::read(router, &context, &parts.headers, body).await.map_err(Failure::from)?;
    let parameters = Parameters::of_uri(&parts.uri, &PARAMETERS)?.with_form(&body, &PARAMETERS)?;
    let query = parse(&parameters, &parts.headers, parts.method == Method::POST)?;
    let format = query.format;
    let is_pretty = parameters.switch("pretty")? && format != Format::Csv;
    Ok((
        router.query_text(context, TextQuery::influxql(query, parameters.switch("explain")?)).await?,
        format,
        is_pretty,
    ))
}

fn parse(parameters: &Parameters<'_>, headers: &HeaderMap, may_change: bool) -> Result<InfluxqlQuery, Failure> {
    let given = |name: &str| parameters.text(name).to_owned();
    let text = Some(given("q")).filter(|text| !text.is_empty());
    let text = text.ok_or_else(|| bad_request("missing required parameter \"q\"".into()))?;
    let epoch = match &*given("epoch") {
        "" => None,
        "ns" | "n" => Some(1),
        "u" | "us" | "µ" => Some(1_000),
        "ms" => Some(1_000_000),
        "s" => Some(1_000_000_000),
        "m" => Some(60 * 1_000_000_000),
        "h" => Some(3_600 * 1_000_000_000),
        other => return Err(bad_request(format!("epoch {other:?} is not known: use one of ns u ms s m h"))),
    };
    let values = match &*given("params") {
        "" => BTreeMap::new(),
        text => {
            serde_json::from_str(text).map_err(|error| bad_request(format!("params are no JSON object: {error}")))?
        }
    };
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let chunk_size = match parameters.text("chunk_size") {
        "" => 0,
        text => text.parse().map_err(|_| bad_request("chunk_size is no number of rows, such as 10000".into()))?,
    };
    let format = match parameters.switch("chunked")? {
        _ if accept.contains("csv") => Format::Csv,
        true => Format::Chunks(chunk_size),
        false => Format::Json,
    };
    let (database, policy) = (given("db"), given("rp"));
    Ok(InfluxqlQuery { text, database, policy, parameters: values, epoch, format, may_change, ..Default::default() })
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
async fn cut<T>(failure: Failure) -> Result<T, Failure> {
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

    #[test]
    fn parameters_come_from_both_places() {
        let parsed = |text: &str| {
            parse(&Parameters::default().with_form(text.as_bytes(), &PARAMETERS)?, &HeaderMap::new(), false)
        };
        let query =
            parsed("q=SHOW+DATABASES&db=d&epoch=ms&chunked=true&chunk_size=5&params=%7B%22a%22%3A1%7D").expect("valid");
        assert_eq!((&*query.text, &*query.database, query.epoch), ("SHOW DATABASES", "d", Some(1_000_000)));
        assert_eq!((query.format, query.parameters.len()), (Format::Chunks(5), 1));
        for bad in [
            "",
            "q=",
            "q=x&epoch=w",
            "q=x&params=5",
            "q=x&q=y",
            "q=x&epoc=s",
            "q=x&chunked=maybe",
            "q=x&chunk_size=many",
        ] {
            assert!(parsed(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn people_get_lines() {
        let text = String::from_utf8(indented(br#"{"a":["x,{\"",1]}"#)).expect("text");
        assert_eq!(text, "{\n    \"a\": [\n        \"x,{\\\"\",\n        1\n    ]\n}\n");
    }
}
