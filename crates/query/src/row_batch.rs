//! Merged rows of an answer, column by column. This is the form in which the languages take them.

use std::ops::Range;

use meridian_types::{Map, Timestamp, Value};

use crate::rows::column_of_type;
use crate::{Column, ExecError, Merge, Plan, Row, Tags};
use meridian_types::FieldType;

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
        let mut batch = Self { columns: self.columns.clone(), ..Self::default() };
        batch.columns.iter_mut().for_each(|column| column.retain(rows.clone()));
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
        let mut batch = Self::default();
        let mut numbers = Map::default();
        if plan.is_raw() {
            let rows = merge.take_raw()?;
            for (time, tags) in (0..rows.len()).map(|row| rows.head(row)) {
                batch.push_head(&mut numbers, time.nanos(), tags);
            }
            batch.columns = rows.columns(0..rows.len()).collect();
            return Ok(batch);
        }
        let kinds = plan.value_columns();
        let mut columns = vec![Vec::new(); kinds.len()];
        merge.take_each(|time, tags, values| {
            batch.push_head(&mut numbers, time.nanos(), tags);
            columns.iter_mut().zip(values.drain(..)).for_each(|(column, value)| column.push(value));
        })?;
        batch.columns = kinds.iter().zip(columns).map(|(kind, values)| typed(kind.result_type(), values)).collect();
        Ok(batch)
    }
}

fn typed(field_type: FieldType, cells: Vec<Option<Value>>) -> Column {
    macro_rules! values {
        ($variant:ident) => {
            cells
                .into_iter()
                .map(|cell| if let Value::$variant(value) = cell? { Some(value.into()) } else { None })
                .collect()
        };
    }
    column_of_type!(field_type, values)
}
