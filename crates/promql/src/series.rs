//! The values that operators pass on. An instant vector is a list of series, each an array over all steps.

use std::cmp::Ordering;

use meridian_language_core::{Budget, Fault, Result};
use meridian_types::Map;
use meridian_types::metrics::NAME_TAG;

use crate::labels::{Labels, number_groups};

/// One series of an instant vector.
#[derive(Clone, Debug)]
pub(super) struct VectorSeries {
    pub(super) labels: Labels,
    /// True if the answer leaves out its metric name. Until then the name tells series apart, and can be relabelled.
    pub(super) drops_name: bool,
    pub(super) values: Vec<Option<f64>>,
}

/// Series that are filled in any order, by their labels.
#[derive(Debug)]
pub(super) struct VectorBuilder {
    steps: usize,
    series: Vec<VectorSeries>,
    numbers: Map<(Labels, bool), usize>,
}

impl VectorSeries {
    pub(super) fn new(labels: Labels, values: impl IntoIterator<Item = Option<f64>>) -> Self {
        Self { labels, drops_name: false, values: values.into_iter().collect() }
    }

    /// Returns the steps that have a value, with it.
    pub(super) fn present(&self) -> impl Iterator<Item = (usize, f64)> {
        self.values.iter().enumerate().filter_map(|(step, value)| Some((step, (*value)?)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.iter().all(Option::is_none)
    }

    /// Replaces each value by a function of its step and itself.
    pub(super) fn map(&mut self, mut function: impl FnMut(usize, f64) -> Option<f64>) {
        for (step, value) in self.values.iter_mut().enumerate() {
            *value = value.and_then(|value| function(step, value));
        }
    }

    /// Returns about how much memory the series takes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.labels.bytes() + size_of_val(&self.values[..])
    }

    /// Returns all labels, with a name that will be dropped.
    pub(super) fn all_labels(&self) -> Vec<(&str, &str)> {
        self.labels.pairs().collect()
    }

    /// Returns the labels that the answer would show.
    pub(super) fn shown_labels(&self) -> Vec<(&str, &str)> {
        self.labels.pairs().filter(|(name, _)| !self.drops_name || *name != NAME_TAG).collect()
    }

    /// Takes over the values of another series. Returns false, and changes nothing, if both have one at the same step.
    fn absorb(&mut self, other: &Self) -> bool {
        let is_disjoint = other.present().all(|(step, _)| self.values[step].is_none());
        if is_disjoint {
            other.present().for_each(|(step, value)| self.values[step] = Some(value));
        }
        is_disjoint
    }
}

impl VectorBuilder {
    pub(super) fn new(steps: usize) -> Self {
        Self { steps, series: Vec::new(), numbers: Map::default() }
    }

    /// Returns the values of a series, which is added if it is new.
    pub(super) fn values(
        &mut self,
        labels: Labels,
        drops_name: bool,
        budget: &mut Budget,
    ) -> Result<&mut [Option<f64>]> {
        let number = *self.numbers.entry((labels.clone(), drops_name)).or_insert(self.series.len());
        if number == self.series.len() {
            let series = VectorSeries { labels, drops_name, values: vec![None; self.steps] };
            budget.hold(series.bytes())?;
            self.series.push(series);
        }
        Ok(&mut self.series[number].values)
    }

    pub(super) fn finish(self) -> Vec<VectorSeries> {
        self.series
    }
}

/// Splits a vector into the series that share some labels. Groups and their members keep their order.
pub(super) fn groups(
    vector: Vec<VectorSeries>,
    shared: impl Fn(&VectorSeries) -> Vec<(&str, &str)>,
) -> Vec<Vec<VectorSeries>> {
    let (numbers, count) = number_groups(vector.iter().map(shared));
    let mut groups = vec![Vec::new(); count];
    vector.into_iter().zip(numbers).for_each(|(series, number)| groups[number].push(series));
    groups
}

/// Makes one series of those with equal labels. Those that overlap in time stay apart, and one of them is returned.
pub(super) fn merge_equal(
    vector: &mut Vec<VectorSeries>,
    labels: fn(&VectorSeries) -> Vec<(&str, &str)>,
) -> Result<(), Labels> {
    let (numbers, count) = number_groups(vector.iter().map(labels));
    if count == vector.len() {
        return Ok(());
    }
    let mut overlapping = Vec::new();
    for (series, number) in std::mem::take(vector).into_iter().zip(numbers) {
        match vector.get_mut(number).map(|first| first.absorb(&series)) {
            None => vector.push(series),
            Some(false) => overlapping.push(series),
            Some(true) => {}
        }
    }
    vector.append(&mut overlapping);
    vector.get(count).map_or(Ok(()), |series| Err(Labels::of_sorted(labels(series))))
}

/// Refuses a vector that has these labels twice at one step.
pub(super) fn duplicate(labels: Labels) -> Fault {
    Fault::new(format!("vector cannot contain metrics with the same labelset {labels}: aggregate or relabel them"))
}

/// Returns for each of so many steps whether any series has a value there.
pub(super) fn presence(vector: &[VectorSeries], steps: usize) -> Vec<bool> {
    let mut has_value = vec![false; steps];
    vector.iter().flat_map(VectorSeries::present).for_each(|(step, _)| has_value[step] = true);
    has_value
}

/// Orders values for `sort` and `topk`. NaN comes last in both directions.
pub(super) fn value_order(a: f64, b: f64, descending: bool) -> Ordering {
    let order = if descending { b.partial_cmp(&a) } else { a.partial_cmp(&b) };
    order.unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

/// Sorts series by their values at the first step.
pub(super) fn sort_by_value(vector: &mut [VectorSeries], descending: bool) {
    vector.sort_by(|a, b| value_order(a.values[0].unwrap_or(f64::NAN), b.values[0].unwrap_or(f64::NAN), descending));
}
