//! The node's write-ahead log, for all Raft groups. Votes, entries, truncations and purges are one ordered stream.
//! Group commit: one sync covers all records that were queued in the meantime. The log is bounded: segments that are no
//! longer needed are removed, and the few needed entries of an old segment are copied forward. Layout and recovery:
//! docs/internals/formats/log.md.
//!
//! The log never reports a record as durable before it is synced. It never goes on after a failed write or sync: all
//! waiting callers get the [`Halt`], and the owner stops the process. A full disk is not such a failure: the log waits,
//! and reports it. The log knows nothing of openraft: votes, log ids and entries are bytes.

mod cleaner; // task that removes segments and copies entries
mod fuzz; // fuzz target for segments
mod index; // metadata and entries of a group
mod inspect; // summary of the files, for people
mod preallocate; // preparing the next segment, and waiting for disk space
mod read; // reading one segment, commit by commit
mod record; // encoding of records and group commits
mod recover; // recovery at a start
mod segment; // segment files
mod shared; // state that handles, writer and cleaner share
mod source; // reading entries from memory or disk
mod space; // accounting of disk space
mod state; // state behind the lock
mod writer; // task that writes

use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_env::{Class, Env, Halt, Instant, run};
use meridian_types::{GroupId, Incarnation};
use tokio::sync::{oneshot, watch};

use cleaner::Cleaner;
pub use fuzz::fuzz_segment;
pub use inspect::{Damage, EntrySpan, SegmentSummary, inspect_log};
use preallocate::Preallocator;
pub(crate) use record::LogEntry;
use record::{Key, Record, SECTOR};
pub use shared::LogFigures;
use shared::SharedLog;
use space::Limits;
use state::State;
use writer::Writer;

/// Callback of a call. It is called once: after the sync, or with the reason why there will be none.
pub(crate) type LogCallback = Box<dyn FnOnce(Result<(), Halt>) + Send>;

/// Size limits of the log.
#[derive(Clone, Debug)]
pub struct LogSettings {
    /// Size of a full segment in bytes, rounded up to whole sectors. A commit that is larger still fits, because its
    /// segment grows.
    pub segment_bytes: u64,
    /// Size of the first segment after a start, if that is less. Each further one is twice as large, so the log takes
    /// space as it is used.
    pub first_segment_bytes: u64,
    /// Bytes of synced entries that stay in memory, over all groups. Entries that are not synced yet come on top.
    pub cache_bytes: usize,
    /// Most bytes of records in one group commit. A commit always takes at least one record.
    pub batch_bytes_max: usize,
    /// Budget for all segments, in bytes. Over it, the log shrinks. If at most an eighth of the oldest segment is
    /// needed, that part is copied forward. Otherwise the log names the group that must be flushed and purged.
    pub bytes_max: u64,
}

/// Entries are copied forward only if they take at most one part in so many of a segment.
const COPY_SHARE: u64 = 8;

impl Default for LogSettings {
    fn default() -> Self {
        Self {
            segment_bytes: 32 << 20,
            first_segment_bytes: 2 << 20,
            cache_bytes: 16 << 20,
            batch_bytes_max: 4 << 20,
            bytes_max: 1 << 30,
        }
    }
}

/// State of a group in the log, except its entries.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct GroupState {
    /// Last vote.
    pub(crate) vote: Option<Bytes>,
    /// Last known committed log id. After a crash, it may be older than the last one that was saved.
    pub(crate) committed: Option<Bytes>,
    /// Index and log id of the last purged entry.
    pub(crate) purged: Option<(u64, Bytes)>,
    /// Index of the last entry, which may be purged; `None` if there never was an entry.
    pub(crate) last: Option<u64>,
}

/// The log. Clones share it. Dropping it without [`Log::close`] loses no acknowledged record, but the writer task then
/// waits until the runtime ends.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    shared: Arc<SharedLog>,
}

impl Log {
    /// Recovers the log in `dir`, which is created if it is missing. Then starts to write on the current runtime. An IO
    /// error, or damage to synced bytes, is a [`Halt`]; a tail that was never synced is cut off. Recovery needs no disk
    /// space: on a full disk, the log can be read, and waits for space before it writes.
    pub(crate) async fn open(env: &Env, dir: &Path, settings: LogSettings) -> Result<Self, Halt> {
        let segment_bytes = settings.segment_bytes.max(2 * SECTOR).next_multiple_of(SECTOR);
        let (disk, at) = (Arc::clone(&env.disk), dir.to_owned());
        let recovered = run(&*env.work, Class::Log, move || recover::recover(&*disk, &at, segment_bytes)).await?;
        tracing::info!(
            dir = %dir.display(),
            segments = recovered.files.len(),
            groups = recovered.groups.len(),
            "log is open"
        );
        let metadata = recovered.groups.iter().map(|(key, group)| (*key, group.metadata.clone())).collect();
        let limits = Limits { bytes_max: settings.bytes_max, copy_bytes_max: segment_bytes / COPY_SHARE };
        let state = State::new(recovered.groups, recovered.files, settings.cache_bytes);
        let shared = Arc::new(SharedLog::new(Arc::clone(&env.work), limits, state));
        let preallocator = Preallocator {
            disk: Arc::clone(&env.disk),
            work: Arc::clone(&env.work),
            clock: Arc::clone(&env.clock),
            tasks: env.tasks.clone(),
            dir: dir.to_owned(),
            bytes: segment_bytes,
            first_bytes: settings.first_segment_bytes.clamp(2 * SECTOR, segment_bytes),
            shared: Arc::clone(&shared),
        };
        let cleaner = Cleaner::new(&preallocator);
        let writer = Writer::new(preallocator, settings.batch_bytes_max, metadata);
        shared.set_tasks(vec![env.spawn(writer.run(recovered.resume)), env.spawn(cleaner.run())]);
        Ok(Self { shared })
    }

    /// Returns all groups that the log holds anything of.
    pub(crate) fn groups(&self) -> Vec<(GroupId, Incarnation)> {
        self.shared.groups()
    }

    /// Returns the handle of one group, which is created at its first use. Nothing is written before there is something
    /// to record.
    pub(crate) fn group(&self, group: GroupId, incarnation: Incarnation) -> GroupLog {
        let key = (group, incarnation);
        self.shared.create(key);
        GroupLog { shared: Arc::clone(&self.shared), key, traced: Arc::default() }
    }

    /// Removes a group. The call queues the removal, which is durable once the future is ready. Only for groups that no
    /// longer run: calls on their old handles are refused until [`Log::group`] creates the group anew.
    pub(crate) fn remove_group(
        &self,
        group: GroupId,
        incarnation: Incarnation,
    ) -> impl Future<Output = Result<(), Halt>> + Send + use<> {
        submit(&self.shared, (group, incarnation), Record::GroupRemoved)
    }

    /// Returns write statistics since the log was opened.
    pub(crate) fn figures(&self) -> LogFigures {
        self.shared.figures()
    }

    /// Returns the start of the last group commit, with a notification for each.
    pub(crate) fn written(&self) -> watch::Receiver<Option<Instant>> {
        self.shared.written()
    }

    /// Returns the size of all segment files in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.shared.bytes()
    }

    /// Returns the group that keeps a log over its budget from shrinking, with the bytes that it needs of the oldest
    /// segment. Flush this group and purge it completely, without a tail for slow followers. Then call this again.
    pub(crate) fn pinned(&self) -> Option<(GroupId, Incarnation, u64)> {
        self.shared.pinned().map(|((group, incarnation), bytes)| (group, incarnation, bytes))
    }

    /// Returns a flag that is true while there is no space for the next segment. Until there is, records go to the rest
    /// of the current segment, and those that do not fit wait. So accept no new data then, to leave the room to
    /// votes, purges and deletes. The flag clears by itself.
    pub(crate) fn full(&self) -> watch::Receiver<bool> {
        self.shared.full()
    }

    /// Sets whether the log stays as short as it can, whatever its budget.
    pub(crate) fn keep_short(&self, is_short: bool) {
        self.shared.keep_short(is_short);
    }

    /// Waits until the directory has a segment, or the log has ended. On a full disk, a new log waits for space first.
    /// A directory without segments belongs to a new log or to a lost one, so no other data may be stored beside it
    /// before this returns.
    pub(crate) async fn begun(&self) {
        self.shared.begun().await;
    }

    /// Waits until the log has failed. The owner must then halt the process.
    pub(crate) async fn failed(&self) -> Halt {
        self.shared.failed().await
    }

    /// Writes all queued records and unwritten commit notes, and stops. Later calls are refused, and so are records
    /// that wait for disk space.
    pub(crate) async fn close(self) {
        self.shared.close().await;
    }
}

/// One group's part of the log. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct GroupLog {
    shared: Arc<SharedLog>,
    key: Key,
    pub(crate) traced: Arc<crate::traced::TracedEntries>,
}

impl GroupLog {
    /// Returns all groups of which the node's log holds anything.
    pub(crate) fn all_groups(&self) -> Vec<GroupId> {
        self.shared.groups().into_iter().map(|(group, _)| group).collect()
    }

    /// Returns the time for which the present write to the disk has lasted; zero if there is none.
    pub(crate) fn writes_for(&self, now: Instant) -> Duration {
        self.shared.writes_for(now)
    }

    /// True while there is no space for the next segment.
    pub(crate) fn is_full(&self) -> bool {
        self.shared.is_full()
    }

    /// True while no record can be written, because the current segment is used up as well.
    pub(crate) fn is_blocked(&self) -> bool {
        self.shared.is_blocked()
    }

    /// Returns the state of the group, including records that are queued and not synced yet.
    pub(crate) fn state(&self) -> GroupState {
        self.shared.state(self.key)
    }

    /// Returns the last vote, as [`GroupLog::state`] does.
    pub(crate) fn vote(&self) -> Option<Bytes> {
        self.shared.vote(self.key)
    }

    /// Queues entries. They must follow the last entry without a gap (asserted), and can be read immediately. `done` is
    /// called after their sync. Over all groups, callbacks run in the order of the calls.
    pub(crate) fn append(&self, entries: Vec<LogEntry>, done: LogCallback) {
        self.shared.submit(self.key, entries.into_iter().map(Record::Entry).collect(), done);
    }

    /// Replaces the vote. The call queues the record, which is durable once the future is ready.
    pub(crate) fn save_vote(&self, vote: Bytes) -> impl Future<Output = Result<(), Halt>> + Send + use<> {
        submit(&self.shared, self.key, Record::Vote(vote))
    }

    /// Removes the entries after `last_kept`, or all for `None`. The call queues the record, which is durable once the
    /// future is ready. Asserts that none of the entries is purged.
    pub(crate) fn truncate_after(
        &self,
        last_kept: Option<u64>,
    ) -> impl Future<Output = Result<(), Halt>> + Send + use<> {
        submit(&self.shared, self.key, Record::Truncate { next: last_kept.map_or(0, |last| last + 1) })
    }

    /// Purges the entries up to and including `upto`, whose log id is `id`. The call queues the record, which is
    /// durable once the future is ready. `upto` may be beyond the last entry; the next entry then has the index
    /// `upto + 1`. Segments that are no longer needed are removed afterwards.
    pub(crate) fn purge(&self, upto: u64, id: Bytes) -> impl Future<Output = Result<(), Halt>> + Send + use<> {
        submit(&self.shared, self.key, Record::Purge { upto, id })
    }

    /// Returns the bytes that the group's entries take in the log, without purged ones.
    pub(crate) fn bytes(&self) -> u64 {
        self.shared.bytes_of(self.key)
    }

    /// Returns the highest index up to which entries can be purged so that at least `bytes` bytes of entries stay.
    /// Returns `None` if no entry can be purged.
    pub(crate) fn index_keeping(&self, bytes: u64) -> Option<u64> {
        self.shared.index_keeping(self.key, bytes)
    }

    /// Notes how far the group is committed. The note is written with the next commit of any other record, or by
    /// `close`, and never causes a write of its own. After a crash before that, an older note is found.
    pub(crate) fn save_committed(&self, committed: Bytes) {
        self.shared.save_committed(self.key, committed);
    }

    /// Frees the memory of synced entries that will probably not be read again. They stay in their segments.
    pub(crate) fn uncache(&self, range: std::ops::Range<u64>) {
        self.shared.uncache(self.key, range);
    }

    /// Reads the entries in `[from, to_exclusive)` that the log holds, in order, from memory or from the segments.
    /// Returns at most `bytes_max` bytes of heads and payloads, but at least one entry if there is any in the range.
    pub(crate) async fn read(&self, from: u64, to_exclusive: u64, bytes_max: usize) -> Result<Vec<LogEntry>, Halt> {
        self.shared.read(self.key, from..to_exclusive, bytes_max).await
    }
}

/// Queues one record immediately. The future is ready after its sync.
fn submit(shared: &Arc<SharedLog>, key: Key, record: Record) -> impl Future<Output = Result<(), Halt>> + Send + use<> {
    let (sender, receiver) = oneshot::channel();
    shared.submit(key, vec![record], Box::new(move |result| drop(sender.send(result))));
    async { receiver.await.unwrap_or_else(|_| Err(Halt::new("the log's writer task was stopped"))) }
}

#[cfg(test)]
mod tests;
