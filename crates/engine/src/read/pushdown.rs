//! Applies conditions and aggregates of a query to a single chunk before its rows are merged. If the chunk's statistics
//! are enough for the aggregates, they are the answer. Otherwise the answer is the rows that fulfil the conditions.
//!
//! Only for chunks that overlap no other chunk of their series in time. Other chunks could add values to these rows or
//! overwrite them.

use meridian_query::{FieldStatistics, RowStatistics, StatisticsRule};
use meridian_types::Value;

use crate::block::{Corruption, OpenChunk, Projection};
use crate::chunk::Chunk;
use crate::field_column::FieldColumn;
use crate::read::conditions::Conditions;

/// The conditions and aggregates of a query that can be applied to single chunks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pushdown {
    pub(crate) conditions: Conditions,
    /// Decides whether statistics are enough for the aggregates. Has the columns that these read. `None` if the
    /// aggregates always need single rows.
    pub(crate) rule: Option<(StatisticsRule, Vec<Option<FieldColumn>>)>,
    /// Place of [`meridian_query::ROW_FIELD`] among those columns.
    pub(crate) row_field: Option<usize>,
    /// True if stale markers are absent. Statistics count them like any NaN, so a chunk with a NaN is then decoded.
    pub(crate) skips_stale_markers: bool,
}

/// The contribution of a chunk to an answer.
#[derive(Debug)]
pub(crate) enum ChunkAnswer {
    Rows(Chunk),
    /// Statistics of all rows.
    Statistics(RowStatistics),
    Nothing,
}

impl Pushdown {
    pub(crate) fn is_empty(&self) -> bool {
        self.conditions.is_empty() && self.rule.is_none()
    }

    /// Applies the query to a chunk. Statistics may be the answer only if `is_whole` is set: all rows are inside the
    /// query's range and none is deleted.
    pub(crate) fn apply(
        &self,
        chunk: &OpenChunk<'_>,
        projection: Projection<'_>,
        is_whole: bool,
    ) -> Result<ChunkAnswer, Corruption> {
        match self.statistics(chunk).filter(|_| is_whole) {
            Some(statistics) => Ok(ChunkAnswer::Statistics(statistics)),
            None => Ok(self.conditions.select(chunk, projection)?.map_or(ChunkAnswer::Nothing, ChunkAnswer::Rows)),
        }
    }

    /// Returns the statistics of the chunk, if they are enough for the aggregates.
    fn statistics(&self, chunk: &OpenChunk<'_>) -> Option<RowStatistics> {
        let (rule, columns) = self.rule.as_ref()?;
        let (first, last) = chunk.span();
        if !rule.is_one_window(first, last) {
            return None;
        }
        let statistics = |column: &Option<FieldColumn>| match column.filter(|column| chunk.has(*column)) {
            Some(column) => chunk.statistics(column).map(Some),
            None => Some(None),
        };
        let mut columns: Vec<Option<FieldStatistics>> = columns.iter().map(statistics).collect::<Option<_>>()?;
        if self.skips_stale_markers && columns.iter().flatten().any(FieldStatistics::has_nan) {
            return None;
        }
        if let Some(field) = self.row_field {
            let (count, is_there) = (chunk.rows() as u64, || Value::Bool(true));
            let (min, max, ends) = (is_there(), is_there(), Some((is_there(), is_there())));
            columns[field] = Some(FieldStatistics { count, numbers: count, min, max, ends, sum: None });
        }
        let suffices = columns.iter().any(Option::is_some) && rule.suffices(&columns);
        suffices.then_some(RowStatistics { first, last, columns })
    }
}
