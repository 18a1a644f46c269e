//! Lists the tags that the series of a measurement have. Never looks at a series, so the cost does not grow with their
//! number.

use meridian_types::DatabaseId;

use crate::Engine;
use crate::index::postings::Postings;

/// The tags of one measurement, or of all measurements of a database.
#[derive(Debug)]
pub struct Tags<'e>(Vec<&'e Postings>);

impl Engine {
    /// Returns the tags of a measurement, or of all measurements if `measurement` is `None`.
    pub fn tags(&self, database: DatabaseId, measurement: Option<&str>) -> Tags<'_> {
        let measurements = self.databases.get(&database).map(|db| &db.measurements);
        let named: Vec<_> = match measurement {
            Some(name) => measurements.and_then(|all| all.get(name)).into_iter().collect(),
            None => measurements.iter().flat_map(|all| all.values()).collect(),
        };
        Tags(named.into_iter().map(|one| one.postings()).filter(|postings| postings.has_series()).collect())
    }

    /// Returns the tags of each measurement that has series, with the measurement's name.
    pub fn tags_by_measurement(&self, database: DatabaseId) -> impl Iterator<Item = (&str, Tags<'_>)> {
        let measurements = self.databases.get(&database).into_iter().flat_map(|db| db.measurements.iter());
        let with_series = measurements.filter(|(_, one)| one.postings().has_series());
        with_series.map(|(name, one)| (name, Tags(vec![one.postings()])))
    }
}

impl<'e> Tags<'e> {
    /// True if there is no series, so that no name can be a tag.
    pub fn are_of_nothing(&self) -> bool {
        self.0.is_empty()
    }

    /// True if some series has a tag of this name.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|postings| postings.has_tag(name))
    }

    /// Returns the names of all tags, in order for each measurement. Several measurements may have the same.
    pub fn names(&self) -> impl Iterator<Item = &'e str> {
        self.0.iter().flat_map(|postings| postings.tags())
    }
}
