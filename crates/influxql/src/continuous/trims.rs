//! Tells which points of a target were computed from rows that are gone: those that a delete of old rows has cut, and
//! those that were there before the query. The router keeps these from being computed again.

use std::collections::{BTreeMap, BTreeSet};

use meridian_language::{FoundRow, Name};
use meridian_query::{MatchOp, Matcher, Selection};
use meridian_types::{Failure, ProtectedRange, TimeRange, Timestamp};

use super::steps::StepFinder;
use super::{ContinuousQuery, ContinuousRun, policy_of};
use crate::cover::{GroupTags, SeriesFilter};
use crate::syntax::{MeasurementSource, Names, Select, Source};

/// A delete with longer conditions counts for all series of its measurement.
const SERIES_BYTES_MAX: usize = 1 << 10;
/// Limit on the ranges behind gaps that one trim protects.
const GAP_RANGES_MAX: usize = 32;

/// A window at which series of a source begin. If the target has other values for them, their older rows were deleted.
#[derive(Debug)]
pub struct SeriesStarts {
    /// The window, and those that depend on it.
    pub range: TimeRange,
    /// The groups of these series, each with the start of its oldest window.
    groups: BTreeMap<GroupTags, Timestamp>,
}

impl ContinuousQuery {
    /// True if it reads a measurement of a database's policy, or with `None` any of them.
    pub fn reads(&self, policy: (&str, &str), measurement: Option<&str>) -> bool {
        self.statement.select.measurements().into_iter().any(|source| {
            policy_of(&source.database, &source.policy) == policy
                && measurement.is_none_or(|name| source.name.has(name))
        })
    }

    /// True if it reads or writes a measurement of this name, in any policy.
    pub fn uses(&self, measurement: &str) -> bool {
        self.statement.target.measurement.as_deref() == Some(measurement)
            || self.statement.select.measurements().into_iter().any(|source| source.name.has(measurement))
    }

    /// Returns the names of its sources that are no patterns.
    pub fn named_sources(&self) -> BTreeSet<&str> {
        let sources = self.statement.select.measurements().into_iter();
        sources.filter_map(|source| if let Names::One(name) = &source.name { Some(&**name) } else { None }).collect()
    }

    /// Returns the measurement into which the rows of a source are written.
    pub fn target_of<'a>(&'a self, measurement: &'a str) -> &'a str {
        self.statement.target.measurement.as_deref().unwrap_or(measurement)
    }

    /// True if it reads a measurement of its own target.
    pub(super) fn reads_target(&self, measurement: &str) -> bool {
        self.reads(self.target_policy(), Some(measurement))
    }

    /// Returns the query for one of the measurements that it reads.
    #[must_use]
    pub fn restricted_to(&self, measurement: &str) -> Self {
        let mut query = self.clone();
        restrict(&mut query.statement.select, &measurement.into());
        let select = Select { sources: query.statement.select.sources.clone(), ..self.stepped.select.clone() };
        if let Ok(stepped) = StepFinder::new(&self.windows, self.times).find(select) {
            query.stepped = stepped.into();
        }
        query
    }

    /// Returns the points that depend on the rows which a trim takes from a source at `now`. These lie within `rows`.
    /// Returns `None` if it takes whole groups up to the open window: their new rows then start afresh.
    pub fn cut_by(&self, delete: &Selection, rows: TimeRange, now: Timestamp) -> Option<ProtectedRange> {
        let open_start = self.window_around(now).0;
        // One late row would have a fill replace all later points.
        if delete.range.end() > open_start && !self.splits_groups(delete) && !self.stepped.fills() {
            return None;
        }
        let end = self.dependents_end(self.window_around(rows.end().saturating_add(-1)).1);
        let range =
            TimeRange::new(self.dependents_start(self.window_around(rows.start()).0), end.min(open_start)).ok()?;
        // Without its tag, a point is computed from the series that are deleted and from others.
        let matchers = delete.matchers.iter().filter(|matcher| self.statement.select.groups_by(matcher.tag()));
        Some(ProtectedRange { series: self.encode_points(delete.measurement.as_deref(), matchers.cloned())?, range })
    }

    /// Takes the first row of each series of a measurement, and returns the windows that have ended by `now` and may
    /// have lost rows before these.
    pub fn series_starts(&self, first_rows: &[FoundRow], now: Timestamp) -> Vec<SeriesStarts> {
        let mut groups: BTreeMap<GroupTags, BTreeSet<Timestamp>> = BTreeMap::new();
        for row in first_rows {
            groups.entry(self.group_of(row)).or_default().insert(row.time);
        }
        let mut windows: BTreeMap<Timestamp, BTreeMap<GroupTags, Timestamp>> = BTreeMap::new();
        for (group, times) in groups {
            let Some(oldest) = times.first().map(|first| self.window_around(*first).0) else { continue };
            for time in times.into_iter().filter(|time| *time > oldest) {
                let start = self.window_around(time).0;
                // If a group has an older series, the trim may have ended with the window before.
                let before = self.window_around(start.saturating_add(-1)).0;
                for start in [start, before.max(oldest)] {
                    windows.entry(start).or_default().insert(group.clone(), oldest);
                }
            }
        }
        let starts = windows.into_iter().filter_map(|(start, groups)| {
            let end = self.dependents_end(self.window_around(start).1).min(self.window_around(now).0);
            Some(SeriesStarts { range: TimeRange::new(start, end).ok()?, groups })
        });
        starts.collect()
    }

    /// Returns the points to protect, given the rows that differ from the target in the range of `starts`. Several
    /// groups are selected by the tags that they share, as the delete that trimmed them probably did.
    pub fn trimmed_points(
        &self,
        measurement: &str,
        starts: &SeriesStarts,
        differing: &[FoundRow],
    ) -> Option<ProtectedRange> {
        let mut trimmed = differing.iter().filter_map(|row| starts.groups.get_key_value(&self.group_of(row)));
        let (mut shared, mut oldest) = trimmed.next().map(|(group, oldest)| (group.clone(), *oldest))?;
        for (group, own) in trimmed {
            shared.retain(|tag| group.contains(tag));
            oldest = oldest.min(*own);
        }
        let matchers = shared.iter().filter_map(|(tag, value)| Matcher::new(&**tag, MatchOp::Eq, &**value).ok());
        let series = self.encode_points(Some(measurement), matchers)?;
        Some(ProtectedRange { series, range: TimeRange::new(oldest, starts.range.end()).ok()? })
    }

    /// Returns the end of the last window that depends on the rows before a border, unless there is a gap.
    fn dependents_end(&self, end: Timestamp) -> Timestamp {
        // The outermost fill gives nothing to a window that has rows.
        self.windows_behind(end, self.stepped.windows_back(&|kind| !kind.is_fill || self.has_subquery()))
    }

    /// Returns the start of the first window that depends on the rows from a border on, unless there is a gap.
    fn dependents_start(&self, start: Timestamp) -> Timestamp {
        if self.looks_ahead() { self.window_around(start.saturating_add(-1)).0 } else { start }
    }

    fn has_subquery(&self) -> bool {
        self.statement.select.sources.iter().any(|source| matches!(source, Source::Select(_)))
    }

    /// True if a point may be computed both from series that a delete covers and from others.
    fn splits_groups(&self, delete: &Selection) -> bool {
        let select = &self.statement.select;
        let reads_one = matches!(select.measurements()[..], [MeasurementSource { name: Names::One(_), .. }]);
        let joins_measurements = !reads_one && self.statement.target.measurement.is_some();
        joins_measurements && delete.measurement.is_some()
            || delete.matchers.iter().any(|matcher| !select.groups_by(matcher.tag()))
    }

    /// True if these are the tags of a point, and not those of a finer group in a subquery.
    pub(super) fn is_own_group(&self, tags: &GroupTags) -> bool {
        tags.iter().all(|(tag, _)| self.statement.select.groups_by(tag))
    }

    pub(super) fn group_of(&self, row: &FoundRow) -> GroupTags {
        let mut tags = row.tags.clone();
        tags.retain(|(tag, _)| self.statement.select.groups_by(tag));
        tags
    }

    /// Encodes the selection of the target's series that come of a measurement, or of all, and match.
    fn encode_points(&self, measurement: Option<&str>, matchers: impl Iterator<Item = Matcher>) -> Option<Vec<u8>> {
        let name = measurement.filter(|_| self.statement.target.measurement.is_none());
        let all = Selection::builder(TimeRange::ALL).measurement(name.map(str::to_owned));
        let series = all.clone().matchers(matchers).build().ok().map(|selection| selection.encode());
        series.filter(|series| series.len() <= SERIES_BYTES_MAX).or_else(|| Some(all.build().ok()?.encode()))
    }
}

impl ContinuousRun<'_> {
    /// Returns the points of a new query's target that its fill must leave alone. It reads only this measurement.
    pub async fn history_of(self, measurement: &str, now: Timestamp) -> Result<Option<ProtectedRange>, Failure> {
        let open_start = self.query.window_around(now).0;
        let history = self.fillable_history().await?;
        let range = history.and_then(|range| TimeRange::new(range.start(), range.end().min(open_start)).ok());
        let series = self.query.encode_points(Some(measurement), std::iter::empty());
        Ok(series.zip(range).map(|(series, range)| ProtectedRange { series, range }))
    }

    /// Returns the windows behind gaps that depend on the rows which a trim is about to take. `cut` are the others.
    /// Only subqueries need this, and steps that take several earlier values: afterwards, the target cannot tell that
    /// one of their groups had older rows.
    pub async fn cut_behind_gaps(
        self,
        delete: &Selection,
        cut: TimeRange,
        now: Timestamp,
    ) -> Result<Vec<TimeRange>, Failure> {
        let query = self.query;
        let rows = TimeRange::new(delete.range.start().max(cut.start()), delete.range.end().min(cut.end()));
        let hides_history = query.has_subquery() || query.look_back_windows() > 1;
        let Some(rows) = rows.ok().filter(|_| hides_history) else { return Ok(Vec::new()) };
        let Some(windows) = query.written(rows) else { return Ok(Vec::new()) };
        let affected = self.affected(&query.stepped, windows, rows, &SeriesFilter::default()).await?;
        let behind = affected.into_iter().filter_map(|(tags, range)| {
            let value = |name: &str| tags.iter().find(|(tag, _)| &**tag == name).map(|(_, value)| value);
            let is_covered = delete.matchers.iter().all(|one| value(one.tag()).is_none_or(|it| one.matches_value(it)));
            // A fill that goes on until now has the last value of a series, like all windows that have ended.
            let end = range.end().min(query.window_around(now).0);
            TimeRange::new(range.start().max(cut.end()), end).ok().filter(|_| is_covered)
        });
        Ok(TimeRange::union(behind.collect()).into_iter().take(GAP_RANGES_MAX).collect())
    }
}

fn restrict(select: &mut Select, measurement: &Name) {
    select.sources.retain_mut(|source| match source {
        Source::MeasurementSource(MeasurementSource { name, .. }) => {
            std::mem::replace(name, Names::One(Name::clone(measurement))).has(measurement)
        }
        Source::Select(inner) => {
            restrict(inner, measurement);
            !inner.sources.is_empty()
        }
    });
}
