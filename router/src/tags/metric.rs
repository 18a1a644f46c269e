//! Looks up a metric that a request names like a measurement. Only the shards know its name and its tags, and only
//! while it has samples.

use std::collections::BTreeSet;

use meridian_client::{Database, Map};
use meridian_language::{may_be_metric, metric_plan};
use meridian_proto::v1;
use meridian_types::{ClusterVersion, DatabaseId, Failure, TimeRange, metrics};

use super::TagChecker;
use crate::auth::RequestContext;

/// True if the database has metrics, and one of them could have this name.
pub(crate) fn may_have_metric(map: &Map, database: DatabaseId, name: &str) -> bool {
    map.fields(database, metrics::MEASUREMENT).is_some()
        && map.cluster_version() >= ClusterVersion::V0_3
        && may_be_metric(name)
}

impl TagChecker {
    /// True if a metric of this name has samples. Older epochs are asked only if the newer ones have none.
    pub(crate) async fn has_metric(
        &self,
        context: &RequestContext,
        database: &Database,
        name: &str,
    ) -> Result<bool, Failure> {
        let list = v1::NameList { of: v1::NamesOf::Series.into(), any: true, limit: Some(1), ..Default::default() };
        for epoch in database.epochs.iter().rev() {
            if !self.list_of_metric(context, database, epoch.range, name, list.clone()).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the tags of a metric without `__name__`, or `None` if it has no samples.
    pub(crate) async fn metric_tags(
        &self,
        context: &RequestContext,
        database: &Database,
        name: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        let list = v1::NameList { of: v1::NamesOf::Tags.into(), ..Default::default() };
        let mut tags = self.list_of_metric(context, database, TimeRange::ALL, name, list).await?;
        Ok(tags.remove(metrics::NAME_TAG).then_some(tags))
    }

    async fn list_of_metric(
        &self,
        context: &RequestContext,
        database: &Database,
        range: TimeRange,
        name: &str,
        list: v1::NameList,
    ) -> Result<BTreeSet<String>, Failure> {
        if !may_have_metric(&self.cluster.map(), database.id, name) {
            return Ok(BTreeSet::new());
        }
        let lists = vec![v1::NameList { plan: metric_plan(Some(name), range).encode().into(), ..list }];
        let shards = database.shards_in(range);
        let cluster = context.cluster.covering(database, range);
        let (mut found, _) = Box::pin(cluster.name_lists(context, &shards, database.id, lists, &|_| Ok(()))).await?;
        Ok(found.pop().unwrap_or_default())
    }
}
