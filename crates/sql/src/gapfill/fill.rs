//! Makes the rows of all windows, one group at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, RecordBatch, UInt32Array,
};
use datafusion::arrow::compute::{cast, concat_batches, take};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use datafusion::physical_plan::{ExecutionPlan, collect};
use futures::{TryStreamExt, stream};
use meridian_types::Map;

/// The way in which a column gets values for the windows that lack one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Fill {
    pub(super) method: FillMethod,
    /// True if a window with NULL counts as one without a row. Otherwise its NULL is a value like any other.
    pub(super) skips_null: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FillMethod {
    /// The last value before.
    Previous,
    /// The value on the line between its neighbours, if both are numbers.
    Linear,
    /// In place of the values, true where none comes before.
    BeforeValues,
}

/// The columns: first the groups, then the aggregates, then one for each fill.
#[derive(Debug)]
pub(super) struct GapLayout {
    pub(super) schema: SchemaRef,
    pub(super) groups: usize,
    /// The group that has the starts of the windows.
    pub(super) time: usize,
    pub(super) starts: Vec<i64>,
    pub(super) fills: Vec<Fill>,
}

#[derive(Debug)]
pub(super) struct FilledRows {
    pub(super) input: Arc<dyn ExecutionPlan>,
    pub(super) layout: Arc<GapLayout>,
}

/// The rows of one group, by the starts of their windows.
type GroupRows = BTreeMap<i64, u32>;

impl PartitionStream for FilledRows {
    fn schema(&self) -> &SchemaRef {
        &self.layout.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (input, layout) = (Arc::clone(&self.input), Arc::clone(&self.layout));
        let batches = stream::once(async move {
            let rows = concat_batches(&input.schema(), &collect(Arc::clone(&input), context).await?)?;
            let groups = layout.groups_of(&rows)?.into_iter();
            Result::<_>::Ok(stream::iter(groups.map(move |group| layout.fill(&rows, &group))))
        });
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.layout.schema), batches.try_flatten()))
    }
}

impl GapLayout {
    fn groups_of(&self, rows: &RecordBatch) -> Result<Vec<GroupRows>> {
        let times = cast(rows.column(self.time), &DataType::Int64)?;
        // Without other groups, the windows exist even if no row does.
        let (mut numbers, mut groups) = (Map::default(), vec![GroupRows::new(); usize::from(self.groups == 1)]);
        for (row, time) in times.as_primitive::<Int64Type>().values().iter().enumerate() {
            let keys = (0..self.groups).filter(|place| *place != self.time);
            let key =
                keys.map(|place| ScalarValue::try_from_array(rows.column(place), row)).collect::<Result<Vec<_>>>()?;
            let next = numbers.len();
            let number = *numbers.entry(key).or_insert(next);
            groups.resize(groups.len().max(number + 1), GroupRows::new());
            groups[number].insert(*time, row as u32);
        }
        Ok(groups)
    }

    fn fill(&self, rows: &RecordBatch, group: &GroupRows) -> Result<RecordBatch> {
        // Rows before the start or after the finish keep their windows.
        let mut starts: Vec<i64> = self.starts.iter().chain(group.keys()).copied().collect();
        starts.sort();
        starts.dedup();
        let found: UInt32Array = starts.iter().map(|start| group.get(start).copied()).collect();
        let any: UInt32Array = starts.iter().map(|_| group.values().next().copied()).collect();
        let first_fill = rows.num_columns() - self.fills.len();
        let columns = rows.columns().iter().enumerate().map(|(place, column)| -> Result<ArrayRef> {
            Ok(match place.checked_sub(first_fill).map(|fill| self.fills[fill]) {
                None if place == self.time => cast(&Int64Array::from(starts.clone()), column.data_type())?,
                None if place < self.groups => take(column, &any, None)?,
                None => take(column, &found, None)?,
                Some(fill) => fill.apply(column, &found, &starts)?,
            })
        });
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns.collect::<Result<_>>()?)?)
    }
}

impl Fill {
    /// `found` has the row of each window, if it has one.
    fn apply(self, column: &ArrayRef, found: &UInt32Array, starts: &[i64]) -> Result<ArrayRef> {
        let counts = |row: &u32| !self.skips_null || column.is_valid(*row as usize);
        let rows: UInt32Array = found.iter().map(|row| row.filter(counts)).collect();
        let latest = rows.iter().scan(None, |last, row| {
            *last = row.or(*last);
            Some(*last)
        });
        Ok(match self.method {
            FillMethod::Previous => take(column, &latest.collect::<UInt32Array>(), None)?,
            FillMethod::BeforeValues => Arc::new(BooleanArray::from_iter(latest.map(|row| Some(row.is_none())))),
            FillMethod::Linear => {
                let known = Vec::from_iter((0..rows.len()).filter(|window| rows.is_valid(*window)));
                Arc::new(interpolate(starts, take(column, &rows, None)?.as_primitive::<Float64Type>(), &known))
            }
        })
    }
}

/// Fills the windows between those that are `known`.
fn interpolate(times: &[i64], values: &Float64Array, known: &[usize]) -> Float64Array {
    let mut filled: Vec<Option<f64>> = values.iter().collect();
    for &[from, to] in known.array_windows().filter(|[from, to]| values.is_valid(*from) && values.is_valid(*to)) {
        let (rise, run) = (values.value(to) - values.value(from), times[to].abs_diff(times[from]) as f64);
        for row in from + 1..to {
            filled[row] = Some(values.value(from) + rise * (times[row].abs_diff(times[from]) as f64 / run));
        }
    }
    filled.into()
}
