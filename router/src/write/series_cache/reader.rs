//! Finds the series of the lines or samples of one body, without a lock.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hashbrown::HashTable;
use meridian_client::Database;
use meridian_dialect::labels::{self, LabelError};
use meridian_dialect::line_protocol::HeadCache;
use meridian_types::{Failure, Reservation, SeriesKey, metrics};

use super::series::SeriesFamily;
use super::{CachedSeries, SeriesCache, SeriesTable};
use crate::write::head::HeadPacker;

/// Wrong guesses of the next series after which the lines of a body count as unordered, and no more guesses are made.
const WRONG_GUESSES_MAX: u32 = 16;
/// Number of series by which prefetching is ahead.
const PREFETCH_SERIES: u32 = 4;
/// Memory that a new series takes in its request beside its entry: in lookup tables, and as a key in its frame.
const REQUEST_BYTES_PER_SERIES: usize = 160;
/// Memory of new series that is reserved at a time.
const RESERVED_STEP_BYTES: usize = 256 << 10;

/// A series, and its position in the table if it is there.
pub(crate) type FoundSeries<'a> = (Cow<'a, CachedSeries>, Option<u32>);

/// Looks series up in the table of their database, and collects those that it lacks.
#[derive(Debug)]
pub(crate) struct CacheReader<'a> {
    cache: &'a SeriesCache,
    database: &'a Database,
    table: &'a SeriesTable,
    /// The last series that was found in the table, as long as the next one is guessed from it.
    last: Option<&'a CachedSeries>,
    wrong_guesses: u32,
    new: Vec<CachedSeries>,
    /// The hash of each new head, and its position in `new`.
    new_positions: HashTable<(u32, usize)>,
    packer: Option<HeadPacker>,
    /// The family of the last new series.
    family: Option<Arc<SeriesFamily>>,
    /// Memory of the new series that is not reserved yet.
    unreserved_bytes: usize,
}

impl SeriesCache {
    /// Returns a reader for the lines of one body.
    pub(crate) fn reader<'a>(&'a self, database: &'a Database, table: &'a SeriesTable) -> CacheReader<'a> {
        CacheReader {
            cache: self,
            database,
            table,
            last: None,
            wrong_guesses: 0,
            new: Vec::new(),
            new_positions: HashTable::new(),
            packer: None,
            family: None,
            unreserved_bytes: 0,
        }
    }
}

impl<'a> CacheReader<'a> {
    /// Counts the new series against the budget, in steps. A short line can name a series that takes far more.
    #[inline]
    pub(crate) fn reserve(&mut self, held: &mut Option<Reservation>) -> Result<(), Failure> {
        if self.unreserved_bytes < RESERVED_STEP_BYTES {
            return Ok(());
        }
        held.get_or_insert_with(|| self.cache.budget.hold()).add(std::mem::take(&mut self.unreserved_bytes))
    }

    /// Adds the new series to the cache.
    pub(crate) fn finish(mut self) {
        if !self.new.is_empty() {
            self.cache.add(self.database, std::mem::take(&mut self.new));
        }
    }

    /// Returns the series of a sample. Parses its labels only if they are new.
    #[inline]
    pub(crate) fn by_labels(&mut self, labels: &[u8]) -> Result<FoundSeries<'a>, LabelError> {
        match self.find(labels) {
            Some(found) => Ok(found),
            None => Ok((self.insert(labels, metrics::MEASUREMENT, &labels::series_key(labels)?), None)),
        }
    }

    #[inline]
    fn find(&mut self, head: &[u8]) -> Option<FoundSeries<'a>> {
        match self.guess(head) {
            Some(found) => Some(self.hit(found)),
            None => self.find_by_hash(head),
        }
    }

    fn find_by_hash(&mut self, head: &[u8]) -> Option<FoundSeries<'a>> {
        let hash = self.hash(head);
        if let Some(found) = self.look_up(head, hash) {
            return Some(self.hit(found));
        }
        let found =
            self.new_positions.find(widened(hash), |(other, at)| *other == hash && self.new[*at].head().is(head));
        found.map(|(_, at)| (Cow::Owned(self.new[*at].clone()), None))
    }

    fn insert(&mut self, head: &[u8], measurement: &str, key: &SeriesKey) -> Cow<'a, CachedSeries> {
        if self.new.is_empty() {
            self.packer = self.cache.take_packer();
        }
        let family = self.family.take().filter(|last| last.measurement == measurement).unwrap_or_else(|| {
            let dictionary = self.packer.as_ref().map(|packer| Arc::clone(&packer.dictionary));
            Arc::new(SeriesFamily::new(measurement, dictionary))
        });
        let family = Arc::clone(self.family.insert(family));
        let (hash, packed) = (self.hash(head), self.packer.as_mut().map(|packer| packer.pack(head)));
        let stored = packed.as_deref().unwrap_or(head);
        let series = CachedSeries::new(self.cache.hasher, self.database, family, key, stored, hash);
        self.new_positions.insert_unique(widened(hash), (hash, self.new.len()), |(hash, _)| widened(*hash));
        self.unreserved_bytes += series.bytes() + head.len() + REQUEST_BYTES_PER_SERIES;
        self.new.push(series.clone());
        Cow::Owned(series)
    }

    /// Returns the series that followed the last one before, if it has this head.
    #[inline]
    fn guess(&self, head: &[u8]) -> Option<(&'a CachedSeries, u32)> {
        let position = self.last?.next.load(Ordering::Relaxed);
        let series = self.table.get(position).filter(|series| series.head().is(head))?;
        if let Some(later) = self.table.get(position + PREFETCH_SERIES) {
            // Neighbours have heads of about the same length.
            later.prefetch(series.head().bytes.len());
        }
        Some((series, position))
    }

    fn look_up(&mut self, head: &[u8], hash: u32) -> Option<(&'a CachedSeries, u32)> {
        let position = self.table.position(hash, |other| other.is(head))?;
        if let Some(last) = self.last {
            last.next.store(position, Ordering::Relaxed);
            self.wrong_guesses += 1;
        }
        Some((self.table.get(position)?, position))
    }

    #[inline]
    fn hit(&mut self, (series, position): (&'a CachedSeries, u32)) -> FoundSeries<'a> {
        series.touch();
        self.last = (self.wrong_guesses < WRONG_GUESSES_MAX).then_some(series);
        (Cow::Borrowed(series), Some(position))
    }

    fn hash(&self, head: &[u8]) -> u32 {
        self.cache.hasher.hash_one(head) as u32 // the lower half
    }
}

impl<'a> HeadCache for CacheReader<'a> {
    /// Series from the cache are borrowed. Threads that clone them would all write to the same reference count, and
    /// wait for each other at every line.
    type Series = Cow<'a, CachedSeries>;

    fn known(&mut self, head: &str) -> Option<Self::Series> {
        self.find(head.as_bytes()).map(|(series, _)| series)
    }

    fn learn(&mut self, head: &str, measurement: &str, key: SeriesKey) -> Self::Series {
        self.insert(head.as_bytes(), measurement, &key)
    }
}

impl Drop for CacheReader<'_> {
    fn drop(&mut self) {
        // A panic may have left the packer in the middle of a change.
        if let Some(packer) = self.packer.take().filter(|_| !std::thread::panicking()) {
            self.cache.packers.lock().push(packer);
        }
    }
}

/// Returns a hash in both halves of 64 bits, because tables look at both ends.
fn widened(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
