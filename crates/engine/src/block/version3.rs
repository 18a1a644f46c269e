//! The parts in which version 3 of a block differs from version 2: headers of variable length, dense columns, and
//! times that are stored once for all series that have them. Layout: `docs/internals/formats/block.md`.

pub(super) mod body;
pub(super) mod index;
pub(super) mod shared_times;
