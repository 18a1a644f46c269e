//! Writers take rows and send frames. A writer learns the numbers that shards assign to series. It then sends one frame
//! for each shard, which routers only check and pass on.
//!
//! No row is lost silently: each accepted row is reported once, as stored, refused or unknown. Rows that may be stored
//! are never sent under another request id.

mod series; // series and their numbers

mod borders; // times at which shards change
mod cache; // series in use

mod encode; // rows into frames

mod stream; // frames to a router

mod packed; // rows of a batch
mod pending; // a request and its attempts

mod connection; // the stream, and calls with rows

mod window; // requests in flight, and their order

mod fate; // next step after a failure

mod report; // outcome of the rows

mod driver; // the task that sends

mod batches; // the writer of the command line

use std::sync::Arc;
use std::time::Duration;

use meridian_env::Env;
use meridian_types::{Code, Failure, SeriesKey, Timestamp, ValueRef};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::transport::Channel;

pub use batches::{BatchParts, BatchWriter, PartOutcome};
pub use connection::WriteTransport;
pub use encode::{Bounds, Encoder, Made};
pub use packed::{PackedRow, RowPacker, RowSeries};
pub use report::{Report, Unstored};
pub use series::Series;
pub use stream::FrameStream;

use crate::credentials::BearerToken;
use cache::{SeriesCache, evict_idle_forever};
use driver::{Driver, Job};

/// Limit on the refused and unknown rows that are not reported yet. Above it, the writer accepts no row.
const UNSTORED_MAX: usize = 10_000;

/// Settings of a writer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriterSettings {
    /// Limits at which a frame is sent without a flush.
    pub frame: Bounds,
    /// Number of frames that may be pending at a time, at least one. Routers take 64 of one stream.
    pub window: usize,
    /// Time for which a frame is retried before its rows are reported as refused or unknown.
    pub patience: Duration,
    /// Number of series whose numbers are kept. With more, some are sent by key again. So are those that had no row for
    /// two minutes, unless the caller holds them.
    pub series: usize,
}

impl Default for WriterSettings {
    fn default() -> Self {
        let frame = Bounds { bytes: 256 << 10, rows: usize::MAX };
        Self { frame, window: 8, patience: Duration::from_secs(60), series: 1_000_000 }
    }
}

/// Writes rows to one database through a router.
///
/// Rows of one series are stored in the order in which they were pushed: of two values for the same point, the later
/// one counts. Frames are sent in parallel as long as the times of each series rise. A frame that goes back to times of
/// a pending one waits for it. If a row is reported as unknown, its order relative to later rows is unknown too.
///
/// Memory: one frame for each shard and one by key are being filled, and `window` and two more are finished. Each takes
/// up to `frame.bytes`, or the size of its only row. While refused rows are sent separately, or by key, their keys are
/// added. Besides, there are some 150 bytes and the tags for each of `series` series, and the numbers and failures of
/// the rows that are not stored.
///
/// If a writer is dropped without a flush, the outcome of the rows since the last flush stays unknown.
#[derive(Debug)]
pub struct Writer {
    known: Arc<Mutex<SeriesCache>>,
    encoder: Encoder,
    /// A full frame for which the task has no room yet.
    queued: Option<Made>,
    jobs: mpsc::Sender<Job>,
    report: Arc<Mutex<Report>>,
    retried: watch::Receiver<Option<Failure>>,
}

impl Writer {
    /// Makes a writer to `database`. [`crate::connect`] or [`crate::connect_any`] makes the channel. A task of the
    /// current runtime connects as soon as there is something to send.
    pub fn open(env: &Env, router: Channel, database: &str, settings: WriterSettings) -> Self {
        Self::open_with_token(env, router, BearerToken::default(), database, settings)
    }

    /// Like [`Writer::open`], for a cluster with authentication. If the router refuses the token, the rows are reported
    /// as refused.
    pub fn open_with_token(
        env: &Env,
        router: Channel,
        token: BearerToken,
        database: &str,
        settings: WriterSettings,
    ) -> Self {
        let known = Arc::new(Mutex::new(SeriesCache::new(&env.rng, settings.series)));
        let (jobs, receiver) = mpsc::channel(1);
        let driver = Driver::new(env, (router, token), database, &settings);
        let report = Arc::clone(&driver.report);
        let retried = driver.retried.subscribe();
        let evicting = evict_idle_forever(Arc::clone(&known), Arc::clone(&env.clock));
        env.spawn(async move {
            tokio::select! {
                biased;
                never = evicting => match never {},
                () = driver.run(receiver) => {}
            }
        });
        Self { known, encoder: Encoder::new(settings.frame), queued: None, jobs, report, retried }
    }

    /// Returns a watch of the latest failure after which the writer has tried again. It tells why a push or a flush
    /// takes long.
    pub fn retried_failures(&self) -> watch::Receiver<Option<Failure>> {
        self.retried.clone()
    }

    /// Writes a row: the values `fields` of the series `key` of `measurement` at `time`. Waits while the window is
    /// full. Returns the number of the row, counted from 0, by which a [`Report`] names it. If this fails or is
    /// cancelled, the row was not accepted.
    pub async fn push(
        &mut self,
        measurement: &str,
        key: &SeriesKey,
        time: Timestamp,
        fields: &[(&str, ValueRef<'_>)],
    ) -> Result<u64, Failure> {
        let series = self.series(measurement, key);
        self.push_to(&series, time, fields).await
    }

    /// Returns the series, for callers that push many rows to it and want to avoid the lookup.
    pub fn series(&mut self, measurement: &str, key: &SeriesKey) -> Arc<Series> {
        self.known.lock().meet(measurement, key)
    }

    /// Like [`Writer::push`], for a series that this writer returned.
    pub async fn push_to(
        &mut self,
        series: &Arc<Series>,
        time: Timestamp,
        fields: &[(&str, ValueRef<'_>)],
    ) -> Result<u64, Failure> {
        self.enqueue().await?;
        let row = self.encoder.rows();
        let full = self.encoder.push(series, time, fields);
        if let Some(made) = full.map_err(|error| Failure::new(error.code(), error.to_string()))? {
            match self.jobs.try_reserve() {
                Ok(room) => room.send(Job::Frame(made)),
                Err(_) => self.queued = Some(made),
            }
        }
        Ok(row)
    }

    /// Passes on the frame that waits for room. Fails if too many rows were refused already.
    async fn enqueue(&mut self) -> Result<(), Failure> {
        let unstored = self.report.lock().unstored();
        if unstored >= UNSTORED_MAX {
            let text =
                format!("{unstored} rows were rejected or have an unknown outcome: flush reports which, and why");
            return Err(Failure::new(Code::PartlyRefused, text));
        }
        if self.queued.is_none() {
            return Ok(());
        }
        let room = self.jobs.reserve().await.map_err(|_| ended())?;
        if let Some(made) = self.queued.take() {
            room.send(Job::Frame(made));
        }
        Ok(())
    }

    /// Sends all accepted rows, waits until the outcome of each is known or its time is over, and returns the report.
    /// If this is cancelled, the next flush reports the same rows.
    pub async fn flush(&mut self) -> Result<Report, Failure> {
        loop {
            let room = self.jobs.reserve().await.map_err(|_| ended())?;
            match self.queued.take().or_else(|| self.encoder.close()) {
                Some(made) => room.send(Job::Frame(made)),
                None => {
                    let (settled, all) = oneshot::channel();
                    room.send(Job::Flush(settled));
                    all.await.map_err(|_| ended())?;
                    return Ok(std::mem::take(&mut *self.report.lock()));
                }
            }
        }
    }
}

/// Makes the failure for a task that has ended. That happens before its writer is dropped only if the runtime ends.
fn ended() -> Failure {
    Failure::new(Code::Unknown, "the writer's task has ended: the outcome of its rows is unknown")
}

#[cfg(test)]
mod tests;
