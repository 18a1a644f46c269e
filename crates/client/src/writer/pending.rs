//! A request from its first attempt until its outcome is known. Pure.

use std::sync::Arc;

use bytes::Bytes;
use meridian_env::Instant;
use meridian_types::{Code, Failure, Kind, ShardId};

use super::packed::PackedRow;
use crate::session::Pending;

/// The rows of a request, with all that its owner needs to report them.
pub(super) trait Content {
    /// Returns what is sent. It must stay the same while an attempt may be stored, unless the id stays too.
    fn body(&self) -> Body<'_>;
}

/// The form in which rows are sent.
pub(super) enum Body<'a> {
    /// An encoded frame for `Data.WriteFrames`, with its only shard if it has one. It is stored or refused whole.
    Frame(Option<ShardId>, &'a Bytes),
    /// Rows for `Data.Write`, which stores the good ones and names the others.
    Rows(&'a [PackedRow]),
    /// The same without an id. Only then can the router send rows again without the series that a limit refuses.
    RowsWithoutId(&'a [PackedRow]),
}

/// Position of a request in the order in which requests were made. If it was split, the number of the part follows,
/// and so on.
pub(super) type Turn = Vec<u64>;

/// The place of a request among the others.
#[derive(Debug)]
pub(super) struct Order {
    pub(super) turn: Turn,
    /// All requests before this turn must be settled when this one is sent, because they may write to the same points.
    pub(super) after: Turn,
}

/// A request whose outcome is not known yet.
#[derive(Debug)]
pub(super) struct PendingRequest<C> {
    pub(super) database: Arc<str>,
    pub(super) content: C,
    pub(super) order: Order,
    pub(super) pending: Pending,
    pub(super) attempts: Attempts,
}

impl<C: Content> PendingRequest<C> {
    pub(super) fn is_frame(&self) -> bool {
        matches!(self.content.body(), Body::Frame(..))
    }

    /// Returns the time from which it may be sent, unless it is in flight or waits for an earlier request.
    pub(super) fn ready_at(&self, oldest: &Turn) -> Option<Instant> {
        self.attempts.due.filter(|_| *oldest >= self.order.after)
    }
}

/// The attempts of a request so far, and the time of the next.
#[derive(Debug)]
pub(super) struct Attempts {
    /// Time at which the request is given up.
    pub(super) deadline: Instant,
    /// Time from which the request may be sent. `None` while a reply is expected.
    pub(super) due: Option<Instant>,
    pub(super) count: u32,
    /// The last failure that certainly stored nothing.
    refusal: Failure,
    /// The last failure whose outcome is unknown.
    unknown: Option<Failure>,
}

impl Attempts {
    /// Begins with a request that may be sent now.
    pub(super) fn new(now: Instant, deadline: Instant) -> Self {
        let refusal = Failure::new(Code::Unreachable, "no stream to a router was open in time");
        Self { deadline, due: Some(now), count: 0, refusal, unknown: None }
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.due.is_none()
    }

    /// True if some attempt has an unknown outcome, or none yet.
    pub(super) fn may_be_stored(&self) -> bool {
        self.unknown.is_some() || self.is_in_flight()
    }

    /// Records a failed attempt, and the time of the next one.
    pub(super) fn note_failure(&mut self, failure: Failure, due: Instant) {
        if failure.kind() == Kind::Unknown {
            self.unknown = Some(failure);
        } else {
            self.refusal = failure;
        }
        self.due = Some(due);
    }

    /// Records that the stream broke or could not be opened. A frame that was sent on it may be stored; one that waits
    /// stays as it was.
    pub(super) fn note_lost_stream(&mut self, failure: &Failure, now: Instant) {
        if self.is_in_flight() {
            self.note_failure(failure.clone(), now);
        } else if failure.kind() != Kind::Unknown {
            self.refusal = failure.clone();
        }
    }

    /// Returns the reason why the request is not known to be stored at its deadline. That is `silence` if only a reply
    /// is missing.
    pub(super) fn failure_at_deadline(&self, silence: &str) -> Failure {
        match &self.unknown {
            Some(unknown) => unknown.clone(),
            None if self.is_in_flight() => Failure::new(Code::Unknown, silence),
            None => self.refusal.clone(),
        }
    }

    /// Returns the failure to report if the attempts end with `last`. It cannot rule out that an earlier one is stored.
    pub(super) fn final_failure(&self, last: Failure) -> Failure {
        match &self.unknown {
            Some(before) if last.kind() != Kind::Unknown => {
                Failure::new(Code::Unknown, format!("{before}; sent again: {last}"))
            }
            _ => last,
        }
    }
}
