//! The seal of a shard, which refuses points from the border of a resize on, and the high-water marks, which tell the
//! catalogue whether the seal came in time. A shard never learns whether its border is published.

use std::collections::BTreeMap;

use meridian_query::Selection;
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, ShardId, TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{LOG_TARGET, Reply, Shard};

/// One attempt of the catalogue to end the epoch of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Seal {
    /// The highest attempt wins.
    pub attempt: u64,
    /// Time from which points are refused. `None` lifts the seal.
    pub border: Option<Timestamp>,
}

/// For each database, the newest time that was ever stored or reserved. Deletes and retention never lower it, because a
/// request may be repeated after its rows are gone, and must then come to the same shard.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct HighWaterMarks(BTreeMap<DatabaseId, Timestamp>);

/// Seal and marks of a shard. Replicated state, and empty by the rules before 0.3.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct SealState {
    /// The seal of the highest attempt.
    pub seal: Seal,
    /// Newest time of each database.
    pub marks: HighWaterMarks,
}

impl HighWaterMarks {
    /// Returns each database with its mark.
    pub fn iter(&self) -> impl Iterator<Item = (DatabaseId, Timestamp)> {
        self.0.iter().map(|(database, time)| (*database, *time))
    }

    fn raise(&mut self, database: DatabaseId, time: Timestamp) {
        let mark = self.0.entry(database).or_insert(time);
        *mark = time.max(*mark);
    }
}

impl FromIterator<(DatabaseId, Timestamp)> for HighWaterMarks {
    fn from_iter<I: IntoIterator<Item = (DatabaseId, Timestamp)>>(times: I) -> Self {
        let mut marks = Self::default();
        times.into_iter().for_each(|(database, time)| marks.raise(database, time));
        marks
    }
}

impl Shard {
    /// Returns the time from which this shard refuses points. Until it is published, it may move or be lifted.
    pub fn border(&self) -> Option<Timestamp> {
        self.sealing.seal.border
    }

    /// Returns the seal and the marks.
    pub fn seal_state(&self) -> &SealState {
        &self.sealing
    }

    /// Refuses a router of a release before 0.3 while the shard is sealed.
    pub fn check_router(&self, knows_seals: bool) -> Result<(), Failure> {
        if knows_seals || self.border().is_none() { Ok(()) } else { Err(old_router_refusal(self.id)) }
    }

    /// Returns upper bounds for the rows that were stored before 0.3, and are newer than the marks. Each replica has
    /// blocks of its own, and so other bounds. Those of the leader become marks by way of the log.
    pub fn unmarked_times(&self) -> HighWaterMarks {
        let stored = self.engine.block_ends().chain(self.unmarked.iter());
        stored.filter(|(database, time)| self.raises_mark(*database, *time)).collect()
    }

    /// Refuses a time at or after the border. One that the mark has reached passes: that mark keeps this border from
    /// being published. So no frame that is refused here was ever stored.
    pub(super) fn check_seal(&self, database: DatabaseId, time: Timestamp) -> Result<(), Failure> {
        match self.border() {
            Some(border) if time >= border && self.raises_mark(database, time) => {
                let text = format!("points from {border} on wait for the new shards of a resize, and one is at {time}");
                Err(Failure::new(Code::Sealed, text).retry_after_ms(1_000))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn raise_mark(&mut self, database: DatabaseId, time: Timestamp) {
        if self.version < ClusterVersion::V0_3 {
            self.unmarked.raise(database, time);
        } else if !self.engine.is_dropped(database) {
            self.sealing.marks.raise(database, time);
        }
    }

    pub(super) fn forget_dropped_marks(&mut self) {
        self.sealing.marks.0.retain(|database, _| !self.engine.is_dropped(*database));
    }

    /// Applies a seal. `stored` has the [`Shard::unmarked_times`] of the leader.
    pub(super) fn apply_seal(&mut self, seal: Seal, stored: &HighWaterMarks) -> Reply {
        let is_new = seal.attempt > self.sealing.seal.attempt;
        // The catalogue may have published the seal in force, so nothing but a new one may lift a mark over it.
        if is_new || self.border().is_none() {
            stored.iter().for_each(|(database, time)| self.raise_mark(database, time));
        }
        if is_new {
            match (self.border(), seal.border) {
                (_, Some(border)) => {
                    tracing::info!(target: LOG_TARGET, shard = %self.id, attempt = seal.attempt, %border, "sealed")
                }
                (Some(_), None) => {
                    tracing::info!(target: LOG_TARGET, shard = %self.id, attempt = seal.attempt, "seal lifted")
                }
                (None, None) => {}
            }
            self.sealing.seal = seal;
        }
        Reply::Marked { index: self.index }
    }

    /// Raises a mark as a write at this time would. No seal refuses a frame up to that time afterwards.
    pub(super) fn reserve_time(&mut self, database: DatabaseId, time: Timestamp) -> Reply {
        if let Err(sealed) = self.check_seal(database, time) {
            return Reply::Refused(sealed);
        }
        self.raise_mark(database, time);
        Reply::Marked { index: self.index }
    }

    /// Replaces the seal of a shard that starts from files. The border is published, so rows beyond it are deleted: the
    /// log of a survivor may end with entries that were never committed.
    pub(super) fn reset_seal(&mut self, seal: Seal) {
        self.forget_dropped();
        self.sealing.seal = seal;
        let Some(beyond) = seal.border.and_then(|border| TimeRange::new(border, TimeRange::ALL.end()).ok()) else {
            return;
        };
        for (database, mark) in self.sealing.marks.0.iter_mut().filter(|(_, mark)| beyond.contains(**mark)) {
            *mark = beyond.start().saturating_add(-1);
            self.index.0 += 1;
            let selection = Selection::builder(beyond).build().expect("it has no names that could be too long");
            self.engine.delete(self.index.0, *database, selection);
        }
    }

    fn raises_mark(&self, database: DatabaseId, time: Timestamp) -> bool {
        !self.engine.is_dropped(database) && self.sealing.marks.0.get(&database).is_none_or(|mark| *mark < time)
    }
}

/// Returns the refusal of a router that could miss the shards after a border.
pub fn old_router_refusal(shard: ShardId) -> Failure {
    let text = format!("{shard} is sealed by a resize, so it serves only routers of 0.3 or later: upgrade the router");
    Failure::new(Code::WrongVersion, text)
}

#[cfg(test)]
mod tests;
