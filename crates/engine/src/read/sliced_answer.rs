//! Merges the slices of several views into one answer. Each view has one slice in memory, and gets its next one only
//! when the answer has reached the end of that.
//!
//! ```text
//! while !answer.is_done() {
//!     step each of answer.take_due() until its slice is finished, and answer.add() them all
//!     send(answer.next_batch())
//! }
//! ```

use meridian_query::{Batch, Batches};

use crate::ShardSlices;

/// See the module. `T` is what the caller keeps with each view.
#[derive(Debug)]
pub struct SlicedAnswer<T> {
    batches: Batches,
    shards: Vec<(T, Box<ShardSlices>)>,
}

impl<T> SlicedAnswer<T> {
    /// Begins an answer in `batches`, which has no rows yet.
    pub fn new(batches: Batches) -> Self {
        Self { batches, shards: Vec::new() }
    }

    /// Adds views whose slices are finished: all views at first, and then all that were due together.
    pub fn add(&mut self, shards: impl IntoIterator<Item = (T, Box<ShardSlices>)>) {
        self.shards.extend(shards);
        let end = self.shards.iter().filter_map(|(_, shard)| shard.end()).min().cloned();
        for slice in self.shards.iter_mut().filter_map(|(_, shard)| shard.take_finished()) {
            self.batches.append(slice, end.clone());
        }
    }

    /// Removes the views whose next slices are needed for another batch.
    pub fn take_due(&mut self) -> Vec<(T, Box<ShardSlices>)> {
        let Some(start) = self.batches.wanted() else { return Vec::new() };
        let due = self.shards.extract_if(.., |(_, shard)| shard.end().is_some_and(|end| *end <= start));
        let mut due: Vec<_> = due.collect();
        due.iter_mut().for_each(|(_, shard)| shard.begin(start.clone()));
        due
    }

    /// Returns the next batch, unless slices are due or the answer is complete.
    pub fn next_batch(&mut self) -> Option<Batch> {
        self.batches.next()
    }

    /// Returns an upper bound on the number of rows that are left in the slices.
    pub fn rows_at_most(&self) -> usize {
        self.batches.rows_at_most()
    }

    /// True if all batches have been taken.
    pub fn is_done(&self) -> bool {
        self.batches.is_done()
    }

    /// Frees all slices. Their rows that were in no batch yet are computed again when they are due.
    pub fn release(&mut self) {
        let end = self.batches.release();
        self.shards.iter_mut().for_each(|(_, shard)| shard.rewind(end.clone()));
    }

    /// Returns what the caller keeps with each view.
    pub fn attachments(&mut self) -> impl Iterator<Item = &mut T> {
        self.shards.iter_mut().map(|(attachment, _)| attachment)
    }
}
