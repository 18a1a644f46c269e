//! Positional reads for the library, and the translation of its errors. No range is allocated unless the file has it.

use std::io::{self, BufReader};
use std::sync::Arc;

use bytes::Bytes;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader, ParquetStatisticsPolicy};
use parquet::file::reader::{ChunkReader, FileReader as _, Length, SerializedFileReader};
use parquet::file::serialized_reader::ReadOptionsBuilder;

use crate::TableReadError;
use crate::source::{FileCursor, ReadAt};

/// A file with its footer.
pub(super) struct ParquetFile {
    pub(super) bytes: Arc<FileCursor>,
    pub(super) footer: ParquetMetaData,
}

impl ParquetFile {
    pub(super) fn open(file: Arc<dyn ReadAt>) -> Result<Self> {
        let options = ReadOptionsBuilder::new()
            .with_column_stats_policy(ParquetStatisticsPolicy::SkipAll)
            .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll);
        let bytes = FileCursor::new(file);
        let footer = match SerializedFileReader::new_with_options(bytes.clone(), options.build()) {
            Ok(reader) => reader.metadata().clone(),
            Err(error) => mended_footer(&bytes).ok_or(error)?,
        };
        let rows: i128 = footer.row_groups().iter().map(|group| i128::from(group.num_rows())).sum();
        let promised = footer.file_metadata().num_rows();
        if rows < promised.into() {
            return Err(ParquetError::General(format!("its row groups have {rows} of {promised} rows")));
        }
        Ok(Self { bytes: Arc::new(bytes), footer })
    }
}

fn mended_footer(file: &FileCursor) -> Option<ParquetMetaData> {
    const TAIL_BYTES: usize = 8;
    let end = file.len().checked_sub(TAIL_BYTES as u64)?;
    let length = u32::from_le_bytes(*file.get_bytes(end, TAIL_BYTES).ok()?.strip_suffix(b"PAR1")?.first_chunk()?);
    let mut footer = Vec::from(file.get_bytes(end.checked_sub(length.into())?, length as usize).ok()?);
    super::footer::mend(&mut footer).then(|| ParquetMetaDataReader::decode_metadata(&footer).ok())?
}

impl Length for FileCursor {
    fn len(&self) -> u64 {
        self.file.size()
    }
}

impl ChunkReader for FileCursor {
    type T = BufReader<Self>;

    fn get_read(&self, offset: u64) -> Result<Self::T> {
        Ok(BufReader::new(Self { offset, ..self.clone() }))
    }

    fn get_bytes(&self, offset: u64, length: usize) -> Result<Bytes> {
        if length as u64 > self.len().saturating_sub(offset) {
            return Err(ParquetError::EOF(format!(
                "{length} bytes at offset {offset} extend past the end of the file"
            )));
        }
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes.into())
    }
}

impl From<ParquetError> for TableReadError {
    fn from(error: ParquetError) -> Self {
        let cause = match error {
            // Decompressors report damage as I/O errors too, but without a code of the operating system.
            ParquetError::External(cause) => match cause.downcast_ref().and_then(io::Error::raw_os_error) {
                Some(code) => return Self::Io(io::Error::from_raw_os_error(code)),
                None => cause.to_string(),
            },
            ParquetError::General(cause) | ParquetError::EOF(cause) | ParquetError::NYI(cause) => cause,
            other => other.to_string(),
        };
        Self::refused(
            format!("the Parquet file is truncated or corrupt: {cause}"),
            "copy the file again, or export it again",
        )
    }
}
