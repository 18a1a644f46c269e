//! Prepares the next segment while the current one fills, so that commits do not wait for it. Reuses the file of a
//! removed segment, if one was kept. Otherwise writes zeros, twice as fast as the current segment fills. Waits while
//! there is no disk space.
//!
//! Only the writer puts a segment into use. A full disk is not a failure here, because it is temporary: each caller
//! that needs space tries again every second, and the log reports the full disk in the meantime. Every other error ends
//! the log.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Clock, Disk, File, Halt, Tasks, Work, is_full, run};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::segment::{self, PrepareError};
use super::shared::SharedLog;

/// Pause between two tries to get disk space.
const RETRY: Duration = Duration::from_secs(1);

/// Zeros that are written at a time.
const STEP_BYTES: u64 = 128 << 10;

/// Reason why the writer stops.
#[derive(Debug)]
pub(super) enum StopReason {
    /// There was an error, and the log has failed.
    Failed(Halt),
    /// The log was closed, or had failed already, before there was disk space.
    Ended,
}

/// Wait of one caller for disk space. Dropping it ends the wait.
pub(super) struct SpaceWait {
    shared: Arc<SharedLog>,
    clock: Arc<dyn Clock>,
    is_short: bool,
}

impl SpaceWait {
    pub(super) fn new(shared: &Arc<SharedLog>, clock: &Arc<dyn Clock>) -> Self {
        Self { shared: Arc::clone(shared), clock: Arc::clone(clock), is_short: false }
    }

    /// Waits before the next try. Call this after a failure for lack of space, and try again when it returns.
    pub(super) async fn wait(&mut self, why: &io::Error) -> Result<(), StopReason> {
        if !self.is_short {
            self.is_short = true;
            self.shared.waits_for_space(true);
        }
        tracing::debug!(%why, "no space yet");
        tokio::select! {
            biased;
            () = self.shared.ended() => Err(StopReason::Ended),
            () = self.clock.sleep(RETRY) => Ok(()),
        }
    }
}

impl Drop for SpaceWait {
    fn drop(&mut self) {
        if self.is_short {
            self.shared.waits_for_space(false);
        }
    }
}

/// Job for one step in preparing a segment.
type Job = Box<dyn FnOnce() -> Result<Arc<dyn File>, PrepareError> + Send>;

/// Prepares segments.
#[derive(Clone)]
pub(super) struct Preallocator {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) work: Arc<dyn Work>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) tasks: Tasks,
    pub(super) dir: PathBuf,
    /// Size of a full segment in bytes.
    pub(super) bytes: u64,
    /// Size of the first segment, unless a larger one was prepared before the start.
    pub(super) first_bytes: u64,
    pub(super) shared: Arc<SharedLog>,
}

/// A segment that is ready for use.
pub(super) struct PreparedSegment {
    pub(super) file: Arc<dyn File>,
    pub(super) bytes: u64,
}

/// A segment that is being prepared.
pub(super) struct PendingSegment {
    pub(super) number: u64,
    bytes: u64,
    task: JoinHandle<Result<PreparedSegment, StopReason>>,
    /// Number of its bytes that should be ready.
    wanted: watch::Sender<u64>,
}

impl PendingSegment {
    /// Keeps the preparation ahead of the writer, which has filled `offset` of the `len` bytes of the current segment.
    pub(super) fn keep_ahead_of(&self, offset: u64, len: u64) {
        self.wanted.send_replace(2 * offset * self.bytes.div_ceil(len));
    }

    /// Waits until the whole segment is ready.
    pub(super) async fn finish(self) -> Result<PreparedSegment, StopReason> {
        self.wanted.send_replace(u64::MAX);
        let stopped = |_| Err(StopReason::Failed(Halt::new("the job that makes log segments was stopped")));
        self.task.await.unwrap_or_else(stopped)
    }

    /// Stops after the current step, and leaves the file as it is.
    pub(super) async fn stop(self) {
        drop(self.wanted);
        // The result does not matter any more.
        drop(self.task.await);
    }
}

impl Preallocator {
    /// Starts to prepare segment `number`, with the file `spare` if there is one. It gets `bytes`, but no more than a
    /// full one has. Must be called within a runtime.
    pub(super) fn start(&self, number: u64, bytes: u64, spare: Option<Arc<dyn File>>) -> PendingSegment {
        let bytes = bytes.min(self.bytes);
        let (wanted, asked) = watch::channel(0);
        let (shared, make) = (Arc::clone(&self.shared), self.clone().make(number, bytes, spare, asked));
        let task = self.tasks.spawn(async move {
            let made = make.await;
            // The writer asks for the result only when its segment is full, and a failed sync must end the log at once.
            if let Err(StopReason::Failed(halt)) = &made {
                shared.fail(halt.clone(), Vec::new());
            }
            made
        });
        PendingSegment { number, bytes, task, wanted }
    }

    async fn make(
        self,
        number: u64,
        bytes: u64,
        mut spare: Option<Arc<dyn File>>,
        mut wanted: watch::Receiver<u64>,
    ) -> Result<PreparedSegment, StopReason> {
        let mut space = SpaceWait::new(&self.shared, &self.clock);
        let mut made = 0;
        loop {
            // A full disk has space again only once a whole segment fits, and gets no writes that could set the pace.
            if made > 0 && !space.is_short && wanted.wait_for(|wanted| *wanted >= made).await.is_err() {
                return Err(StopReason::Ended);
            }
            let (disk, dir) = (Arc::clone(&self.disk), self.dir.clone());
            let file = spare.take();
            let (to, job): (u64, Job) = match self.shared.take_retired() {
                Some((old, file)) => {
                    // Only full segments are retired.
                    (self.bytes, Box::new(move || segment::reuse(&*disk, &dir, number, old, &*file).map(|()| file)))
                }
                None => {
                    let to = bytes.min(made + STEP_BYTES);
                    (to, Box::new(move || segment::prepare(&*disk, &dir, number, (to, bytes), file)))
                }
            };
            match run(&*self.work, Class::Preallocate, job).await {
                Ok(file) if to >= bytes => {
                    self.shared.prepared(number, to);
                    return Ok(PreparedSegment { file, bytes: to });
                }
                Ok(file) => (made, spare) = (to, Some(file)),
                Err(PrepareError::Failed(halt)) => return Err(StopReason::Failed(halt)),
                Err(PrepareError::Full(why)) => {
                    made = 0;
                    space.wait(&why).await?;
                }
            }
        }
    }

    /// Extends a file to `to` bytes, so that later writes only overwrite. For commits and checkpoints that are larger
    /// than a segment.
    pub(super) async fn grow(&self, file: &Arc<dyn File>, number: u64, to: u64) -> Result<(), StopReason> {
        let mut space = SpaceWait::new(&self.shared, &self.clock);
        loop {
            let file = Arc::clone(file);
            match run(&*self.work, Class::Log, move || file.reserve_zeroed(to)).await {
                Ok(()) => return Ok(()),
                Err(error) if is_full(&error) => space.wait(&error).await?,
                Err(error) => {
                    let path = segment::path(&self.dir, number);
                    return Err(StopReason::Failed(Halt::io(format_args!("growing {}", path.display()), &error)));
                }
            }
        }
    }
}
