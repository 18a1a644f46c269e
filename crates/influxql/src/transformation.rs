//! Functions that make one series of another, value by value.

use std::collections::VecDeque;

use meridian_language::{Kind, MovingMean, Result, Scalar, nanos_between};

use crate::forecast::ForecastCall;
use crate::math::{apply, difference, sum_out_of_range};
use crate::syntax::Operator;

/// A function over a series. Units are in nanoseconds.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Transformation {
    Difference {
        only_rising: bool,
    },
    Derivative {
        unit: i64,
        only_rising: bool,
    },
    Elapsed(i64),
    MovingAverage(usize),
    CumulativeSum,
    /// A forecast, whose results are computed at once and have times of their own.
    Forecast(ForecastCall),
}

/// All that a transformation remembers of a series.
#[derive(Default, Debug)]
pub(super) struct TransformationState {
    /// The value before, or the sum so far.
    previous: Option<(i64, Scalar)>,
    moving: Option<MovingMean>,
    /// The values of a moving average, if that is summed anew each time.
    recent: Option<VecDeque<Option<f64>>>,
    /// The results of a forecast that are left, with their times.
    pub(super) forecast: VecDeque<(i64, f64)>,
}

impl Transformation {
    /// Returns how many windows before the range are read for its first value.
    pub(super) fn windows_ahead(self) -> usize {
        usize::from(!matches!(self, Self::CumulativeSum | Self::Forecast(_)))
    }

    /// Returns the type of the result for values of a type.
    pub(super) fn result_kind(self, input: Kind) -> Kind {
        match self {
            Self::Difference { .. } | Self::CumulativeSum => input,
            Self::Derivative { .. } | Self::MovingAverage(_) | Self::Forecast(_) => Kind::Float,
            Self::Elapsed(_) => Kind::Int,
        }
    }

    /// Takes the next value in the order of the answer. Returns the result at its time, if there is one.
    pub(super) fn apply(self, state: &mut TransformationState, time: i64, value: Scalar) -> Result<Option<Scalar>> {
        Ok(match self {
            Self::Forecast(_) => {
                let is_due = state.forecast.front().is_some_and(|(next, _)| *next == time);
                is_due.then(|| state.forecast.pop_front()).flatten().map(|(_, value)| Scalar::Float(value))
            }
            _ if value.is_null() => None,
            Self::CumulativeSum => {
                let sum = match &state.previous {
                    Some((_, sum)) => add(sum, &value)?,
                    None => value,
                };
                state.previous = Some((time, sum.clone()));
                Some(sum)
            }
            Self::MovingAverage(count) => {
                if let Some(recent) = &mut state.recent {
                    recent.drain(..(recent.len() + 1).saturating_sub(count));
                    let moving = state.moving.insert(MovingMean::new(count));
                    recent.iter().for_each(|earlier| _ = moving.push(*earlier));
                    recent.push_back(value.as_float());
                }
                let moving = state.moving.get_or_insert_with(|| MovingMean::new(count));
                moving.push(value.as_float()).then(|| moving.mean().map_or(Scalar::Null, Scalar::Float))
            }
            Self::Elapsed(unit) => state.previous.replace((time, value)).map(|(before, _)| {
                Scalar::Int(i64::try_from(nanos_between(before, time) / i128::from(unit)).unwrap_or(i64::MAX))
            }),
            Self::Difference { only_rising } => state.step(time, value, only_rising).map(|(step, _)| step),
            Self::Derivative { unit, only_rising } => state.step(time, value, only_rising).map(|(step, elapsed)| {
                step.as_float().map_or(Scalar::Null, |step| Scalar::Float(step / (elapsed as f64 / unit as f64)))
            }),
        })
    }
}

impl TransformationState {
    /// With `is_in_pieces`, the rounding of a result does not depend on where the series begins. A continuous query
    /// would otherwise find a difference in each run.
    pub(super) fn new(is_in_pieces: bool) -> Self {
        Self { recent: is_in_pieces.then(VecDeque::new), ..Self::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.moving.as_ref().map_or(0, MovingMean::bytes) + self.forecast.capacity() * size_of::<(i64, f64)>()
    }

    /// Returns the change since the value before, and its nanoseconds. Of several at one time, the first counts.
    fn step(&mut self, time: i64, value: Scalar, only_rising: bool) -> Option<(Scalar, u64)> {
        if self.previous.as_ref().is_some_and(|(before, _)| *before == time) {
            return None;
        }
        let (before, old) = self.previous.replace((time, value.clone()))?;
        let step = difference(&value, &old);
        let is_dropped = only_rising && step.as_float().is_none_or(|step| step < 0.0);
        (!is_dropped).then_some((step, time.abs_diff(before)))
    }
}

/// Adds two values of a column. Unlike arithmetic between columns, a sum keeps its type, or fails.
fn add(a: &Scalar, b: &Scalar) -> Result<Scalar> {
    let sum = match (a, b) {
        (Scalar::Int(a), Scalar::Int(b)) => a.checked_add(*b).map(Scalar::Int),
        (Scalar::UInt(a), Scalar::UInt(b)) => a.checked_add(*b).map(Scalar::UInt),
        _ => Some(apply(Operator::Add, a, b)),
    };
    sum.ok_or_else(sum_out_of_range)
}
