//! The hot series of one measurement, by key and by tag. Never shows the order of its hash table.

use std::sync::Arc;

use hashbrown::HashTable;
use meridian_types::{MapHasher, SeriesKey, SeriesNumber};

use crate::identity::MeasurementIdentity;
use crate::index::postings::{Postings, ShortHash};
use crate::index::series_list::SeriesList;
use crate::memtable::MemtableRows;

/// Memory of a series in the list, without its rows: position, number, measurement, check value, end of the key, run.
const LIST_BYTES: usize = 5 * size_of::<u32>() + size_of::<u8>();
/// Memory of a series in a hash table that is half full: hash, position and control byte of two slots.
const TABLE_BYTES: usize = 2 * (2 * size_of::<u32>() + size_of::<u8>());
/// Memory of a series without its key, its tags and its rows.
const SERIES_BYTES: usize = size_of::<MemtableRows>() + LIST_BYTES + TABLE_BYTES;

/// The index of a measurement in memory. Its methods take the list that has its series.
#[derive(Debug)]
pub(crate) struct HotIndex {
    pub(crate) identity: Arc<MeasurementIdentity>,
    hasher: MapHasher,
    /// Positions in the list, by the hash of the series key.
    positions: HashTable<(ShortHash, u32)>,
    pub(crate) postings: Postings,
    /// Memory of the series here and in the list, estimated.
    pub(crate) bytes: u64,
}

impl HotIndex {
    pub(crate) fn new(identity: MeasurementIdentity, hasher: MapHasher) -> Self {
        Self {
            identity: Arc::new(identity),
            hasher,
            positions: HashTable::new(),
            postings: Postings::new(hasher),
            bytes: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.positions.len()
    }

    pub(crate) fn find(&self, key: &SeriesKey, list: &SeriesList) -> Option<SeriesNumber> {
        let hash = ShortHash::of(self.hasher, key);
        let found =
            self.positions.find(hash.whole(), |(of, at)| *of == hash && list.keys.get(*at as usize).has_key(key));
        found.map(|(_, position)| list.keys.get(*position as usize).number)
    }

    /// Adds a series that is not hot yet, and returns its position.
    pub(crate) fn insert(&mut self, number: SeriesNumber, key: &SeriesKey, list: &mut SeriesList) -> usize {
        let (packed_key, bytes) = self.postings.insert((number, key), &self.identity.dictionary, &list.tag_values());
        self.bytes += (SERIES_BYTES + packed_key.len() + bytes) as u64;
        let position = list.push(&self.identity, (number, key), &packed_key);
        let hash = ShortHash::of(self.hasher, key);
        self.positions.insert_unique(hash.whole(), (hash, position as u32), |(of, _)| of.whole());
        position
    }

    /// Removes a hot series, and returns its rows in the memtable. Only an eviction frees the rest of its memory.
    pub(crate) fn remove(&mut self, number: SeriesNumber, key: &SeriesKey, list: &mut SeriesList) -> MemtableRows {
        let position = list.position(number);
        let hash = ShortHash::of(self.hasher, key);
        if let Ok(entry) = self.positions.find_entry(hash.whole(), |(_, at)| *at as usize == position) {
            entry.remove();
        }
        self.postings.remove(number);
        list.remove(number)
    }
}
