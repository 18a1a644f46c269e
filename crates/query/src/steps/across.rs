//! Aggregates over the values that the series of a group have at one step.

use super::many::Many;
use super::state::extreme;
use crate::kernels::Moments;
use crate::place::Group;
use crate::wire::{DecodeError, Reader};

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

    fn needs_squares(self) -> bool {
        matches!(self, Self::StdDev | Self::StdVar)
    }
}

/// A series: the number of its source, and its tags.
pub(super) type SeriesPlace = (u32, Group);

/// State of a group at one step. The aggregate decides the variant.
#[derive(Clone, Debug)]
pub(super) enum GroupState {
    /// Value so far, which for `count` is the number of series. Without an aggregate, the value of the only series.
    Value(f64),
    Moments(Box<Moments>),
    Many(Box<Many>),
}

impl GroupState {
    /// Returns the state of a group of one series.
    pub(super) fn of(across: Option<Across>, series: &SeriesPlace, value: f64) -> Self {
        match across {
            None | Some(Across::Min | Across::Max) => Self::Value(value),
            Some(Across::Count | Across::Group) => Self::Value(1.0),
            Some(across) if across.keeps_many() => Self::Many(Box::new(Many::of(across, series, value))),
            Some(across) => {
                let mut moments = Moments::default();
                moments.add(value, across.needs_squares());
                Self::Moments(Box::new(moments))
            }
        }
    }

    /// Adds a series.
    pub(super) fn add(&mut self, across: Option<Across>, series: &SeriesPlace, value: f64) {
        match (self, across) {
            (Self::Moments(moments), Some(across)) => moments.add(value, across.needs_squares()),
            (Self::Many(many), Some(across)) => many.add(across, series, value),
            (state, across) => state.join(across, Self::of(across, series, value)),
        }
    }

    /// Adds the series of another state.
    pub(super) fn join(&mut self, across: Option<Across>, other: Self) {
        match (self, other) {
            (Self::Moments(moments), Self::Moments(other)) => moments.join(*other),
            (Self::Many(many), Self::Many(other)) => many.join(across, *other),
            (Self::Value(value), Self::Value(other)) => {
                *value = match across {
                    Some(Across::Count) => *value + other,
                    Some(Across::Min | Across::Max) => extreme(across == Some(Across::Min), *value, other),
                    _ => other,
                }
            }
            (state, other) => unreachable!("states of one aggregate are of one kind: {state:?}, {other:?}"),
        }
    }

    /// Returns the number of values that are held.
    pub(super) fn len(&self) -> usize {
        if let Self::Many(many) = self { many.len() } else { 1 }
    }

    /// Returns the series that the state names.
    pub(super) fn series(&self) -> impl Iterator<Item = &SeriesPlace> {
        let many = if let Self::Many(many) = self { Some(many) } else { None };
        many.into_iter().flat_map(|many| many.series())
    }

    /// Returns the value that users see, if the group becomes one series.
    pub(super) fn value(self, across: Option<Across>) -> f64 {
        match self {
            Self::Value(value) => value,
            Self::Moments(moments) => match across {
                Some(Across::Mean) => moments.mean(),
                Some(Across::StdVar) => moments.variance(),
                Some(Across::StdDev) => moments.variance().sqrt(),
                _ => moments.sum(),
            },
            Self::Many(many) => {
                let Some(Across::Quantile(share)) = across else { return f64::NAN };
                many.quantile(share)
            }
        }
    }

    /// Appends the state for [`GroupState::take`]. `known` are all series that it names, sorted.
    pub(super) fn put(&self, known: &[SeriesPlace], out: &mut Vec<u8>) {
        match self {
            Self::Value(value) => out.extend_from_slice(&value.to_le_bytes()),
            Self::Moments(moments) => moments.put(out),
            Self::Many(many) => many.put(known, out),
        }
    }

    /// Reads the state of this aggregate that [`GroupState::put`] wrote.
    pub(super) fn take(
        across: Option<Across>,
        known: &[SeriesPlace],
        reader: &mut Reader<'_>,
    ) -> Result<Self, DecodeError> {
        Ok(match across {
            Some(Across::Sum | Across::Mean | Across::StdDev | Across::StdVar) => {
                Self::Moments(Box::new(Moments::take(reader)?))
            }
            Some(across) if across.keeps_many() => Self::Many(Box::new(Many::take(across, known, reader)?)),
            _ => Self::Value(reader.f64("the value of a group")?),
        })
    }
}
