//! Applies the conditions of a query to a single chunk. A chunk is left out if its statistics, or the columns that the
//! conditions test, show that no row fulfils them; then no other column is decoded. Otherwise single rows are left out.
//!
//! Only for chunks that overlap no other chunk of their series in time. Other chunks could add values to these rows or
//! overwrite them. The query tests all conditions again, so keeping a row is never wrong.

use meridian_query::Condition;

use crate::block::{Corruption, OpenChunk, Projection};
use crate::chunk::Chunk;
use crate::field_column::FieldColumn;
use crate::merge::MergedRows;

/// Conditions on columns, all of which must hold.
#[derive(Clone, Debug, Default)]
pub(crate) struct Conditions {
    list: Vec<(FieldColumn, Condition)>,
    /// The numbers of the columns that the conditions test, in order.
    columns: Vec<u16>,
}

impl Conditions {
    pub(crate) fn new(list: Vec<(FieldColumn, Condition)>) -> Self {
        let mut columns: Vec<u16> = list.iter().map(|(column, _)| column.number).collect();
        columns.sort_unstable();
        columns.dedup();
        Self { list, columns }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns the rows that fulfil all conditions, with the columns of `projection`, or `None` if no row does. The
    /// projection must have the columns that the conditions test.
    pub(crate) fn select(
        &self,
        chunk: &OpenChunk<'_>,
        projection: Projection<'_>,
    ) -> Result<Option<Chunk>, Corruption> {
        if self.is_empty() {
            return chunk.decode(projection).map(Some);
        }
        let may_hold = |(column, condition): &(FieldColumn, Condition)| {
            chunk.has(*column) && chunk.statistics(*column).is_none_or(|statistics| condition.may_hold(&statistics))
        };
        if !self.list.iter().all(may_hold) {
            return Ok(None);
        }
        let tested = MergedRows::whole(chunk.decode(Projection::Only(&self.columns))?);
        let rows = self.matching_rows(&tested);
        if rows.is_empty() {
            return Ok(None);
        }
        Ok(Some(chunk.decode(projection)?.select(&rows)))
    }

    /// Returns the indices of the rows that fulfil all conditions.
    fn matching_rows(&self, tested: &MergedRows) -> Vec<usize> {
        let mut kept = vec![true; tested.times().len()];
        for (column, condition) in &self.list {
            match tested.values(*column) {
                Some(values) => condition.narrow(&values, &mut kept),
                None => return Vec::new(),
            }
        }
        (0..kept.len()).filter(|row| kept[*row]).collect()
    }
}
