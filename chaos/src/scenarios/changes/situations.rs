//! Names the situations without which a sweep proves too little.

use crate::scenarios::testbed::Testbed;

pub(super) const KEPT_UP: &str = "repeated request seen once";
pub(super) const REFUSED_ROW: &str = "refused row";
pub(super) const STALLED: &str = "writes beside a stalled reader";
pub(super) const ONE_MEASUREMENT: &str = "feed of one measurement";
pub(super) const CRASH_KEEPING: &str = "reader crash that keeps later events";
pub(super) const CRASH_LOSING: &str = "reader crash that loses later events";
pub(super) const READER_PAUSE: &str = "reader pause";
pub(super) const COMPLETE_READ: &str = "read without following";
pub(super) const RESENT: &str = "row resent after a delete";
pub(super) const PARTIAL_ROW: &str = "partial row";
pub(super) const DROP: &str = "dropped measurement";
pub(super) const SLOW_DELETE: &str = "delete that reaches a shard late";
pub(super) const PARTIAL_DELETE: &str = "delete that stays partly applied";
pub(super) const FAILOVER: &str = "failover";
pub(super) const ROUTER_RESTART: &str = "router restart";
pub(super) const MOVE: &str = "move";
pub(super) const RESIZE: &str = "resize";
pub(super) const ROLLUPS: &str = "rollups";
pub(super) const LOOK_BACK: &str = "difference across a minute";
pub(super) const TASK: &str = "task without a gap";
pub(super) const TASK_TAKEOVER: &str = "lease of the tasks taken over";
pub(super) const WRONG_CLOCK: &str = "wrong router clock";
pub(super) const LEASE_TAKEOVER: &str = "lease taken from a paused holder";

pub(super) const BEHIND_BUFFER: &str = "a feed is behind the buffer";
/// Log messages of the product. Each counts as a situation of that name.
const LOGGED: [&str; 8] = [
    BEHIND_BUFFER,
    "a feed continues a scan",
    "a feed asks for the names of series",
    "flushed",
    "compacted",
    "series forgotten",
    "a snapshot is installed",
    "the progress of the continuous queries is saved",
];

pub(crate) fn count_logged(bed: &Testbed) {
    LOGGED.into_iter().for_each(|message| (0..bed.events.count(message)).for_each(|_| bed.count(message)));
}

pub(crate) fn required() -> Vec<&'static str> {
    let readers = [KEPT_UP, STALLED, ONE_MEASUREMENT, CRASH_KEEPING, CRASH_LOSING, READER_PAUSE, COMPLETE_READ, RESENT];
    let requests = [REFUSED_ROW, PARTIAL_ROW, DROP, SLOW_DELETE, PARTIAL_DELETE];
    let faults = [FAILOVER, ROUTER_RESTART, MOVE, RESIZE, ROLLUPS, WRONG_CLOCK, LEASE_TAKEOVER];
    [&readers[..], &requests, &faults, &[LOOK_BACK, TASK, TASK_TAKEOVER], &LOGGED].concat()
}
