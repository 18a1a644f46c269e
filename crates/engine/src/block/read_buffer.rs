//! A read-ahead buffer for block files. Reading a file from front to back takes few large reads, and no byte is read
//! twice.
//!
//! Never allocates more than the file has.

use std::io;

use meridian_env::File;

use super::version3::shared_times::TimesCache;

/// Bytes that are read with shared times. Those of the next chunks are mostly among them.
const TIMES_AHEAD_BYTES: u64 = 4 << 10;

/// The bytes that were read last.
#[derive(Debug)]
pub(super) struct ReadBuffer {
    /// Bytes that are read at a time, at least. Near the end of the range they may be fewer.
    ahead: u64,
    /// True if reads fail with `WouldBlock` instead of waiting for the disk.
    pub(super) cached_only: bool,
    offset: u64,
    bytes: Vec<u8>,
    /// Made when the first chunk refers to the times of another.
    times: Option<Box<(Self, TimesCache)>>,
}

impl ReadBuffer {
    pub(super) fn new(ahead: u64) -> Self {
        Self { ahead, cached_only: false, offset: 0, bytes: Vec::new(), times: None }
    }

    /// Returns a second buffer for shared times, which lie elsewhere in the file, and those that were read last.
    pub(super) fn for_times(&mut self) -> (&mut Self, &mut TimesCache) {
        let times = self.times.get_or_insert_with(|| Box::new((Self::new(TIMES_AHEAD_BYTES), TimesCache::default())));
        times.0.cached_only = self.cached_only;
        (&mut times.0, &mut times.1)
    }

    /// Returns the `bytes` bytes at `offset`. Reads ahead up to `end`, which must not be before the end of these bytes.
    pub(super) fn get(&mut self, file: &dyn File, offset: u64, bytes: u64, end: u64) -> io::Result<&[u8]> {
        let held = self.offset..self.offset + self.bytes.len() as u64;
        if !(held.start <= offset && offset + bytes <= held.end) {
            let wanted = bytes.max(self.ahead.min(end.saturating_sub(offset)));
            self.bytes.resize(wanted as usize, 0);
            let read = match self.cached_only {
                true if file.read_cached(&mut self.bytes, offset) => Ok(()),
                true => Err(io::ErrorKind::WouldBlock.into()),
                false => file.read_exact_at(&mut self.bytes, offset),
            };
            if let Err(error) = read {
                self.bytes.clear();
                return Err(error);
            }
            self.offset = offset;
        }
        Ok(&self.bytes[(offset - self.offset) as usize..][..bytes as usize])
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::MemoryFile;

    use super::*;

    #[test]
    fn bytes_outside_the_page_cache_are_not_waited_for() {
        let (file, mut buffer) = (MemoryFile("block".into()), ReadBuffer::new(0));
        buffer.cached_only = true;
        assert_eq!(buffer.get(&file, 0, 5, 5).map_err(|error| error.kind()), Err(io::ErrorKind::WouldBlock));
        buffer.cached_only = false;
        assert_eq!(buffer.get(&file, 0, 5, 5).expect("read"), b"block");
    }
}
