//! Applies frames. One pass checks all of a frame, so that a refused frame leaves no trace. Then its series get their
//! numbers, and last its rows are stored. The answer to the client is certain before the rows are stored.
//!
//! A frame is never refused for a reason that is not in the log, such as memory, because all replicas must answer
//! alike.

use std::sync::Arc;

use meridian_frame::cpu::prefetch;
use meridian_frame::{Field, Frame, Run, SeriesRef, Table, series_check_after};
use meridian_types::{Code, DatabaseId, FieldType, Mutant, SeriesKey, SeriesNumber, limits};

use crate::Engine;
use crate::database::Measurement;
use crate::rows::TableRows;
use crate::series::{Series, SeriesLookup};
use crate::stats::Stats;

/// Tables with fewer rows are stored row by row, because laying them out by columns would cost more.
const TRANSPOSED_ROWS_MIN: usize = 4;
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
    #[error("database {database} is dropped and takes no more points: create it again, which gives it a new id")]
    DatabaseDropped {
        /// The dropped database.
        database: DatabaseId,
    },
    /// The frame names a series by a number that belongs to another series here, or to none.
    #[error(
        "series number {number}, or one behind it, is not of the series of measurement {measurement:?} that the frame \
         means: send the frame again with series keys"
    )]
    SendKeys {
        /// The measurement of the frame's table.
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
}

impl WriteRefused {
    /// Returns the stable code of this refusal.
    pub fn code(&self) -> Code {
        match self {
            Self::DatabaseDropped { .. } => Code::NoDatabase,
            Self::SendKeys { .. } => Code::SendKeys,
            Self::TypeConflict { .. } => Code::TypeConflict,
            Self::TooManyFields { .. } | Self::TooManySeries { .. } => Code::OverLimit,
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
    /// Index of the measurement of each table.
    measurements: Vec<usize>,
    /// Column number of each field of each table.
    columns: Vec<u16>,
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
        let targets = self.check(database, &frame)?.unwrap_or_else(|| self.register(database, &frame));
        let Self { databases, series, series_lookup, .. } = self;
        let db = databases.get_mut(&database).expect("it has the measurements");
        let runs = frame.tables().iter().map(|table| table.runs().len()).sum();
        let mut written = Written { points: frame.points() as u64, series: Vec::with_capacity(runs) };
        for (table, index) in frame.tables().iter().zip(&targets.measurements) {
            let measurement = db.measurements.at_mut(*index);
            written.series.extend(table.runs().iter().map(|run| match &run.series {
                SeriesRef::Key(key) => {
                    let all = (&mut *series, &mut *series_lookup);
                    number_of(key, (database, table.measurement()), measurement, all, &mut db.stats)
                }
                SeriesRef::Number(number) => *number,
            }));
        }
        Ok(Accepted { database, frame, targets, written })
    }

    /// Does the second part of [`Engine::write`]: stores the rows.
    pub fn insert(&mut self, accepted: &Accepted) {
        let Accepted { database, frame, targets, written } = accepted;
        let Self { tail_rows_max, databases, series, memtable_series, .. } = self;
        let db = databases.get_mut(database).expect("`accept` has made it");
        let (mut numbers, mut column_numbers) = (written.series.iter(), targets.columns.iter().copied());
        let mut columns: Vec<(u16, &Field)> = Vec::new();
        for (table, index) in frame.tables().iter().zip(&targets.measurements) {
            columns.clear();
            columns.extend(table.fields().iter().zip(&mut column_numbers).map(|(field, number)| (number, field)));
            columns.sort_unstable_by_key(|(number, _)| *number);
            let types = db.measurements.at(*index).types();
            // Fits, because there are at most two columns for each of FIELDS_MAX fields.
            let mask_words = (types.len().saturating_sub(1) / 64 + 1) as u8;
            let has_stored_type = |(number, field): &(u16, &Field)| types[usize::from(*number)] == field.field_type();
            let is_transposed = table.rows() >= TRANSPOSED_ROWS_MIN
                && columns.iter().all(has_stored_type)
                && !Mutant::IgnoreLatePoint.is_planted();
            let mut rows = if is_transposed { TableRows::of(table, &columns, mask_words) } else { None };
            for run in table.runs() {
                prefetch_series(series, numbers.as_slice());
                let number = numbers.next().expect("each run has a number");
                let slot = series[number.0 as usize].as_mut();
                let slot = slot.expect("`accept` found the numbers that the frame names, and gives live ones");
                let (before, was_empty) = (slot.size(), slot.is_empty());
                let target = Arc::make_mut(slot);
                target.widen(mask_words);
                match &mut rows {
                    Some(rows) => target.extend(rows, run.rows.clone(), types, *tail_rows_max),
                    None => append(target, table, run, &columns, (types, *tail_rows_max)),
                }
                db.stats.replace(before, slot.size());
                if was_empty && !slot.is_empty() {
                    memtable_series.push(*number);
                }
            }
        }
    }

    /// Makes the measurements and columns that a checked frame needs, and returns the places of its tables.
    fn register(&mut self, database: DatabaseId, frame: &Frame) -> Targets {
        let db = self.databases.entry(database).or_default();
        for table in frame.tables() {
            db.measurements.get_or_add(table.measurement(), self.hasher).register(table.fields());
        }
        self.check(database, frame).ok().flatten().expect("it was checked, and has all its columns")
    }

    /// Checks whether `write` accepts the frame. Changes nothing. Returns the places of its tables, unless some
    /// measurement or column must be made first.
    fn check(&self, database: DatabaseId, frame: &Frame) -> Result<Option<Targets>, WriteRefused> {
        if self.dropped.contains(&database) {
            return Err(WriteRefused::DatabaseDropped { database });
        }
        let runs: usize = frame.tables().iter().map(|table| table.runs().len()).sum();
        if self.series.len() + runs > u32::MAX as usize {
            return Err(WriteRefused::TooManySeries { given: self.series.len() });
        }
        let measurements = self.databases.get(&database).map(|db| &db.measurements);
        let (mut targets, mut fields) = (Targets::default(), 0);
        for table in frame.tables() {
            let index = measurements.and_then(|all| all.index_of(table.measurement()));
            let measurement = measurements.zip(index).map(|(all, index)| all.at(index));
            if let Some(measurement) = measurement {
                check_fields(table, measurement, self.mixes_numbers, &mut targets.columns)?;
            }
            self.check_numbers(table, measurement.and_then(Measurement::identity).map(|identity| identity.number))?;
            targets.measurements.extend(index);
            fields += table.fields().len();
        }
        Ok(Some(targets).filter(|targets| targets.columns.len() == fields))
    }

    /// Checks that each series number in the table is one of `measurement`, and that the sender means the same series
    /// by it.
    fn check_numbers(&self, table: &Table, measurement: Option<SeriesNumber>) -> Result<(), WriteRefused> {
        let SeriesLookup { measurements, checks } = &self.series_lookup;
        let mut seen = 0;
        for number in table.runs().iter().filter_map(|run| run.series.number()) {
            // Series of a dropped database are of a measurement that does not exist any more.
            let known = measurements.get(number.0 as usize).zip(checks.get(number.0 as usize));
            match known.filter(|(other, _)| Some(**other) == measurement) {
                Some((_, check)) => seen = series_check_after(seen, *check),
                None => return Err(send_keys(table, number)),
            }
        }
        match table.runs().iter().find_map(|run| run.series.number()) {
            Some(number) if seen != table.numbers_check() => Err(send_keys(table, number)),
            _ => Ok(()),
        }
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
            Some(column) if column.field_type == given => columns.push(column.number),
            // A field of integers may become one of floats. Integers that were sent before that may arrive afterwards.
            Some(column) if mixes_numbers && column.field_type.is_whole() && given == FieldType::F64 => {}
            Some(column) if mixes_numbers && column.field_type == FieldType::F64 && given.is_whole() => {
                columns.push(column.number);
            }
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

/// Returns the number of the series with this key. A new series gets its number here.
fn number_of(
    key: &SeriesKey,
    name: (DatabaseId, &str),
    measurement: &mut Measurement,
    (series, series_lookup): (&mut Vec<Option<Arc<Series>>>, &mut SeriesLookup),
    stats: &mut Stats,
) -> SeriesNumber {
    let identity = match measurement.find(key, series) {
        Ok(number) => return number,
        Err(hash) => measurement.insert(name, (key, hash), series, stats),
    };
    let number = identity.number;
    series_lookup.push(&identity, key);
    series.push(Some(Arc::new(Series::new(Arc::new(identity)))));
    number
}

/// Starts to load memory for later runs in three stages, of which each needs the one before: the pointer to a series,
/// the series, and the end of its tail. `numbers` are those of the runs that are left.
fn prefetch_series(series: &[Option<Arc<Series>>], numbers: &[SeriesNumber]) {
    if let Some(number) = numbers.get(3 * PREFETCH_RUNS) {
        prefetch(&raw const series[number.0 as usize]);
    }
    let ahead = |runs: usize| series[numbers.get(runs)?.0 as usize].as_deref();
    if let Some(far) = ahead(2 * PREFETCH_RUNS).map(std::ptr::from_ref) {
        // The reference counts lie in front of the series.
        prefetch(far.wrapping_byte_sub(2 * size_of::<usize>()));
        prefetch(far.wrapping_add(1).wrapping_byte_sub(1));
    }
    if let Some(near) = ahead(PREFETCH_RUNS) {
        near.prefetch_for_write();
    }
}

/// Appends the rows of a run one by one.
fn append(
    series: &mut Series,
    table: &Table,
    run: &Run,
    columns: &[(u16, &Field)],
    (types, rows_max): (&[FieldType], usize),
) {
    for row in run.rows.clone() {
        if Mutant::IgnoreLatePoint.is_planted() && series.span().is_some_and(|(_, last)| table.times()[row] < last) {
            continue;
        }
        let cells = columns.iter().filter_map(|(number, field)| {
            let field_type = types[usize::from(*number)];
            Some((*number, field.get(row)?.stored_as(field_type)))
        });
        series.push(table.times()[row], cells, types, rows_max);
    }
}
