//! Writes batches of rows that the caller has formed, as `meridian write` and `meridian import` do, and returns the
//! outcome of each. It shares window, retries and the rules for unknown outcomes with [`super::Writer`].
//!
//! A batch is one frame with series by key. If that is refused, its rows are sent as a list: the router then stores the
//! good ones and names the others, in one round trip however many they are. Once a limit on series is met,
//! lists go without an id, and are never repeated after an unknown outcome.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_env::{Backoff, Env};
use meridian_proto::v1;
use meridian_types::{Code, Failure, Kind};

use super::connection::WriteTransport;
use super::fate::{Fate, fate};
use super::packed::{PackedRow, encode};
use super::pending::{Body, Content, Order, PendingRequest};
use super::window::{Event, Window};
use crate::conflicts::{Conflicts, Fields};

const BACKOFF: Backoff = Backoff::from_millis(50, 2_000);

/// Outcome of the rows of one request.
#[derive(Clone, PartialEq, Debug)]
pub enum PartOutcome {
    /// Each row is stored or refused.
    Answered(Box<v1::FrameReply>),
    /// No row is stored.
    NotStored(Failure),
    /// All or some of the rows may be stored.
    Unknown(Failure),
    /// The rows were not sent, because the part before them failed.
    NotSent,
}

/// The parts in which a batch was sent, in their order, each with its number of rows. There are several only if it was
/// too large for one request.
pub type BatchParts = Vec<(usize, PartOutcome)>;

/// Writes batches, each with a tag of the caller. Of two values for one point, the later one counts. It has no task,
/// and works only while [`BatchWriter::next`] is awaited.
pub struct BatchWriter<T> {
    env: Env,
    timeout: Duration,
    /// Message for a request that gets no answer in time.
    silence: String,
    window: Window<PendingBatch<T>>,
    conflicts: Conflicts<Fields>,
    /// Number of batches so far.
    batches: u64,
    /// The batch that is pushed and not started.
    waiting: Option<(Arc<str>, PendingBatch<T>, Order)>,
    /// True if the last answer has refused rows. The next frame would probably be refused for more of them.
    expects_refusals: bool,
    /// True once a stream could not be opened. A call may still pass, and its failure says more.
    has_no_stream: bool,
    /// True once a shard has refused its whole part of a request, as it does for one new series over a limit.
    has_met_limit: bool,
}

impl<T> fmt::Debug for BatchWriter<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchWriter").field("batches", &self.batches).finish_non_exhaustive()
    }
}

struct PendingBatch<T> {
    tag: T,
    /// The part that is being sent.
    rows: Vec<PackedRow>,
    /// The same rows as a frame, while they are sent as one.
    frame: Option<Bytes>,
    /// Parts that are still to be sent, the next one last. They go one by one, so that later rows win.
    later: Vec<Vec<PackedRow>>,
    settled: BatchParts,
    has_id: bool,
    /// True if some shards have stored their part of an earlier request with these rows.
    is_partly_stored: bool,
}

impl<T> Content for PendingBatch<T> {
    fn body(&self) -> Body<'_> {
        match &self.frame {
            Some(frame) => Body::Frame(None, frame),
            None if self.has_id => Body::Rows(&self.rows),
            None => Body::RowsWithoutId(&self.rows),
        }
    }
}

type Request<T> = PendingRequest<PendingBatch<T>>;

impl<T> BatchWriter<T> {
    /// Makes a writer with up to `window` batches under way. Each request is retried for `timeout`. Messages call the
    /// router `name`.
    pub fn new(env: &Env, router: impl WriteTransport, name: &str, window: usize, timeout: Duration) -> Self {
        Self {
            env: env.clone(),
            timeout,
            silence: format!("{name} did not answer within {timeout:?}"),
            window: Window::new(env, router, window),
            conflicts: Conflicts::default(),
            batches: 0,
            waiting: None,
            expects_refusals: false,
            has_no_stream: false,
            has_met_limit: false,
        }
    }

    /// True if a batch may be pushed.
    pub fn has_room(&self) -> bool {
        self.waiting.is_none() && self.window.has_room()
    }

    /// Returns the number of batches that are started and not settled.
    pub fn under_way(&self) -> usize {
        self.window.len()
    }

    /// Takes the next batch: at least one row, each with a time. It is not sent before [`BatchWriter::start`] says so.
    pub fn push(&mut self, database: Arc<str>, rows: Vec<PackedRow>, tag: T) {
        assert!(self.has_room(), "a batch is pushed while {} are under way, or another waits", self.under_way());
        let number = self.batches;
        self.batches += 1;
        let oldest = self.window.oldest().map_or(number, |turn| turn[0]);
        let after = self.conflicts.admit(number, oldest, &rows.iter().map(PackedRow::points).collect::<Vec<_>>());
        let frame = if self.expects_refusals || self.has_no_stream { None } else { encode(&rows) };
        let has_id = !(self.has_met_limit && self.expects_refusals);
        let batch =
            PendingBatch { tag, rows, frame, later: Vec::new(), settled: Vec::new(), has_id, is_partly_stored: false };
        self.waiting = Some((database, batch, Order { turn: vec![number], after: vec![after] }));
    }

    /// Starts the batch that was pushed, unless one under way writes to the same points. Shows its tag to `on_start`.
    /// A caller that wants nothing new to be sent stops calling this.
    pub fn start(&mut self, on_start: impl FnOnce(&T)) {
        let oldest = self.window.oldest();
        let free = self.waiting.take_if(|(.., order)| oldest.is_none_or(|oldest| *oldest >= order.after));
        if let Some((database, batch, order)) = free {
            on_start(&batch.tag);
            self.window.enqueue(database, batch, order, self.env.clock.now() + self.timeout);
        }
    }

    /// Waits until a batch is settled, and returns its tag and its outcome. If this is cancelled, nothing is lost.
    pub async fn next(&mut self) -> (T, BatchParts) {
        loop {
            let ended = match self.window.next().await {
                Event::Answered(request, reply) => Some((request, PartOutcome::Answered(reply))),
                Event::Failed(request, failure) => self.on_failure(request, failure),
                Event::Expired(request) => {
                    let failure = request.attempts.failure_at_deadline(&self.silence);
                    let may_be_stored = request.attempts.may_be_stored() || request.content.is_partly_stored;
                    Some((request, unstored(failure, may_be_stored)))
                }
                Event::StreamLost(failure) => {
                    self.on_lost_stream(&failure);
                    None
                }
            };
            if let Some(settled) = ended.and_then(|(request, outcome)| self.settle_part(request, outcome)) {
                return settled;
            }
        }
    }

    /// Sends the rows again if that may help. Otherwise returns the request with its outcome.
    fn on_failure(&mut self, mut request: Request<T>, failure: Failure) -> Option<(Request<T>, PartOutcome)> {
        let PendingRequest { content: batch, attempts, .. } = &mut request;
        // Earlier attempts are left out here, because a list of rows may follow even a frame that may be stored.
        let fate = fate(&failure, false, 1, false);
        let may_be_stored = attempts.may_be_stored();
        if matches!(failure.code, Code::SeriesLimit | Code::PartlyRefused) && batch.has_id && !may_be_stored {
            // Each shard has answered, so nothing of this request can arrive late. Stored rows get the same values
            // again.
            (batch.frame, batch.has_id, self.has_met_limit) = (None, false, true);
            batch.is_partly_stored = failure.code == Code::PartlyRefused;
            self.send_under_new_id(request);
            return None;
        } else if fate == Fate::Again && (batch.has_id || failure.kind() != Kind::Unknown) {
            let pause = BACKOFF.pause_after(&self.env.rng, attempts.count.saturating_sub(1), &failure);
            let due = self.env.clock.now() + pause;
            if due < attempts.deadline {
                attempts.note_failure(failure, due);
                self.window.resend(request);
                return None;
            }
        } else if fate == Fate::Refused && batch.frame.take().is_some() {
            if may_be_stored {
                // A shard stores one frame for an id, so it refuses these rows if it has stored an earlier attempt.
                self.window.resend(request);
            } else {
                self.send_under_new_id(request);
            }
            return None;
        } else if failure.code == Code::OverLimit && !may_be_stored {
            if batch.rows.len() == 1 {
                return Some((request, refusal_of_only_row(failure)));
            }
            batch.later.push(batch.rows.split_off(batch.rows.len() / 2));
            self.send_under_new_id(request);
            return None;
        }
        let may_be_stored =
            may_be_stored || batch.is_partly_stored || fate == Fate::Unknown || failure.kind() == Kind::Unknown;
        let outcome = unstored(attempts.final_failure(failure), may_be_stored);
        Some((request, outcome))
    }

    /// Gives up frames if no stream can be opened. Those that may be stored must be repeated as they are.
    fn on_lost_stream(&mut self, failure: &Failure) {
        if failure.kind() != Kind::Unknown {
            self.has_no_stream = true;
            let unsent = self.window.frames_mut().filter(|request| !request.attempts.may_be_stored());
            unsent.for_each(|request| request.content.frame = None);
        }
    }

    /// Records the outcome of a part, and goes on with the next one. Returns the batch if none is left to send.
    fn settle_part(&mut self, mut request: Request<T>, outcome: PartOutcome) -> Option<(T, BatchParts)> {
        let batch = &mut request.content;
        let mut next = None;
        if let PartOutcome::Answered(reply) = &outcome {
            self.expects_refusals = reply.rejected_total > 0;
            next = batch.later.pop();
        }
        batch.settled.push((batch.rows.len(), outcome));
        if let Some(rows) = next {
            batch.rows = rows;
            self.send_under_new_id(request);
            return None;
        }
        let PendingBatch { tag, later, mut settled, .. } = request.content;
        settled.extend(later.iter().rev().map(|rows| (rows.len(), PartOutcome::NotSent)));
        Some((tag, settled))
    }

    fn send_under_new_id(&mut self, request: Request<T>) {
        self.window.enqueue(request.database, request.content, request.order, self.env.clock.now() + self.timeout);
    }
}

fn unstored(failure: Failure, may_be_stored: bool) -> PartOutcome {
    if may_be_stored { PartOutcome::Unknown(failure) } else { PartOutcome::NotStored(failure) }
}

/// Makes the outcome of a row that is too large even alone.
fn refusal_of_only_row(failure: Failure) -> PartOutcome {
    let rejection = v1::Rejection { code: failure.code as u32, text: failure.message, ..Default::default() };
    PartOutcome::Answered(Box::new(v1::FrameReply {
        rejected: vec![rejection],
        rejected_total: 1,
        ..Default::default()
    }))
}
