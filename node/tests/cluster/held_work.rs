//! Thread pools that a test can pause.

use std::sync::Arc;

use futures::future::BoxFuture;
use meridian_env::{Class, Env, Work};
use tokio::sync::watch;

/// Real pools, before which the jobs of some classes can be held back.
#[derive(Debug)]
pub(crate) struct HeldWork {
    pools: Arc<dyn Work>,
    pub(crate) classes: watch::Sender<&'static [Class]>,
    /// Number of jobs that were held back.
    pub(crate) held: watch::Sender<usize>,
}

impl HeldWork {
    /// Returns the environment with these pools in place of its own.
    pub(crate) fn wrap(env: Env, classes: &'static [Class]) -> (Env, Arc<Self>) {
        let work =
            Arc::new(Self { pools: env.work, classes: watch::Sender::new(classes), held: watch::Sender::new(0) });
        (Env { work: Arc::<Self>::clone(&work), ..env }, work)
    }
}

impl Work for HeldWork {
    fn run(&self, class: Class, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let mut classes = self.classes.subscribe();
        if !classes.borrow().contains(&class) {
            return self.pools.run(class, job);
        }
        self.held.send_modify(|held| *held += 1);
        let pools = Arc::clone(&self.pools);
        Box::pin(async move {
            drop(classes.wait_for(|classes| !classes.contains(&class)).await);
            pools.run(class, job).await;
        })
    }

    fn threads(&self) -> usize {
        self.pools.threads()
    }

    fn idle(&self, class: Class) -> usize {
        self.pools.idle(class)
    }
}
