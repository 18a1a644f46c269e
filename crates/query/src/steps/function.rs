//! Functions of one series, by name and number. `sliding.rs` computes them.

use meridian_types::SeriesKey;
use meridian_types::metrics::{DELTA, TEMPORALITY_TAG};

/// A function of the samples of one series that a step sees. Numbers are sent: never renumber.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum SeriesFunction {
    /// Newest sample, as PromQL's plain selectors give it: none if a staleness marker follows.
    Newest = 1,
    /// Newest value.
    Last = 2,
    /// Oldest value.
    First = 3,
    /// Number of values.
    Count = 4,
    /// 1 if there is a value.
    Present = 5,
    /// Sum of the values.
    Sum = 6,
    /// Sum divided by the number of values.
    Mean = 7,
    /// Least value.
    Min = 8,
    /// Greatest value.
    Max = 9,
    /// Standard deviation.
    StdDev = 10,
    /// Variance.
    StdVar = 11,
    /// Increase of a counter in one second.
    Rate = 12,
    /// Increase of a counter over the whole span, with what it probably was before the first and after the last sample.
    Increase = 13,
    /// Like `increase`, for values that go up and down.
    Delta = 14,
    /// Increase of a counter in one second, by the two newest samples.
    InstantRate = 15,
    /// Difference of the two newest samples.
    InstantDelta = 16,
    /// Number of times that the value has changed.
    Changes = 17,
    /// Number of times that a counter has started again.
    Resets = 18,
    /// Slope in one second of the line that fits the samples best.
    Slope = 19,
    /// Value of that line, a number of seconds after the step.
    Prediction = 20,
    /// Time in seconds of the sample that [`SeriesFunction::Newest`] gives. Since 0.3.
    Timestamp = 21,
    /// The form of [`SeriesFunction::Rate`] for a series of deltas. Never sent: see [`SeriesFunction::of_deltas`].
    RateOfDeltas = 254,
    /// The form of [`SeriesFunction::InstantRate`] for a series of deltas. Never sent.
    InstantRateOfDeltas = 255,
}

impl SeriesFunction {
    /// All functions that a plan can have, in the order of their numbers.
    pub const ALL: [Self; 21] = [
        Self::Newest,
        Self::Last,
        Self::First,
        Self::Count,
        Self::Present,
        Self::Sum,
        Self::Mean,
        Self::Min,
        Self::Max,
        Self::StdDev,
        Self::StdVar,
        Self::Rate,
        Self::Increase,
        Self::Delta,
        Self::InstantRate,
        Self::InstantDelta,
        Self::Changes,
        Self::Resets,
        Self::Slope,
        Self::Prediction,
        Self::Timestamp,
    ];

    /// Returns the name that users write.
    pub fn name(self) -> &'static str {
        match self {
            Self::Newest => "newest",
            Self::Last => "last",
            Self::First => "first",
            Self::Count => "count",
            Self::Present => "present",
            Self::Sum => "sum",
            Self::Mean => "mean",
            Self::Min => "min",
            Self::Max => "max",
            Self::StdDev => "stddev",
            Self::StdVar => "stdvar",
            Self::Rate | Self::RateOfDeltas => "rate",
            Self::Increase => "increase",
            Self::Delta => "delta",
            Self::InstantRate | Self::InstantRateOfDeltas => "irate",
            Self::InstantDelta => "idelta",
            Self::Changes => "changes",
            Self::Resets => "resets",
            Self::Slope => "deriv",
            Self::Prediction => "predict_linear",
            Self::Timestamp => "timestamp",
        }
    }

    /// True if a stale marker ends the series. All other functions skip it.
    pub fn sees_stale_markers(self) -> bool {
        matches!(self, Self::Newest | Self::Timestamp)
    }

    /// Returns the function that computes this one for a series whose samples are the increases of a counter.
    pub fn of_deltas(self) -> Self {
        match self {
            Self::Increase => Self::Sum,
            Self::Rate => Self::RateOfDeltas,
            Self::InstantRate => Self::InstantRateOfDeltas,
            other => other,
        }
    }

    /// Returns the function that computes this one for a stored series.
    pub(super) fn of_series(self, key: &SeriesKey) -> Self {
        if self.of_deltas() != self && key.tag(TEMPORALITY_TAG) == DELTA { self.of_deltas() } else { self }
    }

    /// True if it extends the difference of the first and the last sample to the whole span.
    pub(super) fn is_difference(self) -> bool {
        matches!(self, Self::Rate | Self::Increase | Self::Delta)
    }

    pub(super) fn needs_squares(self) -> bool {
        matches!(self, Self::StdDev | Self::StdVar)
    }

    /// Returns the function with this number, if there is one.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|function| *function as u8 == number)
    }
}
