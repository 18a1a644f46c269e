//! Accounting of the log's disk space: the size of the segments, and the records in them that are still needed. It
//! leads to the next step: remove a segment, copy the rest of a segment forward, or flush a group.
//!
//! Pure: never touches a file. The newest segment is never removed. A segment with many needed records is never copied;
//! the group that needs most of them must be flushed instead.

use std::collections::BTreeMap;

use meridian_types::Mutant;

use super::index::{Amount, FreedRecords};
use super::record::Key;

/// Limits that decide when the log shrinks, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Limits {
    /// Budget for all segments, in bytes.
    pub(super) bytes_max: u64,
    /// The needed part of the oldest segment is copied forward if it has at most this many bytes. So a copy frees more
    /// space than it takes.
    pub(super) copy_bytes_max: u64,
}

/// Retired files may take one part in so many of the budget.
const RETIRED_SHARE: u64 = 8;

/// Step that brings the log back into its budget.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Plan {
    /// None: the log is within its budget, or will be once the unneeded segments are removed.
    Rest,
    /// Copy the needed part of this segment forward, because it is small.
    Copy(u64),
    /// Flush this group. The oldest segment holds too much to copy, and this group needs most of it: so many bytes.
    Flush(Key, u64),
}

/// Disk space of the log.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// Segments in use.
    segments: BTreeMap<u64, Segment>,
    /// Sizes of preallocated segments, in bytes.
    prepared: BTreeMap<u64, u64>,
    /// Sizes of retired files in bytes, by the number of their old segment.
    retired: BTreeMap<u64, u64>,
    /// True while the disk is short of space. The log then keeps no segment but the newest, and no retired file.
    pub(super) is_short: bool,
}

#[derive(Debug)]
struct Segment {
    bytes: u64,
    /// Needed records of each group. Groups that need none are not listed.
    needed: BTreeMap<Key, Amount>,
}

impl Space {
    /// Adds a preallocated segment of `bytes` bytes.
    pub(super) fn prepared(&mut self, number: u64, bytes: u64) {
        self.prepared.insert(number, bytes);
    }

    /// Puts a segment of `bytes` bytes into use.
    pub(super) fn used(&mut self, number: u64, bytes: u64) {
        self.prepared.remove(&number);
        self.segments.insert(number, Segment { bytes, needed: BTreeMap::new() });
    }

    /// Records that the file of a segment has at least this many bytes.
    pub(super) fn grown(&mut self, number: u64, bytes: u64) {
        if let Some(segment) = self.segments.get_mut(&number) {
            segment.bytes = segment.bytes.max(bytes);
        }
    }

    /// Removes a segment, or a retired file.
    pub(super) fn removed(&mut self, number: u64) {
        self.segments.remove(&number);
        self.retired.remove(&number);
    }

    /// Removes a segment, and keeps its file as a retired one.
    pub(super) fn retired(&mut self, number: u64) {
        if let Some(segment) = self.segments.remove(&number) {
            self.retired.insert(number, segment.bytes);
        }
    }

    /// True if the file of this unneeded segment can be kept, for a new segment of `segment_bytes` bytes. Retired files
    /// count towards the budget, and may take no more than their share of it.
    pub(super) fn may_retire(&self, number: u64, segment_bytes: u64, limits: &Limits) -> bool {
        let is_one = self.segments.get(&number).is_some_and(|segment| segment.bytes == segment_bytes);
        is_one
            && !self.is_short
            && self.retired.values().sum::<u64>() + segment_bytes <= limits.bytes_max / RETIRED_SHARE
    }

    /// Adds a needed record of `len` bytes to a segment.
    pub(super) fn stored(&mut self, key: Key, number: u64, len: u32) {
        let segment = self.segments.get_mut(&number).expect("a segment is in use before something is written to it");
        let needed = segment.needed.entry(key).or_default();
        needed.entries += 1;
        needed.bytes += u64::from(len);
    }

    /// Removes records that a group no longer needs.
    pub(super) fn freed(&mut self, key: Key, freed: &FreedRecords) {
        for (number, amount) in freed {
            let segment = self.segments.get_mut(number);
            let needed = &mut segment.expect("a segment stays while something in it is needed").needed;
            let of_group = needed.get_mut(&key).expect("what is freed was stored");
            of_group.entries -= amount.entries;
            of_group.bytes -= amount.bytes;
            if of_group.entries == 0 {
                needed.remove(&key);
            }
        }
    }

    /// Returns the bytes of all segments, including preallocated segments and retired files.
    pub(super) fn bytes(&self) -> u64 {
        let used = self.segments.values().map(|segment| segment.bytes);
        used.chain(self.prepared.values().copied()).chain(self.retired.values().copied()).sum()
    }

    /// Returns the records of a segment that each group needs.
    pub(super) fn needed(&self, number: u64) -> impl Iterator<Item = (Key, Amount)> {
        let segment = self.segments.get(&number).into_iter();
        segment.flat_map(|segment| segment.needed.iter().map(|(key, amount)| (*key, *amount)))
    }

    /// Returns the oldest segments that no group needs, oldest first.
    pub(super) fn unneeded(&self) -> impl Iterator<Item = u64> {
        let is_unneeded = |segment: &Segment| segment.needed.is_empty() || Mutant::PurgeTooEarly.is_planted();
        self.but_newest().take_while(move |(_, segment)| is_unneeded(segment)).map(|(number, _)| number)
    }

    /// Returns the next step for the current state.
    pub(super) fn plan(&self, limits: &Limits) -> Plan {
        let mut bytes = self.bytes();
        for (number, segment) in self.but_newest() {
            if bytes <= limits.bytes_max && !self.is_short {
                return Plan::Rest;
            }
            // If several groups need the same amount, the one with the lowest key is named.
            let most = segment.needed.iter().rev().max_by_key(|(_, amount)| amount.bytes);
            if let Some((key, amount)) = most {
                let needed: u64 = segment.needed.values().map(|amount| amount.bytes).sum();
                let is_little = needed <= limits.copy_bytes_max;
                return if is_little { Plan::Copy(number) } else { Plan::Flush(*key, amount.bytes) };
            }
            bytes -= segment.bytes;
        }
        Plan::Rest
    }

    fn but_newest(&self) -> impl Iterator<Item = (u64, &Segment)> {
        let before_newest = self.segments.len().saturating_sub(1);
        self.segments.iter().take(before_newest).map(|(number, segment)| (*number, segment))
    }
}

#[cfg(test)]
mod tests;
