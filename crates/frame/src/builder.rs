//! Builds frames from rows in any order. Equal rows in equal order give equal bytes, in every process.
//!
//! Series, names and measurements are looked up in ordered maps, not in hash maps: clients choose them, and no random
//! seed reaches this code. A caller that looks series up itself asks for the place of each series once. The builder
//! never cuts: when a frame is full it returns an error, and the caller starts the next frame.

use std::collections::BTreeMap;

use bytes::Bytes;
use meridian_types::{Code, FieldType, SeriesKey, SeriesNumber, TimeError, Timestamp, ValueRef, limits, name_is_valid};
use smol_str::SmolStr;

use crate::size::{HEADER_BYTES, value_bytes};
use crate::table_builder::TableBuilder;
use crate::{SeriesRef, measurement_check, shared_series_check, write};

/// Reason why a row cannot be added to a frame.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PushError {
    /// An invalid name of a measurement or a field.
    #[error("invalid {what} name of {bytes} bytes: use 1 to {max} bytes without NUL", max = limits::NAME_BYTES_MAX)]
    Name {
        /// `measurement` or `field`.
        what: &'static str,
        /// Size of the name.
        bytes: usize,
    },
    /// A row without a value.
    #[error("the row has no field: give it at least one")]
    NoField,
    /// Two values of one field in one row.
    #[error("field {0:?} is given twice in one row")]
    FieldTwice(String),
    /// A value of another type than an earlier one of the same field.
    #[error("field {field:?} of measurement {measurement:?} is {earlier} in this frame, not {seen}")]
    Type {
        /// Measurement of the field.
        measurement: String,
        /// Name of the field.
        field: String,
        /// Type of the field's values so far.
        earlier: FieldType,
        /// Type of the refused value.
        seen: FieldType,
    },
    /// More fields than a measurement may have.
    #[error("measurement {measurement:?} would have {fields} fields, over {max}", max = limits::FIELDS_MAX)]
    TooManyFields {
        /// Name of the measurement.
        measurement: String,
        /// Number of fields that it would have.
        fields: usize,
    },
    /// A text over its limit.
    #[error("the value of field {field:?} has {bytes} bytes, over {max}", max = limits::STRING_VALUE_BYTES_MAX)]
    StringTooLong {
        /// Name of the field.
        field: String,
        /// Size of the value.
        bytes: usize,
    },
    /// A time that cannot be stored.
    #[error(transparent)]
    Time(#[from] TimeError),
    /// A row that does not fit into a proposal, even alone.
    #[error("the row needs {0} bytes, over the limit of {max}: give it fewer fields", max = limits::PROPOSAL_BYTES_MAX)]
    RowTooLarge(usize),
    /// With this row the frame would be over its size limit. The row itself is valid: add it to the next frame.
    #[error(
        "the frame would have {bytes} bytes and {points} points, over its bound or the limit of {}: start another",
        limits::REQUEST_POINTS_MAX
    )]
    FrameFull {
        /// Bytes of the frame with this row.
        bytes: usize,
        /// Points of the frame with this row.
        points: usize,
    },
}

impl PushError {
    /// Returns the code to refuse the row with.
    pub fn code(&self) -> Code {
        match self {
            Self::Name { .. } | Self::NoField | Self::FieldTwice(_) => Code::BadRequest,
            Self::Type { .. } => Code::TypeConflict,
            Self::TooManyFields { .. } | Self::StringTooLong { .. } => Code::OverLimit,
            Self::RowTooLarge(_) | Self::FrameFull { .. } => Code::OverLimit,
            Self::Time(_) => Code::TimeOutOfRange,
        }
    }
}

/// Builds a frame from rows in any order.
///
/// Groups the rows by measurement, sorted by name, then by series. Series by key come before series by number, each in
/// the order of their first rows. Rows of one series keep the order in which they were added.
#[derive(Debug)]
pub struct FrameBuilder {
    tables: Vec<TableBuilder>,
    by_measurement: BTreeMap<SmolStr, usize>,
    /// Shared tables, by the numbers that the caller has given them.
    shared: BTreeMap<u32, usize>,
    /// Index of the column of each value in the row that is being added.
    slots: Vec<usize>,
    /// Table and shape of the last row. While set, `slots` also fits the next row of this table that has the same
    /// shape.
    shaped: Option<(usize, u64)>,
    /// Bytes of the values in each row of that shape, if it has no text.
    shape_bytes: Option<usize>,
    rows: usize,
    points: usize,
    bytes: usize,
    bytes_max: usize,
}

/// Place of one series in one builder. Rows are added to it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Place {
    table: usize,
    series: usize,
}

impl Default for FrameBuilder {
    fn default() -> Self {
        Self::bounded(limits::FRAME_BYTES_MAX)
    }
}

impl FrameBuilder {
    /// Makes a builder without rows.
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes a builder for frames of at most `bytes_max` bytes. The first row always fits, however low that limit,
    /// unless the row itself is refused.
    pub fn bounded(bytes_max: usize) -> Self {
        Self {
            tables: Vec::new(),
            by_measurement: BTreeMap::new(),
            shared: BTreeMap::new(),
            slots: Vec::new(),
            shaped: None,
            shape_bytes: None,
            rows: 0,
            points: 0,
            bytes: HEADER_BYTES,
            bytes_max,
        }
    }

    /// Adds a row with the values `fields` to the series `key` of `measurement`.
    ///
    /// Refuses rows that [`crate::Frame::check`] would refuse, values of another type than in earlier rows, and rows
    /// that do not fit. The builder is then unchanged.
    pub fn push(
        &mut self,
        measurement: &str,
        key: &SeriesKey,
        time: Timestamp,
        fields: &[(&str, ValueRef<'_>)],
    ) -> Result<(), PushError> {
        let table = self.table(measurement)?;
        let series = match self.tables[table].by_key.get(key) {
            Some(series) => *series,
            None => {
                let Place { series, .. } = self.add_series(table, SeriesRef::Key(key.clone()), 0);
                self.tables[table].by_key.insert(key.clone(), series);
                series
            }
        };
        self.push_at(Place { table, series }, time, fields)
    }

    /// Adds a series by key and returns its place, for callers that look series up themselves. Called twice for one
    /// series, it returns two places, and the frame holds the series twice.
    pub fn by_key(&mut self, measurement: &str, key: SeriesKey) -> Result<Place, PushError> {
        let table = self.table(measurement)?;
        Ok(self.add_series(table, SeriesRef::Key(key), 0))
    }

    /// Adds a series by number and returns its place. `check` is the [`crate::series_check`] of its key. Otherwise like
    /// [`FrameBuilder::by_key`].
    pub fn by_number(&mut self, measurement: &str, number: SeriesNumber, check: u32) -> Result<Place, PushError> {
        let table = self.table(measurement)?;
        Ok(self.add_series(table, SeriesRef::Number(number), check))
    }

    /// Like [`FrameBuilder::by_number`], but adds the series to a [shared table](crate::Table::is_shared). Its rows are
    /// encoded in the same columns as those of all series with the same `schema`, whose measurements must have the same
    /// fields.
    pub fn by_number_shared(&mut self, schema: u32, measurement: &str, number: SeriesNumber, check: u32) -> Place {
        let table = *self.shared.entry(schema).or_insert(self.tables.len());
        if table == self.tables.len() {
            self.tables.push(TableBuilder::new(""));
        }
        self.add_series(table, SeriesRef::Number(number), shared_series_check(measurement_check(measurement), check))
    }

    /// Adds a row to the series at `place`, which this builder returned. Refuses the same rows as
    /// [`FrameBuilder::push`].
    pub fn push_at(&mut self, place: Place, time: Timestamp, fields: &[(&str, ValueRef<'_>)]) -> Result<(), PushError> {
        self.push_shaped(place, time, fields, 0)
    }

    /// Like [`FrameBuilder::push_at`], for callers that know which rows are alike. Rows with the same `shape`, other
    /// than 0, must name the same fields, in the same order and of the same types. Their names are then not compared.
    pub fn push_shaped(
        &mut self,
        place: Place,
        time: Timestamp,
        fields: &[(&str, ValueRef<'_>)],
        shape: u64,
    ) -> Result<(), PushError> {
        Timestamp::new(time.nanos())?;
        let table = &self.tables[place.table];
        let is_like_last = shape != 0 && self.shaped == Some((place.table, shape));
        let mut size = table.size_with_row(place.series);
        if let Some(bytes) = self.shape_bytes.filter(|_| is_like_last) {
            size.add_values(bytes);
        } else {
            check_texts(fields)?;
            if !is_like_last {
                self.shaped = None;
                self.slots.clear();
                table.find_slots(fields, &mut self.slots)?;
                let bytes = |(_, value): &(_, ValueRef<'_>)| {
                    (value.field_type() != FieldType::Str).then(|| value_bytes(*value))
                };
                self.shape_bytes = fields.iter().map(bytes).sum();
            }
            table.add_to_size(&mut size, fields, &self.slots);
        }
        let before = if table.is_empty() { 0 } else { table.size.total() };
        if HEADER_BYTES + size.total() > limits::PROPOSAL_BYTES_MAX {
            table.check_alone(place.series, fields)?;
        }
        let (bytes, points) = (self.bytes - before + size.total(), self.points + fields.len());
        let bytes_max = if self.is_empty() { self.bytes_max.max(limits::PROPOSAL_BYTES_MAX) } else { self.bytes_max };
        if bytes > bytes_max || points > limits::REQUEST_POINTS_MAX {
            return Err(PushError::FrameFull { bytes, points });
        }
        (self.rows, self.points, self.bytes) = (self.rows + 1, points, bytes);
        self.tables[place.table].size = size;
        self.tables[place.table].push(place.series, time, fields, &self.slots);
        self.shaped = Some((place.table, shape));
        Ok(())
    }

    fn table(&mut self, measurement: &str) -> Result<usize, PushError> {
        if let Some(table) = self.by_measurement.get(measurement) {
            return Ok(*table);
        }
        check_name("measurement", measurement)?;
        self.by_measurement.insert(measurement.into(), self.tables.len());
        self.tables.push(TableBuilder::new(measurement));
        Ok(self.tables.len() - 1)
    }

    fn add_series(&mut self, table: usize, series: SeriesRef, check: u32) -> Place {
        Place { table, series: self.tables[table].add_series(series, check) }
    }

    /// Returns the number of rows so far.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Returns the number of field values so far.
    pub fn points(&self) -> usize {
        self.points
    }

    /// Returns an upper bound on the size of the encoded frame: its bytes if no value can be packed. Costs nothing.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// True if there is no row yet.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Returns what [`crate::Frame::replaced`] returns for the finished frame.
    pub fn replaced(&self) -> usize {
        self.tables.iter().map(TableBuilder::replaced).sum()
    }

    /// Returns the places that have rows, in the order of the frame's tables and their runs.
    pub fn places(&self) -> Vec<Place> {
        let of_table = |table: usize| self.tables[table].order().into_iter().map(move |series| Place { table, series });
        self.order().flat_map(of_table).collect()
    }

    /// Returns the tables in the order in which they are written.
    fn order(&self) -> impl Iterator<Item = usize> {
        self.shared.values().chain(self.by_measurement.values()).copied()
    }

    /// Encodes the frame. Do not send a frame without rows: [`crate::Frame::check`] refuses it.
    pub fn finish(self) -> Bytes {
        let mut out = write::start();
        for table in self.order().map(|table| &self.tables[table]) {
            if !table.is_empty() {
                table.write(&mut out);
            }
        }
        write::finish(out)
    }
}

pub(crate) fn check_name(what: &'static str, name: &str) -> Result<(), PushError> {
    if name_is_valid(name) { Ok(()) } else { Err(PushError::Name { what, bytes: name.len() }) }
}

fn check_texts(fields: &[(&str, ValueRef<'_>)]) -> Result<(), PushError> {
    let bytes = |value: &ValueRef<'_>| if let ValueRef::Str(text) = value { text.len() } else { 0 };
    match fields.iter().find(|(_, value)| bytes(value) > limits::STRING_VALUE_BYTES_MAX) {
        Some((name, value)) => Err(PushError::StringTooLong { field: (*name).to_owned(), bytes: bytes(value) }),
        None => Ok(()),
    }
}
