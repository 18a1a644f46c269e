//! Lists tags, their values and series for a query.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use meridian_client::Map;
use meridian_language::{NamesLeaf, NamesOf, QueryHandle};
use meridian_proto::v1;
use meridian_query::Plan;
use meridian_types::{Access, ClusterVersion, Code, Failure, TimeRange};

use super::{QueryDriver, compute};

/// A delete is planned by the names that it matches.
const NAMES_ACCESS: &[Access] = &[Access::Read, Access::Delete];
/// More leaves are encoded on another thread.
const INLINE_LEAVES_MAX: usize = 64;
/// Size of the lists in one call, from which a further call is made.
const CALL_BYTES: usize = 8 << 20;
/// Bytes of a list in a call, besides its plan and its tag.
const LIST_BYTES: usize = 32;
/// Limit on the memory of all lists of one request.
const HELD_BYTES_MAX: usize = 256 << 20;

impl<T: Send> QueryDriver<'_, T> {
    /// Returns a sorted list for each leaf.
    pub(super) async fn names(&mut self, map: &Map, leaves: Vec<NamesLeaf>) -> Result<Vec<Vec<String>>, Failure> {
        if let Some(NamesLeaf { of: NamesOf::KnownTags(names), .. }) = leaves.first() {
            return Box::pin(self.known_tags(map, &leaves, names.iter().cloned().collect())).await;
        }
        if let [leaf] = &leaves[..]
            && let Some(tags) = self.all_tags(map, leaf).await?
        {
            return Ok(vec![tags]);
        }
        self.map.ask();
        let mut lists = vec![Vec::new(); leaves.len()];
        let mut by_shards: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut sources = BTreeMap::new();
        let is_upgraded = map.cluster_version() >= ClusterVersion::V0_3;
        for (number, mut leaf) in leaves.into_iter().enumerate() {
            if !is_upgraded {
                leaf.plan.downgrade();
            }
            let database = self.database(map, &leaf.database, NAMES_ACCESS)?;
            let range = leaf.plan.range;
            if is_all_tags(&leaf) {
                // Shards know these without a search. The range only chooses the shards.
                leaf.plan.range = TimeRange::ALL;
            }
            let shards =
                sources.entry((database.id, range.start(), range.end())).or_insert_with(|| database.shards_in(range));
            by_shards.entry((database.id, shards.clone())).or_default().push((number, leaf));
        }
        let call_bytes = list_call_bytes(map);
        let context = self.context();
        let mut held = 0;
        for ((database, shards), leaves) in by_shards {
            let is_quick = leaves.len() <= INLINE_LEAVES_MAX;
            for call in compute(&self.service.env, is_quick, move || calls(leaves, call_bytes)).await {
                let (numbers, asked): (Vec<_>, Vec<_>) = call.into_iter().unzip();
                let (found, bytes) = context
                    .cluster
                    .name_lists(&context, &shards, database, asked, &|more| {
                        hold(&self.handle, held + more, HELD_BYTES_MAX)
                    })
                    .await?;
                held += bytes;
                numbers.into_iter().zip(found).for_each(|(number, names)| lists[number] = Vec::from_iter(names));
            }
        }
        Ok(lists)
    }

    /// Lists each name for the first leaf whose measurement has ever had it as a tag. Each database is asked as a whole
    /// first, so that a misspelt name does not cost a call for each measurement.
    async fn known_tags(
        &mut self,
        map: &Map,
        leaves: &[NamesLeaf],
        mut missing: BTreeSet<String>,
    ) -> Result<Vec<Vec<String>>, Failure> {
        let context = self.context();
        let cluster = &context.cluster;
        let mut by_database = BTreeMap::new();
        let mut lists = Vec::new();
        for leaf in leaves {
            let database = self.database(map, &leaf.database, NAMES_ACCESS)?.id;
            if let Entry::Vacant(entry) = by_database.entry(database) {
                entry.insert(cluster.tags(&context, database, None, &missing).await?.known);
            }
            let mut known = &by_database[&database] & &missing;
            // A metric has no former tags.
            if map.fields(database, &leaf.plan.measurement).is_none() {
                known.clear();
            }
            if !known.is_empty() {
                known = cluster.tags(&context, database, Some(&leaf.plan.measurement), &known).await?.known;
                missing = &missing - &known;
            }
            lists.push(Vec::from_iter(known));
        }
        Ok(lists)
    }

    /// Lists the tags of a whole measurement at the cost of a short scan. Returns `None` if that is not possible.
    async fn all_tags(&mut self, map: &Map, leaf: &NamesLeaf) -> Result<Option<Vec<String>>, Failure> {
        if !is_all_tags(leaf) {
            return Ok(None);
        }
        let database = self.database(map, &leaf.database, NAMES_ACCESS)?;
        let tags = self.measurement_tags(&database, &leaf.plan).await?;
        Ok(tags.map(|tags| tags.iter().take(leaf.limit.unwrap_or(usize::MAX)).cloned().collect()))
    }
}

/// True if the answer may be all tags that the measurement has in the shards of the leaf's range.
fn is_all_tags(NamesLeaf { of, plan, .. }: &NamesLeaf) -> bool {
    let is_whole = plan.matchers.is_empty() && plan.predicate.is_none() && !plan.includes_metric;
    is_whole && (*of == NamesOf::PossibleTags || *of == NamesOf::Tags && plan.range == TimeRange::ALL)
}

/// Reserves the memory of lists, up to a limit.
pub(super) fn hold(handle: &QueryHandle, bytes: usize, bytes_max: usize) -> Result<(), Failure> {
    if bytes <= bytes_max {
        return handle.reserve(bytes);
    }
    let text = format!("the list takes more than {} MiB: set a limit, or ask for fewer series", bytes_max >> 20);
    Err(Failure::new(Code::OverLimit, text))
}

/// Returns the size of a call for lists. Nodes of 0.2 take one list a call.
pub(super) fn list_call_bytes(map: &Map) -> usize {
    if map.cluster_version() >= ClusterVersion::V0_3 { CALL_BYTES } else { 0 }
}

/// Encodes numbered leaves as calls of about `call_bytes`. Conditions that repeat are sent, and compiled, once a call.
pub(super) fn calls(leaves: Vec<(usize, NamesLeaf)>, call_bytes: usize) -> Vec<Vec<(usize, v1::NameList)>> {
    let mut calls = Vec::new();
    let mut call = Vec::new();
    let mut bytes = 0;
    let mut conditions = (Vec::new(), None);
    for (number, NamesLeaf { of, mut plan, limit, .. }) in leaves {
        let same_conditions = !call.is_empty() && conditions.0 == plan.matchers && conditions.1 == plan.predicate;
        if same_conditions {
            plan.matchers.clear();
            plan.predicate = None;
        } else {
            conditions = (plan.matchers.clone(), plan.predicate.clone());
        }
        let list = v1::NameList { same_conditions, ..name_list(&plan, of, limit) };
        bytes += LIST_BYTES + list.plan.len() + list.tag.len();
        call.push((number, list));
        if bytes >= call_bytes {
            calls.push(std::mem::take(&mut call));
            bytes = 0;
        }
    }
    calls.extend((!call.is_empty()).then_some(call));
    calls
}

/// Encodes the request for one list.
pub(super) fn name_list(plan: &Plan, of: NamesOf, limit: Option<usize>) -> v1::NameList {
    let any = of == NamesOf::AnySeries;
    let (of, tag) = match of {
        NamesOf::Tags | NamesOf::PossibleTags | NamesOf::KnownTags(_) => (v1::NamesOf::Tags, String::new()),
        NamesOf::Values(tag) => (v1::NamesOf::Values, tag),
        NamesOf::Fields => (v1::NamesOf::Fields, String::new()),
        NamesOf::FieldSeries => (v1::NamesOf::FieldSeries, String::new()),
        NamesOf::Series | NamesOf::AnySeries => (v1::NamesOf::Series, String::new()),
    };
    let limit = limit.map(|limit| limit as u64);
    v1::NameList { plan: plan.encode().into(), of: of.into(), tag, limit, same_conditions: false, any }
}

#[cfg(test)]
mod tests {
    use meridian_query::{MatchOp, Matcher};
    use meridian_types::FieldType;

    use super::*;

    fn leaf(host: &str) -> NamesLeaf {
        let plan = Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::F64)]);
        let plan = plan.matchers([Matcher::new("host", MatchOp::Eq, host).expect("valid")]).build().expect("valid");
        NamesLeaf { database: "d".into(), of: NamesOf::Series, plan, limit: None }
    }

    fn shared(call_bytes: usize) -> Vec<Vec<bool>> {
        let calls = calls(["a", "a", "a", "b", "b"].into_iter().map(leaf).enumerate().collect(), call_bytes);
        calls.iter().map(|call| call.iter().map(|(_, list)| list.same_conditions).collect()).collect()
    }

    #[test]
    fn conditions_are_shared_within_a_call_only() {
        assert_eq!(shared(CALL_BYTES), [[false, true, true, false, true]]);
        assert_eq!(shared(0), [[false]; 5]);
    }
}
