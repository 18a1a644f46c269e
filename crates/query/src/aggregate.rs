//! Aggregates by name, number and supported types. `cell.rs` computes them.

use meridian_types::FieldType;

use crate::PlanError;

/// An aggregate over the values of a field. Numbers are sent: never renumber.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Aggregate {
    /// Number of values, NaN included.
    Count = 1,
    /// Sum, in the field's type.
    Sum = 2,
    /// Least value.
    Min = 3,
    /// Greatest value.
    Max = 4,
    /// Exact sum divided by the count, as a float.
    Mean = 5,
    /// Value at the earliest time.
    First = 6,
    /// Value at the latest time.
    Last = 7,
    /// Time of the value that `first` gives, in nanoseconds since 1970, as the others of this kind.
    FirstTime = 8,
    /// Time of the value that `last` gives.
    LastTime = 9,
    /// Earliest time of the least value.
    MinTime = 10,
    /// Earliest time of the greatest value.
    MaxTime = 11,
    /// Like `first`; of several values at the earliest time the greatest.
    FirstGreatest = 12,
    /// Like `last`; of several values at the latest time the greatest.
    LastGreatest = 13,
    /// Standard deviation of a sample, as a float; NaN for one value. Since 0.3.
    SampleDeviation = 14,
    /// Standard deviation of a population, as a float. Since 0.3.
    PopulationDeviation = 15,
}

impl Aggregate {
    /// The aggregates that users name in a query, in the order of their numbers.
    pub const ALL: [Self; 7] = [Self::Count, Self::Sum, Self::Min, Self::Max, Self::Mean, Self::First, Self::Last];
    /// All aggregates that a plan may have, in the order of their numbers.
    pub(crate) const STORED: [Self; 15] = [
        Self::Count,
        Self::Sum,
        Self::Min,
        Self::Max,
        Self::Mean,
        Self::First,
        Self::Last,
        Self::FirstTime,
        Self::LastTime,
        Self::MinTime,
        Self::MaxTime,
        Self::FirstGreatest,
        Self::LastGreatest,
        Self::SampleDeviation,
        Self::PopulationDeviation,
    ];

    /// Returns the name that users write: `count`, `sum`, …
    pub fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Sum => "sum",
            Self::Min => "min",
            Self::Max => "max",
            Self::Mean => "mean",
            Self::First => "first",
            Self::Last => "last",
            Self::FirstTime => "first_time",
            Self::LastTime => "last_time",
            Self::MinTime => "min_time",
            Self::MaxTime => "max_time",
            Self::FirstGreatest => "first_greatest",
            Self::LastGreatest => "last_greatest",
            Self::SampleDeviation => "stddev",
            Self::PopulationDeviation => "population_stddev",
        }
    }

    /// True if a field of this type supports the aggregate: booleans and strings have `count`, `first` and `last` only.
    pub fn supports(self, field_type: FieldType) -> bool {
        match field_type {
            FieldType::F64 | FieldType::I64 | FieldType::U64 => true,
            FieldType::Bool | FieldType::Str => {
                !matches!(self, Self::Sum | Self::Mean | Self::Min | Self::Max | Self::MinTime | Self::MaxTime)
                    && !matches!(self, Self::SampleDeviation | Self::PopulationDeviation)
            }
        }
    }

    pub(crate) fn from_stored(number: u8) -> Option<Self> {
        Self::STORED.into_iter().find(|a| *a as u8 == number)
    }
}

impl std::fmt::Display for Aggregate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for Aggregate {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        Self::ALL.into_iter().find(|a| a.name() == text).ok_or_else(|| PlanError::NoAggregate(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_read_back() {
        for aggregate in Aggregate::STORED {
            let named = aggregate.to_string().parse::<Aggregate>().ok();
            assert_eq!(named, Aggregate::ALL.contains(&aggregate).then_some(aggregate));
            assert_eq!(Aggregate::from_stored(aggregate as u8), Some(aggregate));
        }
        assert!("Mean".parse::<Aggregate>().is_err(), "names are lower case");
    }
}
