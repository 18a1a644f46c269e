//! Reads some columns of a file row by row. For each it holds a dictionary, a page and a batch, never a row group.

use std::sync::Arc;

use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::DataType;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::RowGroupMetaData;

use super::cell::ParquetCell;
use super::columns::{ColumnKind, ColumnOrigin, InputColumn};
use super::pages::CheckedPages;
use super::source::ParquetFile;

/// Rows that are decoded at once.
const BATCH_ROWS: usize = 256;

type CellBatch = Vec<Option<ParquetCell>>;

/// A cursor over rows. It begins in front of the first.
pub(super) struct RowScan {
    file: Arc<ParquetFile>,
    columns: Vec<InputColumn>,
    next_group: usize,
    /// One for each column, in the open row group.
    chunks: Vec<ChunkDecoder>,
    /// Rows of the open row group that are not decoded yet.
    group_rows_left: usize,
    batches: Vec<CellBatch>,
    batch_rows: usize,
    /// Position of the current row in the batches.
    position: usize,
    row_number: u64,
}

impl RowScan {
    pub(super) fn new(file: &Arc<ParquetFile>, columns: Vec<InputColumn>) -> Self {
        Self {
            file: Arc::clone(file),
            columns,
            next_group: 0,
            chunks: Vec::new(),
            group_rows_left: 0,
            batches: Vec::new(),
            batch_rows: 0,
            position: 0,
            row_number: 0,
        }
    }

    /// Goes back in front of the first row.
    pub(super) fn rewind(&mut self) {
        *self = Self::new(&Arc::clone(&self.file), std::mem::take(&mut self.columns));
    }

    /// Moves to the next row, and returns its number from 1.
    pub(super) fn advance(&mut self) -> Result<Option<u64>> {
        self.position += 1;
        if self.position >= self.batch_rows {
            while self.group_rows_left == 0 {
                if self.next_group == self.file.footer.num_row_groups() {
                    return Ok(None);
                }
                self.open_group()?;
            }
            let rows = self.group_rows_left.min(BATCH_ROWS);
            self.batches = self.chunks.iter_mut().map(|chunk| chunk.decode(rows)).collect::<Result<_>>()?;
            self.group_rows_left -= rows;
            self.batch_rows = rows;
            self.position = 0;
        }
        self.row_number += 1;
        Ok(Some(self.row_number))
    }

    /// Returns the cells of the current row, in the order of the columns.
    pub(super) fn cells(&self) -> impl Iterator<Item = Option<&ParquetCell>> {
        self.batches.iter().map(|batch| batch[self.position].as_ref())
    }

    fn open_group(&mut self) -> Result<()> {
        let group = self.file.footer.row_group(self.next_group);
        self.chunks =
            self.columns.iter().map(|column| ChunkDecoder::open(&self.file, group, column)).collect::<Result<_>>()?;
        self.group_rows_left = group.num_rows().try_into()?;
        self.next_group += 1;
        Ok(())
    }
}

/// Source of the cells of one column in one row group.
enum ChunkDecoder {
    Stored(Box<ColumnReader>, ColumnKind),
    Constant(Option<ParquetCell>),
}

impl ChunkDecoder {
    fn open(file: &ParquetFile, group: &RowGroupMetaData, column: &InputColumn) -> Result<Self> {
        let leaf = match &column.origin {
            ColumnOrigin::Leaf(leaf) => *leaf,
            ColumnOrigin::Folder(value) => return Ok(Self::Constant(value.clone().map(ParquetCell::Text))),
        };
        let chunk = group.column(leaf);
        if chunk.num_values() != group.num_rows() {
            return Err(ParquetError::General(format!("column {:?} does not have one value a row", column.label)));
        }
        let reader = get_column_reader(chunk.column_descr_ptr(), Box::new(CheckedPages::open(file, group, leaf)?));
        Ok(Self::Stored(Box::new(reader), column.kind))
    }

    fn decode(&mut self, rows: usize) -> Result<CellBatch> {
        let (reader, kind) = match self {
            Self::Stored(reader, kind) => (&mut **reader, *kind),
            Self::Constant(cell) => return Ok(vec![cell.clone(); rows]),
        };
        match reader {
            ColumnReader::BoolColumnReader(reader) => read(reader, rows, ParquetCell::Boolean),
            ColumnReader::Int32ColumnReader(reader) => read(reader, rows, |value| ParquetCell::from_i32(value, kind)),
            ColumnReader::Int64ColumnReader(reader) => read(reader, rows, |value| ParquetCell::from_i64(value, kind)),
            ColumnReader::Int96ColumnReader(reader) => read(reader, rows, ParquetCell::from_int96),
            ColumnReader::FloatColumnReader(reader) => read(reader, rows, |value| ParquetCell::Float(value.into())),
            ColumnReader::DoubleColumnReader(reader) => read(reader, rows, ParquetCell::Float),
            ColumnReader::ByteArrayColumnReader(reader) => {
                read(reader, rows, |value| ParquetCell::from_bytes(value, kind))
            }
            ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                read(reader, rows, |value| ParquetCell::from_bytes(value.into(), kind))
            }
        }
    }
}

fn read<T: DataType>(
    reader: &mut ColumnReaderImpl<T>,
    rows: usize,
    convert: impl Fn(T::T) -> ParquetCell,
) -> Result<CellBatch> {
    let mut levels = Vec::with_capacity(rows);
    let mut values = Vec::with_capacity(rows);
    let (records, _, _) = reader.read_records(rows, Some(&mut levels), None, &mut values)?;
    if records != rows || levels.iter().any(|level| !matches!(level, 0 | 1)) {
        return Err(ParquetError::General("the pages of a column do not have the rows of their row group".into()));
    }
    // A required column has no levels.
    levels.resize(rows, 1);
    let mut cells = values.into_iter().map(convert);
    Ok(levels.into_iter().map(|level| if level == 1 { cells.next() } else { None }).collect())
}
