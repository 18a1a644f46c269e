//! Positional reads for the library, and the translation of its errors. No range is allocated unless the file has it.

use std::io::{self, BufReader, Read};
use std::sync::Arc;

use bytes::Bytes;
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader, Length};

use crate::TableReadError;

/// A file that can be read at any position. Parquet has its index at the end.
pub trait ReadAt: Send + Sync {
    /// Returns the length in bytes.
    fn size(&self) -> u64;

    /// Fills `buffer` with the bytes from `offset` on.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl ReadAt for Bytes {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.get(offset as usize..).unwrap_or_default().read_exact(buffer)
    }
}

/// A [`ReadAt`] with a position.
#[derive(Clone)]
pub(super) struct FileCursor {
    file: Arc<dyn ReadAt>,
    offset: u64,
}

impl FileCursor {
    pub(super) fn new(file: Arc<dyn ReadAt>) -> Self {
        Self { file, offset: 0 }
    }
}

impl Read for FileCursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.len().saturating_sub(self.offset).min(buffer.len() as u64);
        self.file.read_exact_at(&mut buffer[..count as usize], self.offset)?;
        self.offset += count;
        Ok(count as usize)
    }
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
            return Err(ParquetError::EOF(format!("{length} bytes at offset {offset} end behind the file")));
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
            format!("the Parquet file is damaged or incomplete: {cause}"),
            "copy the file again, or have its program write it again",
        )
    }
}
