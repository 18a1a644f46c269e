//! Binary operators on vectors. Labels are matched once for each series, and values step by step: two series may have
//! the same matching labels as long as they take turns.

use meridian_language_core::{Budget, Fault, Result};
use meridian_types::Map;
use meridian_types::metrics::NAME_TAG;

use crate::labels::{Labels, number_groups};
use crate::operator::Operator;
use crate::series::{VectorBuilder, VectorSeries, presence};
use crate::syntax::{BinaryOperation, OperandSide};

/// One side of an operation, with the match group of each series.
struct MatchedSide<'a> {
    vector: Vec<VectorSeries>,
    groups: &'a [usize],
}

/// For each step, the series of a match group that has a value there. Empty if the group has no series on that side.
type StepPartners = Vec<Option<u32>>;

impl BinaryOperation {
    /// Applies the operation to each series and a scalar, which is on the given side.
    pub(super) fn with_scalar(
        &self,
        mut vector: Vec<VectorSeries>,
        scalar: &[f64],
        side: OperandSide,
    ) -> Vec<VectorSeries> {
        for series in &mut vector {
            series.drops_name |= !self.filters();
            match side {
                OperandSide::Left => series.map(|step, value| self.value(scalar[step], value, value)),
                OperandSide::Right => series.map(|step, value| self.value(value, scalar[step], value)),
            }
        }
        vector
    }

    /// Applies the operation to two vectors of so many steps.
    pub(super) fn between_vectors(
        &self,
        left: Vec<VectorSeries>,
        right: Vec<VectorSeries>,
        steps: usize,
        budget: &mut Budget,
    ) -> Result<Vec<VectorSeries>> {
        let (groups, count) = number_groups(left.iter().chain(&right).map(|series| self.matched_labels(series)));
        let (left_groups, right_groups) = groups.split_at(left.len());
        let mut left = MatchedSide { vector: left, groups: left_groups };
        let mut right = MatchedSide { vector: right, groups: right_groups };
        match self.operator {
            Operator::And => left.retain(&right, count, true),
            Operator::Unless => left.retain(&right, count, false),
            Operator::Or => {
                right.retain(&left, count, false);
                left.vector.append(&mut right.vector);
            }
            _ => {
                let (many, one) = if self.many == Some(OperandSide::Right) { (right, left) } else { (left, right) };
                let partners = self.partners(&one, count, &presence(&many.vector, steps))?;
                return self.join(many, &one.vector, &partners, steps, budget);
            }
        }
        Ok(left.vector)
    }

    /// True for a comparison that drops values, and leaves the others as they are.
    fn filters(&self) -> bool {
        self.operator.is_comparison() && !self.gives_bool
    }

    #[inline]
    fn value(&self, left: f64, right: f64, kept: f64) -> Option<f64> {
        let result = self.operator.apply(left, right);
        if self.filters() { (result != 0.0).then_some(kept) } else { Some(result) }
    }

    fn matched_labels<'a>(&self, series: &'a VectorSeries) -> Vec<(&'a str, &'a str)> {
        let mut labels = series.shown_labels();
        labels.retain(|(name, _)| self.matching.includes(name));
        labels
    }

    /// Finds the one series of each group and step. Two are no error at steps where the other side is empty.
    fn partners(&self, one: &MatchedSide<'_>, groups: usize, is_needed: &[bool]) -> Result<Vec<StepPartners>> {
        let mut partners = vec![StepPartners::new(); groups];
        for ((series, group), number) in one.vector.iter().zip(one.groups).zip(0..) {
            let partners = &mut partners[*group];
            partners.resize(is_needed.len(), None);
            for (step, _) in series.present() {
                if let Some(other) = partners[step].replace(number).filter(|_| is_needed[step]) {
                    return Err(self.many_to_many(&one.vector[other as usize], series));
                }
            }
        }
        Ok(partners)
    }

    fn join(
        &self,
        many: MatchedSide<'_>,
        one: &[VectorSeries],
        partners: &[StepPartners],
        steps: usize,
        budget: &mut Budget,
    ) -> Result<Vec<VectorSeries>> {
        let mut joined = VectorBuilder::new(steps);
        // The steps that have a match, by group and, if a group may have several, by the labels of the result.
        let mut matched: Map<(usize, Option<Labels>), Vec<bool>> = Map::default();
        for (series, group) in many.vector.into_iter().zip(many.groups) {
            budget.check()?;
            let pairs: Vec<_> = series
                .present()
                .filter_map(|(step, value)| Some(((*partners[*group].get(step)?)?, step, value)))
                .collect();
            for run in pairs.chunk_by(|a, b| a.0 == b.0) {
                let partner = &one[run[0].0 as usize];
                let (labels, drops_name) = self.result_labels(&series, partner);
                let key = (*group, self.many.map(|_| labels.clone()));
                let is_matched = matched.entry(key).or_insert_with(|| vec![false; steps]);
                let values = joined.values(labels, drops_name, budget)?;
                for (_, step, own) in run {
                    if std::mem::replace(&mut is_matched[*step], true) || values[*step].is_some() {
                        return Err(self.several_matches(&series));
                    }
                    values[*step] = partner.values[*step].and_then(|other| match self.many {
                        Some(OperandSide::Right) => self.value(other, *own, other),
                        _ => self.value(*own, other, *own),
                    });
                }
            }
        }
        Ok(joined.finish())
    }

    /// Returns the labels of a result, and whether it drops its name.
    fn result_labels(&self, series: &VectorSeries, partner: &VectorSeries) -> (Labels, bool) {
        let own = series.labels.filter(|name| {
            let is_matched = self.matching.names.contains(name) != self.matching.without;
            (self.many.is_some() || is_matched) && (name != NAME_TAG || self.operator.is_comparison())
        });
        let labels = self.included.iter().fold(own, |labels, name| match partner.labels.get(name) {
            same if same == labels.get(name) => labels,
            value => labels.with(name, value),
        });
        let named_by = if self.included.contains(NAME_TAG) { partner } else { series };
        (labels, self.gives_bool || named_by.drops_name)
    }

    fn many_to_many(&self, first: &VectorSeries, second: &VectorSeries) -> Fault {
        let group = Labels::of_sorted(self.matched_labels(first));
        let side = if self.many == Some(OperandSide::Right) { "left" } else { "right" };
        // People search for this error in Prometheus' wording, and its test scripts expect that.
        Fault::new(format!(
            "found duplicate series for the match group {group} on the {side} hand-side of the operation: [{}, {}];\
             many-to-many matching not allowed: matching labels must be unique on one side",
            first.labels, second.labels
        ))
    }

    fn several_matches(&self, series: &VectorSeries) -> Fault {
        let remedy = match self.many {
            None => "allow that with group_left or group_right, or aggregate first",
            Some(_) => "their results have the same labels, so aggregate first",
        };
        Fault::new(format!("multiple matches for labels {}: {remedy}", Labels::of_sorted(self.matched_labels(series))))
    }
}

impl MatchedSide<'_> {
    /// Keeps the values that have a match on the other side, or those that have none.
    fn retain(&mut self, other: &MatchedSide<'_>, groups: usize, keeps_matched: bool) {
        let mut has_value = vec![Vec::new(); groups];
        for (series, group) in other.vector.iter().zip(other.groups) {
            has_value[*group].resize(series.values.len(), false);
            series.present().for_each(|(step, _)| has_value[*group][step] = true);
        }
        for (series, group) in self.vector.iter_mut().zip(self.groups) {
            series.map(|step, value| ((has_value[*group].get(step) == Some(&true)) == keeps_matched).then_some(value));
        }
    }
}
