//! Finds the rows of tables that overwrite earlier ones, however far apart they are, and the fields in which they
//! differ.
//!
//! The count is exact. Rows are spread over partitions by their series and time, full buffers go to a temporary file,
//! and one partition at a time is searched. Series and values are compared by hashes of 64 bits.

use bytes::{Buf as _, BufMut as _};
use meridian_client::{PackedRow, hash_series, row_points};
use meridian_env::Env;
use meridian_types::{Map, Set, ValueRef};
use serde::Serialize;

use super::spool::Spool;
use crate::failure::CliError;
use crate::terminal::output::grouped;
use crate::write::FileLine;

const PARTITIONS: usize = 1_024;
/// Size at which the buffer of a partition is written out.
const BUFFER_BYTES: usize = 4 << 10;
/// Most distinct values of a field that could be a tag.
const VALUES_MAX: usize = 10_000;
/// Most distinct values that are held for all fields together.
const HELD_VALUES_MAX: usize = 200_000;
/// Most series that are remembered as counted.
const RECENT_SERIES_MAX: usize = 200_000;

/// The points of all rows so far.
pub(super) struct OverwriteSearch<'a> {
    env: &'a Env,
    partitions: Vec<Partition>,
    spool: Option<Spool>,
    /// Indexes in `fields`, by the hash of measurement and name.
    indexes: Map<u64, u32>,
    fields: Vec<FieldProfile>,
    held_values: usize,
    recent_series: Set<u64>,
}

/// Rows in their order: series, time, position and number of fields, then the index and the value of each field. A
/// row without fields announces a series, at a time that no row has.
#[derive(Default)]
struct Partition {
    /// Offsets and lengths in the spool.
    written: Vec<(u64, u32)>,
    buffer: Vec<u8>,
}

/// The values of one field, as far as they show if it should be a tag.
#[derive(Default, Debug)]
pub(super) struct FieldProfile {
    pub(super) measurement: String,
    pub(super) name: String,
    /// The first value, if it is text.
    pub(super) first_text: Option<String>,
    pub(super) rows: u64,
    /// The distinct values, unless they are many, or one has a fraction.
    values: Option<Set<u64>>,
    last: u64,
    /// Rows with another value than the row before them.
    pub(super) changes: u64,
    /// Rows that overwrite another value of this field.
    pub(super) conflicts: u64,
}

/// The result of a search.
#[derive(Default, Debug)]
pub(super) struct Overwrites {
    /// Distinct pairs of a series and a time.
    pub(super) distinct_rows: u64,
    pub(super) series: u64,
    /// Values that a later row replaces, be it by the same one.
    pub(super) points: u64,
    /// Rows that do so.
    pub(super) rows: u64,
    /// Those of them that change a value.
    pub(super) conflicts: u64,
    /// The first row that changes a value, or else the first that repeats one.
    pub(super) first: Option<RowCollision>,
    /// In the order in which they first occur.
    pub(super) fields: Vec<FieldProfile>,
}

/// Two rows with the same series and time, by their positions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct RowCollision {
    is_harmless: bool,
    later: usize,
    earlier: usize,
    pub(super) time: i64,
}

/// The number of rows that overwrite others, with an example.
#[derive(Clone, Debug, Serialize)]
pub(super) struct OverwriteReport {
    rows: u64,
    /// Those that change a value. The others are duplicates.
    conflicts: u64,
    is_estimate: bool,
    earlier: FileLine,
    later: FileLine,
    pub(super) suggested_tags: Vec<String>,
}

impl<'a> OverwriteSearch<'a> {
    pub(super) fn new(env: &'a Env) -> Self {
        let partitions = std::iter::repeat_with(Partition::default).take(PARTITIONS).collect();
        Self {
            env,
            partitions,
            spool: None,
            indexes: Map::default(),
            fields: Vec::new(),
            held_values: 0,
            recent_series: Set::default(),
        }
    }

    /// Adds the next row.
    pub(super) fn observe(&mut self, position: usize, row: &PackedRow) -> Result<(), CliError> {
        if self.recent_series.len() == RECENT_SERIES_MAX {
            self.recent_series.clear();
        }
        if self.recent_series.insert(row.series_hash()) {
            self.append(position, row, i64::MIN, 0)?;
        }
        self.append(position, row, row.time.unwrap_or_default(), row.fields().count())
    }

    /// Adds a row with its first `fields` to its partition.
    fn append(&mut self, position: usize, row: &PackedRow, time: i64, fields: usize) -> Result<(), CliError> {
        let at = row_points(row.series_hash(), time, []).0 as usize % PARTITIONS;
        let mut buffer = std::mem::take(&mut self.partitions[at].buffer);
        buffer.put_u64_le(row.series_hash());
        buffer.put_i64_le(time);
        buffer.put_u64_le(position as u64);
        buffer.put_u32_le(fields as u32);
        for (name, value) in row.fields().take(fields) {
            let index = self.index_of(row.measurement(), name, value);
            buffer.put_u32_le(index);
            buffer.put_u64_le(self.fields[index as usize].observe(value, &mut self.held_values));
        }
        if buffer.len() >= BUFFER_BYTES {
            let spool = match &mut self.spool {
                Some(spool) => spool,
                none => none.insert(Spool::create(self.env)?),
            };
            self.partitions[at].written.push((spool.bytes(), buffer.len() as u32));
            spool.append(&buffer)?;
            buffer.clear();
        }
        self.partitions[at].buffer = buffer;
        Ok(())
    }

    /// Searches all rows.
    pub(super) fn finish(self) -> Result<Overwrites, CliError> {
        let mut found = Overwrites { fields: self.fields, ..Overwrites::default() };
        let mut points = Map::default();
        let mut rows = Vec::new();
        for partition in self.partitions {
            points.clear();
            for (offset, length) in partition.written {
                rows.resize(length as usize, 0);
                self.spool.as_ref().expect("the buffer was written").read(&mut rows, offset)?;
                found.search(&rows, &mut points);
            }
            found.search(&partition.buffer, &mut points);
        }
        Ok(found)
    }

    fn index_of(&mut self, measurement: &str, name: &str, value: ValueRef<'_>) -> u32 {
        *self.indexes.entry(hash_series(measurement, [(name, "")])).or_insert_with(|| {
            self.fields.push(FieldProfile {
                measurement: measurement.to_owned(),
                name: name.to_owned(),
                first_text: if let ValueRef::Str(text) = value { Some(text.to_owned()) } else { None },
                values: Some(Set::default()),
                ..FieldProfile::default()
            });
            self.fields.len() as u32 - 1
        })
    }
}

impl FieldProfile {
    /// True if the values are not too many for a tag.
    pub(super) fn could_be_tag(&self) -> bool {
        self.values.is_some()
    }

    /// Returns the number of distinct values, which is the greatest possible if they are too many for a tag.
    pub(super) fn distinct_values(&self) -> usize {
        self.values.as_ref().map_or(usize::MAX, Set::len)
    }

    /// True for a name such as `driver_id`, `DriverID` or `station`.
    pub(super) fn is_named_as_id(&self) -> bool {
        const WORDS: [&str; 9] = ["id", "no", "nr", "code", "serial", "station", "sensor", "device", "channel"];
        let last = self.name.rsplit(|character: char| !character.is_alphanumeric()).next().unwrap_or_default();
        WORDS.iter().any(|word| last.eq_ignore_ascii_case(word)) || last.ends_with("Id") || last.ends_with("ID")
    }

    /// True if the field has few values, as a tag would.
    pub(super) fn has_few_values(&self) -> bool {
        /// So many values are few, however short the table is.
        const FEW: u64 = 16;
        self.values.as_ref().is_some_and(|values| values.len() as u64 <= FEW.max(self.rows / 2))
    }

    /// Counts a value, and returns a number that stands for it.
    fn observe(&mut self, value: ValueRef<'_>, held_values: &mut usize) -> u64 {
        let (number, could_name) = match value {
            // -0.0 and 0.0 are the same reading.
            ValueRef::F64(float) => ((float + 0.0).to_bits(), float.fract() == 0.0),
            ValueRef::I64(integer) => (integer.cast_unsigned(), true),
            ValueRef::U64(unsigned) => (unsigned, true),
            ValueRef::Bool(boolean) => (boolean.into(), true),
            ValueRef::Str(text) => (hash_series(text, []), text.len() <= meridian_types::TAG_VALUE_BYTES_OF_0_3_MAX),
        };
        self.changes += u64::from(std::mem::replace(&mut self.last, number) != number && self.rows > 0);
        self.rows += 1;
        if let Some(values) = &mut self.values {
            let is_new = values.insert(number);
            *held_values += usize::from(is_new);
            if !could_name
                || values.len() > VALUES_MAX
                || is_new && *held_values > HELD_VALUES_MAX && values.len() > 256
            {
                *held_values -= values.len();
                self.values = None;
            }
        }
        number
    }
}

impl Overwrites {
    /// Returns the report, if a row overwrites another.
    pub(super) fn report(&self, files: &[String]) -> Option<OverwriteReport> {
        self.first.map(|first| OverwriteReport {
            rows: self.rows,
            conflicts: self.conflicts,
            is_estimate: false,
            earlier: FileLine::at(first.earlier, files),
            later: FileLine::at(first.later, files),
            suggested_tags: Vec::new(),
        })
    }

    /// Enters rows into the last values and positions of the points of their partition.
    fn search(&mut self, mut rows: &[u8], points: &mut Map<(u64, i64, u32), (u64, usize)>) {
        while rows.has_remaining() {
            let (series, time, later) = (rows.get_u64_le(), rows.get_i64_le(), rows.get_u64_le() as usize);
            let mut collision = None;
            let fields = rows.get_u32_le();
            // No field has this index, so it stands for the row.
            let is_new = points.insert((series, time, u32::MAX), (0, later)).is_none();
            *(if fields == 0 { &mut self.series } else { &mut self.distinct_rows }) += u64::from(is_new);
            for _ in 0..fields {
                let (field, value) = (rows.get_u32_le(), rows.get_u64_le());
                if let Some((old, earlier)) = points.insert((series, time, field), (value, later)) {
                    self.points += 1;
                    self.fields[field as usize].conflicts += u64::from(old != value);
                    let this = RowCollision { is_harmless: old == value, later, earlier, time };
                    collision = collision.into_iter().chain([this]).min();
                }
            }
            self.rows += u64::from(collision.is_some());
            self.conflicts += u64::from(collision.is_some_and(|collision| !collision.is_harmless));
            self.first = self.first.into_iter().chain(collision).min();
        }
    }
}

impl OverwriteReport {
    /// Describes the rows that change values, before they are stored.
    pub(super) fn forecast(&self) -> String {
        let Self { conflicts, earlier, later, .. } = self;
        let rows = if *conflicts == 1 { "row" } else { "rows" };
        let conflicts = grouped(*conflicts);
        format!(
            "{conflicts} {rows} would overwrite an earlier row with the same tags and time: \
             {later} overwrites {earlier}"
        )
    }

    /// Renders the report for stderr.
    pub(super) fn warning(&self) -> String {
        let Self { rows, earlier, later, .. } = self;
        if self.conflicts == 0 {
            let verb = if *rows == 1 { "row repeats" } else { "rows repeat" };
            return format!("note: {} {verb} the values of an earlier row: {later} repeats {earlier}", grouped(*rows));
        }
        let verb = if *rows == 1 { "row overwrites" } else { "rows overwrite" };
        format!(
            "warning: {} {verb} an earlier row with the same tags and time: {later} overwrites {earlier}",
            grouped(*rows)
        )
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::RowPacker;
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;
    use meridian_proto::v1;

    use super::*;

    /// Searches a file in which each pair of a field and its text has the same `times` instants.
    fn searched(times: i64, values: &[(&str, &str)]) -> Overwrites {
        let env = SimHost::new("cli", &Rng::from_seed(1)).env_inline();
        let (mut search, mut packer) = (OverwriteSearch::new(&env), RowPacker::default());
        let rows = values.iter().flat_map(|value| (0..times).map(move |time| (value, time * 1_000_000_000)));
        for (line, ((name, text), time)) in (1..).zip(rows) {
            let field = v1::Field { name: (*name).into(), value: Some(v1::field::Value::Text((*text).into())) };
            let row = packer.pack(&v1::Row { time: Some(time), fields: vec![field], ..Default::default() });
            search.observe(line, &row).unwrap();
        }
        search.finish().unwrap()
    }

    #[test]
    fn rows_that_change_a_value_are_told_from_duplicates() {
        let found = searched(10, &[("device", "a"), ("device", "a"), ("device", "c")]);
        assert_eq!((found.points, found.conflicts, found.fields[0].changes), (20, 10, 1));
        assert_eq!((found.distinct_rows, found.series), (10, 1));
        assert_eq!(
            found.report(&[]).unwrap().warning(),
            "warning: 20 rows overwrite an earlier row with the same tags and time: line 21 overwrites line 11"
        );
    }

    #[test]
    fn rows_with_different_fields_overwrite_nothing() {
        let names = Vec::from_iter((0..30).map(|field| field.to_string()));
        assert!(searched(3, &Vec::from_iter(names.iter().map(|name| (&**name, "")))).report(&[]).is_none());
    }
}
