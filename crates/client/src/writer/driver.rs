//! The task of a [`super::Writer`]. It takes encoded frames while the window has room, retries and splits them as
//! [`fate`] says, and enters each row into the report once.
//!
//! Two frames in flight never write to the same point: the later one waits.

use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Env, Instant};
use meridian_proto::v1;
use meridian_types::{Code, Failure};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::WriterSettings;
use super::connection::WriteTransport;
use super::encode::{Made, Misfit};
use super::fate::{Fate, fate};
use super::pending::{Body, Content, Order, PendingRequest};
use super::report::{Report, Unstored};
use super::window::{Event, Window};
use crate::cluster::BACKOFF;
use crate::conflicts::{Conflicts, Times};

/// Message from a writer to its task.
#[derive(Debug)]
pub(super) enum Job {
    Frame(Made),
    /// Asks for a signal when all frames before this are settled.
    Flush(oneshot::Sender<()>),
}

struct PendingFrame {
    encoded: Made,
    /// The same rows by key, if the first of these frames is sent in place of `encoded`.
    by_key: Vec<Result<Made, Misfit>>,
}

impl Content for PendingFrame {
    fn body(&self) -> Body<'_> {
        let sent = self.by_key.iter().flatten().next().unwrap_or(&self.encoded);
        Body::Frame(self.encoded.shard, &sent.bytes)
    }
}

pub(super) struct Driver {
    env: Env,
    database: Arc<str>,
    timeout: Duration,
    window: Window<PendingFrame>,
    /// Number of frames so far.
    frames: u64,
    conflicts: Conflicts<Times>,
    pub(super) report: Arc<Mutex<Report>>,
    /// The latest failure after which a frame is sent again.
    pub(super) retried: watch::Sender<Option<Failure>>,
}

impl Driver {
    pub(super) fn new(env: &Env, router: impl WriteTransport, database: &str, settings: &WriterSettings) -> Self {
        Self {
            env: env.clone(),
            database: database.into(),
            timeout: settings.patience,
            window: Window::new(env, router, settings.window),
            frames: 0,
            conflicts: Conflicts::default(),
            report: Arc::default(),
            retried: watch::Sender::default(),
        }
    }

    /// Runs until the writer is dropped.
    pub(super) async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        let mut flush: Option<oneshot::Sender<()>> = None;
        loop {
            if let Some(flushed) = flush.take_if(|_| self.window.len() == 0) {
                // If the flush was cancelled, no one receives this: the next flush asks again.
                flushed.send(()).unwrap_or_default();
            }
            let takes_jobs = self.window.has_room() && flush.is_none();
            tokio::select! {
                biased;
                event = self.window.next() => match event {
                    Event::Answered(request, reply) => self.on_answer(request, *reply),
                    Event::Failed(request, failure) => self.on_failure(request, failure),
                    Event::Expired(request) => self.on_deadline(request),
                    Event::StreamLost(failure) => self.on_lost_stream(failure),
                },
                job = jobs.recv(), if takes_jobs => match job {
                    Some(Job::Frame(encoded)) => self.enqueue(encoded),
                    Some(Job::Flush(flushed)) => flush = Some(flushed),
                    None => return,
                },
            }
        }
    }

    fn enqueue(&mut self, encoded: Made) {
        let number = self.frames;
        self.frames += 1;
        let oldest = self.window.oldest().map_or(number, |turn| turn[0]);
        let after = self.conflicts.admit(number, oldest, &encoded.writes());
        let order = Order { turn: vec![number], after: vec![after] };
        let frame = PendingFrame { encoded, by_key: Vec::new() };
        self.window.enqueue(Arc::clone(&self.database), frame, order, self.env.clock.now() + self.timeout);
    }

    /// Gives the turn of a frame to its parts, which are certainly not stored.
    fn enqueue_parts(&mut self, parts: Vec<Result<Made, Misfit>>, turn: &[u64], deadline: Instant) {
        let mut conflicts = Conflicts::default();
        for (number, part) in (0..).zip(parts) {
            match part {
                Ok(encoded) => {
                    let after = conflicts.admit(number, 0, &encoded.writes());
                    let order = Order { turn: [turn, &[number]].concat(), after: [turn, &[after]].concat() };
                    let frame = PendingFrame { encoded, by_key: Vec::new() };
                    self.window.enqueue(Arc::clone(&self.database), frame, order, deadline);
                }
                Err((row, error)) => {
                    let failure = Failure::new(error.code(), error.to_string());
                    self.report.lock().refused.push(Unstored { rows: vec![row], failure });
                }
            }
        }
    }

    fn on_answer(&mut self, request: PendingRequest<PendingFrame>, reply: v1::FrameReply) {
        let PendingFrame { encoded, mut by_key } = request.content;
        let first_by_key = by_key.extract_if(.., |part| part.is_ok()).flatten().next();
        let (sent, rest) = first_by_key.map_or((encoded, Vec::new()), |first| (first, by_key));
        sent.learn(&reply);
        self.report.lock().answered(sent.rows, reply);
        // If a frame by key is stored, no earlier attempt is, and the others can follow.
        self.enqueue_parts(rest, &request.order.turn, request.attempts.deadline);
    }

    fn on_failure(&mut self, mut request: PendingRequest<PendingFrame>, failure: Failure) {
        let PendingRequest { content: PendingFrame { encoded, by_key }, attempts, order, .. } = &mut request;
        if failure.code == Code::SendKeys {
            encoded.forget();
        }
        let is_by_number = encoded.shard.is_some() && by_key.is_empty();
        match fate(&failure, is_by_number, encoded.rows.len(), attempts.may_be_stored()) {
            Fate::Again => {
                let pause = BACKOFF.pause_after(&self.env.rng, attempts.count.saturating_sub(1), &failure);
                self.retried.send_replace(Some(failure.clone()));
                attempts.note_failure(failure, self.env.clock.now() + pause);
                self.window.resend(request);
            }
            Fate::KeysUnderSameId => {
                *by_key = encoded.by_keys(usize::MAX);
                self.window.resend(request);
            }
            Fate::Apart { rows_max } => self.enqueue_parts(encoded.by_keys(rows_max), &order.turn, attempts.deadline),
            Fate::Refused => self.report.lock().refused.push(Unstored { rows: request.content.encoded.rows, failure }),
            Fate::Unknown => {
                let failure = attempts.final_failure(failure);
                self.report.lock().unknown.push(Unstored { rows: request.content.encoded.rows, failure });
            }
        }
    }

    fn on_deadline(&self, request: PendingRequest<PendingFrame>) {
        let failure = request.attempts.failure_at_deadline("the router did not answer in time");
        let mut report = self.report.lock();
        let list = if request.attempts.may_be_stored() { &mut report.unknown } else { &mut report.refused };
        list.push(Unstored { rows: request.content.encoded.rows, failure });
    }

    fn on_lost_stream(&mut self, failure: Failure) {
        if matches!(failure.code, Code::Unauthenticated | Code::Forbidden | Code::Tls) {
            // Another stream would be refused as well.
            let now = self.env.clock.now();
            self.window.frames_mut().for_each(|frame| frame.attempts.deadline = now);
        }
        self.retried.send_replace(Some(failure));
    }
}
