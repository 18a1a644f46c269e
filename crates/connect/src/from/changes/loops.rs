//! Stops a pipeline whose target feeds the source, so that each change would travel forever.
//!
//! Nothing in a change tells where it comes from, and the other pipeline may run anywhere. So now and then a second
//! feed watches for a change that was just delivered. If that returns, a client may only have repeated it. To tell, the
//! pipeline pauses and delivers one batch several times. In a loop it returns after each delivery, and never otherwise.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::{Change as FeedEvent, ChangeReader, DeletedRows, WrittenRow, WrittenRows};
use meridian_env::{Backoff, Clock, Instant, TaskSet, deadline};
use meridian_types::{Code, Failure};

use super::selection::only_rows;
use crate::cluster::RemoteDatabase;
use crate::context::PipelineContext;
use crate::to::{Change, ChangeTarget};

/// Pauses between watches. The first ones are short, since a loop is mostly closed by a pipeline that has just started.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 1_800_000);
/// Longest way around a loop that is found.
const LAP_MAX: Duration = Duration::from_secs(5);
/// Time that a lap may take beyond twice the one that was measured.
const LAP_SLACK: Duration = Duration::from_millis(400);
/// Deliveries that must all return. A client that repeats a row passes one with a chance of at most a third.
const TRIALS: u32 = 8;
/// Step of the backoff after failed trials, at least. The other pipeline of a loop may have paused for its own trials,
/// which this one must not disturb.
const WATCHES_AFTER_TRIALS: u32 = 6;

/// Watches one pipeline for a loop.
pub(super) struct LoopDetector<'a> {
    source: &'a RemoteDatabase,
    context: &'a PipelineContext,
    /// At most one task, which returns the time that a change took to return.
    watching: TaskSet<Option<Duration>>,
    /// That time, until the trials have been made.
    suspected_lap: Option<Duration>,
    watches: u32,
    due: Instant,
}

/// A feed that has begun before the delivery of a change, and looks for that change.
pub(super) struct EchoWatch {
    reader: ChangeReader,
    sample: Sample,
    clock: Arc<dyn Clock>,
}

enum Sample {
    /// An event of one row.
    Row(WrittenRows),
    Delete(DeletedRows),
}

impl<'a> LoopDetector<'a> {
    pub(super) fn new(source: &'a RemoteDatabase, context: &'a PipelineContext) -> Self {
        let (watching, due) = (TaskSet::new(&context.env), context.env.clock.now());
        Self { source, context, watching, suspected_lap: None, watches: 0, due }
    }

    /// Begins to watch for one of the changes that are about to be delivered, if it is time for that.
    pub(super) async fn watch(&mut self, changes: &[Change]) -> Option<EchoWatch> {
        let env = &self.context.env;
        if let Some(watched) = self.watching.try_join_next() {
            self.suspected_lap = watched.ok().flatten();
        }
        let is_due = self.watching.is_empty() && env.clock.now() >= self.due;
        if changes.is_empty() || !is_due && self.suspected_lap.is_none() {
            return None;
        }
        self.postpone();
        let pick = |count: usize| env.rng.below(count.max(1) as u64) as usize;
        let (measurement, sample) = match &changes[pick(changes.len())] {
            Change::Write(rows) => {
                (Some(rows.measurement()), Sample::Row(only_rows(rows, &[rows.iter().nth(pick(rows.len()))?])))
            }
            Change::Delete(deleted) => (deleted.measurement.as_deref(), Sample::Delete(deleted.clone())),
        };
        let mut reader = self.source.changes(measurement, "now", true);
        // A source that fails now is watched another time.
        let first_position = deadline(&*env.clock, env.clock.now() + LAP_MAX, reader.next()).await;
        if !matches!(first_position, Ok(Ok(Some(_)))) {
            self.suspected_lap = None;
            return None;
        }
        Some(EchoWatch { reader, sample, clock: Arc::clone(&env.clock) })
    }

    /// Goes on with a watch whose changes have just been delivered. Fails if they travel in a loop.
    pub(super) async fn check(
        &mut self,
        mut watch: EchoWatch,
        target: &mut impl ChangeTarget,
        changes: &[Change],
    ) -> Result<(), Failure> {
        let Some(mut lap) = self.suspected_lap.take() else {
            self.watches = self.watches.saturating_add(1);
            self.watching.spawn(async move { watch.time_to_echo(LAP_MAX).await.ok().flatten() });
            return Ok(());
        };
        for trial in 0..TRIALS {
            if trial > 0 {
                target.apply(changes, None).await?;
            }
            let window = 2 * lap + LAP_SLACK;
            let silence = window.mul_f64(2.0 + self.context.env.rng.below(100) as f64 / 100.0);
            let Ok(Some(measured)) = watch.time_to_only_echo(window, silence).await else {
                self.watches = self.watches.max(WATCHES_AFTER_TRIALS);
                self.postpone();
                return Ok(());
            };
            lap = measured;
        }
        let text = format!(
            "the changes that this pipeline delivers return to its source {:?}, and would travel forever. Stop the \
             pipeline that brings them back, or mark the origin of rows in both: give each target a tag, as in \
             tags = {{ site = \"a\" }}, and each source where = \"not exists r.site\"",
            self.source.name
        );
        Err(Failure::new(Code::BadRequest, text))
    }

    fn postpone(&mut self) {
        let env = &self.context.env;
        self.due = env.clock.now() + BACKOFF.pause(&env.rng, self.watches);
    }
}

impl EchoWatch {
    /// Returns the time that the sample takes, if it comes within `window` and then stays away for `silence`.
    async fn time_to_only_echo(&mut self, window: Duration, silence: Duration) -> Result<Option<Duration>, Failure> {
        let end = self.clock.now() + window;
        let Some(lap) = self.time_to_echo(window).await? else { return Ok(None) };
        // A batch may have had the sample several times.
        while self.clock.now() < end {
            self.time_to_echo(end.saturating_duration_since(self.clock.now())).await?;
        }
        Ok(self.time_to_echo(silence).await?.is_none().then_some(lap))
    }

    /// Waits for the sample. Returns the time that it took, or `None` if it has not come within `limit`.
    async fn time_to_echo(&mut self, limit: Duration) -> Result<Option<Duration>, Failure> {
        let began = self.clock.now();
        while self.clock.now() < began + limit
            && let Ok(event) = deadline(&*self.clock, began + limit, self.reader.next()).await
        {
            if event?.is_some_and(|event| self.sample.is_in(&event)) {
                return Ok(Some(self.clock.now() - began));
            }
        }
        Ok(None)
    }
}

impl Sample {
    fn is_in(&self, event: &FeedEvent) -> bool {
        match (self, event) {
            (Self::Row(sample), FeedEvent::Write(rows)) => {
                sample.iter().any(|sample| rows.iter().any(|row| repeats(row, sample)))
            }
            (Self::Delete(sample), FeedEvent::Delete(deleted)) => sample == deleted,
            _ => false,
        }
    }
}

/// True if a row has the series, the time and all values of the sample.
fn repeats(row: WrittenRow<'_>, sample: WrittenRow<'_>) -> bool {
    row.time() == sample.time()
        && row.tags() == sample.tags()
        && sample.fields().all(|(name, value)| {
            row.fields().any(|(own_name, own)| own_name == name && own.to_value() == value.to_value())
        })
}
