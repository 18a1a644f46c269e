//! Block files: the sealed rows of one database and one span of time, series by series, immutable once written. Layout:
//! `docs/internals/formats/block.md`.
//!
//! - `writer` writes blocks. `body` encodes and decodes the columns of a chunk, and `layout` the parts of fixed shape
//!   around the chunks.
//! - `reader` finds and reads the chunks of single series. `scan` reads all series, one after the other. Both read
//!   through a `read_buffer`. `presence` finds out which series have rows.
//! - An `object` is a block in the cold store.
//! - `open_chunk` is a verified chunk before its columns are decoded. An `encoded_chunk` is kept without being decoded.
//! - A `shared_chunk` has the rows of many small series.
//! - `version3` has the layouts of the newer format, with numbers as `varint` and columns that may be `dense`.
//!
//! Blocks are written and read in jobs that may wait for a disk. No byte is ever written twice, and no byte is used
//! before its checksum was compared. A block does not know which blocks are newer. Any bytes in a file give rows or a
//! [`BlockError`].

mod body;
mod buffered_file;
mod dense;
mod encoded_chunk;
mod layout;
mod meta;
mod number_lists;
mod object;
mod open_chunk;
mod presence;
mod read_buffer;
mod reader;
mod scan;
mod shared_chunk;
mod statistics;
mod varint;
mod version3;
mod writer;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) use body::{Corruption, Projection};
pub(crate) use buffered_file::BufferedFile;
pub(crate) use encoded_chunk::EncodedChunk;
pub(crate) use layout::{put_checksum, verify as verify_part};
pub(crate) use meta::{BlockMeta, hash as hash_file};
pub(crate) use object::ObjectIndex;
pub(crate) use open_chunk::OpenChunk;
pub(crate) use presence::{Precision, VisibleTimes};
pub(crate) use reader::{Block, ChunkLocation, Cursor, FoundChunk};
pub(crate) use scan::BlockScan;
pub(crate) use shared_chunk::SharedRows;
pub(crate) use varint::put as put_varint;
pub(crate) use writer::{BlockWriter, ChunkInput};

/// Rows of one chunk, at most.
pub(crate) const CHUNK_ROWS_MAX: usize = meridian_frame::codec::VALUES_MAX;

/// The reason why a block cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BlockError {
    /// The disk failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The bytes are not as they were written. This replica must be replaced.
    #[error("block {} is corrupt at byte {offset}: {what}", file.display())]
    Damaged {
        /// The file.
        file: PathBuf,
        /// Start of the damaged part.
        offset: u64,
        /// The damage.
        what: Corruption,
    },
    /// This program does not know the version of the file.
    #[error("block {} has version {version}, and this program reads versions 2 and 3", file.display())]
    Version {
        /// The file.
        file: PathBuf,
        /// The version of the file.
        version: u8,
    },
}

/// Reads any `bytes` as a block file, and as the body of one chunk. Returns the number of points, or an error text. For
/// fuzzing.
pub fn read_any(bytes: &[u8]) -> Result<u64, String> {
    let name = PathBuf::from("memory");
    // Also decodes the bytes without their checksums, which keep most random bytes away from the decoder.
    body::decode_any(bytes);
    let open = || {
        let file: Arc<dyn meridian_env::File> =
            Arc::new(meridian_env::MemoryFile(bytes::Bytes::copy_from_slice(bytes)));
        let meta = BlockMeta::of_file(&*file, &name)?;
        let block = Block::from_file(file, &name, &meta)?;
        block.verify()?;
        Ok(block.meta().points)
    };
    open().map_err(|error: BlockError| error.to_string())
}

#[cfg(test)]
mod tests;
