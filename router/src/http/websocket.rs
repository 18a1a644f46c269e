//! `GET /api/ws`: writes and change feeds on one WebSocket.
//!
//! Requests are served one at a time, in their order. Nothing is queued for a slow reader: while its socket is full,
//! its feeds wait and its requests stay unread.

mod messages; // requests and events as JSON, pure

use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{Extension, State};
use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use bytes::Bytes;
use futures::stream::{BoxStream, SplitSink, SplitStream};
use futures::{FutureExt, SinkExt, StreamExt, stream};
use meridian_client::{Change, JsonStyle, RowJsonWriter};
use meridian_env::{HttpConnection, deadline};
use meridian_types::{Code, Failure, Kind, Reservation, limits};
use tokio_stream::StreamMap;

use self::messages::{Operation, RequestId, WriteMessage};
use super::answer::failure_response;
use super::openapi::ErrorsV2;
use super::parameters::Parameters;
use super::write::bad_request;
use super::{HttpState, Peer, Shared};
use crate::auth::{Caller, RequestContext};
use crate::changes::EventStream;
use crate::write::{FailedWrite, RequestIds, Source, WriteSummary, write_span};

/// The subprotocol. A browser that offers its token as another one needs the router to choose some.
const PROTOCOL: &str = "meridian";
/// Size of each of a socket's two buffers, unless a message is larger.
const BUFFER_BYTES: usize = 8 << 10;
/// Memory of a socket beside its large messages: its task, its buffers and its TLS.
const SOCKET_BYTES: usize = 64 << 10;
/// Largest message that is read to its end, so that a client gets its refusal and not a reset connection.
const READ_BYTES_MAX: usize = 4 * limits::SOCKET_MESSAGE_BYTES_MAX;
/// Time between two pings, which keep proxies from closing an idle socket.
const PING_EVERY: Duration = Duration::from_secs(30);
/// Time that a client gets to take the reason why its socket ends.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// The sources of all that is sent on a socket.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum StepSource {
    Requests,
    Pings,
    Subscription(RequestId),
}

/// The next thing that a socket has to do.
enum Step {
    Send(Message),
    Subscribe(RequestId, EventStream),
    Unsubscribe(RequestId),
    SendChange(RequestId, Result<Change, Failure>),
    /// The feed of a subscription has no more events.
    Finish(RequestId),
    /// With a failure, unless the client has closed the socket.
    End(Result<(), Failure>),
}

/// Serves the requests of one socket.
struct SocketClient {
    router: Arc<HttpState>,
    caller: Arc<Caller>,
    connection: Arc<HttpConnection>,
}

/// The sending half of a socket.
struct SocketOutput {
    sink: SplitSink<WebSocket, Message>,
    /// Counts the socket, and its largest message so far, since the library's buffer keeps that size.
    held: Reservation,
}

/// Opens a WebSocket, on which a client writes line protocol and subscribes to changes.
#[utoipa::path(
    get, path = "/api/ws", operation_id = "websocket", tag = "Databases",
    responses((status = 101, description = "Each message is a JSON object, with an `op` or an `event`."), ErrorsV2),
)]
pub(super) async fn open(
    State(router): Shared,
    Extension(caller): Peer,
    Extension(connection): Extension<Arc<HttpConnection>>,
    uri: Uri,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Response {
    let admit = || -> Result<_, Failure> {
        Parameters::of_uri(&uri, &[])?
            .database(&router.config, &headers)?
            .refuse("name the database in each message")?;
        let not_a_handshake = |why| bad_request(format!("{why}: connect with a WebSocket client, by HTTP/1.1"));
        Ok((upgrade.map_err(not_a_handshake)?, router.budget.sessions.reserve(SOCKET_BYTES)?))
    };
    let (upgrade, held) = match admit() {
        Ok(admitted) => admitted,
        Err(failure) => return failure_response(&failure),
    };
    connection.upgrade(router.budget.sessions.hold());
    let (open, panics) = (router.open_sockets.subscribe(), router.panics.clone());
    let client = SocketClient { router, caller, connection };
    upgrade
        .protocols([PROTOCOL])
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_frame_size(READ_BYTES_MAX)
        .max_message_size(READ_BYTES_MAX)
        .on_upgrade(move |socket| panics.catch_owned(serve(client, socket, held).boxed()).map(move |_| drop(open)))
}

async fn serve(client: SocketClient, socket: WebSocket, held: Reservation) {
    let (router, caller) = (Arc::clone(&client.router), Arc::clone(&client.caller));
    let (sink, messages) = socket.split();
    let mut output = SocketOutput { sink, held };
    let pings = stream::unfold(Arc::clone(&router.env.clock), async |clock| {
        clock.sleep(PING_EVERY).await;
        Some((Step::Send(Message::Ping(Bytes::new())), clock))
    });
    let sources =
        StreamMap::from_iter([(StepSource::Requests, client.steps(messages)), (StepSource::Pings, pings.boxed())]);
    let outcome = tokio::select! {
        biased;
        refused = router.auth.token_refused(&caller, "websocket") => Err(refused),
        outcome = output.send_all(sources) => outcome,
    };
    let clock = &*router.env.clock;
    let _closed_or_gone = deadline(clock, clock.now() + CLOSE_WAIT, output.close(outcome)).await;
}

impl SocketClient {
    /// Returns the outcomes of the client's requests. The last step ends the socket.
    fn steps(self, messages: SplitStream<WebSocket>) -> BoxStream<'static, Step> {
        let (stopped, client) = (self.router.shutdown.stopped(), Arc::new(self));
        let served = messages.chain(stream::once(async { Ok(Message::Close(None)) })).take_until(stopped);
        let steps = served.filter_map(move |message| {
            // In a task of its own, a write goes on while the socket is full. Other writes may share its frame.
            let serving = client.router.panics.spawn(Arc::clone(&client).serve_message(message));
            serving.map(|served| match served.unwrap_or_else(|_| Err(stopping())) {
                Ok(step) => step,
                Err(failure) => Some(Step::End(Err(failure))),
            })
        });
        steps.chain(stream::once(async { Step::End(Err(stopping())) })).boxed()
    }

    async fn serve_message(self: Arc<Self>, message: Result<Message, axum::Error>) -> Option<Step> {
        let json = match message {
            Ok(Message::Text(text)) => text.into(),
            Ok(Message::Binary(bytes)) => bytes,
            // The library answers pings.
            Ok(Message::Ping(bytes) | Message::Pong(bytes)) => {
                self.connection.note_taken(messages::CONTROL_HEADER_BYTES + bytes.len());
                return None;
            }
            Ok(Message::Close(_)) => return Some(Step::End(Ok(()))),
            Err(error) => return Some(Step::End(Err(self.connection.refusal().unwrap_or_else(|| unreadable(&error))))),
        };
        self.connection.note_taken(usize::MAX);
        let router = &self.router;
        router.auth.note_unsecured(&self.caller);
        let context = router.auth.context(Arc::clone(&self.caller), router.config.request_timeout(), None);
        let (id, operation) = messages::parse(&json);
        let failed = |failure| Step::Send(messages::failure(&id, &failure));
        Some(match operation {
            Ok(Operation::Write(write)) => {
                let span = write_span("write_ws", &context, &write.db);
                let outcome = router.writes.counted("write_ws", span, self.write(&context, write)).await;
                Step::Send(messages::write_outcome(&id, &outcome))
            }
            Ok(Operation::Subscribe(request)) => router
                .feed
                .changes(context, request)
                .await
                .map_or_else(failed, |feed| Step::Subscribe(id.clone(), feed)),
            Ok(Operation::Unsubscribe) => Step::Unsubscribe(id),
            Err(failure) => failed(failure),
        })
    }

    async fn write(&self, context: &RequestContext, write: WriteMessage) -> Result<WriteSummary, FailedWrite> {
        let (router, (precision, ids)) = (&self.router, write.options()?);
        router.writes.admit_write(context, &write.db).await?;
        let _held = router.budget.writes.reserve(write.lines.len())?;
        router.metrics.body_bytes.inc_by(write.lines.len() as u64);
        let source = Source::Lines { body: write.lines.into(), precision };
        match ids {
            RequestIds::Router => router.writes.write_combined(context, &write.db, source).await,
            _ => router.writes.write(context, &write.db, source, ids).await,
        }
    }
}

impl SocketOutput {
    /// Takes the steps of all sources in turn, until one ends the socket.
    async fn send_all(&mut self, mut sources: StreamMap<StepSource, BoxStream<'static, Step>>) -> Result<(), Failure> {
        loop {
            let next = match sources.next().now_or_never() {
                Some(next) => next,
                None => {
                    self.sink.flush().await.map_err(gone)?;
                    sources.next().await
                }
            };
            match next.expect("pings never end").1 {
                Step::Send(message) => {
                    self.send(message).await?;
                    // The next request may be the client's close, after which nothing can be sent.
                    self.sink.flush().await.map_err(gone)?;
                }
                Step::Subscribe(id, _) if sources.contains_key(&StepSource::Subscription(id.clone())) => {
                    let text = "a subscription has this id already: unsubscribe first, or choose another id";
                    self.send(messages::failure(&id, &bad_request(text.into()))).await?;
                }
                Step::Subscribe(id, feed) => {
                    drop(sources.insert(StepSource::Subscription(id.clone()), feed_steps(id, feed)))
                }
                Step::Unsubscribe(id) | Step::Finish(id) => {
                    sources.remove(&StepSource::Subscription(id.clone()));
                    self.send(messages::end(&id)).await?;
                }
                Step::SendChange(id, Ok(change)) => self.send_change(&id, change).await?,
                Step::SendChange(id, Err(failure)) => {
                    sources.remove(&StepSource::Subscription(id.clone()));
                    self.send(messages::failure(&id, &failure)).await?;
                }
                Step::End(outcome) => return outcome,
            }
        }
    }

    async fn send_change(&mut self, id: &RequestId, change: Change) -> Result<(), Failure> {
        let mut json = Vec::new();
        match change {
            Change::Write(rows) => {
                let mut writer = RowJsonWriter::new(&rows, JsonStyle::Nested);
                for row in rows.iter() {
                    json.clear();
                    writer.write(row, &mut json);
                    self.send(messages::with_id(id, &json)).await?;
                }
                Ok(())
            }
            Change::Delete(rows) => {
                rows.write_json(JsonStyle::Nested, &mut json);
                self.send(messages::with_id(id, &json)).await
            }
            Change::Position(position) => self.send(messages::position(id, &position)).await,
        }
    }

    /// Adds a message to the buffer, and waits while that is full.
    async fn send(&mut self, message: Message) -> Result<(), Failure> {
        if let Message::Text(text) = &message
            && text.len() > BUFFER_BYTES
        {
            self.held.grow_to(SOCKET_BYTES + messages::COPIES * text.len())?;
        }
        self.sink.feed(message).await.map_err(gone)
    }

    /// Tells the client why the socket ends. A close frame has too little room for the message.
    async fn close(mut self, outcome: Result<(), Failure>) -> Result<(), axum::Error> {
        if let Err(failure) = outcome {
            let code = match failure.kind() {
                Kind::Retry | Kind::Overloaded => close_code::AGAIN,
                Kind::Broken => close_code::ERROR,
                _ => close_code::POLICY,
            };
            let frame = CloseFrame { code, reason: failure.code.to_string().into() };
            for message in [messages::failure(&RequestId::none(), &failure), Message::Close(Some(frame))] {
                // This fails if the client has sent its close, which must still be answered.
                let _sent = self.sink.send(message).await;
            }
        }
        self.sink.close().await
    }
}

fn feed_steps(id: RequestId, feed: EventStream) -> BoxStream<'static, Step> {
    let finish = Step::Finish(id.clone());
    let changes = feed.map(move |event| Step::SendChange(id.clone(), event.and_then(|event| Ok(event.try_into()?))));
    changes.chain(stream::iter([finish])).boxed()
}

fn stopping() -> Failure {
    Failure::new(Code::NotReady, "the router is shutting down: connect again, to any router")
}

fn unreadable(error: &axum::Error) -> Failure {
    let max = limits::SOCKET_MESSAGE_BYTES_MAX;
    bad_request(format!("a message cannot be read: {error}; send JSON in UTF-8, of at most {max} bytes"))
}

fn gone(error: axum::Error) -> Failure {
    Failure::new(Code::Unreachable, format!("the client has gone: {error}"))
}
