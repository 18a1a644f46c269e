//! Decoded frames: tables of runs, times and fields. Reading them cannot fail.
//!
//! Only `check` makes a [`Frame`], so every frame has been verified.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use meridian_types::{FieldType, SeriesKey, SeriesNumber, Timestamp, ValueRef};
use smallvec::SmallVec;
use smol_str::SmolStr;

use crate::column::{Column, List};

/// A checked frame. Every length, name, key, type, time and encoding and the checksum have been verified, so that
/// reading it cannot fail. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Frame {
    pub(crate) bytes: Bytes,
    pub(crate) tables: Arc<[Table]>,
    pub(crate) rows: usize,
    pub(crate) points: usize,
}

impl Frame {
    /// The encoded frame, as it was checked.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Rows of all tables, at least one.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Field values of all tables, at least one a row, at most [`meridian_types::limits::REQUEST_POINTS_MAX`].
    pub fn points(&self) -> usize {
        self.points
    }

    /// The tables, at least one. Shared ones come first, and the others are sorted by measurement, each of which comes
    /// once.
    pub fn tables(&self) -> &[Table] {
        &self.tables
    }

    /// Returns the time of the oldest row.
    pub fn oldest_time(&self) -> Timestamp {
        Timestamp::new(self.times().fold(i64::MAX, i64::min)).expect("a checked frame has a row, and valid times")
    }

    /// Returns the time of the newest row.
    pub fn newest_time(&self) -> Timestamp {
        Timestamp::new(self.times().fold(i64::MIN, i64::max)).expect("a checked frame has a row, and valid times")
    }

    fn times(&self) -> impl Iterator<Item = i64> {
        self.tables.iter().flat_map(Table::times).copied()
    }

    /// Returns measurement and key of each series that the frame names by key, in its order.
    pub fn keyed_series(&self) -> impl Iterator<Item = (&str, &SeriesKey)> {
        self.tables.iter().flat_map(|table| {
            table.runs().iter().filter_map(|run| match &run.series {
                SeriesRef::Key(key) => Some((table.measurement(), key)),
                SeriesRef::Number(_) => None,
            })
        })
    }
}

/// The rows of one measurement, or of several that have the same fields: runs of series over common columns.
#[derive(Clone, Debug)]
pub struct Table {
    pub(crate) measurement: SmolStr,
    pub(crate) runs: List<Run>,
    pub(crate) check: u32,
    pub(crate) times: List<i64>,
    pub(crate) fields: Vec<Field>,
}

impl Table {
    /// The measurement's name. Empty if the table is shared.
    pub fn measurement(&self) -> &str {
        &self.measurement
    }

    /// True if the series may be of several measurements, each of which has all fields of the table. They are all given
    /// by number, from which their shard knows the measurement. Only [`Frame::check_shared`] accepts such a table.
    pub fn is_shared(&self) -> bool {
        self.measurement.is_empty()
    }

    /// Returns the runs in order. Their rows follow each other and make up all rows of the table. Those of series by
    /// key come first.
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Returns the check of the series that are given by number, as the sender computed it: [`series_check_after`] over
    /// the [`series_check`] of each, or in a shared table its [`shared_series_check`]. 0 if there are none.
    pub fn numbers_check(&self) -> u32 {
        self.check
    }

    /// Returns the time of each row in nanoseconds since 1970-01-01 UTC, in no order. All of them can be stored.
    pub fn times(&self) -> &[i64] {
        &self.times
    }

    /// The fields, at least one, sorted by name; no name comes twice.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// Returns the number of rows, at least one. Each has a value in at least one field.
    pub fn rows(&self) -> usize {
        self.times.len()
    }
}

/// Consecutive rows of one series.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Run {
    /// Series of the rows.
    pub series: SeriesRef,
    /// Range of rows in the table, never empty.
    pub rows: Range<usize>,
}

/// A series, given by its key or by the number that its shard assigned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SeriesRef {
    /// By its tags: valid in every shard.
    Key(SeriesKey),
    /// By number, learnt from an earlier reply: valid in one incarnation of one shard only.
    Number(SeriesNumber),
}

impl SeriesRef {
    /// Returns the number, if the series is given by number.
    #[inline]
    pub fn number(&self) -> Option<SeriesNumber> {
        match self {
            Self::Key(_) => None,
            Self::Number(number) => Some(*number),
        }
    }
}

/// Returns the CRC-32C of a key's canonical bytes. The check of a table's numbered series is computed from these.
pub fn series_check(key: &SeriesKey) -> u32 {
    crc32c::crc32c(key.as_bytes())
}

/// Returns the CRC-32C of a measurement's name.
pub fn measurement_check(name: &str) -> u32 {
    crc32c::crc32c(name.as_bytes())
}

/// Returns the check of a series in a shared table, from its [`measurement_check`] and its [`series_check`]. Series of
/// different measurements often have the same key.
pub fn shared_series_check(measurement: u32, series: u32) -> u32 {
    crc32c::crc32c(&(u64::from(measurement) | u64::from(series) << 32).to_le_bytes())
}

/// Extends the check of a table's numbered series by one series. `before` is the check of the series before it, 0 at
/// first, and `check` is its own [`series_check`]. The result reveals a number that means another series than its
/// sender believes.
pub fn series_check_after(before: u32, check: u32) -> u32 {
    crc32c::crc32c_append(before, &check.to_le_bytes())
}

/// Returns what [`series_check_after`] gives for one series after the other. For many series this is faster.
pub fn series_check_of_all(checks: impl Iterator<Item = u32>) -> u32 {
    crc32c::crc32c(checks.map(u32::to_le_bytes).collect::<SmallVec<_, 32>>().as_flattened())
}

/// One field of a table: its name, and a value for some of the table's rows.
#[derive(Clone, Debug)]
pub struct Field {
    /// The field's name.
    pub name: SmolStr,
    /// Values of the field, at least one.
    pub values: Column,
}

impl Field {
    /// Returns the type of the values.
    pub fn field_type(&self) -> FieldType {
        self.values.field_type()
    }

    /// Returns the value of a row of the table, or `None` if the row has none.
    pub fn get(&self, row: usize) -> Option<ValueRef<'_>> {
        self.values.get(row)
    }
}
