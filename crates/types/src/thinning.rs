//! Thinning of metrics: of the samples of a series in each interval, only the first is kept. Operators give
//! [`ThinningRules`] by age, and shards apply a [`Thinning`] by time. Why: docs/internals/design/thinning.md.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::limits::THINNING_RULES_MAX;
use crate::{Duration, Timestamp};

/// Samples have their times in milliseconds.
const INTERVAL_NANOS_MIN: i64 = 1_000_000;
const INTERVAL_NANOS_MAX: i64 = 7 * 86_400 * 1_000_000_000;

/// Ages, each with the interval for all samples that are as old. Both ascend, and each interval divides the next.
/// Stored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ThinningRules(Vec<(Duration, Duration)>);

/// Reason why rules are refused. The order of variants is stored: only append.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum ThinningError {
    /// There are so many rules.
    #[error("{0} rules for thinning are over the limit of {THINNING_RULES_MAX}: give fewer")]
    Count(usize),
    /// The interval is too short or too long.
    #[error("samples cannot be thinned to one in {0}: use an interval from 1ms to 1w")]
    Interval(Duration),
    /// Two rules have this age.
    #[error("the age {0} has two intervals: give one")]
    Age(Duration),
    /// The second interval is for older samples than the first.
    #[error("the interval {1} is not a multiple of {0}, which younger samples have: use one that is")]
    Multiple(Duration, Duration),
}

/// The interval of each time. Intervals begin at the multiples of their length since 1970, and also end where another
/// length begins. Stored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(try_from = "Vec<(i64, i64)>")]
pub struct Thinning(Vec<(i64, i64)>);

impl ThinningRules {
    /// Checks pairs of an age and an interval, in any order.
    pub fn new(mut rules: Vec<(Duration, Duration)>) -> Result<Self, ThinningError> {
        if rules.len() > THINNING_RULES_MAX {
            return Err(ThinningError::Count(rules.len()));
        }
        let is_valid = |interval: Duration| (INTERVAL_NANOS_MIN..=INTERVAL_NANOS_MAX).contains(&interval.nanos());
        if let Some((_, interval)) = rules.iter().find(|(_, interval)| !is_valid(*interval)) {
            return Err(ThinningError::Interval(*interval));
        }
        rules.sort();
        for ((age, interval), (next_age, next)) in rules.iter().zip(rules.iter().skip(1)) {
            if age == next_age {
                return Err(ThinningError::Age(*age));
            }
            if next.nanos() % interval.nanos() != 0 {
                return Err(ThinningError::Multiple(*interval, *next));
            }
        }
        Ok(Self(rules))
    }

    /// Returns each age with its interval, youngest first.
    pub fn all(&self) -> &[(Duration, Duration)] {
        &self.0
    }

    /// Returns the thinning that is due at `now`. An interval is thinned once all of it has its age, and age 0 also
    /// covers the future.
    pub fn at(&self, now: Timestamp) -> Thinning {
        let mut thinning = Thinning::default();
        for (age, interval) in self.0.iter().rev().map(|(age, interval)| (age.nanos(), interval.nanos().max(1))) {
            let end = if age == 0 { i64::MAX } else { floor(now.nanos().saturating_sub(age), interval) };
            thinning.extend_to(end, interval);
        }
        thinning
    }
}

impl std::fmt::Display for ThinningRules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(|(age, interval)| format!("{age}:{interval}"))).join(","))
    }
}

impl Thinning {
    /// Returns the spans of time with one length of intervals, in order: the end of each, and that length in
    /// nanoseconds, or 0 if it keeps all samples. So do all times after the last one.
    pub fn spans(&self) -> &[(i64, i64)] {
        &self.0
    }

    /// True if all samples are kept.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the times that share an interval with `time`. Without thinning, that is only itself.
    #[inline]
    pub fn interval_around(&self, time: i64) -> Range<i64> {
        match self.span_around(time) {
            (_, 0) => time..time.saturating_add(1),
            (span, length) => {
                let into = time.rem_euclid(length);
                time.saturating_sub(into).max(span.start)..time.saturating_add(length - into).min(span.end)
            }
        }
    }

    /// Returns the first time from `time` on at which an interval begins.
    pub fn next_start(&self, time: i64) -> i64 {
        let around = self.interval_around(time);
        if around.start == time { time } else { around.end }
    }

    /// Returns the lengths of the intervals from `first` to `last`, with 0 for times that keep all samples.
    pub fn lengths(&self, first: i64, last: i64) -> impl Iterator<Item = i64> {
        let position = |time: i64| self.0.partition_point(|(end, _)| *end <= time);
        (position(first)..=position(last)).map(|span| self.0.get(span).map_or(0, |(_, length)| *length))
    }

    /// Returns `wanted`, as far as that shows no sample which this thinning hides. There are none after `newest`. Up to
    /// that time, an interval can only give way to a multiple of it.
    #[must_use]
    pub fn changed_to(&self, wanted: &Self, newest: Option<Timestamp>) -> Self {
        let unwritten = newest.map_or(i64::MIN, |newest| newest.nanos().saturating_add(1));
        let mut ends = Vec::from_iter(self.0.iter().chain(&wanted.0).map(|(end, _)| *end).chain([unwritten]));
        ends.sort_unstable();
        let mut changed = Self::default();
        for end in ends.into_iter().filter(|end| *end > i64::MIN) {
            let (old, new) = (self.span_around(end - 1).1, wanted.span_around(end - 1).1);
            let can_change = end > unwritten || old == 0 || new != 0 && new % old == 0;
            changed.extend_to(end, if can_change { new } else { old });
        }
        changed.0.pop_if(|(_, length)| *length == 0);
        changed
    }

    /// Returns the span around a time, and the length of its intervals.
    #[inline]
    fn span_around(&self, time: i64) -> (Range<i64>, i64) {
        let position = self.0.partition_point(|(end, _)| *end <= time);
        let start = position.checked_sub(1).map_or(i64::MIN, |before| self.0[before].0);
        let (end, length) = self.0.get(position).copied().unwrap_or((i64::MAX, 0));
        (start..end, length)
    }

    /// Gives a length to the times from the last end up to `end`, if there are any.
    fn extend_to(&mut self, end: i64, length: i64) {
        match self.0.last_mut() {
            Some((last, _)) if end <= *last => {}
            Some((last, known)) if *known == length => *last = end,
            _ => self.0.push((end, length)),
        }
    }
}

impl TryFrom<Vec<(i64, i64)>> for Thinning {
    type Error = &'static str;

    /// Takes what [`Thinning::spans`] has returned.
    fn try_from(spans: Vec<(i64, i64)>) -> Result<Self, Self::Error> {
        let is_valid = spans.is_sorted_by(|a, b| a.0 < b.0) && spans.iter().all(|(_, length)| *length >= 0);
        if is_valid { Ok(Self(spans)) } else { Err("the ages of the thinning rules are out of order") }
    }
}

fn floor(time: i64, length: i64) -> i64 {
    time.saturating_sub(time.rem_euclid(length))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::parse_duration;

    const MS: i64 = 1_000_000;

    fn rules(text: &str) -> Result<ThinningRules, ThinningError> {
        let pairs = text.split_terminator(',').map(|pair| pair.split_once(':').unwrap());
        ThinningRules::new(pairs.map(|(a, b)| (parse_duration(a).unwrap(), parse_duration(b).unwrap())).collect())
    }

    fn at(ms: i64) -> Timestamp {
        Timestamp::new(ms * MS).unwrap()
    }

    #[test]
    fn rules_are_sorted_and_checked() {
        assert_eq!(rules("30d:5m,0s:15s").unwrap().to_string(), "0s:15s,30d:5m");
        for (text, reason) in [("0s:0s", "1ms to 1w"), ("1d:1m,1d:1h", "two intervals"), ("0s:7s,1d:1m", "multiple")] {
            assert!(rules(text).unwrap_err().to_string().contains(reason), "{text}");
        }
    }

    #[test]
    fn an_interval_is_thinned_once_all_of_it_is_old() {
        let thinning = rules("10ms:2ms,30ms:8ms").unwrap().at(at(101));
        assert_eq!(thinning.spans(), [(64 * MS, 8 * MS), (90 * MS, 2 * MS)]);
        assert_eq!(thinning.interval_around(-1), -8 * MS..0);
        assert_eq!(thinning.interval_around(90 * MS), 90 * MS..90 * MS + 1);
        assert!(thinning.lengths(63 * MS, 90 * MS).eq([8 * MS, 2 * MS, 0]));
    }

    #[test]
    fn thinning_ends_only_after_the_newest_row() {
        let thinning = rules("0s:4ms").unwrap().at(at(0)).changed_to(&Thinning::default(), Some(at(9)));
        assert_eq!(thinning.interval_around(8 * MS), 8 * MS..9 * MS + 1);
        assert_eq!(thinning.changed_to(&Thinning::default(), Some(at(50))), thinning);
        assert!(thinning.changed_to(&Thinning::default(), None).is_empty());
    }

    proptest! {
        #[test]
        fn no_change_splits_an_interval_that_may_have_rows(
            changes in prop::collection::vec((0_usize..6, -20_i64..80, 0_i64..9), 1..12),
        ) {
            let all = ["", "0s:2ms", "0s:3ms,9ms:6ms", "5ms:4ms,20ms:12ms", "0s:5ms", "7ms:1ms,8ms:10ms"];
            let (mut thinning, mut newest) = (Thinning::default(), 0);
            for (choice, now, written) in changes {
                newest += written;
                let wanted = rules(all[choice]).unwrap().at(at(now));
                let changed = thinning.changed_to(&wanted, Some(at(newest)));
                for time in (-30..=newest).map(|ms| ms * MS) {
                    let (old, new) = (thinning.interval_around(time), changed.interval_around(time));
                    prop_assert!(new.start <= old.start && new.end >= old.end.min(newest * MS + 1), "{old:?} {new:?}");
                }
                prop_assert_eq!(&changed.changed_to(&wanted, Some(at(newest))), &changed);
                thinning = changed;
            }
        }
    }
}
