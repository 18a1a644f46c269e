//! Lists the tags that the series of a measurement have. Never looks at a series, so the cost does not grow with their
//! number.

use std::collections::BTreeMap;

use meridian_types::{DatabaseId, SeriesKey};
use serde::{Deserialize, Serialize};

use crate::Engine;

/// The number of series of a measurement, in all and with each tag.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SeriesCounts {
    pub(crate) series: u32,
    /// A tag stays when its last series is gone, so that a query for it does not become a misspelt one.
    tags: BTreeMap<Box<str>, u32>,
}

impl SeriesCounts {
    pub(crate) fn add(&mut self, key: &SeriesKey) {
        self.series += 1;
        for tag in key.encoded_tags() {
            match self.tags.get_mut(tag.name()) {
                Some(count) => *count += 1,
                None => _ = self.tags.insert(tag.name().into(), 1),
            }
        }
    }

    pub(crate) fn remove(&mut self, key: &SeriesKey) {
        self.series = self.series.saturating_sub(1);
        for tag in key.encoded_tags() {
            self.tags.get_mut(tag.name()).into_iter().for_each(|count| *count = count.saturating_sub(1));
        }
    }

    /// Returns the tags that some series has, by name.
    pub(crate) fn tags(&self) -> impl Iterator<Item = &str> {
        self.tags.iter().filter(|(_, count)| **count > 0).map(|(name, _)| &**name)
    }
}

/// The tags of one measurement, or of all measurements of a database.
#[derive(Debug)]
pub struct Tags<'e>(Vec<&'e SeriesCounts>);

impl Engine {
    /// Returns the tags of a measurement, or of all measurements if `measurement` is `None`.
    pub fn tags(&self, database: DatabaseId, measurement: Option<&str>) -> Tags<'_> {
        Tags(self.measurements(database, measurement).into_iter().map(|one| &one.counts).collect())
    }

    /// Returns the tags of each measurement that has series, with the measurement's name.
    pub fn tags_by_measurement(&self, database: DatabaseId) -> impl Iterator<Item = (&str, Tags<'_>)> {
        let measurements = self.databases.get(&database).into_iter().flat_map(|db| db.measurements.iter());
        let with_series = measurements.filter(|(_, one)| one.counts.series > 0);
        with_series.map(|(name, one)| (name, Tags(vec![&one.counts])))
    }
}

impl<'e> Tags<'e> {
    /// True if there is no series, so that no name can be a tag.
    pub fn are_of_nothing(&self) -> bool {
        self.0.iter().all(|counts| counts.series == 0)
    }

    /// True if some series has or had a tag of this name.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|counts| counts.tags.contains_key(name))
    }

    /// Returns the names of all tags, in order for each measurement. Several measurements may have the same.
    pub fn names(&self) -> impl Iterator<Item = &'e str> {
        self.0.iter().flat_map(|counts| counts.tags())
    }
}
