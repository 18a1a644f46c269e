//! Background work of one replica: flushes, upkeep, and adopting snapshots. One job runs at a time, in three steps.
//! Planning and installing hold the machine's lock for a moment; in between, the job works on files alone.
//!
//! A job that has begun always finishes, even if its caller goes away. Its files are committed, and a machine that did
//! not learn of them would differ from its own files. The caller decides when there is work to do, never this module.

use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Env, Halt, run};
use parking_lot::RwLock;
use tokio::sync::{Mutex, watch};

use crate::groups::halt;
use crate::machine::{Job, JobError, Machine, MachineSnapshot, ReceivedSnapshot};
use crate::position::Position;

/// Pause between two tries to adopt a snapshot for which there is no disk space.
const ADOPT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Reason why no more jobs begin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum EndReason {
    /// The replica was stopped.
    Stopped,
    /// The replica's files are damaged.
    Damaged(String),
}

/// A replica's machine, with the jobs that run on it.
#[derive(Debug)]
pub(crate) struct Jobs<M> {
    machine: RwLock<M>,
    pub(crate) position: Position,
    env: Env,
    job_lock: Mutex<()>,
    ended: watch::Sender<Option<EndReason>>,
    halted: watch::Sender<Option<Halt>>,
}

impl<M: Machine> Jobs<M> {
    pub(crate) fn new(machine: M, env: Env, halted: watch::Sender<Option<Halt>>) -> Arc<Self> {
        let ended = watch::Sender::new(None);
        let machine = RwLock::new(machine);
        Arc::new(Self { machine, position: Position::default(), env, job_lock: Mutex::new(()), ended, halted })
    }

    pub(crate) fn machine(&self) -> &RwLock<M> {
        &self.machine
    }

    pub(crate) fn ended(&self) -> Option<EndReason> {
        self.ended.borrow().clone()
    }

    /// Lets no more jobs begin.
    pub(crate) fn note_end(&self, why: EndReason) {
        self.ended.send_if_modified(|ended| ended.is_none() && ended.replace(why).is_none());
    }

    /// Waits for the running job.
    pub(crate) async fn finished(&self) {
        drop(self.job_lock.lock().await);
    }

    /// Returns the machine's files. Runs outside the async threads, because apply may hold the lock for as long as a
    /// disk takes. openraft applies no entry while it waits for this.
    pub(crate) async fn snapshot(self: &Arc<Self>) -> Option<MachineSnapshot> {
        let jobs = Arc::clone(self);
        run(&*self.env.work, Class::Answer, move || jobs.machine.read().snapshot()).await
    }

    /// Flushes the machine, so that its files hold all applied entries. Returns true if there was anything to write.
    pub(crate) async fn flush(self: &Arc<Self>, class: Class) -> Result<bool, JobError> {
        self.to_the_end(|jobs| async move { jobs.next(class, M::freeze).await }).await
    }

    /// Runs the machine's next upkeep job. Returns true if there was one.
    pub(crate) async fn upkeep(self: &Arc<Self>, room_bytes: u64) -> Result<bool, JobError> {
        self.to_the_end(|jobs| async move {
            jobs.next(Class::Compact, move |machine| machine.upkeep_within(room_bytes)).await
        })
        .await
    }

    /// Makes received files the machine's state. Waits for disk space if there is none, because openraft cannot go back
    /// behind a snapshot that it has begun to install.
    pub(crate) async fn adopt(self: &Arc<Self>, received: ReceivedSnapshot) -> Result<(), JobError> {
        self.to_the_end(|jobs| async move {
            let _lock = jobs.job_lock.lock().await;
            loop {
                if let Some(ended) = jobs.ended() {
                    return Err(refusal(ended));
                }
                let files = received.clone();
                let job = jobs.on_machine(move |machine| machine.adopt(files)).await;
                match jobs.finish(Class::Flush, job).await {
                    Err(JobError::Full(reason)) => tracing::warn!(reason, "a snapshot waits for space"),
                    done => return done,
                }
                jobs.env.clock.sleep(ADOPT_RETRY_INTERVAL).await;
            }
        })
        .await
    }

    /// Resets the machine's memory to the state of its files. Only allowed between two runs of openraft.
    pub(crate) async fn reopen(self: &Arc<Self>) -> Result<(), JobError> {
        self.to_the_end(|jobs| async move {
            let _lock = jobs.job_lock.lock().await;
            let job = jobs.on_machine(M::reopen).await;
            let job = job.ok_or_else(|| JobError::Damaged("the machine cannot go back to its files".into()))?;
            jobs.finish(Class::Flush, job).await?;
            jobs.position.reset();
            Ok(())
        })
        .await
    }

    /// Runs `work` to its end, even if the caller goes away.
    async fn to_the_end<T, F>(self: &Arc<Self>, work: impl FnOnce(Arc<Self>) -> F) -> Result<T, JobError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, JobError>> + Send + 'static,
    {
        match self.env.spawn(work(Arc::clone(self))).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(Halt::new("the runtime goes down").into()),
        }
    }

    async fn next(
        self: &Arc<Self>,
        class: Class,
        plan: impl FnOnce(&mut M) -> Option<Job<M::Done>> + Send + 'static,
    ) -> Result<bool, JobError> {
        let _lock = self.job_lock.lock().await;
        match self.ended() {
            Some(EndReason::Stopped) => return Ok(false),
            Some(damaged) => return Err(refusal(damaged)),
            None => {}
        }
        let Some(job) = self.on_machine(plan).await else { return Ok(false) };
        self.finish(class, job).await.map(|()| true)
    }

    async fn finish(self: &Arc<Self>, class: Class, job: Job<M::Done>) -> Result<(), JobError> {
        match run(&*self.env.work, class, job).await {
            Ok(done) => {
                let jobs = Arc::clone(self);
                let install = move || {
                    let garbage = jobs.machine.write().install(done);
                    drop(garbage);
                };
                run(&*self.env.work, Class::Apply, install).await;
                Ok(())
            }
            Err(error) => {
                match &error {
                    JobError::Full(_) => {}
                    JobError::Damaged(reason) => self.note_end(EndReason::Damaged(reason.clone())),
                    JobError::Halt(reason) => halt(&self.halted, reason.clone()),
                }
                Err(error)
            }
        }
    }

    async fn on_machine<T: Send + 'static>(self: &Arc<Self>, change: impl FnOnce(&mut M) -> T + Send + 'static) -> T {
        let jobs = Arc::clone(self);
        run(&*self.env.work, Class::Apply, move || change(&mut jobs.machine.write())).await
    }
}

fn refusal(ended: EndReason) -> JobError {
    match ended {
        EndReason::Stopped => Halt::new("the replica was stopped").into(),
        EndReason::Damaged(reason) => JobError::Damaged(reason),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::machine::fake::FakeMachine;

    /// Tells, when it is dropped, whether the machine is locked.
    struct LockProbe(Arc<Jobs<FakeMachine>>, mpsc::Sender<bool>);

    impl Drop for LockProbe {
        fn drop(&mut self) {
            self.1.send(self.0.machine().is_locked()).expect("the test waits");
        }
    }

    #[tokio::test]
    async fn garbage_is_dropped_without_the_lock_before_the_job_ends() {
        let env = meridian_env::real::env().expect("threads start");
        let jobs = Jobs::new(FakeMachine::default(), env, watch::Sender::new(None));
        let (probe, is_locked) = mpsc::channel();
        *jobs.machine().write().garbage.get_mut() = Some(Box::new(LockProbe(Arc::clone(&jobs), probe)));
        assert!(jobs.flush(Class::Flush).await.expect("the job succeeds"));
        assert_eq!(is_locked.try_recv(), Ok(false));
    }
}
