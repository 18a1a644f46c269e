//! Exponential backoff with jitter. It only computes pauses: the caller counts the attempts, sleeps, and decides when
//! to give up.

use std::time::Duration;

use meridian_types::Failure;

use crate::Rng;

/// Pauses between attempts. They double from the first to the longest. Each is shortened at random by up to a half, so
/// that callers which failed together do not come back together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backoff {
    /// Limit of the pause after the first attempt.
    pub first: Duration,
    /// Limit of every pause that the server has not asked for.
    pub longest: Duration,
}

impl Backoff {
    /// Makes a backoff from its first and its longest pause, in milliseconds.
    pub const fn from_millis(first: u64, longest: u64) -> Self {
        Self { first: Duration::from_millis(first), longest: Duration::from_millis(longest) }
    }

    /// Returns the pause after the attempt of this number, counted from 0.
    pub fn pause(self, rng: &Rng, attempt: u32) -> Duration {
        let limit = self.longest.min(self.first.saturating_mul(2_u32.saturating_pow(attempt)));
        limit.mul_f64(0.5 + rng.below(500) as f64 / 1_000.0)
    }

    /// Like [`Backoff::pause`], but returns the pause that the server has asked for, if `failure` names one.
    pub fn pause_after(self, rng: &Rng, attempt: u32, failure: &Failure) -> Duration {
        failure.retry_after_ms.map_or_else(|| self.pause(rng, attempt), |ms| Duration::from_millis(ms.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use meridian_types::Code;

    use super::*;

    const BACKOFF: Backoff = Backoff::from_millis(10, 200);

    #[test]
    fn pauses_double_up_to_the_longest_and_spread() {
        let rng = Rng::from_seed(1);
        for (attempt, limit_ms) in [(0, 10), (1, 20), (4, 160), (5, 200), (32, 200), (u32::MAX, 200)] {
            let limit = Duration::from_millis(limit_ms);
            let pauses: BTreeSet<_> = (0..200).map(|_| BACKOFF.pause(&rng, attempt)).collect();
            assert!(pauses.iter().all(|pause| (limit / 2..limit).contains(pause)), "{attempt}: {pauses:?}");
            assert!(pauses.len() > 100, "{attempt}: {pauses:?}");
        }
    }

    #[test]
    fn the_same_seed_gives_the_same_pauses() {
        let pauses = |seed| {
            let rng = Rng::from_seed(seed);
            [0, 1, 2, 3].map(|attempt| BACKOFF.pause(&rng, attempt))
        };
        assert_eq!(pauses(1), pauses(1));
        assert_ne!(pauses(1), pauses(2));
    }

    #[test]
    fn the_server_says_when() {
        let (rng, full) = (Rng::from_seed(1), Failure::new(Code::Overloaded, "full"));
        assert!(BACKOFF.pause_after(&rng, 0, &full) < BACKOFF.first);
        for ms in [1, 3_000] {
            let asked = full.clone().retry_after_ms(ms);
            assert_eq!(BACKOFF.pause_after(&rng, 9, &asked), Duration::from_millis(ms.into()));
        }
    }
}
