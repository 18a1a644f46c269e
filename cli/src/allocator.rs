//! The allocator of the process, and the task that makes it return unused memory to the kernel.
#![expect(unsafe_code, reason = "the allocator is a C library")]

use std::time::Duration;

use meridian_env::{Class, Env, run};

const TRIM_EVERY: Duration = Duration::from_secs(10);

/// Batches are large buffers with short lives. An allocator that returned each to the kernel would have the kernel
/// clear it again for the next one.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// SAFETY: this is the signature in mimalloc.h, and any thread may call it at any time.
unsafe extern "C" {
    /// Releases the empty pages of the calling thread, and those that belong to no thread.
    safe fn mi_collect(force: bool);
}

/// Trims for as long as it is polled. mimalloc does so only in threads that go on allocating, so a node that refuses
/// new series would stay near its memory limit after the old ones are gone.
pub(crate) async fn trim(env: Env) {
    loop {
        env.clock.sleep(TRIM_EVERY).await;
        // The first call takes longest, so the classes that writes wait for come last.
        for class in Class::ALL.into_iter().rev() {
            // Idle threads are woken in turn.
            for _ in 0..env.work.idle(class) {
                run(&*env.work, class, || mi_collect(true)).await;
            }
        }
        mi_collect(true);
    }
}
