//! Tells which points of a target were computed from rows that are gone: those that a delete of old rows has cut, and
//! those that were there before the query. The router keeps these from being computed again.

use std::collections::BTreeSet;

use meridian_language_core::Name;
use meridian_query::Selection;
use meridian_types::{ProtectedRange, TimeRange, Timestamp};

use super::{ContinuousQuery, policy_of};
use crate::syntax::{MeasurementSource, Names, Select, Source};

/// A delete with longer conditions counts for all series of its measurement.
const SERIES_BYTES_MAX: usize = 1 << 10;

impl ContinuousQuery {
    /// True if it reads a measurement of a database's policy, or with `None` any of them.
    pub fn reads(&self, policy: (&str, &str), measurement: Option<&str>) -> bool {
        self.statement.select.measurements().into_iter().any(|source| {
            policy_of(&source.database, &source.policy) == policy
                && measurement.is_none_or(|name| source.name.has(name))
        })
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

    /// Returns the query for one of the measurements that it reads.
    #[must_use]
    pub fn restricted_to(&self, measurement: &str) -> Self {
        let mut query = self.clone();
        restrict(&mut query.statement.select, &measurement.into());
        query
    }

    /// Returns the points that depend on the rows which a delete over all earlier time takes from a source at `now`.
    /// Returns `None` if it ends in the open window or later: it then empties the source, and new rows start afresh.
    pub fn cut_by(&self, delete: &Selection, now: Timestamp) -> Option<ProtectedRange> {
        let (open_start, end) = (self.window_around(now).0, delete.range.end());
        let cut_end = self.dependents_end(self.window_around(end.saturating_add(-1)).1);
        let range = TimeRange::new(Timestamp::MIN, cut_end.min(open_start)).ok().filter(|_| end <= open_start)?;
        // Without its tag, a point is computed from the series that are deleted and from others.
        let matchers = delete.matchers.iter().filter(|matcher| self.statement.select.groups_by(matcher.tag()));
        let all = self.points_of(delete.measurement.as_deref());
        let series = all.clone().matchers(matchers.cloned()).build().ok()?.encode();
        let series = if series.len() <= SERIES_BYTES_MAX { series } else { all.build().ok()?.encode() };
        Some(ProtectedRange { series, range })
    }

    /// Returns the points that depend on the window with the `first` row of a measurement, if rows before it may be
    /// gone and those windows have ended by `now`.
    pub fn before_first_row(&self, measurement: &str, first: Timestamp, now: Timestamp) -> Option<ProtectedRange> {
        let (start, end) = self.window_around(first);
        let end = self.dependents_end(end).min(self.window_around(now).0);
        let range = TimeRange::new(start, end).ok().filter(|_| first > start)?;
        Some(ProtectedRange { series: self.points_of(Some(measurement)).build().ok()?.encode(), range })
    }

    /// Selects the series of the target that come of a measurement, or of all.
    fn points_of(&self, measurement: Option<&str>) -> meridian_query::SelectionBuilder {
        let name = measurement.filter(|_| self.statement.target.measurement.is_none());
        Selection::builder(TimeRange::ALL).measurement(name.map(str::to_owned))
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
