//! Recovery at a start: finds the segments in use, replays their commits, finds the end of the last one, and decides in
//! which segment the log continues.
//!
//! Runs inside one job. Bytes that were not synced are never trusted, synced bytes are never cut off, and nothing is
//! guessed: damage is a [`Halt`] that names the file and the offset. Recovery needs no disk space. The argument for
//! each rule is in docs/internals/formats/log.md.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use meridian_env::{Disk, File, Halt, Open, is_full};

use super::index::{GroupIndex, GroupMetadata, step_group};
use super::read::{Commit, SegmentFile, find_witness, is_untouched, read_commit};
use super::record::{Key, Record, SECTOR};
use super::segment::{self, FirstSector, Header};

/// A recovered log, ready for new records.
#[derive(Debug)]
pub(super) struct RecoveredLog {
    /// All groups that were not removed.
    pub(super) groups: BTreeMap<Key, GroupIndex>,
    /// All segments in use, with their sizes in bytes.
    pub(super) files: BTreeMap<u64, (Arc<dyn File>, u64)>,
    /// Position at which the log continues.
    pub(super) resume: ResumePoint,
}

/// Position at which a new segment continues the log, with the file for that segment. Everything before it is synced.
#[derive(Debug)]
pub(super) struct ResumePoint {
    /// Number of the newest segment in use; 0 if there is none.
    pub(super) previous: u64,
    /// Offset at which that segment ends.
    pub(super) previous_end: u64,
    /// Number of the new segment.
    pub(super) number: u64,
    /// File of the new segment, if it was preallocated and never used.
    pub(super) spare: Option<Arc<dyn File>>,
    /// Size of that file, or 0.
    pub(super) spare_bytes: u64,
    /// Files to remove once the new segment is in use. Not before: the highest number with which a segment began must
    /// always be on disk, or it would be assigned twice.
    pub(super) unused: Vec<u64>,
}

/// Recovers the log in `dir`, which is created if it is missing. New segments have up to `segment_bytes` bytes.
pub(super) fn recover(disk: &dyn Disk, dir: &Path, segment_bytes: u64) -> Result<RecoveredLog, Halt> {
    let mut directory = LogDirectory::read(disk, dir)?;
    let mut replay = Replay::default();
    let mut end = 0;
    for (at, segment) in directory.chain.iter().enumerate() {
        let ends_at = directory.chain.get(at + 1).map(|next| next.header.previous_end);
        end = replay.segment(segment, ends_at)?;
    }
    if let Some(oldest) = directory.chain.first() {
        replay.check_base(oldest)?;
    }
    let groups = replay.finish()?;
    let (number, spare) = directory.next(segment_bytes)?;
    let previous = directory.chain.last().map_or(0, |newest| newest.header.number);
    let (spare_bytes, spare) = spare.map_or((0, None), |spare| (spare.len, Some(spare.file)));
    let unused = numbers(&directory.unused);
    let resume = ResumePoint { previous, previous_end: end, number, spare, spare_bytes, unused };
    let files =
        directory.chain.into_iter().map(|segment| (segment.header.number, (segment.file, segment.len))).collect();
    Ok(RecoveredLog { groups, files, resume })
}

fn numbers(files: &[SegmentFile]) -> Vec<u64> {
    files.iter().map(|file| file.header.number).collect()
}

/// Segment files in the directory of the log.
#[derive(Debug)]
struct LogDirectory {
    /// Segments in use, oldest first. Each names the one before it.
    chain: Vec<SegmentFile>,
    /// Segments that were preallocated, or whose first write was torn.
    unused: Vec<SegmentFile>,
    /// Highest segment number; 0 if there is none.
    highest: u64,
}

impl LogDirectory {
    /// Reads the directory. Follows the chain of segments backwards, from the newest one in use.
    fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, Halt> {
        let listed = disk.create_dir(dir).and_then(|()| disk.list(dir));
        let names = listed.map_err(|e| Halt::io(format_args!("opening the log in {}", dir.display()), &e))?;
        let numbers: Vec<u64> = names.iter().filter_map(|name| segment::number_of(name)).collect();
        let highest = numbers.iter().copied().max().unwrap_or(0);
        for retired in names.iter().filter_map(|name| segment::retired_number_of(name)) {
            let path = segment::retired_path(dir, retired);
            match disk.remove(&path) {
                Err(error) if !is_full(&error) => {
                    return Err(Halt::io(format_args!("removing {}", path.display()), &error));
                }
                // If the file stays, or comes back after a crash, the next start removes it.
                _ => {}
            }
        }
        let mut directory = Self { chain: Vec::new(), unused: Vec::new(), highest };
        for &number in numbers.iter().rev() {
            directory.add(disk, segment::path(dir, number), number)?;
        }
        directory.chain.reverse();
        if directory.chain.is_empty() && highest != 0 && !numbers.contains(&1) {
            // The first segment is removed only when a later one is in use.
            return Err(Halt::data_lost(format_args!(
                "no log segment in {} can be read as one in use, although there are files up to number {highest}, and \
                 without the first one: what was in use is corrupt or missing",
                dir.display()
            )));
        }
        Ok(directory)
    }

    /// Returns the number of the segment in which the log continues, and its file if one was preallocated. Such a file
    /// was never in use, so it holds no bytes of an earlier segment with this number. It lets a node start on a full
    /// disk.
    fn next(&mut self, segment_bytes: u64) -> Result<(u64, Option<SegmentFile>), Halt> {
        let highest = self.unused.iter().position(|unused| unused.header.number == self.highest);
        if let Some(at) = highest.filter(|at| self.unused[*at].len <= segment_bytes)
            && is_untouched(&self.unused[at])?
        {
            return Ok((self.highest, Some(self.unused.remove(at))));
        }
        let number = self.highest.checked_add(1).ok_or_else(|| Halt::new("segment numbers are used up"))?;
        Ok((number, None))
    }

    /// Adds a segment. Its number must be below those of all segments that were added before.
    fn add(&mut self, disk: &dyn Disk, path: std::path::PathBuf, number: u64) -> Result<(), Halt> {
        let io = |error: std::io::Error| Halt::io(format_args!("reading {}", path.display()), &error);
        let file: Arc<dyn File> = Arc::from(disk.open(&path, Open::Write).map_err(io)?);
        let len = file.len().map_err(io)?;
        let newer = self.chain.last();
        let named = newer.map(|newer| newer.header.previous);
        let mut first = segment::read_first_sector(&*file, &path, number)?;
        if newer.is_none() && first != FirstSector::Unreadable {
            // The next header will vouch for all that is read from the newest segment, so it must come from the disk.
            file.sync_and_evict().map_err(|error| Halt::io(format_args!("syncing {}", path.display()), &error))?;
            first = segment::read_first_sector(&*file, &path, number)?;
        }
        match (first, named) {
            (FirstSector::Used(header), _) if named.is_none_or(|named| named == number) => {
                let segment = SegmentFile { header, file, len, path };
                if len < segment.header.reserved {
                    return Err(
                        segment.damaged(len, format_args!("it was made with {} bytes", segment.header.reserved))
                    );
                }
                self.chain.push(segment);
            }
            (FirstSector::Used(_), named) => {
                return Err(Halt::data_lost(format_args!(
                    "log segment {} is missing: the one after it follows on it, and {} is still there",
                    named.unwrap_or(0),
                    path.display()
                )));
            }
            (FirstSector::Unreadable, Some(named)) if named == number => {
                let header = Header { number, previous: 0, previous_end: 0, reserved: 0 };
                return Err(SegmentFile { header, file, len, path }.damaged(0, "its header is unreadable"));
            }
            (FirstSector::Unreadable, named) => {
                let header = Header { number, previous: 0, previous_end: 0, reserved: 0 };
                let unreadable = SegmentFile { header, file, len, path };
                if named.is_none()
                    && let Some(witness) = find_witness(&unreadable, 0)?
                {
                    return Err(unreadable.damaged(0, format_args!("the commit at {witness} knew it to be synced")));
                }
                self.unused.push(unreadable);
            }
        }
        Ok(())
    }
}

/// The groups, as the commits that were read so far leave them.
#[derive(Debug, Default)]
pub(super) struct Replay {
    groups: BTreeMap<Key, GroupIndex>,
    /// True once the oldest segment's checkpoint was applied.
    has_base: bool,
}

impl Replay {
    /// Replays one segment up to `ends_at`. The end of the last segment is not recorded anywhere, so it is searched.
    /// Returns the end.
    pub(super) fn segment(&mut self, segment: &SegmentFile, ends_at: Option<u64>) -> Result<u64, Halt> {
        let mut offset = SECTOR;
        let limit = ends_at.unwrap_or(segment.len).min(segment.len);
        while offset < limit {
            let Some(commit) = read_commit(segment, offset, limit)? else {
                break;
            };
            if offset == SECTOR {
                self.checkpoint(segment, &commit)?;
            } else {
                self.commit(segment, offset, &commit)?;
            }
            offset = commit.end;
        }
        match ends_at {
            Some(ends_at) if offset != ends_at => Err(segment.damaged(
                offset,
                format_args!("no whole commit here, while the next segment vouches for {ends_at} bytes"),
            )),
            Some(_) => Ok(offset),
            None => {
                if let Some(witness) = find_witness(segment, offset)? {
                    return Err(segment.damaged(offset, format_args!("the commit at {witness} knew it to be synced")));
                }
                Ok(offset)
            }
        }
    }

    /// Applies the first commit of a segment. In the oldest segment, it is the initial state. In all others, it must
    /// equal the state that the replay has reached.
    fn checkpoint(&mut self, segment: &SegmentFile, commit: &Commit) -> Result<(), Halt> {
        let mut metadata = BTreeMap::new();
        for (key, record, _) in &commit.records {
            match record {
                Record::Checkpoint(of_group) => {
                    let checked = of_group.check();
                    checked.map_err(|why| segment.damaged(SECTOR, format_args!("{}/{}: {why}", key.0, key.1)))?;
                    metadata.insert(*key, of_group.clone())
                }
                _ => return Err(segment.damaged(SECTOR, "a segment must open with a checkpoint")),
            };
        }
        if !self.has_base {
            self.has_base = true;
            self.groups =
                metadata.into_iter().map(|(key, metadata)| (key, GroupIndex::from_metadata(metadata))).collect();
        } else if metadata != self.metadata() {
            return Err(segment.damaged(SECTOR, "its checkpoint is not what the segments before it add up to"));
        }
        Ok(())
    }

    fn commit(&mut self, segment: &SegmentFile, offset: u64, commit: &Commit) -> Result<(), Halt> {
        for (key, record, location) in &commit.records {
            step_group(&mut self.groups, *key, record, 0, Some(*location))
                .map_err(|why| segment.damaged(offset, format_args!("{}/{}: {why}", key.0, key.1)))?;
        }
        Ok(())
    }

    /// Returns the metadata of all groups that have any.
    fn metadata(&self) -> BTreeMap<Key, GroupMetadata> {
        let groups = self.groups.iter().map(|(key, group)| (*key, group.metadata.clone()));
        groups.filter(|(_, metadata)| *metadata != GroupMetadata::default()).collect()
    }

    /// Checks the case that no checkpoint could be read. The log may be empty then only if no segment came before the
    /// oldest one.
    fn check_base(&self, oldest: &SegmentFile) -> Result<(), Halt> {
        if self.has_base || oldest.header.previous == 0 {
            return Ok(());
        }
        Err(oldest.damaged(SECTOR, "its checkpoint is unreadable, and the segments that it sums up are gone"))
    }

    /// Returns the groups. Fails if an entry is missing.
    pub(super) fn finish(mut self) -> Result<BTreeMap<Key, GroupIndex>, Halt> {
        for ((group, incarnation), index) in &mut self.groups {
            if let Some(missing) = index.missing() {
                return Err(Halt::data_lost(format_args!(
                    "entries {} to {} of {group}/{incarnation} are in no log segment: the oldest segment is missing",
                    missing.start(),
                    missing.end()
                )));
            }
            index.settle();
        }
        Ok(self.groups)
    }
}
