//! Asks the leaders of shards what has changed: the calls behind the change feed and continuous queries. None of them
//! leaves state on a node, so a caller that stalls holds nothing there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{DatabaseId, Failure, Incarnation, LogIndex, ShardId, TimeRange};
use tonic::{Response, Status};

use crate::cluster::scan::shard_ref;
use crate::cluster::tags::ASKED_MAX;
use crate::cluster::{AttemptLimit, Cluster, FailedAttempt, epochs_of};

/// For each shard, the last entry that a reader of changes has seen. A shard that is missing is read from its start.
pub type ShardPositions = BTreeMap<ShardId, (Incarnation, LogIndex)>;

/// The data time into which a database was written between two positions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ChangedRanges {
    /// Ascending and disjoint. They cover the rows whose measurement is not known, and may be as wide as all time.
    pub ranges: Vec<TimeRange>,
    /// Ranges that cover the other rows, by the `measurement_check` of their measurement.
    pub of_measurements: BTreeMap<u32, Vec<TimeRange>>,
    /// The encoded selections of the deletes.
    pub deletes: BTreeSet<Bytes>,
    /// The later position.
    pub positions: ShardPositions,
}

impl Cluster {
    /// Returns the data time into which a database was written after a position, and its deletes. A shard that has
    /// another incarnation by now is read from its start.
    #[doc(hidden)]
    pub async fn changed_ranges(
        &self,
        context: &Context,
        database: DatabaseId,
        after: &ShardPositions,
    ) -> Result<ChangedRanges, Failure> {
        let map = self.map();
        let mut asks = Vec::new();
        for shard in epochs_of(&map, database)?.iter().flat_map(|epoch| epoch.table.shards()) {
            let incarnation = shard_ref(&map, *shard)?.incarnation;
            let source = v1::ShardDatabase { shard: shard.0, incarnation, database: database.0 };
            let seen = after.get(shard).filter(|(seen, _)| seen.0 == incarnation);
            asks.push(self.changed_ranges_of(context, source, seen.map_or(0, |(_, index)| index.0)));
        }
        let replies: Vec<_> = stream::iter(asks).buffer_unordered(ASKED_MAX).try_collect().await?;
        let mut changed = ChangedRanges::default();
        for (source, reply) in replies {
            changed.positions.insert(ShardId(source.shard), (Incarnation(source.incarnation), LogIndex(reply.index)));
            changed.deletes.extend(reply.deletes);
            for range in reply.ranges.into_iter().filter(|_| reply.measurements.is_empty()) {
                changed.ranges.push(range.try_into()?);
            }
            for v1::MeasurementRanges { check, ranges } in reply.measurements {
                let ranges = ranges.into_iter().map(TimeRange::try_from).collect::<Result<Vec<_>, _>>()?;
                changed.of_measurements.entry(check).or_default().extend(ranges);
            }
        }
        changed.ranges = TimeRange::union(changed.ranges);
        Ok(changed)
    }

    /// Returns the changes of a shard after an index, or waits for one.
    #[doc(hidden)]
    pub async fn poll_changes(
        &self,
        context: &Context,
        source: v1::ShardDatabase,
        request: v1::PollChangesRequest,
    ) -> Result<v1::PollChangesReply, Failure> {
        self.ask_leader(context, source, |address, deadline_ms| async move {
            let request = v1::PollChangesRequest { source: Some(source), deadline_ms, ..request };
            self.inner.channels.shards(&address).poll_changes(request).await
        })
        .await
    }

    /// Returns a page of the rows of a shard.
    #[doc(hidden)]
    pub async fn read_page(
        &self,
        context: &Context,
        source: v1::ShardDatabase,
        request: &v1::ReadPageRequest,
    ) -> Result<v1::ReadPageReply, Failure> {
        self.ask_leader(context, source, |address, deadline_ms| async move {
            let request = v1::ReadPageRequest { source: Some(source), deadline_ms, ..request.clone() };
            self.inner.channels.shards(&address).read_page(request).await
        })
        .await
    }

    /// Returns the names of the first of these series.
    #[doc(hidden)]
    pub async fn series_keys(
        &self,
        context: &Context,
        source: v1::ShardDatabase,
        series: &[u32],
    ) -> Result<v1::SeriesKeysReply, Failure> {
        self.ask_leader(context, source, |address, deadline_ms| async move {
            let request = v1::SeriesKeysRequest { source: Some(source), series: series.to_vec(), deadline_ms };
            self.inner.channels.shards(&address).series_keys(request).await
        })
        .await
    }

    async fn changed_ranges_of(
        &self,
        context: &Context,
        source: v1::ShardDatabase,
        after: u64,
    ) -> Result<(v1::ShardDatabase, v1::ChangedRangesReply), Failure> {
        let reply = self.ask_leader(context, source, |address, deadline_ms| async move {
            let request = v1::ChangedRangesRequest { source: Some(source), after, deadline_ms };
            self.inner.channels.shards(&address).changed_ranges(request).await
        });
        Ok((source, reply.await?))
    }

    /// Makes a call that changes nothing. `call` gets the address of a node and the milliseconds that are left.
    async fn ask_leader<'a, T, F>(
        &'a self,
        context: &'a Context,
        source: v1::ShardDatabase,
        call: impl Fn(Arc<str>, u32) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send + 'a,
    {
        self.on_leader(context, ShardId(source.shard).into(), AttemptLimit::WhileReachable, |_, address| {
            let reply = call(address, self.ms_left(context));
            reply
                .map(|reply| reply.map(Response::into_inner).map_err(|status| FailedAttempt::status(&status, false)))
                .boxed()
        })
        .await
    }
}
