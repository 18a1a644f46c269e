//! Cuts the change feed into batches: all that has arrived, up to a size, and if possible up to a position.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::{Change as FeedEvent, ChangeReader};
use meridian_env::{Instant, deadline};
use meridian_types::Failure;

use crate::cluster::is_transient;
use crate::context::{Outage, PipelineContext};
use crate::metrics::seconds;
use crate::to::Change;

/// Size in memory at which a batch ends.
const BATCH_BYTES: usize = 2 << 20;
/// Longest wait for the position that follows rows. A router sends at most ten a second.
const POSITION_WAIT: Duration = Duration::from_millis(150);
/// Longest wait for the position that follows a delete. The rows that survive it come first, and readers of a target
/// with transactions should not miss them in between.
const RESEND_WAIT: Duration = Duration::from_secs(5);

/// Changes that go to the target together.
#[derive(Default, Debug)]
pub(super) struct ChangeBatch {
    pub(super) changes: Vec<Change>,
    /// The latest position among the changes or after them.
    pub(super) position: Option<String>,
    /// True if the batch has ended at its size, so more is likely to wait.
    pub(super) is_full: bool,
}

/// Reads batches, through all outages of the source.
#[derive(Debug)]
pub(super) struct BatchReader {
    reader: ChangeReader,
    context: PipelineContext,
    outage: Outage,
    has_begun: bool,
    /// True until a stream has sent its first position, which a router does even if it then fails.
    is_connecting: bool,
    /// Time from which the reader ends at a position.
    end: Option<Instant>,
    /// True if the last event was a position.
    is_at_position: bool,
}

impl BatchReader {
    pub(super) fn new(reader: ChangeReader, context: &PipelineContext) -> Self {
        let outage = Outage::new(context, "source");
        let context = context.clone();
        Self { reader, context, outage, has_begun: false, is_connecting: true, end: None, is_at_position: false }
    }

    /// Lets a reader that follows the feed end at the first position from this time on.
    pub(super) fn ending_at(self, end: Instant) -> Self {
        Self { end: Some(end), ..self }
    }

    /// Returns the next batch, or `None` at the end. If this is cancelled, the changes that it has read are lost, and
    /// the reader must be dropped.
    pub(super) async fn next(&mut self) -> Result<Option<ChangeBatch>, Failure> {
        let clock = Arc::clone(&self.context.env.clock);
        let first = match self.end.filter(|_| self.is_at_position) {
            Some(_) if self.has_ended() => None,
            Some(end) => deadline(&*clock, end, self.event()).await.unwrap_or(Ok(None))?,
            None => self.event().await?,
        };
        let Some(first) = first else { return Ok(None) };
        let began = clock.now();
        let (mut batch, mut bytes, mut until) = (ChangeBatch::default(), 0, began);
        let mut next = Some(first);
        while let Some(event) = next {
            until = wait_after(&event, began, until);
            self.is_at_position = matches!(event, FeedEvent::Position(_));
            bytes += self.add(&mut batch, event);
            batch.is_full = bytes >= BATCH_BYTES;
            // The first position is saved by itself. Otherwise `now` would be lost while the target is down.
            if !std::mem::replace(&mut self.has_begun, true) || batch.is_full || self.has_ended() {
                break;
            }
            next = deadline(&*clock, until, self.event()).await.unwrap_or(Ok(None))?;
        }
        Ok(Some(batch))
    }

    fn has_ended(&self) -> bool {
        self.is_at_position && self.end.is_some_and(|end| self.context.env.clock.now() >= end)
    }

    /// Adds and counts an event. Returns its size.
    fn add(&self, batch: &mut ChangeBatch, event: FeedEvent) -> usize {
        let PipelineContext { metrics, env, .. } = &self.context;
        let (count, bytes, change) = match event {
            FeedEvent::Position(position) => return batch.position.insert(position).len(),
            FeedEvent::Write(rows) => (rows.len(), rows.size_bytes(), Change::Write(rows)),
            FeedEvent::Delete(deleted) => {
                let conditions = deleted.conditions.iter().map(|condition| condition.tag.len() + condition.value.len());
                (1, conditions.sum(), Change::Delete(deleted))
            }
        };
        metrics.received.inc_by(count as u64);
        if metrics.behind_since.get() == 0.0 {
            metrics.behind_since.set(seconds(env.clock.wall()));
        }
        batch.changes.push(change);
        size_of::<Change>() + bytes
    }

    async fn event(&mut self) -> Result<Option<FeedEvent>, Failure> {
        loop {
            match self.reader.next().await {
                Ok(event) => {
                    if !std::mem::take(&mut self.is_connecting) {
                        self.outage.end();
                    }
                    return Ok(event);
                }
                // The reader pauses before its next attempt.
                Err(failure) if is_transient(&failure) => self.outage.note(failure),
                Err(failure) => return Err(failure),
            }
            self.is_connecting = true;
        }
    }
}

/// Returns the time until which a batch that `began` then waits for the event after this one.
fn wait_after(event: &FeedEvent, began: Instant, until: Instant) -> Instant {
    match event {
        FeedEvent::Position(_) => began,
        FeedEvent::Write(_) => until.max(began + POSITION_WAIT),
        FeedEvent::Delete(_) => began + RESEND_WAIT,
    }
}
