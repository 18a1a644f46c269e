//! Fetches the answer to a plan from the router, a batch at a time, and turns it into Arrow's arrays.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanArray, PrimitiveArray, RecordBatch, RecordBatchOptions, StringArray, UInt32Array, new_null_array,
};
use datafusion::arrow::buffer::{Buffer, NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{cast, take};
use datafusion::arrow::datatypes::{ArrowPrimitiveType, DataType, Float64Type, Int64Type, SchemaRef, UInt64Type};
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use meridian_query::{Plan, PlanBuilder};
use meridian_sql_wire::{ColumnBytes, FromWorker, RowsHead, ToWorker, split_rows};
use meridian_types::Failure;

use crate::error::external;
use crate::histograms;
use crate::link::unexpected;
use crate::table::StoredTable;

/// A plan for the shards, and the columns that are made of its answer.
#[derive(Clone, Debug)]
pub(crate) struct ShardScan {
    pub(crate) table: Arc<StoredTable>,
    /// `None` if the answer is known to be empty.
    pub(crate) plan: Option<Plan>,
    pub(crate) columns: Vec<ScanColumn>,
    pub(crate) schema: SchemaRef,
    /// True for aggregates without groups, which have a row of NULL if the shards have none.
    pub(crate) has_one_row: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum ScanColumn {
    /// The time of a row, or the start of its window.
    Time,
    Tag(String),
    /// A value column of the plan.
    Value(usize),
}

/// A scan that is being read. Dropping it cancels the rest.
pub(crate) struct ScanBatches {
    scan: ShardScan,
    /// The number of the scan in the request, once it has begun.
    number: Option<usize>,
    is_done: bool,
    lacks_row: bool,
}

pub(crate) fn build(plan: PlanBuilder) -> Result<Plan> {
    plan.build().map_err(|error| external(Failure::new(error.code(), error.to_string()).into()))
}

impl ShardScan {
    pub(crate) fn into_plan(
        self,
        projection: Option<&[usize]>,
        order: Option<LexOrdering>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = Arc::clone(&self.schema);
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![Arc::new(self)], projection, order, false, None)?))
    }

    pub(crate) fn batches(self) -> ScanBatches {
        ScanBatches { number: None, is_done: self.plan.is_none(), lacks_row: self.has_one_row, scan: self }
    }

    fn to_batch(&self, head: &RowsHead, body: &[u8]) -> Result<RecordBatch> {
        let (times, series, values) = split_rows(head, body).ok_or_else(unexpected)?;
        let series = UInt32Array::from_iter_values(series.as_chunks().0.iter().map(|bytes| u32::from_le_bytes(*bytes)));
        let arrays = self.columns.iter().zip(self.schema.fields()).map(|(column, field)| match column {
            ScanColumn::Time => to_array(ColumnBytes { present: &[], values: times, ends: &[] }, field.data_type()),
            ScanColumn::Value(place) => to_array(*values.get(*place).ok_or_else(unexpected)?, field.data_type()),
            ScanColumn::Tag(tag) => {
                let found =
                    head.tags.iter().map(|tags| tags.iter().find(|(name, value)| name == tag && !value.is_empty()));
                Ok(take(&StringArray::from_iter(found.map(|pair| pair.map(|pair| &pair.1))), &series, None)?)
            }
        });
        self.batch_of(arrays.collect::<Result<_>>()?, head.rows)
    }

    fn batch_of(&self, arrays: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)?)
    }
}

impl PartitionStream for ShardScan {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), futures::stream::iter(self.clone().batches())))
    }
}

impl ScanBatches {
    fn fetch(&mut self) -> Result<RecordBatch> {
        let (table, plan) = (&self.scan.table, self.scan.plan.as_ref().ok_or_else(unexpected)?);
        if self.number.is_none() {
            self.is_done = true;
            histograms::check_has_none(table, plan)?;
        }
        let (begins_in, body) = self.number.is_none().then(|| (table.database.clone(), plan.encode())).unzip();
        let number = *self.number.get_or_insert_with(|| {
            let mut scans = table.link.scans.lock();
            scans.push((plan.to_string(), 0));
            scans.len() - 1
        });
        self.is_done = true;
        let answer = table.link.ask(&FromWorker::Rows { scan: number as u32, begins_in }, &body.unwrap_or_default())?;
        let (ToWorker::Rows(head), body) = answer else { return Err(unexpected()) };
        table.link.scans.lock()[number].1 += head.rows;
        self.is_done = head.is_last;
        self.lacks_row &= head.rows == 0;
        if head.rows == 0 {
            Ok(RecordBatch::new_empty(Arc::clone(&self.scan.schema)))
        } else {
            self.scan.to_batch(&head, &body)
        }
    }
}

impl Iterator for ScanBatches {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        if !self.is_done {
            return Some(self.fetch());
        }
        let nulls = self.scan.schema.fields().iter().map(|field| new_null_array(field.data_type(), 1));
        std::mem::take(&mut self.lacks_row).then(|| self.scan.batch_of(nulls.collect(), 1))
    }
}

impl Drop for ScanBatches {
    fn drop(&mut self) {
        if let Some(number) = self.number.filter(|_| !self.is_done) {
            // If the router has gone, the next message fails as well.
            drop(self.scan.table.link.send(&FromWorker::Close(number as u32), &[]));
        }
    }
}

fn to_array(column: ColumnBytes<'_>, data_type: &DataType) -> Result<ArrayRef> {
    fn numbers<T: ArrowPrimitiveType>(
        bytes: &[u8],
        nulls: Option<NullBuffer>,
        read: fn([u8; 8]) -> T::Native,
    ) -> ArrayRef {
        Arc::new(PrimitiveArray::<T>::new(bytes.as_chunks().0.iter().map(|bytes| read(*bytes)).collect(), nulls))
    }
    let ColumnBytes { present, values, ends } = column;
    let nulls = (!present.is_empty()).then(|| present.iter().map(|is_there| *is_there != 0).collect());
    Ok(match data_type {
        // Arrow sorts a NaN by its sign, and SQL puts all after the numbers.
        DataType::Float64 => numbers::<Float64Type>(values, nulls, |bytes| {
            Some(f64::from_le_bytes(bytes)).filter(|value| !value.is_nan()).unwrap_or(f64::NAN)
        }),
        DataType::UInt64 => numbers::<UInt64Type>(values, nulls, u64::from_le_bytes),
        DataType::Boolean => Arc::new(BooleanArray::new(values.iter().map(|value| *value != 0).collect(), nulls)),
        DataType::Utf8 => {
            let ends = ends.as_chunks().0.iter().map(|bytes| i32::from_le_bytes(*bytes));
            let offsets = OffsetBuffer::new([0].into_iter().chain(ends).collect());
            Arc::new(StringArray::try_new(offsets, Buffer::from(values), nulls)?)
        }
        // Integers, counts and times.
        other => cast(&numbers::<Int64Type>(values, nulls, i64::from_le_bytes), other)?,
    })
}
