//! Applies frames. One pass checks all of a frame, so that a refused frame leaves no trace. Then its series get their
//! numbers, and last its rows are stored. The answer to the client is certain before the rows are stored.
//!
//! A frame is never refused for a reason that is not in the log, such as memory, because all replicas must answer
//! alike.

use meridian_frame::cpu::prefetch;
use meridian_frame::{Frame, Run, SeriesRef, Table, series_check_of_all};
use meridian_types::{Code, DatabaseId, FieldType, SeriesKey, SeriesNumber, limits};

use crate::Engine;
use crate::database::{Database, Measurement, Measurements};
use crate::identity::MeasurementIdentity;
use crate::index::series_list::SeriesList;
use crate::memtable::MemtableRows;
use crate::memtable::scraped_samples::ScrapedSamples;
use crate::shared_table::SharedTargets;
use crate::table_samples::SampleStore;
use crate::table_writer::TableWriter;

/// Number of runs by which prefetching is ahead. Frames with one row for each series would otherwise wait for memory
/// twice a row.
const PREFETCH_RUNS: usize = 8;

/// The result of a write.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Written {
    /// Number of stored values. Values that a later row of the same frame overwrites count, too.
    pub points: u64,
    /// The numbers of the frame's series: one for each run, in the order of its tables and their runs.
    pub series: Vec<SeriesNumber>,
}

/// The reason why a frame was refused. Nothing of it was stored, and all replicas give the same reason.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WriteRefused {
    /// The database was dropped.
    #[error("database {database} was dropped and accepts no more points: create it again, which gives it a new id")]
    DatabaseDropped {
        /// The dropped database.
        database: DatabaseId,
    },
    /// The frame names a series by a number that belongs to another series here, or to none. Or a shared table has a
    /// value for which there is no column yet.
    #[error(
        "series number {number}, or a later one, is not of the series of measurement {measurement:?} that the frame \
         means: send the frame again with series keys"
    )]
    SendKeys {
        /// The measurement of the frame's table. Empty if the table is shared.
        measurement: String,
        /// The wrong number, or the first one of the table if it is not known which is wrong.
        number: SeriesNumber,
    },
    /// A field has another type. The catalogue decides types before a write enters the log, so this is a bug.
    #[error(
        "field {field:?} of measurement {measurement:?} is {stored} and was given {given}: send {stored}, or use \
         another name"
    )]
    TypeConflict {
        /// The measurement.
        measurement: String,
        /// The field.
        field: String,
        /// The type that the field has.
        stored: FieldType,
        /// The type in the frame.
        given: FieldType,
    },
    /// A measurement would have too many fields. This is checked before a write enters the log, so it is a bug.
    #[error(
        "measurement {measurement:?} would have {fields} fields, over the limit of {max}: use fewer names, or tags",
        max = limits::FIELDS_MAX
    )]
    TooManyFields {
        /// The measurement.
        measurement: String,
        /// Number of fields that the measurement would have.
        fields: usize,
    },
    /// The shard has no series numbers left.
    #[error(
        "the shard has given out {given} of {max} series numbers and they are never reused: make more shards",
        max = u32::MAX
    )]
    TooManySeries {
        /// Number of series numbers that are given out.
        given: usize,
    },
    /// No refusal: this replica cannot tell the outcome, because it has a [fault](Engine::fault).
    #[error("the series table cannot be read")]
    Unreadable,
}

impl WriteRefused {
    /// Returns the stable code of this refusal.
    pub fn code(&self) -> Code {
        match self {
            Self::DatabaseDropped { .. } => Code::NoDatabase,
            Self::SendKeys { .. } => Code::SendKeys,
            Self::TypeConflict { .. } => Code::TypeConflict,
            Self::TooManyFields { .. } | Self::TooManySeries { .. } => Code::OverLimit,
            Self::Unreadable => Code::Unreachable,
        }
    }
}

/// A frame whose series have their numbers, but whose rows are not stored yet.
#[must_use = "its rows are lost if it is not stored"]
#[derive(Debug)]
pub struct Accepted {
    database: DatabaseId,
    frame: Frame,
    targets: Targets,
    written: Written,
}

/// The places to which the tables of a frame go.
#[derive(Debug, Default)]
struct Targets {
    /// Places of the shared tables, which come first.
    shared: Vec<SharedTargets>,
    /// Index of the measurement of each other table.
    measurements: Vec<usize>,
    /// Column number of each field of these tables.
    columns: Vec<u16>,
}

impl Targets {
    /// Returns the shared tables of the frame, and the others.
    fn split<'f>(&self, frame: &'f Frame) -> (&'f [Table], &'f [Table]) {
        frame.tables().split_at(self.shared.len())
    }

    /// True if no measurement or column must be made first.
    fn is_complete(&self, frame: &Frame) -> bool {
        self.columns.len() == self.split(frame).1.iter().map(|table| table.fields().len()).sum::<usize>()
    }
}

impl Accepted {
    /// Returns the frame.
    pub fn frame(&self) -> &Frame {
        &self.frame
    }

    /// Returns the result that storing the rows will have.
    pub fn written(&self) -> &Written {
        &self.written
    }
}

impl Engine {
    /// Applies a frame in log order. The last write of a series, field and time wins: by log order, and inside the
    /// frame by row order. Times may come in any order and more than once. A frame is stored in full or refused without
    /// a trace.
    pub fn write(&mut self, database: DatabaseId, frame: &Frame) -> Result<Written, WriteRefused> {
        let accepted = self.accept(database, frame.clone())?;
        self.insert(&accepted);
        Ok(accepted.written)
    }

    /// Does the first part of [`Engine::write`]: all that can be refused, in a fraction of the time. Accepted frames
    /// must be stored in this order, before anything else is done with the engine than accepting further frames.
    pub fn accept(&mut self, database: DatabaseId, frame: Frame) -> Result<Accepted, WriteRefused> {
        let warmed = self.warm_up(database, &frame);
        self.note_fault(warmed).ok_or(WriteRefused::Unreadable)?;
        let mut targets = self.check(database, &frame)?;
        if !targets.is_complete(&frame) {
            self.register(database, targets.split(&frame).1);
            targets = self.check(database, &frame).expect("it was checked, and has all its columns");
        }
        let runs = frame.tables().iter().map(|table| table.runs().len()).sum();
        let mut written = Written { points: frame.points() as u64, series: Vec::with_capacity(runs) };
        let (shared, named) = targets.split(&frame);
        written.series.extend(shared.iter().flat_map(Table::runs).filter_map(|run| run.series.number()));
        for (table, index) in named.iter().zip(&targets.measurements) {
            written.series.extend(table.runs().iter().map(|run| match &run.series {
                SeriesRef::Key(key) => self.number_of(key, (*index, database, table.measurement())),
                SeriesRef::Number(number) => *number,
            }));
        }
        self.mark.note_written(&written.series);
        Ok(Accepted { database, frame, targets, written })
    }

    /// Returns the times of all rows of an accepted frame, in parts, each with the `measurement_check` of its rows.
    pub fn times_by_measurement<'a>(&'a self, accepted: &'a Accepted) -> impl Iterator<Item = (u32, &'a [i64])> {
        let Accepted { database, frame, targets, .. } = accepted;
        let (all, (shared, named)) = (&self.databases[database].measurements, targets.split(frame));
        let of_shared = shared.iter().zip(&targets.shared).flat_map(|(table, targets)| {
            table.runs().iter().zip(&targets.runs).map(|(run, (index, _))| (*index, &table.times()[run.rows.clone()]))
        });
        let of_named = targets.measurements.iter().copied().zip(named.iter().map(Table::times));
        of_shared.chain(of_named).map(|(index, times)| (all.summary(index).check, times))
    }

    /// Does the second part of [`Engine::write`]: stores the rows.
    pub fn insert(&mut self, accepted: &Accepted) {
        let Accepted { database, frame, targets, written } = accepted;
        let Self { tail_rows_max, databases, series, .. } = self;
        let Database { measurements, memtable_series, buffers, time_index, stats, .. } =
            databases.get_mut(database).expect("`accept` has made it");
        let mut cursor = series.positions.cursor();
        let with_position = |number: &SeriesNumber| (*number, cursor.get(*number).expect("accepted series are hot"));
        let positions: Vec<_> = written.series.iter().map(with_position).collect();
        let mut positions = positions.iter();
        let mut store = |writer: &mut TableWriter<'_>, runs: &[Run], types: &[FieldType]| {
            let samples = writer.samples(types, buffers);
            for run in runs {
                prefetch_series(&series.rows, positions.as_slice());
                let (number, position) = *positions.next().expect("each run has a number");
                let rows = &mut series.rows[position];
                if rows.is_absent() {
                    memtable_series.push(number);
                }
                let before = rows.size();
                if !samples.is_some_and(|samples| samples.append(rows, &mut SampleStore { buffers, time_index }, run)) {
                    match rows.list().and_then(|list| writer.write_to_buffer(&mut buffers.rows, list, run, types)) {
                        Some(list) => *rows = MemtableRows::Buffered(list),
                        None => writer.write(rows.make_own(number, buffers), run, types, *tail_rows_max),
                    }
                }
                stats.replace(before, rows.size());
            }
        };
        let (shared, named) = targets.split(frame);
        for (table, SharedTargets { runs, columns }) in shared.iter().zip(&targets.shared) {
            let mut writers: Vec<_> =
                columns.iter().map(|columns| TableWriter::new(table, columns.iter().copied())).collect();
            // Mostly there is only one layout.
            let (first, types) = (measurements.summary(runs[0].0).layout, measurements.at(runs[0].0).types());
            writers[0].transpose(types);
            for (run, (index, layout)) in table.runs().chunks(1).zip(runs) {
                let is_like_first = measurements.summary(*index).layout == first;
                store(&mut writers[*layout], run, if is_like_first { types } else { measurements.at(*index).types() });
            }
        }
        let mut columns = &targets.columns[..];
        for (table, index) in named.iter().zip(&targets.measurements) {
            let own = columns.split_off(..table.fields().len()).expect("each field has a column");
            let (mut writer, types) =
                (TableWriter::new(table, own.iter().copied().map(Some)), measurements.at(*index).types());
            writer.transpose(types);
            store(&mut writer, table.runs(), types);
        }
    }

    /// Returns the number of the series with this key, which is not cold, in the measurement of this index, database
    /// and name. A new series gets its number here.
    pub(crate) fn number_of(
        &mut self,
        key: &SeriesKey,
        (index, database, name): (usize, DatabaseId, &str),
    ) -> SeriesNumber {
        let db = self.databases.get_mut(&database).expect("it has the measurement");
        let next = SeriesNumber(self.next_series);
        let (hot, counts) =
            db.measurements.series_mut(index, self.hasher, || MeasurementIdentity::new(database, name, next));
        if let Some(number) = hot.find(key, &self.series) {
            return number;
        }
        db.stats.bytes -= hot.bytes;
        hot.insert(next, key, &mut self.series);
        db.stats.bytes += hot.bytes;
        db.stats.series += 1;
        counts.add(key);
        self.live.insert(next.0);
        self.next_series += 1;
        next
    }

    /// Makes the measurements and columns that checked tables need.
    fn register(&mut self, database: DatabaseId, tables: &[Table]) {
        let measurements = &mut self.databases.entry(database).or_default().measurements;
        for table in tables {
            let index = measurements.index_or_add(table.measurement());
            measurements.register(index, table.fields());
        }
    }

    /// Checks whether `write` accepts the frame, and returns the places of its tables as far as they exist. Changes
    /// nothing.
    fn check(&self, database: DatabaseId, frame: &Frame) -> Result<Targets, WriteRefused> {
        if self.dropped.contains(&database) {
            return Err(WriteRefused::DatabaseDropped { database });
        }
        let runs: usize = frame.tables().iter().map(|table| table.runs().len()).sum();
        let given = self.next_series as usize;
        if given + runs > u32::MAX as usize {
            return Err(WriteRefused::TooManySeries { given });
        }
        let none = Measurements::default();
        let all = self.databases.get(&database).map_or(&none, |db| &db.measurements);
        let mut targets = Targets::default();
        for table in frame.tables() {
            if table.is_shared() {
                targets.shared.push(self.check_shared(table, all)?);
                continue;
            }
            let index = all.index_of(table.measurement());
            let measurement = index.map(|index| all.at(index));
            if let Some(measurement) = measurement {
                check_fields(table, measurement, self.mixes_numbers, &mut targets.columns)?;
            }
            self.check_numbers(table, measurement.and_then(Measurement::number))?;
            targets.measurements.extend(index);
        }
        Ok(targets)
    }

    /// Checks that each series number in the table is one of `measurement`, and that the sender means the same series
    /// by it.
    fn check_numbers(&self, table: &Table, measurement: Option<SeriesNumber>) -> Result<(), WriteRefused> {
        let SeriesList { positions, checks, .. } = &self.series;
        let (mut cursor, mut found) = (positions.cursor(), Vec::new());
        let mut numbers = table.runs().iter().filter_map(|run| run.series.number()).peekable();
        let first = numbers.peek().copied();
        found.reserve(first.map_or(0, |_| table.runs().len()));
        for number in numbers {
            match cursor.find(number) {
                Some((position, its)) if Some(its) == measurement => found.push(checks[position]),
                _ => return Err(send_keys(table, number)),
            }
        }
        let is_meant = series_check_of_all(found.into_iter()) == table.numbers_check();
        first.filter(|_| !is_meant).map_or(Ok(()), |number| Err(send_keys(table, number)))
    }
}

fn send_keys(table: &Table, number: SeriesNumber) -> WriteRefused {
    WriteRefused::SendKeys { measurement: table.measurement().to_owned(), number }
}

/// Checks the fields of a table against their measurement. Appends to `columns` the numbers of those that need no new
/// column.
fn check_fields(
    table: &Table,
    measurement: &Measurement,
    mixes_numbers: bool,
    columns: &mut Vec<u16>,
) -> Result<(), WriteRefused> {
    let mut fields = measurement.columns().len();
    for (field, column) in table.fields().iter().zip(measurement.columns_of(table.fields())) {
        let given = field.field_type();
        match column {
            None => fields += 1,
            Some(column) if column.takes(given, mixes_numbers) => columns.push(column.number),
            // A field of integers may become one of floats.
            Some(column) if mixes_numbers && column.field_type.is_whole() && given == FieldType::F64 => {}
            Some(column) => {
                return Err(WriteRefused::TypeConflict {
                    measurement: table.measurement().to_owned(),
                    field: field.name.to_string(),
                    stored: column.field_type,
                    given,
                });
            }
        }
    }
    if fields > limits::FIELDS_MAX {
        return Err(WriteRefused::TooManyFields { measurement: table.measurement().to_owned(), fields });
    }
    Ok(())
}

/// Starts to load memory for later runs in three stages, of which each needs the one before: the pointer to a series,
/// the series, and the end of its tail. `left` has the series of the runs that are left, with their positions.
#[inline]
fn prefetch_series(series: &[MemtableRows], left: &[(SeriesNumber, usize)]) {
    if let Some((_, position)) = left.get(3 * PREFETCH_RUNS) {
        prefetch(&raw const series[*position]);
    }
    let ahead = |runs: usize| Some(&series[left.get(runs)?.1]);
    match ahead(2 * PREFETCH_RUNS) {
        Some(MemtableRows::Scraped(ScrapedSamples::Changing { cells, .. })) => prefetch_shared(&**cells),
        Some(MemtableRows::Stream(stream)) => prefetch_shared(&**stream),
        Some(MemtableRows::Own(series)) => prefetch_shared(&**series),
        _ => {}
    }
    if let Some(MemtableRows::Own(near)) = ahead(PREFETCH_RUNS) {
        near.prefetch_for_write();
    }
}

/// Starts to load a value of up to two cache lines, with the reference count that lies in front of it.
fn prefetch_shared<T>(value: *const T) {
    prefetch(value.wrapping_byte_sub(size_of::<usize>()));
    prefetch(value.wrapping_add(1).wrapping_byte_sub(1));
}
