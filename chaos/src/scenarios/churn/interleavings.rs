//! Finds in the events of a run what has really happened between marking and forgetting. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::scenarios::testbed::ShardEvent;

/// Messages of events.
pub(super) const MARKED: &str = "series marked";
pub(super) const LEADER_CHANGED: &str = "the shard has another leader";
const FORGOTTEN: &str = "series forgotten";

const RESTART: &str = "restart while marked";
const SNAPSHOT: &str = "snapshot with a mark";
const MOVE: &str = "move while marked";
const NEW_LEADER: &str = "new leader while marked";
const EARLY_WRITE: &str = "write before the recheck";
const LATE_WRITE: &str = "write after the recheck";
const EVICTION: &str = "eviction";
const STALE_ROUTER: &str = "stale number in a router";
pub(super) const STALE_WRITER: &str = "stale number in a Writer";
pub(super) const EXPIRY: &str = "expiry";
pub(super) const UPGRADE: &str = "upgrade";

/// Situations without which a sweep proves too little.
pub(crate) const REQUIRED: &[&str] = &[
    RESTART,
    SNAPSHOT,
    MOVE,
    NEW_LEADER,
    EARLY_WRITE,
    LATE_WRITE,
    EVICTION,
    STALE_ROUTER,
    STALE_WRITER,
    EXPIRY,
    UPGRADE,
];

#[derive(Default)]
struct ShardTimeline<'a> {
    /// Last entry that has marked or forgotten series. Other replicas, and restarted ones, repeat its event.
    index: u64,
    mark: Option<&'a ShardEvent>,
    /// Situations since the mark. They count once series of that mark are forgotten.
    pending: Vec<&'static str>,
    /// Log indexes from each mark to the entry that has forgotten its series.
    windows: Vec<Range<u64>>,
    snapshots: Vec<u64>,
    replicas: BTreeSet<u64>,
    found: Vec<&'static str>,
}

/// Returns each situation as often as it came about.
pub(super) fn find(events: &[ShardEvent]) -> Vec<&'static str> {
    let mut shards = BTreeMap::<u32, ShardTimeline<'_>>::new();
    for event in events {
        shards.entry(event.shard()).or_default().add(event);
    }
    shards.into_values().flat_map(ShardTimeline::finish).collect()
}

impl<'a> ShardTimeline<'a> {
    fn add(&mut self, event: &'a ShardEvent) {
        match event.message() {
            MARKED if event.number("index") > self.index => {
                self.index = event.number("index");
                self.mark = Some(event);
                // A new leader marks the series again before it forgets them.
                self.pending.retain(|situation| *situation == NEW_LEADER);
            }
            FORGOTTEN if event.number("index") > self.index => self.close_window(event),
            LEADER_CHANGED if self.mark.is_some() => self.pending.push(NEW_LEADER),
            "replica started" => {
                let is_new = self.replicas.insert(event.number("replica"));
                self.pending.push(if is_new { MOVE } else { RESTART });
            }
            "a snapshot is installed" => self.snapshots.push(event.number("last")),
            "series evicted" => self.found.push(EVICTION),
            "a frame is sent again by key" => self.found.push(STALE_ROUTER),
            _ => {}
        }
    }

    fn close_window(&mut self, forgotten: &ShardEvent) {
        self.index = forgotten.number("index");
        let Some(mark) = self.mark.take() else { return };
        self.windows.push(mark.number("index")..self.index);
        self.found.push("forgetting");
        self.found.append(&mut self.pending);
        let kept = forgotten.number("kept");
        self.found.extend((kept > 0).then_some(LATE_WRITE));
        self.found.extend((forgotten.number("series") + kept < mark.number("series")).then_some(EARLY_WRITE));
    }

    fn finish(mut self) -> Vec<&'static str> {
        let marked = self.snapshots.iter().filter(|last| self.windows.iter().any(|window| window.contains(last)));
        self.found.extend(marked.map(|_| SNAPSHOT));
        self.found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(message: &str, field: &'static str, value: &str) -> ShardEvent {
        ShardEvent { is_error: false, fields: [("message", message.into()), (field, value.into())].into() }
    }

    #[test]
    fn only_events_between_a_mark_and_its_forgetting_count() {
        let events = [
            event("replica started", "replica", "r1"),
            event(LEADER_CHANGED, "", ""),
            event(MARKED, "index", "10"),
            event("replica started", "replica", "r1"),
            event(MARKED, "index", "10"),
            event(FORGOTTEN, "index", "14"),
            event("a snapshot is installed", "last", "T1-N1.13"),
            event("a snapshot is installed", "last", "T1-N1.14"),
            event(MARKED, "index", "20"),
            event("replica started", "replica", "r4"),
            event(FORGOTTEN, "index", "14"),
        ];
        assert_eq!(find(&events), ["forgetting", RESTART, SNAPSHOT]);
    }
}
