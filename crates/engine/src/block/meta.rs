//! The manifest's metadata of a block file.

use std::io;
use std::path::Path;

use meridian_env::File;
use meridian_types::DatabaseId;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::body::Corruption;
use super::layout::{self, FOOTER_BYTES, Footer, HEADER_BYTES, HeaderError};
use super::{BlockError, buffered_file::IO_BYTES};
use crate::format::FileFormat;

/// The manifest's metadata of a block file. A block without series has a `time_min` above its `time_max`. Such a block
/// is never put to use.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct BlockMeta {
    /// Never reused. Seeds every checksum in the file.
    pub(crate) number: u64,
    /// The database of all points.
    pub(crate) database: DatabaseId,
    /// Size of the file.
    pub(crate) bytes: u64,
    /// 128-bit xxh3 of the whole file.
    pub(crate) hash: u128,
    /// Number of series.
    pub(crate) series: u32,
    /// Number of rows of all series.
    pub(crate) rows: u64,
    /// Number of values in all rows.
    pub(crate) points: u64,
    /// Time of the earliest row.
    pub(crate) time_min: i64,
    /// Time of the latest row.
    pub(crate) time_max: i64,
}

impl BlockMeta {
    /// Reads the metadata from the file itself, when there is no manifest. `name` is for errors.
    pub(crate) fn of_file(file: &dyn File, name: &Path) -> Result<Self, BlockError> {
        let damaged =
            |offset, what| BlockError::Damaged { file: name.to_owned(), offset, what: Corruption::Layout(what) };
        let bytes = file.len()?;
        let Some(footer_at) = bytes.checked_sub(FOOTER_BYTES as u64).filter(|at| *at >= HEADER_BYTES as u64) else {
            return Err(damaged(0, "invalid footer"));
        };
        let (number, database, _) = read_header(file, name)?;
        let mut footer = [0; FOOTER_BYTES];
        file.read_exact_at(&mut footer, footer_at)?;
        let footer =
            Footer::take(number, footer_at, &footer).ok_or_else(|| damaged(footer_at, "invalid block header"))?;
        let Footer { series, rows, points, time_min, time_max, .. } = footer;
        let hash = hash(file, bytes)?;
        Ok(Self { number, database, bytes, hash, series, rows, points, time_min, time_max })
    }
}

/// Reads the number, the database and the format of a file.
pub(super) fn read_header(file: &dyn File, name: &Path) -> Result<(u64, DatabaseId, FileFormat), BlockError> {
    let mut header = [0; HEADER_BYTES];
    file.read_exact_at(&mut header, 0)?;
    let file = name.to_owned();
    layout::take_header(&header).map_err(|error| match error {
        HeaderError::Version(version) => BlockError::Version { file, version },
        HeaderError::Damaged => {
            BlockError::Damaged { file, offset: 0, what: Corruption::Layout("invalid block header") }
        }
    })
}

/// Hashes the first `bytes` bytes.
pub(crate) fn hash(file: &dyn File, bytes: u64) -> io::Result<u128> {
    let mut hasher = Xxh3::new();
    let mut buffer = vec![0; bytes.min(IO_BYTES as u64) as usize];
    let mut at = 0;
    while at < bytes {
        let piece = &mut buffer[..(bytes - at).min(IO_BYTES as u64) as usize];
        file.read_exact_at(piece, at)?;
        hasher.update(piece);
        at += piece.len() as u64;
    }
    Ok(hasher.digest128())
}
