//! Records the writes and deletes that take effect, in the change index and for the readers that the node has, and
//! tells a reader what it has missed. Refused and repeated requests never get here.

use std::collections::BTreeMap;

use bytes::Bytes;
use meridian_engine::Accepted;
use meridian_proto::v1;
use meridian_proto::v1::shard_change::Change;
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, LogIndex, SeriesNumber, TimeRange, limits};

use crate::Shard;
use crate::change_buffers::BufferedChange;

impl Shard {
    /// Records a write. `series` has the numbers of the series that the frame names by key.
    pub(super) fn record_write(&mut self, database: DatabaseId, accepted: &Accepted, series: &[SeriesNumber]) {
        let (has_queries, limit) = self.files.as_ref().map_or((false, None), |files| {
            let catalogue = files.catalogue.borrow();
            (!catalogue.continuous_queries().is_empty(), catalogue.active_limit(database))
        });
        self.engine.note_active(database, limit.map(|limit| limit.window), self.stamp, &accepted.written().series);
        // Only continuous queries ask for measurements.
        match has_queries {
            true => self.written_measurements.note(database, self.index, self.engine.times_by_measurement(accepted)),
            false => self.written_measurements.forget(self.index),
        }
        if self.version < ClusterVersion::V0_3 {
            return;
        }
        let frame = accepted.frame();
        self.change_index.note_write(database, self.index, frame);
        self.buffer(database, frame.points(), || {
            // A copy, because the frame may be a small part of a large allocation.
            let frame = Bytes::copy_from_slice(frame.bytes());
            Change::Write(v1::NumberedFrame { frame, series: series.iter().map(|number| number.0).collect() })
        });
    }

    /// Records a delete, by its encoded selection.
    pub(super) fn record_delete(&mut self, database: DatabaseId, selection: &[u8]) {
        if self.version >= ClusterVersion::V0_3 {
            self.change_index.note_delete(database, self.index, selection);
            self.buffer(database, 0, || Change::Delete(Bytes::copy_from_slice(selection)));
        }
    }

    /// Hands the changes of the entry that was just applied to the node's readers.
    pub(super) fn publish_changes(&mut self) {
        if !self.unpublished.is_empty() {
            self.buffers.push(self.id, self.unpublished.drain(..));
        }
    }

    /// Returns ascending ranges that cover all rows of a database from the entries after `after`.
    pub fn written_after(&self, database: DatabaseId, after: LogIndex) -> Vec<TimeRange> {
        self.change_index.written_after(database, after)
    }

    /// Returns the same for each measurement, by its `measurement_check`. Returns nothing if that is not known.
    pub fn measurements_written_after(&self, database: DatabaseId, after: LogIndex) -> BTreeMap<u32, Vec<TimeRange>> {
        self.written_measurements.after(database, after)
    }

    /// Returns the encoded selections of the deletes after `after`, or `None` if one of them is no longer kept.
    pub fn deletes_after(&self, database: DatabaseId, after: LogIndex) -> Option<Vec<Bytes>> {
        Some(self.change_index.deletes_after(database, after)?.map(Bytes::copy_from_slice).collect())
    }

    /// Returns the changes after an entry, or after the last one, and buffers those that follow. The shard must have
    /// applied every committed entry that a reader can know of.
    pub fn poll_changes(
        &self,
        database: DatabaseId,
        after: Option<LogIndex>,
        bytes_max: usize,
    ) -> Result<v1::PollChangesReply, Failure> {
        let (shard, applied) = (self.id, self.index);
        let after = after.unwrap_or(applied);
        if after > applied {
            let text = format!("the position has entry {after} of {shard}, whose last is {applied}");
            return Err(Failure::new(Code::PositionGone, text));
        }
        self.buffers.open((shard, database), applied);
        if let Some(reply) = self.buffers.read((shard, database), after, bytes_max) {
            let index = if reply.index == reply.applied { applied.0 } else { reply.index };
            return Ok(v1::PollChangesReply { index, applied: applied.0, ..reply });
        }
        let deletes = self.change_index.deletes_after(database, after).ok_or_else(|| {
            let bytes_max = limits::KEPT_DELETES_BYTES_MAX;
            let text = format!("the position is older than the latest {bytes_max} bytes of deletes that {shard} keeps");
            Failure::new(Code::PositionGone, text)
        })?;
        let deletes = deletes.map(|selection| Change::Delete(Bytes::copy_from_slice(selection)));
        Ok(v1::PollChangesReply {
            index: applied.0,
            applied: applied.0,
            changes: deletes.map(|delete| v1::ShardChange { change: Some(delete) }).collect(),
            lacks_writes: !self.written_after(database, after).is_empty(),
        })
    }

    fn buffer(&mut self, database: DatabaseId, points: usize, change: impl FnOnce() -> Change) {
        if self.buffers.has((self.id, database)) {
            self.unpublished.push((database, BufferedChange { index: self.index, change: change(), points }));
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_query::Selection;
    use meridian_raft::{Entry, Header};

    use super::*;
    use crate::command::{KIND_DELETE, KIND_FENCE};
    use crate::tests::{apply, entry, frame, shard};

    const D1: DatabaseId = DatabaseId(1);

    fn of_kind(kind: u8, entry: Entry) -> Entry {
        Entry { header: Header { kind, map_version: 1, ..entry.header }, ..entry }
    }

    /// Returns the index of the reply, a letter for each of its changes, and its `lacks_writes`.
    fn poll(shard: &Shard, after: u64) -> (u64, String, bool) {
        let reply = shard.poll_changes(D1, Some(LogIndex(after)), 1 << 20).unwrap();
        let letter = |change: &v1::ShardChange| if matches!(change.change, Some(Change::Write(_))) { 'w' } else { 'd' };
        (reply.index, reply.changes.iter().map(letter).collect(), reply.lacks_writes)
    }

    #[test]
    fn a_reader_that_keeps_up_sees_each_request_once_and_no_refused_one() {
        let mut shard = shard();
        shard.set_version(ClusterVersion::V0_3);
        assert_eq!(poll(&shard, 0), (0, String::new(), false));
        let all = Selection::builder(TimeRange::ALL).build().unwrap().encode();
        apply(&mut shard, entry(1, 1, 1, frame(1)));
        apply(&mut shard, entry(2, 1, 1, frame(1)));
        apply(&mut shard, entry(3, 1, 1, frame(2)));
        apply(&mut shard, of_kind(KIND_DELETE, entry(4, 2, 1, all.clone().into())));
        apply(&mut shard, of_kind(KIND_DELETE, entry(5, 2, 1, all.into())));
        apply(&mut shard, entry(6, 3, 2, frame(1)));
        assert_eq!([0, 1, 4].map(|after| poll(&shard, after)), ["wd", "d", ""].map(|seen| (6, seen.into(), false)));
        assert_eq!(shard.poll_changes(D1, Some(LogIndex(7)), 1).unwrap_err().code, Code::PositionGone);
    }

    #[test]
    fn a_reader_that_was_away_gets_the_deletes_and_must_read_the_rows() {
        let mut shard = shard();
        apply(&mut shard, entry(1, 1, 1, frame(1)));
        shard.set_version(ClusterVersion::V0_3);
        assert_eq!(shard.written_after(D1, LogIndex(0)), [TimeRange::ALL], "rows from before 0.3");
        apply(&mut shard, entry(2, 2, 1, frame(2)));
        apply(&mut shard, of_kind(KIND_FENCE, entry(3, 0, 1, "m".into())));
        assert_eq!([1, 2].map(|after| poll(&shard, after)), [(3, "d".into(), true), (3, "d".into(), false)]);
    }
}
