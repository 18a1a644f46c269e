//! The progress that the next holder of the lease starts from. Pure.
//!
//! An index counts the entries of a shard, whatever their database. So one position serves all queries: for each shard
//! the lowest index that any database has reached. Reading from too low an index only repeats work.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::ShardPositions;
use meridian_proto::v1;
use meridian_types::{
    ClusterVersion, ContinuousQueryId, DatabaseId, Incarnation, LogIndex, ShardId, TimeRange, Timestamp,
};

use super::ranges::RangeSet;

/// Ranges that are saved for one query. With those of 500 queries and 4,096 shards, the progress fits one proposal.
const RANGES_MAX: usize = 60;
/// The same for the time from which rows were deleted.
const DELETED_RANGES_MAX: usize = 4;

/// See the module.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Progress {
    pub(super) positions: ShardPositions,
    pub(super) queries: BTreeMap<ContinuousQueryId, QueryProgress>,
    /// Time of the save.
    pub(super) time: Timestamp,
    /// The backlogs have the windows whose values the releases up to this version have corrected.
    pub(super) version: ClusterVersion,
}

/// The work that is left of one query.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct QueryProgress {
    /// The stored databases that it reads and writes.
    pub(super) databases: BTreeSet<DatabaseId>,
    pub(super) backlog: RangeSet,
    /// The time in the backlog from which rows were deleted.
    pub(super) deleted: RangeSet,
}

/// Returns a position that is behind those of all databases, each of which comes with its shards.
pub(super) fn lowest<'a>(databases: impl Iterator<Item = (Vec<ShardId>, &'a ShardPositions)>) -> ShardPositions {
    let mut lowest = BTreeMap::new();
    for (shards, positions) in databases {
        for shard in shards {
            // A database that has not seen the shard yet must read it from its start.
            let own = positions.get(&shard).copied();
            lowest.entry(shard).and_modify(|known| *known = own.min(*known)).or_insert(own);
        }
    }
    lowest.into_iter().filter_map(|(shard, position)| Some((shard, position?))).collect()
}

impl From<Progress> for v1::ContinuousProgress {
    fn from(Progress { positions, queries, time, version }: Progress) -> Self {
        let shards = positions.into_iter().map(|(shard, (incarnation, index))| v1::ShardProgress {
            shard: shard.0,
            incarnation: incarnation.0,
            index: index.0,
        });
        let saved = |mut set: RangeSet, count_max| {
            set.coarsen(count_max);
            set.ranges().iter().map(|range| (*range).into()).collect()
        };
        let queries =
            queries.into_iter().map(|(id, QueryProgress { databases, backlog, deleted })| v1::QueryProgress {
                id: id.0,
                databases: databases.into_iter().map(|database| database.0).collect(),
                backlog: saved(backlog, RANGES_MAX),
                deleted: saved(deleted, DELETED_RANGES_MAX),
            });
        Self {
            shards: shards.collect(),
            queries: queries.collect(),
            time: time.nanos(),
            cluster_version: version.number(),
        }
    }
}

impl From<v1::ContinuousProgress> for Progress {
    fn from(v1::ContinuousProgress { shards, queries, time, cluster_version }: v1::ContinuousProgress) -> Self {
        let positions =
            shards.iter().map(|one| (ShardId(one.shard), (Incarnation(one.incarnation), LogIndex(one.index))));
        let set = |ranges: Vec<v1::TimeRange>| {
            let mut set = RangeSet::default();
            set.add(ranges.into_iter().map(|range| range.try_into().unwrap_or(TimeRange::ALL)));
            set
        };
        let queries = queries.into_iter().map(|v1::QueryProgress { id, databases, backlog, deleted }| {
            let databases = databases.into_iter().map(DatabaseId).collect();
            (ContinuousQueryId(id), QueryProgress { databases, backlog: set(backlog), deleted: set(deleted) })
        });
        Self {
            positions: positions.collect(),
            queries: queries.collect(),
            time: Timestamp::default().saturating_add(time),
            version: ClusterVersion::from_number(cluster_version),
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::limits;
    use prost::Message;

    use super::*;

    fn positions(all: &[(u32, u32, u64)]) -> ShardPositions {
        all.iter().map(|(shard, life, index)| (ShardId(*shard), (Incarnation(*life), LogIndex(*index)))).collect()
    }

    #[test]
    fn the_saved_position_is_behind_each_database_that_lives_in_a_shard() {
        let one = positions(&[(1, 1, 5), (2, 2, 3), (3, 1, 9)]);
        let other = positions(&[(1, 1, 4), (2, 1, 80)]);
        let elsewhere = positions(&[(7, 1, 6)]);
        let shards = Vec::from([1, 2, 3].map(ShardId));
        let all = [(shards.clone(), &one), (shards, &other), (vec![ShardId(7)], &elsewhere)];
        assert_eq!(lowest(all.into_iter()), positions(&[(1, 1, 4), (2, 1, 80), (7, 1, 6)]));
    }

    #[test]
    fn progress_reads_back_and_fits_a_proposal_at_the_limits() {
        let mut backlog = RangeSet::default();
        let starts = (0..200).map(|number| Timestamp::MIN.saturating_add(10 * number));
        backlog.add(starts.map(|start| TimeRange::new(start, start.saturating_add(5)).unwrap()));
        let databases: BTreeSet<_> = (0..32).map(|number| DatabaseId(u32::MAX - number)).collect();
        let shards = (0..limits::SHARDS_MAX).map(|number| (limits::SHARD_ID_MAX - number, u32::MAX, u64::MAX));
        let ids = (0..limits::CONTINUOUS_QUERIES_MAX as u64).map(ContinuousQueryId);
        let query = QueryProgress { databases, deleted: backlog.clone(), backlog };
        let mut progress = Progress {
            positions: positions(&Vec::from_iter(shards)),
            queries: ids.map(|id| (id, query.clone())).collect(),
            time: Timestamp::END,
            version: ClusterVersion::NEWEST,
        };
        let saved = v1::ContinuousProgress::from(progress.clone());
        assert!(saved.encoded_len() < limits::PROPOSAL_BYTES_MAX - 100, "{}", saved.encoded_len());
        for query in progress.queries.values_mut() {
            query.backlog.coarsen(RANGES_MAX);
            query.deleted.coarsen(DELETED_RANGES_MAX);
        }
        assert_eq!(Progress::from(saved), progress);
    }
}
