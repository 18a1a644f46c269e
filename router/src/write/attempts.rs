//! The attempts of one write. A shard refuses rows that were routed by an older map than its fence or its published
//! border, and stores nothing of them. They are then routed again by the newest map. Rows are also sent again without
//! the series that a shard has refused for a limit. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_types::{Code, DatabaseId, Failure, ShardId};

use super::RequestIds;
use super::prepare::Frames;
use super::series_limit::RefusedSeries;
use super::verdict::{AllStored, ShardOutcome, verdict};

/// The outcomes of a write so far.
#[derive(Debug, Default)]
pub(super) struct WriteAttempts {
    /// Shards that get nothing more.
    settled: Vec<ShardOutcome>,
    /// Shards that have refused the last attempt for its map, or for its new series.
    stale: Vec<ShardOutcome>,
    /// The database that may have some of the rows. The others follow them, whatever its name means by now.
    pub(super) database: Option<DatabaseId>,
    /// Series that each shard has refused; `None` while there are none.
    pub(super) refused_series: Option<Arc<BTreeMap<ShardId, RefusedSeries>>>,
    /// True once the points count towards the limit of their database.
    pub(super) is_counted: bool,
}

impl WriteAttempts {
    /// Takes the outcomes of an attempt.
    pub(super) fn record(&mut self, database: DatabaseId, ids: RequestIds, outcomes: Vec<ShardOutcome>) {
        // The name of a dropped database may mean a new one. But shards remember this refusal under the request's id.
        let is_dropped =
            ids == RequestIds::Router && outcomes.iter().all(|outcome| has_code(outcome, Code::NoDatabase));
        self.stale.clear();
        for outcome in outcomes {
            if let Some(series) = &outcome.refused_series {
                let refused = Arc::make_mut(self.refused_series.get_or_insert_default());
                refused.entry(outcome.shard).or_default().extend(series);
            }
            let is_stale = is_dropped || has_code(&outcome, Code::StaleCatalogue) || outcome.refused_series.is_some();
            if !is_stale || outcome.witness.is_some() {
                self.database = Some(database);
            }
            if is_stale { self.stale.push(outcome) } else { self.settled.push(outcome) }
        }
    }

    /// True if the write must be routed again.
    pub(super) fn has_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    /// True if the next attempt needs the newest map.
    pub(super) fn has_old_map(&self) -> bool {
        self.stale.iter().any(|outcome| outcome.refused_series.is_none())
    }

    /// Leaves out the frames of the shards that are settled. A resize has not changed the rows of a shard that stored
    /// them, because its border lies after all of these.
    pub(super) fn unsettled(&self, mut frames: Frames) -> Frames {
        self.settled.iter().for_each(|outcome| _ = frames.remove(&outcome.shard));
        frames
    }

    /// Returns the result of the write.
    pub(super) fn verdict(mut self) -> Result<AllStored, Failure> {
        self.settled.append(&mut self.stale);
        self.settled.sort_by_key(|outcome| outcome.shard);
        verdict(self.settled)
    }

    /// Returns the failure of a write whose next attempt could not be sent. It tells of the parts that are stored.
    pub(super) fn abandon(mut self, failure: Failure) -> Failure {
        if self.database.is_none() {
            return failure;
        }
        self.stale.iter_mut().for_each(|outcome| outcome.failure = Some(failure.clone()));
        self.verdict().err().unwrap_or(failure)
    }
}

fn has_code(outcome: &ShardOutcome, code: Code) -> bool {
    outcome.failure.as_ref().is_some_and(|failure| failure.code == code)
}

#[cfg(test)]
mod tests {
    use meridian_types::{Incarnation, LogIndex, Stamp, Witness};

    use super::*;

    fn after(codes: [Option<Code>; 2]) -> WriteAttempts {
        let outcomes = codes.into_iter().zip([1, 2].map(ShardId)).map(|(code, shard)| {
            let witness = Witness { shard, incarnation: Incarnation(1), index: LogIndex(1), stamp: Stamp(1) };
            let failure = code.map(|code| Failure::new(code, "why"));
            ShardOutcome { witness: code.is_none().then_some(witness), points: 1, failure, ..ShardOutcome::new(shard) }
        });
        let mut attempts = WriteAttempts::default();
        attempts.record(DatabaseId(7), RequestIds::Router, outcomes.collect());
        attempts
    }

    #[test]
    fn a_write_that_no_shard_took_begins_anew() {
        for code in [Code::StaleCatalogue, Code::NoDatabase] {
            let attempts = after([Some(code); 2]);
            assert!(attempts.has_stale() && attempts.database.is_none());
            assert_eq!(attempts.abandon(Failure::new(Code::NoLeader, "why")).code, Code::NoLeader);
        }
    }

    #[test]
    fn a_write_that_is_stored_in_part_stays_in_its_database() {
        let attempts = after([None, Some(Code::StaleCatalogue)]);
        assert_eq!(attempts.database, Some(DatabaseId(7)));
        let frames = attempts.unsettled([1, 2].map(|shard| (ShardId(shard), Vec::new())).into());
        assert_eq!(frames.into_keys().collect::<Vec<_>>(), [ShardId(2)]);
        assert_eq!(attempts.abandon(Failure::new(Code::NoLeader, "why")).code, Code::Unknown);
    }
}
