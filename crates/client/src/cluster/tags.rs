//! Looks up the names of tags that series have, over all shards of a database.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, stream};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{DatabaseId, Failure, ShardId};

use crate::cluster::scan::shard_ref;
use crate::cluster::{AttemptLimit, Cluster, FailedRead, epochs_of};

/// Number of shards that are asked at a time.
pub(crate) const ASKED_MAX: usize = 64;

/// Result of looking up some names.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Tags {
    /// True if there is a series that could have tags.
    pub has_series: bool,
    /// Those of the names that are a tag of some series.
    pub known: BTreeSet<String>,
    /// Some of all tags, for messages to people.
    pub some: BTreeSet<String>,
    /// True if there are more.
    pub has_more: bool,
}

impl Cluster {
    /// Looks up which of these names are tags of a measurement's series, or of any series if no measurement is named. A
    /// name that is not in the result was a tag in no shard when this was called. The other parts of the result are
    /// complete only if there is such a name.
    pub async fn tags(
        &self,
        context: &Context,
        database: DatabaseId,
        measurement: Option<&str>,
        names: &BTreeSet<String>,
    ) -> Result<Tags, Failure> {
        let request = v1::TagsRequest {
            database: database.0,
            measurement: measurement.map(str::to_owned),
            names: names.iter().cloned().collect(),
            ..Default::default()
        };
        let mut answers = self.ask_all(context, request).await?;
        let (mut found, mut failed) = (Tags::default(), None);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(tags) => {
                    found.has_series |= tags.has_series;
                    found.has_more |= tags.has_more;
                    found.known.extend(tags.known);
                    found.some.extend(tags.some);
                }
                Err(failure) => failed = Some(failure),
            }
            // A shard that cannot answer matters only for names that no other shard has.
            if found.known.len() == names.len() {
                return Ok(found);
            }
        }
        failed.map_or(Ok(found), Err)
    }

    /// Returns the tags of each measurement that has series, or only those of `measurement`.
    pub async fn tags_by_measurement(
        &self,
        context: &Context,
        database: DatabaseId,
        measurement: Option<&str>,
    ) -> Result<BTreeMap<String, BTreeSet<String>>, Failure> {
        let request = v1::TagsRequest {
            database: database.0,
            measurement: measurement.map(str::to_owned),
            by_measurement: true,
            ..Default::default()
        };
        let mut answers = self.ask_all(context, request).await?;
        let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        while let Some(answer) = answers.next().await {
            for v1::MeasurementTags { measurement, tags } in answer?.by_measurement {
                found.entry(measurement).or_default().extend(tags);
            }
        }
        Ok(found)
    }

    /// Sends the same request to every shard of its database, including those that were added a moment ago: they may
    /// have series too. The newest epoch has the active series, so an earlier one is asked only if the caller reads on.
    async fn ask_all<'a>(
        &'a self,
        context: &'a Context,
        request: v1::TagsRequest,
    ) -> Result<BoxStream<'a, Result<v1::TagsReply, Failure>>, Failure> {
        let map = self.refresh(context).await?;
        let mut answers = stream::empty().boxed();
        for epoch in epochs_of(&map, DatabaseId(request.database))? {
            let asks: Vec<_> =
                epoch.table.shards().iter().map(|shard| self.tags_in(context, *shard, request.clone())).collect();
            answers = stream::iter(asks).buffer_unordered(ASKED_MAX).chain(answers).boxed();
        }
        Ok(answers)
    }

    async fn tags_in(
        &self,
        context: &Context,
        shard: ShardId,
        request: v1::TagsRequest,
    ) -> Result<v1::TagsReply, Failure> {
        let found = self.read_group(context, shard.into(), AttemptLimit::ShortRead, |address| {
            self.tags_at(context, shard, request.clone(), address).boxed()
        });
        found.await
    }

    async fn tags_at(
        &self,
        context: &Context,
        shard: ShardId,
        request: v1::TagsRequest,
        address: Arc<str>,
    ) -> Result<v1::TagsReply, FailedRead> {
        let request = v1::TagsRequest {
            shard: shard.0,
            incarnation: shard_ref(&self.map(), shard)?.incarnation,
            deadline_ms: self.ms_left(context),
            traceparent: context.traceparent().to_owned(),
            rules: Some(self.read_rules(&[shard])),
            ..request
        };
        let reply = self.inner.channels.shards(&address).tags(request).await?.into_inner();
        reply.report.iter().for_each(|report| self.note_report(report));
        Ok(reply)
    }
}
