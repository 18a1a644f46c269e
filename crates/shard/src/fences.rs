//! The fences of a shard: for each database, the oldest version of the catalogue by which it may be written and read.

use std::collections::BTreeMap;

use meridian_query::Selection;
use meridian_types::{Code, DatabaseId, Failure, TimeRange};

use crate::{Reply, Shard};

/// The newest fence of each database that has one. Replicated state.
pub(crate) type ShardFences = BTreeMap<DatabaseId, u64>;

impl Shard {
    /// Refuses a request that a router has planned by an older catalogue than the fence of its database.
    pub fn check_fence(&self, database: DatabaseId, map_version: u64) -> Result<(), Failure> {
        let Some(fence) = self.fences.get(&database).filter(|fence| map_version < **fence) else { return Ok(()) };
        let text = format!("the router has version {map_version} of the catalogue, and {database} changed in {fence}");
        Err(Failure::new(Code::StaleCatalogue, text))
    }

    /// Returns the version of the catalogue that has set the newest fence; 0 if there is none.
    pub fn newest_fence(&self) -> u64 {
        self.fences.values().copied().max().unwrap_or(0)
    }

    /// Applies a fence, and drops the measurement. A repetition drops nothing.
    pub(super) fn apply_fence(&mut self, database: DatabaseId, version: u64, measurement: &str) -> Reply {
        let is_new = self.fences.get(&database).is_none_or(|fence| *fence < version);
        if is_new && !self.engine.is_dropped(database) {
            self.fences.insert(database, version);
            self.engine.drop_measurement(self.index.0, database, measurement);
            if let Ok(all) = Selection::builder(TimeRange::ALL).measurement(Some(measurement.to_owned())).build() {
                self.record_delete(database, &all.encode());
            }
        }
        Reply::Marked { index: self.index }
    }
}

#[cfg(test)]
mod tests {
    use meridian_raft::{Entry, Header};

    use super::*;
    use crate::command::{KIND_FENCE, KIND_WRITE};
    use crate::tests::{apply, code, entry, frame, shard};

    fn by_map(kind: u8, map_version: u64, entry: Entry) -> Entry {
        Entry { header: Header { kind, map_version, ..entry.header }, ..entry }
    }

    #[test]
    fn a_fence_drops_once_and_refuses_only_new_requests_of_older_maps() {
        let mut shard = shard();
        let first = apply(&mut shard, by_map(KIND_WRITE, 4, entry(1, 1, 1, frame(1))));
        apply(&mut shard, by_map(KIND_FENCE, 5, entry(2, 0, 1, "m".into())));
        assert_eq!(shard.engine().stats().series, 0);
        assert_eq!(apply(&mut shard, by_map(KIND_WRITE, 4, entry(3, 1, 1, frame(1)))), first.without_series());

        let stale = apply(&mut shard, by_map(KIND_WRITE, 4, entry(4, 2, 1, frame(2))));
        assert_eq!(code(&stale), Some(Code::StaleCatalogue));
        let fresh = apply(&mut shard, by_map(KIND_WRITE, 5, entry(5, 2, 1, frame(2))));
        assert_eq!(code(&fresh), None, "the id is still free");
        apply(&mut shard, by_map(KIND_FENCE, 5, entry(6, 0, 1, "m".into())));
        assert_eq!(shard.engine().stats().series, 1);
        assert_eq!(shard.check_fence(DatabaseId(2), 4), Ok(()));
    }
}
