//! Placement of series: the slot of a series, and the table that maps slots to shards for one epoch.

use std::collections::BTreeSet;
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use serde::{Deserialize, Serialize};

use crate::{DatabaseId, EpochId, SeriesKey, ShardId, Slot, TimeRange};

/// Number of slots: one for each value of the top 16 bits of a series' hash.
pub const SLOTS: usize = 1 << 16;

/// Returns the slot of a series. `shard_by` names the tags that are hashed; `None` means all of them.
///
/// Must never change, and a golden test guards it: 128-bit xxh3 over
/// `database:u32 | measurement_len:u32 | measurement | canonical key of the hashed tags`, little-endian.
pub fn slot_of(database: DatabaseId, measurement: &str, key: &SeriesKey, shard_by: Option<&[String]>) -> Slot {
    let mut hash = Xxh3::new();
    hash.update(&database.0.to_le_bytes());
    hash.update(&(measurement.len() as u32).to_le_bytes());
    hash.update(measurement.as_bytes());
    match shard_by {
        None => hash.update(key.as_bytes()),
        Some(names) => {
            let mut tags: Vec<_> = key.tags().filter(|(k, _)| names.iter().any(|n| n == k)).collect();
            let part = SeriesKey::from_tags(&mut tags).expect("a subset of a valid key's tags is a valid key");
            hash.update(part.as_bytes());
        }
    }
    Slot((hash.digest128() >> 112) as u16)
}

/// Maps each of the [`SLOTS`] slots to the shard that owns it. Clones share the table.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<u32>", into = "Vec<u32>")]
pub struct SlotTable {
    owners: Arc<[ShardId]>,
    /// Each owner once, ascending. Kept because every query asks for it.
    shards: Arc<[ShardId]>,
}

/// Error for a list that is not a valid slot table: it has another length, or an owner that is no shard. Holds the
/// length of the list.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a slot table has {SLOTS} slots, each of a shard from s1 on: these are {0} slots, or one belongs to s0")]
pub struct SlotTableError(usize);

impl SlotTable {
    /// Makes a table in which shard `owners[i]` owns slot `i`.
    pub fn new(owners: Vec<ShardId>) -> Result<Self, SlotTableError> {
        if owners.len() != SLOTS || owners.iter().any(|s| s.0 == 0) {
            return Err(SlotTableError(owners.len()));
        }
        // Few shards own many slots each. Sorting all slots would be most of the cost of a router's first map.
        let mut seen = [ShardId(0); 4_096];
        let is_new = |shard: &ShardId| std::mem::replace(&mut seen[shard.0 as usize % 4_096], *shard) != *shard;
        let shards: BTreeSet<_> = owners.iter().copied().filter(is_new).collect();
        Ok(Self { owners: owners.into(), shards: shards.into_iter().collect() })
    }

    /// Returns the owner of a slot.
    pub fn shard(&self, slot: Slot) -> ShardId {
        self.owners[usize::from(slot.0)]
    }

    /// Returns the owner of each slot, in slot order.
    pub fn owners(&self) -> &[ShardId] {
        &self.owners
    }

    /// Returns each owner once, ascending.
    pub fn shards(&self) -> &[ShardId] {
        &self.shards
    }
}

impl TryFrom<Vec<u32>> for SlotTable {
    type Error = SlotTableError;

    fn try_from(owners: Vec<u32>) -> Result<Self, SlotTableError> {
        Self::new(owners.into_iter().map(ShardId).collect())
    }
}

impl From<SlotTable> for Vec<u32> {
    fn from(table: SlotTable) -> Self {
        table.owners.iter().map(|s| s.0).collect()
    }
}

impl std::fmt::Debug for SlotTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SlotTable").field(&self.shards).finish()
    }
}

/// One version of the slot table, with the range of data time for which it holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Epoch {
    /// Id of the epoch.
    pub id: EpochId,
    /// Data time for which this table holds.
    pub range: TimeRange,
    /// Owner of each slot.
    pub table: SlotTable,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_lists_each_owner_once() {
        let owners = [4_097, 1, u32::MAX, 4_096, 1, 8_192].map(ShardId).into_iter().cycle().take(SLOTS).collect();
        assert_eq!(SlotTable::new(owners).expect("valid").shards(), [1, 4_096, 4_097, 8_192, u32::MAX].map(ShardId));
    }
}
