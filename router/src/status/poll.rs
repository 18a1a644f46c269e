//! Shares one poll of the nodes among all viewers of the status. Without viewers, nothing is polled.

use std::time::Duration;

use bytes::Bytes;
use meridian_env::{Env, Instant};
use meridian_types::{Code, Failure};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The latest poll. At most one runs at a time.
#[derive(Debug)]
pub(crate) struct SharedPoll {
    /// Time from the start of a poll for which its result is reused.
    reuse_time: Duration,
    latest: Mutex<Option<StartedPoll>>,
}

#[derive(Clone, Debug)]
struct StartedPoll {
    start: Instant,
    /// The channel closes when the poll ends.
    result: watch::Receiver<Option<Result<Bytes, Failure>>>,
}

impl SharedPoll {
    pub(crate) fn new(reuse_time: Duration) -> Self {
        Self { reuse_time, latest: Mutex::default() }
    }

    /// Returns the result of a poll that is running or recent, or else that of `poll`, and the time since its start.
    pub(crate) async fn join_or_start(
        &self,
        env: &Env,
        poll: impl Future<Output = Result<Bytes, Failure>> + Send + 'static,
    ) -> Result<(Bytes, Duration), Failure> {
        let StartedPoll { start, mut result } = {
            let now = env.clock.now();
            let mut latest = self.latest.lock();
            latest.take_if(|latest| latest.is_broken() || latest.has_ended() && now >= latest.start + self.reuse_time);
            latest.get_or_insert_with(|| StartedPoll::spawn(env, now, poll)).clone()
        };
        let result = result.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        let bytes = result.ok_or_else(|| Failure::new(Code::NotReady, "the poll of the nodes was cut off"))??;
        Ok((bytes, env.clock.now() - start))
    }
}

impl StartedPoll {
    /// Runs a poll as a task of its own, so that it outlives a viewer that disconnects.
    fn spawn(env: &Env, start: Instant, poll: impl Future<Output = Result<Bytes, Failure>> + Send + 'static) -> Self {
        let (sender, result) = watch::channel(None);
        env.spawn(async move { sender.send_replace(Some(poll.await)) });
        Self { start, result }
    }

    /// True after a panic, which must not fail the viewers that come later.
    fn is_broken(&self) -> bool {
        matches!(&*self.result.borrow(), Some(Err(failure)) if failure.code == Code::Internal)
    }

    fn has_ended(&self) -> bool {
        self.result.has_changed().is_err()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::FutureExt;
    use futures::future::join_all;
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    fn world() -> (Env, SharedPoll) {
        (SimHost::new("router", &Rng::from_seed(1)).env_inline(), SharedPoll::new(Duration::from_secs(2)))
    }

    /// Offers a poll that takes `seconds`. Returns the viewer whose poll was run, and its age in seconds.
    async fn view(env: &Env, shared: &SharedPoll, viewer: u8, seconds: u64) -> (u8, u64) {
        let clock = Arc::clone(&env.clock);
        let poll = async move {
            clock.sleep(Duration::from_secs(seconds)).await;
            Ok(vec![viewer].into())
        };
        let (bytes, age) = shared.join_or_start(env, poll).await.unwrap();
        (bytes[0], age.as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn viewers_share_a_poll_for_two_seconds() {
        let (env, shared) = world();
        assert_eq!(join_all((0..20).map(|viewer| view(&env, &shared, viewer, 1))).await, [(0, 1); 20]);
        assert_eq!(view(&env, &shared, 20, 0).await, (0, 1));
        env.clock.sleep(Duration::from_secs(1)).await;
        assert_eq!(view(&env, &shared, 21, 0).await, (21, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_poll_whose_viewer_has_left_is_joined_until_it_ends() {
        for (later, expected) in [(3, (1, 4)), (5, (2, 0))] {
            let (env, shared) = world();
            assert_eq!(view(&env, &shared, 1, 4).now_or_never(), None);
            env.clock.sleep(Duration::from_secs(later)).await;
            assert_eq!(view(&env, &shared, 2, 0).await, expected);
        }
    }
}
