//! The task that keeps the log within its budget. It removes segments that are no longer needed, or keeps their files
//! for reuse. While the log is over its budget, it also copies the few needed entries of the oldest segment forward.
//!
//! The cleaner never decides: the next step follows from the state, see `space`. It does one step at a time, so that
//! segments are removed one after the other, oldest first.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_env::{Class, Clock, Disk, Halt, Work, is_full, run};
use tokio::sync::oneshot;

use super::preallocate::{Preallocator, SpaceWait};
use super::segment;
use super::shared::{Cleanup, SharedLog};
use super::state::PendingCopy;

/// Removes segments and copies entries forward.
pub(super) struct Cleaner {
    disk: Arc<dyn Disk>,
    work: Arc<dyn Work>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    segment_bytes: u64,
    shared: Arc<SharedLog>,
}

impl Cleaner {
    /// Makes a cleaner for the directory in which `preallocator` prepares segments.
    pub(super) fn new(preallocator: &Preallocator) -> Self {
        let Preallocator { disk, work, clock, dir, bytes: segment_bytes, shared, .. } = preallocator.clone();
        Self { disk, work, clock, dir, segment_bytes, shared }
    }

    /// Works until the log is closed or has failed.
    pub(super) async fn run(self) {
        loop {
            let result = match self.shared.next_cleanup() {
                Cleanup::End => return,
                Cleanup::Rest => {
                    self.shared.wait_for_cleanup().await;
                    Ok(())
                }
                Cleanup::Remove(numbers) => self.remove(&numbers).await,
                Cleanup::Discard(number) => self.take_out(number, segment::discard).await.map(drop),
                Cleanup::Copy(moves) => self.copy(moves).await,
            };
            if let Err(halt) = result {
                return self.shared.fail(halt, Vec::new());
            }
        }
    }

    /// Removes segments. Each removal is durable before the next one, because a gap in the chain of segments would be
    /// damage.
    async fn remove(&self, numbers: &[u64]) -> Result<(), Halt> {
        for number in numbers {
            let retired = self.shared.retire(*number, self.segment_bytes);
            let take_out = if retired.is_some() { segment::retire } else { segment::remove };
            if !self.take_out(*number, take_out).await? {
                return Ok(());
            }
            tracing::debug!(segment = number, is_kept = retired.is_some(), "log segment removed");
            self.shared.removed(*number, retired);
        }
        Ok(())
    }

    /// Takes a segment's file out of the log. Some file systems need space even for that, so this may wait. Returns
    /// false if the log ends before there is space.
    async fn take_out(&self, number: u64, how: fn(&dyn Disk, &Path, u64) -> std::io::Result<()>) -> Result<bool, Halt> {
        let mut space = SpaceWait::new(&self.shared, &self.clock);
        loop {
            let (disk, dir) = (Arc::clone(&self.disk), self.dir.clone());
            match run(&*self.work, Class::Flush, move || how(&*disk, &dir, number)).await {
                Ok(()) => return Ok(true),
                Err(error) if is_full(&error) => {
                    if space.wait(&error).await.is_err() {
                        return Ok(false);
                    }
                }
                Err(error) => {
                    let path = segment::path(&self.dir, number);
                    return Err(Halt::io(format_args!("removing {}", path.display()), &error));
                }
            }
        }
    }

    /// Copies entries forward, through the queue like all other records. When this returns, the copies are synced or
    /// the log has ended.
    async fn copy(&self, moves: Vec<PendingCopy>) -> Result<(), Halt> {
        let entries = moves.len();
        let load = move || moves.into_iter().map(PendingCopy::load).collect::<Result<Vec<_>, Halt>>();
        let moved = run(&*self.work, Class::Control, load).await?;
        let (sender, done) = oneshot::channel();
        self.shared.submit_copies(moved, Box::new(move |result| drop(sender.send(result))));
        // An error means that the log has ended. The reason has been reported then.
        let _ended = done.await;
        tracing::debug!(entries, "log entries copied forward");
        Ok(())
    }
}
