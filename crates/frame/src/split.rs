//! Splits frames by shard and by size, and replaces series numbers by keys. Cuts are made between rows, never inside
//! one. The series and the epoch of a row decide about its shard.
//!
//! Deterministic: the same frame and the same owners give the same bytes, so a request that is sent again is the same
//! request.

use std::collections::BTreeMap;

use bytes::Bytes;
use meridian_types::{Code, SeriesKey, ShardId, TimeRange};

use crate::{
    Frame, Run, SeriesRef, Table,
    size::TableSize,
    write::{self, Selection},
};

/// Reason why a frame cannot be split.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SplitError {
    /// A series by number. Numbers are valid in one shard only, so the whole frame belongs to that shard.
    #[error("the frame names series by number, which only their shard understands: send the keys")]
    Numbered,
    /// A row that does not fit into a part, even alone.
    #[error("a row needs {bytes} bytes, over the limit of {bytes_max}: give it fewer or shorter fields")]
    RowTooLarge {
        /// Bytes that it needs.
        bytes: usize,
        /// Limit on the bytes of a part.
        bytes_max: usize,
    },
}

impl SplitError {
    /// Returns the code to refuse the frame with.
    pub fn code(&self) -> Code {
        match self {
            Self::Numbered => Code::BadRequest,
            Self::RowTooLarge { .. } => Code::OverLimit,
        }
    }
}

/// The rows of one run that fall into one epoch.
#[derive(Clone, Copy, Debug)]
pub struct RunPiece<'a> {
    /// Position of the run, counted over all tables.
    pub run: usize,
    /// Position of the epoch.
    pub epoch: usize,
    /// Measurement of the rows.
    pub measurement: &'a str,
    /// Series of the rows.
    pub key: &'a SeriesKey,
}

impl Frame {
    /// Encodes the same rows with every series by key. `key_of` returns the key for the number in the `n`th run,
    /// counted over all tables. Returns `None` if it has no key for one of them, or if a table is shared.
    pub fn by_keys(&self, mut key_of: impl FnMut(usize) -> Option<SeriesKey>) -> Option<Bytes> {
        let mut out = write::start();
        let mut runs_before = 0;
        for table in self.tables() {
            if table.is_shared() {
                return None;
            }
            let keyed = |(at, run): (usize, &Run)| match &run.series {
                SeriesRef::Key(_) => Some(run.series.clone()),
                SeriesRef::Number(_) => key_of(runs_before + at).map(SeriesRef::Key),
            };
            let series: Option<Vec<_>> = table.runs().iter().enumerate().map(keyed).collect();
            let series = series?;
            let selection = Selection {
                measurement: table.measurement(),
                runs: series.iter().zip(table.runs()).map(|(series, run)| (series, run.rows.len())).collect(),
                check: 0,
                rows: None,
                times: table.times(),
                fields: table.fields().iter().collect(),
            };
            write::write_table(&mut out, &selection);
            runs_before += table.runs().len();
        }
        Some(write::finish(out))
    }

    /// Splits the frame into parts of at most `bytes_max` bytes, each with rows of one shard.
    ///
    /// The parts are ordered by shard, then by the order of the rows. A run may be cut between rows. A frame that fits
    /// and has one shard is returned as its only part, without a copy. `shard_of` is called once for each run.
    ///
    /// Refuses series by number, and a row over `bytes_max`. Frames made by [`crate::FrameBuilder`] have no row over
    /// [`meridian_types::limits::PROPOSAL_BYTES_MAX`].
    pub fn split(
        &self,
        bytes_max: usize,
        mut shard_of: impl FnMut(&str, &SeriesKey) -> ShardId,
    ) -> Result<Vec<(ShardId, Bytes)>, SplitError> {
        self.split_by_epoch(bytes_max, &[TimeRange::ALL], |piece| shard_of(piece.measurement, piece.key))
    }

    /// Like [`Frame::split`], where each of the `epochs` has shards of its own. They must cover all rows, without
    /// overlap. `shard_of` is called once for each piece, in the order of runs and then epochs.
    pub fn split_by_epoch(
        &self,
        bytes_max: usize,
        epochs: &[TimeRange],
        mut shard_of: impl FnMut(RunPiece<'_>) -> ShardId,
    ) -> Result<Vec<(ShardId, Bytes)>, SplitError> {
        let mut owned = Vec::new();
        let runs = self.tables().iter().flat_map(|table| table.runs().iter().map(move |run| (table, run)));
        for (position, (table, run)) in runs.enumerate() {
            let SeriesRef::Key(key) = &run.series else { return Err(SplitError::Numbered) };
            for (epoch, range) in epochs.iter().enumerate() {
                if rows_in(table, run, *range).next().is_some() {
                    let piece = RunPiece { run: position, epoch, measurement: table.measurement(), key };
                    owned.push((shard_of(piece), table, run, *range));
                }
            }
        }
        let first = owned.first().expect("a checked frame has a row, which an epoch covers").0;
        if self.bytes().len() <= bytes_max && owned.iter().all(|(shard, ..)| *shard == first) {
            return Ok(vec![(first, self.bytes().clone())]);
        }
        let mut shards: BTreeMap<ShardId, Parts<'_>> = BTreeMap::new();
        for (shard, table, run, range) in owned {
            shards.entry(shard).or_insert_with(|| Parts::new(bytes_max)).add(table, run, range)?;
        }
        let of_shard = |(shard, parts): (ShardId, Parts<'_>)| parts.finish().into_iter().map(move |part| (shard, part));
        Ok(shards.into_iter().flat_map(of_shard).collect())
    }
}

/// Returns the rows of a run that have a time in the range.
fn rows_in(table: &Table, run: &Run, range: TimeRange) -> impl Iterator<Item = usize> {
    let nanos = range.start().nanos()..range.end().nanos();
    run.rows.clone().filter(move |row| nanos.contains(&table.times()[*row]))
}

/// Parts of one shard: the full ones, the finished tables of the next part, and its last table, which still grows.
#[derive(Debug)]
struct Parts<'a> {
    bytes_max: usize,
    full: Vec<Bytes>,
    written: Vec<u8>,
    growing: Option<PartTable<'a>>,
}

impl<'a> Parts<'a> {
    fn new(bytes_max: usize) -> Self {
        Self { bytes_max, full: Vec::new(), written: write::start(), growing: None }
    }

    fn add(&mut self, table: &'a Table, run: &'a Run, range: TimeRange) -> Result<(), SplitError> {
        if self.growing.as_ref().is_some_and(|growing| !std::ptr::eq(growing.table, table)) {
            self.close_table();
        }
        let bytes_max = self.bytes_max;
        for row in rows_in(table, run, range) {
            if self.add_row(table, run, row).is_err() {
                self.close_part();
                self.add_row(table, run, row).map_err(|bytes| SplitError::RowTooLarge { bytes, bytes_max })?;
            }
        }
        Ok(())
    }

    /// Adds a row to the part that grows. If that would make the part too large, returns the size that it would have.
    fn add_row(&mut self, table: &'a Table, run: &'a Run, row: usize) -> Result<(), usize> {
        let growing = self.growing.get_or_insert_with(|| PartTable::new(table));
        let size = growing.size_with(run, row);
        let bytes = self.written.len() + size.total();
        if bytes > self.bytes_max {
            return Err(bytes);
        }
        growing.push(run, row, size);
        Ok(())
    }

    fn close_table(&mut self) {
        if let Some(growing) = self.growing.take().filter(|growing| !growing.rows.is_empty()) {
            growing.write(&mut self.written);
        }
    }

    fn close_part(&mut self) {
        self.close_table();
        self.full.push(write::finish(std::mem::replace(&mut self.written, write::start())));
    }

    fn finish(mut self) -> Vec<Bytes> {
        self.close_part();
        self.full
    }
}

/// Rows of a table that go into the same part.
#[derive(Debug)]
struct PartTable<'a> {
    table: &'a Table,
    size: TableSize,
    /// Runs that have rows here, with the number of these rows.
    runs: Vec<(&'a Run, usize)>,
    rows: Vec<u32>,
    /// For each field of the table, true if it has a value in `rows`.
    has_field: Vec<bool>,
}

impl<'a> PartTable<'a> {
    fn new(table: &'a Table) -> Self {
        let (size, has_field) = (TableSize::new(table.measurement()), vec![false; table.fields().len()]);
        Self { table, size, runs: Vec::new(), rows: Vec::new(), has_field }
    }

    /// Returns the size with one more row.
    fn size_with(&self, run: &Run, row: usize) -> TableSize {
        let mut size = self.size;
        size.add_row();
        if !self.continues(run) {
            size.add_series(&run.series);
        }
        for (field, has_field) in self.table.fields().iter().zip(&self.has_field) {
            if let Some(value) = field.get(row) {
                size.add_value(value);
                if !has_field {
                    size.add_field(&field.name);
                }
            }
        }
        size
    }

    fn continues(&self, run: &Run) -> bool {
        self.runs.last().is_some_and(|(last, _)| std::ptr::eq(*last, run))
    }

    fn push(&mut self, run: &'a Run, row: usize, size: TableSize) {
        if !self.continues(run) {
            self.runs.push((run, 0));
        }
        if let Some((_, rows)) = self.runs.last_mut() {
            *rows += 1;
        }
        if size.fields() != self.size.fields() {
            for (field, has_field) in self.table.fields().iter().zip(&mut self.has_field) {
                *has_field |= field.get(row).is_some();
            }
        }
        self.rows.push(row as u32); // a frame has at most REQUEST_POINTS_MAX rows
        self.size = size;
    }

    fn write(self, out: &mut Vec<u8>) {
        let table = self.table;
        let selection = Selection {
            measurement: table.measurement(),
            runs: self.runs.into_iter().map(|(run, rows)| (&run.series, rows)).collect(),
            check: 0,
            rows: Some(self.rows),
            times: table.times(),
            fields: table.fields().iter().collect(),
        };
        write::write_table(out, &selection);
    }
}
