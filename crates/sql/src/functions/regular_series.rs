//! Puts a series on equal steps, as the models of forecasts and anomalies need it, and finds its seasons.

use augurs::seasons::PeriodogramDetector;
use datafusion::common::Result;

use crate::error::invalid;

pub(super) const DAY: i64 = 86_400_000_000_000;
const YEAR: i64 = 36_525 * (DAY / 100);
/// Fewer values give no model.
pub(super) const VALUES_MIN: usize = 8;
/// At least one in so many steps must have a value.
const STEPS_PER_VALUE_MAX: usize = 4;
/// The least correlation of a series with itself one period earlier, for that to count as a season.
const CORRELATION_MIN: f64 = 0.3;
/// A season with more steps is left to the trend.
const PERIOD_MAX: usize = 2_016;

/// The distance of the values.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Step {
    Nanos(i64),
    Months(i64),
}

/// Values at equal steps, up to the time of the last one. Values within one step are averaged, and gaps interpolated.
#[derive(Debug)]
pub(super) struct RegularSeries {
    pub(super) values: Vec<f64>,
    pub(super) step: Step,
    pub(super) last_time: i64,
}

impl Step {
    /// Returns the usual distance of sorted times.
    fn of(points: &[(i64, f64)]) -> Option<Self> {
        let distances = points.windows(2).map(|pair| pair[1].0.saturating_sub(pair[0].0));
        let mut distances: Vec<i64> = distances.filter(|distance| *distance > 0).collect();
        distances.sort_unstable();
        let median = *distances.get(distances.len() / 2).filter(|_| distances.len() + 1 >= VALUES_MIN)?;
        let is_even = distances.iter().all(|distance| distance % median == 0);
        let months = [1, 3, 6, 12].into_iter().find(|months| (median - YEAR / 12 * months).abs() < 3 * DAY);
        let jitters = 2 * distances.iter().filter(|distance| **distance == median).count() <= distances.len();
        // Where times jitter, the median is off by a little, which would add up over many steps.
        let single: Vec<i64> =
            distances.into_iter().filter(|distance| distance.abs_diff(median) < median.unsigned_abs() / 2).collect();
        let mean = single.iter().map(|distance| i128::from(*distance)).sum::<i128>().checked_div(single.len() as i128);
        let usual = mean.and_then(|mean| mean.try_into().ok()).filter(|_| jitters && !is_even).unwrap_or(median);
        Some(months.filter(|_| !is_even).map_or(Self::Nanos(usual), Self::Months))
    }

    fn nanos(self) -> i64 {
        match self {
            Self::Nanos(nanos) => nanos,
            Self::Months(months) => YEAR / 12 * months,
        }
    }
}

impl RegularSeries {
    /// Takes finite values, sorted by time. Returns `None` if there are too few.
    pub(super) fn new(points: &[(i64, f64)], function: &str) -> Result<Option<Self>> {
        let (Some(step), Some((last_time, _))) = (Step::of(points), points.last()) else { return Ok(None) };
        let mut series = Self { values: Vec::new(), step, last_time: *last_time };
        let steps = series.steps_before_last(points[0].0) + 1;
        if steps > STEPS_PER_VALUE_MAX * points.len() {
            let text = format!(
                "{function} needs values at about equal distances, but most of the {steps} steps of a series have \
                 none: leave out the time before a long gap, or aggregate by a wider time_bucket first"
            );
            return Err(invalid("22023", text));
        }
        let mut sums = vec![(0.0, 0_u32); steps];
        for (time, value) in points {
            let (sum, count) = &mut sums[steps - 1 - series.steps_before_last(*time)];
            (*sum, *count) = (*sum + value, *count + 1);
        }
        for (place, (sum, count)) in sums.into_iter().enumerate().filter(|(_, (_, count))| *count > 0) {
            let (value, filled) = (sum / f64::from(count), series.values.len());
            let (before, missing) = (series.values.last().copied().unwrap_or(value), place - filled);
            series
                .values
                .extend((1..=missing).map(|step| before + (value - before) * step as f64 / (missing + 1) as f64));
            series.values.push(value);
        }
        Ok(Some(series).filter(|series| series.values.len() >= VALUES_MIN))
    }

    pub(super) fn steps_before_last(&self, time: i64) -> usize {
        (self.last_time.abs_diff(time) as f64 / self.step.nanos() as f64).round() as usize
    }

    /// Returns the periods of its seasons in steps, shortest first. Days, weeks and years are tried, and only if none
    /// of them shows, the strongest period of the spectrum.
    pub(super) fn seasons(&self) -> Vec<usize> {
        let (mut rest, mut seasons) = (self.values.clone(), Vec::new());
        for cycle in [DAY, 7 * DAY, YEAR] {
            let steps = cycle as f64 / self.step.nanos() as f64;
            let period = steps.round() as usize;
            if (steps - steps.round()).abs() < 0.01 * steps && repetition(&rest, period) >= CORRELATION_MIN {
                seasons.push(period);
                let pattern = seasonal_pattern(&without_trend(&rest, period), period);
                rest.iter_mut().zip(pattern.iter().cycle()).for_each(|(value, usual)| *value -= usual);
            }
        }
        if seasons.is_empty() && rest.len() >= 32 {
            let level = without_trend(&rest, rest.len() / 3);
            let spectrum = PeriodogramDetector::builder().build().periodogram(&level);
            // The spectrum has few periods, so the true one is sought between the neighbours of a peak.
            let near = spectrum
                .peaks(0.9)
                .flat_map(|peak| peak.prev_period.min(peak.next_period)..=peak.prev_period.max(peak.next_period));
            let rated = near.map(|period| (repetition(&rest, period as usize), period as usize));
            let best = rated.filter(|(rating, _)| *rating >= 2.0 * CORRELATION_MIN).max_by(|a, b| a.0.total_cmp(&b.0));
            seasons.extend(best.map(|(_, period)| period));
        }
        seasons
    }
}

/// Returns how much the values repeat after a period, from -1 to 1. It is 0 unless they have two periods.
fn repetition(values: &[f64], period: usize) -> f64 {
    if !(2..=PERIOD_MAX).contains(&period) || values.len() < 2 * period {
        return 0.0;
    }
    let mut rest = without_trend(values, period);
    // A window of even width is off its centre, which leaves a constant of a slope.
    let level = median(&mut rest.clone());
    rest.iter_mut().for_each(|value| *value -= level);
    let (early, late) = (&rest[..rest.len() - period], &rest[period..]);
    let product = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    let spread = (product(early, early) * product(late, late)).sqrt();
    // What is left of a straight line is rounding, which may repeat as well.
    if spread > 1e-20 * product(values, values) { product(early, late) / spread } else { 0.0 }
}

/// Subtracts the mean of so many values around each.
fn without_trend(values: &[f64], width: usize) -> Vec<f64> {
    let sums = values.iter().scan(0.0, |sum, value| {
        *sum += value;
        Some(*sum)
    });
    let sums: Vec<f64> = [0.0].into_iter().chain(sums).collect();
    let mean = |place: usize| {
        let start = place.saturating_sub(width / 2).min(values.len() - width);
        (sums[start + width] - sums[start]) / width as f64
    };
    values.iter().enumerate().map(|(place, value)| value - mean(place)).collect()
}

/// Returns the median of the values at each step of a period.
pub(super) fn seasonal_pattern(values: &[f64], period: usize) -> Vec<f64> {
    (0..period)
        .map(|phase| median(&mut values.iter().skip(phase).step_by(period).copied().collect::<Vec<_>>()))
        .collect()
}

/// Sorts the values, of which there must be some.
pub(super) fn median(values: &mut [f64]) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(step: i64, values: impl Iterator<Item = f64>) -> RegularSeries {
        RegularSeries::new(&(0..).map(|place| place * step).zip(values).collect::<Vec<_>>(), "f").unwrap().unwrap()
    }

    #[test]
    fn gaps_are_interpolated_and_jitter_is_ignored() {
        let points = [0, 11, 19, 30, 60, 70, 79, 90, 100].map(|time| (time, ((time + 5) / 10) as f64));
        assert_eq!(RegularSeries::new(&points, "f").unwrap().unwrap().values, Vec::from_iter((0..11).map(f64::from)));
        assert!(RegularSeries::new(&points[..7], "f").unwrap().is_none());
        assert!(RegularSeries::new(&[&points[..], &[(9_000, 1.0)]].concat(), "f").is_err());
    }

    #[test]
    fn seasons_are_those_that_the_values_have() {
        let wave = |period: f64| move |place: i32| (f64::from(place) * std::f64::consts::TAU / period).sin();
        let weekend = |hour: i32| f64::from(u8::from(hour % 168 >= 120));
        assert_eq!(series(DAY / 24, (0..700).map(wave(24.0))).seasons(), [24]);
        assert_eq!(series(DAY / 24, (0..700).map(|hour| wave(24.0)(hour) + weekend(hour))).seasons(), [24, 168]);
        assert_eq!(series(1_000, (0..700).map(wave(37.0))).seasons(), [37]);
        assert_eq!(series(DAY / 24, (0..700).map(f64::from)).seasons(), [0; 0]);
    }
}
