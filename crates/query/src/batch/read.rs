//! Reads one batch, row by row. Bytes that do not follow the layout for this plan are an error, and so are rows out of
//! order. Raw rows are decoded at once. Other errors come when the reader gets there.

use std::sync::Arc;

use bytes::Bytes;
use meridian_types::{SeriesKey, limits};

use super::{BATCH_ROWS_MAX, BatchKind, RawBatch, VERSION};
use crate::cell::{Cell, ValueColumn};
use crate::place::{Cursor, Group, Place};
use crate::wire::{DecodeError, Reader};
use crate::{Plan, Tags};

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
        Ok(Some(Self { at: reader.position(), bytes, raw, keys, owners, row, left }))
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
        let reader = &mut Reader::at(&self.bytes, self.at);
        let Some(left) = self.left.checked_sub(1) else { return reader.end("a batch").map(|()| false) };
        let raw = self.raw_row().and_then(|(raw, row)| raw.position(row + 1));
        let row = raw.map_or_else(|| read_position(reader, self.owners.len()), Ok)?;
        reader.check(self.place_of(row).follows(self.place()).then_some(()), "the order of a batch's rows")?;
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
