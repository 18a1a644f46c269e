//! Counts the rows that a delete would remove, over all shards of a database.

use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use meridian_env::Context;
use meridian_proto::{attached, v1};
use meridian_types::{DatabaseId, Failure, ShardId, TimeRange};

use crate::cluster::scan::shard_ref;
use crate::cluster::tags::ASKED_MAX;
use crate::cluster::{AttemptLimit, Cluster, FailedRead, epochs_of};

impl Cluster {
    /// Counts the rows in `range` of the series of a measurement that fulfil all matchers. Also returns the indexes of
    /// the matchers that no series fulfils, even alone. Without a range, only these are returned. A series counts
    /// once for each epoch in which it has rows.
    pub async fn count(
        &self,
        context: &Context,
        database: DatabaseId,
        (measurement, matchers): (&str, &[v1::Matcher]),
        range: Option<TimeRange>,
    ) -> Result<v1::CountReply, Failure> {
        let map = self.refresh(context).await?;
        let request = v1::ShardCount {
            database: database.0,
            measurement: measurement.to_owned(),
            matchers: matchers.to_vec(),
            range: range.map(Into::into),
            traceparent: context.traceparent().to_owned(),
            ..Default::default()
        };
        let shards: Vec<_> = epochs_of(&map, database)?.iter().flat_map(|epoch| epoch.table.shards()).collect();
        let asks: Vec<_> = shards.into_iter().map(|shard| self.count_in(context, *shard, request.clone())).collect();
        let all = v1::CountReply { unfulfilled: (0..matchers.len() as u32).collect(), ..Default::default() };
        stream::iter(asks).buffer_unordered(ASKED_MAX).try_fold(all, async |all, one| Ok(sum(all, one))).await
    }

    async fn count_in(
        &self,
        context: &Context,
        shard: ShardId,
        request: v1::ShardCount,
    ) -> Result<v1::CountReply, Failure> {
        // A count may take long, and beginning it again elsewhere would take even longer.
        let counted = self.read_group(context, shard.into(), AttemptLimit::WhileReachable, |address| {
            self.count_at(context, shard, request.clone(), address).boxed()
        });
        counted.await
    }

    async fn count_at(
        &self,
        context: &Context,
        shard: ShardId,
        request: v1::ShardCount,
        address: Arc<str>,
    ) -> Result<v1::CountReply, FailedRead> {
        let request = v1::ShardCount {
            shard: shard.0,
            incarnation: shard_ref(&self.map(), shard)?.incarnation,
            deadline_ms: self.ms_left(context),
            rules: Some(self.read_rules(&[shard])),
            ..request
        };
        let reply = self.inner.channels.shards(&address).count(request).await?;
        self.note_report(&attached(reply.metadata()).unwrap_or_default());
        Ok(reply.into_inner())
    }
}

/// Adds the counts of two shards.
fn sum(a: v1::CountReply, b: v1::CountReply) -> v1::CountReply {
    v1::CountReply {
        rows: a.rows + b.rows,
        series: a.series + b.series,
        first: a.first.into_iter().chain(b.first).min(),
        last: a.last.max(b.last),
        unfulfilled: a.unfulfilled.into_iter().filter(|number| b.unfulfilled.contains(number)).collect(),
        ..a
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_summed() {
        let one = v1::CountReply {
            rows: 2,
            series: 1,
            first: Some(-5),
            last: Some(7),
            unfulfilled: vec![0, 2],
            ..Default::default()
        };
        let none = v1::CountReply { unfulfilled: vec![0, 1, 2], ..Default::default() };
        assert_eq!(sum(one.clone(), none.clone()), one);
        assert_eq!(sum(none, one.clone()), one);
        let other = v1::CountReply {
            rows: 3,
            series: 2,
            first: Some(-6),
            last: Some(6),
            unfulfilled: vec![2],
            ..Default::default()
        };
        let both = v1::CountReply {
            rows: 5,
            series: 3,
            first: Some(-6),
            last: Some(7),
            unfulfilled: vec![2],
            ..Default::default()
        };
        assert_eq!(sum(one, other), both);
    }
}
