//! Entry points for fuzzing. Each decodes any bytes as one kind of file, and must return.

pub use crate::block::read_any as block;
use crate::manifest::Manifest;
pub use crate::series_file::fuzz::read_any as paged_names;
use crate::series_table;

/// Decodes a manifest. Returns its number of blocks.
pub fn manifest(bytes: &[u8]) -> Result<usize, String> {
    Manifest::decode(bytes).map(|manifest| manifest.blocks.len()).map_err(|error| error.to_string())
}

/// Decodes file `number` of a series table. Returns its number of series, or `None` if the bytes are no such file.
pub fn names(bytes: &[u8], number: u64) -> Option<usize> {
    series_table::decode(bytes, number).map(|names| names.len())
}
