//! Runs jobs that compute or wait for a disk: on a bounded number of threads per class in production, in virtual time
//! in a simulation.

use std::fmt::Debug;

use futures::future::BoxFuture;

/// Purpose of a job. Each class has its own threads, so that a scan never delays the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Class {
    /// Appending to the log and syncing it. Acknowledgements wait for these jobs.
    Log,
    /// Preparing the next segment of the log. Its zeros and syncs must not keep a thread from a commit.
    Preallocate,
    /// Checking and applying entries for which a client waits, or with which a replica catches up.
    Answer,
    /// Applying all other entries.
    Apply,
    /// Writing files in the background.
    Flush,
    /// Flushing memtables while neither memory nor the log is short of room.
    EarlyFlush,
    /// Merging files in the background.
    Compact,
    /// Reading for queries, parsing large requests in routers, and reading old log entries.
    Scan,
    /// Long-running reads for queries, so that they never delay short ones.
    LongScan,
}

impl Class {
    /// All classes.
    pub const ALL: [Self; 9] = [
        Self::Log,
        Self::Preallocate,
        Self::Answer,
        Self::Apply,
        Self::Flush,
        Self::EarlyFlush,
        Self::Compact,
        Self::Scan,
        Self::LongScan,
    ];

    /// Returns the name of the class, in lower case, for thread names and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Preallocate => "log-next",
            Self::Answer => "answer",
            Self::Apply => "apply",
            Self::Flush => "flush",
            Self::EarlyFlush => "flush-early",
            Self::Compact => "compact",
            Self::Scan => "scan",
            Self::LongScan => "scan-long",
        }
    }

    /// Returns the number of jobs of this class that run at the same time, on real threads and in a simulation. Jobs
    /// start in the order in which they were queued. If the number is more than one, a later job may finish first.
    pub const fn width(self) -> usize {
        match self {
            // A log has one job of each under way at a time, and `meridian dev` has three logs.
            Self::Log | Self::Preallocate => 3,
            Self::Answer | Self::Apply | Self::Scan | Self::LongScan => 2,
            Self::Flush | Self::EarlyFlush | Self::Compact => 1,
        }
    }

    /// True if the threads of this class have a lower CPU priority, because no writer waits for their jobs.
    pub const fn gives_way(self) -> bool {
        matches!(self, Self::Apply | Self::EarlyFlush | Self::Compact | Self::LongScan)
    }
}

/// Runs jobs outside the async threads.
pub trait Work: Send + Sync + Debug + 'static {
    /// Queues `job` immediately. The future is ready after the job has run. Dropping the future does not stop the job,
    /// so jobs own their inputs.
    fn run(&self, class: Class, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()>;

    /// True if jobs of this class are waiting for a thread.
    fn has_waiting(&self, _: Class) -> bool {
        true
    }

    /// True if a short job may run in its caller's task. A simulation says no at times, so that it tests both ways.
    fn allows_inline(&self) -> bool {
        true
    }

    /// Returns the number of steps after which a long job must yield, even if its time is not up. A simulation needs
    /// this limit, because simulated time stands still during a job.
    fn steps_max(&self) -> usize {
        usize::MAX
    }
}

/// Runs `job` and returns its result.
pub async fn run<T: Send + 'static>(work: &dyn Work, class: Class, job: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let done = work.run(class, Box::new(move || drop(sender.send(job()))));
    done.await;
    receiver.await.expect("the job has run and sent its result: a panic in it aborts the process")
}
