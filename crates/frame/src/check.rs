//! Checks and decodes frames. All errors are found here, once, so that no later code has to check again. The
//! counterpart of `write`. Layout: `docs/internals/formats/frame.md`.
//!
//! Total: any bytes give a frame or an error. Before memory is allocated for a size that the bytes claim, that size is
//! compared with the bytes that are there or, for packed values, with the limit on points.

use bytes::Bytes;
use meridian_types::{Code, FieldType, KeyError, SeriesKey, SeriesNumber, TimeError, Timestamp, limits, name_is_valid};
use smol_str::SmolStr;

use crate::blocks::{self, CodecValue};
use crate::codec::CodecError;
use crate::column::{List, Presence};
use crate::reader::{Reader, are_bits};
use crate::size::HEADER_BYTES;
use crate::write::{MAGIC, PRESENCE_ALL, PRESENCE_BITMAP};
use crate::{Column, Field, Frame, Run, SeriesRef, Strings, Table, VERSION, VERSION_SHARED, Values};

/// Size of the shortest field: its name of one byte, its type, and a column without values.
const FIELD_BYTES_MIN: usize = 2 + 1 + 1 + 1 + 4;

/// Reason why bytes are not a valid frame. Positions are bytes from the start of the frame.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// Too short for a header, or without the magic that every frame begins with.
    #[error("these {0} bytes do not start with a frame header")]
    NoFrame(usize),
    /// A version that this program does not know.
    #[error("the frame has version {0}, and this program reads version {VERSION}")]
    Version(u8),
    /// The length in the header differs from the length of the bytes after it.
    #[error("the frame has {bytes} bytes after its header, which announces {announced}")]
    Length {
        /// Length in the header.
        announced: usize,
        /// Length of the bytes after the header.
        bytes: usize,
    },
    /// The checksum does not match: the bytes were damaged.
    #[error("the frame has checksum {seen:#010x}, and its header says {announced:#010x}: it was corrupted in transit")]
    Checksum {
        /// Checksum in the header.
        announced: u32,
        /// Checksum of the bytes.
        seen: u32,
    },
    /// A frame without a table.
    #[error("the frame has no row: send at least one")]
    Empty,
    /// Bytes that cannot be decoded.
    #[error("the frame is malformed before byte {at}: {what}")]
    Malformed {
        /// Position at which reading stopped.
        at: usize,
        /// Description of the error.
        what: &'static str,
    },
    /// A column that cannot be decoded.
    #[error("the column before byte {at}: {error}")]
    Column {
        /// Position at which reading stopped.
        at: usize,
        /// Error of the codec.
        error: CodecError,
    },
    /// An invalid series key.
    #[error("the series before byte {at}: {error}")]
    Series {
        /// Position at which reading stopped.
        at: usize,
        /// Error in the key.
        error: KeyError,
    },
    /// A time that cannot be stored.
    #[error(transparent)]
    Time(#[from] TimeError),
    /// Something over a limit.
    #[error("the frame has {seen} {what}, over the limit of {max}: send less at a time")]
    OverLimit {
        /// Name of the counted things, such as `rows`.
        what: &'static str,
        /// Number seen.
        seen: usize,
        /// The limit.
        max: usize,
    },
}

impl FrameError {
    /// Returns the code to refuse the frame with.
    pub fn code(&self) -> Code {
        match self {
            Self::Version(_) | Self::Column { error: CodecError::Encoding { .. }, .. } => Code::WrongVersion,
            Self::Time(_) => Code::TimeOutOfRange,
            Self::OverLimit { .. } => Code::OverLimit,
            Self::Series { error: KeyError::TooMany(_) | KeyError::ValueTooLong { .. }, .. }
            | Self::Series { error: KeyError::KeyTooLong(_), .. } => Code::OverLimit,
            Self::NoFrame(_) | Self::Length { .. } | Self::Checksum { .. } => Code::BadRequest,
            Self::Empty | Self::Malformed { .. } | Self::Series { .. } | Self::Column { .. } => Code::BadRequest,
        }
    }
}

impl Frame {
    /// Checks all bytes and decodes them. Total: any bytes give a frame or an error.
    ///
    /// Memory is limited to a small multiple of the frame's size, plus the unpacked data. That takes some hundred bytes
    /// a row, since each row may have its own series, and eight bytes a point. There are at most
    /// [`limits::REQUEST_POINTS_MAX`] rows and as many points.
    pub fn check(bytes: Bytes) -> Result<Self, FrameError> {
        Self::read(bytes, VERSION)
    }

    /// Like [`Frame::check`], for frames from routers, which may have [shared tables](Table::is_shared).
    pub fn check_shared(bytes: Bytes) -> Result<Self, FrameError> {
        Self::read(bytes, VERSION_SHARED)
    }

    /// True if these bytes begin as a frame with shared tables does.
    pub fn has_shared_tables(bytes: &[u8]) -> bool {
        bytes.strip_prefix(MAGIC).is_some_and(|rest| rest.first() == Some(&VERSION_SHARED))
    }

    fn read(bytes: Bytes, newest: u8) -> Result<Self, FrameError> {
        let (version, body) = check_header(&bytes, newest)?;
        let mut reader = Reader::new(body, HEADER_BYTES);
        let mut tables: Vec<Table> = Vec::new();
        let mut held = DecodedSizes::default();
        while version == VERSION_SHARED && reader.skip_name("") {
            let table = read_table(&mut reader, SmolStr::default(), tables.last(), &mut held)?;
            if table.runs[0].series.number().is_none() {
                return Err(reader.malformed("a shared table has a series by key"));
            }
            tables.push(table);
        }
        if version == VERSION_SHARED && tables.is_empty() {
            return Err(reader.malformed("its version is that of shared tables, and it has none"));
        }
        while !reader.is_empty() {
            let measurement = read_name(&mut reader)?;
            let table = read_table(&mut reader, measurement, tables.last(), &mut held)?;
            if tables.last().is_some_and(|previous| previous.measurement >= table.measurement) {
                return Err(reader.malformed("its tables are not sorted by measurement"));
            }
            tables.push(table);
        }
        if tables.is_empty() {
            return Err(FrameError::Empty);
        }
        Ok(Self { bytes, tables: tables.into(), rows: held.rows, points: held.points })
    }
}

/// Rows and points of the tables so far. Counted before they are decoded, because a few bytes may stand for many
/// values.
#[derive(Default)]
struct DecodedSizes {
    rows: usize,
    points: usize,
}

impl DecodedSizes {
    fn add_rows(&mut self, rows: usize) -> Result<(), FrameError> {
        self.rows += rows;
        within("rows", self.rows, limits::REQUEST_POINTS_MAX)
    }

    fn add_points(&mut self, points: usize) -> Result<(), FrameError> {
        self.points += points;
        within("points", self.points, limits::REQUEST_POINTS_MAX)
    }
}

/// Checks the header. Returns its version, which is at most `newest`, and the bytes after it.
fn check_header(bytes: &[u8], newest: u8) -> Result<(u8, &[u8]), FrameError> {
    within("bytes", bytes.len(), limits::FRAME_BYTES_MAX)?;
    let no_frame = |_| FrameError::NoFrame(bytes.len());
    let mut header = Reader::new(bytes, 0);
    if header.take(MAGIC.len()).map_err(no_frame)? != MAGIC {
        return Err(FrameError::NoFrame(bytes.len()));
    }
    let version = header.u8().map_err(no_frame)?;
    if !(VERSION..=newest).contains(&version) {
        return Err(FrameError::Version(version));
    }
    let (length, checksum) = (header.size().map_err(no_frame)?, header.u32().map_err(no_frame)?);
    let body = &bytes[HEADER_BYTES..];
    if length != body.len() {
        return Err(FrameError::Length { announced: length, bytes: body.len() });
    }
    match crc32c::crc32c(body) {
        seen if seen == checksum => Ok((version, body)),
        seen => Err(FrameError::Checksum { announced: checksum, seen }),
    }
}

/// Reads the part of a table that follows its name. Its field names are often those of the `previous` table.
fn read_table(
    reader: &mut Reader<'_>,
    measurement: SmolStr,
    previous: Option<&Table>,
    held: &mut DecodedSizes,
) -> Result<Table, FrameError> {
    let (rows, fields) = (reader.size()?, reader.u16()?);
    within("rows", rows, limits::REQUEST_POINTS_MAX)?;
    within("fields of one measurement", fields, limits::FIELDS_MAX)?;
    held.add_rows(rows)?;
    let (mut runs, check) = read_series(reader, rows)?;
    read_run_lengths(reader, &mut runs, rows)?;
    let times = read_times(reader, rows)?;
    let fields_max = fields.min(reader.left() / FIELD_BYTES_MIN);
    let mut table = Table { measurement, runs, check, times, fields: Vec::with_capacity(fields_max) };
    // Names that begin like those of the previous table are known to be valid and sorted.
    let mut known = previous.map_or(&[][..], Table::fields).iter();
    for _ in 0..fields {
        let expected = known.next().map(|field| &field.name).filter(|name| reader.skip_name(name));
        let name = match expected {
            Some(name) => name.clone(),
            None => {
                known = [].iter();
                read_name(reader)?
            }
        };
        let field = Field { name, values: read_field_values(reader, rows, held)? };
        if expected.is_none() && table.fields.last().is_some_and(|previous| previous.name >= field.name) {
            return Err(reader.malformed("the fields of a table are not sorted by name"));
        }
        table.fields.push(field);
    }
    if each_row_has_a_value(&table) { Ok(table) } else { Err(reader.malformed("a row has no value")) }
}

/// Reads the series of a table, those by key before those by number, and the check of the latter. Their runs are
/// still empty.
fn read_series(reader: &mut Reader<'_>, rows: usize) -> Result<(List<Run>, u32), FrameError> {
    let (keys, numbers) = (reader.size()?, reader.size()?);
    if keys.saturating_add(numbers) > rows {
        return Err(reader.malformed("a table has more series than rows"));
    }
    let mut runs = List::new();
    for _ in 0..keys {
        let length = reader.size()?;
        let key = SeriesKey::from_bytes(reader.take(length)?);
        let key = key.map_err(|error| FrameError::Series { at: reader.at(), error })?;
        runs.push(Run { series: SeriesRef::Key(key), rows: 0..0 });
    }
    if numbers == 0 {
        return Ok((runs, 0));
    }
    let column = reader.column()?;
    let numbers = read_all::<u64>(reader, column, numbers)?;
    if numbers.iter().fold(0, |all, number| all | number) > u64::from(u32::MAX) {
        return Err(reader.malformed("a series number has over 32 bits"));
    }
    let run = |number: &u64| Run { series: SeriesRef::Number(SeriesNumber(*number as u32)), rows: 0..0 };
    if let ([], [only]) = (&runs[..], &numbers[..]) {
        return Ok(([run(only)].into(), reader.u32()?));
    }
    // A vector is filled without a test of its capacity for each run.
    let mut runs = runs.into_vec();
    runs.reserve_exact(numbers.len());
    runs.extend(numbers.iter().map(run));
    Ok((runs.into(), reader.u32()?))
}

/// Gives the runs their rows. Each series has exactly one, so that no key is held twice, however large it is.
fn read_run_lengths(reader: &mut Reader<'_>, runs: &mut [Run], rows: usize) -> Result<(), FrameError> {
    let column = reader.column()?;
    let lengths = read_all::<u64>(reader, column, runs.len())?;
    let mut start = 0;
    for (run, length) in runs.iter_mut().zip(lengths.iter().copied()) {
        if length == 0 || length > (rows - start) as u64 {
            return Err(reader.malformed("the runs of a table do not add up to its rows"));
        }
        run.rows = start..start + length as usize;
        start = run.rows.end;
    }
    if start == rows && rows > 0 {
        Ok(())
    } else {
        Err(reader.malformed("the runs of a table do not add up to its rows"))
    }
}

fn read_times(reader: &mut Reader<'_>, rows: usize) -> Result<List<i64>, FrameError> {
    let column = reader.column()?;
    let times = read_all::<i64>(reader, column, rows)?;
    let bounds = times.iter().fold((i64::MAX, i64::MIN), |(min, max), time| (min.min(*time), max.max(*time)));
    Timestamp::new(bounds.0)?;
    Timestamp::new(bounds.1)?;
    Ok(times)
}

/// Reads the part of a field that follows its name.
fn read_field_values(reader: &mut Reader<'_>, rows: usize, held: &mut DecodedSizes) -> Result<Column, FrameError> {
    let field_type =
        FieldType::from_stored(reader.u8()?).ok_or_else(|| reader.malformed("a field has no known type"))?;
    let presence = match reader.u8()? {
        PRESENCE_ALL => Presence::first(rows),
        PRESENCE_BITMAP => {
            let bitmap = reader.take(rows.div_ceil(8))?;
            if !are_bits(bitmap, rows) {
                return Err(reader.malformed("a bitmap has a bit beyond the last row"));
            }
            Presence::from_bitmap(bitmap)
        }
        _ => return Err(reader.malformed("a field does not say which rows have a value")),
    };
    if presence.count == 0 {
        return Err(reader.malformed("a field has no value"));
    }
    held.add_points(presence.count)?;
    read_values(reader, field_type, presence)
}

fn read_values(reader: &mut Reader<'_>, field_type: FieldType, presence: Presence) -> Result<Column, FrameError> {
    let column = reader.column()?;
    let count = presence.count;
    Ok(match field_type {
        FieldType::F64 => Column::F64(Values::new(presence, read_all(reader, column, count)?)),
        FieldType::I64 => Column::I64(Values::new(presence, read_all(reader, column, count)?)),
        FieldType::U64 => Column::U64(Values::new(presence, read_all(reader, column, count)?)),
        FieldType::Bool => Column::Bool(Values::new(presence, read_all(reader, column, count)?)),
        FieldType::Str => {
            let (lengths, text) = read::<u64>(reader, column, count)?;
            let longest = lengths.iter().copied().max().unwrap_or(0);
            within(
                "bytes of one text",
                usize::try_from(longest).unwrap_or(usize::MAX),
                limits::STRING_VALUE_BYTES_MAX,
            )?;
            let text = std::str::from_utf8(text).map_err(|_| reader.malformed("a text is not UTF-8"))?;
            let strings = Strings::new(presence, lengths.iter().map(|length| *length as u32), text.to_owned());
            Column::Str(strings.ok_or_else(|| reader.malformed("texts do not fill their column or are not UTF-8"))?)
        }
    })
}

/// Decodes `count` values from the front of a column. Returns them and the bytes behind them. The caller has limited
/// `count`.
fn read<'a, T: CodecValue>(
    reader: &Reader<'_>,
    column: &'a [u8],
    count: usize,
) -> Result<(List<T>, &'a [u8]), FrameError> {
    blocks::take(column, count).map_err(|error| FrameError::Column { at: reader.at(), error })
}

/// Decodes a column of exactly `count` values.
fn read_all<T: CodecValue>(reader: &Reader<'_>, column: &[u8], count: usize) -> Result<List<T>, FrameError> {
    match read(reader, column, count)? {
        (values, []) => Ok(values),
        _ => Err(reader.malformed("a column has more bytes than values")),
    }
}

fn read_name(reader: &mut Reader<'_>) -> Result<SmolStr, FrameError> {
    let name = std::str::from_utf8(reader.name()?).map_err(|_| reader.malformed("a name is not UTF-8"))?;
    if name_is_valid(name) { Ok(name.into()) } else { Err(reader.malformed("a name is empty or has a NUL byte")) }
}

/// True if each row has a value in some field. Counts the rows that have one: this works because bitmaps have no bit
/// beyond the last row.
fn each_row_has_a_value(table: &Table) -> bool {
    if table.fields.iter().any(|field| field.values.presence().words().is_none()) {
        return true;
    }
    let mut union = vec![0_u64; table.rows().div_ceil(64)];
    for words in table.fields.iter().filter_map(|field| field.values.presence().words()) {
        union.iter_mut().zip(words).for_each(|(sum, word)| *sum |= word);
    }
    union.iter().map(|word| word.count_ones() as usize).sum::<usize>() == table.rows()
}

fn within(what: &'static str, seen: usize, max: usize) -> Result<(), FrameError> {
    if seen <= max { Ok(()) } else { Err(FrameError::OverLimit { what, seen, max }) }
}
