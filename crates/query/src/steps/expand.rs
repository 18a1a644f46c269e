//! The series that a group becomes in the answer: one, or several for aggregates that choose series or count values.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use super::cells::Cells;
use super::plan::GroupKey;
use super::{Across, StepPlan};
use crate::place::Group;

/// Values of one group, or of one series.
#[derive(Clone, PartialEq, Debug)]
pub struct StepSeries {
    /// Number of the source, or 0 if an aggregate covers all sources.
    pub source: usize,
    /// Names and values of the tags, in turn.
    pub tags: Arc<[String]>,
    /// For [`Across::CountValues`], the value that was counted.
    pub counted: Option<f64>,
    /// Value at each step.
    pub values: Vec<Option<f64>>,
}

/// A [`StepSeries`] with only the steps that have a value.
#[derive(Clone, PartialEq, Debug)]
pub struct SparseSeries {
    /// As in [`StepSeries`].
    pub source: usize,
    /// As in [`StepSeries`].
    pub tags: Arc<[String]>,
    /// As in [`StepSeries`].
    pub counted: Option<f64>,
    /// Numbers of steps, ascending, with their values.
    pub values: Vec<(usize, f64)>,
}

impl SparseSeries {
    /// Returns the series of a group that becomes one.
    pub(super) fn of(place: GroupKey, cells: &Cells) -> Self {
        Self { source: place.source as usize, tags: place.tags, counted: None, values: cells.values() }
    }

    pub(super) fn into_dense(self, steps: usize) -> StepSeries {
        let mut values = vec![None; steps];
        self.values.into_iter().for_each(|(step, value)| values[step] = Some(value));
        StepSeries { source: self.source, tags: self.tags, counted: self.counted, values }
    }
}

impl From<StepSeries> for SparseSeries {
    fn from(StepSeries { source, tags, counted, values }: StepSeries) -> Self {
        let values = values.into_iter().enumerate().filter_map(|(step, value)| Some((step, value?)));
        Self { source, tags, counted, values: values.collect() }
    }
}

/// Tells the series of one group apart: tags and source, or the position of a counted value among all.
type Name = (Group, u32, usize);

/// The series of one group, in order.
#[derive(Debug)]
pub(super) struct GroupSeries {
    counted: Vec<f64>,
    series: btree_map::IntoIter<Name, Vec<(usize, f64)>>,
}

impl GroupSeries {
    /// Returns the series of a group if its aggregate gives it several.
    pub(super) fn of(plan: &StepPlan, place: GroupKey, cells: Cells) -> Self {
        let GroupKey { tags, source, .. } = place;
        let mut cells = if let Cells::Many(_, cells) = cells { cells.into_cells().collect() } else { Vec::new() };
        cells.sort_by_key(|(step, _)| *step);
        let cells = cells.into_iter();
        let mut series: BTreeMap<Name, Vec<(usize, f64)>> = BTreeMap::new();
        let mut counted = Vec::new();
        if let Some(across @ (Across::Top(_) | Across::Bottom(_))) = plan.across {
            for (step, many) in cells {
                for ((source, tags), value) in many.best(across) {
                    series.entry((tags, source, 0)).or_default().push((step, value));
                }
            }
        } else {
            let counts = cells.flat_map(|(step, many)| many.counts().map(move |(value, count)| (value, step, count)));
            let mut counts: Vec<_> = counts.collect();
            counts.sort_by(|a, b| a.0.total_cmp(&b.0));
            for (value, step, count) in counts {
                if counted.last().is_none_or(|last: &f64| last.total_cmp(&value).is_ne()) {
                    counted.push(value);
                }
                let name = (Group::clone(&tags), source, counted.len() - 1);
                series.entry(name).or_default().push((step, count as f64));
            }
        }
        Self { counted, series: series.into_iter() }
    }
}

impl Iterator for GroupSeries {
    type Item = SparseSeries;

    fn next(&mut self) -> Option<SparseSeries> {
        let ((tags, source, counted), values) = self.series.next()?;
        Some(SparseSeries { source: source as usize, tags, counted: self.counted.get(counted).copied(), values })
    }
}
