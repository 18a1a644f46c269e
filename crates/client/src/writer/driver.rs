//! The task of a writer. It keeps a stream to the router and a window of pending frames, and retries where that makes
//! sense, always under the same request id.
//!
//! It never sends more frames at a time than the window has, and accepts none while as many are not settled. Two
//! pending frames never write to the same point: the later one waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_env::{Env, Instant};
use meridian_proto::{request_id, v1};
use meridian_types::{Code, Failure, RequestId};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::transport::Channel;

use super::WriterSettings;
use super::encode::{Made, Misfit};
use super::fate::{Fate, fate};
use super::flight::{Flight, Turn};
use super::report::{Report, Unstored};
use super::stream::FrameStream;
use crate::cluster::BACKOFF;
use crate::conflicts::{Conflicts, Times};
use crate::credentials::BearerToken;
use crate::session::Sessions;

/// Longest wait for a stream to open.
const OPEN_MAX: Duration = Duration::from_secs(3);

/// Message from a writer to its task.
#[derive(Debug)]
pub(super) enum Job {
    Frame(Made),
    /// Asks for a signal when all frames before this are settled.
    Settle(oneshot::Sender<()>),
}

/// Connection to the router.
struct Line {
    stream: Stream,
    /// Number of failures in a row.
    failures: u32,
}

enum Stream {
    /// Not to be opened before this time.
    Closed(Instant),
    Opening(BoxFuture<'static, Result<FrameStream, Failure>>),
    Open(Box<FrameStream>),
}

enum Event {
    Opened(Result<FrameStream, Failure>),
    Reply(Result<v1::FrameReply, Failure>),
}

impl Line {
    async fn event(&mut self) -> Event {
        match &mut self.stream {
            Stream::Closed(_) => std::future::pending().await,
            Stream::Opening(opening) => Event::Opened(opening.await),
            Stream::Open(stream) => Event::Reply(stream.next().await),
        }
    }
}

/// State of the task. Wide because everything that decides when a frame is sent is in one place.
pub(super) struct Driver {
    env: Env,
    router: Channel,
    token: BearerToken,
    database: String,
    window: usize,
    patience: Duration,
    sessions: Sessions,
    jobs: mpsc::Receiver<Job>,
    report: Arc<Mutex<Report>>,
    line: Line,
    flights: BTreeMap<RequestId, Flight>,
    /// Number of frames so far.
    frames: u64,
    conflicts: Conflicts<Times>,
    settling: Option<oneshot::Sender<()>>,
    /// The latest failure after which a frame is sent again.
    pub(super) retried: watch::Sender<Option<Failure>>,
}

impl Driver {
    pub(super) fn new(
        env: &Env,
        (router, token): (Channel, BearerToken),
        database: &str,
        settings: &WriterSettings,
        jobs: mpsc::Receiver<Job>,
        report: Arc<Mutex<Report>>,
    ) -> Self {
        Self {
            env: env.clone(),
            router,
            token,
            database: database.to_owned(),
            window: settings.window.max(1),
            patience: settings.patience,
            sessions: Sessions::new(env),
            jobs,
            report,
            line: Line { stream: Stream::Closed(env.clock.now()), failures: 0 },
            flights: BTreeMap::new(),
            frames: 0,
            conflicts: Conflicts::default(),
            settling: None,
            retried: watch::Sender::default(),
        }
    }

    /// Runs until the writer is dropped.
    pub(super) async fn run(mut self) {
        loop {
            let now = self.env.clock.now();
            self.give_up(now);
            self.depart(now);
            if self.flights.is_empty()
                && let Some(settled) = self.settling.take()
            {
                // If the flush was cancelled, no one receives this: the next flush asks again.
                settled.send(()).unwrap_or_default();
            }
            let has_room = self.flights.len() < self.window && self.settling.is_none();
            let wake = self.wake().map_or_else(|| std::future::pending().boxed(), |at| self.env.clock.sleep_until(at));
            let event = tokio::select! {
                biased;
                event = self.line.event() => event,
                job = self.jobs.recv(), if has_room => {
                    match job {
                        None => return,
                        Some(Job::Frame(made)) => self.take(made),
                        Some(Job::Settle(settled)) => self.settling = Some(settled),
                    }
                    continue;
                }
                () = wake => continue,
            };
            self.heard(event);
        }
    }

    fn take(&mut self, made: Made) {
        let number = self.frames;
        self.frames += 1;
        let oldest = self.flights.values().map(|flight| flight.turn[0]).min().unwrap_or(number);
        let after = self.conflicts.admit(number, oldest, &made.writes());
        self.board(made, [vec![number], vec![after]], self.env.clock.now() + self.patience);
    }

    fn board(&mut self, made: Made, turns: [Turn; 2], deadline: Instant) {
        let pending = self.sessions.request();
        self.flights.insert(pending.id, Flight::new(made, turns, pending, self.env.clock.now(), deadline));
    }

    /// Gives the turn of a frame to its parts, which are certainly not stored.
    fn board_parts(&mut self, parts: Vec<Result<Made, Misfit>>, turn: &[u64], deadline: Instant) {
        let mut conflicts = Conflicts::default();
        for (number, part) in (0..).zip(parts) {
            match part {
                Ok(made) => {
                    let after = conflicts.admit(number, 0, &made.writes());
                    self.board(made, [number, after].map(|part| [turn, &[part]].concat()), deadline);
                }
                Err((row, error)) => {
                    let failure = Failure::new(error.code(), error.to_string());
                    self.report.lock().refused.push(Unstored { rows: vec![row], failure });
                }
            }
        }
    }

    /// Returns the first turn that is not settled.
    fn oldest(&self) -> Option<Turn> {
        self.flights.values().map(|flight| &flight.turn).min().cloned()
    }

    fn away(&self) -> usize {
        self.flights.values().filter(|flight| flight.is_away()).count()
    }

    /// Sends the frames that may leave, in order. Opens the stream if there is something to send.
    fn depart(&mut self, now: Instant) {
        let (mut room, oldest) = (self.window.saturating_sub(self.away()), self.oldest());
        match &self.line.stream {
            Stream::Closed(until) if *until <= now && !self.flights.is_empty() => {
                let (router, database) = (self.router.clone(), self.database.clone());
                let token = self.token.clone();
                let opening = FrameStream::open_with_token(self.env.clone(), router, token, database, now + OPEN_MAX);
                self.line.stream = Stream::Opening(opening.boxed());
            }
            Stream::Closed(_) | Stream::Opening(_) => {}
            Stream::Open(stream) => {
                let may_leave = |flight: &&mut Flight| {
                    flight.due.is_some_and(|due| due <= now) && oldest.as_ref() >= Some(&flight.after)
                };
                for flight in self.flights.values_mut().filter(may_leave) {
                    // A stream that takes no more will end, and the rest is sent on the next one.
                    if room == 0 || stream.send(&flight.pending, flight.made.shard, flight.bytes()).is_err() {
                        break;
                    }
                    (flight.due, flight.tries, room) = (None, flight.tries + 1, room - 1);
                }
            }
        }
    }

    /// Returns the next time at which there is something to do without an event.
    fn wake(&self) -> Option<Instant> {
        let deadline = self.flights.values().map(|flight| flight.deadline).min()?;
        let departure = match &self.line.stream {
            Stream::Closed(until) => Some(*until),
            Stream::Open(_) if self.away() < self.window => {
                // Frames that wait for others are sent when these are settled.
                let oldest = self.oldest();
                let free = self.flights.values().filter(|flight| oldest.as_ref() >= Some(&flight.after));
                free.filter_map(|flight| flight.due).min()
            }
            Stream::Opening(_) | Stream::Open(_) => None,
        };
        Some(departure.map_or(deadline, |departure| departure.min(deadline)))
    }

    fn give_up(&mut self, now: Instant) {
        let late: Vec<_> = self.flights.extract_if(.., |_, flight| flight.deadline <= now).collect();
        for (_, flight) in late {
            let (may_be_stored, Made { rows, .. }, failure) = flight.given_up();
            let mut report = self.report.lock();
            let list = if may_be_stored { &mut report.unknown } else { &mut report.refused };
            list.push(Unstored { rows, failure });
        }
    }

    fn heard(&mut self, event: Event) {
        match event {
            Event::Opened(Ok(stream)) => self.line.stream = Stream::Open(Box::new(stream)),
            Event::Reply(Ok(reply)) => {
                self.line.failures = 0;
                self.answered(reply);
            }
            Event::Opened(Err(failure)) | Event::Reply(Err(failure)) => self.lost(&failure),
        }
    }

    /// Handles a stream that broke or could not be opened.
    fn lost(&mut self, failure: &Failure) {
        tracing::debug!(why = failure.message, "no stream to the router");
        let now = self.env.clock.now();
        self.line.stream = Stream::Closed(now + BACKOFF.pause(&self.env.rng, self.line.failures));
        self.line.failures += 1;
        self.retried.send_replace(Some(failure.clone()));
        self.flights.values_mut().for_each(|flight| flight.lost_stream(failure, now));
        if matches!(failure.code, Code::Unauthenticated | Code::Forbidden | Code::Tls) {
            // Another stream would be refused as well.
            self.flights.values_mut().for_each(|flight| flight.deadline = now);
        }
    }

    fn answered(&mut self, mut reply: v1::FrameReply) {
        // A frame that was given up has been counted already.
        let flight = request_id(reply.request.as_ref()).ok().and_then(|id| self.flights.remove(&id));
        let Some(mut flight) = flight else { return };
        match reply.error.take() {
            Some(error) => self.failed(flight, error.into()),
            None => {
                let turn = std::mem::take(&mut flight.turn);
                let deadline = flight.deadline;
                let (made, rest) = flight.stored();
                made.learn(&reply);
                self.report.lock().answered(made.rows, reply);
                self.board_parts(rest, &turn, deadline);
            }
        }
    }

    fn failed(&mut self, mut flight: Flight, failure: Failure) {
        let (now, id) = (self.env.clock.now(), flight.pending.id);
        if failure.code == Code::SessionExpired {
            self.sessions.renew(id.session);
        }
        if failure.code == Code::SendKeys {
            flight.made.forget();
        }
        match fate(&failure, flight.is_by_number(), flight.made.rows.len(), flight.may_be_stored()) {
            Fate::Again => {
                let wait = BACKOFF.pause_after(&self.env.rng, flight.tries - 1, &failure);
                self.retried.send_replace(Some(failure.clone()));
                flight.again(failure, now, wait);
                self.flights.insert(id, flight);
            }
            Fate::KeysUnderSameId => {
                flight.switch_to_keys(now);
                self.flights.insert(id, flight);
            }
            Fate::Apart { rows_max } => self.board_parts(flight.made.by_keys(rows_max), &flight.turn, flight.deadline),
            Fate::Refused => self.report.lock().refused.push(Unstored { rows: flight.made.rows, failure }),
            Fate::Unknown => {
                let (Made { rows, .. }, failure) = flight.unknown(failure);
                self.report.lock().unknown.push(Unstored { rows, failure });
            }
        }
    }
}
