//! Decides what a panic ends: the process, unless it happens under [`Tasks::catch_panic`].
//!
//! The process ends in the panic hook, before anything unwinds. So no destructor runs on the broken state of a replica,
//! no lock on it is released, and no task can end unnoticed while the others go on.

use std::backtrace::Backtrace;
use std::panic::{self, AssertUnwindSafe};

use futures::FutureExt;

use crate::{Tasks, real};

tokio::task_local! {
    /// True while code runs whose panic is caught. Tasks that it starts do not inherit this.
    static IS_CAUGHT: bool;
}

/// A panic was caught. The hook of [`abort_on_panic`] has logged its place and message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a panic was caught")]
pub struct Panicked;

/// Makes every panic abort this process, but for those that are caught on purpose, which it logs. Call it first in
/// `main`.
pub fn abort_on_panic() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if !is_panic_caught() {
            print(panic);
            real::abort();
        }
        let (place, why) = (panic.location().map(tracing::field::display), panic.payload_as_str());
        tracing::error!(place, why, backtrace = %Backtrace::capture(), "code panicked, and the process goes on");
    }));
}

/// True if a panic of the caller would be caught, and so would not end the process.
pub fn is_panic_caught() -> bool {
    IS_CAUGHT.try_get().unwrap_or(false)
}

impl Tasks {
    /// Awaits `future`, and catches a panic in it or in a job for which it waits with [`crate::run`]. Only for work
    /// that leaves shared state usable wherever it breaks off. A simulation catches nothing.
    pub fn catch_panic<F: Future>(&self, future: F) -> impl Future<Output = Result<F::Output, Panicked>> + use<F> {
        let catches = self.catches_panics;
        // Combinators, because an `async` block would hold the future twice.
        let caught = AssertUnwindSafe(IS_CAUGHT.scope(catches, future)).catch_unwind();
        caught.map(move |outcome| outcome.map_err(|panic| if catches { Panicked } else { panic::resume_unwind(panic) }))
    }

    /// As [`Tasks::catch_panic`], for a call that does not wait.
    pub fn catch_panic_of<T>(&self, call: impl FnOnce() -> T) -> Result<T, Panicked> {
        if self.catches_panics { catch(call).map_err(|_| Panicked) } else { Ok(call()) }
    }
}

/// Returns the result of a call, or the payload of its panic.
pub(crate) fn catch<T>(call: impl FnOnce() -> T) -> std::thread::Result<T> {
    panic::catch_unwind(AssertUnwindSafe(|| IS_CAUGHT.sync_scope(true, call)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use super::*;
    use crate::sim::SimHost;
    use crate::{Class, Env, Rng, run};

    /// Tells a child process of the test where to panic.
    const PLACE: &str = "MERIDIAN_TEST_PANIC";

    struct SaysIfDropped;

    impl Drop for SaysIfDropped {
        fn drop(&mut self) {
            eprintln!("unwound");
        }
    }

    fn fail() {
        let _local = SaysIfDropped;
        panic!("planted");
    }

    async fn panic_in(env: &Env, place: &str) {
        let job = || run(&*env.work, Class::Serial, fail);
        match place {
            "task" => drop(env.spawn(async { fail() }).await),
            "job" => job().await,
            "task of a request" => drop(env.tasks.catch_panic(async { env.spawn(async { fail() }).await }).await),
            "task after a request" => {
                assert_eq!(env.tasks.catch_panic(async { panic!("caught") }).await, Err::<(), _>(Panicked));
                drop(env.spawn(async { fail() }).await);
            }
            _ => {
                assert_eq!(env.tasks.catch_panic(async { fail() }).await, Err(Panicked));
                assert_eq!(env.tasks.catch_panic_of(fail), Err(Panicked));
                assert_eq!(env.tasks.catch_panic(job()).await, Err(Panicked));
                assert_eq!(run(&*env.work, Class::Serial, || 7).await, 7, "the only thread of the class goes on");
            }
        }
    }

    #[tokio::test]
    async fn only_a_caught_panic_leaves_the_process_running() {
        if let Ok(place) = std::env::var(PLACE) {
            abort_on_panic();
            return panic_in(&real::env().unwrap(), &place).await;
        }
        for place in ["task", "job", "task of a request", "task after a request", "request"] {
            let mut child = Command::new(std::env::current_exe().unwrap());
            child.args(["only_a_caught_panic_leaves_the_process_running", "--nocapture"]).env(PLACE, place);
            let output = child.output().unwrap();
            let said = String::from_utf8_lossy(&output.stderr);
            if place == "request" {
                assert!(output.status.success() && said.matches("unwound").count() == 3, "{said}");
            } else {
                assert_eq!(output.status.signal(), Some(libc::SIGABRT), "{place}: {said}");
                assert!(said.contains("planted") && !said.contains("unwound"), "{place}: {said}");
            }
        }
    }

    #[tokio::test]
    #[should_panic = "planted"]
    async fn a_simulation_hides_no_panic() {
        let env = SimHost::new("router", &Rng::from_seed(1)).env_inline();
        let _never = env.tasks.catch_panic(async { fail() }).await;
    }
}
