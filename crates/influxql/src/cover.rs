//! The rows that a run of a continuous query reads in place of all time: a range of all series, and a wider one of
//! those whose neighbouring values lie beyond a gap.

use std::collections::{BTreeMap, BTreeSet};

use meridian_language::Name;
use meridian_query::Matcher;
use meridian_types::TimeRange;

/// Limit on the bytes of the values of one tag in a filter.
const VALUES_BYTES_MAX: usize = 32 << 10;
/// Limit on the tags of a filter, which leaves room in a plan for the conditions of the query.
const FILTER_TAGS_MAX: usize = 4;

/// The tags of a group that have a value, in the order of their names.
pub(crate) type GroupTags = Vec<(Name, Name)>;

/// Selects the series of some groups, and perhaps others. The default selects all.
#[derive(Clone, Default, Debug)]
pub(crate) struct SeriesFilter(BTreeMap<Name, BTreeSet<Name>>);

/// See the module.
#[derive(Clone, Default, Debug)]
pub(crate) struct Cover {
    of_all: Option<TimeRange>,
    of_some: Option<Segment>,
    /// The only windows that `fill` makes, so that a long gap costs nothing.
    pub(crate) filled: Option<TimeRange>,
}

/// The rows of some series in a range.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) range: TimeRange,
    pub(crate) series: SeriesFilter,
}

impl SeriesFilter {
    pub(crate) fn of<'a>(groups: impl IntoIterator<Item = &'a GroupTags>) -> Self {
        let single = |tags: &GroupTags| {
            Self(tags.iter().map(|(tag, value)| (Name::clone(tag), BTreeSet::from([Name::clone(value)]))).collect())
        };
        groups.into_iter().map(single).reduce(Self::or).unwrap_or_default()
    }

    pub(crate) fn matchers(&self) -> impl Iterator<Item = Matcher> {
        let bytes = |values: &BTreeSet<Name>| values.iter().map(|value| value.len() + size_of::<u32>()).sum::<usize>();
        let mut lists = Vec::from_iter(self.0.iter().filter(|(_, values)| bytes(values) <= VALUES_BYTES_MAX));
        // The tag with the most values tells series apart best.
        lists.sort_by_key(|(_, values)| std::cmp::Reverse(values.len()));
        let matcher = |(tag, values): (&Name, &BTreeSet<Name>)| Matcher::one_of(tag, values.iter().map(|one| &**one));
        lists.into_iter().take(FILTER_TAGS_MAX).filter_map(matcher)
    }

    fn or(mut self, mut other: Self) -> Self {
        self.0.retain(|tag, values| other.0.remove(tag).map(|more| values.extend(more)).is_some());
        self
    }
}

impl Cover {
    pub(crate) fn of(range: TimeRange, series: &SeriesFilter) -> Self {
        match series.0.is_empty() {
            true => Self { of_all: Some(range), ..Self::default() },
            false => Self { of_some: Some(Segment { range, series: series.clone() }), ..Self::default() },
        }
    }

    /// Returns a cover without rows, in which these windows are filled.
    pub(crate) fn filling(filled: Option<TimeRange>) -> Self {
        Self { filled, ..Self::default() }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.of_all = self.of_all.into_iter().chain(other.of_all).reduce(hull);
        self.filled = self.filled.into_iter().chain(other.filled).reduce(hull);
        self.of_some =
            self.of_some.take().into_iter().chain(other.of_some).reduce(|one, other| Segment {
                range: hull(one.range, other.range),
                series: one.series.or(other.series),
            });
    }

    /// Returns the range from its first row to its last.
    pub(crate) fn range(&self) -> TimeRange {
        let ranges = self.of_all.into_iter().chain(self.of_some.as_ref().map(|some| some.range));
        ranges.reduce(hull).unwrap_or(TimeRange::ALL)
    }

    /// Returns its parts, which have no time in common.
    pub(crate) fn segments(&self) -> Vec<Segment> {
        let Some(all) = self.of_all else { return Vec::from_iter(self.of_some.clone()) };
        let mut segments = vec![Segment { range: all, series: SeriesFilter::default() }];
        if let Some(Segment { range, series }) = &self.of_some {
            let around = [TimeRange::new(range.start(), all.start()), TimeRange::new(all.end(), range.end())];
            segments.extend(around.into_iter().flatten().map(|range| Segment { range, series: series.clone() }));
        }
        segments
    }
}

/// Returns the shortest range that holds both.
pub(crate) fn hull(one: TimeRange, other: TimeRange) -> TimeRange {
    TimeRange::new(one.start().min(other.start()), one.end().max(other.end())).unwrap_or(one)
}
