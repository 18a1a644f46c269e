//! The applied writes and deletes that a node keeps for readers of the change feed: one buffer for each database of a
//! shard that has readers. Local to the node, and bounded. No write ever waits for a reader: one that falls behind its
//! buffer catches up by the change index.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meridian_env::Instant;
use meridian_proto::v1;
use meridian_proto::v1::shard_change::Change;
use meridian_types::{DatabaseId, LogIndex, ShardId, limits};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Entries that no reader has asked for during a whole period are dropped, and so is a buffer without readers.
const PERIOD: Duration = Duration::from_secs(30);
/// Bytes that a change counts beside its payload.
const CHANGE_OVERHEAD_BYTES: usize = 128;

/// A database in one shard.
pub type BufferKey = (ShardId, DatabaseId);

/// The buffers of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ChangeBuffers(Arc<SharedBuffers>);

#[derive(Debug, Default)]
struct SharedBuffers {
    /// False while there is no buffer, so that writes take no lock.
    has_any: AtomicBool,
    set: Mutex<BufferSet>,
}

#[derive(Debug, Default)]
struct BufferSet {
    buffers: BTreeMap<BufferKey, ChangeBuffer>,
    bytes: usize,
    period_end: Option<Instant>,
}

#[derive(Debug)]
struct ChangeBuffer {
    /// The buffer has the changes of all entries after this one.
    complete_after: LogIndex,
    /// In the order of the log.
    changes: VecDeque<BufferedChange>,
    bytes: usize,
    /// The lowest index after which a reader has asked in this period.
    wanted_after: Option<LogIndex>,
    grown: watch::Sender<()>,
}

/// A write or a delete that has taken effect.
#[derive(Debug)]
pub(crate) struct BufferedChange {
    pub(crate) index: LogIndex,
    pub(crate) change: Change,
    /// A few bytes of a frame may stand for many points, each of which the router must decode.
    pub(crate) points: usize,
}

impl ChangeBuffers {
    /// True if the changes of this database must be [pushed](Self::push).
    pub(crate) fn has(&self, key: BufferKey) -> bool {
        self.0.has_any.load(Ordering::Relaxed) && self.0.set.lock().buffers.contains_key(&key)
    }

    /// Begins a buffer after the entry `applied`, unless there is one. The caller holds the lock of the shard, so that
    /// no entry is being applied.
    pub(crate) fn open(&self, key: BufferKey, applied: LogIndex) {
        self.0.set.lock().buffers.entry(key).or_insert_with(|| ChangeBuffer {
            complete_after: applied,
            changes: VecDeque::new(),
            bytes: 0,
            wanted_after: Some(applied),
            grown: watch::Sender::new(()),
        });
        self.0.has_any.store(true, Ordering::Relaxed);
    }

    /// Adds all changes of one entry at once, so that no reader sees a part of it.
    pub(crate) fn push(&self, shard: ShardId, changes: impl Iterator<Item = (DatabaseId, BufferedChange)>) {
        let set = &mut *self.0.set.lock();
        for (database, change) in changes {
            let Some(buffer) = set.buffers.get_mut(&(shard, database)) else { continue };
            set.bytes += change.bytes();
            buffer.bytes += change.bytes();
            buffer.changes.push_back(change);
            buffer.grown.send_replace(());
        }
        while set.bytes > limits::CHANGE_BUFFERS_BYTES_MAX
            && let Some(largest) = set.buffers.values_mut().max_by_key(|buffer| buffer.bytes)
        {
            // A sixteenth at a time, so that few pushes look at all buffers.
            let index = largest.changes[largest.changes.len() / 16].index;
            set.bytes -= largest.drop_through(index);
        }
    }

    /// Returns the changes after an entry: those of whole entries, about `bytes_max` of them. Returns `None` if the
    /// buffer lacks some.
    pub fn read(&self, key: BufferKey, after: LogIndex, bytes_max: usize) -> Option<v1::PollChangesReply> {
        let mut set = self.0.set.lock();
        let buffer = set.buffers.get_mut(&key)?;
        if after < buffer.complete_after {
            return None;
        }
        buffer.want(after);
        let applied = buffer.changes.back().map_or(after, |newest| newest.index.max(after));
        let mut reply = v1::PollChangesReply { index: after.0, applied: applied.0, ..Default::default() };
        let mut bytes = 0;
        for next in buffer.changes.range(buffer.changes.partition_point(|change| change.index <= after)..) {
            if bytes >= bytes_max.max(1) && next.index.0 != reply.index {
                break;
            }
            bytes += next.bytes().max(next.points);
            reply.index = next.index.0;
            reply.changes.push(v1::ShardChange { change: Some(next.change.clone()) });
        }
        Some(reply)
    }

    /// Keeps the changes after an entry for a reader that is busy catching up.
    pub fn keep(&self, key: BufferKey, after: LogIndex) {
        self.0.set.lock().buffers.get_mut(&key).into_iter().for_each(|buffer| buffer.want(after));
    }

    /// Returns a receiver that wakes when the buffer grows or ends, if there is one.
    pub fn subscribe(&self, key: BufferKey) -> Option<watch::Receiver<()>> {
        Some(self.0.set.lock().buffers.get(&key)?.grown.subscribe())
    }

    /// Ends the buffers of a shard whose state was replaced, and so has skipped entries.
    pub(crate) fn close(&self, shard: ShardId) {
        self.retain(&mut self.0.set.lock(), |key, _| key.0 != shard);
    }

    /// Drops what no reader needs any more. To be called often.
    pub fn expire(&self, now: Instant) {
        let set = &mut *self.0.set.lock();
        if set.period_end.is_some_and(|end| now < end) {
            return;
        }
        set.period_end = Some(now + PERIOD);
        self.retain(set, |_, buffer| buffer.wanted_after.take().map(|after| buffer.drop_through(after)).is_some());
    }

    /// Returns the memory of all buffers.
    pub fn bytes(&self) -> usize {
        self.0.set.lock().bytes
    }

    fn retain(&self, set: &mut BufferSet, stays: impl FnMut(&BufferKey, &mut ChangeBuffer) -> bool) {
        set.buffers.retain(stays);
        set.bytes = set.buffers.values().map(|buffer| buffer.bytes).sum();
        self.0.has_any.store(!set.buffers.is_empty(), Ordering::Relaxed);
    }
}

impl ChangeBuffer {
    fn want(&mut self, after: LogIndex) {
        self.wanted_after = Some(self.wanted_after.map_or(after, |wanted| wanted.min(after)));
    }

    /// Drops the changes up to an entry, and returns their bytes.
    fn drop_through(&mut self, index: LogIndex) -> usize {
        let before = self.bytes;
        while let Some(oldest) = self.changes.pop_front_if(|oldest| oldest.index <= index) {
            self.bytes -= oldest.bytes();
            self.complete_after = oldest.index;
        }
        before - self.bytes
    }
}

impl BufferedChange {
    fn bytes(&self) -> usize {
        CHANGE_OVERHEAD_BYTES
            + match &self.change {
                Change::Write(write) => write.frame.len() + size_of_val(&*write.series),
                Change::Delete(selection) => selection.len(),
            }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const KEY: BufferKey = (ShardId(1), DatabaseId(1));
    const OTHER: BufferKey = (ShardId(2), DatabaseId(1));

    /// Pushes an entry with one change for each size.
    fn push(buffers: &ChangeBuffers, (shard, database): BufferKey, index: u64, sizes: &[usize]) {
        let change = |size: &usize| Change::Delete(Bytes::from(vec![0; *size]));
        let changes =
            sizes.iter().map(|size| BufferedChange { index: LogIndex(index), change: change(size), points: 0 });
        buffers.push(shard, changes.map(|change| (database, change)));
    }

    /// Returns the index of a reply and the number of its changes.
    fn read(buffers: &ChangeBuffers, key: BufferKey, after: u64, bytes_max: usize) -> Option<(u64, usize)> {
        buffers.read(key, LogIndex(after), bytes_max).map(|reply| (reply.index, reply.changes.len()))
    }

    #[test]
    fn replies_end_between_entries() {
        let buffers = ChangeBuffers::default();
        assert!(!buffers.has(KEY));
        buffers.open(KEY, LogIndex(4));
        push(&buffers, KEY, 5, &[900, 900, 900]);
        push(&buffers, KEY, 8, &[900]);
        push(&buffers, OTHER, 9, &[900]);
        assert_eq!(
            [3, 4, 5, 8].map(|after| read(&buffers, KEY, after, 1)),
            [None, Some((5, 3)), Some((8, 1)), Some((8, 0))]
        );
        assert_eq!(read(&buffers, KEY, 4, 1 << 20), Some((8, 4)));
        buffers.close(KEY.0);
        assert_eq!((read(&buffers, KEY, 8, 1), buffers.bytes(), buffers.has(KEY)), (None, 0, false));
    }

    #[test]
    fn the_largest_buffer_makes_room() {
        let buffers = ChangeBuffers::default();
        [KEY, OTHER].into_iter().for_each(|key| buffers.open(key, LogIndex(0)));
        push(&buffers, OTHER, 1, &[1]);
        for index in 1..=70 {
            push(&buffers, KEY, index, &[1 << 19, 1 << 19]);
            assert!(buffers.bytes() <= limits::CHANGE_BUFFERS_BYTES_MAX);
        }
        assert_eq!([0, 5, 20].map(|after| read(&buffers, KEY, after, 1)), [None, None, Some((21, 2))]);
        assert_eq!(read(&buffers, OTHER, 0, 1), Some((1, 1)));
    }

    #[test]
    fn what_no_reader_asks_for_expires() {
        let (buffers, start) = (ChangeBuffers::default(), meridian_env::real::env().unwrap().clock.now());
        buffers.open(KEY, LogIndex(0));
        (1..=3).for_each(|index| push(&buffers, KEY, index, &[1]));
        buffers.expire(start);
        buffers.keep(KEY, LogIndex(2));
        buffers.expire(start + PERIOD);
        assert_eq!([1, 2].map(|after| read(&buffers, KEY, after, 1)), [None, Some((3, 1))]);
        buffers.expire(start + 2 * PERIOD);
        assert!(buffers.has(KEY));
        buffers.expire(start + 3 * PERIOD);
        assert_eq!((buffers.has(KEY), buffers.bytes()), (false, 0));
    }
}
