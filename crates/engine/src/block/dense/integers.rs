//! Dense integers: each is predicted from those before it, and the entropy coder takes the errors.
//!
//! All arithmetic wraps, so that extreme values only cost space.

use super::bits::bit_length;
use super::entropy;
use crate::block::varint::{self, zigzag};

/// Values by which a prediction is chosen, about.
const SAMPLE_VALUES: usize = 48;
/// Set in the first byte if a common factor follows the first value.
const HAS_FACTOR: u8 = 8;

/// The way in which a value is predicted. The numbers are stored: never renumber.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Prediction {
    /// All values are the first one.
    Constant = 0,
    /// Noise around a level.
    Level = 1,
    /// The value before, and a usual step: a gauge, or a counter.
    Step = 2,
    /// The value before, and the step before: a counter whose rate changes slowly.
    Trend = 3,
    /// Noise around a straight line: the times of scrapes, of which some are late.
    Line = 4,
}

impl Prediction {
    const ALL: [Self; 5] = [Self::Constant, Self::Level, Self::Step, Self::Trend, Self::Line];

    /// Returns the error at a position above 0. `offsets` are the distances from the first value.
    #[inline(always)]
    fn error(self, offsets: &[i64], at: usize, slope: i64) -> i64 {
        let step = |at: usize| offsets[at].wrapping_sub(offsets[at.saturating_sub(1)]);
        match self {
            Self::Constant | Self::Level => offsets[at],
            Self::Step => step(at),
            Self::Trend => step(at).wrapping_sub(step(at - 1)),
            Self::Line => offsets[at].wrapping_sub(slope.wrapping_mul(at as i64)),
        }
    }

    /// Does the same for all positions at once.
    fn replace_by_errors(self, offsets: &mut [i64], slope: i64) {
        let mut take_steps = || {
            let mut before = 0;
            offsets.iter_mut().for_each(|value| *value = value.wrapping_sub(std::mem::replace(&mut before, *value)));
        };
        match self {
            Self::Constant | Self::Level => {}
            Self::Step => take_steps(),
            Self::Trend => (0..2).for_each(|_| take_steps()),
            Self::Line => {
                offsets.iter_mut().zip(0..).for_each(|(one, at)| *one = one.wrapping_sub(slope.wrapping_mul(at)))
            }
        }
    }
}

/// Appends `values`, of which there is at least one.
pub(super) fn encode(values: &[i64], out: &mut Vec<u8>) {
    let first = values[0];
    if values.iter().all(|value| *value == first) {
        out.push(Prediction::Constant as u8);
        return varint::put_round(first, out);
    }
    let mut offsets = Vec::from_iter(values.iter().map(|value| value.wrapping_sub(first)));
    let factor = divide(&mut offsets);
    let slope = median_error(Prediction::Step, &offsets, 0).0;
    let costs = Prediction::ALL[1..].iter().map(|one| (*one, median_error(*one, &offsets, slope)));
    let (prediction, (centre, _)) = costs.min_by_key(|(_, (_, cost))| *cost).expect("there are predictions");
    out.push(prediction as u8 | if factor > 1 { HAS_FACTOR } else { 0 });
    varint::put_round(first, out);
    if factor > 1 {
        varint::put_round(factor, out);
    }
    if prediction == Prediction::Line {
        varint::put_signed(slope, out);
    }
    varint::put_signed(centre, out);
    prediction.replace_by_errors(&mut offsets, slope);
    offsets.iter_mut().for_each(|error| *error = error.wrapping_sub(centre));
    entropy::encode(&offsets[1..], out);
}

/// Fills `values`, of which there is at least one, from the front of `bytes`.
pub(super) fn decode(bytes: &mut &[u8], values: &mut [i64]) -> Option<()> {
    let header = *bytes.split_off_first()?;
    let prediction = *Prediction::ALL.get(usize::from(header & !HAS_FACTOR))?;
    let first = varint::take_round(bytes)?;
    let factor = if header & HAS_FACTOR == 0 { 1 } else { varint::take_round(bytes)? };
    if prediction == Prediction::Constant {
        values.fill(first);
        return Some(());
    }
    let slope = if prediction == Prediction::Line { varint::take_signed(bytes)? } else { 0 };
    let centre = varint::take_signed(bytes)?;
    let (head, errors) = values.split_first_mut().filter(|(_, errors)| !errors.is_empty())?;
    *head = first;
    entropy::decode(bytes, errors)?;
    errors.iter_mut().for_each(|error| *error = error.wrapping_add(centre).wrapping_mul(factor));
    let (mut value, mut step) = (first, slope.wrapping_mul(factor));
    match prediction {
        Prediction::Constant | Prediction::Level | Prediction::Line => errors.iter_mut().for_each(|error| {
            value = value.wrapping_add(step);
            *error = error.wrapping_add(value);
        }),
        Prediction::Step => errors.iter_mut().for_each(|error| {
            value = value.wrapping_add(*error);
            *error = value;
        }),
        Prediction::Trend => errors.iter_mut().for_each(|error| {
            step = step.wrapping_add(*error);
            value = value.wrapping_add(step);
            *error = value;
        }),
    }
    Some(())
}

/// Returns the median error of a sample, and an estimate of the bits that the errors take around it.
fn median_error(prediction: Prediction, offsets: &[i64], slope: i64) -> (i64, u32) {
    // An odd stride, so that the sample does not miss a pattern of every second or fourth value.
    let stride = (offsets.len() / SAMPLE_VALUES) | 1;
    let mut errors = Vec::from_iter((1..offsets.len()).step_by(stride).map(|at| prediction.error(offsets, at, slope)));
    let middle = errors.len() / 2;
    let median = *errors.select_nth_unstable(middle).1;
    (median, errors.iter().map(|error| bit_length(zigzag(error.wrapping_sub(median)))).sum())
}

/// Divides by the greatest common factor, and returns that. Not all offsets may be zero.
fn divide(offsets: &mut [i64]) -> i64 {
    let mut factor = 0;
    for offset in &*offsets {
        let mut rest = offset.unsigned_abs();
        if factor == 0 || rest % factor != 0 {
            while factor != 0 {
                (rest, factor) = (factor, rest % factor);
            }
            factor = rest;
        }
        if factor == 1 {
            return 1;
        }
    }
    // The factor of `i64::MIN` alone is no `i64`.
    let factor = i64::try_from(factor).unwrap_or(1);
    offsets.iter_mut().for_each(|offset| *offset /= factor);
    factor
}
