//! State that the handles, the writer and the cleaner share: the locked state, the signals that wake the tasks, and the
//! flags for a failed log and for a full disk.
//!
//! The lock is never held across an await or during a callback. Files are touched only to read entries, inside a job.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_env::{Class, File, Halt, Instant, Work, run};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use super::index::{GroupIndex, GroupMetadata};
use super::record::{Key, LogEntry, Record};
use super::source::Source;
use super::space::{Limits, Plan};
use super::state::{Batch, LoadedCopy, PendingCopy, QueueItem, State};
use super::{GroupState, LogCallback};

/// Turns of the runtime before a small batch is written. Each takes a message from a socket to the next task.
const GATHER_TURNS: usize = 3;
/// Larger batches are written at once.
const GATHER_BYTES_MAX: usize = 16 << 10;

/// Next step of the cleaner.
pub(super) enum Cleanup {
    /// Remove these segments, in this order.
    Remove(Vec<u64>),
    /// Remove this retired file, to free its space.
    Discard(u64),
    /// Copy these entries forward.
    Copy(Vec<PendingCopy>),
    /// Wait, because nothing can be done before more records are synced.
    Rest,
    /// Stop, because the log is closed or has failed.
    End,
}

/// Everything that the parts of an open log share.
pub(super) struct SharedLog {
    work: Arc<dyn Work>,
    limits: Limits,
    state: Mutex<State>,
    /// Wakes the writer: records are queued, or the log closes or has failed.
    wake: Notify,
    /// Wakes the cleaner: there may be work.
    cleanup_wanted: Notify,
    failed: watch::Sender<Option<Halt>>,
    /// True once the log was closed or has failed.
    ended: watch::Sender<bool>,
    /// True once there is a segment.
    begun: watch::Sender<bool>,
    /// Number of callers that are waiting for disk space.
    waiting_for_space: Mutex<usize>,
    full: watch::Sender<bool>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    commits: Mutex<Commits>,
    /// Start of the last group commit.
    written: watch::Sender<Option<Instant>>,
}

/// Group commits: those that are done, and the one that is being written.
#[derive(Debug, Default)]
struct Commits {
    figures: LogFigures,
    /// Start of the one that is being written.
    since: Option<Instant>,
    /// True while the writer waits for a segment.
    lacks_segment: bool,
}

/// Write statistics of the log since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogFigures {
    /// Bytes of group commits.
    pub bytes: u64,
    /// Total time of the group commits. Each counts from its first byte to the end of its one sync.
    pub took: Duration,
    /// Histogram of the time per commit. Each number counts commits up to its bound in [`LogFigures::BOUNDS`] and above
    /// the bound before. The last number counts all slower ones.
    pub commits: [u64; LogFigures::BOUNDS.len() + 1],
}

impl LogFigures {
    /// Bounds of the histogram: a quarter of a millisecond, and then always twice the bound before.
    pub const BOUNDS: [Duration; 16] = {
        let mut bounds = [Duration::from_micros(250); 16];
        let mut at = 1;
        while at < bounds.len() {
            bounds[at] = Duration::from_micros(250 << at);
            at += 1;
        }
        bounds
    };
}

impl SharedLog {
    pub(super) fn new(work: Arc<dyn Work>, limits: Limits, state: State) -> Self {
        Self {
            work,
            limits,
            begun: watch::Sender::new(!state.files.is_empty()),
            state: Mutex::new(state),
            wake: Notify::new(),
            cleanup_wanted: Notify::new(),
            failed: watch::Sender::new(None),
            ended: watch::Sender::new(false),
            waiting_for_space: Mutex::new(0),
            full: watch::Sender::new(false),
            tasks: Mutex::new(Vec::new()),
            commits: Mutex::default(),
            written: watch::Sender::new(None),
        }
    }

    pub(super) fn figures(&self) -> LogFigures {
        self.commits.lock().figures
    }

    /// Notes that a group commit is being written.
    pub(super) fn begin_commit(&self, now: Instant) {
        self.commits.lock().since = Some(now);
        self.written.send_replace(Some(now));
    }

    pub(super) fn written(&self) -> watch::Receiver<Option<Instant>> {
        self.written.subscribe()
    }

    /// Returns the time for which the present group commit has been written; zero if there is none.
    pub(super) fn writes_for(&self, now: Instant) -> Duration {
        self.commits.lock().since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Counts a group commit that is synced.
    pub(super) fn count_commit(&self, bytes: u64, took: Duration) {
        let mut commits = self.commits.lock();
        commits.since = None;
        let figures = &mut commits.figures;
        figures.commits[LogFigures::BOUNDS.partition_point(|bound| *bound < took)] += 1;
        figures.bytes += bytes;
        figures.took += took;
    }

    /// Sets the tasks that [`SharedLog::close`] waits for, in this order.
    pub(super) fn set_tasks(&self, tasks: Vec<JoinHandle<()>>) {
        *self.tasks.lock() = tasks;
    }

    pub(super) fn groups(&self) -> Vec<Key> {
        let state = self.state.lock();
        let is_known = |group: &GroupIndex| group.metadata != GroupMetadata::default();
        state.groups.iter().filter(|(_, group)| is_known(group)).map(|(key, _)| *key).collect()
    }

    pub(super) fn create(&self, key: Key) {
        self.state.lock().groups.entry(key).or_default();
    }

    pub(super) fn state(&self, key: Key) -> GroupState {
        let state = self.state.lock();
        let GroupMetadata { vote, committed, purged, next } =
            state.groups.get(&key).map(|group| group.metadata.clone()).unwrap_or_default();
        GroupState { vote, committed, purged, last: next.checked_sub(1) }
    }

    pub(super) fn vote(&self, key: Key) -> Option<Bytes> {
        self.state.lock().groups.get(&key)?.metadata.vote.clone()
    }

    /// Returns the bytes of a group's entries that are not purged.
    pub(super) fn bytes_of(&self, key: Key) -> u64 {
        self.state.lock().groups.get(&key).map_or(0, GroupIndex::bytes)
    }

    /// Returns [`GroupIndex::index_keeping`] of a group.
    pub(super) fn index_keeping(&self, key: Key, bytes: u64) -> Option<u64> {
        self.state.lock().groups.get(&key).and_then(|group| group.index_keeping(bytes))
    }

    /// Returns the size of all segment files in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.state.lock().space.bytes()
    }

    /// Returns the group that must be flushed and purged before the log can shrink, and the bytes that it needs of the
    /// oldest segment.
    pub(super) fn pinned(&self) -> Option<(Key, u64)> {
        match self.state.lock().space.plan(&self.limits) {
            Plan::Flush(key, bytes) => Some((key, bytes)),
            Plan::Rest | Plan::Copy(_) => None,
        }
    }

    /// Returns the reason why the log refuses all calls, if it does.
    fn end(&self, state: &State) -> Option<Halt> {
        let failed = self.failed.borrow().clone();
        failed.or_else(|| state.closing.then(|| Halt::new("the log is closed")))
    }

    /// Returns the reason why calls on this group are refused, if they are.
    fn refusal(&self, state: &State, key: Key) -> Option<Halt> {
        if let Some(halt) = self.end(state) {
            return Some(halt);
        }
        let removed = || Halt::new(format!("{}/{} was removed from the log", key.0, key.1));
        (!state.groups.contains_key(&key)).then(removed)
    }

    /// Queues records of one group. `done` is called with the last of them.
    pub(super) fn submit(&self, key: Key, records: Vec<Record>, done: LogCallback) {
        let mut state = self.state.lock();
        if let Some(halt) = self.refusal(&state, key) {
            drop(state);
            return done(Err(halt));
        }
        state.submit(key, records, done);
        drop(state);
        self.wake.notify_one();
    }

    /// Queues copies of the entries that are still at the location where they were read. `done` is called once the
    /// copies are synced.
    pub(super) fn submit_copies(&self, moved: Vec<LoadedCopy>, done: LogCallback) {
        let mut state = self.state.lock();
        if let Some(halt) = self.end(&state) {
            drop(state);
            return done(Err(halt));
        }
        state.submit_copies(moved, done);
        drop(state);
        self.wake.notify_one();
    }

    pub(super) fn uncache(&self, key: Key, range: Range<u64>) {
        if let Some(group) = self.state.lock().groups.get_mut(&key) {
            group.uncache(range);
        }
    }

    pub(super) fn save_committed(&self, key: Key, committed: Bytes) {
        let mut state = self.state.lock();
        if self.end(&state).is_none() {
            state.save_committed(key, committed);
        }
    }

    /// Waits for the next batch of records. Returns `None` if the log has failed.
    pub(super) async fn next_batch(&self, bytes_max: usize) -> Option<Batch> {
        loop {
            {
                let mut state = self.state.lock();
                if self.failed.borrow().is_some() {
                    return None;
                }
                if !state.queue.is_empty() || state.closing {
                    return Some(state.take(bytes_max));
                }
            }
            self.wake.notified().await;
            self.gather().await;
        }
    }

    /// Lets tasks that are ready, and messages that have arrived, add their records to a small batch. On an idle
    /// runtime this takes microseconds.
    async fn gather(&self) {
        for _ in 0..GATHER_TURNS {
            if self.state.lock().queue.iter().map(QueueItem::encoded_len).sum::<usize>() > GATHER_BYTES_MAX {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Records that a segment of `bytes` bytes is ready for use.
    pub(super) fn prepared(&self, number: u64, bytes: u64) {
        self.state.lock().space.prepared(number, bytes);
        self.begun.send_replace(true);
    }

    /// Waits until there is a segment on disk, or the log has ended.
    pub(super) async fn begun(&self) {
        let mut begun = self.begun.subscribe();
        tokio::select! {
            biased;
            there = begun.wait_for(|begun| *begun) => drop(there.expect("the sender lives as long as self")),
            () = self.ended() => {}
        }
    }

    /// Records that a segment of `bytes` bytes is in use from now on.
    pub(super) fn add_file(&self, number: u64, file: Arc<dyn File>, bytes: u64) {
        let mut state = self.state.lock();
        state.files.insert(number, file);
        state.space.used(number, bytes);
        drop(state);
        self.cleanup_wanted.notify_one();
    }

    /// Hands over files that do not belong to the log, for removal.
    pub(super) fn add_unused(&self, numbers: Vec<u64>) {
        self.state.lock().unused.extend(numbers);
        self.cleanup_wanted.notify_one();
    }

    /// Records that a batch is synced, and calls back. The records are in the commit at `offset` of `segment`, whose
    /// file has `file_bytes` bytes.
    pub(super) fn complete(&self, batch: Batch, segment: u64, offset: u64, file_bytes: u64) {
        let mut state = self.state.lock();
        state.complete(&batch, segment, offset, file_bytes);
        let result = self.failed.borrow().clone().map_or(Ok(()), Err);
        drop(state);
        self.cleanup_wanted.notify_one();
        for done in batch.queued.into_iter().filter_map(QueueItem::done) {
            done(result.clone());
        }
    }

    /// Fails the log: no record becomes durable any more. All waiting callers get the reason, and all later ones; the
    /// callers of the batch `under_way` get it first.
    pub(super) fn fail(&self, halt: Halt, under_way: Vec<QueueItem>) {
        let state = self.state.lock();
        let first = self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert(halt.clone());
            first
        });
        if first {
            tracing::error!(reason = %halt.reason, "the log has failed");
        }
        drop(state);
        self.ended.send_replace(true);
        self.wake.notify_one();
        self.cleanup_wanted.notify_one();
        self.refuse(&halt, under_way);
    }

    /// Ends the log without a failure, because there was no disk space. The callers of the batch `under_way`, and all
    /// others that wait, learn that their records were not written.
    pub(super) fn give_up(&self, under_way: Vec<QueueItem>) {
        let unwritten = || Halt::new("the log was closed while there was no space for its next segment");
        let halt = self.failed.borrow().clone().unwrap_or_else(unwritten);
        self.refuse(&halt, under_way);
    }

    fn refuse(&self, halt: &Halt, under_way: Vec<QueueItem>) {
        let waiting = std::mem::take(&mut self.state.lock().queue);
        for done in under_way.into_iter().chain(waiting).filter_map(QueueItem::done) {
            done(Err(halt.clone()));
        }
    }

    pub(super) async fn failed(&self) -> Halt {
        let mut failed = self.failed.subscribe();
        let halt = failed.wait_for(Option::is_some).await.expect("the sender lives as long as self");
        halt.clone().expect("waited for")
    }

    /// Waits until the log was closed or has failed.
    pub(super) async fn ended(&self) {
        self.ended.subscribe().wait_for(|ended| *ended).await.expect("the sender lives as long as self");
    }

    pub(super) async fn close(&self) {
        self.state.lock().closing = true;
        self.ended.send_replace(true);
        self.wake.notify_one();
        self.cleanup_wanted.notify_one();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            match task.await {
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // Any other error means that the runtime is shutting down. No more records were acknowledged.
                _ => {}
            }
        }
    }

    /// Returns the next step that keeps the log within its budget. On a full disk, entries are copied only if the log
    /// is to be short: that takes a little of the current segment, and frees a whole one.
    pub(super) fn next_cleanup(&self) -> Cleanup {
        let mut state = self.state.lock();
        if state.closing || self.failed.borrow().is_some() {
            return Cleanup::End;
        }
        let mut removable = std::mem::take(&mut state.unused);
        removable.extend(state.removable());
        if !removable.is_empty() {
            return Cleanup::Remove(removable);
        }
        if (self.is_full() || state.space.is_short)
            && let Some((number, _)) = state.pop_retired()
        {
            return Cleanup::Discard(number);
        }
        match state.space.plan(&self.limits) {
            Plan::Copy(segment) if !self.is_full() || state.space.is_short => Cleanup::Copy(state.remainder(segment)),
            _ => Cleanup::Rest,
        }
    }

    /// Waits until there may be another step.
    pub(super) async fn wait_for_cleanup(&self) {
        self.cleanup_wanted.notified().await;
    }

    /// Removes the file of a segment from the state. Returns the file if another segment can reuse it: it has the right
    /// size, no reader uses it, and few such files are kept. Its old content is not read any more. On a full disk, the
    /// file must be removed.
    pub(super) fn retire(&self, number: u64, segment_bytes: u64) -> Option<Arc<dyn File>> {
        let is_full = *self.full.borrow();
        let mut state = self.state.lock();
        let file = state.files.remove(&number)?;
        let may_stay = state.space.may_retire(number, segment_bytes, &self.limits) && !is_full;
        (may_stay && Arc::strong_count(&file) == 1).then_some(file)
    }

    /// Records that a segment is removed. `retired` is its file, if that is kept.
    pub(super) fn removed(&self, number: u64, retired: Option<Arc<dyn File>>) {
        let mut state = self.state.lock();
        match retired {
            Some(file) => {
                state.space.retired(number);
                state.retired.push((number, file));
            }
            None => state.space.removed(number),
        }
    }

    /// Takes a retired file for reuse, with the number of its old segment.
    pub(super) fn take_retired(&self) -> Option<(u64, Arc<dyn File>)> {
        self.state.lock().pop_retired()
    }

    /// Returns a flag that is true while the disk is full.
    pub(super) fn full(&self) -> watch::Receiver<bool> {
        self.full.subscribe()
    }

    pub(super) fn is_full(&self) -> bool {
        *self.full.borrow()
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.is_full() && self.commits.lock().lacks_segment
    }

    pub(super) fn set_lacks_segment(&self, lacks: bool) {
        self.commits.lock().lacks_segment = lacks;
    }

    pub(super) fn keep_short(&self, is_short: bool) {
        if std::mem::replace(&mut self.state.lock().space.is_short, is_short) != is_short {
            self.cleanup_wanted.notify_one();
        }
    }

    /// Counts the callers that wait for disk space: one more if `begins`, otherwise one less. The disk counts as full
    /// while there is any.
    pub(super) fn waits_for_space(&self, begins: bool) {
        let mut waiting_for_space = self.waiting_for_space.lock();
        *waiting_for_space = if begins { *waiting_for_space + 1 } else { *waiting_for_space - 1 };
        let is_full = *waiting_for_space > 0;
        if self.full.send_if_modified(|full| std::mem::replace(full, is_full) != is_full) {
            self.cleanup_wanted.notify_one();
        }
    }

    pub(super) async fn read(&self, key: Key, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogEntry>, Halt> {
        let sources = {
            let state = self.state.lock();
            if let Some(halt) = self.refusal(&state, key) {
                return Err(halt);
            }
            state.sources(key, range, bytes_max)
        };
        let is_cached = sources.iter().all(|source| matches!(source, Source::Cached(_)));
        let load = move || sources.into_iter().map(Source::load).collect::<Result<Vec<_>, _>>();
        let loaded = if is_cached { load() } else { run(&*self.work, Class::Control, load).await };
        loaded.inspect_err(|halt| self.fail(halt.clone(), Vec::new()))
    }
}

impl fmt::Debug for SharedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("failed", &*self.failed.borrow()).finish_non_exhaustive()
    }
}
