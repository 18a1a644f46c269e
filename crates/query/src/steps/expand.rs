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

impl StepSeries {
    /// Returns the series of a group that becomes one.
    pub(super) fn of(place: GroupKey, cells: Cells) -> Self {
        Self { source: place.source as usize, tags: place.tags, counted: None, values: cells.into_values() }
    }
}

/// Tells the series of one group apart: tags and source, or the position of a counted value among all.
type Name = (Group, u32, usize);

/// The series of one group, in order. They are few or sparse, so each is laid out only when it is taken.
#[derive(Debug)]
pub(super) struct GroupSeries {
    steps: usize,
    counted: Vec<f64>,
    series: btree_map::IntoIter<Name, Vec<(usize, f64)>>,
}

impl GroupSeries {
    /// Returns the series of a group if its aggregate gives it several.
    pub(super) fn of(plan: &StepPlan, place: GroupKey, cells: Cells) -> Self {
        let (steps, GroupKey { tags, source, .. }) = (plan.grid.count, place);
        let cells = if let Cells::Many(_, cells) = cells { cells } else { Vec::new() };
        let cells = cells.into_iter().enumerate();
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
        Self { steps, counted, series: series.into_iter() }
    }
}

impl Iterator for GroupSeries {
    type Item = StepSeries;

    fn next(&mut self) -> Option<StepSeries> {
        let ((tags, source, counted), cells) = self.series.next()?;
        let mut values = vec![None; self.steps];
        cells.into_iter().for_each(|(step, value)| values[step] = Some(value));
        Some(StepSeries { source: source as usize, tags, counted: self.counted.get(counted).copied(), values })
    }
}
