//! Parses lines and gathers them into batches of rows. Pure. Every row and every refusal keeps its line number.

use std::sync::Arc;

use meridian_client::{PackedRow, RowPacker, RowSeries};
use meridian_dialect::line_protocol::{HeadCache, Lines, Precision, settled_bytes};
use meridian_types::{Map, SeriesKey, Timestamp, limits};

/// Size at which a batch is full, in bytes of its rows; only the last row may exceed it. Each shard gets one proposal
/// per request, and a frame is nearly always smaller than the rows in it.
pub(super) const BATCH_BYTES_MAX: usize = limits::PROPOSAL_BYTES_MAX;
/// Distance from the end of the bytes read so far at which a line can be judged before more is read. A string that is
/// still open at the end would make such a line too long anyway.
pub(crate) const MARGIN_BYTES: usize = 2 * limits::LINE_BYTES_MAX;
/// Bytes of parsed heads at which they are all forgotten.
const HEADS_BYTES_MAX: usize = 16 << 20;

/// Number of a line, counted from 1, and its row or the reason why it is refused.
pub(crate) type Verdict<Row = PackedRow> = (usize, Result<Row, String>);

/// Lines from the start of a body that can be judged.
#[derive(Debug)]
pub(super) struct JudgedLines {
    /// In the order of the body.
    pub(super) verdicts: Vec<Verdict>,
    /// Bytes of the body that they take.
    pub(super) bytes: usize,
    /// Number of lines before the rest of the body, counted from the start of the whole input.
    pub(super) lines_before: usize,
}

/// Parser of line protocol that remembers the series of the lines before.
#[derive(Default, Debug)]
pub(super) struct LineJudge {
    heads: KnownHeads,
    packer: RowPacker,
}

#[derive(Default, Debug)]
struct KnownHeads {
    series: Map<Box<str>, Arc<RowSeries>>,
    bytes: usize,
}

impl LineJudge {
    /// Judges the lines of `body`, before which `lines_before` lines came. A `margin` means that more input will
    /// follow, and lines wait that it could change. The rest of the body begins at the newline before its first line,
    /// so that it is not taken for the start of the whole input.
    pub(super) fn front(
        &mut self,
        body: &[u8],
        precision: Precision,
        lines_before: usize,
        margin: Option<usize>,
    ) -> JudgedLines {
        let bytes = margin.map_or(body.len(), |margin| settled_bytes(body, margin));
        let mut verdicts = Vec::new();
        let mut lines = Lines::new(&body[..bytes], precision);
        while let Some(line) = lines.next(&mut self.heads) {
            verdicts.push(match line {
                Ok(line) => {
                    let row = self.packer.pack_fields(
                        line.series,
                        line.time.map(Timestamp::nanos),
                        line.fields.iter().copied(),
                    );
                    (lines_before + line.number, Ok(row))
                }
                Err(bad) => (lines_before + bad.number, Err(bad.reason.to_string())),
            });
        }
        JudgedLines { verdicts, bytes, lines_before: lines_before + memchr::memchr_iter(b'\n', &body[..bytes]).count() }
    }
}

impl HeadCache for KnownHeads {
    type Series = Arc<RowSeries>;

    fn known(&mut self, head: &str) -> Option<Self::Series> {
        self.series.get(head).cloned()
    }

    fn learn(&mut self, head: &str, measurement: &str, key: SeriesKey) -> Self::Series {
        self.bytes += 2 * head.len() + 2 * size_of::<RowSeries>();
        if self.bytes > HEADS_BYTES_MAX {
            *self = Self::default();
        }
        Arc::clone(self.series.entry(head.into()).or_insert(RowSeries::new(measurement, key)))
    }
}

/// Refuses a row whose timestamp would be one of today in another unit: then `--precision` is probably missing.
pub(super) fn check_unit((_, verdict): &mut Verdict, now: Timestamp) {
    let time = verdict.as_ref().ok().and_then(|row| Timestamp::new(row.time?).ok());
    if let Some((time, unit)) = time.and_then(|time| Some((time, Precision::Nanos.meant(time, now)?))) {
        *verdict = Err(format!("{time}: this looks like {}: use --precision {unit}", unit.name()));
    }
}

/// Rows of one request, and the refused lines between them.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// The destination, if it is not the database of the run.
    pub(super) database: Option<Arc<str>>,
    /// Rows in earlier batches. It orders batches that begin in the same line, as those of a JSON array do.
    pub(super) offset: usize,
    /// Rows to send.
    pub(super) rows: Vec<PackedRow>,
    /// Line number of each row.
    numbers: Vec<usize>,
    /// Refused lines, each with the reason.
    refused: Vec<(usize, String)>,
    /// Rows that came without a time.
    timeless: usize,
}

impl Batch {
    /// Returns the number of its lines, refused ones included.
    pub(super) fn lines(&self) -> usize {
        self.numbers.len() + self.refused.len()
    }

    /// Returns the number of its lines that have a row, sent or not.
    pub(super) fn rows(&self) -> usize {
        self.numbers.len()
    }

    /// Returns the numbers of its first and its last line.
    pub(super) fn span(&self) -> (usize, usize) {
        let firsts = [self.numbers.first().copied(), self.refused.first().map(|(number, _)| *number)];
        let lasts = [self.numbers.last().copied(), self.refused.last().map(|(number, _)| *number)];
        let first = firsts.into_iter().flatten().min().unwrap_or(0);
        (first, lasts.into_iter().flatten().max().unwrap_or(0))
    }

    /// Returns the line number of a row, by its index among the rows.
    pub(super) fn line_of(&self, row: u64) -> Option<usize> {
        usize::try_from(row).ok().and_then(|row| self.numbers.get(row).copied())
    }

    /// Takes out the refused lines, each with the reason.
    pub(super) fn take_refused(&mut self) -> Vec<(usize, String)> {
        std::mem::take(&mut self.refused)
    }

    /// Sets the time of rows that came without one.
    pub(super) fn give_times(&mut self, now: Timestamp) {
        for row in self.rows.iter_mut().filter(|row| row.time.is_none()) {
            row.time = Some(now.nanos());
            self.timeless += 1;
        }
    }

    /// Returns the number of rows that came without a time.
    pub(super) fn timeless(&self) -> usize {
        self.timeless
    }

    /// Splits the lines of a batch that was sent, behind so many rows. Refused lines stay with the rows before them.
    pub(super) fn split_off(&mut self, rows: usize) -> Self {
        let numbers = self.numbers.split_off(rows);
        let before = self.refused.partition_point(|(number, _)| numbers.first().is_none_or(|first| number <= first));
        Self { offset: self.offset + rows, numbers, refused: self.refused.split_off(before), ..Self::default() }
    }
}

/// Gathers lines in their order until a batch is full.
#[derive(Debug)]
pub(crate) struct Batcher {
    rows_max: usize,
    open: Batch,
    /// Bytes of the rows in the open batch.
    bytes: usize,
}

impl Batcher {
    /// Makes a batcher for batches of at most `rows_max` lines.
    pub(crate) fn new(rows_max: usize) -> Self {
        Self { rows_max, open: Batch::default(), bytes: 0 }
    }

    /// Sets the destination of the next lines. Returns the open batch if that has another one.
    pub(super) fn direct_to(&mut self, database: Option<Arc<str>>) -> Option<Batch> {
        let closed = if database == self.open.database { None } else { self.finish() };
        self.open.database = database;
        closed
    }

    /// Adds the next line, and returns the batch if it is full now. Refused lines count as rows do, because their
    /// reasons take memory.
    pub(crate) fn push(&mut self, (number, verdict): Verdict<impl Into<PackedRow>>) -> Option<Batch> {
        match verdict.map(Into::into) {
            Ok(row) => {
                self.bytes += row.bytes();
                self.open.rows.push(row);
                self.open.numbers.push(number);
            }
            Err(reason) => self.open.refused.push((number, reason)),
        }
        let is_full = self.open.lines() >= self.rows_max || self.bytes >= BATCH_BYTES_MAX;
        is_full.then(|| self.take())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.lines() == 0
    }

    /// Returns the open batch before it is full, if it has any lines.
    pub(crate) fn finish(&mut self) -> Option<Batch> {
        (!self.is_empty()).then(|| self.take())
    }

    fn take(&mut self) -> Batch {
        self.bytes = 0;
        let offset = self.open.offset + self.open.lines();
        let next = Batch { database: self.open.database.clone(), offset, ..Batch::default() };
        std::mem::replace(&mut self.open, next)
    }
}

#[cfg(test)]
mod tests;
