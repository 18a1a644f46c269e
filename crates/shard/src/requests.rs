//! Outcomes of the requests that clients may repeat, so that each is applied once. Replicated state of a shard, changed
//! only in `apply`. Pure.
//!
//! Each session states its lowest pending sequence number (seq); outcomes below it are dropped. When the table exceeds
//! its limits, the least recently used sessions are evicted, and their times of birth are remembered. An unknown
//! session with such a birth may have been here before, so it is refused. Any other one is new.
//! Source: Ongaro's dissertation, 6.3, with times of birth in place of clocks.
//!
//! The whole table is written into every manifest. Its size is bounded in bytes, so that no client can make it too
//! large to flush.

use std::collections::BTreeMap;

use meridian_types::{Mutant, RequestId, SessionId, Stamp, Timestamp, limits};

use crate::forgotten::ForgottenBirths;

/// Outcome of a request, with a checksum by which a repetition is recognised as the same request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Outcome<R> {
    pub(crate) check: u32,
    pub(crate) reply: R,
}

/// State of a request in the table before it is applied.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum RequestState<R> {
    /// Never seen: apply it.
    New,
    /// Applied before: answer the same.
    Done(R),
    /// The id was used for another request.
    Reused,
    /// Too old to know whether it was applied: refuse it.
    Expired,
}

/// Size of a value in the table, in bytes. Must be the same on every replica.
pub(crate) trait Weight {
    fn weight(&self) -> usize;
}

/// Limits of a request table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TableLimits {
    pub(crate) sessions: usize,
    /// Total weight of all outcomes.
    pub(crate) bytes: usize,
}

#[derive(Debug)]
struct Session<R> {
    pending_from: u64,
    outcomes: BTreeMap<u64, Outcome<R>>,
    used: Stamp,
}

/// One session, as it is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SessionParts<R> {
    pub(crate) id: SessionId,
    pub(crate) pending_from: u64,
    pub(crate) used: Stamp,
    /// Outcomes by seq.
    pub(crate) outcomes: Vec<(u64, Outcome<R>)>,
}

/// The request table of one shard.
#[derive(Debug)]
pub(crate) struct RequestTable<R> {
    sessions: BTreeMap<SessionId, Session<R>>,
    by_use: BTreeMap<(Stamp, SessionId), ()>,
    forgotten: ForgottenBirths,
    /// True from the rules of 0.4 on, by which an eviction does not raise the floor at once.
    keeps_ranges: bool,
    /// Total weight of all outcomes.
    bytes: usize,
    bounds: TableLimits,
}

impl<R: Clone + Weight> RequestTable<R> {
    pub(crate) fn new(bounds: TableLimits) -> Self {
        Self {
            sessions: BTreeMap::new(),
            by_use: BTreeMap::new(),
            forgotten: ForgottenBirths::default(),
            keeps_ranges: false,
            bytes: 0,
            bounds,
        }
    }

    pub(crate) fn keep_ranges(&mut self, keeps_ranges: bool) {
        self.keeps_ranges = keeps_ranges;
    }

    pub(crate) fn forgotten(&self) -> &ForgottenBirths {
        &self.forgotten
    }

    /// Lowers a floor that a wrong clock has raised.
    pub(crate) fn take_back_floor(&mut self, time: Timestamp) {
        self.forgotten.floor = self.forgotten.floor.min(Some(time));
    }

    /// Returns the sessions for [`RequestTable::restore`], in order of their ids.
    pub(crate) fn parts(&self) -> impl Iterator<Item = SessionParts<R>> {
        self.sessions.iter().map(|(id, session)| SessionParts {
            id: *id,
            pending_from: session.pending_from,
            used: session.used,
            outcomes: session.outcomes.iter().map(|(seq, outcome)| (*seq, outcome.clone())).collect(),
        })
    }

    /// Rebuilds a table from what [`RequestTable::forgotten`] and [`RequestTable::parts`] returned.
    pub(crate) fn restore(bounds: TableLimits, forgotten: ForgottenBirths, all: Vec<SessionParts<R>>) -> Self {
        let mut table = Self { forgotten, ..Self::new(bounds) };
        for SessionParts { id, pending_from, used, outcomes } in all {
            table.bytes += outcomes.iter().map(|(_, outcome)| outcome.reply.weight()).sum::<usize>();
            table.by_use.insert((used, id), ());
            table.sessions.insert(id, Session { pending_from, outcomes: outcomes.into_iter().collect(), used });
        }
        table
    }

    /// Looks a request up. `check` tells requests apart that carry the same id.
    pub(crate) fn find(&self, request: RequestId, check: u32) -> RequestState<R> {
        let Some(session) = self.sessions.get(&request.session) else {
            let evicted = self.forgotten.contains(request.session.birth);
            return if evicted { RequestState::Expired } else { RequestState::New };
        };
        match session.outcomes.get(&request.seq) {
            Some(outcome) if outcome.check == check => RequestState::Done(outcome.reply.clone()),
            Some(_) => RequestState::Reused,
            None if request.seq < session.pending_from => RequestState::Expired,
            None => RequestState::New,
        }
    }

    /// Records the outcome of a new request.
    pub(crate) fn record(&mut self, request: RequestId, pending_from: u64, stamp: Stamp, outcome: Outcome<R>) {
        let id = request.session;
        if let Some(session) = self.sessions.get(&id) {
            self.by_use.remove(&(session.used, id));
        }
        let new = || Session { pending_from: 0, outcomes: BTreeMap::new(), used: stamp };
        let session = self.sessions.entry(id).or_insert_with(new);
        session.used = stamp;
        self.bytes += outcome.reply.weight();
        let is_new = session.outcomes.insert(request.seq, outcome).is_none();
        assert!(is_new || Mutant::ApplyTwice.is_planted(), "request {request} was applied twice");
        // A request that arrives is pending itself, so the lowest pending seq cannot be above its own.
        let pending_from = session.pending_from.max(pending_from.min(request.seq));
        self.bytes -= session.forget_below(pending_from);
        while session.outcomes.len() > limits::SESSION_OUTCOMES_MAX {
            self.bytes -= session.forget_first();
        }
        self.by_use.insert((stamp, id), ());
        while self.sessions.len() > self.bounds.sessions || self.bytes > self.bounds.bytes && self.sessions.len() > 1 {
            self.evict_least_recently_used();
        }
        let session = self.sessions.get_mut(&id).expect("it was used last, so it is there");
        while self.bytes > self.bounds.bytes && session.outcomes.len() > 1 {
            self.bytes -= session.forget_first();
        }
    }

    fn evict_least_recently_used(&mut self) {
        let ((_, id), ()) = self.by_use.pop_first().expect("each session is listed by its use");
        if let Some(evicted) = self.sessions.remove(&id) {
            self.bytes -= evicted.outcomes.values().map(|outcome| outcome.reply.weight()).sum::<usize>();
        }
        if self.keeps_ranges { self.forgotten.insert(id.birth) } else { self.forgotten.raise_floor(id.birth) }
    }
}

impl<R: Weight> Session<R> {
    /// Drops the outcomes of requests below a seq. Returns the weight that this frees.
    fn forget_below(&mut self, pending_from: u64) -> usize {
        self.pending_from = pending_from;
        let kept = self.outcomes.split_off(&pending_from);
        let forgotten = std::mem::replace(&mut self.outcomes, kept);
        forgotten.values().map(|outcome| outcome.reply.weight()).sum()
    }

    /// Drops the outcome with the lowest seq. Returns the weight that this frees.
    fn forget_first(&mut self) -> usize {
        let (seq, outcome) = self.outcomes.pop_first().expect("whoever forgets has looked");
        self.pending_from = seq + 1;
        outcome.reply.weight()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Weight for u32 {
        fn weight(&self) -> usize {
            10
        }
    }

    fn table(sessions: usize) -> RequestTable<u32> {
        RequestTable::new(TableLimits { sessions, bytes: 1_000 })
    }

    fn request(birth: i64, seq: u64) -> RequestId {
        RequestId { session: SessionId { birth: Timestamp::new(birth).expect("in range"), nonce: 0 }, seq }
    }

    fn done(reply: u32) -> Outcome<u32> {
        Outcome { check: reply, reply }
    }

    #[test]
    fn a_repetition_is_answered_and_another_request_refused() {
        let mut table = table(10);
        assert_eq!(table.find(request(1, 5), 7), RequestState::New);
        table.record(request(1, 5), 0, Stamp(1), done(7));
        assert_eq!(table.find(request(1, 5), 7), RequestState::Done(7));
        assert_eq!(table.find(request(1, 5), 8), RequestState::Reused);
    }

    #[test]
    fn outcomes_below_the_lowest_pending_are_forgotten_and_never_applied_again() {
        let mut table = table(10);
        for seq in 0..10 {
            table.record(request(1, seq), seq.saturating_sub(2), Stamp(seq as i64), done(seq as u32));
        }
        assert_eq!(table.find(request(1, 3), 3), RequestState::Expired);
        assert_eq!(table.find(request(1, 8), 8), RequestState::Done(8));
    }

    #[test]
    fn an_evicted_session_is_not_taken_for_a_new_one() {
        let mut table = table(2);
        for birth in 1..=3 {
            table.record(request(birth, 0), 0, Stamp(birth), done(0));
        }
        assert_eq!(table.find(request(1, 0), 0), RequestState::Expired);
        assert_eq!(table.find(request(2, 0), 0), RequestState::Done(0));
        assert_eq!(table.find(request(4, 0), 0), RequestState::New);
    }

    /// A client that never reports its requests as finished must not make the table too large for a manifest.
    #[test]
    fn outcomes_are_bounded_in_bytes() {
        let mut table = table(1_000);
        for birth in 1..=3 {
            (0..90).for_each(|seq| table.record(request(birth, seq), 0, Stamp(birth), done(0)));
            assert!(table.bytes <= 1_000, "{} bytes", table.bytes);
        }
        assert_eq!(table.find(request(1, 89), 0), RequestState::Expired, "the longest unused sessions give way");
        (0..200).for_each(|seq| table.record(request(9, seq), 0, Stamp(9), done(0)));
        assert_eq!((table.bytes, table.sessions.len()), (1_000, 1));
        assert_eq!(table.find(request(9, 99), 0), RequestState::Expired, "then the oldest outcomes of the only one");
        assert_eq!(table.find(request(9, 100), 0), RequestState::Done(0));
        let restored = RequestTable::restore(table.bounds, table.forgotten.clone(), table.parts().collect());
        assert_eq!(restored.bytes, table.bytes);
    }

    proptest::proptest! {
        /// For any requests in any order, none is applied twice, and the table's weight is the sum of its outcomes.
        #[test]
        fn nothing_is_applied_twice(
            asked in proptest::collection::vec((1_i64..6, 0_u64..8, 0_u64..8), 0..200), keeps_ranges: bool,
        ) {
            let mut table = RequestTable::new(TableLimits { sessions: 3, bytes: 90 });
            table.keep_ranges(keeps_ranges);
            let mut applied = std::collections::BTreeSet::new();
            for (at, (birth, seq, pending_from)) in asked.into_iter().enumerate() {
                let id = request(birth, seq);
                if table.find(id, 0) == RequestState::New {
                    proptest::prop_assert!(applied.insert((birth, seq)), "{birth} {seq} twice");
                    table.record(id, pending_from, Stamp(at as i64), done(0));
                }
                let held: usize = table.sessions.values().map(|session| session.outcomes.len() * 10).sum();
                proptest::prop_assert_eq!(table.bytes, held);
                proptest::prop_assert!(held <= 90);
            }
        }
    }
}
