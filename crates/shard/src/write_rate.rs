//! Moving average of the points that a shard takes in a second. It goes by the stamps of the entries, so a replica that
//! catches up does not look busy.

use meridian_types::Stamp;

/// Time in which the weight of a write falls to 37 %. It is long, because no copy should move for a burst.
const SPAN_SECONDS: f64 = 3_600.0;

/// Exponentially weighted write rate. It is not replicated state.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteRate {
    per_second: f64,
    as_of: Stamp,
}

impl WriteRate {
    pub(super) fn add(&mut self, points: u64, at: Stamp) {
        *self = Self { per_second: self.per_second(at) + points as f64 / SPAN_SECONDS, as_of: at };
    }

    /// Returns the points in a second, as of `now`.
    pub fn per_second(&self, now: Stamp) -> f64 {
        let seconds = now.0.saturating_sub(self.as_of.0).max(0) as f64 / 1e9;
        self.per_second * (-seconds / SPAN_SECONDS).exp()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_follows_hours_and_not_minutes() {
        let (mut rate, at) = (WriteRate::default(), |second: i64| Stamp((1_800_000_000 + second) * 1_000_000_000));
        (0..60).for_each(|second| rate.add(1_000, at(second)));
        assert_eq!(rate.per_second(at(60)) as u64, 16);
        (60..36_000).for_each(|second| rate.add(1_000, at(second)));
        assert_eq!([0, 36_000, 39_600].map(|second| rate.per_second(at(second)).round() as u64), [1_000, 1_000, 368]);
    }
}
