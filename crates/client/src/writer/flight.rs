//! A frame from its first attempt until its outcome is known. Pure.

use std::time::Duration;

use bytes::Bytes;
use meridian_env::Instant;
use meridian_types::{Code, Failure, Kind};

use super::encode::{Made, Misfit};
use crate::session::Pending;

/// Position of a frame in the order in which frames were made. If the frame was cut, the number of the part follows,
/// and so on.
pub(super) type Turn = Vec<u64>;

/// A pending frame.
#[derive(Debug)]
pub(super) struct Flight {
    pub(super) made: Made,
    /// The same rows by key, if their first part is sent in place of `made`.
    keyed: Vec<Result<Made, Misfit>>,
    pub(super) turn: Turn,
    /// All frames and parts before this turn must be settled when this one is sent, because they may write to the same
    /// points.
    pub(super) after: Turn,
    pub(super) pending: Pending,
    /// Time at which the writer stops waiting.
    pub(super) deadline: Instant,
    /// Time from which the frame may be sent. `None` while a reply is expected.
    pub(super) due: Option<Instant>,
    pub(super) tries: u32,
    /// Failure of the last attempt.
    last: Failure,
    /// Failure of an attempt whose outcome is unknown.
    may_be_stored: Option<Failure>,
}

impl Flight {
    /// Makes a frame that may be sent now.
    pub(super) fn new(made: Made, [turn, after]: [Turn; 2], pending: Pending, now: Instant, deadline: Instant) -> Self {
        let last = Failure::new(Code::Unreachable, "no stream to a router was open in time");
        Self {
            made,
            keyed: Vec::new(),
            turn,
            after,
            pending,
            deadline,
            due: Some(now),
            tries: 0,
            last,
            may_be_stored: None,
        }
    }

    /// Returns the frame to send.
    pub(super) fn bytes(&self) -> Bytes {
        self.keyed.iter().flatten().next().unwrap_or(&self.made).bytes.clone()
    }

    pub(super) fn is_by_number(&self) -> bool {
        self.made.shard.is_some() && self.keyed.is_empty()
    }

    /// Sends as many rows by key as fit one frame, from `now` on.
    pub(super) fn switch_to_keys(&mut self, now: Instant) {
        self.keyed = self.made.by_keys(usize::MAX);
        self.due = Some(now);
    }

    /// Returns the frame that was sent, and the parts that it has left out.
    pub(super) fn stored(mut self) -> (Made, Vec<Result<Made, Misfit>>) {
        let first = self.keyed.extract_if(.., |part| part.is_ok()).flatten().next();
        first.map_or((self.made, Vec::new()), |first| (first, self.keyed))
    }

    pub(super) fn is_away(&self) -> bool {
        self.due.is_none()
    }

    pub(super) fn may_be_stored(&self) -> bool {
        self.may_be_stored.is_some()
    }

    /// Records a failed attempt. The next one comes `wait` after `now`.
    pub(super) fn again(&mut self, failure: Failure, now: Instant, wait: Duration) {
        if failure.kind() == Kind::Unknown {
            self.may_be_stored = Some(failure);
        } else {
            self.last = failure;
        }
        self.due = Some(now + wait);
    }

    /// Records that the stream broke or could not be opened. A frame that was sent on it may be stored; one that waits
    /// stays as it was.
    pub(super) fn lost_stream(&mut self, failure: &Failure, now: Instant) {
        if self.is_away() {
            self.again(failure.clone(), now, Duration::ZERO);
        } else if failure.kind() != Kind::Unknown {
            self.last = failure.clone();
        }
    }

    /// Ends the wait for the frame. Returns true if it may be stored, and the reason why it is not known to be.
    pub(super) fn given_up(self) -> (bool, Made, Failure) {
        let silent = || Failure::new(Code::Unknown, "the router did not answer in time");
        match self.may_be_stored.or_else(|| self.due.is_none().then(silent)) {
            Some(unknown) => (true, self.made, unknown),
            None => (false, self.made, self.last),
        }
    }

    /// Ends with an unknown outcome. `failure` is the last one that was received.
    pub(super) fn unknown(self, failure: Failure) -> (Made, Failure) {
        let failure = match self.may_be_stored {
            Some(before) if failure.kind() != Kind::Unknown => {
                Failure::new(Code::Unknown, format!("{before}; sent again: {failure}"))
            }
            _ => failure,
        };
        (self.made, failure)
    }
}
