//! Batches of rows on their way from a node to the router, in the answer's order. Rows are never out of order, and each
//! batch can be read without the others. No row is an object of its own in between.
//!
//! ```text
//! batch   = version:u8 kind:u8 keys:[bytes] groups:[str * group_by] count:u32 (rows | columns)
//! rows    = (order:i64 number:u32 cell*)*
//! columns = orders:words numbers:words (has_gaps:u8 present:u8* (words | str*))*
//! words   = base:u64 width:u8 (word - base)*
//! ```
//! Little-endian; `bytes` and `str` are `len:u32` and the bytes, `[…]` is `count:u32` and the items. `order` is the
//! time, or its bitwise complement when descending. If the plan groups by all tags but some, a group is a list of the
//! names and values of its tags, `[str]`. `number` is the index of the row's key if raw, else that of its group.
//!
//! The plan decides how many cells a row has, and of which kind. A raw cell is `present:u8` and the value if it is
//! present; the layouts of the others are beside `Cell::put`. A column has `present` for each row only if it has gaps,
//! and then the values that exist. The word of a signed integer has its highest bit flipped.

mod columns; // values of raw rows
mod numbers; // things that rows share
mod raw; // raw rows
mod read; // reads a batch row by row
mod write; // writes a batch row by row

use bytes::Bytes;
use meridian_types::limits;

pub(crate) use columns::column_of;
pub(crate) use raw::RawBatch;
pub(crate) use read::BatchReader;
pub(crate) use write::BatchWriter;

/// Limit on the rows of one batch.
pub const BATCH_ROWS_MAX: usize = 4_096;
/// Limit on the bytes of a batch with more than one row.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// Limit on the bytes of one encoded row. A larger row fails the query.
pub const ROW_BYTES_MAX: usize = limits::MESSAGE_BYTES_MAX - BATCH_BYTES_MAX;

const _: () = assert!(BATCH_BYTES_MAX < ROW_BYTES_MAX, "a row alone, with what surrounds it, fits a message");

const VERSION: u8 = 1;

/// The content and the layout of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BatchKind {
    Windows = 0,
    /// Routers and nodes of 0.1 have no other layout for raw rows.
    RawByRows = 1,
    RawByColumns = 2,
}

/// Encoded rows of one or more shards, in the answer's order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// Number of rows, from 1 to [`BATCH_ROWS_MAX`].
    pub rows: usize,
    /// The rows, for [`crate::Merge::push`]. About 1 MiB at most, unless one row alone is larger, and always less than
    /// 16 MiB.
    pub bytes: Bytes,
}
