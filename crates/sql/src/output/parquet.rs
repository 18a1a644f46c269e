//! A Parquet file, sent a row group at a time. Types that it has no plain column for become text.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::{DataFusionError, Result};
use jiff::tz::TimeZone;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as PhysicalType};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;

use super::cell::{Cell, plain_columns};
use super::{Encoder, distinct_names};

const GROUP_ROWS: usize = 1 << 16;

pub(super) struct ParquetEncoder {
    writer: SerializedFileWriter<Vec<u8>>,
    /// The columns of each batch of the next row group.
    batches: Vec<Vec<ArrayRef>>,
    rows: usize,
}

fn failed(error: ParquetError) -> DataFusionError {
    DataFusionError::External(error.into())
}

impl ParquetEncoder {
    pub(super) fn new(schema: &Schema) -> Result<Self> {
        let columns = distinct_names(schema).into_iter().zip(schema.fields()).map(|(name, field)| {
            let (physical, logical) = match field.data_type() {
                DataType::Boolean => (PhysicalType::BOOLEAN, None),
                DataType::UInt64 => (PhysicalType::INT64, Some(LogicalType::integer(64, false))),
                DataType::Timestamp(_, zone) => {
                    (PhysicalType::INT64, Some(LogicalType::timestamp(zone.is_some(), TimeUnit::NANOS)))
                }
                DataType::Date32 | DataType::Date64 => (PhysicalType::INT32, Some(LogicalType::Date)),
                other if other.is_integer() => (PhysicalType::INT64, None),
                other if other.is_numeric() => (PhysicalType::DOUBLE, None),
                _ => (PhysicalType::BYTE_ARRAY, Some(LogicalType::String)),
            };
            let column = Type::primitive_type_builder(&name, physical).with_repetition(Repetition::OPTIONAL);
            column.with_logical_type(logical).build().map(Arc::new).map_err(failed)
        });
        let root =
            Type::group_type_builder("schema").with_fields(columns.collect::<Result<_>>()?).build().map_err(failed)?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let writer = SerializedFileWriter::new(Vec::new(), Arc::new(root), Arc::new(properties)).map_err(failed)?;
        Ok(Self { writer, batches: Vec::new(), rows: 0 })
    }

    fn write_group(&mut self) -> std::result::Result<(), ParquetError> {
        let (batches, mut group) = (std::mem::take(&mut self.batches), self.writer.next_row_group()?);
        let mut place = 0;
        while let Some(mut column) = group.next_column()? {
            batches.iter().try_for_each(|batch| write_column(column.untyped(), &batch[place]))?;
            column.close()?;
            place += 1;
        }
        self.rows = 0;
        group.close().map(drop)
    }
}

fn write_column(writer: &mut ColumnWriter<'_>, array: &ArrayRef) -> std::result::Result<(), ParquetError> {
    fn write<T: parquet::data_type::DataType>(
        writer: &mut ColumnWriterImpl<'_, T>,
        array: &ArrayRef,
        convert: fn(Cell<'_>) -> Option<T::T>,
    ) -> std::result::Result<(), ParquetError> {
        let levels: Vec<i16> = (0..array.len()).map(|row| array.is_valid(row).into()).collect();
        let values = (0..array.len()).filter_map(|row| Cell::at(array, row)).map(convert).collect::<Option<Vec<_>>>();
        let values =
            values.ok_or_else(|| ParquetError::General("a value does not fit its column: cast it to text".into()))?;
        writer.write_batch(&values, Some(&levels), None).map(drop)
    }
    match writer {
        ColumnWriter::BoolColumnWriter(writer) => write(writer, array, |cell| Some(matches!(cell, Cell::Bool(true)))),
        ColumnWriter::Int32ColumnWriter(writer) => {
            write(writer, array, |cell| if let Cell::Date(days) = cell { Some(days) } else { None })
        }
        ColumnWriter::Int64ColumnWriter(writer) => write(writer, array, |cell| match cell {
            Cell::Int(value) => Some(value),
            Cell::Time(nanos, _) => nanos.try_into().ok(),
            other => other.to_text(&TimeZone::UTC).parse().ok().map(u64::cast_signed),
        }),
        ColumnWriter::DoubleColumnWriter(writer) => write(writer, array, |cell| match cell {
            Cell::Float(value) => Some(value),
            other => other.to_text(&TimeZone::UTC).parse().ok(),
        }),
        ColumnWriter::ByteArrayColumnWriter(writer) => {
            write(writer, array, |cell| Some(cell.to_text(&TimeZone::UTC).into_bytes().into()))
        }
        _ => unreachable!("the schema has no other types"),
    }
}

impl Encoder for ParquetEncoder {
    fn rows(&mut self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        self.batches.push(plain_columns(batch)?);
        self.rows += batch.num_rows();
        if self.rows >= GROUP_ROWS {
            self.write_group().map_err(failed)?;
            out.append(self.writer.inner_mut());
        }
        Ok(())
    }

    fn end(&mut self, out: &mut Vec<u8>) -> Result<()> {
        if self.rows > 0 {
            self.write_group().map_err(failed)?;
        }
        self.writer.finish().map_err(failed)?;
        out.append(self.writer.inner_mut());
        Ok(())
    }
}
