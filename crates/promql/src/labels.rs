//! The label set that identifies a series, and the parts of it by which series are grouped or matched.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use meridian_types::Map;
use meridian_types::metrics::{NAME_TAG, TEMPORALITY_TAG};

/// Names and values in turn, sorted by name. No value is empty. Ordered as in Prometheus.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Labels(Arc<[String]>);

/// The labels of `by` and `on`, or of `without` and `ignoring`.
#[derive(Clone, Default, Debug)]
pub(super) struct Grouping {
    pub(super) names: BTreeSet<String>,
    /// True if all labels count but these and the metric name.
    pub(super) without: bool,
}

impl Labels {
    /// Takes the tags of a stored series.
    pub(super) fn of_tags(tags: Arc<[String]>) -> Self {
        Self(tags)
    }

    /// Collects labels that are sorted by name.
    pub(super) fn of_sorted<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let present = pairs.into_iter().filter(|(_, value)| !value.is_empty());
        Self(present.flat_map(|(name, value)| [name.to_owned(), value.to_owned()]).collect())
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.as_chunks().0.iter().map(|[name, value]| (name.as_str(), value.as_str()))
    }

    /// Returns the value of a label, which is empty if there is none.
    pub(super) fn get(&self, name: &str) -> &str {
        self.pairs().find(|(other, _)| *other == name).map_or("", |(_, value)| value)
    }

    /// Sets a label. An empty value removes it.
    #[must_use]
    pub(super) fn with(&self, name: &str, value: &str) -> Self {
        let before = self.pairs().filter(|(other, _)| *other < name);
        let after = self.pairs().filter(|(other, _)| *other > name);
        Self::of_sorted(before.chain([(name, value)]).chain(after))
    }

    /// Returns the labels whose names pass a test.
    #[must_use]
    pub(super) fn filter(&self, keeps: impl Fn(&str) -> bool) -> Self {
        match self.pairs().all(|(name, _)| keeps(name)) {
            true => self.clone(),
            false => Self::of_sorted(self.pairs().filter(|(name, _)| keeps(name))),
        }
    }

    /// Returns about how much memory the labels take.
    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|text| size_of::<String>() + text.len()).sum()
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs: Vec<_> = self.pairs().map(|(name, value)| format!("{name}={value:?}")).collect();
        write!(f, "{{{}}}", pairs.join(", "))
    }
}

impl Grouping {
    /// Leaves out the temporality unless it is named. Like the name, it says how a metric is stored, and not which
    /// thing a series is about.
    #[must_use]
    pub(super) fn ignoring_temporality(mut self) -> Self {
        self.names.extend(self.without.then(|| TEMPORALITY_TAG.to_owned()));
        self
    }

    /// True if the series of a group share this label.
    pub(super) fn includes(&self, name: &str) -> bool {
        match self.without {
            true => name != NAME_TAG && !self.names.contains(name),
            false => self.names.contains(name),
        }
    }

    /// Returns the labels that a series shares with its group.
    pub(super) fn shared<'a>(&self, labels: &'a Labels) -> Vec<(&'a str, &'a str)> {
        labels.pairs().filter(|(name, _)| self.includes(name)).collect()
    }
}

/// Numbers the distinct label sets in the order in which they first occur. Returns each one's number, and the count.
pub(super) fn number_groups<'a>(sets: impl Iterator<Item = Vec<(&'a str, &'a str)>>) -> (Vec<usize>, usize) {
    let mut known = Map::default();
    let numbers = sets.map(|set| {
        let next = known.len();
        *known.entry(set).or_insert(next)
    });
    (numbers.collect(), known.len())
}
