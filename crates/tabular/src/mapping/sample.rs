//! The first cells of a column, and what they show about its content.

use std::sync::Arc;

use crate::time::parts::{first_month_of, without_midnight};
use crate::time::zone::names_zone;
use crate::time::{compact_date, fits_format, has_clock_mark, looks_like_time, resembles_clock};
use crate::value::is_missing;

/// Rows at the start of a table by which its time is found.
pub(crate) const SAMPLE_ROWS: usize = 200;
/// Most characters of a cell that are kept. No time has more.
const CELL_CHARS_MAX: usize = 80;

/// The cells of one column in the first rows. A missing one is empty.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ColumnSample(Arc<[String]>);

/// The kind of most cells of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CellContent {
    /// Dates, of which some have a time of day.
    Timestamps,
    Dates,
    /// Times of day.
    Clocks,
    /// Whole numbers: the least and the greatest.
    Whole(i64, i64),
    Numbers,
    Text,
}

impl<'a> FromIterator<&'a str> for ColumnSample {
    fn from_iter<I: IntoIterator<Item = &'a str>>(cells: I) -> Self {
        let kept =
            cells.into_iter().take(SAMPLE_ROWS).map(|cell| if is_missing(cell.trim()) { "" } else { cell.trim() });
        Self(kept.map(|cell| cell.chars().take(CELL_CHARS_MAX).collect()).collect())
    }
}

impl ColumnSample {
    pub(crate) fn rows(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn cell(&self, row: usize) -> &str {
        self.0.get(row).map_or("", String::as_str)
    }

    /// Returns the cells that are not missing.
    pub(super) fn values(&self) -> impl Iterator<Item = &str> + Clone {
        self.0.iter().map(String::as_str).filter(|cell| !cell.is_empty())
    }

    /// True if at least half of the values are like this. A row of units may stand among them.
    pub(super) fn mostly(&self, is_like: impl Fn(&str) -> bool) -> bool {
        let like = self.values().filter(|cell| is_like(cell)).count();
        like > 0 && 2 * like >= self.values().count()
    }

    pub(super) fn content(&self) -> CellContent {
        if self.mostly(|cell| cell.replace(',', ".").parse::<f64>().is_ok()) {
            let range = self.whole_numbers().min().zip(self.whole_numbers().max());
            let has_fraction = |cell: &str| whole(cell).is_none() && cell.replace(',', ".").parse::<f64>().is_ok();
            let range = range.filter(|_| !self.values().any(has_fraction));
            range.map_or(CellContent::Numbers, |(least, greatest)| CellContent::Whole(least, greatest))
        } else if self.mostly(looks_like_time) {
            let has_clock = |cell: &str| looks_like_time(cell) && has_clock_mark(without_midnight(cell));
            if self.values().any(has_clock) { CellContent::Timestamps } else { CellContent::Dates }
        } else if self.mostly(resembles_clock) {
            CellContent::Clocks
        } else {
            CellContent::Text
        }
    }

    pub(super) fn whole_numbers(&self) -> impl Iterator<Item = i64> + Clone {
        self.values().filter_map(whole)
    }

    /// True if the values are not all the same.
    pub(super) fn varies(&self) -> bool {
        self.values().any(|cell| Some(cell) != self.values().last())
    }

    /// True for whole numbers that only rise or only fall.
    pub(super) fn is_sorted(&self) -> bool {
        self.whole_numbers().is_sorted() || self.whole_numbers().is_sorted_by(|a, b| a >= b)
    }

    /// True for numbers such as `20260304` or `2026030410`.
    pub(crate) fn has_compact_dates(&self) -> bool {
        self.mostly(|cell| compact_date(cell).is_some())
            && self.values().all(|cell| whole(cell).is_none() || compact_date(cell).is_some())
    }

    /// True for months or quarters with their years. A plain number such as `202603` counts only with `takes_numbers`.
    pub(super) fn has_periods(&self, takes_numbers: bool) -> bool {
        let is_period = |cell: &str| match cell.parse::<f64>() {
            Ok(_) => takes_numbers && cell.len() >= 6 && first_month_of(cell).is_some(),
            Err(_) => first_month_of(cell).is_some(),
        };
        // `190105` is more likely a day of 2019 than a month of 1901.
        self.mostly(is_period) && !self.values().all(|cell| cell.len() == 6 && fits_format(cell, "%y%m%d"))
    }

    /// True for intervals such as `10:00-10:15`. An offset looks the same, but does not change from row to row.
    pub(super) fn has_clock_ranges(&self) -> bool {
        let ends = self.values().filter_map(|cell| cell.split_once(['-', '–'])).map(|(_, end)| end);
        let distinct = std::collections::BTreeSet::from_iter(ends.clone()).len();
        distinct > 2 || distinct > 1 && distinct == ends.count() || self.mostly(|cell| cell.contains(" - "))
    }

    /// True for dates with intervals of one length, such as `2026-03-04 10:00-10:15`. Their ends read as offsets too.
    pub(super) fn has_dated_ranges(&self) -> bool {
        let minutes = |clock: &str| {
            let mut numbers = clock.split(':').map(str::parse::<u16>);
            Some(60 * i32::from(numbers.next()?.ok()?) + i32::from(numbers.next()?.ok()?))
        };
        let ranges = Vec::from_iter(self.values().filter_map(|cell| {
            let (start, end) = cell.rsplit([' ', 'T']).next()?.split_once(['-', '–'])?;
            Some((minutes(end)?, (minutes(end)? - minutes(start)?).rem_euclid(24 * 60)))
        }));
        let Some((first_end, length)) = ranges.first() else { return false };
        // No zone is a quarter of an hour behind UTC. A change of the clocks may stretch a few intervals.
        let is_no_offset = ranges.iter().any(|(end, _)| end != first_end || end % 30 != 0 || !(60..=720).contains(end));
        is_no_offset && *length > 0 && 10 * ranges.iter().filter(|range| range.1 == *length).count() >= 9 * ranges.len()
    }

    pub(super) fn has_zones(&self) -> bool {
        self.mostly(names_zone)
    }
}

fn whole(cell: &str) -> Option<i64> {
    cell.strip_suffix(".0").unwrap_or(cell).parse().ok()
}
