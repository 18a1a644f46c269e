//! Thread pools with one job queue per class. The queues are unbounded: callers must limit the jobs that they queue.
//!
//! A pool starts small, and gains a thread whenever a job arrives while another is unfinished, up to its width. Idle
//! threads are woken in turn.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::priority;
use crate::{Class, Work};

type Job = (Box<dyn FnOnce() + Send>, oneshot::Sender<()>);

/// All thread pools of a process. After a drop, the threads finish the queued jobs and end.
#[derive(Debug)]
pub(super) struct ThreadPools {
    threads: usize,
    pools: [Arc<Pool>; Class::ALL.len()],
}

#[derive(Debug)]
struct Pool {
    class: Class,
    width: usize,
    /// Jobs that are queued or running. Scans ask for it at every step, so it is outside the lock.
    unfinished: AtomicUsize,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    jobs: VecDeque<Job>,
    /// Number of threads that were asked for.
    started: usize,
    closed: bool,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("jobs", &self.jobs.len()).field("closed", &self.closed).finish()
    }
}

impl ThreadPools {
    pub(super) fn start(threads: usize) -> io::Result<Self> {
        let all = Self { threads, pools: Class::ALL.map(|class| Arc::new(Pool::new(class, threads))) };
        for pool in &all.pools {
            (0..pool.class.width()).try_for_each(|number| pool.start_thread(number))?;
        }
        Ok(all)
    }
}

impl Drop for ThreadPools {
    fn drop(&mut self) {
        for pool in &self.pools {
            pool.state.lock().closed = true;
            pool.changed.notify_all();
        }
    }
}

impl Work for ThreadPools {
    fn run(&self, class: Class, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let (done, ended) = oneshot::channel();
        self.pools[class as usize].push((job, done));
        Box::pin(async move { ended.await.expect("queued jobs run, and a panic in one aborts the process") })
    }

    fn threads(&self) -> usize {
        self.threads
    }

    fn idle(&self, class: Class) -> usize {
        let pool = &self.pools[class as usize];
        pool.width.saturating_sub(pool.unfinished.load(Ordering::Relaxed))
    }

    fn has_waiting(&self, class: Class) -> bool {
        let pool = &self.pools[class as usize];
        pool.unfinished.load(Ordering::Relaxed) > pool.width
    }
}

impl Pool {
    fn new(class: Class, threads: usize) -> Self {
        Self {
            class,
            width: class.width_for(threads),
            unfinished: AtomicUsize::new(0),
            state: Mutex::new(State { jobs: VecDeque::new(), started: class.width(), closed: false }),
            changed: Condvar::new(),
        }
    }

    fn push(self: &Arc<Self>, job: Job) {
        let is_busy = self.unfinished.fetch_add(1, Ordering::Relaxed) > 0;
        let mut state = self.state.lock();
        state.jobs.push_back(job);
        let number = state.started;
        let grows = is_busy && number < self.width;
        state.started += usize::from(grows);
        drop(state);
        self.changed.notify_one();
        if grows && let Err(error) = self.start_thread(number) {
            tracing::warn!(
                class = self.class.name(), %error,
                "a pool stays a thread short: lower the setting `threads`, or raise the limit on tasks"
            );
        }
    }

    fn start_thread(self: &Arc<Self>, number: usize) -> io::Result<()> {
        let pool = Arc::clone(self);
        let name = format!("meridian-{}-{number}", self.class.name());
        std::thread::Builder::new().name(name).spawn(move || pool.serve()).map(drop)
    }

    fn serve(&self) {
        priority::set_for(self.class);
        while let Some((job, done)) = self.next() {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(job)) {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
                tracing::error!(class = self.class.name(), "a job panicked, so this process aborts: {text}");
                super::abort();
            }
            self.unfinished.fetch_sub(1, Ordering::Relaxed);
            // The receiver may be gone. That does not matter, because the job has run.
            let _gone = done.send(());
        }
    }

    /// Returns the next job. Returns `None` once the queue is closed and empty.
    fn next(&self) -> Option<Job> {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                return Some(job);
            }
            if state.closed {
                return None;
            }
            self.changed.wait(&mut state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn a_pool_grows_to_its_width_once_jobs_overlap() {
        let work = ThreadPools::start(6).unwrap();
        for _ in 0..10 {
            work.run(Class::Parse, Box::new(|| {})).await;
        }
        let state = &work.pools[Class::Parse as usize].state;
        assert_eq!((state.lock().started, work.idle(Class::Parse)), (Class::Parse.width(), 6));

        let all_running = Arc::new(Barrier::new(7));
        let mut jobs = Vec::new();
        for barrier in std::iter::repeat_n(Arc::clone(&all_running), 6) {
            jobs.push(work.run(Class::Parse, Box::new(move || _ = barrier.wait())));
        }
        assert!(work.idle(Class::Parse) == 0 && !work.has_waiting(Class::Parse));
        jobs.push(work.run(Class::Parse, Box::new(|| {})));
        assert!(work.has_waiting(Class::Parse));
        all_running.wait();
        futures::future::join_all(jobs).await;
        assert_eq!((state.lock().started, work.idle(Class::Parse)), (6, 6));
    }
}
