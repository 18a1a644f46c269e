//! Checked queries that are answered at steps.

use std::ops::{Deref, Range};
use std::sync::Arc;

use meridian_types::{FieldType, SeriesKey, limits};

use super::answer::VALUES_MAX;
use super::state::StateKind;
use super::{Across, Grid, SeriesFunction};
use crate::place::{Group, pairs_of};
use crate::{Plan, PlanError};

/// Limit on the epochs that one query touches.
const EPOCHS_MAX: usize = 1_024;

/// A query that is answered at steps in time.
#[derive(Clone, PartialEq, Debug)]
pub struct StepQuery {
    /// Plans that read raw rows of one field each, over the range of the grid. The answer tells them apart by their
    /// numbers.
    pub sources: Vec<Arc<Plan>>,
    /// Steps of the answer, and what they see.
    pub grid: Grid,
    /// Function of each series at each step.
    pub function: SeriesFunction,
    /// Seconds after a step for which [`SeriesFunction::Prediction`] is made.
    pub ahead: f64,
    /// Aggregate of the function's results. `None` returns each series.
    pub across: Option<Across>,
    /// Tags by which series are grouped.
    pub group_by: Vec<String>,
    /// True if series are grouped by all tags but those in `group_by`.
    pub without: bool,
    /// True if series of different sources are in different groups.
    pub by_source: bool,
    /// Tags whose values come first in the order of the groups.
    pub order: Vec<String>,
    /// Times at which epochs begin, ascending. A shard has samples of only one epoch.
    pub epochs: Vec<i64>,
}

/// A checked [`StepQuery`].
#[derive(Clone, PartialEq, Debug)]
pub struct StepPlan {
    query: StepQuery,
    /// Steps whose windows lie in several epochs, ascending.
    pub(super) crossing: Vec<usize>,
    /// True if the plan and its answers have the formats of 0.2.
    pub(super) is_downgraded: bool,
}

impl Deref for StepPlan {
    type Target = StepQuery;

    fn deref(&self) -> &StepQuery {
        &self.query
    }
}

/// Place of a group in the answer: the values of the tags in [`StepQuery::order`], the tags of the group, and the
/// number of the source.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct GroupKey {
    pub(super) order: Vec<String>,
    pub(super) tags: Group,
    pub(super) source: u32,
}

impl StepPlan {
    /// Returns the plan if it can be answered, otherwise the first error in it.
    pub fn new(mut query: StepQuery) -> Result<Self, PlanError> {
        for (what, count, limit) in [
            ("fields", query.sources.len(), limits::QUERY_STEP_SOURCES_MAX),
            ("tags to group by", query.group_by.len(), limits::TAGS_MAX),
            ("tags to sort by", query.order.len(), limits::TAGS_MAX),
            ("epochs", query.epochs.len(), EPOCHS_MAX),
        ] {
            if count > limit {
                return Err(PlanError::TooMany { what, count, limit });
            }
        }
        if query.sources.is_empty() {
            return Err(PlanError::NoFields);
        }
        if !query.grid.is_valid() || !query.epochs.is_sorted_by(|a, b| a < b) {
            return Err(PlanError::Contradiction);
        }
        for source in &query.sources {
            let [(field, field_type)] = &*source.fields else { return Err(PlanError::Contradiction) };
            if *field_type == FieldType::Str {
                return Err(PlanError::NoNumber { field: field.clone(), function: query.function.name() });
            }
            let is_whole = source.limit.is_none() && source.group_limit.is_none() && !source.descending;
            if !source.is_raw() || !is_whole || source.range != query.grid.range() {
                return Err(PlanError::Contradiction);
            }
        }
        // Each function has its own rule for stale markers.
        for source in query.sources.iter_mut().filter(|source| source.skips_stale_markers()) {
            Arc::make_mut(source).keeps_stale_markers = true;
        }
        Ok(Self { crossing: query.grid.crossing(&query.epochs), query, is_downgraded: false })
    }

    /// Returns the plan for nodes of 0.2, or `None` if they cannot run it.
    pub fn downgraded(self) -> Option<Self> {
        let is_known = self.sources.len() <= limits::QUERY_STEP_FIELDS_MAX
            && self.function != SeriesFunction::Timestamp
            && self.crossing.is_empty();
        is_known.then_some(Self { is_downgraded: true, ..self })
    }

    /// True if a step of a series costs about as much as reading a sample, whatever the samples are.
    pub fn has_cheap_steps(&self) -> bool {
        matches!(StateKind::of(self.function), StateKind::Ends | StateKind::Extreme)
            && self.across.is_none_or(|across| !across.keeps_many() && !across.needs_squares() && !self.is_downgraded)
            && self.crossing.is_empty()
    }

    /// True if so many series may be run in parts. An answer has no slices, so all parts together must stay within the
    /// limit on the values of one shard.
    pub fn can_split(&self, series: usize) -> bool {
        let is_one_column = self.across.is_some_and(|across| !across.keeps_many()) && !self.without;
        let columns = if is_one_column && self.group_by.is_empty() { 1 } else { series };
        self.crossing.is_empty() && columns.saturating_mul(self.grid.count) <= VALUES_MAX
    }

    /// Returns the number of steps whose windows lie in several epochs.
    pub fn crossing_steps(&self) -> usize {
        self.crossing.len()
    }

    /// True if all series of a group share the tag with this name.
    pub(super) fn groups_by(&self, is_named: impl Fn(&str) -> bool) -> bool {
        self.across.is_none() || self.group_by.iter().any(|name| is_named(name)) != self.without
    }

    /// Returns bytes that exactly the series of one group share. They are quicker to make than its place.
    pub(super) fn group_bytes(&self, source: u32, key: &SeriesKey) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(4 + key.as_bytes().len());
        bytes.extend(self.source_of_group(source).to_le_bytes());
        let shared = key.encoded_tags().filter(|tag| self.groups_by(|name| tag.is_named(name)));
        shared.flat_map(|tag| tag.parts()).for_each(|part| bytes.extend_from_slice(part));
        bytes
    }

    /// Returns the place of the group that a series belongs to.
    pub(super) fn place_of(&self, source: u32, key: &SeriesKey) -> GroupKey {
        self.place(pairs_of(key, |tag| self.groups_by(|name| name == tag)), source)
    }

    /// Returns the place of the group that has these tags, for a source.
    pub(super) fn place(&self, tags: Group, source: u32) -> GroupKey {
        let value = |tag: &String| {
            let found = tags.as_chunks::<2>().0.iter().find(|pair| pair[0] == *tag);
            found.map(|pair| pair[1].clone()).unwrap_or_default()
        };
        GroupKey { order: self.order.iter().map(value).collect(), tags, source: self.source_of_group(source) }
    }

    fn source_of_group(&self, source: u32) -> u32 {
        if self.across.is_none() || self.by_source { source } else { 0 }
    }

    /// Returns the unbroken runs of those `steps` that cross a border.
    pub(super) fn crossing_runs(&self, steps: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let [from, to] = [steps.start, steps.end].map(|edge| self.crossing_before(edge));
        self.crossing[from.min(to)..to].chunk_by(|a, b| a + 1 == *b).map(|run| run[0]..run[0] + run.len())
    }

    /// Returns the number of earlier steps that cross a border.
    pub(super) fn crossing_before(&self, step: usize) -> usize {
        self.crossing.partition_point(|other| *other < step)
    }
}
