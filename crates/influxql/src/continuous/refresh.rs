//! Brings windows of a rollup up to date: writes the values that differ, and finds those that the `SELECT` no longer
//! has. It leaves alone whatever may have come of rows that are gone.

use std::collections::{BTreeMap, BTreeSet};

use meridian_language::{FoundRow, Name, OutputRow};
use meridian_query::Selection;
use meridian_types::{Code, Failure, TimeRange, Timestamp, metrics};

use super::overlap::FieldNames;
use super::steps::call;
use super::{ContinuousRun, ContinuousTask, TaskOutcome};
use crate::cover::{Cover, GroupTags, SeriesFilter, hull};
use crate::fill::WINDOWS_MAX;
use crate::syntax::{ColumnKind, Comparison, Expression, Field, MeasurementSource, Select, Statement};

/// A delete from a source, which may have left windows without rows.
#[derive(Clone, Debug)]
pub struct SourceDelete {
    /// The rows.
    pub selection: Selection,
    /// True if another continuous query has removed them from its rollup, so that it is certainly not a trim.
    pub is_removal: bool,
}

/// The outcome of [`ContinuousRun::refresh`].
#[derive(Default, Debug)]
pub struct Refreshed {
    /// Number of rows that differed.
    pub rows_written: u64,
    /// The values in the target that must go.
    pub stale: Vec<OutputRow>,
}

/// A measurement of the sources, and the tags of one of its groups.
type Group = (Name, GroupTags);

impl ContinuousRun<'_> {
    /// Returns the end of the last window in a range that may have a value, or may have to lose one.
    pub async fn last_due(self, range: TimeRange, has_deletes: bool) -> Result<Option<Timestamp>, Failure> {
        let query = self.query;
        let Some(range) = query.written(range) else { return Ok(None) };
        if query.stepped.fills() {
            let before = TimeRange::new(Timestamp::MIN, range.end()).unwrap_or(range);
            let first = self.last_time(query.sources(), before).await?.map(Timestamp::nanos).or(query.times.start);
            let windows = |first| range.end().nanos().abs_diff(first) / query.window_nanos().unsigned_abs();
            if first.is_some_and(|first| windows(first) > WINDOWS_MAX) {
                let text = format!(
                    "fill() would make over {WINDOWS_MAX} windows without rows before {}: delete the rows before the \
                     gap, or leave fill() out and apply it when you read the rollup",
                    range.end()
                );
                return Err(Failure::new(Code::OverLimit, text));
            }
            if first.is_some() {
                return Ok(Some(range.end()));
            }
        }
        let sources = query.sources().into_iter().chain(query.targets().into_iter().filter(|_| has_deletes));
        Ok(self.last_time(sources.collect(), range).await?.map(|last| query.window_around(last).1))
    }

    /// Computes whole windows, and writes the values that differ from the target.
    pub async fn refresh(self, range: TimeRange, deletes: &[SourceDelete]) -> Result<Refreshed, Failure> {
        let Some(range) = self.query.written(range) else { return Ok(Refreshed::default()) };
        let inputs = self.inputs(&self.query.stepped, range, &SeriesFilter::default()).await?;
        let mut kept_before = inputs.beginnings;
        // The target can only tell of its own groups that they had older rows.
        kept_before.retain(|group, _| self.query.is_own_group(&group.1) && !self.follows_removal(group, deletes));
        if !kept_before.is_empty() {
            let series = SeriesFilter::of(kept_before.keys().map(|(_, tags)| tags));
            let rows = self.first_windows(&self.first_inputs(range, deletes), &series).await?;
            let points = self.first_windows(&self.query.edge_rows(self.query.targets(), false), &series).await?;
            kept_before.retain(|group, _| {
                let first_point = points.get(&(self.query.target_of(&group.0).into(), group.1.clone()));
                first_point.zip(rows.get(group)).is_some_and(|(point, row)| point < row)
            });
        }
        let TaskOutcome { found, rows_written } = self.compute(inputs.cover, range, kept_before, false).await?;
        let stale =
            self.without_history(found, self.first_inputs(range, deletes), deletes).await?.into_iter().map(|row| {
                OutputRow {
                    measurement: self.query.target_of(&row.measurement).into(),
                    tags: row.tags,
                    time: row.time.nanos(),
                    fields: row.fields,
                }
            });
        Ok(Refreshed { rows_written, stale: stale.collect() })
    }

    /// Computes like [`Self::refresh`], but writes nothing. Returns the points in which it would change a value.
    pub async fn compare(self, range: TimeRange) -> Result<Vec<FoundRow>, Failure> {
        let Some(range) = self.query.written(range) else { return Ok(Vec::new()) };
        let inputs = self.inputs(&self.query.stepped, range, &SeriesFilter::default()).await?;
        Ok(self.compute(inputs.cover, range, BTreeMap::new(), true).await?.found)
    }

    /// Returns the first row of each series of the sources.
    pub async fn first_rows(self) -> Result<Vec<FoundRow>, Failure> {
        let all = Cover::of(TimeRange::ALL, &SeriesFilter::default());
        self.find(&self.query.edge_rows(self.query.sources(), false), all, 1).await
    }

    /// Returns the windows of the target that are older than all rows, if the query has a fill. One late row would
    /// have that replace them all.
    pub(super) async fn fillable_history(self) -> Result<Option<TimeRange>, Failure> {
        let (query, all) = (self.query, SeriesFilter::default());
        if !query.stepped.fills() {
            return Ok(None);
        }
        let points = with_only(query.edge_rows(query.targets(), false), &query.fields);
        let first_point = self.first_windows(&points, &all).await?.into_values().min();
        let last_point = self.last_time(query.targets(), TimeRange::ALL).await?;
        let Some((start, last)) = first_point.zip(last_point) else { return Ok(None) };
        let first_rows = self.first_windows(&self.first_inputs(TimeRange::ALL, &[]), &all).await?;
        let end = first_rows.into_values().fold(query.window_around(last).1, Timestamp::min);
        Ok(TimeRange::new(start, end).ok())
    }

    async fn compute(
        self,
        cover: Cover,
        range: TimeRange,
        kept_before: BTreeMap<Group, Timestamp>,
        is_dry_run: bool,
    ) -> Result<TaskOutcome, Failure> {
        let select = Box::new(Select { cover: Some(cover.into()), ..self.query.stepped.select.clone() });
        let compared = Some(Comparison { range, conditions: self.query.point_conditions(), kept_before, is_dry_run });
        let statement = Statement::Into { select, target: self.query.statement.target.clone(), compared };
        self.runner.run(ContinuousTask(statement)).await
    }

    /// Takes stored values that the `SELECT` lacks, and leaves out those that may be history: a rollup outlives trimmed
    /// rows, and may have been imported.
    async fn without_history(
        self,
        mut stale: Vec<FoundRow>,
        first_inputs: Select,
        deletes: &[SourceDelete],
    ) -> Result<Vec<FoundRow>, Failure> {
        if stale.is_empty() {
            return Ok(stale);
        }
        let query = self.query;
        let group_of = |row: &FoundRow| (Name::clone(&row.measurement), query.group_of(row));
        let firsts = self.first_windows(&first_inputs, &SeriesFilter::of(stale.iter().map(|row| &row.tags))).await?;
        // A difference in the first window of the rows has come of earlier ones.
        let needs_earlier = query.stepped.has_step(&|kind| !kind.is_fill && kind.ahead == 0);
        stale.retain(|row| {
            let group = group_of(row);
            firsts.get(&group).is_some_and(|first| *first < row.time || *first == row.time && !needs_earlier)
                || self.follows_removal(&group, deletes)
        });
        let window = |row: &FoundRow| TimeRange::new(row.time, query.window_around(row.time).1).ok();
        let Some(range) = stale.iter().filter_map(window).reduce(hull) else { return Ok(stale) };
        let mut counts = Select { every: query.statement.select.every, limit: 0, ..first_inputs };
        counts.fields.iter_mut().for_each(|field| field.expression = call("count", &field.expression));
        let cover = Cover::of(range, &SeriesFilter::of(stale.iter().map(|row| &row.tags)));
        let counted = self.find(&counts, cover, usize::MAX).await?;
        let with_rows = BTreeSet::from_iter(counted.iter().map(|row| (group_of(row), row.time)));
        stale.retain(|row| {
            let group = group_of(row);
            let has_emptied = |delete: &SourceDelete| {
                window(row).is_some_and(|window| window.overlaps(delete.selection.range))
                    && self.may_cover(&delete.selection, &group)
            };
            deletes.iter().any(has_emptied)
                || query.stepped.fills() && firsts.get(&group).is_some_and(|first| *first <= row.time)
                || query.stepped.fills() && !self.is_before_removals(row.time, &group, deletes)
                || with_rows.contains(&(group, row.time))
        });
        Ok(stale)
    }

    /// Returns a `SELECT` of the first row of each series that has a field which the query reads. An older row with
    /// other fields does not show that the points beside it are stale. It does show that a delete was not a trim.
    fn first_inputs(self, range: TimeRange, deletes: &[SourceDelete]) -> Select {
        let select = self.query.edge_rows(self.query.sources(), false);
        if deletes.iter().any(|delete| delete.selection.range.overlaps(range)) {
            return select;
        }
        with_only(select, &FieldNames::read_by(&self.query.statement.select))
    }

    /// True if the rows of a group may begin later than its points because a rollup that it reads has lost some.
    fn follows_removal(self, group: &Group, deletes: &[SourceDelete]) -> bool {
        !self.is_before_removals(Timestamp::END, group, deletes)
    }

    fn is_before_removals(self, time: Timestamp, group: &Group, deletes: &[SourceDelete]) -> bool {
        let mut removals = deletes.iter().filter(|delete| delete.is_removal).map(|delete| &delete.selection);
        !removals.any(|one| self.query.window_around(one.range.start()).0 <= time && self.may_cover(one, group))
    }

    fn may_cover(self, delete: &Selection, (measurement, tags): &Group) -> bool {
        let value = |name: &str| tags.iter().find(|(tag, _)| &**tag == name).map_or("", |(_, value)| &**value);
        let mut matchers = delete.matchers.iter().filter(|one| self.query.statement.select.groups_by(one.tag()));
        let is_named = |one: &meridian_query::Matcher| one.tag() == metrics::NAME_TAG && one.matches_value(measurement);
        (delete.is_of(measurement) || delete.is_of(metrics::MEASUREMENT))
            && matchers.all(|one| one.matches_value(value(one.tag())) || is_named(one))
    }

    /// Returns the start of the window that has the first row of each group.
    async fn first_windows(
        self,
        first_rows: &Select,
        series: &SeriesFilter,
    ) -> Result<BTreeMap<Group, Timestamp>, Failure> {
        let mut firsts = BTreeMap::new();
        for row in self.find(first_rows, Cover::of(TimeRange::ALL, series), 1).await? {
            let start = self.query.window_around(row.time).0;
            let first = firsts.entry((Name::clone(&row.measurement), self.query.group_of(&row))).or_insert(start);
            *first = start.min(*first);
        }
        Ok(firsts)
    }

    async fn last_time(self, sources: Vec<MeasurementSource>, range: TimeRange) -> Result<Option<Timestamp>, Failure> {
        let select = Select { dimensions: Vec::new(), ..self.query.edge_rows(sources, true) };
        let rows = self.find(&select, Cover::of(range, &SeriesFilter::default()), 1).await?;
        Ok(rows.iter().map(|row| row.time).max())
    }
}

/// Narrows a `SELECT` of all fields to these, unless there is a wildcard among them.
fn with_only(select: Select, fields: &[FieldNames]) -> Select {
    let mut names = BTreeSet::new();
    for field in fields {
        let FieldNames::One(name) = field else { return select };
        names.insert(Name::clone(name));
    }
    names.remove("time");
    let field = |name| Field { expression: Expression::Column(name, Some(ColumnKind::Fields)), alias: None };
    if names.is_empty() { select } else { Select { fields: names.into_iter().map(field).collect(), ..select } }
}
