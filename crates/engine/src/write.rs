//! Applies frames. One pass checks all of a frame, so that a refused frame leaves no trace. Then its series get their
//! numbers, and last its rows are stored. The answer to the client is certain before the rows are stored.
//!
//! A frame is never refused for a reason that is not in the log, such as memory, because all replicas must answer
//! alike.

use std::sync::Arc;

use meridian_frame::{Field, Frame, Run, SeriesRef, Table, series_check_after};
use meridian_types::{Code, DatabaseId, FieldType, Mutant, SeriesKey, SeriesNumber, limits};

use crate::Engine;
use crate::database::Measurement;
use crate::rows::TableRows;
use crate::series::{Series, SeriesLookup};
use crate::stats::Stats;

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
    written: Written,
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
        let written = self.take(database, frame)?;
        self.put(database, frame, &written);
        Ok(written)
    }

    /// Does the first part of [`Engine::write`]: all that can be refused, in a fraction of the time. Accepted frames
    /// must be stored in this order, before anything else is done with the engine than accepting further frames.
    pub fn accept(&mut self, database: DatabaseId, frame: Frame) -> Result<Accepted, WriteRefused> {
        let written = self.take(database, &frame)?;
        Ok(Accepted { database, frame, written })
    }

    /// Does the second part of [`Engine::write`]: stores the rows.
    pub fn insert(&mut self, accepted: &Accepted) {
        self.put(accepted.database, &accepted.frame, &accepted.written);
    }

    /// Checks a frame, and gives numbers to its new columns and series.
    fn take(&mut self, database: DatabaseId, frame: &Frame) -> Result<Written, WriteRefused> {
        self.check(database, frame)?;
        let Self { hasher, databases, series, series_lookup, .. } = self;
        let db = databases.entry(database).or_default();
        let mut written = Written::default();
        for table in frame.tables() {
            let measurement =
                db.measurements.entry(table.measurement().into()).or_insert_with(|| Measurement::new(*hasher));
            measurement.register(table.fields());
            written.points += table.fields().iter().map(|field| field.values.points() as u64).sum::<u64>();
            written.series.extend(table.runs().iter().map(|run| match &run.series {
                SeriesRef::Key(key) => {
                    let all = (&mut *series, &mut *series_lookup);
                    number_of(key, (database, table.measurement()), measurement, all, &mut db.stats)
                }
                SeriesRef::Number(number) => *number,
            }));
        }
        Ok(written)
    }

    /// Stores the rows of a frame that `take` has accepted.
    fn put(&mut self, database: DatabaseId, frame: &Frame, written: &Written) {
        let Self { tail_rows_max, databases, series, memtable_series, .. } = self;
        let db = databases.get_mut(&database).expect("`take` has made it");
        let mut numbers = written.series.iter();
        for table in frame.tables() {
            let measurement = db.measurements.get(table.measurement()).expect("`take` has made it");
            let columns = measurement.columns_of(table.fields());
            let types = measurement.types();
            // Fits, because there are at most two columns for each of FIELDS_MAX fields.
            let mask_words = (types.len().saturating_sub(1) / 64 + 1) as u8;
            let has_stored_type = |(number, field): &(u16, &Field)| types[usize::from(*number)] == field.field_type();
            let have_stored_types = columns.iter().all(has_stored_type) && !Mutant::IgnoreLatePoint.is_planted();
            let mut rows = if have_stored_types { TableRows::of(table, &columns, mask_words) } else { None };
            for (run, number) in table.runs().iter().zip(&mut numbers) {
                let slot = series[number.0 as usize].as_mut();
                let slot = slot.expect("`take` found the numbers that the frame names, and gives live ones");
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

    /// Checks whether `write` accepts the frame. Changes nothing.
    fn check(&self, database: DatabaseId, frame: &Frame) -> Result<(), WriteRefused> {
        if self.dropped.contains(&database) {
            return Err(WriteRefused::DatabaseDropped { database });
        }
        let runs: usize = frame.tables().iter().map(|table| table.runs().len()).sum();
        if self.series.len() + runs > u32::MAX as usize {
            return Err(WriteRefused::TooManySeries { given: self.series.len() });
        }
        let db = self.databases.get(&database);
        for table in frame.tables() {
            let measurement = db.and_then(|db| db.measurements.get(table.measurement()));
            check_fields(table, measurement, self.mixes_numbers)?;
            self.check_numbers(table, measurement.and_then(Measurement::identity).map(|identity| identity.number))?;
        }
        Ok(())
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

fn check_fields(table: &Table, measurement: Option<&Measurement>, mixes_numbers: bool) -> Result<(), WriteRefused> {
    let mut fields = measurement.map_or(0, |measurement| measurement.columns().len());
    for field in table.fields() {
        let given = field.field_type();
        match measurement.and_then(|measurement| measurement.column(&field.name)) {
            None => fields += 1,
            Some(column) if column.field_type == given => {}
            // A field of integers may become one of floats. Integers that were sent before that may arrive afterwards.
            Some(column) if mixes_numbers && column.field_type.is_whole() && given == FieldType::F64 => {}
            Some(column) if mixes_numbers && column.field_type == FieldType::F64 && given.is_whole() => {}
            Some(column) => {
                return Err(WriteRefused::TypeConflict {
                    measurement: table.measurement().to_owned(),
                    field: field.name.clone(),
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
