//! Segment files: their names, their header, how they are prepared, and how they are put into use. Layout:
//! docs/internals/formats/log.md.
//!
//! Runs inside jobs of `Work`. A segment number is never reused. A reused file still holds bytes of its earlier
//! segment, and with the same number they could be read as bytes of the new one.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use meridian_env::{Disk, File, Halt, Open, is_full};
use meridian_types::Mutant;

use super::index::GroupMetadata;
use super::record::{Key, Record, SECTOR, commit_span, encode_commit};

const MAGIC: [u8; 4] = *b"MLOG";
const VERSION: u32 = 1;
const CRC_AT: usize = SECTOR as usize - 4;
/// Bytes that are read at a time when a whole file is read.
pub(super) const PIECE_BYTES: usize = 1 << 20;

/// Header of a segment, in its first sector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Header {
    /// Number of the segment, as in its file name.
    pub(super) number: u64,
    /// Number of the segment that was in use before; 0 if this is the first.
    pub(super) previous: u64,
    /// Offset at which that segment ends. All of it was synced before this header was written.
    pub(super) previous_end: u64,
    /// Bytes that were reserved and synced before the first use. A shorter file has lost some of them.
    pub(super) reserved: u64,
}

/// Content of a first sector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum FirstSector {
    /// Header of a segment in use.
    Used(Header),
    /// All zeros, torn or damaged. The rest of the file tells which.
    Unreadable,
}

impl Header {
    fn encode(&self) -> [u8; SECTOR as usize] {
        let mut bytes = [0; SECTOR as usize];
        let mut out = &mut bytes[..];
        out.put_slice(&MAGIC);
        out.put_u32_le(VERSION);
        out.put_u64_le(self.number);
        out.put_u64_le(self.previous);
        out.put_u64_le(self.previous_end);
        out.put_u64_le(self.reserved);
        let crc = crc32c::crc32c(&bytes[..CRC_AT]);
        bytes[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    fn decode(sector: &[u8; SECTOR as usize]) -> Result<FirstSector, u32> {
        let (covered, crc) = sector.split_at(CRC_AT);
        if crc != crc32c::crc32c(covered).to_le_bytes() || covered[..4] != MAGIC {
            return Ok(FirstSector::Unreadable);
        }
        let mut fields = &covered[4..];
        let version = fields.get_u32_le();
        if version != VERSION {
            return Err(version);
        }
        Ok(FirstSector::Used(Self {
            number: fields.get_u64_le(),
            previous: fields.get_u64_le(),
            previous_end: fields.get_u64_le(),
            reserved: fields.get_u64_le(),
        }))
    }
}

/// Returns the path of segment `number`.
pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}.seg"))
}

/// Returns the path of a retired file: it belonged to the removed segment `number`, and is kept until another segment
/// reuses it.
pub(super) fn retired_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}.old"))
}

/// Returns the segment number in a file name; `None` for other files.
pub(super) fn number_of(name: &str) -> Option<u64> {
    number_before(name, ".seg")
}

/// Returns the segment number in the name of a retired file; `None` for other files.
pub(super) fn retired_number_of(name: &str) -> Option<u64> {
    number_before(name, ".old")
}

fn number_before(name: &str, suffix: &str) -> Option<u64> {
    let digits = name.strip_suffix(suffix)?;
    let is_number = digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit());
    is_number.then(|| digits.parse().ok()).flatten().filter(|number| *number != 0)
}

/// Reads the first sector of segment `number`. Fails if it belongs to another version or to another segment.
pub(super) fn read_first_sector(file: &dyn File, path: &Path, number: u64) -> Result<FirstSector, Halt> {
    let mut sector = [0; SECTOR as usize];
    match file.read_exact_at(&mut sector, 0) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(FirstSector::Unreadable),
        Err(error) => return Err(Halt::io(format_args!("reading {}", path.display()), &error)),
        Ok(()) => {}
    }
    match Header::decode(&sector) {
        Err(version) => Err(Halt::new(format!(
            "{} has log format version {version}, this binary reads version {VERSION}: run the version that wrote it",
            path.display()
        ))),
        Ok(FirstSector::Used(header)) if header.number != number => Err(Halt::new(format!(
            "{} holds segment {}: files were renamed or swapped; put each back under its own name",
            path.display(),
            header.number
        ))),
        Ok(first) => Ok(first),
    }
}

/// Reason why a segment could not be prepared.
#[derive(Debug)]
pub(super) enum PrepareError {
    /// There is no disk space. The partial file was removed.
    Full(io::Error),
    /// There was another error.
    Failed(Halt),
}

/// A segment that is being prepared is synced whenever it has grown by this many bytes. If the disk's own cache had
/// more to write at once, commits would have to wait.
const SYNC_BYTES: u64 = 1 << 20;

/// Prepares the first `to` of `of` bytes of segment `number`. Nothing in them can be read as a part of the segment.
/// Once all `of` bytes are there, the file is durable under its name, and not in use yet. `spare` is the segment's
/// file, if it exists already.
pub(super) fn prepare(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    (to, of): (u64, u64),
    spare: Option<Arc<dyn File>>,
) -> Result<Arc<dyn File>, PrepareError> {
    let path = path(dir, number);
    let halt = |error: &io::Error| PrepareError::Failed(Halt::io(format_args!("preparing {}", path.display()), error));
    let make = || {
        let file = match spare {
            Some(file) => file,
            None => Arc::from(disk.open(&path, Open::Create)?),
        };
        if to == of && file.len()? == of {
            // After a failed sync the file may be shorter on disk than it seems. This write makes its length durable.
            file.write_at(&[0], of - 1)?;
        }
        file.reserve_zeroed(to)?;
        if to == of || to.is_multiple_of(SYNC_BYTES) {
            file.sync_data()?;
        }
        if to == of && !Mutant::SkipDirectorySync.is_planted() {
            disk.sync_dir(dir)?;
        }
        Ok(file)
    };
    match make() {
        Ok(file) => Ok(file),
        Err(error) if is_full(&error) => {
            disk.remove(&path).or_else(unless_missing).map_err(|left| halt(&left))?;
            Err(PrepareError::Full(error))
        }
        Err(error) => Err(halt(&error)),
    }
}

/// Removes a segment's file, durably. Succeeds if the file is missing.
pub(super) fn remove(disk: &dyn Disk, dir: &Path, number: u64) -> io::Result<()> {
    disk.remove(&path(dir, number)).or_else(unless_missing)?;
    disk.sync_dir(dir)
}

/// Removes a retired file, to free its space.
pub(super) fn discard(disk: &dyn Disk, dir: &Path, number: u64) -> io::Result<()> {
    disk.remove(&retired_path(dir, number)).or_else(unless_missing)?;
    disk.sync_dir(dir)
}

/// Succeeds if a file that must be removed is missing.
fn unless_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// Removes a segment from the log as durably as [`remove`] does, but keeps its file for reuse. Succeeds if the file is
/// missing.
pub(super) fn retire(disk: &dyn Disk, dir: &Path, number: u64) -> io::Result<()> {
    disk.rename(&path(dir, number), &retired_path(dir, number)).or_else(unless_missing)?;
    disk.sync_dir(dir)
}

/// Makes segment `number` from the retired `file` of another segment, with the same result as [`prepare`]. The header
/// of the old segment is overwritten; its other bytes are invalid under the new number. A partial file with the new
/// name is replaced.
pub(super) fn reuse(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    retired: u64,
    file: &dyn File,
) -> Result<(), PrepareError> {
    let (from, to) = (retired_path(dir, retired), path(dir, number));
    let make = || {
        file.write_at(&[0; SECTOR as usize], 0)?;
        file.sync_data()?;
        disk.rename(&from, &to)?;
        disk.sync_dir(dir)
    };
    let halt = |error: &io::Error| {
        PrepareError::Failed(Halt::io(format_args!("making {} of {}", to.display(), from.display()), error))
    };
    match make() {
        Err(error) if is_full(&error) => {
            for name in [&from, &to] {
                disk.remove(name).or_else(unless_missing).map_err(|left| halt(&left))?;
            }
            Err(PrepareError::Full(error))
        }
        made => made.map_err(|error| halt(&error)),
    }
}

/// Returns the size of a segment's header and checkpoint in bytes.
pub(super) fn opening_bytes(checkpoint: &BTreeMap<Key, GroupMetadata>) -> u64 {
    SECTOR + commit_span(checkpoint_records(checkpoint).map(|(_, record)| record.encoded_len()).sum())
}

/// Puts a prepared segment into use: writes its header and checkpoint, and syncs them. Returns the offset of the first
/// group commit.
pub(super) fn begin(file: &dyn File, header: &Header, checkpoint: &BTreeMap<Key, GroupMetadata>) -> io::Result<u64> {
    let records: Vec<(Key, Record)> = checkpoint_records(checkpoint).collect();
    let mut buffer = header.encode().to_vec();
    encode_commit(header.number, SECTOR, 0, records.iter().map(|(key, record)| (*key, record)), &mut buffer);
    file.write_at(&buffer, 0)?;
    file.sync_data()?;
    Ok(buffer.len() as u64)
}

fn checkpoint_records(checkpoint: &BTreeMap<Key, GroupMetadata>) -> impl Iterator<Item = (Key, Record)> {
    let told = checkpoint.iter().filter(|(_, metadata)| **metadata != GroupMetadata::default());
    told.map(|(key, metadata)| (*key, Record::Checkpoint(metadata.clone())))
}
