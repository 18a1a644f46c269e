//! Raw rows of an answer that are merged, and still in the columns of their batches.

use std::ops::Range;
use std::sync::Arc;

use meridian_types::{Timestamp, Value};

use super::{Tags, time_of};
use crate::batch::RawBatch;
use crate::gather::{Pick, gather};
use crate::{Column, Plan, RowBatch};

/// Raw rows in the answer's order. Methods take the index of a row, which must be below [`RawRows::len`].
#[derive(Debug)]
pub struct RawRows {
    pub(super) plan: Arc<Plan>,
    pub(super) batches: Vec<Arc<RawBatch>>,
    pub(super) picks: Vec<Pick>,
}

impl RawRows {
    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.picks.len()
    }

    /// True if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.picks.is_empty()
    }

    /// Returns the time and the tags of a row.
    #[inline]
    pub fn head(&self, row: usize) -> (Timestamp, &Tags) {
        let (batch, row) = self.source(row);
        (time_of(&self.plan, batch.orders[row]), &batch.series[batch.numbers[row] as usize])
    }

    /// Returns the bytes of all texts in a row.
    pub fn text_bytes(&self, row: usize) -> usize {
        let (batch, row) = self.source(row);
        batch.columns.iter().map(|column| column.text_bytes(row)).sum()
    }

    /// Copies some rows: one column for each field of the plan.
    pub fn columns(&self, rows: Range<usize>) -> impl Iterator<Item = Column> {
        self.plan.fields.iter().enumerate().map(move |(field, (_, field_type))| {
            gather(*field_type, self.batches.iter().map(|batch| Some(&batch.columns[field])), &self.picks[rows.clone()])
        })
    }

    /// Copies all rows.
    pub(crate) fn to_batch(&self) -> RowBatch {
        let mut tags = Vec::new();
        let mut numbers: Vec<_> = self.batches.iter().map(|batch| vec![None; batch.series.len()]).collect();
        let series = self.picks.iter().map(|pick| {
            let batch = &self.batches[pick.source as usize];
            let number = batch.numbers[pick.row as usize] as usize;
            *numbers[pick.source as usize][number].get_or_insert_with(|| {
                tags.push(batch.series[number].clone());
                tags.len() as u32 - 1
            })
        });
        let series = series.collect();
        let times = (0..self.len()).map(|row| self.head(row).0.nanos()).collect();
        RowBatch { times, series, tags, columns: self.columns(0..self.len()).collect() }
    }

    /// Returns the values of a row.
    pub(super) fn values(&self, row: usize) -> impl Iterator<Item = Option<Value>> {
        let (batch, row) = self.source(row);
        batch.columns.iter().map(move |column| column.value(row))
    }

    #[inline]
    fn source(&self, row: usize) -> (&RawBatch, usize) {
        let Pick { source, row } = self.picks[row];
        (&self.batches[source as usize], row as usize)
    }
}
