//! The task that writes the log. It takes all queued records, writes them with one write and one sync, calls back, and
//! begins again (group commit).
//!
//! Only one write is in flight at a time, so no later record reaches the disk before an earlier one. A write is never
//! repeated. No write can find the disk full, because its space is reserved before.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_env::{Class, File, Halt, run};
use meridian_types::Mutant;

use super::index::{GroupMetadata, step_metadata};
use super::preallocate::{PendingSegment, Preallocator, PreparedSegment, StopReason};
use super::record::{Key, SECTOR, commit_span, encode_commit};
use super::recover::ResumePoint;
use super::segment::{self, Header};
use super::state::{Batch, QueueItem};

/// Size of a file system block. The kernel reads a block that is not cached before it overwrites a part of it.
pub(super) const BLOCK_BYTES: u64 = 4096;

/// Writes group commits.
pub(super) struct Writer {
    preallocator: Preallocator,
    batch_bytes_max: usize,
    /// Metadata of the groups, as of the last written record. Checkpoints must say exactly this.
    metadata: BTreeMap<Key, GroupMetadata>,
    /// The segment after the current one, which is prepared while that one fills. `None` once it could not be prepared.
    next: Option<PendingSegment>,
    /// Buffer for encoding, reused for each commit.
    buffer: Vec<u8>,
}

/// The segment that is being written.
struct CurrentSegment {
    number: u64,
    file: Arc<dyn File>,
    /// Offset of the next commit. Everything before it is synced.
    offset: u64,
    /// Size of the file in bytes.
    len: u64,
}

/// Reason why no more records are written, with the calls that were in flight.
type AbortedWrite = (StopReason, Vec<QueueItem>);

impl Writer {
    /// Makes a writer that continues from `metadata`, in the segments of `preallocator`.
    pub(super) fn new(
        preallocator: Preallocator,
        batch_bytes_max: usize,
        metadata: BTreeMap<Key, GroupMetadata>,
    ) -> Self {
        Self { preallocator, batch_bytes_max, metadata, next: None, buffer: Vec::new() }
    }

    /// Writes until the log is closed or has failed.
    pub(super) async fn run(mut self, resume: ResumePoint) {
        let shared = Arc::clone(&self.preallocator.shared);
        match self.write_all(resume).await {
            Ok(()) => {}
            Err((StopReason::Failed(halt), under_way)) => shared.fail(halt, under_way),
            Err((StopReason::Ended, under_way)) => shared.give_up(under_way),
        }
        // The preparation must have ended before this log is opened again.
        if let Some(next) = self.next {
            next.stop().await;
        }
    }

    async fn write_all(&mut self, resume: ResumePoint) -> Result<(), AbortedWrite> {
        let shared = Arc::clone(&self.preallocator.shared);
        let ResumePoint { previous, previous_end, number, spare, spare_bytes, unused } = resume;
        let bytes = spare_bytes.max(self.preallocator.first_bytes).next_multiple_of(SECTOR);
        self.next = Some(self.preallocator.start(number, bytes, spare));
        let mut current = self.begin(previous, previous_end).await.map_err(|stop| (stop, Vec::new()))?;
        shared.add_unused(unused);
        while let Some(batch) = shared.next_batch(self.batch_bytes_max).await {
            let closes = batch.closes;
            self.write(&mut current, batch).await?;
            if closes {
                break;
            }
        }
        Ok(())
    }

    /// Writes one group commit. `close` may write an empty one, which proves to the next start that everything before
    /// it was synced.
    async fn write(&mut self, current: &mut CurrentSegment, batch: Batch) -> Result<(), AbortedWrite> {
        let records = batch.records().map(|(_, record)| record.encoded_len()).sum();
        let span = commit_span(records);
        if let Err(stop) = self.make_room(current, span).await {
            return Err((stop, batch.queued));
        }
        let (number, offset) = (current.number, current.offset);
        assert!(offset + span <= current.len, "{span} bytes at {offset} exceed the {} that are reserved", current.len);
        // Zeros fill the last block, so that no commit waits for a read.
        let end = (offset + span).next_multiple_of(BLOCK_BYTES).min(current.len);
        let file = Arc::clone(&current.file);
        let mut buffer = std::mem::take(&mut self.buffer);
        let job = move || {
            buffer.clear();
            encode_commit(number, offset, offset, batch.records(), &mut buffer);
            buffer.resize((end - offset) as usize, 0);
            let sync = || if Mutant::SkipSync.is_planted() { Ok(()) } else { file.sync_data() };
            let written = file.write_at(&buffer, offset).and_then(|()| sync());
            (written, batch, buffer)
        };
        let begun = self.preallocator.clock.now();
        self.preallocator.shared.begin_commit(begun);
        let (written, batch, buffer) = run(&*self.preallocator.work, Class::Log, job).await;
        if let Err(error) = written {
            let path = segment::path(&self.preallocator.dir, number);
            let halt = Halt::io(format_args!("writing {} at byte {offset}", path.display()), &error);
            return Err((StopReason::Failed(halt), batch.queued));
        }
        self.preallocator.shared.count_commit(span, self.preallocator.clock.now() - begun);
        current.offset += span;
        self.next.iter().for_each(|next| next.keep_ahead_of(current.offset, current.len));
        self.buffer = buffer;
        for (key, record) in batch.records() {
            step_metadata(&mut self.metadata, key, record).expect("it was checked when it was queued");
        }
        self.preallocator.shared.complete(batch, number, offset, current.len);
        Ok(())
    }

    /// Makes sure that `span` bytes fit after the last commit: in this segment, or else in the next one. If they are
    /// too many for any segment, the next one grows.
    async fn make_room(&mut self, current: &mut CurrentSegment, span: u64) -> Result<(), StopReason> {
        if current.offset + span > current.len {
            *current = self.begin(current.number, current.offset).await?;
        }
        let end = current.offset + span;
        if end > current.len {
            self.preallocator.shared.set_lacks_segment(true);
            self.preallocator.grow(&current.file, current.number, end).await?;
            self.preallocator.shared.set_lacks_segment(false);
            current.len = end;
        }
        Ok(())
    }

    /// Continues in the next segment, as soon as there is disk space for one. Everything in the previous segment is
    /// synced.
    async fn begin(&mut self, previous: u64, previous_end: u64) -> Result<CurrentSegment, StopReason> {
        let next = self.next.take().expect("the writer ends when a segment could not be made");
        let number = next.number;
        assert!(number > previous, "segment {number} follows {previous}, but numbers are never reused");
        self.preallocator.shared.set_lacks_segment(true);
        let PreparedSegment { file, bytes: reserved } = next.finish().await?;
        self.preallocator.shared.set_lacks_segment(false);
        self.next = Some(self.preallocator.start(number + 1, 2 * reserved, None));
        let opening = segment::opening_bytes(&self.metadata);
        if opening > reserved {
            self.preallocator.grow(&file, number, opening).await?;
        }
        let header = Header { number, previous, previous_end, reserved };
        let (into, metadata) = (Arc::clone(&file), self.metadata.clone());
        let begun = run(&*self.preallocator.work, Class::Log, move || segment::begin(&*into, &header, &metadata)).await;
        let offset = begun.map_err(|error| {
            let path = segment::path(&self.preallocator.dir, number);
            StopReason::Failed(Halt::io(format_args!("beginning {}", path.display()), &error))
        })?;
        let len = reserved.max(opening);
        self.preallocator.shared.add_file(number, Arc::clone(&file), len);
        Ok(CurrentSegment { number, file, offset, len })
    }
}
