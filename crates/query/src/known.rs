//! Statistics of rows, recorded by the storage when it wrote them. Some answers need no more than these.
//!
//! Statistics are exact, or missing. An answer made of them is, bit for bit, the one that the values would give.

use meridian_types::Value;

use crate::cell::ValueColumn;
use crate::plan::between;
use crate::{Aggregate, Borders, Plan, Window};

/// Statistics of one field's values in some rows of a series.
#[derive(Clone, PartialEq, Debug)]
pub struct FieldStatistics {
    /// Number of values, NaN included.
    pub count: u64,
    /// Number of values that are not NaN. If it is 0, `min` and `max` have no meaning.
    pub numbers: u64,
    /// Least number. Floats are compared in the total order of IEEE 754.
    pub min: Value,
    /// Greatest number.
    pub max: Value,
    /// Values of the first and of the last row, if both have one that is not NaN.
    pub ends: Option<(Value, Value)>,
    /// Sum of the values, for integers only.
    pub sum: Option<i128>,
}

impl FieldStatistics {
    /// True if some value is NaN.
    pub fn has_nan(&self) -> bool {
        self.numbers < self.count
    }
}

/// Rows of a series that are given by their statistics, without their values.
#[derive(Clone, PartialEq, Debug)]
pub struct RowStatistics {
    /// Time of the first row.
    pub first: i64,
    /// Time of the last row.
    pub last: i64,
    /// Statistics for each of [`Plan::read_fields`]. `None` if the rows have no value of that field; they have one of
    /// some field.
    pub columns: Vec<Option<FieldStatistics>>,
}

/// Decides for which rows statistics are enough to answer a plan.
#[derive(Clone, Debug)]
pub struct StatisticsRule {
    window: Option<Window>,
    borders: Borders,
    kinds: Vec<ValueColumn>,
}

impl StatisticsRule {
    /// Returns `None` for a plan that needs single rows.
    pub(crate) fn of(plan: &Plan) -> Option<Self> {
        let is_one = !plan.is_raw() && !plan.tests_rows();
        is_one.then(|| Self {
            window: plan.window,
            borders: Borders::clone(&plan.borders),
            kinds: plan.value_columns(),
        })
    }

    /// True if rows between these times, inside the plan's range, all belong to one window.
    pub fn is_one_window(&self, first: i64, last: i64) -> bool {
        let end = match self.window {
            Some(window) => window.around(first).1,
            None if !self.borders.is_empty() => between(&self.borders, first).1,
            None => return true,
        };
        last < end
    }

    /// True if these statistics are enough for all aggregates of the plan.
    pub fn suffices(&self, columns: &[Option<FieldStatistics>]) -> bool {
        self.kinds.iter().all(|kind| {
            columns[kind.field].as_ref().is_none_or(|known| match kind.aggregate {
                Some(Aggregate::Count | Aggregate::Min | Aggregate::Max) => true,
                Some(Aggregate::Sum | Aggregate::Mean) => known.sum.is_some(),
                Some(Aggregate::MinTime | Aggregate::MaxTime) | None => false,
                Some(Aggregate::SampleDeviation | Aggregate::PopulationDeviation) => false,
                Some(_) => known.ends.is_some(),
            })
        })
    }
}
