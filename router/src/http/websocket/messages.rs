//! The messages of a WebSocket: the requests of clients, and the events that answer them. Pure.

use std::sync::Arc;

use axum::extract::ws::Message;
use meridian_dialect::line_protocol::Precision;
use meridian_proto::v1;
use meridian_types::{Code, Failure, limits};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::clip::clip;
use crate::http::answer::{BodyV2, Dialect, all_stored};
use crate::http::write::{bad_request, precision};
use crate::idempotency;
use crate::write::{FailedWrite, Refusal, RequestIds, WriteSummary};

/// Bytes before the content of a client's ping or pong.
pub(super) const CONTROL_HEADER_BYTES: usize = 6;
/// Copies of an event that are in memory while it is sent.
pub(super) const COPIES: usize = 3;
const ID_BYTES_MAX: usize = 100;

/// The `id` of a request, as the JSON that its client has sent. Each event repeats it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct RequestId(Arc<str>);

/// A request, without its id.
#[derive(Debug)]
pub(super) enum Operation {
    Write(WriteMessage),
    Subscribe(v1::ChangesRequest),
    Unsubscribe,
}

/// The keys that all requests have. They are read first, so that the error of an invalid request has its id.
#[derive(Deserialize)]
struct Head<'a> {
    op: Option<String>,
    #[serde(borrow)]
    id: Option<&'a RawValue>,
}

/// A request to store line protocol.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WriteMessage {
    #[serde(rename = "op")]
    _op: IgnoredAny,
    #[serde(rename = "id")]
    _id: Option<IgnoredAny>,
    pub(super) db: String,
    pub(super) lines: String,
    precision: Option<String>,
    /// The same as the header `Idempotency-Key`.
    key: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubscribeMessage {
    #[serde(rename = "op")]
    _op: IgnoredAny,
    #[serde(rename = "id")]
    _id: Option<IgnoredAny>,
    db: String,
    measurement: Option<String>,
    after: Option<String>,
    follow: Option<bool>,
}

/// The events besides the writes and deletes of a feed.
#[derive(Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
enum Event<'a> {
    Ack {
        points: u64,
        replaced: u64,
    },
    Position {
        position: &'a str,
    },
    End,
    Error {
        /// The status that HTTP has for it.
        status: u16,
        #[serde(flatten)]
        body: BodyV2<'a>,
    },
}

impl RequestId {
    /// Returns the id of a request that has none, and of errors that concern the whole socket.
    pub(super) fn none() -> Self {
        Self("null".into())
    }
}

impl WriteMessage {
    pub(super) fn options(&self) -> Result<(Option<Precision>, RequestIds), Failure> {
        let session = self.key.as_ref().map(|key| idempotency::session(key.as_bytes())).transpose()?;
        let precision = precision(Dialect::V2, self.precision.as_deref().unwrap_or_default())?;
        Ok((precision, session.map_or(RequestIds::Router, RequestIds::IdempotencyKey)))
    }
}

/// Returns the id of a message, as far as it can be read, and its request.
pub(super) fn parse(json: &[u8]) -> (RequestId, Result<Operation, Failure>) {
    let head: Head<'_> = match serde_json::from_slice(json) {
        Ok(head) => head,
        Err(error) => return (RequestId::none(), Err(invalid(error))),
    };
    let id = match head.id.map(RawValue::get) {
        Some(id) if id.len() > ID_BYTES_MAX => {
            let text = format!("the id has {} bytes, over the limit of {ID_BYTES_MAX}: shorten it", id.len());
            return (RequestId::none(), Err(bad_request(text)));
        }
        id => id.map_or_else(RequestId::none, |id| RequestId(id.into())),
    };
    let (bytes, max) = (json.len(), limits::SOCKET_MESSAGE_BYTES_MAX);
    if bytes > max {
        let text = format!("the message has {bytes} bytes, over the limit of {max}: send fewer lines at a time");
        return (id, Err(Failure::new(Code::OverLimit, text)));
    }
    let operation = match head.op.as_deref().unwrap_or_default() {
        "write" => serde_json::from_slice(json).map(Operation::Write).map_err(invalid),
        "subscribe" => serde_json::from_slice(json).map(subscription).map_err(invalid),
        "unsubscribe" => Ok(Operation::Unsubscribe),
        op => Err(bad_request(format!("op {:?} is unknown: use write, subscribe or unsubscribe", clip(op, 64)))),
    };
    (id, operation)
}

fn subscription(SubscribeMessage { db, measurement, after, follow, .. }: SubscribeMessage) -> Operation {
    Operation::Subscribe(v1::ChangesRequest { database: db, measurement, after: after.unwrap_or_default(), follow })
}

fn invalid(error: serde_json::Error) -> Failure {
    let example = r#"{"op": "write", "id": 1, "db": "demo", "lines": "tank level=0.5"}"#;
    bad_request(format!("the message is invalid: {}; send an object such as {example}", clip(&error.to_string(), 300)))
}

/// Returns the acknowledgement of a write whose lines are all stored, and otherwise an error.
pub(super) fn write_outcome(id: &RequestId, outcome: &Result<WriteSummary, FailedWrite>) -> Message {
    match all_stored(outcome) {
        Ok(stored) => event(id, &Event::Ack { points: stored.points, replaced: stored.replaced }),
        Err((failure, refused)) => error(id, &failure, refused),
    }
}

pub(super) fn position(id: &RequestId, position: &str) -> Message {
    event(id, &Event::Position { position })
}

pub(super) fn end(id: &RequestId) -> Message {
    event(id, &Event::End)
}

pub(super) fn failure(id: &RequestId, failure: &Failure) -> Message {
    error(id, failure, &[])
}

fn error(id: &RequestId, failure: &Failure, refused: &[Refusal]) -> Message {
    event(id, &Event::Error { status: Dialect::V2.status(failure.code).as_u16(), body: BodyV2::new(failure, refused) })
}

fn event(id: &RequestId, event: &Event<'_>) -> Message {
    with_id(id, &serde_json::to_vec(event).expect("it has only texts and numbers"))
}

/// Returns a JSON object that has keys as a message, with `id` before them.
pub(super) fn with_id(id: &RequestId, object: &[u8]) -> Message {
    let keys = str::from_utf8(&object[1..]).expect("JSON is UTF-8");
    Message::text([r#"{"id":"#, &id.0, ",", keys].concat())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_message_gets_an_event_in_json(
            json in r#"[{\[]("(op|id|db|lines|after)":("write"|"subscribe"|1|null|\{\}|"[\\é"]"),?){0,5}[}\]]"#,
        ) {
            let (id, operation) = parse(json.as_bytes());
            let answer = operation.map_or_else(|refusal| failure(&id, &refusal), |_| end(&id));
            let answer: serde_json::Value = serde_json::from_slice(&answer.into_data()).unwrap();
            prop_assert!(answer["event"].is_string() && answer.get("id").is_some());
        }
    }
}
