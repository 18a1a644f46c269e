//! The steady time: it advances with elapsed time, and follows a jump of the agreed time only once that has lasted an
//! hour. Pure. As in `majority`, each clock is given as the time that it gives to this machine's boot, in nanoseconds.

use serde::{Deserialize, Serialize};

use super::majority::is_close;

/// Time for which a jump must last.
const JUMP_WAIT_NANOS: i64 = 3_600 * 1_000_000_000;
/// Longest pause between two observations that counts towards it. Nobody can correct a machine that is suspended.
const PAUSE_NANOS_MAX: i64 = 60 * 1_000_000_000;
/// Small differences are taken over at this fraction of the elapsed time, so that many of them make no large step.
const SLEW_DIVISOR: i64 = 100;

/// A jump of the agreed time that has not taken effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Jump {
    /// The smallest size that the jump has had, since only that much has lasted. Negative for a jump back.
    nanos: i64,
    lasted_nanos: i64,
}

impl Jump {
    pub(super) fn remaining_nanos(self) -> i64 {
        JUMP_WAIT_NANOS.saturating_sub(self.lasted_nanos)
    }
}

/// The steady time as the node's directory keeps it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct SavedTime {
    pub(super) time_nanos: i64,
    pub(super) since_boot_nanos: i64,
    pub(super) jump: Option<Jump>,
}

/// The steady time of a process.
#[derive(Clone, Copy, Debug)]
pub(super) struct SteadyTime {
    base: i64,
    jump: Option<Jump>,
    /// Time since boot of the last observation.
    observed_at: i64,
}

impl SteadyTime {
    /// Goes on from the saved time, or begins with `clock` in a new directory.
    pub(super) fn resume(saved: Option<SavedTime>, clock: i64, since_boot: i64) -> Self {
        let Some(saved) = saved else { return Self { base: clock, jump: None, observed_at: since_boot } };
        // At least this much time has passed, whether the machine has booted meanwhile or not.
        let uptime = since_boot.saturating_sub(saved.since_boot_nanos);
        let elapsed = if uptime >= 0 { uptime } else { since_boot };
        let earliest = saved.time_nanos.saturating_sub(since_boot);
        let proven = earliest.saturating_add(elapsed);
        // The proof fails if the directory has moved to a machine with a longer uptime, so a plausible clock wins.
        let base = if (earliest..proven).contains(&clock) || is_close(clock, earliest) { clock } else { proven };
        Self { base, jump: saved.jump, observed_at: since_boot }
    }

    /// Returns the record from which a later process goes on.
    pub(super) fn saved(&self, since_boot: i64) -> SavedTime {
        SavedTime { time_nanos: self.base.saturating_add(since_boot), since_boot_nanos: since_boot, jump: self.jump }
    }

    /// Returns the steady time while the agreed one is `clock`.
    pub(super) fn beside(&self, clock: i64) -> i64 {
        if is_close(clock, self.base) { clock } else { self.base }
    }

    pub(super) fn jump(&self) -> Option<Jump> {
        self.jump
    }

    /// Takes the agreed time into account.
    pub(super) fn observe(&mut self, agreed: i64, since_boot: i64) {
        let elapsed = since_boot.saturating_sub(self.observed_at).clamp(0, PAUSE_NANOS_MAX);
        self.observed_at = since_boot;
        let gap = agreed.saturating_sub(self.base);
        if is_close(agreed, self.base) {
            self.base += gap.clamp(-elapsed / SLEW_DIVISOR, elapsed / SLEW_DIVISOR);
            self.jump = None;
            return;
        }
        let jump = match self.jump.filter(|jump| jump.nanos.signum() == gap.signum()) {
            Some(Jump { nanos, lasted_nanos }) => Jump {
                nanos: if gap > 0 { nanos.min(gap) } else { nanos.max(gap) },
                lasted_nanos: lasted_nanos.saturating_add(elapsed),
            },
            None => Jump { nanos: gap, lasted_nanos: 0 },
        };
        self.jump = Some(jump);
        if jump.remaining_nanos() <= 0 {
            self.accept(self.base.saturating_add(jump.nanos));
            self.observe(agreed, since_boot);
        }
    }

    /// Follows a jump at once.
    pub(super) fn accept(&mut self, agreed: i64) {
        (self.base, self.jump) = (agreed, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60 * 1_000_000_000;
    const DAY: i64 = 1_440 * MINUTE;

    /// Observes `agreed` once a minute. Returns the steady time afterwards.
    fn watch(time: &mut SteadyTime, agreed: i64, minutes: i64) -> i64 {
        (0..minutes).for_each(|_| time.observe(agreed, time.observed_at + MINUTE));
        time.beside(agreed)
    }

    #[test]
    fn a_jump_takes_effect_after_an_hour_and_not_if_it_is_corrected() {
        for wrong in [365 * DAY, -365 * DAY, i64::MAX, i64::MIN] {
            let mut time = SteadyTime::resume(None, 0, 0);
            assert_eq!(watch(&mut time, wrong, 59), 0);
            assert_eq!((watch(&mut time, 0, 1), time.jump()), (0, None));
            assert_eq!(watch(&mut time, wrong, 60), 0, "the hour begins anew");
            assert_eq!((watch(&mut time, wrong, 1), time.jump()), (wrong, None));
        }
    }

    #[test]
    fn a_second_jump_waits_for_an_hour_of_its_own() {
        let mut time = SteadyTime::resume(None, 0, 0);
        watch(&mut time, 5 * MINUTE, 59);
        assert_eq!(watch(&mut time, 365 * DAY, 60), 5 * MINUTE);
    }

    #[test]
    fn small_steps_do_not_add_up_to_a_jump() {
        let mut time = SteadyTime::resume(None, 0, 0);
        let steady = (1..=50).map(|minute| watch(&mut time, minute * MINUTE / 2, 1)).max().unwrap();
        assert!(steady <= 2 * MINUTE, "{steady}");
    }

    #[test]
    fn a_restart_goes_on_with_the_time_that_has_certainly_passed() {
        let saved = Some(SavedTime { time_nanos: 100 * DAY, since_boot_nanos: 2 * DAY, jump: None });
        let resumed = |wall: i64, since_boot| {
            SteadyTime::resume(saved, wall - since_boot, since_boot).beside(wall - since_boot) + since_boot
        };
        assert_eq!(resumed(103 * DAY, 5 * DAY), 103 * DAY, "the same boot");
        assert_eq!([465 * DAY, -265 * DAY].map(|wall| resumed(wall, 5 * DAY)), [103 * DAY; 2], "a wrong clock");
        assert_eq!(resumed(130 * DAY, MINUTE), 100 * DAY + MINUTE, "a month without power");
        assert_eq!(resumed(101 * DAY, 900 * DAY), 101 * DAY, "another machine");
    }

    #[test]
    fn a_laptop_that_never_runs_for_an_hour_still_catches_up() {
        let mut saved = SteadyTime::resume(None, 0, 0).saved(MINUTE);
        for day in [30, 31, 32] {
            let mut time = SteadyTime::resume(Some(saved), day * DAY, 0);
            watch(&mut time, day * DAY, 25);
            saved = time.saved(25 * MINUTE);
            assert_eq!(saved.time_nanos / DAY, if day < 32 { 0 } else { 30 });
        }
    }
}
