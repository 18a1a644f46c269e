//! The keys of series, back to back in pages. A series has no allocation of its own here.
//!
//! Views and background jobs share the pages. A page that one of them holds is copied before it changes.

use std::sync::Arc;

use meridian_types::SeriesNumber;

use crate::identity::{MeasurementIdentity, SeriesIdentity};

/// Series of one page.
const PAGE_SERIES: usize = if cfg!(test) { 4 } else { 256 };
const _: () = assert!(PAGE_SERIES - 1 <= u8::MAX as usize, "each series of a page may have another measurement");

/// The keys of some series.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyPage {
    /// Packed keys.
    bytes: Vec<u8>,
    /// Number of each series, and the end of its key in `bytes`.
    series: Vec<(SeriesNumber, u32)>,
    /// One for each run of series of the same measurement.
    measurements: Vec<Arc<MeasurementIdentity>>,
    /// Index in `measurements` of each series.
    runs: Vec<u8>,
}

impl KeyPage {
    /// Returns a series of this page by its position among all pages.
    pub(crate) fn get(&self, position: usize) -> SeriesIdentity<'_> {
        let index = position % PAGE_SERIES;
        let start = index.checked_sub(1).map_or(0, |before| self.series[before].1);
        let (number, end) = self.series[index];
        let measurement = &self.measurements[usize::from(self.runs[index])];
        SeriesIdentity { number, measurement, packed_key: &self.bytes[start as usize..end as usize] }
    }

    fn push(&mut self, measurement: &Arc<MeasurementIdentity>, number: SeriesNumber, packed_key: &[u8]) {
        if self.measurements.last().is_none_or(|last| !Arc::ptr_eq(last, measurement)) {
            self.measurements.push(Arc::clone(measurement));
        }
        self.runs.push((self.measurements.len() - 1) as u8); // no more than series
        self.bytes.extend_from_slice(packed_key);
        self.series.push((number, self.bytes.len() as u32)); // a key has about SERIES_KEY_BYTES_MAX at most
        if self.series.len() == PAGE_SERIES {
            // Not `shrink_to_fit`: the allocator leaves a block as it is if more than half of it is used.
            self.bytes = self.bytes.clone();
        }
    }
}

/// Keys in the order in which they were added. A clone shares the pages, and does not see later changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyPages(Vec<Arc<KeyPage>>);

impl KeyPages {
    pub(crate) fn push(&mut self, measurement: &Arc<MeasurementIdentity>, number: SeriesNumber, packed_key: &[u8]) {
        if self.0.last().is_none_or(|page| page.series.len() == PAGE_SERIES) {
            self.0.push(Arc::default());
        }
        let last = self.0.len() - 1;
        Arc::make_mut(&mut self.0[last]).push(measurement, number, packed_key);
    }

    pub(crate) fn len(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * PAGE_SERIES + last.series.len())
    }

    pub(crate) fn page(&self, position: usize) -> &Arc<KeyPage> {
        &self.0[position / PAGE_SERIES]
    }

    pub(crate) fn get(&self, position: usize) -> SeriesIdentity<'_> {
        self.page(position).get(position)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = SeriesIdentity<'_>> {
        (0..self.len()).map(|position| self.get(position))
    }
}
