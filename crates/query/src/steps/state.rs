//! State of a series function over some samples of one series. States of different times can be joined, so the samples
//! that a step sees may lie in several shards.

use super::ends::Ends;
use super::samples::Span;
use super::trend::Trend;
use super::{Grid, SeriesFunction};
use crate::kernels::Moments;
use crate::wire::{DecodeError, Reader};

/// Bits of the NaN by which Prometheus says that a series has ended.
const STALE_BITS: u64 = 0x7ff0_0000_0000_0002;

/// True for the NaN by which Prometheus says that a series has ended.
pub(super) fn is_stale(value: f64) -> bool {
    value.to_bits() == STALE_BITS
}

/// See the module. The function decides the variant.
#[derive(Clone, Debug)]
pub(super) enum SeriesState {
    Ends(Ends),
    /// Least or greatest value so far; NaN only if there is no other.
    Extreme(f64),
    Moments(Box<Moments>),
    Trend(Box<Trend>),
}

/// Kind of state that a function needs.
enum Kind {
    Ends,
    Extreme,
    Moments,
    Trend,
}

fn kind(function: SeriesFunction) -> Kind {
    use SeriesFunction::{Max, Mean, Min, Prediction, Slope, StdDev, StdVar, Sum};
    match function {
        Min | Max => Kind::Extreme,
        Sum | Mean | StdDev | StdVar => Kind::Moments,
        Slope | Prediction => Kind::Trend,
        _ => Kind::Ends,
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
    pub(super) fn of(function: SeriesFunction, span: &Span<'_>, step: i64) -> Option<Self> {
        let samples = span.samples();
        match kind(function) {
            Kind::Ends => Ends::of(span).map(Self::Ends),
            Kind::Extreme => {
                let least = function == SeriesFunction::Min;
                let values = samples.iter().map(|(_, value)| *value);
                values.reduce(|a, b| extreme(least, a, b)).map(Self::Extreme)
            }
            Kind::Moments => {
                let squared = matches!(function, SeriesFunction::StdDev | SeriesFunction::StdVar);
                let mut moments = Moments::default();
                samples.iter().for_each(|(_, value)| moments.add(*value, squared));
                (!samples.is_empty()).then(|| Self::Moments(Box::new(moments)))
            }
            Kind::Trend => Trend::of(samples, step).map(|trend| Self::Trend(Box::new(trend))),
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
            (Self::Moments(moments), Self::Moments(later)) => moments.join(*later),
            (Self::Trend(trend), Self::Trend(later)) => trend.join(*later),
            (state, later) => unreachable!("states of one function are of one kind: {state:?}, {later:?}"),
        }
    }

    /// Returns the value of the function at a step.
    pub(super) fn value(&self, function: SeriesFunction, ahead: f64, grid: &Grid, step: usize) -> Option<f64> {
        match self {
            Self::Ends(ends) => {
                let value = ends.value(function, grid, step);
                value.filter(|value| function != SeriesFunction::Newest || !is_stale(*value))
            }
            Self::Extreme(value) => Some(*value),
            Self::Moments(moments) => Some(match function {
                SeriesFunction::Sum => moments.sum(),
                SeriesFunction::Mean => moments.mean(),
                SeriesFunction::StdVar => moments.variance(),
                _ => moments.variance().sqrt(),
            }),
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
        Ok(match kind(function) {
            Kind::Ends => Self::Ends(Ends::take(reader)?),
            Kind::Extreme => Self::Extreme(reader.f64("an extreme")?),
            Kind::Moments => Self::Moments(Box::new(Moments::take(reader)?)),
            Kind::Trend => Self::Trend(Box::new(Trend::take(reader)?)),
        })
    }
}
