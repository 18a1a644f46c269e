//! Lists tags, their values and series for a query.

use bytes::Bytes;
use meridian_client::Map;
use meridian_language::{NamesLeaf, NamesOf};
use meridian_proto::v1;
use meridian_types::Failure;

use super::QueryDriver;
use crate::state::database_in;

impl<T: Send> QueryDriver<'_, T> {
    /// Returns a sorted list for each leaf.
    pub(super) async fn names(&mut self, map: &Map, leaves: Vec<NamesLeaf>) -> Result<Vec<Vec<String>>, Failure> {
        let mut lists = Vec::new();
        for leaf in leaves {
            let limit = leaf.limit.unwrap_or(usize::MAX);
            lists.push(self.list(map, leaf).await?.into_iter().take(limit).collect());
        }
        Ok(lists)
    }

    async fn list(&mut self, map: &Map, leaf: NamesLeaf) -> Result<Vec<String>, Failure> {
        let context = &self.context();
        let database = database_in(map, &leaf.database)?;
        let (bytes, shards) = (Bytes::from(leaf.plan.encode()), database.shards_in(leaf.plan.range));
        let is_of_all_series = leaf.plan.matchers.is_empty() && leaf.plan.predicate.is_none();
        if matches!(leaf.of, NamesOf::Tags)
            && is_of_all_series
            && let Some(tags) = self.router.cluster.scan_tags(context, &shards, database.id, &bytes).await?
        {
            return Ok(tags.into_iter().collect());
        }
        self.map.ask();
        let of = match &leaf.of {
            NamesOf::Tags => (v1::NamesOf::Tags, ""),
            NamesOf::Values(tag) => (v1::NamesOf::Values, tag.as_str()),
            NamesOf::Series => (v1::NamesOf::Series, ""),
        };
        let names = self.router.cluster.names(context, &shards, database.id, &bytes, of).await?;
        Ok(names.into_iter().collect())
    }
}
