//! Merged rows of an answer, column by column. This is the form in which the languages take them.

use std::ops::Range;

use meridian_types::{Map, Timestamp};

use crate::batch::column_of;
use crate::gather::{Pick, gather};
use crate::{Column, ExecError, Merge, Plan, Row, Tags};

/// Rows in the answer's order. `times`, `series` and each column have one item a row.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct RowBatch {
    /// Time in nanoseconds, as in [`Row::time`].
    pub times: Vec<i64>,
    /// Index into `tags`.
    pub series: Vec<u32>,
    /// Tags of the series or groups. Equal ones may be listed more than once.
    pub tags: Vec<Tags>,
    /// One for each of [`crate::columns`].
    pub columns: Vec<Column>,
}

impl RowBatch {
    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.times.len()
    }

    /// True if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    /// Returns the tags of a row.
    pub fn tags_of(&self, row: usize) -> &Tags {
        &self.tags[self.series[row] as usize]
    }

    /// Copies a row.
    pub fn row(&self, row: usize) -> Row {
        Row {
            time: Timestamp::default().saturating_add(self.times[row]),
            tags: self.tags_of(row).clone(),
            values: self.columns.iter().map(|column| column.value(row)).collect(),
        }
    }

    /// Copies some rows.
    #[must_use]
    pub fn slice(&self, rows: Range<usize>) -> Self {
        let picks: Vec<_> = rows.clone().map(|row| Pick { source: 0, row: row as u32 }).collect();
        let columns = self.columns.iter().map(|column| gather(column.field_type(), [Some(column)].into_iter(), &picks));
        let mut batch = Self { columns: columns.collect(), ..Self::default() };
        let mut numbers = Map::default();
        rows.for_each(|row| batch.push_head(&mut numbers, self.times[row], self.tags_of(row)));
        batch
    }

    /// `numbers` has the indexes of the tags so far, by their address.
    fn push_head(&mut self, numbers: &mut Map<usize, u32>, time: i64, tags: &Tags) {
        let number = *numbers.entry(tags.address()).or_insert_with(|| {
            self.tags.push(tags.clone());
            self.tags.len() as u32 - 1
        });
        self.times.push(time);
        self.series.push(number);
    }

    /// Takes the rows that are certain from the merge of a plan.
    pub(crate) fn take(merge: &mut Merge, plan: &Plan) -> Result<Self, ExecError> {
        if plan.is_raw() {
            return Ok(merge.take_raw()?.to_batch());
        }
        let mut batch = Self::default();
        let mut numbers = Map::default();
        let kinds = plan.value_columns();
        let mut columns = vec![Vec::new(); kinds.len()];
        merge.take_each(|time, tags, values| {
            batch.push_head(&mut numbers, time.nanos(), tags);
            columns.iter_mut().zip(values.drain(..)).for_each(|(column, value)| column.push(value));
        })?;
        batch.columns = kinds.iter().zip(columns).map(|(kind, values)| column_of(kind.result_type(), values)).collect();
        Ok(batch)
    }
}
