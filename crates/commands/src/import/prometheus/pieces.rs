//! Cuts a day into requests of about equal size, by the density that each metric had before. The source holds a whole
//! answer in memory, so a metric that is not known yet begins with a short time. Pure; times are in milliseconds.

use std::collections::BTreeMap;
use std::ops::Range;

pub(super) const DAY_MS: i64 = 86_400_000;
/// Samples that an answer should have.
const ANSWER_SAMPLES: f64 = 250_000.0;
/// Names of one request.
const NAMES_MAX: usize = 64;
/// A shorter time would mostly repeat the labels.
const WIDTH_MS_MIN: i64 = 600_000;
const GROWTH_MAX: f64 = 16.0;

/// The samples that each metric has had in a millisecond, where it had any.
pub(super) type Densities = BTreeMap<String, f64>;

/// Some metrics, and the part of a day that is still to be read of them.
#[derive(Debug)]
pub(super) struct MetricWalk {
    pub(super) names: Vec<String>,
    rest: Range<i64>,
    width: i64,
    /// Keeps the width from returning to one that was refused.
    ceiling: i64,
}

impl MetricWalk {
    /// Gives each name to one walk. Small metrics share one.
    pub(super) fn plan(names: impl Iterator<Item = String>, day: &Range<i64>, densities: &Densities) -> Vec<Self> {
        let new =
            |names, width: i64| Self { names, rest: day.clone(), width: width.max(WIDTH_MS_MIN), ceiling: DAY_MS };
        let (mut walks, mut shared, mut samples) = (Vec::new(), Vec::new(), 0.0);
        for name in names {
            match densities.get(&name).map(|density| (density, density * (day.end - day.start) as f64)) {
                None => walks.push(new(vec![name], 0)),
                Some((density, expected)) if expected > ANSWER_SAMPLES / 2.0 => {
                    walks.push(new(vec![name], (ANSWER_SAMPLES / density) as i64));
                }
                Some((_, expected)) => {
                    if samples + expected > ANSWER_SAMPLES || shared.len() == NAMES_MAX {
                        walks.push(new(std::mem::take(&mut shared), DAY_MS));
                        samples = 0.0;
                    }
                    samples += expected;
                    shared.push(name);
                }
            }
        }
        walks.extend((!shared.is_empty()).then(|| new(shared, DAY_MS)));
        walks
    }

    /// Returns the times to read next, unless the day is done.
    pub(super) fn slice(&self) -> Option<Range<i64>> {
        Some(self.rest.start..self.rest.start.saturating_add(self.width).min(self.rest.end))
            .filter(|slice| !slice.is_empty())
    }

    /// Moves past the slice, which had so many samples.
    pub(super) fn advance(&mut self, samples: u64) {
        self.rest.start = self.slice().map_or(self.rest.end, |slice| slice.end);
        self.ceiling = (self.ceiling + self.ceiling / 16 + 1).min(DAY_MS);
        let fitting = self.width as f64 * GROWTH_MAX.min(ANSWER_SAMPLES / samples as f64);
        self.width = (fitting as i64).max(WIDTH_MS_MIN).min(self.ceiling);
    }

    /// Gives up half of the names after a slice was too large, unless it is better to shorten that. Returns their walk.
    pub(super) fn split(&mut self) -> Option<Self> {
        (self.names.len() > 1 && self.width <= WIDTH_MS_MIN).then(|| {
            let names = self.names.split_off(self.names.len() / 2);
            Self { names, rest: self.rest.clone(), ..*self }
        })
    }

    /// Halves the slice after it was too large. Returns false if it cannot be shorter.
    pub(super) fn narrow(&mut self) -> bool {
        let width = self.slice().map_or(0, |slice| slice.end - slice.start);
        self.width = (width / 2).max(1);
        self.ceiling = self.width;
        width > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_metrics_share_a_request_and_large_or_new_ones_do_not() {
        let densities = [("a", 1e-3), ("b", 1e-3), ("c", 1e-3), ("large", 0.1)].map(|(name, one)| (name.into(), one));
        let names = ["a", "b", "c", "large", "new"].map(String::from).into_iter();
        let walks = MetricWalk::plan(names, &(0..DAY_MS), &densities.into());
        let walks = Vec::from_iter(walks.iter().map(|walk| (walk.names.concat(), walk.slice().unwrap().end)));
        let expected = [("ab", DAY_MS), ("large", 2_500_000), ("new", WIDTH_MS_MIN), ("c", DAY_MS)];
        assert_eq!(walks, expected.map(|(names, end)| (names.to_owned(), end)));
    }

    #[test]
    fn slices_cover_a_day_once_and_adapt_to_a_limit_of_the_source() {
        let mut walk = MetricWalk::plan(["a".to_owned()].into_iter(), &(5..DAY_MS), &Densities::new()).remove(0);
        let (mut end, mut requests) = (5, 0);
        while let Some(slice) = walk.slice() {
            requests += 1;
            match (slice.end - slice.start) / 1_000 {
                501.. => assert!(walk.narrow()),
                samples => {
                    assert_eq!(std::mem::replace(&mut end, slice.end), slice.start);
                    walk.advance(samples as u64);
                }
            }
        }
        assert!(end == DAY_MS && requests < 300, "{requests}");
    }
}
