//! Starts async tasks, from any thread. `tokio::spawn` panics on a thread without a runtime, such as one of
//! [`crate::Work`], and code that logs or cleans up does not know on which thread it runs.
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "the place that the bans name")]

use std::sync::LazyLock;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinHandle, JoinSet};

use crate::{Env, ThreadSafe};

/// Runtime for threads that have none, if their environment was also made outside of one.
static SPARE_RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("meridian-spare").enable_all().build();
    runtime.expect("the system can start one more thread")
});

impl Env {
    /// Starts a task, as [`Tasks::spawn`] does.
    #[track_caller]
    pub fn spawn<F: Future<Output: Send> + Send + 'static>(&self, task: F) -> JoinHandle<F::Output> {
        self.tasks.spawn(task)
    }
}

/// Starts the tasks of a process.
#[derive(Clone, Debug)]
pub struct Tasks {
    /// Runtime in which the environment was made.
    home: ThreadSafe<Option<Handle>>,
    /// False in a simulation, which must fail at every panic.
    pub(crate) catches_panics: bool,
}

impl Tasks {
    pub(crate) fn real() -> Self {
        Self { home: ThreadSafe::new(Handle::try_current().ok()), catches_panics: true }
    }

    /// All code of a simulated host runs in the runtime of that host, so there is none to remember.
    #[cfg(feature = "sim")]
    pub(crate) fn simulated() -> Self {
        Self { home: ThreadSafe::new(None), catches_panics: false }
    }

    /// Starts a task, which goes on if its handle is dropped. A panic in it ends the process, even if it was started
    /// under [`Tasks::catch_panic`]: others may depend on the task.
    #[track_caller]
    pub fn spawn<F: Future<Output: Send> + Send + 'static>(&self, task: F) -> JoinHandle<F::Output> {
        self.runtime().spawn(task)
    }

    /// The caller's runtime comes first: each pipeline of `meridian connect` has its own, but all share an [`Env`].
    fn runtime(&self) -> Handle {
        Handle::try_current().ok().or_else(|| (*self.home).clone()).unwrap_or_else(|| SPARE_RUNTIME.handle().clone())
    }
}

/// Tasks that are awaited in the order in which they end. Dropping the set cancels them.
#[derive(Debug)]
pub struct TaskSet<T> {
    tasks: Tasks,
    running: JoinSet<T>,
}

impl<T: Send + 'static> TaskSet<T> {
    /// Makes an empty set.
    pub fn new(env: &Env) -> Self {
        Self { tasks: env.tasks.clone(), running: JoinSet::new() }
    }

    /// Starts a task in the set, as [`Tasks::spawn`] does.
    #[track_caller]
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.running.spawn_on(task, &self.tasks.runtime());
    }

    /// Returns the number of tasks whose results were not taken yet.
    pub fn len(&self) -> usize {
        self.running.len()
    }

    /// True if all results were taken.
    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Waits for the next task that ends. Returns `None` if the set is empty. Cancelling the wait loses no result.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.running.join_next().await
    }

    /// Returns the result of a task that has ended, if there is one.
    pub fn try_join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.running.try_join_next()
    }

    /// Cancels all tasks, and waits until they are gone.
    pub async fn shutdown(&mut self) {
        self.running.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use crate::{Class, Env, TaskSet, real, run};

    /// Starts two tasks from a worker thread. Returns the threads on which they ran.
    async fn spawn_from_a_job(env: &Env) -> [thread::ThreadId; 2] {
        let inner = env.clone();
        let job = move || {
            let mut set = TaskSet::new(&inner);
            set.spawn(async { thread::current().id() });
            (inner.spawn(async { thread::current().id() }), set)
        };
        let (task, mut set) = run(&*env.work, Class::LongScan, job).await;
        [task.await.unwrap(), set.join_next().await.unwrap().unwrap()]
    }

    #[tokio::test]
    async fn a_worker_thread_spawns_into_the_runtime_of_its_environment() {
        assert_eq!(spawn_from_a_job(&real::env().unwrap()).await, [thread::current().id(); 2]);
    }

    #[test]
    fn an_environment_from_outside_of_any_runtime_spawns_everywhere() {
        let env = real::env().unwrap();
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            assert_ne!(spawn_from_a_job(&env).await[0], thread::current().id());
            assert_eq!(env.spawn(async { thread::current().id() }).await.unwrap(), thread::current().id());
        });
    }
}
