//! The change index of a shard: for each database, the last entry that wrote into each minute of data time, and the
//! latest deletes. Replicated state, bounded in size, and pure. It may report more time as changed than was, but never
//! less.

use std::collections::{BTreeMap, VecDeque};

use meridian_frame::{Frame, Table};
use meridian_types::{DatabaseId, LogIndex, TimeRange, Timestamp, limits};
use serde::{Deserialize, Serialize};

const MINUTE_NANOS: i64 = 60_000_000_000;
/// Ranges that are left after a merge. The room above lets many writes share the cost of one merge.
const RANGES_AFTER_MERGE: usize = limits::CHANGED_RANGES_MAX / 8 * 7;
/// Bytes that a delete counts beside its selection.
const DELETE_OVERHEAD_BYTES: usize = 16;

const _: () = assert!(limits::DATABASES_MAX < RANGES_AFTER_MERGE, "only ranges of one database can merge");

/// The recent changes of all databases in one shard.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct ChangeIndex {
    /// Ascending and disjoint.
    written: BTreeMap<DatabaseId, Vec<WrittenMinutes>>,
    /// In the order of the log.
    deletes: VecDeque<KeptDelete>,
    /// The newest delete of each database that is no longer kept.
    lost_deletes: BTreeMap<DatabaseId, LogIndex>,
    /// Derived from `deletes` when first needed.
    #[serde(skip)]
    delete_bytes: Option<usize>,
}

/// A half-open range of minutes since 1970, into which no entry after `index` wrote.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct WrittenMinutes {
    start: i32,
    end: i32,
    index: LogIndex,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct KeptDelete {
    database: DatabaseId,
    index: LogIndex,
    /// In the encoding of crates/query.
    selection: Vec<u8>,
}

impl ChangeIndex {
    /// Begins the index of a shard whose databases may have rows of any time, from entries up to `index`.
    pub(crate) fn with_unknown_rows(databases: impl Iterator<Item = DatabaseId>, index: LogIndex) -> Self {
        let all = WrittenMinutes { start: minute(Timestamp::MIN.nanos()), end: minute(Timestamp::END.nanos()), index };
        Self { written: databases.map(|database| (database, vec![all])).collect(), ..Self::default() }
    }

    /// Marks the minutes in which a frame has rows.
    pub(crate) fn note_write(&mut self, database: DatabaseId, index: LogIndex, frame: &Frame) {
        let ranges = self.written.entry(database).or_default();
        let mut added = Vec::new();
        for_each_range(frame, |start, end| match ranges.binary_search_by_key(&start, |range| range.start) {
            Ok(at) if ranges[at].end == end => ranges[at].index = index,
            _ => added.push(WrittenMinutes { start, end, index }),
        });
        if !added.is_empty() {
            overlay(ranges, &added);
            self.merge_if_many();
        }
    }

    /// Keeps a delete, in place of the oldest ones if there is no room.
    pub(crate) fn note_delete(&mut self, database: DatabaseId, index: LogIndex, selection: &[u8]) {
        let added = KeptDelete { database, index, selection: selection.to_vec() };
        let mut bytes = self.delete_bytes.unwrap_or_else(|| self.deletes.iter().map(KeptDelete::bytes).sum());
        bytes += added.bytes();
        self.deletes.push_back(added);
        while bytes > limits::KEPT_DELETES_BYTES_MAX
            && let Some(oldest) = self.deletes.pop_front()
        {
            bytes -= oldest.bytes();
            self.lost_deletes.insert(oldest.database, oldest.index);
        }
        self.delete_bytes = Some(bytes);
    }

    /// Removes the ranges whose rows have all expired.
    pub(crate) fn cut_off(&mut self, database: DatabaseId, cutoff: Timestamp) {
        if let Some(ranges) = self.written.get_mut(&database) {
            ranges.drain(..ranges.partition_point(|range| range.end <= minute(cutoff.nanos())));
        }
    }

    /// Forgets the databases that are dropped.
    pub(crate) fn retain(&mut self, exists: impl Fn(DatabaseId) -> bool) {
        self.written.retain(|database, _| exists(*database));
        self.lost_deletes.retain(|database, _| exists(*database));
        self.deletes.retain(|delete| exists(delete.database));
        self.delete_bytes = None;
    }

    /// Returns ascending ranges that cover all rows of the entries after `after`.
    pub(crate) fn written_after(&self, database: DatabaseId, after: LogIndex) -> Vec<TimeRange> {
        let ranges = self.written.get(&database).into_iter().flatten().filter(|range| range.index > after);
        TimeRange::union(ranges.filter_map(|range| TimeRange::new(time(range.start), time(range.end)).ok()).collect())
    }

    /// Returns the selections of the deletes after `after`, or `None` if one of them is no longer kept.
    pub(crate) fn deletes_after(&self, database: DatabaseId, after: LogIndex) -> Option<impl Iterator<Item = &[u8]>> {
        let newer = self.deletes.range(self.deletes.partition_point(|delete| delete.index <= after)..);
        let own = newer.filter(move |delete| delete.database == database).map(|delete| &*delete.selection);
        self.lost_deletes.get(&database).is_none_or(|lost| *lost <= after).then_some(own)
    }

    /// True if the order holds on which the searches rely. For an index that was read from a file.
    pub(crate) fn is_sound(&self) -> bool {
        let are_sound = |ranges: &Vec<WrittenMinutes>| {
            ranges.iter().all(|range| range.start < range.end) && ranges.is_sorted_by(|a, b| a.end <= b.start)
        };
        self.written.values().all(are_sound) && self.deletes.iter().is_sorted_by_key(|delete| delete.index)
    }

    /// Merges the neighbours that were written least recently, and of these the nearest.
    fn merge_if_many(&mut self) {
        let count: usize = self.written.values().map(Vec::len).sum();
        if count <= limits::CHANGED_RANGES_MAX {
            return;
        }
        let pairs = self.written.values().flat_map(|ranges| ranges.windows(2));
        let mut ranks: Vec<_> = pairs
            .enumerate()
            .map(|(at, pair)| (pair[0].index.max(pair[1].index), pair[1].start.abs_diff(pair[0].end), at))
            .collect();
        let mut merges = vec![false; ranks.len()];
        let merged = (count - RANGES_AFTER_MERGE).min(ranks.len());
        if let Some(last) = merged.checked_sub(1) {
            ranks.select_nth_unstable(last);
        }
        ranks[..merged].iter().for_each(|(.., at)| merges[*at] = true);
        let mut merges = merges.into_iter();
        for ranges in self.written.values_mut() {
            ranges.dedup_by(|next, kept| {
                let is_merged = merges.next() == Some(true);
                if is_merged {
                    (kept.end, kept.index) = (next.end, kept.index.max(next.index));
                }
                is_merged
            });
        }
    }
}

impl KeptDelete {
    fn bytes(&self) -> usize {
        self.selection.len() + DELETE_OVERHEAD_BYTES
    }
}

/// Calls `found` with the start and the end of each run of minutes that have rows of the frame, in ascending order.
fn for_each_range(frame: &Frame, mut found: impl FnMut(i32, i32)) {
    let (first, last) = (minute(frame.oldest_time().nanos()), minute(frame.newest_time().nanos()));
    if last - first <= 1 {
        return found(first, last + 1);
    }
    let all = frame.tables().iter().flat_map(Table::times).map(|time| minute(*time));
    let span = last.abs_diff(first) as usize;
    let minutes: Vec<i32> = if span <= 16 * frame.rows() {
        let mut has_rows = vec![false; span + 1];
        all.for_each(|minute| has_rows[minute.abs_diff(first) as usize] = true);
        (first..).zip(has_rows).filter_map(|(minute, has_rows)| has_rows.then_some(minute)).collect()
    } else {
        let mut minutes: Vec<i32> = all.collect();
        minutes.dedup();
        minutes.sort_unstable();
        minutes
    };
    minutes.chunk_by(|a, b| b - a <= 1).for_each(|run| found(run[0], run[run.len() - 1] + 1));
}

/// Inserts ascending ranges, and cuts them out of those that were there.
fn overlay(ranges: &mut Vec<WrittenMinutes>, added: &[WrittenMinutes]) {
    let (Some(first), Some(last)) = (added.first(), added.last()) else { return };
    let touched = ranges.partition_point(|range| range.end <= first.start)
        ..ranges.partition_point(|range| range.start < last.end);
    let mut merged = Vec::with_capacity(touched.len() + 2 * added.len());
    let mut added = added.iter().peekable();
    // End of the last added range. It may reach over several older ones.
    let mut covered = i32::MIN;
    for older in &ranges[touched.clone()] {
        while let Some(next) = added.next_if(|next| next.start < older.end) {
            let start = older.start.max(covered);
            merged.extend((start < next.start).then_some(WrittenMinutes { start, end: next.start, ..*older }));
            merged.push(*next);
            covered = next.end;
        }
        let start = older.start.max(covered);
        merged.extend((start < older.end).then_some(WrittenMinutes { start, ..*older }));
    }
    merged.extend(added);
    ranges.splice(touched, merged);
}

pub(crate) fn minute(nanos: i64) -> i32 {
    nanos.div_euclid(MINUTE_NANOS) as i32 // 2^63 nanoseconds are less than 2^28 minutes
}

pub(crate) fn time(minute: i32) -> Timestamp {
    Timestamp::default().saturating_add(i64::from(minute).saturating_mul(MINUTE_NANOS))
}

#[cfg(test)]
mod tests {
    use meridian_frame::FrameBuilder;
    use meridian_types::{SeriesKey, ValueRef};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const D1: DatabaseId = DatabaseId(1);
    const D2: DatabaseId = DatabaseId(2);

    /// Makes a frame with a row in the last nanosecond of each of these minutes.
    fn frame(minutes: impl IntoIterator<Item = i32>) -> Frame {
        let mut builder = FrameBuilder::new();
        for minute in minutes {
            let time = time(minute + 1).saturating_add(-1);
            builder.push("m", &SeriesKey::default(), time, &[("v", ValueRef::Bool(true))]).unwrap();
        }
        Frame::check(builder.finish()).unwrap()
    }

    fn minutes_after(index: &ChangeIndex, database: DatabaseId, after: u64) -> Vec<i32> {
        let ranges = index.written_after(database, LogIndex(after));
        ranges.iter().flat_map(|range| minute(range.start().nanos())..minute(range.end().nanos())).collect()
    }

    proptest! {
        #[test]
        fn below_the_limit_exactly_the_written_minutes_are_reported(
            writes in vec(vec(prop_oneof![9 => -12..12, 1 => -9_000_000..9_000_000], 1..12), 1..16),
        ) {
            let (mut index, mut last_writes) = (ChangeIndex::default(), BTreeMap::new());
            for (entry, minutes) in (1..).zip(&writes) {
                index.note_write(D1, LogIndex(entry), &frame(minutes.iter().copied()));
                last_writes.extend(minutes.iter().map(|minute| (*minute, entry)));
                prop_assert!(index.is_sound());
            }
            for after in 0..=writes.len() as u64 {
                let expected = last_writes.iter().filter(|(_, entry)| **entry > after).map(|(minute, _)| *minute);
                prop_assert_eq!(minutes_after(&index, D1, after), expected.collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn over_the_limit_old_ranges_merge_and_recent_ones_stay_exact() {
        let mut index = ChangeIndex::default();
        for entry in 1..=40 {
            let database = [D1, D2][entry as usize % 2];
            index.note_write(database, LogIndex(entry as u64), &frame((0..1_000).map(|n| (entry * 1_000 + n) * 2)));
            assert!(index.written.values().map(Vec::len).sum::<usize>() <= limits::CHANGED_RANGES_MAX);
        }
        assert!(index.is_sound());
        assert_eq!(minutes_after(&index, D1, 38), (40_000..41_000).map(|n| n * 2).collect::<Vec<_>>());
        for entry in [1, 7, 21] {
            let reported = minutes_after(&index, D2, entry as u64 - 1);
            assert!((0..1_000).all(|n| reported.binary_search(&((entry * 1_000 + n) * 2)).is_ok()), "{entry}");
        }
        index.note_write(D1, LogIndex(41), &frame([5_001]));
        assert_eq!(minutes_after(&index, D1, 40), [5_001], "a late row splits a merged range");
    }

    #[test]
    fn rows_from_before_the_index_may_have_any_time_until_they_expire() {
        let mut index = ChangeIndex::with_unknown_rows([D1].into_iter(), LogIndex(7));
        index.note_write(D1, LogIndex(8), &frame([3]));
        assert_eq!(index.written_after(D1, LogIndex(0)), [TimeRange::ALL]);
        assert_eq!((minutes_after(&index, D1, 7), minutes_after(&index, D2, 0)), (vec![3], vec![]));
        index.cut_off(D1, time(3).saturating_add(1));
        assert_eq!(index.written_after(D1, LogIndex(0)), [TimeRange::new(time(3), Timestamp::END).unwrap()]);
    }

    #[test]
    fn a_lost_delete_ends_only_the_earlier_positions_of_its_database() {
        let mut index = ChangeIndex::default();
        let count = |index: &ChangeIndex, of, after| index.deletes_after(of, LogIndex(after)).map(Iterator::count);
        for entry in 1..=5 {
            index.note_delete(D1, LogIndex(entry), &vec![0; limits::KEPT_DELETES_BYTES_MAX / 4]);
            // The bytes are counted again after a restart.
            index = postcard::from_bytes(&postcard::to_vec(&index).unwrap()).unwrap();
        }
        assert_eq!([1, 2, 4, 5].map(|after| count(&index, D1, after)), [None, Some(3), Some(1), Some(0)]);
        assert_eq!(count(&index, D2, 0), Some(0));
        index.retain(|database| database != D1);
        assert_eq!(index, ChangeIndex::default());
    }
}
