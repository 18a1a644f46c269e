//! The view of the catalogue that queries are planned with.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_query::Plan;
use meridian_types::{Duration, FieldType, Policies};

/// Fields of a measurement, with their types.
pub type Fields = Arc<BTreeMap<String, FieldType>>;

/// A database, as queries list it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DatabaseEntry {
    /// Name of the database.
    pub name: String,
    /// Number of the database.
    pub id: u64,
    /// Time for which points are kept; 0 is for ever.
    pub retention: Duration,
}

/// Databases, measurements and fields, which are known without a question to the shards.
pub trait Catalogue: std::fmt::Debug + Send + Sync {
    /// Returns all databases, by name.
    fn databases(&self) -> Vec<DatabaseEntry>;

    /// Returns the retention policies, by which the names in queries resolve to these databases.
    fn policies(&self) -> Arc<Policies> {
        Arc::new(Policies::of_names(self.databases().iter().map(|entry| entry.name.as_str())))
    }

    /// Returns the measurements of a database with their fields, by name. `None` if there is no such database.
    fn measurements(&self, database: &str) -> Option<Vec<(String, Fields)>>;

    /// Returns the fields of one measurement. `None` if there is no such database or measurement.
    fn fields(&self, database: &str, measurement: &str) -> Option<Fields> {
        let all = self.measurements(database)?;
        all.into_iter().find(|(name, _)| name == measurement).map(|(_, fields)| fields)
    }
}

/// A scan that an answer needs.
#[derive(Clone, Debug)]
pub struct Leaf {
    /// Name of the database.
    pub database: String,
    /// The plan that the shards run.
    pub plan: Plan,
}

/// Names of stored data that an answer needs.
#[derive(Clone, PartialEq, Debug)]
pub struct NamesLeaf {
    /// Name of the database.
    pub database: String,
    /// The kind of names.
    pub of: NamesOf,
    /// The series whose names are sought: those that a scan by this plan would read.
    pub plan: Plan,
}

/// Kind of names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NamesOf {
    /// Names of the tags.
    Tags,
    /// Values of one tag.
    Values(String),
    /// Series, as in line protocol, without the measurement.
    Series,
}
