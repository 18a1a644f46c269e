//! Finds out which series have a row in a range of time. The index mostly tells. Never decodes a value.

use std::sync::Arc;

use meridian_types::{SeriesNumber, TimeRange};
use roaring::RoaringBitmap;

use super::layout::IndexEntry;
use super::read_buffer::ReadBuffer;
use super::{Block, BlockError, Projection};
use crate::chunk::contains;
use crate::memtable::tail::overlaps;

const TIMES_ONLY: Projection<'static> = Projection::Only(&[]);

/// The care with which series are tested for rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Precision {
    /// A series may count although it has no row. Enough for a query, which reads the rows next.
    Superset,
    Exact,
}

/// The times at which a row of a series counts.
pub(crate) struct VisibleTimes {
    pub(crate) range: TimeRange,
    pub(crate) hidden: Arc<[TimeRange]>,
}

impl VisibleTimes {
    pub(crate) fn has_any(&self, times: &[i64]) -> bool {
        times.iter().any(|time| contains(self.range, *time) && !self.hidden.iter().any(|one| contains(*one, *time)))
    }

    /// Tells whether some row counts, if the times of the first and the last row are enough for that.
    pub(crate) fn decide(&self, (first, last): (i64, i64)) -> Option<bool> {
        let is_deleted = self.hidden.iter().any(|one| contains(*one, first) && contains(*one, last));
        if is_deleted || !overlaps(first, last, self.range) {
            return Some(false);
        }
        self.has_any(&[first, last]).then_some(true)
    }
}

impl Block {
    /// Returns those of the `candidates` that have a row inside `range` which is not `hidden`. Reads only index pages
    /// that can have a candidate.
    pub(crate) fn series_with_rows(
        &self,
        candidates: &RoaringBitmap,
        range: TimeRange,
        precision: Precision,
        hidden: impl Fn(SeriesNumber) -> Arc<[TimeRange]>,
    ) -> Result<RoaringBitmap, BlockError> {
        let mut found = Vec::new();
        let mut buffer = ReadBuffer::new(0);
        let mut from = self.page_start(0);
        while let Some(page) = from.and_then(|from| self.page_of(SeriesNumber(candidates.range(from.0..).next()?))) {
            for entry in self.page(page)?.iter().filter(|entry| overlaps(entry.time_min, entry.time_max, range)) {
                if !entry.is_shared() {
                    let has_row = candidates.contains(entry.number.0)
                        && (precision == Precision::Superset
                            || self.has_row(
                                entry,
                                &VisibleTimes { range, hidden: hidden(entry.number) },
                                &mut buffer,
                            )?);
                    found.extend(has_row.then_some(entry.number.0));
                } else if candidates.range(entry.number.0..=entry.last.0).next().is_some() {
                    let shared = self.shared(entry, &mut buffer, TIMES_ONLY)?;
                    let with_rows = shared.times_by_series().filter(|(number, times)| {
                        candidates.contains(number.0) && VisibleTimes { range, hidden: hidden(*number) }.has_any(times)
                    });
                    found.extend(with_rows.map(|(number, _)| number.0));
                }
            }
            from = self.page_start(page + 1);
        }
        Ok(found.into_iter().collect())
    }

    fn has_row(&self, entry: &IndexEntry, visible: &VisibleTimes, buffer: &mut ReadBuffer) -> Result<bool, BlockError> {
        if let Some(has_row) = visible.decide((entry.time_min, entry.time_max)) {
            return Ok(has_row);
        }
        for location in self.locations(entry, visible.range, buffer)? {
            let has_row = match visible.decide(location.span()) {
                Some(has_row) => has_row,
                None => visible
                    .has_any(self.open_chunk(&location, buffer, TIMES_ONLY, |one| one.decode(TIMES_ONLY))?.times()),
            };
            if has_row {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
