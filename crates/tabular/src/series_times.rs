//! Proves in one pass that no two rows have the same series and time, as long as each row extends the range of times of
//! its series. That holds for files that are sorted by time in either direction. Memory grows with the series alone.

use std::hash::{BuildHasher as _, Hasher as _};

use meridian_types::{Map, MapHasher};

/// Most series that are followed. With more, there is no proof.
const SERIES_MAX: usize = 200_000;

/// The range of times of each series so far.
#[derive(Default, Debug)]
pub struct SeriesTimes {
    /// By the hash of the series. Two series that share a hash can only spoil the proof.
    ranges: Map<u64, (i64, i64)>,
    is_spoiled: bool,
}

impl SeriesTimes {
    /// Adds a row. Any number serves as its time that equal times share. `None` stands for one that is not known.
    pub fn observe(&mut self, series: u64, time: Option<i64>) {
        let Some(time) = time.filter(|_| !self.is_spoiled && self.ranges.len() <= SERIES_MAX) else {
            return self.spoil();
        };
        match self.ranges.get_mut(&series) {
            Some((_, last)) if time > *last => *last = time,
            Some((first, _)) if time < *first => *first = time,
            Some(_) => self.spoil(),
            None => drop(self.ranges.insert(series, (time, time))),
        }
    }

    /// True if no two rows so far can have the same series and time.
    pub fn are_distinct(&self) -> bool {
        !self.is_spoiled
    }

    fn spoil(&mut self) {
        *self = Self { ranges: Map::default(), is_spoiled: true };
    }
}

/// Hashes the cells that name a series.
pub(crate) fn hash_cells<'a>(cells: impl IntoIterator<Item = &'a str>) -> u64 {
    let mut hasher = MapHasher::default().build_hasher();
    cells.into_iter().for_each(|cell| hasher.write(cell.as_bytes()));
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn are_distinct(rows: &[(u64, i64)]) -> bool {
        let mut times = SeriesTimes::default();
        rows.iter().for_each(|(series, time)| times.observe(*series, Some(*time)));
        times.are_distinct()
    }

    proptest! {
        #[test]
        fn a_proof_is_never_wrong_and_sorted_rows_have_one(rows in prop::collection::vec((0..3_u64, 0..9_i64), 0..9)) {
            let sorted = Vec::from_iter(std::collections::BTreeSet::from_iter(rows.clone()));
            prop_assert!(!are_distinct(&rows) || sorted.len() == rows.len());
            prop_assert!(are_distinct(&sorted) && are_distinct(&Vec::from_iter(sorted.into_iter().rev())));
        }
    }
}
