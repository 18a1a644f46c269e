//! Writes a file front to back, in large pieces, and hashes it on the way.

use std::io;

use meridian_env::File;
use xxhash_rust::xxh3::Xxh3;

use super::layout;

/// Bytes that are written or read at a time, about. A write ends a little above this, and so mostly fits one piece of
/// [`File::write_bulk_at`].
pub(super) const IO_BYTES: usize = 240 << 10;

/// A file that is written in large pieces.
pub(crate) struct BufferedFile {
    file: Box<dyn File>,
    /// Bytes that are not written yet.
    pub(super) pending: Vec<u8>,
    written: u64,
    hasher: Xxh3,
}

impl BufferedFile {
    pub(crate) fn new(file: Box<dyn File>) -> Self {
        Self { file, pending: Vec::with_capacity(IO_BYTES), written: 0, hasher: Xxh3::new() }
    }

    /// Returns the offset of the next byte.
    pub(crate) fn offset(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    /// Appends one part with its checksum.
    pub(crate) fn part(&mut self, number: u64, put: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let (offset, start) = (self.offset(), self.pending.len());
        put(&mut self.pending);
        layout::put_checksum(number, offset, &mut self.pending, start);
        self.write_if_full()
    }

    pub(crate) fn write_if_full(&mut self) -> io::Result<()> {
        if self.pending.len() >= IO_BYTES { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> io::Result<()> {
        self.file.write_bulk_at(&self.pending, self.written)?;
        self.hasher.update(&self.pending);
        self.written += self.pending.len() as u64;
        self.pending.clear();
        // Frees the memory of one large series, instead of holding it to the end.
        self.pending.shrink_to(2 * IO_BYTES);
        Ok(())
    }

    /// Writes the rest and syncs the file. Returns its size and hash.
    pub(crate) fn finish(mut self) -> io::Result<(u64, u128)> {
        self.write()?;
        self.file.sync_data()?;
        Ok((self.written, self.hasher.digest128()))
    }
}

impl std::fmt::Debug for BufferedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BufferedFile").field("file", &self.file).field("written", &self.written).finish_non_exhaustive()
    }
}
