//! Follows the steps of a resize by the product's log events, and names the situations that a sweep must meet.

use std::cell::Cell;
use std::time::Duration;

use crate::scenarios::testbed::Testbed;

pub(super) const MORE_SHARDS: &str = "more shards";
pub(super) const FEWER_SHARDS: &str = "fewer shards";
pub(super) const CANCELLED: &str = "cancelled resize";
pub(super) const SECOND_REFUSED: &str = "refusal of a second resize";
pub(super) const DELAYED_BORDER: &str = "border delayed by a future point";
pub(super) const LATER_ATTEMPT: &str = "second attempt to seal";
pub(super) const WRONG_CLOCK: &str = "wrong clock";
pub(super) const MOVE: &str = "move";
pub(super) const ROUTER_OUTAGE: &str = "Writer with one router";
pub(super) const NUMBERED_ACROSS: &str = "numbered series across a border";
pub(super) const NO_CATALOGUE: &str = "seal without a catalogue";
pub(super) const REPEATED_WRITE: &str = "write repeated after a resize";
pub(super) const REPEATED_DELETE: &str = "delete repeated after a resize";
pub(super) const RESTORE: &str = "restore";
pub(super) const REMOVAL: &str = "removal";
pub(super) const REMOVAL_HELD: &str = "removal held by another database";
pub(super) const WITHDRAWN: &str = "withdrawn border";
pub(super) const WITHDRAWAL_DEFEATED: &str = "withdrawal that a row or a fault defeats";

/// Log messages that show a trap. Each counts as a situation of that name.
const TRAPS: [&str; 7] = [
    "a sealed shard refuses a frame",
    "rows are routed again",
    "a shared frame is routed again",
    "the newest timestamp is proposed first",
    "a frame is split at a border",
    "a delete skips a later epoch",
    "a read meets an unknown border",
];

/// Longest wait for a step. A cancelled resize skips some.
const STEP_WAIT: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ResizeStep {
    Forming,
    Sealing,
    Publishing,
    Lifting,
    Removing,
}

impl ResizeStep {
    pub(super) const OF_EVERY_RESIZE: [Self; 3] = [Self::Forming, Self::Sealing, Self::Publishing];
    const ALL: [Self; 5] = [Self::Forming, Self::Sealing, Self::Publishing, Self::Lifting, Self::Removing];

    /// Returns the message with which the catalogue's leader begins the step.
    fn message(self) -> &'static str {
        match self {
            Self::Forming => "a resize begins",
            Self::Sealing => "sealing",
            Self::Publishing => "publishing",
            Self::Lifting => "lifting seals",
            Self::Removing => "removing an expired epoch",
        }
    }

    pub(super) fn crash_situation(self) -> &'static str {
        match self {
            Self::Forming => "crash while forming",
            Self::Sealing => "crash while sealing",
            Self::Publishing => "crash while publishing",
            Self::Lifting => "crash while lifting seals",
            Self::Removing => "crash while removing",
        }
    }
}

/// The steps that have begun since some moment.
pub(super) struct StepWatch<'a> {
    bed: &'a Testbed,
    earlier_events: Cell<usize>,
}

impl<'a> StepWatch<'a> {
    pub(super) fn begin(bed: &'a Testbed) -> Self {
        Self { bed, earlier_events: Cell::new(bed.events.list().len()) }
    }

    /// Forgets the steps so far.
    pub(super) fn restart(&self) {
        self.earlier_events.set(self.bed.events.list().len());
    }

    /// Waits until a step begins. Returns false if it does not come.
    pub(super) async fn reaches(&self, step: ResizeStep) -> bool {
        let clock = &self.bed.env.clock;
        let end = clock.now() + STEP_WAIT;
        let mut seen = self.earlier_events.get();
        while clock.now() < end {
            if self.bed.events.list()[seen..].iter().any(|event| event.message() == step.message()) {
                return true;
            }
            seen = self.bed.events.list().len();
            self.bed.sleep_ms(1..2).await;
        }
        false
    }

    /// Returns the border of each attempt to seal.
    pub(super) fn attempted_borders(&self) -> Vec<i64> {
        let events = self.bed.events.list();
        let attempts =
            events[self.earlier_events.get()..].iter().filter(|event| event.message() == ResizeStep::Sealing.message());
        attempts.map(|event| event.time("border").expect("an attempt has a border").nanos()).collect()
    }
}

pub(super) fn count_traps(bed: &Testbed) {
    let met = Vec::from_iter(
        bed.events.list().iter().filter_map(|event| TRAPS.into_iter().find(|trap| *trap == event.message())),
    );
    met.into_iter().for_each(|trap| bed.count(trap));
}

/// Returns the situations without which a sweep proves too little.
pub(crate) fn required() -> Vec<&'static str> {
    let resizes =
        [MORE_SHARDS, FEWER_SHARDS, CANCELLED, SECOND_REFUSED, DELAYED_BORDER, RESTORE, REMOVAL, REMOVAL_HELD];
    let faults = [LATER_ATTEMPT, WRONG_CLOCK, MOVE, ROUTER_OUTAGE, NO_CATALOGUE];
    let requests = [NUMBERED_ACROSS, REPEATED_WRITE, REPEATED_DELETE];
    [
        &resizes[..],
        &faults,
        &requests,
        &[WITHDRAWN, WITHDRAWAL_DEFEATED],
        &TRAPS,
        &ResizeStep::ALL.map(ResizeStep::crash_situation),
    ]
    .concat()
}
