//! Reads the change feed through a router, and continues after the last position when a stream breaks or is silent.
//! Stores nothing: the caller saves a position once it has applied the events before it.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use meridian_env::{Backoff, Env, Instant, deadline};
use meridian_proto::v1::data_client::DataClient;
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure, Kind, limits};
use tonic::Status;
use tonic::transport::Channel;

use super::event::Change;
use crate::credentials::BearerToken;

/// Silence after which a stream is given up. An idle one repeats its position every 10 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(35);
/// Pauses between the attempts to continue.
const BACKOFF: Backoff = Backoff::from_millis(50, 5_000);

/// Reads the writes and deletes of one database, at least once.
///
/// After a reconnect, the events since the last position come again, or newer ones in their place. The router is read
/// only as fast as [`ChangeReader::next`] is called.
#[derive(Debug)]
pub struct ChangeReader {
    env: Env,
    router: Channel,
    token: BearerToken,
    /// The next request: `after` is the last position that was returned.
    request: v1::ChangesRequest,
    patience: Duration,
    stream: Option<ChangeStream>,
    outage: Option<Outage>,
    is_done: bool,
}

/// One call of `Data.Changes`.
struct ChangeStream {
    events: BoxStream<'static, Result<v1::ChangeEvent, Status>>,
    /// Start of the wait for the next event. It outlasts a cancelled call.
    waiting_since: Option<Instant>,
    has_begun: bool,
    is_at_position: bool,
}

impl std::fmt::Debug for ChangeStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChangeStream").finish_non_exhaustive()
    }
}

/// Failures in a row.
#[derive(Clone, Copy, Debug)]
struct Outage {
    since: Instant,
    failures: u32,
    retry_at: Instant,
}

impl ChangeReader {
    /// Makes a reader. [`crate::connect`] or [`crate::connect_any`] makes the channel. The first call of
    /// [`ChangeReader::next`] connects, so `now` is the time of that call.
    pub fn open(env: &Env, router: Channel, request: v1::ChangesRequest) -> Self {
        Self::open_with_token(env, router, BearerToken::default(), request)
    }

    /// Like [`ChangeReader::open`], for a cluster with authentication. The token needs the role to read the database.
    pub fn open_with_token(env: &Env, router: Channel, token: BearerToken, request: v1::ChangesRequest) -> Self {
        let patience = Duration::MAX;
        Self { env: env.clone(), router, token, request, patience, stream: None, outage: None, is_done: false }
    }

    /// Limits the time for which an outage is retried before it is returned as a failure. There is no limit by default.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Returns the last position that was read, or else `after` of the request.
    pub fn position(&self) -> &str {
        &self.request.after
    }

    /// Returns the next event. The first one is a position. `None` ends a request with `follow: Some(false)`.
    ///
    /// Fails if a retry cannot help, as for [`Code::PositionGone`], or after the patience. Another call then tries
    /// again, after a pause. If this is cancelled, no event is lost.
    pub async fn next(&mut self) -> Result<Option<Change>, Failure> {
        while !self.is_done {
            let failure = match self.receive().await {
                Ok(change) => return Ok(change),
                Err(failure) => failure,
            };
            let lasted = self.note_failure(&failure);
            let is_transient = matches!(failure.kind(), Kind::Retry | Kind::Overloaded | Kind::Unknown);
            if !is_transient || lasted >= self.patience {
                return Err(failure);
            }
            tracing::debug!(%failure, "the change feed broke; continuing after the last position");
        }
        Ok(None)
    }

    async fn receive(&mut self) -> Result<Option<Change>, Failure> {
        let clock = &*self.env.clock;
        if let (None, Some(outage)) = (&self.stream, self.outage) {
            clock.sleep_until(outage.retry_at).await;
        }
        let stream = self.stream.get_or_insert_with(|| ChangeStream::open(&self.router, &self.token, &self.request));
        let until = *stream.waiting_since.get_or_insert_with(|| clock.now()) + SILENCE_MAX;
        let Ok(event) = deadline(clock, until, stream.events.try_next()).await else {
            return Err(Failure::new(Code::Unreachable, format!("the change feed was silent for {SILENCE_MAX:?}")));
        };
        stream.waiting_since = None;
        let Some(event) = event.map_err(|status| failure_of(&status, false))? else {
            if self.request.follow != Some(false) || !stream.is_at_position {
                return Err(Failure::new(Code::Unreachable, "the router ended the change feed"));
            }
            self.is_done = true;
            return Ok(None);
        };
        let change = Change::try_from(event)?;
        // A router sends the first position even if it then fails, so that one does not end an outage.
        if std::mem::replace(&mut stream.has_begun, true) {
            self.outage = None;
        }
        stream.is_at_position = matches!(change, Change::Position(_));
        if let Change::Position(position) = &change {
            self.request.after.clone_from(position);
        }
        Ok(Some(change))
    }

    /// Closes the stream, and sets the time of the next attempt. Returns the length of the outage so far.
    fn note_failure(&mut self, failure: &Failure) -> Duration {
        let now = self.env.clock.now();
        let (since, failures) = self.outage.map_or((now, 0), |last| (last.since, last.failures));
        // An outage may last for hours, so the pauses grow even if the router asks for short ones.
        let pause = BACKOFF.pause(&self.env.rng, failures);
        let asked = Duration::from_millis(failure.retry_after_ms.unwrap_or(0).into());
        self.stream = None;
        self.outage = Some(Outage { since, failures: failures.saturating_add(1), retry_at: now + pause.max(asked) });
        now - since
    }
}

impl ChangeStream {
    fn open(router: &Channel, token: &BearerToken, request: &v1::ChangesRequest) -> Self {
        let mut client = DataClient::with_interceptor(router.clone(), token.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX);
        let request = request.clone();
        let call = async move { client.changes(request).await.map(tonic::Response::into_inner) };
        let events = stream::once(call).try_flatten().boxed();
        Self { events, waiting_since: None, has_begun: false, is_at_position: false }
    }
}
