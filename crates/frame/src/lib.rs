//! Frames: the one form in which a batch of points travels from the writer that encodes it to the engine that applies
//! it.
//!
//! Pure: bytes in, values out. This crate never reads a clock or a file, never decides where a shard lives, and never
//! looks at a database or its catalogue. No bytes from a client, a peer or a disk make [`Frame::check`] panic, or take
//! more memory than it documents. Layout: `docs/internals/formats/frame.md`.

// In reading order: the content of a frame, building, checking and splitting it, and counting the values that are
// replaced within it; then the codecs that make columns small, and the instructions that make them fast.
mod table;

mod column;

mod blocks;

mod builder;

mod table_builder;

mod samples;

mod size;

mod write;

mod check;

mod peek;

mod reader;

mod split;

mod replaced;

pub mod codec;

pub mod cpu;

pub use builder::{FrameBuilder, Place, PushError};
pub use check::FrameError;
pub use column::{Column, Strings, Values};
pub use samples::SampleFrameBuilder;
pub use split::{RunPiece, SplitError};
pub use table::{
    Field, Frame, Run, SeriesRef, Table, measurement_check, series_check, series_check_after, series_check_of_all,
    shared_series_check,
};

/// The version of frames that clients send.
pub const VERSION: u8 = 2;
/// The version of frames that have [shared tables](Table::is_shared). Only routers send them.
const VERSION_SHARED: u8 = 3;

#[cfg(test)]
mod tests;
