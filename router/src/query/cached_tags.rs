//! Lets a query begin with the tags that its measurement had in the query before, so that it need not ask the shards
//! twice. They are only assumed. Nothing is sent or changed until the shards have named the same tags, which they
//! mostly do with the query's own scan. Otherwise the query begins again, without assumptions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use meridian_client::{Database, Scan};
use meridian_query::Plan;
use meridian_types::{DatabaseId, Failure, Mutant, ShardId, TimeRange};
use parking_lot::Mutex;

use super::QueryDriver;

/// Size at which the cache is emptied. It holds the tags of some thousand measurements.
const CACHE_BYTES_MAX: usize = 1 << 20;
/// Memory of a name besides its text, about.
const NAME_BYTES: usize = 48;

type TagNames = Arc<BTreeSet<String>>;

/// The tags of measurements, as a query of this router has last found them.
#[derive(Debug, Default)]
pub(super) struct TagCache(Mutex<CachedTags>);

#[derive(Debug, Default)]
struct CachedTags {
    by_measurement: BTreeMap<(DatabaseId, String), TagNames>,
    /// Never too low: entries that were replaced still count.
    bytes: usize,
}

/// The question for all tags of a measurement.
#[derive(Debug)]
struct TagsQuestion {
    measurement: (DatabaseId, String),
    shards: Vec<ShardId>,
    plan: Bytes,
}

/// The tags by which a query goes although the shards have not confirmed them.
#[derive(Debug, Default)]
pub(super) struct AssumedTags {
    unconfirmed: Vec<(TagsQuestion, TagNames)>,
    /// True once an assumption of this query has proved wrong.
    was_wrong: bool,
}

impl TagCache {
    fn get(&self, measurement: &(DatabaseId, String)) -> Option<TagNames> {
        self.0.lock().by_measurement.get(measurement).cloned()
    }

    fn set(&self, measurement: &(DatabaseId, String), tags: Option<&TagNames>) {
        let mut cached = self.0.lock();
        let Some(tags) = tags else { return drop(cached.by_measurement.remove(measurement)) };
        if cached.by_measurement.get(measurement) == Some(tags) {
            return;
        }
        if cached.bytes > CACHE_BYTES_MAX {
            *cached = CachedTags::default();
        }
        cached.bytes += tags.iter().chain([&measurement.1]).map(|name| NAME_BYTES + name.len()).sum::<usize>();
        cached.by_measurement.insert(measurement.clone(), Arc::clone(tags));
    }
}

impl AssumedTags {
    /// Returns the number of the assumption that a scan of these shards can confirm.
    pub(super) fn covered_by(&self, database: DatabaseId, plan: &Plan, shards: &[ShardId]) -> Option<usize> {
        self.unconfirmed.iter().position(|(TagsQuestion { measurement, shards: all, .. }, _)| {
            measurement.0 == database && measurement.1 == plan.measurement && all == shards
        })
    }

    /// Ends that assumption if the scans have brought the same tags.
    pub(super) fn confirm(&mut self, number: usize, scans: &[Scan]) {
        if Scan::tags_of(scans).as_ref() == Some(&*self.unconfirmed[number].1) {
            self.unconfirmed.swap_remove(number);
        }
    }
}

impl<T: Send> QueryDriver<'_, T> {
    /// Returns the tags of a plan's measurement in the shards of its range. `None` if a scan cannot list them.
    pub(super) async fn measurement_tags(
        &mut self,
        database: &Database,
        plan: &Plan,
    ) -> Result<Option<TagNames>, Failure> {
        let question = TagsQuestion {
            measurement: (database.id, plan.measurement.clone()),
            shards: database.shards_in(plan.range),
            plan: plan.encode().into(),
        };
        if plan.range != TimeRange::ALL {
            return self.ask_tags(&question).await;
        }
        let can_begin_again = !self.has_sent && !self.may_have_changed && !self.assumed_tags.was_wrong;
        if let Some(tags) = self.service.tag_cache.get(&question.measurement).filter(|_| can_begin_again) {
            if !Mutant::TrustCachedTags.is_planted() {
                self.assumed_tags.unconfirmed.push((question, Arc::clone(&tags)));
            }
            return Ok(Some(tags));
        }
        let tags = self.ask_tags(&question).await?;
        self.service.tag_cache.set(&question.measurement, tags.as_ref());
        Ok(tags)
    }

    /// Asks for the assumed tags that no scan has confirmed. Returns false unless all turn out to be right. The next
    /// attempt then asks first, and so also meets a failure of the shards in the usual place.
    pub(super) async fn are_tags_right(&mut self) -> bool {
        while let Some((question, assumed)) = self.assumed_tags.unconfirmed.pop() {
            if Box::pin(self.ask_tags(&question)).await.ok().flatten() != Some(assumed) {
                self.assumed_tags = AssumedTags { unconfirmed: Vec::new(), was_wrong: true };
                return false;
            }
        }
        true
    }

    async fn ask_tags(&mut self, question: &TagsQuestion) -> Result<Option<TagNames>, Failure> {
        let context = self.context();
        let tags = context.cluster.scan_tags(&context, &question.shards, question.measurement.0, &question.plan);
        Ok(tags.await?.map(Arc::new))
    }
}
