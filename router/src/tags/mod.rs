//! Checks the names of tags in queries and deletes. A name that the measurement never had as a tag is refused. A
//! missing tag counts as empty, so a condition on it would hold for all rows or for none.
//!
//! A name is refused only after all shards have just said that they do not have it, never because of this router's
//! cache.

mod known; // cache of known tags, bounded
mod metric; // metrics that are named like measurements
mod refusal; // text for an unknown tag, pure

use meridian_client::{Cluster, Database, Map};
use meridian_query::{Matcher, Plan, Selection};
use meridian_types::{Code, Failure, metrics};

use self::known::KnownTags;
use crate::auth::RequestContext;
use crate::lookup::DatabaseKey;

pub(crate) use metric::may_have_metric;

/// Checks the names of tags and metrics with the shards.
#[derive(Debug)]
pub(crate) struct TagChecker {
    cluster: Cluster,
    /// Tags that are known to exist, so that no shard is asked about them.
    known: KnownTags,
}

/// A request that names tags.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TagRequest<'a> {
    Query(&'a Plan),
    Delete(&'a Selection),
}

impl<'a> TagRequest<'a> {
    fn measurement(self) -> Option<&'a str> {
        match self {
            Self::Query(plan) => Some(&plan.measurement),
            Self::Delete(selection) => selection.measurement.as_deref(),
        }
    }

    fn matchers(self) -> &'a [Matcher] {
        match self {
            Self::Query(plan) => &plan.matchers,
            Self::Delete(selection) => &selection.matchers,
        }
    }

    /// Returns the names of the tags in the order of the request: those of the conditions, then those to group by.
    fn names(self) -> impl Iterator<Item = &'a str> {
        let groups = match self {
            Self::Query(plan) => &*plan.group_by,
            Self::Delete(_) => &[],
        };
        self.matchers().iter().map(Matcher::tag).chain(groups.iter().map(String::as_str))
    }
}

impl TagChecker {
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self { cluster, known: KnownTags::default() }
    }

    /// Refuses a request with a name that never was a tag of the measurement, if the measurement has series.
    /// Names that are in the cache cost no call.
    pub(crate) async fn check_tags(
        &self,
        context: &RequestContext,
        database: &Database,
        request: TagRequest<'_>,
    ) -> Result<(), Failure> {
        let measurement = request.measurement();
        // The cache may have tags of a measurement that was dropped since, so no delete relies on it.
        let cached = measurement.filter(|_| matches!(request, TagRequest::Query(_)));
        let unknown = self.known.unknown(DatabaseKey::of(database), cached, request.names());
        if unknown.is_empty() {
            return Ok(());
        }
        let mut tags = match context.cluster.tags(context, database.id, measurement, &unknown).await {
            // A node of an earlier version does not have this call. A query removes no rows, so it may go on unchecked.
            Err(failure) if failure.code == Code::NoSuchPath && matches!(request, TagRequest::Query(_)) => {
                return Ok(());
            }
            answer => answer?,
        };
        let mut is_metric = false;
        if let Some(name) = measurement.filter(|_| tags.known.len() < unknown.len())
            && let Some(of_metric) = self.metric_tags(context, database, name).await?
        {
            is_metric = true;
            tags.has_series = true;
            tags.known.extend(&unknown & &of_metric);
            tags.some.extend(of_metric);
        }
        if let Some(measurement) = measurement {
            self.known.remember(DatabaseKey::of(database), measurement, &tags.known);
        }
        let is_missing = |name: &&str| unknown.contains(*name) && !tags.known.contains(*name);
        let Some(name) = request.names().find(is_missing).filter(|_| tags.has_series) else { return Ok(()) };
        let map = self.cluster.map();
        let is_field = is_metric && name == metrics::VALUE_FIELD
            || measurement.is_some_and(|measurement| map.field_type(database.id, measurement, name).is_some());
        Err(Failure::new(Code::BadQuery, refusal::text(request, name, is_field, &tags)))
    }

    /// Refuses a delete in all measurements if a name is a tag of one and only a field of another. There it would count
    /// as a missing tag, and the condition could hold for every row.
    pub(crate) async fn check_no_fields(
        &self,
        context: &RequestContext,
        map: &Map,
        database: &Database,
        selection: &Selection,
    ) -> Result<(), Failure> {
        for (measurement, fields) in map.measurements(database.id).filter(|_| selection.measurement.is_none()) {
            // The fields that Meridian adds to metrics, such as `type` and `unit`, are common names of labels.
            if metrics::is_description(measurement) {
                continue;
            }
            let on_fields = selection.matchers.iter().filter(|matcher| fields.contains_key(matcher.tag()));
            let own = Selection::builder(selection.range).measurement(Some(measurement.clone()));
            let own = own.matchers(on_fields.cloned()).build();
            let own = own.map_err(|error| Failure::new(error.code(), error.to_string()))?;
            self.check_tags(context, database, TagRequest::Delete(&own)).await?;
        }
        Ok(())
    }
}
