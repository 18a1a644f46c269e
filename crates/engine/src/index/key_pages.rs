//! The keys of all series by number, back to back in pages. A series has no allocation of its own here.
//!
//! Views and background jobs share the pages. A page that one of them holds is copied before it changes.

use std::ops::Range;
use std::sync::Arc;

use meridian_types::SeriesNumber;

use crate::identity::{MeasurementIdentity, SeriesIdentity};

/// Series of one page.
const PAGE_SERIES: usize = if cfg!(test) { 4 } else { 256 };

const _: () = assert!(PAGE_SERIES - 1 <= u8::MAX as usize, "each series of a page may have another measurement");

/// The keys of series with neighbouring numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyPage {
    /// Packed keys.
    bytes: Vec<u8>,
    /// End of each key in `bytes`.
    ends: Vec<u32>,
    /// One for each run of series of the same measurement. `None` for series that are gone.
    measurements: Vec<Option<Arc<MeasurementIdentity>>>,
    /// Index in `measurements` of each series.
    runs: Vec<u8>,
}

impl KeyPage {
    /// Returns the identity of a series of this page, unless it is gone.
    pub(crate) fn get(&self, number: SeriesNumber) -> Option<SeriesIdentity<'_>> {
        let (measurement, packed_key) = self.at(number.0 as usize % PAGE_SERIES)?;
        Some(SeriesIdentity { number, measurement, packed_key })
    }

    fn at(&self, index: usize) -> Option<(&Arc<MeasurementIdentity>, &[u8])> {
        let measurement = self.measurements[usize::from(*self.runs.get(index)?)].as_ref()?;
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        Some((measurement, &self.bytes[start as usize..self.ends[index] as usize]))
    }

    fn push(&mut self, series: Option<(&Arc<MeasurementIdentity>, &[u8])>) {
        let (measurement, packed_key) = series.unzip();
        let last = self.measurements.last().map(|last| last.as_ref().map(Arc::as_ptr));
        if last != Some(measurement.map(Arc::as_ptr)) {
            self.measurements.push(measurement.cloned());
        }
        self.runs.push((self.measurements.len() - 1) as u8); // no more than series
        self.bytes.extend_from_slice(packed_key.unwrap_or_default());
        self.ends.push(self.bytes.len() as u32); // a key has about SERIES_KEY_BYTES_MAX at most
        if self.ends.len() == PAGE_SERIES {
            // Not `shrink_to_fit`: the allocator leaves a block as it is if more than half of it is used.
            self.bytes = self.bytes.clone();
        }
    }
}

/// The keys of all series. A clone shares the pages, and does not see later changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyPages(Vec<Arc<KeyPage>>);

impl KeyPages {
    /// Adds the next series with its packed key, or with `None` one that is gone.
    pub(crate) fn push(&mut self, series: Option<(&Arc<MeasurementIdentity>, &[u8])>) {
        if self.0.last().is_none_or(|page| page.ends.len() == PAGE_SERIES) {
            self.0.push(Arc::default());
        }
        let last = self.0.len() - 1;
        Arc::make_mut(&mut self.0[last]).push(series);
    }

    /// Returns the page of a series, which must have its number.
    pub(crate) fn page(&self, number: SeriesNumber) -> &Arc<KeyPage> {
        &self.0[number.0 as usize / PAGE_SERIES]
    }

    /// Returns the identity of a series, if there is one of this number.
    pub(crate) fn get(&self, number: SeriesNumber) -> Option<SeriesIdentity<'_>> {
        self.0.get(number.0 as usize / PAGE_SERIES)?.get(number)
    }

    /// Returns the series with these numbers, without those that are gone.
    pub(crate) fn range(&self, numbers: Range<u32>) -> impl Iterator<Item = SeriesIdentity<'_>> {
        numbers.filter_map(|number| self.get(SeriesNumber(number)))
    }

    /// Frees the keys of some measurements. Their series keep their numbers, and are gone.
    pub(crate) fn remove(&mut self, is_gone: impl Fn(&MeasurementIdentity) -> bool) {
        for page in &mut self.0 {
            if page.measurements.iter().flatten().any(|measurement| is_gone(measurement)) {
                let mut rest = KeyPage::default();
                for index in 0..page.ends.len() {
                    rest.push(page.at(index).filter(|(measurement, _)| !is_gone(measurement)));
                }
                *page = Arc::new(rest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::DatabaseId;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn all(pages: &KeyPages) -> Vec<(u32, u32, Vec<u8>)> {
        let series = pages.range(0..1_000);
        series.map(|series| (series.number.0, series.measurement.database.0, series.packed_key.to_vec())).collect()
    }

    proptest! {
        #[test]
        fn keys_come_back_until_their_database_is_removed(
            series in vec(prop::option::of((0..3_u32, vec(any::<u8>(), 0..5))), 0..30),
        ) {
            let measurements = [0, 1, 2].map(|id| {
                let (database, number) = (DatabaseId(id), SeriesNumber(id));
                Arc::new(MeasurementIdentity { database, name: "m".into(), number, dictionary: Default::default() })
            });
            let (mut pages, mut model, mut seen) = (KeyPages::default(), Vec::new(), Vec::new());
            for (one, number) in series.into_iter().zip(0..) {
                pages.push(one.as_ref().map(|(database, key)| (&measurements[*database as usize], &key[..])));
                model.extend(one.map(|(database, key)| (number, database, key)));
                seen.push((pages.clone(), model.clone()));
                if number % 11 == 10 {
                    pages.remove(|measurement| measurement.database == DatabaseId(1));
                    model.retain(|(_, database, _)| *database != 1);
                }
            }
            for (pages, model) in seen.into_iter().chain([(pages, model)]) {
                prop_assert_eq!(all(&pages), model);
            }
        }
    }
}
