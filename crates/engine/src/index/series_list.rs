//! All series of an engine by number: their keys, the properties that frames are checked against, and their rows in
//! the memtable.
//!
//! Numbers are never reused, so a series of a dropped database keeps its place.

use std::sync::Arc;

use meridian_types::{SeriesKey, SeriesNumber};

use crate::identity::{MeasurementIdentity, SeriesIdentity};
use crate::index::key_pages::{KeyPage, KeyPages};
use crate::memtable::MemtableRows;

/// Stands for the measurement of a series that is gone. No measurement has this number, because all series numbers are
/// below it.
const GONE: SeriesNumber = SeriesNumber(u32::MAX);

/// One array for each property, because frames and flushes need one of them for many series at a time.
#[derive(Debug, Default)]
pub(crate) struct SeriesList {
    pub(crate) keys: KeyPages,
    /// The number of the measurement.
    pub(crate) measurements: Vec<SeriesNumber>,
    /// The check value that a frame must carry when it names the series by number.
    pub(crate) checks: Vec<u32>,
    pub(crate) rows: Vec<MemtableRows>,
}

impl SeriesList {
    /// Returns the number that the next series gets.
    pub(crate) fn next_number(&self) -> SeriesNumber {
        SeriesNumber(self.rows.len() as u32) // a write checks that there is room
    }

    /// Adds the next series.
    pub(crate) fn push(&mut self, measurement: &Arc<MeasurementIdentity>, key: &SeriesKey, packed_key: &[u8]) {
        self.keys.push(Some((measurement, packed_key)));
        self.measurements.push(measurement.number);
        self.checks.push(meridian_frame::series_check(key));
        self.rows.push(MemtableRows::NONE);
    }

    /// Marks all series from the next one to `number`, exclusive, as gone.
    pub(crate) fn skip_to(&mut self, number: u32) {
        for _ in self.next_number().0..number {
            self.keys.push(None);
            self.measurements.push(GONE);
            self.checks.push(0);
            self.rows.push(MemtableRows::NONE);
        }
    }

    /// Marks a series as gone, and returns its rows in the memtable. The caller removes its key.
    pub(crate) fn forget(&mut self, number: SeriesNumber) -> MemtableRows {
        self.measurements[number.0 as usize] = GONE;
        self.rows[number.0 as usize].take()
    }

    /// Returns the identity of a series, which must exist.
    pub(crate) fn identity(&self, number: SeriesNumber) -> SeriesIdentity<'_> {
        self.keys.get(number).expect("a measurement goes with its series")
    }

    /// Returns a function that gives the value of a tag of a series, which must exist.
    pub(crate) fn tag_values<'s>(&'s self) -> impl Fn(SeriesNumber, &str) -> &'s str + Copy {
        |number, tag| self.identity(number).tag(tag)
    }

    /// Returns a series, which must exist, as it is at this moment.
    pub(crate) fn view(&self, number: SeriesNumber) -> ViewedSeries {
        ViewedSeries { number, keys: Arc::clone(self.keys.page(number)), rows: self.rows[number.0 as usize].clone() }
    }
}

/// One series as it was at some moment. While this lives, a write to the series first copies its tail.
#[derive(Clone, Debug)]
pub(crate) struct ViewedSeries {
    pub(crate) number: SeriesNumber,
    keys: Arc<KeyPage>,
    pub(crate) rows: MemtableRows,
}

impl ViewedSeries {
    pub(crate) fn identity(&self) -> SeriesIdentity<'_> {
        self.keys.get(self.number).expect("it existed when it was viewed")
    }
}
