//! Parses lines and gathers them into batches of rows. Pure. Every row and every refusal keeps its line number.

use std::sync::Arc;

use meridian_dialect::line_protocol::{Line, Lines, NoHeadCache, Precision, Series};
use meridian_proto::v1;
use meridian_types::{Timestamp, ValueRef, limits};
use prost::Message as _;

/// Size at which a batch is full, in bytes of its rows; only the last row may exceed it. Each shard gets one proposal
/// per request, and a frame is nearly always smaller than the rows in it.
pub(super) const BATCH_BYTES_MAX: usize = limits::PROPOSAL_BYTES_MAX;
/// Distance from the end of the bytes read so far at which a line can be judged before more is read. A string that is
/// still open at the end would make such a line too long anyway.
pub(crate) const MARGIN_BYTES: usize = 2 * limits::LINE_BYTES_MAX;

/// Number of a line, counted from 1, and its row or the reason why it is refused.
pub(crate) type Verdict = (usize, Result<v1::Row, String>);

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

/// Judges the lines of `body`, before which `lines_before` lines came. A `margin` means that more input will follow.
/// Then the last line waits, and so do lines that begin within that many bytes of the end. The rest of the body begins
/// at the newline before its first line, so that it is not taken for the start of the whole input.
pub(super) fn front(body: &[u8], precision: Precision, lines_before: usize, margin: Option<usize>) -> JudgedLines {
    let mut judged: Vec<Verdict> = Vec::new();
    let mut lines = Lines::new(body, precision);
    while let Some(line) = lines.next(&mut NoHeadCache) {
        judged.push(match line {
            Ok(line) => (line.number, Ok(row(line))),
            Err(bad) => (bad.number, Err(bad.reason.to_string())),
        });
    }
    let mut bytes = body.len();
    let mut newlines = 0;
    if let Some(margin) = margin {
        let sure = &body[..body.len().saturating_sub(margin)];
        let sure_lines = sure.iter().filter(|b| **b == b'\n').count();
        let keep =
            judged.iter().take_while(|(number, _)| *number <= sure_lines).count().min(judged.len().saturating_sub(1));
        let next_line = judged.get(keep).map_or(sure_lines + 1, |(number, _)| *number);
        judged.truncate(keep);
        // Line N begins after newline N - 1.
        newlines = next_line.saturating_sub(2);
        let mut ends = body.iter().enumerate().filter(|(_, b)| **b == b'\n').map(|(at, _)| at);
        bytes = if next_line > 1 { ends.nth(newlines).unwrap_or(0) } else { 0 };
    }
    let verdicts = judged.into_iter().map(|(number, verdict)| (lines_before + number, verdict)).collect();
    JudgedLines { verdicts, bytes, lines_before: lines_before + newlines }
}

/// Refuses a row whose timestamp would be one of today in another unit: then `--precision` is probably wrong.
pub(super) fn with_unit_checked((number, verdict): Verdict, precision: Precision, now: Timestamp) -> Verdict {
    let check = |row: v1::Row| {
        let time = row.time.and_then(|nanos| Timestamp::new(nanos).ok());
        match time.and_then(|time| Some((time, precision.meant(time, now)?))) {
            Some((time, unit)) => Err(format!("{time}: this looks like {}: use --precision {unit}", unit.name())),
            None => Ok(row),
        }
    };
    (number, verdict.and_then(check))
}

fn row(Line { series: Series { measurement, key }, time, fields, .. }: Line<'_, Series>) -> v1::Row {
    use v1::field::Value;
    let field = |(name, value): &(&str, ValueRef<'_>)| v1::Field {
        name: (*name).to_owned(),
        value: Some(match *value {
            ValueRef::F64(v) => Value::F64(v),
            ValueRef::I64(v) => Value::I64(v),
            ValueRef::U64(v) => Value::U64(v),
            ValueRef::Bool(v) => Value::Boolean(v),
            ValueRef::Str(v) => Value::Text(v.to_owned()),
        }),
    };
    v1::Row {
        measurement,
        tags: key.tags().map(|(k, v)| v1::Tag { key: k.to_owned(), value: v.to_owned() }).collect(),
        time: time.map(Timestamp::nanos),
        fields: fields.iter().map(field).collect(),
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
    pub(super) rows: Vec<v1::Row>,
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
    pub(crate) fn push(&mut self, (number, verdict): Verdict) -> Option<Batch> {
        match verdict {
            Ok(row) => {
                self.bytes += row.encoded_len();
                self.open.rows.push(row);
                self.open.numbers.push(number);
            }
            Err(reason) => self.open.refused.push((number, reason)),
        }
        let is_full = self.open.lines() >= self.rows_max || self.bytes >= BATCH_BYTES_MAX;
        is_full.then(|| self.take())
    }

    /// Returns the last batch at the end of the input, if it has any lines.
    pub(crate) fn finish(&mut self) -> Option<Batch> {
        (self.open.lines() > 0).then(|| self.take())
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
