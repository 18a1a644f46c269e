//! A writer's connection to its router: one stream for frames, which is opened again after a pause, and calls for rows.
//! Never sends a request twice by itself.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use meridian_env::{Env, Instant};
use meridian_proto::v1::data_client::DataClient;
use meridian_proto::{failure_of, v1};
use meridian_types::Failure;
use tonic::transport::Channel;

use super::packed::PackedRow;
use super::pending::{Body, Content, PendingRequest};
use super::stream::FrameStream;
use crate::cluster::BACKOFF;
use crate::credentials::BearerToken;

/// Longest wait for a stream to open.
const OPEN_MAX: Duration = Duration::from_secs(3);

/// The calls by which a writer reaches a router: a channel with a token, or a test's stand-in.
pub trait WriteTransport: Send + 'static {
    /// Opens a stream of frames, by `until` at the latest.
    fn open_stream(&self, env: &Env, until: Instant) -> BoxFuture<'static, Result<FrameStream, Failure>>;
    /// Calls `Data.Write` once.
    fn write_rows(&self, request: v1::WriteRequest) -> BoxFuture<'static, Result<v1::FrameReply, Failure>>;
}

impl WriteTransport for (Channel, BearerToken) {
    fn open_stream(&self, env: &Env, until: Instant) -> BoxFuture<'static, Result<FrameStream, Failure>> {
        // Each frame names its own database.
        FrameStream::open_with_token(env.clone(), self.0.clone(), self.1.clone(), String::new(), until).boxed()
    }

    fn write_rows(&self, request: v1::WriteRequest) -> BoxFuture<'static, Result<v1::FrameReply, Failure>> {
        let mut client = DataClient::with_interceptor(self.0.clone(), self.1.clone());
        async move { Ok(client.write(request).await.map_err(|status| failure_of(&status, true))?.into_inner()) }.boxed()
    }
}

pub(super) struct Connection {
    env: Env,
    transport: Box<dyn WriteTransport>,
    stream: Stream,
    /// Failures of the stream in a row.
    failures: u32,
    calls: FuturesUnordered<BoxFuture<'static, v1::FrameReply>>,
}

enum Stream {
    /// Not to be opened before this time.
    Closed(Instant),
    Opening(BoxFuture<'static, Result<FrameStream, Failure>>),
    Open(Box<FrameStream>),
}

pub(super) enum ConnectionEvent {
    StreamOpened,
    /// The stream broke or could not be opened.
    StreamLost(Failure),
    /// The reply to any request. That to a failed call has the failure as its `error`.
    Reply(Box<v1::FrameReply>),
}

impl Connection {
    pub(super) fn new(env: &Env, transport: Box<dyn WriteTransport>) -> Self {
        let stream = Stream::Closed(env.clock.now());
        Self { env: env.clone(), transport, stream, failures: 0, calls: FuturesUnordered::new() }
    }

    /// Begins to open the stream if it is closed. If the pause since its failure is not over, returns when it will be.
    pub(super) fn open_stream(&mut self, now: Instant) -> Option<Instant> {
        match self.stream {
            Stream::Closed(until) if until > now => return Some(until),
            Stream::Closed(_) => self.stream = Stream::Opening(self.transport.open_stream(&self.env, now + OPEN_MAX)),
            Stream::Opening(_) | Stream::Open(_) => {}
        }
        None
    }

    /// Sends a request, and returns true. A frame is not sent without an open stream. One that takes no more will end.
    pub(super) fn send(&mut self, request: &PendingRequest<impl Content>) -> bool {
        let PendingRequest { database, pending, .. } = request;
        match (request.content.body(), &self.stream) {
            (Body::Frame(shard, frame), Stream::Open(stream)) => {
                stream.send_to(database, pending, shard, frame.clone()).is_ok()
            }
            (Body::Frame(..), _) => false,
            (body @ (Body::Rows(rows) | Body::RowsWithoutId(rows)), _) => {
                let request = Some(pending.id.into());
                let has_id = matches!(body, Body::Rows(_));
                let call = self.transport.write_rows(v1::WriteRequest {
                    database: database.to_string(),
                    request: request.filter(|_| has_id),
                    pending_from: if has_id { pending.pending_from() } else { Default::default() },
                    rows: rows.iter().map(PackedRow::to_wire).collect(),
                    ..Default::default()
                });
                let failed = |failure: Failure| v1::FrameReply { error: Some(failure.into()), ..Default::default() };
                self.calls
                    .push(call.map(move |reply| v1::FrameReply { request, ..reply.unwrap_or_else(failed) }).boxed());
                true
            }
        }
    }

    /// Waits for the next event. If this is cancelled, none is lost.
    pub(super) async fn next(&mut self) -> ConnectionEvent {
        let event = tokio::select! {
            biased;
            Some(reply) = self.calls.next() => return ConnectionEvent::Reply(Box::new(reply)),
            event = self.stream.next() => event,
        };
        match &event {
            ConnectionEvent::StreamOpened => {}
            ConnectionEvent::Reply(_) => self.failures = 0,
            ConnectionEvent::StreamLost(failure) => {
                tracing::debug!(why = failure.message, "no stream to the router");
                self.stream = Stream::Closed(self.env.clock.now() + BACKOFF.pause(&self.env.rng, self.failures));
                self.failures += 1;
            }
        }
        event
    }
}

impl Stream {
    async fn next(&mut self) -> ConnectionEvent {
        let event = match self {
            Self::Closed(_) => std::future::pending().await,
            Self::Opening(opening) => opening.await.map(|stream| {
                *self = Self::Open(Box::new(stream));
                ConnectionEvent::StreamOpened
            }),
            Self::Open(stream) => stream.next().await.map(|reply| ConnectionEvent::Reply(Box::new(reply))),
        };
        event.unwrap_or_else(ConnectionEvent::StreamLost)
    }
}
