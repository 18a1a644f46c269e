//! Aggregates over the values that the series of a group have at one step.

use super::state::extreme;
use crate::kernels::{CompactMoments, quantile};
use crate::place::Group;

/// An aggregate over the series of a group.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Across {
    /// Sum of the values.
    Sum,
    /// Sum divided by the number of series.
    Mean,
    /// Number of series.
    Count,
    /// Least value.
    Min,
    /// Greatest value.
    Max,
    /// 1 if there is a series.
    Group,
    /// Standard deviation.
    StdDev,
    /// Variance.
    StdVar,
    /// Value below which this share of the values lies, interpolated as in PromQL.
    Quantile(f64),
    /// The series with the greatest values, at most so many.
    Top(u32),
    /// The series with the least values, at most so many.
    Bottom(u32),
    /// Number of series that have each value.
    CountValues,
}

impl Across {
    /// Returns the name that users write.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sum => "sum",
            Self::Mean => "mean",
            Self::Count => "count",
            Self::Min => "min",
            Self::Max => "max",
            Self::Group => "group",
            Self::StdDev => "stddev",
            Self::StdVar => "stdvar",
            Self::Quantile(_) => "quantile",
            Self::Top(_) => "top",
            Self::Bottom(_) => "bottom",
            Self::CountValues => "count_values",
        }
    }

    /// Returns the call of this aggregate, as users write it.
    pub fn call(self, of: &str) -> String {
        match self {
            Self::Quantile(share) => format!("quantile({share}, {of})"),
            Self::Top(count) => format!("top({count}, {of})"),
            Self::Bottom(count) => format!("bottom({count}, {of})"),
            _ => format!("{}({of})", self.name()),
        }
    }

    /// Returns the aggregate of some values, as shards compute it, and may reorder them. NaN for an aggregate that
    /// [gives several series](Across::gives_several).
    pub fn evaluate(self, values: &mut [f64]) -> f64 {
        match self {
            Self::Count => values.len() as f64,
            Self::Group => 1.0,
            Self::Min | Self::Max => values.iter().fold(f64::NAN, |a, b| extreme(self == Self::Min, a, *b)),
            Self::Sum | Self::Mean | Self::StdDev | Self::StdVar => {
                let mut moments = CompactMoments::default();
                values.iter().for_each(|value| moments.add(*value, self.needs_squares()));
                self.value_of_moments(&moments)
            }
            Self::Quantile(share) if share.is_nan() || values.is_empty() => f64::NAN,
            Self::Quantile(share) if share < 0.0 => f64::NEG_INFINITY,
            Self::Quantile(share) if share > 1.0 => f64::INFINITY,
            Self::Quantile(share) => quantile(values, share).unwrap_or(f64::NAN),
            Self::Top(_) | Self::Bottom(_) | Self::CountValues => f64::NAN,
        }
    }

    /// Returns the value of an aggregate whose state is of sums.
    #[inline]
    pub(super) fn value_of_moments(self, moments: &CompactMoments) -> f64 {
        match self {
            Self::Mean => moments.mean(),
            Self::StdVar => moments.variance(),
            Self::StdDev => moments.variance().sqrt(),
            _ => moments.sum(),
        }
    }

    /// Returns the number that is sent, and the number that the aggregate takes. Never renumber.
    pub(super) fn to_sent(self) -> (u8, f64) {
        match self {
            Self::Sum => (1, 0.0),
            Self::Mean => (2, 0.0),
            Self::Count => (3, 0.0),
            Self::Min => (4, 0.0),
            Self::Max => (5, 0.0),
            Self::Group => (6, 0.0),
            Self::StdDev => (7, 0.0),
            Self::StdVar => (8, 0.0),
            Self::Quantile(share) => (9, share),
            Self::Top(count) => (10, count.into()),
            Self::Bottom(count) => (11, count.into()),
            Self::CountValues => (12, 0.0),
        }
    }

    /// Returns the aggregate that [`Across::to_sent`] gave these numbers.
    pub(super) fn from_sent(number: u8, argument: f64) -> Option<Self> {
        let across = match number {
            1 => Self::Sum,
            2 => Self::Mean,
            3 => Self::Count,
            4 => Self::Min,
            5 => Self::Max,
            6 => Self::Group,
            7 => Self::StdDev,
            8 => Self::StdVar,
            9 => Self::Quantile(argument),
            10 => Self::Top(argument as u32),
            11 => Self::Bottom(argument as u32),
            12 => Self::CountValues,
            _ => return None,
        };
        (across.to_sent().1.to_bits() == argument.to_bits()).then_some(across)
    }

    /// True if the values of a group are kept one by one.
    pub(super) fn keeps_many(self) -> bool {
        matches!(self, Self::Quantile(_)) || self.gives_several()
    }

    /// True if a group becomes several series.
    pub fn gives_several(self) -> bool {
        matches!(self, Self::Top(_) | Self::Bottom(_) | Self::CountValues)
    }

    pub(super) fn needs_squares(self) -> bool {
        matches!(self, Self::StdDev | Self::StdVar)
    }
}

/// A series: the number of its source, and its tags.
pub(super) type SeriesPlace = (u32, Group);
