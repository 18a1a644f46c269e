//! `GET /api/changes`: the change feed as server-sent events.

use std::convert::Infallible;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use meridian_client::{Change, JsonStyle, RowJsonWriter, WrittenRows};
use meridian_proto::v1;
use meridian_types::Failure;

use super::answer::{failure_json, failure_response};
use super::openapi::{ErrorsV2, PolicyParameter};
use super::parameters::Parameters;
use super::write::{bad_request, traceparent};
use super::{Peer, Shared};
use crate::config::Config;
use crate::consistency::{MAX_STALENESS_HEADER, SESSION_HEADER};

/// Text of rows that is made at a time, about. Each row repeats its tags, so one event may become very much of it.
const CHUNK_BYTES: usize = 1 << 20;

/// Streams the writes and deletes of a database. Applied in their order, the events yield a copy of it.
#[utoipa::path(
    get, path = "/api/changes", operation_id = "changes", tag = "Databases",
    params(
        ("db" = String, Query, description = "The database, as `NAME` or `NAME/POLICY`."),
        PolicyParameter,
        ("after" = Option<String>, Query, description = "`now`, which is the default, `start`, or a position."),
        ("measurement" = Option<String>, Query, description = "Limits the feed to one measurement."),
        ("follow" = Option<bool>, Query, description = "If false, the stream ends once it is current."),
        ("Last-Event-ID" = Option<String>, Header, description = "A position. It overrides `after`."),
    ),
    responses(
        (
            status = 200, description = "Events of the types `write`, `delete`, `position` and `error`.",
            body = String, content_type = "text/event-stream",
        ),
        ErrorsV2,
    ),
)]
pub(super) async fn changes(State(router): Shared, Extension(caller): Peer, uri: Uri, headers: HeaderMap) -> Response {
    let context = router.auth.context(caller, router.config.request_timeout(), traceparent(&headers));
    let opening = async { router.feed.changes(context, parse_request(&router.config, &uri, &headers)?).await };
    let events = match opening.await {
        Ok(events) => events,
        Err(failure) => return failure_response(&failure),
    };
    let chunks = events.flat_map(|event| stream::iter(chunks(event.and_then(|event| Ok(event.try_into()?)))));
    let headers = [
        (header::CONTENT_TYPE.as_str(), "text/event-stream"),
        (header::CACHE_CONTROL.as_str(), "no-store"),
        // Keeps nginx from holding events back.
        ("x-accel-buffering", "no"),
    ];
    (headers, Body::from_stream(chunks.map(Ok::<_, Infallible>))).into_response()
}

fn parse_request(config: &Config, uri: &Uri, headers: &HeaderMap) -> Result<v1::ChangesRequest, Failure> {
    if let Some(name) = [MAX_STALENESS_HEADER, SESSION_HEADER].into_iter().find(|name| headers.contains_key(*name)) {
        return Err(bad_request(format!("{name} has no effect on the change feed, which reads leaders: leave it out")));
    }
    let parameters = Parameters::of_uri(uri, &["db", "bucket", "rp", "after", "measurement", "follow"])?;
    let last_id = headers.get("last-event-id").filter(|id| !id.is_empty());
    let last_id = last_id.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    Ok(v1::ChangesRequest {
        database: parameters.database(config, headers)?.required("db")?,
        measurement: Some(parameters.text("measurement")).filter(|name| !name.is_empty()).map(str::to_owned),
        after: last_id.unwrap_or_else(|| parameters.text("after").to_owned()),
        follow: Some(parameters.text("follow").is_empty() || parameters.switch("follow")?),
    })
}

/// Returns the text of an event, in parts that are made when they are needed.
fn chunks(event: Result<Change, Failure>) -> Box<dyn Iterator<Item = Bytes> + Send> {
    let mut text = Vec::new();
    match event {
        Ok(Change::Write(rows)) => return Box::new(row_chunks(rows)),
        Ok(Change::Delete(rows)) => {
            text.extend(b"event: delete\ndata: ");
            rows.write_json(JsonStyle::Bare, &mut text);
        }
        Ok(Change::Position(position)) => {
            text.extend(format!("event: position\nid: {position}\ndata: {position}").bytes())
        }
        Err(failure) => text.extend(format!("event: error\ndata: {}", failure_json(&failure)).bytes()),
    }
    text.extend(b"\n\n");
    Box::new(std::iter::once(text.into()))
}

fn row_chunks(rows: WrittenRows) -> impl Iterator<Item = Bytes> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let (mut json, mut text) = (RowJsonWriter::new(&rows, JsonStyle::Bare), Vec::new());
        for row in rows.iter().skip(done) {
            text.extend(b"event: write\ndata: ");
            json.write(row, &mut text);
            text.extend(b"\n\n");
            done += 1;
            if text.len() >= CHUNK_BYTES {
                break;
            }
        }
        (!text.is_empty()).then(|| text.into())
    })
}
