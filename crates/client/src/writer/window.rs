//! The pending requests of a writer. Sends each when it is due and its turn has come, and hands it back to its owner
//! with the reply, or at its deadline. The owner decides if it is sent again.
//!
//! Never has more requests in flight than its size, and never sends one before those that it must wait for are settled.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use meridian_env::{Env, Instant};
use meridian_proto::{request_id, v1};
use meridian_types::{Code, Failure, RequestId};

use super::connection::{Connection, ConnectionEvent, WriteTransport};
use super::pending::{Attempts, Content, Order, PendingRequest, Turn};
use crate::session::Sessions;

pub(super) struct Window<C> {
    env: Env,
    size: usize,
    sessions: Sessions,
    connection: Connection,
    requests: BTreeMap<RequestId, PendingRequest<C>>,
}

/// Something that the owner of a window must decide on. A request in it has left the window.
pub(super) enum Event<C> {
    /// The router has taken the request.
    Answered(PendingRequest<C>, Box<v1::FrameReply>),
    /// An attempt has failed as a whole.
    Failed(PendingRequest<C>, Failure),
    /// The deadline has passed.
    Expired(PendingRequest<C>),
    /// The stream broke or could not be opened. Its frames are sent again on the next one.
    StreamLost(Failure),
}

impl<C: Content> Window<C> {
    pub(super) fn new(env: &Env, transport: impl WriteTransport, size: usize) -> Self {
        let (sessions, connection) = (Sessions::new(env), Connection::new(env, Box::new(transport)));
        Self { env: env.clone(), size: size.max(1), sessions, connection, requests: BTreeMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn has_room(&self) -> bool {
        self.requests.len() < self.size
    }

    /// Returns the first turn that is not settled.
    pub(super) fn oldest(&self) -> Option<&Turn> {
        self.requests.values().map(|request| &request.order.turn).min()
    }

    pub(super) fn frames_mut(&mut self) -> impl Iterator<Item = &mut PendingRequest<C>> {
        self.requests.values_mut().filter(|request| request.is_frame())
    }

    /// Adds a request under a new id. None of its rows may be stored.
    pub(super) fn enqueue(&mut self, database: Arc<str>, content: C, order: Order, deadline: Instant) {
        let (pending, attempts) = (self.sessions.request(), Attempts::new(self.env.clock.now(), deadline));
        self.resend(PendingRequest { database, content, order, pending, attempts });
    }

    /// Takes a request back, to send it again under the same id when it is due.
    pub(super) fn resend(&mut self, request: PendingRequest<C>) {
        self.requests.insert(request.pending.id, request);
    }

    /// Sends and receives until there is something to decide. If this is cancelled, nothing is lost.
    pub(super) async fn next(&mut self) -> Event<C> {
        loop {
            let now = self.env.clock.now();
            if let Some((_, late)) = self.requests.extract_if(.., |_, one| one.attempts.deadline <= now).next() {
                return Event::Expired(late);
            }
            let deadlines = self.requests.values().map(|request| request.attempts.deadline);
            let wake_at = deadlines.min().into_iter().chain(self.send_due(now)).min();
            let wake = wake_at.map_or_else(|| std::future::pending().boxed(), |at| self.env.clock.sleep_until(at));
            let event = tokio::select! {
                biased;
                event = self.connection.next() => event,
                () = wake => continue,
            };
            if let Some(event) = self.receive(event) {
                return event;
            }
        }
    }

    /// Sends the requests that are ready, in order. Returns the end of the first pause that holds another one back.
    fn send_due(&mut self, now: Instant) -> Option<Instant> {
        let oldest = self.oldest()?.clone();
        let needs_stream = self.frames_mut().next().is_some();
        let mut pause_ends = if needs_stream { self.connection.open_stream(now) } else { None };
        let mut in_flight = self.requests.values().filter(|request| request.attempts.is_in_flight()).count();
        for request in self.requests.values_mut() {
            let Some(due) = request.ready_at(&oldest) else { continue };
            if due > now {
                pause_ends = Some(pause_ends.map_or(due, |other| other.min(due)));
            } else if in_flight < self.size && self.connection.send(request) {
                request.attempts.due = None;
                request.attempts.count += 1;
                in_flight += 1;
            }
        }
        pause_ends
    }

    fn receive(&mut self, event: ConnectionEvent) -> Option<Event<C>> {
        let now = self.env.clock.now();
        let mut reply = match event {
            ConnectionEvent::StreamOpened => return None,
            ConnectionEvent::StreamLost(failure) => {
                self.frames_mut().for_each(|frame| frame.attempts.note_lost_stream(&failure, now));
                return Some(Event::StreamLost(failure));
            }
            ConnectionEvent::Reply(reply) => reply,
        };
        // A request that has expired is reported already.
        let id = request_id(reply.request.as_ref()).ok()?;
        let mut request = self.requests.remove(&id)?;
        request.attempts.due = Some(now);
        let Some(failure) = reply.error.take().map(Failure::from) else { return Some(Event::Answered(request, reply)) };
        if failure.code == Code::SessionExpired {
            self.sessions.renew(id.session);
        }
        Some(Event::Failed(request, failure))
    }
}
