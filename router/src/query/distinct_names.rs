//! Counts the names of a list that several shards have in common: tag values, or series that lie in several epochs.
//!
//! Keeps a fingerprint of 128 bits for each name. If even those are too many, the list is read again for each further
//! range of fingerprints.

use std::collections::BTreeSet;
use std::hash::BuildHasher;

use meridian_language::QueryHandle;
use meridian_proto::v1;
use meridian_types::{DatabaseId, Failure, MapHasher, ShardId};
use parking_lot::Mutex;

use crate::auth::RequestContext;

/// Fingerprints that one pass holds.
const PASS_NAMES_MAX: usize = 4 << 20;
/// Memory of a fingerprint in its tree, about.
const FINGERPRINT_BYTES: usize = 32;

impl RequestContext {
    /// Returns the length of a list over some shards. The memory for that is reserved by `handle`.
    pub(crate) async fn count_names(
        &self,
        handle: &QueryHandle,
        shards: &[ShardId],
        database: DatabaseId,
        list: v1::NameList,
    ) -> Result<usize, Failure> {
        let counter = Mutex::new(DistinctCounter::new(PASS_NAMES_MAX));
        loop {
            self.cluster
                .visit_names(self, shards, database, list.clone(), &|names| handle.reserve(counter.lock().add(&names)))
                .await?;
            if let Some(count) = counter.lock().end_pass() {
                return Ok(count);
            }
        }
    }
}

struct DistinctCounter {
    names_max: usize,
    /// Number of the fingerprints of earlier passes, and the greatest of them.
    counted: usize,
    counted_up_to: Option<u128>,
    /// The least fingerprints above those.
    kept: BTreeSet<u128>,
}

impl DistinctCounter {
    fn new(names_max: usize) -> Self {
        Self { names_max, counted: 0, counted_up_to: None, kept: BTreeSet::new() }
    }

    /// Adds names, and returns the memory that is held then.
    fn add(&mut self, names: &[String]) -> usize {
        for fingerprint in names.iter().map(|name| fingerprint(name)).filter(|one| Some(*one) > self.counted_up_to) {
            self.kept.insert(fingerprint);
            if self.kept.len() > self.names_max {
                self.kept.pop_last();
            }
        }
        self.kept.len() * FINGERPRINT_BYTES
    }

    /// Returns the count, or `None` if all names must be added once more.
    fn end_pass(&mut self) -> Option<usize> {
        let kept = std::mem::take(&mut self.kept);
        self.counted += kept.len();
        self.counted_up_to = kept.last().copied();
        (kept.len() < self.names_max).then_some(self.counted)
    }
}

fn fingerprint(name: &str) -> u128 {
    let [high, low] = [0, 0x9e37_79b9_7f4a_7c15].map(|seed| MapHasher::seeded(seed).hash_one(name));
    u128::from(high) << 64 | u128::from(low)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_number_of_passes_counts_each_name_once(
            mut names in prop::collection::vec("[a-d]{0,3}", 0..100),
            names_max in 1..50_usize,
        ) {
            let mut counter = DistinctCounter::new(names_max);
            let count = loop {
                names.reverse();
                prop_assert!(names.chunks(7).all(|part| counter.add(part) <= names_max * FINGERPRINT_BYTES));
                if let Some(count) = counter.end_pass() {
                    break count;
                }
            };
            prop_assert_eq!(count, BTreeSet::from_iter(names).len());
        }
    }
}
