//! The hot series of an engine: their keys, the properties that frames are checked against, and their rows in the
//! memtable.
//!
//! Each has a *position* in dense arrays, however far apart the numbers are. A series that is gone keeps its position
//! and its key until an eviction makes a new list.

use std::sync::Arc;

use meridian_types::{Map, SeriesKey, SeriesNumber, metrics};

use crate::identity::{MeasurementIdentity, SeriesIdentity};
use crate::index::key_pages::{KeyPage, KeyPages};
use crate::memtable::MemtableRows;

/// Stands for the measurement of a series that is gone. No measurement has this number, because all series numbers are
/// below it.
const GONE: SeriesNumber = SeriesNumber(u32::MAX);
/// Neighbouring numbers that share an entry of the map of positions. Frames mostly name series in order.
const GROUP_SERIES: u32 = 32;

/// Finds the position and the measurement of a series number.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeriesPositions {
    /// Each position plus one, or 0.
    groups: Map<u32, [u32; GROUP_SERIES as usize]>,
    /// The number of the measurement, by position.
    measurements: Vec<SeriesNumber>,
}

impl SeriesPositions {
    /// Returns the position of a series and the number of its measurement, unless it is cold or gone.
    #[inline]
    pub(crate) fn find(&self, number: SeriesNumber) -> Option<(usize, SeriesNumber)> {
        self.cursor().find(number)
    }

    /// Returns the number of the measurement at a position, unless the series is gone.
    #[inline]
    pub(crate) fn measurement(&self, position: usize) -> Option<SeriesNumber> {
        Some(self.measurements[position]).filter(|measurement| *measurement != GONE)
    }

    /// Returns a cursor for series that mostly come in order.
    pub(crate) fn cursor(&self) -> PositionCursor<'_> {
        PositionCursor { positions: self, group: u32::MAX, of_group: None }
    }
}

/// Finds the positions of series. Neighbours share one look-up.
pub(crate) struct PositionCursor<'p> {
    positions: &'p SeriesPositions,
    group: u32,
    of_group: Option<&'p [u32; GROUP_SERIES as usize]>,
}

impl PositionCursor<'_> {
    /// Like [`SeriesPositions::find`].
    #[inline]
    pub(crate) fn find(&mut self, number: SeriesNumber) -> Option<(usize, SeriesNumber)> {
        let position = self.get(number)?;
        Some((position, self.positions.measurement(position)?))
    }

    /// Returns the position of a series, also of one that is gone.
    #[inline]
    pub(crate) fn get(&mut self, SeriesNumber(number): SeriesNumber) -> Option<usize> {
        if self.group != number / GROUP_SERIES {
            self.enter(number / GROUP_SERIES);
        }
        (self.of_group?[(number % GROUP_SERIES) as usize] as usize).checked_sub(1)
    }

    #[inline(never)] // so that the rest of a look-up is inlined
    fn enter(&mut self, group: u32) {
        (self.group, self.of_group) = (group, self.positions.groups.get(&group));
    }
}

/// One array for each property, because frames and flushes need one of them for many series at a time.
#[derive(Debug, Default)]
pub(crate) struct SeriesList {
    pub(crate) positions: SeriesPositions,
    pub(crate) keys: KeyPages,
    /// The check value that a frame must carry when it names the series by number.
    pub(crate) checks: Vec<u32>,
    pub(crate) rows: Vec<MemtableRows>,
    /// Number of series that are gone, or were idle at the last count.
    pub(crate) unused: usize,
}

impl SeriesList {
    /// Adds a series, and returns its position.
    pub(crate) fn push(
        &mut self,
        measurement: &Arc<MeasurementIdentity>,
        (number, key): (SeriesNumber, &SeriesKey),
        packed_key: &[u8],
    ) -> usize {
        self.keys.push(measurement, number, packed_key);
        self.checks.push(meridian_frame::series_check(key));
        let is_scraped = &*measurement.name == metrics::MEASUREMENT;
        self.rows.push(if is_scraped { MemtableRows::NONE_YET } else { MemtableRows::NONE });
        self.positions.measurements.push(measurement.number);
        let group = self.positions.groups.entry(number.0 / GROUP_SERIES).or_default();
        group[(number.0 % GROUP_SERIES) as usize] = self.rows.len() as u32; // no more than series numbers
        self.rows.len() - 1
    }

    /// Marks a series as gone, and returns its rows in the memtable.
    pub(crate) fn remove(&mut self, number: SeriesNumber) -> MemtableRows {
        let position = self.position(number);
        self.positions.measurements[position] = GONE;
        self.unused += 1;
        self.rows[position].take()
    }

    /// Returns the position of a series, which must be in the list.
    #[inline]
    pub(crate) fn position(&self, number: SeriesNumber) -> usize {
        self.positions.cursor().get(number).expect("the index has only series of the list")
    }

    /// Returns a function that gives the value of a tag of a series, which must be in the list.
    pub(crate) fn tag_values<'s>(&'s self) -> impl Fn(SeriesNumber, &str) -> &'s str + Copy {
        |number, tag| self.keys.get(self.position(number)).tag(tag)
    }

    /// Returns a series, which must be in the list, as it is at this moment.
    pub(crate) fn view(&self, number: SeriesNumber) -> ViewedSeries {
        let position = self.position(number);
        ViewedSeries::new(number, (&self.keys, position), self.rows[position].clone())
    }
}

/// One series as it was at some moment. While this lives, a write to the series first copies its tail.
#[derive(Clone, Debug)]
pub(crate) struct ViewedSeries {
    pub(crate) number: SeriesNumber,
    position: u32,
    keys: Arc<KeyPage>,
    pub(crate) rows: MemtableRows,
}

impl ViewedSeries {
    pub(crate) fn new(number: SeriesNumber, (keys, position): (&KeyPages, usize), rows: MemtableRows) -> Self {
        Self { number, position: position as u32, keys: Arc::clone(keys.page(position)), rows }
    }

    pub(crate) fn identity(&self) -> SeriesIdentity<'_> {
        self.keys.get(self.position as usize)
    }
}
