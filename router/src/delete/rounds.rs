//! The order in which a delete visits the shards of several epochs. Pure.
//!
//! A client may repeat a delete after a resize. The new shards do not know its id, and would erase rows that are newer
//! than the delete. So a delete with a client's id visits one epoch after the other, oldest first. Their shards tell
//! the newest border that the first request knew, and epochs after that border are skipped.

use meridian_types::{Code, Epoch, Failure, ShardId, TimeRange, Timestamp, Witness};

use super::verdict::ShardOutcome;
use crate::write::RequestIds;

/// The position of a delete in a shard's log, and the [`newest_border`] that it had there.
pub(super) type ShardAnswer = Result<(Witness, Option<Timestamp>), Failure>;

/// A delete on its way through the epochs.
#[derive(Debug)]
pub(super) struct DeleteRounds<'a> {
    /// Epochs to visit, oldest first.
    left: &'a [Epoch],
    may_be_repeated: bool,
    outcomes: Vec<ShardOutcome>,
}

impl<'a> DeleteRounds<'a> {
    pub(super) fn new(epochs: &'a [Epoch], range: TimeRange, ids: RequestIds) -> Self {
        let may_be_repeated = ids != RequestIds::Router;
        // An epoch that ends before the range may have owned it at the time of the first request.
        let first = epochs.partition_point(|epoch| !may_be_repeated && epoch.range.end() <= range.start());
        let end = epochs.partition_point(|epoch| epoch.range.start() < range.end());
        Self { left: &epochs[first..end], may_be_repeated, outcomes: Vec::new() }
    }

    /// Returns the shards to ask next, all at once. There are none after a failure: the shard that failed may be the
    /// only one that knows the id.
    pub(super) fn next_shards(&mut self) -> Option<Vec<ShardId>> {
        if self.left.is_empty() || self.outcomes.iter().any(|outcome| outcome.result.is_err()) {
            return None;
        }
        let (round, left) = self.left.split_at(if self.may_be_repeated { 1 } else { self.left.len() });
        self.left = left;
        Some(shards_of(round).collect())
    }

    pub(super) fn record(&mut self, answers: impl Iterator<Item = (ShardId, ShardAnswer)>) {
        for (shard, answer) in answers {
            if let Ok((_, border)) = answer {
                let known = self.left.partition_point(|epoch| Some(epoch.range.start()) <= border);
                if known < self.left.len() {
                    tracing::debug!(%shard, "a delete skips a later epoch");
                    self.left = &self.left[..known];
                }
            }
            self.outcomes.push(ShardOutcome { shard, result: answer.map(|(witness, _)| witness) });
        }
    }

    /// Returns the outcomes of all shards, including those that a failure has kept from being asked.
    pub(super) fn into_outcomes(self) -> Vec<ShardOutcome> {
        let waiting = Failure::new(Code::NotReady, "the shards of earlier times must delete first");
        let unasked = shards_of(self.left).map(|shard| ShardOutcome { shard, result: Err(waiting.clone()) });
        // Of equally bad failures, the verdict reports the last.
        unasked.chain(self.outcomes).collect()
    }
}

/// Returns the start of the newest epoch, if there are several. It rises with each resize, and a restore keeps it.
pub(super) fn newest_border(epochs: &[Epoch]) -> Option<Timestamp> {
    epochs.get(1..)?.last().map(|epoch| epoch.range.start())
}

/// Refuses an id from before `floor`: only shards that have been removed may know it.
pub(super) fn check_remembered(ids: RequestIds, floor: Option<Timestamp>) -> Result<(), Failure> {
    match ids.birth().zip(floor) {
        Some((birth, floor)) if birth < floor => {
            let text = format!(
                "the request id was made at {birth}, and the shards that knew ids from before {floor} have expired: \
                 use a new id to delete again"
            );
            Err(Failure::new(Code::SessionExpired, text))
        }
        _ => Ok(()),
    }
}

fn shards_of(epochs: &[Epoch]) -> impl Iterator<Item = ShardId> {
    epochs.iter().flat_map(|epoch| epoch.table.shards()).copied()
}

#[cfg(test)]
mod tests {
    use meridian_types::{EpochId, Incarnation, LogIndex, SLOTS, SessionId, SlotTable, Stamp};

    use super::super::verdict::verdict;
    use super::*;

    fn time(nanos: i64) -> Timestamp {
        Timestamp::new(nanos).unwrap()
    }

    fn key() -> RequestIds {
        RequestIds::IdempotencyKey(SessionId { birth: time(50), nonce: 1 })
    }

    /// Returns three epochs of two shards each, with borders at 100 and 200.
    fn epochs() -> Vec<Epoch> {
        let bounds = [Timestamp::MIN, time(100), time(200), Timestamp::END];
        let epochs = bounds.windows(2).zip(1..).map(|(bounds, id)| Epoch {
            id: EpochId(id),
            range: TimeRange::new(bounds[0], bounds[1]).unwrap(),
            table: SlotTable::new((0..SLOTS as u32).map(|slot| ShardId(2 * id - slot % 2)).collect()).unwrap(),
        });
        epochs.collect()
    }

    fn done(shard: ShardId, border: Option<Timestamp>) -> (ShardId, ShardAnswer) {
        (shard, Ok((Witness { shard, incarnation: Incarnation(1), index: LogIndex(1), stamp: Stamp(1) }, border)))
    }

    /// Returns the shards of each round. s2 answers with `first_border`, and the others see the id for the first time.
    fn visits(ids: RequestIds, start: i64, end: i64, first_border: Option<i64>) -> Vec<Vec<u32>> {
        let epochs = epochs();
        let mut rounds = DeleteRounds::new(&epochs, TimeRange::new(time(start), time(end)).unwrap(), ids);
        let mut visits = Vec::new();
        while let Some(shards) = rounds.next_shards() {
            visits.push(shards.iter().map(|shard| shard.0).collect());
            rounds.record(shards.into_iter().map(|shard| match shard {
                ShardId(2) => done(shard, first_border.map(time)),
                _ => done(shard, newest_border(&epochs)),
            }));
        }
        assert!(verdict(rounds.into_outcomes()).is_ok());
        visits
    }

    #[test]
    fn a_delete_without_an_id_asks_the_owners_of_its_range_at_once() {
        assert_eq!(visits(RequestIds::Router, 100, 201, None), [[3, 4, 5, 6]]);
    }

    #[test]
    fn a_repeated_delete_skips_the_epochs_that_the_first_did_not_know() {
        assert_eq!(visits(key(), 250, 300, Some(200)), [[1, 2], [3, 4], [5, 6]]);
        assert_eq!(visits(key(), 250, 300, Some(100)), [[1, 2], [3, 4]]);
        assert_eq!(visits(key(), 250, 300, None), [[1, 2]]);
        assert_eq!(visits(key(), 0, 100, Some(200)), [[1, 2]], "the range ends there");
    }

    #[test]
    fn a_silent_shard_keeps_a_delete_from_later_epochs() {
        let epochs = epochs();
        let mut rounds = DeleteRounds::new(&epochs, TimeRange::ALL, key());
        rounds.next_shards();
        let silent = (ShardId(2), Err(Failure::new(Code::NoLeader, "why")));
        rounds.record([done(ShardId(1), Some(time(100))), silent].into_iter());
        assert_eq!(rounds.next_shards(), None);
        let failure = verdict(rounds.into_outcomes()).unwrap_err();
        assert_eq!(failure.message, "deleted on s1, not deleted on s3, s4, s2; s2: E0014: why");
    }

    #[test]
    fn an_id_that_only_removed_shards_may_know_has_expired() {
        assert_eq!(check_remembered(key(), Some(time(51))).unwrap_err().code, Code::SessionExpired);
        assert_eq!(check_remembered(key(), Some(time(50))), Ok(()));
        assert_eq!(check_remembered(RequestIds::Router, Some(time(51))), Ok(()));
    }
}
