//! The rows of a raw batch in memory: as they are picked on a node, and as they are decoded in a router.

use std::sync::Arc;

use super::BatchKind;
use super::columns::{column_of, put_cell, put_column, put_words, take_column, take_words};
use super::numbers::Numbers;
use crate::cell::take_optional;
use crate::gather::{Pick, gather};
use crate::wire::{DecodeError, Reader};
use crate::{Column, Plan, Tags};

const WHAT: &str = "a row";

/// Rows of series, in the answer's order. Their values stay in the columns of the series until all are picked.
#[derive(Default)]
pub(super) struct PickedRows {
    sources: Numbers<[Option<Column>]>,
    /// The number of each source's key in the batch.
    keys: Vec<u32>,
    orders: Vec<i64>,
    picks: Vec<Pick>,
}

impl PickedRows {
    /// Adds a row of a series, and returns the number of its columns. `key` gives the number of its key.
    pub(super) fn push(
        &mut self,
        order: i64,
        (columns, guess): (&Arc<[Option<Column>]>, u32),
        row: usize,
        key: impl FnOnce() -> u32,
    ) -> u32 {
        let is_right = self.sources.list.get(guess as usize).is_some_and(|known| Arc::ptr_eq(known, columns));
        let source = if is_right { guess } else { self.sources.number(columns) };
        if source as usize == self.keys.len() {
            self.keys.push(key());
        }
        self.orders.push(order);
        self.picks.push(Pick { source, row: row as u32 }); // a shard holds fewer cells for a query
        source
    }

    /// Appends all rows, in the layout of this kind.
    pub(super) fn put(&self, out: &mut Vec<u8>, plan: &Plan, kind: BatchKind) {
        let keys = self.picks.iter().map(|pick| self.keys[pick.source as usize]);
        let columns = plan.fields.iter().enumerate().map(|(field, (_, field_type))| {
            gather(*field_type, self.sources.list.iter().map(|columns| columns[field].as_ref()), &self.picks)
        });
        if kind == BatchKind::RawByColumns {
            put_words(out, &self.orders);
            put_words(out, &keys.map(u64::from).collect::<Vec<_>>());
            return columns.for_each(|column| put_column(out, &column));
        }
        let columns: Vec<Column> = columns.collect();
        for (row, (order, key)) in self.orders.iter().zip(keys).enumerate() {
            out.extend_from_slice(&order.to_le_bytes());
            out.extend_from_slice(&key.to_le_bytes());
            columns.iter().for_each(|column| put_cell(out, column, row));
        }
    }
}

/// The decoded rows of a batch.
#[derive(Debug)]
pub(crate) struct RawBatch {
    pub(crate) orders: Vec<i64>,
    /// The index in `series` of each row.
    pub(crate) numbers: Vec<u64>,
    pub(crate) series: Vec<Tags>,
    /// One for each field of the plan.
    pub(crate) columns: Vec<Column>,
}

impl RawBatch {
    /// Reads `rows` rows of these series, in the layout of this kind. Does not check their order.
    pub(super) fn take(
        reader: &mut Reader<'_>,
        plan: &Plan,
        kind: BatchKind,
        rows: usize,
        series: Vec<Tags>,
    ) -> Result<Self, DecodeError> {
        let types = plan.fields.iter().map(|(_, field_type)| *field_type);
        let mut batch = Self { orders: Vec::new(), numbers: Vec::new(), series, columns: Vec::new() };
        if kind == BatchKind::RawByColumns {
            (batch.orders, batch.numbers) = (take_words(reader, rows)?, take_words(reader, rows)?);
            batch.columns = types.map(|field_type| take_column(reader, field_type, rows)).collect::<Result<_, _>>()?;
        } else {
            let mut cells = vec![Vec::new(); plan.fields.len()];
            for _ in 0..rows {
                batch.orders.push(reader.i64(WHAT)?);
                batch.numbers.push(reader.u32(WHAT)?.into());
                for (cells, field_type) in cells.iter_mut().zip(types.clone()) {
                    cells.push(take_optional(field_type, reader)?);
                }
            }
            batch.columns = types.zip(cells).map(|(field_type, cells)| column_of(field_type, cells)).collect();
        }
        let are_known = batch.numbers.iter().all(|number| *number < batch.series.len() as u64);
        reader.check(are_known.then_some(batch), "a row's series")
    }

    /// Returns the order of a row, and the index of its series.
    pub(super) fn position(&self, row: usize) -> Option<(i64, usize)> {
        Some((*self.orders.get(row)?, self.numbers[row] as usize))
    }
}
