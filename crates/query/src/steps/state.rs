//! State of a series function over some samples of one series. States of different times can be joined, so the samples
//! that a step sees may lie in several shards.

use std::ops::Range;

use super::ends::Ends;
use super::samples::Samples;
use super::trend::Trend;
use super::{Grid, SeriesFunction};
use crate::kernels::CompactMoments;
use crate::wire::{DecodeError, Reader};

/// See the module. The function decides the variant.
#[derive(Clone, Debug)]
pub(super) enum SeriesState {
    Ends(Ends),
    /// Least or greatest value so far; NaN only if there is no other.
    Extreme(f64),
    Moments(CompactMoments),
    Trend(Box<Trend>),
}

/// Kind of state that a function needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StateKind {
    Ends,
    Extreme,
    Moments,
    Trend,
}

impl StateKind {
    pub(super) fn of(function: SeriesFunction) -> Self {
        use SeriesFunction::{Max, Mean, Min, Prediction, RateOfDeltas, Slope, StdDev, StdVar, Sum};
        match function {
            Min | Max => Self::Extreme,
            Sum | Mean | StdDev | StdVar | RateOfDeltas => Self::Moments,
            Slope | Prediction => Self::Trend,
            _ => Self::Ends,
        }
    }
}

/// Returns the value of a function whose state is of sums.
pub(super) fn value_of_moments(function: SeriesFunction, moments: &CompactMoments, grid: &Grid) -> f64 {
    match function {
        SeriesFunction::RateOfDeltas => moments.sum() / (grid.reach as f64 / 1e9),
        SeriesFunction::Sum => moments.sum(),
        SeriesFunction::Mean => moments.mean(),
        SeriesFunction::StdVar => moments.variance(),
        _ => moments.variance().sqrt(),
    }
}

/// Returns the lesser or the greater value. A NaN gives way to any number.
pub(super) fn extreme(least: bool, a: f64, b: f64) -> f64 {
    match (a.is_nan(), b.is_nan()) {
        (true, _) => b,
        (_, true) => a,
        // The total order also decides between both zeros, so the order of the values never matters.
        _ if a.total_cmp(&b).is_lt() == least => a,
        _ => b,
    }
}

impl SeriesState {
    /// Returns `None` if there are no samples.
    pub(super) fn of(samples: &Samples, rows: Range<usize>, step: i64) -> Option<Self> {
        let function = samples.function;
        let values = &samples.values[rows.clone()];
        match StateKind::of(function) {
            _ if values.is_empty() => None,
            StateKind::Ends => Some(Self::Ends(Ends::of(samples, &rows).into_owned())),
            StateKind::Extreme => {
                values.iter().copied().reduce(|a, b| extreme(function == SeriesFunction::Min, a, b)).map(Self::Extreme)
            }
            StateKind::Moments => {
                let mut moments = CompactMoments::default();
                values.iter().for_each(|value| moments.add(*value, function.needs_squares()));
                Some(Self::Moments(moments))
            }
            StateKind::Trend => Trend::of(&samples.times[rows], values, step).map(|trend| Self::Trend(Box::new(trend))),
        }
    }

    /// Returns the value at which states are sorted before they are joined.
    pub(super) fn start(&self) -> i64 {
        if let Self::Ends(ends) = self { ends.start() } else { 0 }
    }

    /// Adds the state of later samples.
    pub(super) fn join(&mut self, function: SeriesFunction, later: Self) {
        match (self, later) {
            (Self::Ends(ends), Self::Ends(later)) => ends.join(later),
            (Self::Extreme(value), Self::Extreme(later)) => {
                *value = extreme(function == SeriesFunction::Min, *value, later);
            }
            (Self::Moments(moments), Self::Moments(later)) => moments.join(later),
            (Self::Trend(trend), Self::Trend(later)) => trend.join(*later),
            (state, later) => unreachable!("states of one function are of one kind: {state:?}, {later:?}"),
        }
    }

    /// Returns the value of the function at a step.
    pub(super) fn value(&self, function: SeriesFunction, ahead: f64, grid: &Grid, step: usize) -> Option<f64> {
        match self {
            Self::Ends(ends) => ends.value(function, grid, step),
            Self::Extreme(value) => Some(*value),
            Self::Moments(moments) => Some(value_of_moments(function, moments, grid)),
            Self::Trend(trend) => {
                let (slope, value) = trend.line()?;
                Some(if function == SeriesFunction::Slope { slope } else { value + slope * ahead })
            }
        }
    }

    /// Returns about the number of bytes that [`SeriesState::put`] appends, if they are many.
    pub(super) fn encoded_len(&self) -> usize {
        if let Self::Ends(ends) = self { ends.encoded_len() } else { 0 }
    }

    /// Appends the state for [`SeriesState::take`].
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Ends(ends) => ends.put(out),
            Self::Extreme(value) => out.extend_from_slice(&value.to_le_bytes()),
            Self::Moments(moments) => moments.put(out),
            Self::Trend(trend) => trend.put(out),
        }
    }

    /// Reads the state of this function that [`SeriesState::put`] wrote.
    pub(super) fn take(function: SeriesFunction, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match StateKind::of(function) {
            StateKind::Ends => Self::Ends(Ends::take(reader)?),
            StateKind::Extreme => Self::Extreme(reader.f64("an extreme")?),
            StateKind::Moments => Self::Moments(CompactMoments::take(reader)?),
            StateKind::Trend => Self::Trend(Box::new(Trend::take(reader)?)),
        })
    }
}
