//! Reads one batch, row by row. Bytes that do not follow the layout for this plan are an error, and so are rows out of
//! order. Raw rows are decoded and checked at once. Other errors come when the reader gets there.

use std::sync::Arc;

use bytes::Bytes;
use meridian_types::{SeriesKey, limits};

use super::{BATCH_ROWS_MAX, BatchKind, RawBatch, VERSION};
use crate::cell::{Cell, ValueColumn};
use crate::place::{Cursor, Group, Place};
use crate::wire::{DecodeError, Reader};
use crate::{Plan, Tags};

const ORDER: &str = "the order of a batch's rows";

/// A batch that is being read. It stands before the cells of a row.
#[derive(Debug)]
pub(crate) struct BatchReader {
    bytes: Bytes,
    /// Position of the next byte.
    at: usize,
    /// `None` in a batch of windows.
    raw: Option<Arc<RawBatch>>,
    keys: Vec<Arc<SeriesKey>>,
    /// The group and the tags that each number of a row stands for.
    owners: Vec<(Group, Tags)>,
    /// Order and number of the current row.
    row: (i64, usize),
    /// Number of rows behind the current one.
    left: usize,
}

impl BatchReader {
    /// Reads the tables of a batch, and the position of its first row. Returns `None` if it has no rows.
    pub(crate) fn open(plan: &Plan, bytes: Bytes) -> Result<Option<Self>, DecodeError> {
        const WHAT: &str = "a batch's table";
        let reader = &mut Reader::new(&bytes, VERSION)?;
        let kind = match (reader.u8("a batch's kind")?, plan.is_raw()) {
            (0, false) => BatchKind::Windows,
            (1, true) => BatchKind::RawByRows,
            (2, true) => BatchKind::RawByColumns,
            _ => return Err(reader.malformed("a batch's kind")),
        };
        let keys = reader.list(WHAT, bytes.len(), |r| {
            let key = r.bytes(WHAT)?;
            Ok(Arc::new(r.check(SeriesKey::from_bytes(key).ok(), WHAT)?))
        })?;
        // A group may take no bytes, so the limit on rows bounds their number.
        let groups = reader.list(WHAT, BATCH_ROWS_MAX, |r| read_group(plan, r))?;
        let owners: Vec<_> = match plan.is_raw() {
            // The groups of raw rows follow from their keys.
            true => keys.iter().map(|key| (plan.group_of(key), Tags::Series(Arc::clone(key)))).collect(),
            false => groups.into_iter().map(|group| (Arc::clone(&group), Tags::Group(group))).collect(),
        };
        let rows = reader.u32("a batch's rows")? as usize;
        reader.check((rows <= BATCH_ROWS_MAX).then_some(()), "a batch's rows")?;
        let Some(left) = rows.checked_sub(1) else { return reader.end("a batch").map(|()| None) };
        let series = || owners.iter().map(|(_, tags)| tags.clone()).collect();
        let raw =
            plan.is_raw().then(|| RawBatch::take(reader, plan, kind, rows, series()).map(Arc::new)).transpose()?;
        let row =
            raw.as_ref().and_then(|raw| raw.position(0)).map_or_else(|| read_position(reader, owners.len()), Ok)?;
        let batch = Self { at: reader.position(), bytes: bytes.clone(), raw, keys, owners, row, left };
        reader.check(batch.is_in_order().then_some(batch), ORDER).map(Some)
    }

    /// True unless raw rows are out of order.
    fn is_in_order(&self) -> bool {
        let Some(raw) = &self.raw else { return true };
        let rows = raw.orders.iter().zip(&raw.numbers).map(|(order, number)| (*order, *number as usize));
        rows.is_sorted_by(|a, b| if a.1 == b.1 { a.0 <= b.0 } else { self.place_of(*b).follows(self.place_of(*a)) })
    }

    /// True if the next raw row is of the same series as the current one.
    pub(crate) fn stays_in_series(&self) -> bool {
        self.raw_row().and_then(|(raw, row)| raw.position(row + 1)).is_some_and(|next| next.1 == self.row.1)
    }

    /// Returns the number of raw rows, from the current one on, that are in its group and before `end`. The current one
    /// always counts.
    pub(crate) fn run_before(&self, end: Option<Place<'_>>) -> usize {
        let Some((raw, row)) = self.raw_row() else { return 1 };
        let mut length = 1;
        let mut stride = 1;
        // The stride doubles while it stays inside the run, so short runs are as cheap as long ones.
        while stride > 0 {
            let place = raw.position(row + length + stride - 1).map(|position| self.place_of(position));
            if place.is_some_and(|place| place.group == self.place().group && end.is_none_or(|end| place < end)) {
                length += stride;
                stride *= 2;
            } else {
                stride /= 2;
            }
        }
        length
    }

    /// Goes on by so many raw rows. Returns false, and stays, if there is no such row.
    #[inline]
    pub(crate) fn skip(&mut self, rows: usize) -> bool {
        let Some(row) = self.raw_row().and_then(|(raw, row)| raw.position(row + rows)) else { return false };
        self.row = row;
        self.left -= rows;
        true
    }

    /// Returns the rows of a raw batch, and the index of the current one.
    pub(crate) fn raw_row(&self) -> Option<(&Arc<RawBatch>, usize)> {
        self.raw.as_ref().map(|raw| (raw, raw.orders.len() - 1 - self.left))
    }

    /// Returns about how many bytes the rest takes. Values count as they are in memory.
    pub(crate) fn bytes_left(&self) -> usize {
        self.bytes.len() - self.at + self.raw.as_ref().map_or(0, |raw| self.left * 8 * (2 + raw.columns.len()))
    }

    /// Passes each cell of the current window to `take`, with its number.
    pub(crate) fn read_cells(
        &mut self,
        kinds: &[ValueColumn],
        mut take: impl FnMut(usize, Cell),
    ) -> Result<(), DecodeError> {
        let reader = &mut Reader::at(&self.bytes, self.at);
        for (number, kind) in kinds.iter().enumerate() {
            take(number, Cell::take(*kind, reader, &self.keys)?);
        }
        self.at = reader.position();
        Ok(())
    }

    /// Goes to the next row, once the cells of the current window are read. Returns false if there is none.
    pub(crate) fn advance(&mut self) -> Result<bool, DecodeError> {
        if self.skip(1) {
            return Ok(true);
        }
        let reader = &mut Reader::at(&self.bytes, self.at);
        let Some(left) = self.left.checked_sub(1) else { return reader.end("a batch").map(|()| false) };
        let row = read_position(reader, self.owners.len())?;
        reader.check(self.place_of(row).follows(self.place()).then_some(()), ORDER)?;
        (self.at, self.row, self.left) = (reader.position(), row, left);
        Ok(true)
    }

    #[inline]
    fn place_of(&self, (order, number): (i64, usize)) -> Place<'_> {
        let (group, tags) = &self.owners[number];
        Place { group, order, key: if let Tags::Series(key) = tags { Some(key) } else { None } }
    }
}

impl Cursor for BatchReader {
    #[inline]
    fn place(&self) -> Place<'_> {
        self.place_of(self.row)
    }
}

fn read_group(plan: &Plan, reader: &mut Reader<'_>) -> Result<Group, DecodeError> {
    const WHAT: &str = "a batch's group";
    if !plan.without {
        return plan.group_by.iter().map(|_| Ok(reader.str(WHAT)?.to_owned())).collect();
    }
    let group = reader.list(WHAT, 2 * limits::TAGS_MAX, |r| Ok(r.str(WHAT)?.to_owned()))?;
    reader.check(group.len().is_multiple_of(2).then(|| group.into()), WHAT)
}

/// Reads the order of a window and its number, which must be below `owners`.
fn read_position(reader: &mut Reader<'_>, owners: usize) -> Result<(i64, usize), DecodeError> {
    let (order, number) = (reader.i64("a row")?, reader.u32("a row")? as usize);
    reader.check((number < owners).then_some((order, number)), "a row's group")
}
