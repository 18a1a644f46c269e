//! Runs the jobs that one router at a time does for the whole cluster. Each has a lease of its own, which only saves
//! work: a job must do no harm if two routers run it for a moment.
//!
//! Makes no call for a job that has no work.

mod lease; // the right to run a job, and the leader's clock
mod schedule; // times at equal distances, pure

use std::convert::Infallible;
use std::sync::Arc;

use meridian_proto::v1::JobKind;

pub(crate) use self::lease::LeaderClock;
use self::lease::Lease;
pub(crate) use self::schedule::Schedule;
use crate::process::Process;

/// Work that goes on under a lease.
pub(crate) trait Job: Send + Sync {
    /// Names the lease.
    const KIND: JobKind;
    /// Names the job in the log.
    const NAME: &str;

    /// Resolves once the map has work for it.
    fn wait_for_work(&self) -> impl Future<Output = ()> + Send;

    /// Works until none is left. It is dropped at any point if the lease ends, and then called anew by any router.
    fn run(self: &Arc<Self>, clock: &Arc<LeaderClock>) -> impl Future<Output = ()> + Send;

    /// Tells its metrics that this router has taken or lost the lease.
    fn note_lease(&self, is_held: bool);
}

/// Competes for the lease of a job, and runs it under that, until the router begins to stop.
pub(crate) async fn run<J: Job>(process: &Process, job: Arc<J>) -> Infallible {
    tokio::select! {
        biased;
        () = process.shutdown.stopped() => std::future::pending().await,
        never = Box::pin(compete(process, &job)) => never,
    }
}

async fn compete<J: Job>(process: &Process, job: &Arc<J>) -> Infallible {
    let id = process.env.rng.child(J::NAME).u64();
    loop {
        let lease = Lease::acquire(process, &**job, id).await;
        tracing::debug!("this router has taken the lease of the {}", J::NAME);
        job.note_lease(true);
        let why = tokio::select! {
            biased;
            why = lease.keep(process) => why,
            () = job.run(&lease.clock) => "no work is left".into(),
        };
        job.note_lease(false);
        tracing::debug!(why, "this router has lost the lease of the {}", J::NAME);
    }
}
