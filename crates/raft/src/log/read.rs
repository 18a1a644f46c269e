//! Reads one segment, commit by commit. Decides if unreadable bytes were damaged or torn.
//!
//! This code never writes, and never relies on a length before it was compared with the size of the file.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use meridian_env::{File, Halt};

use super::index::Location;
use super::record::{CommitHeader, DecodeError, Key, Record, SECTOR, first_record};
use super::segment::{Header, PIECE_BYTES};

/// An open segment file, with its header.
#[derive(Debug)]
pub(super) struct SegmentFile {
    pub(super) header: Header,
    pub(super) file: Arc<dyn File>,
    pub(super) len: u64,
    pub(super) path: PathBuf,
}

impl SegmentFile {
    pub(super) fn name(&self) -> std::path::Display<'_> {
        self.path.display()
    }

    /// Makes the halt for damage at `offset`.
    pub(super) fn damaged(&self, offset: u64, what: impl std::fmt::Display) -> Halt {
        Halt::data_lost(format_args!("log segment {} is corrupt at byte {offset}: {what}", self.name()))
    }
}

/// A complete group commit.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) records: Vec<(Key, Record, Location)>,
    /// Offset of the next commit.
    pub(super) end: u64,
}

/// Reads the commit at `offset`, if there is a complete one that ends before `limit`.
pub(super) fn read_commit(segment: &SegmentFile, offset: u64, limit: u64) -> Result<Option<Commit>, Halt> {
    let io = |error| Halt::io(format_args!("reading {} at byte {offset}", segment.name()), &error);
    let room = limit - offset;
    if room < SECTOR {
        return Ok(None);
    }
    let number = segment.header.number;
    let mut sector = [0; SECTOR as usize];
    segment.file.read_exact_at(&mut sector, offset).map_err(io)?;
    let Some(header) = CommitHeader::decode(number, offset, &sector).filter(|header| header.span() <= room) else {
        return Ok(None);
    };
    // The filter above has checked that the length is within the file.
    let mut body = vec![0; header.length as usize];
    segment.file.read_exact_at(&mut body, first_record(offset)).map_err(io)?;
    let mut rest = Bytes::from(body);
    let mut records = Vec::new();
    while !rest.is_empty() {
        let at = first_record(offset) + u64::from(header.length) - rest.len() as u64;
        match Record::decode(number, &mut rest) {
            Ok((key, record)) => records.push((key, record, Location { segment: number, offset: at })),
            Err(DecodeError::Damaged) => return Ok(None),
            Err(foreign) => return Err(Halt::new(format!("{} at byte {at}: {foreign}", segment.name()))),
        }
    }
    if records.len() != header.count as usize {
        return Ok(None);
    }
    Ok(Some(Commit { records, end: offset + header.span() }))
}

/// Searches the bytes after `damage` for a witness: a commit that was written when `damage` was known to be synced.
/// Returns its offset.
pub(super) fn find_witness(segment: &SegmentFile, damage: u64) -> Result<Option<u64>, Halt> {
    find_commit(segment, damage, |header| header.synced_upto > damage)
}

/// True if no part of the file can be read as a part of its segment. Then the segment was never in use, and its first
/// write was not torn, either.
pub(super) fn is_untouched(unreadable: &SegmentFile) -> Result<bool, Halt> {
    let mut sector = [0; SECTOR as usize];
    let header = unreadable.file.read_exact_at(&mut sector[..SECTOR.min(unreadable.len) as usize], 0);
    header.map_err(|error| Halt::io(format_args!("reading {}", unreadable.name()), &error))?;
    Ok(sector.iter().all(|byte| *byte == 0) && find_commit(unreadable, 0, |_| true)?.is_none())
}

/// Searches the bytes after `behind` for a commit header that `is_it` accepts. Returns its offset.
fn find_commit(segment: &SegmentFile, behind: u64, is_it: impl Fn(&CommitHeader) -> bool) -> Result<Option<u64>, Halt> {
    let mut chunk = vec![0; PIECE_BYTES];
    let mut offset = behind + SECTOR;
    while offset + CommitHeader::BYTES as u64 <= segment.len {
        let len = (segment.len - offset).min(PIECE_BYTES as u64) as usize;
        segment
            .file
            .read_exact_at(&mut chunk[..len], offset)
            .map_err(|error| Halt::io(format_args!("reading {} at byte {offset}", segment.name()), &error))?;
        for (sector, at) in chunk[..len].chunks(SECTOR as usize).zip((offset..).step_by(SECTOR as usize)) {
            let header = CommitHeader::decode(segment.header.number, at, sector);
            if header.is_some_and(|header| is_it(&header)) {
                return Ok(Some(at));
            }
        }
        offset += len as u64;
    }
    Ok(None)
}
