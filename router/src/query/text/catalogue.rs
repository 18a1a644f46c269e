//! The map of the cluster, as queries in a language see it.

use std::sync::Arc;

use meridian_client::Map;
use meridian_language::{Catalogue, DatabaseEntry, Fields};
use meridian_types::Policies;
use parking_lot::RwLock;

/// The map that a query goes by. It stays the same until the query itself changes something.
#[derive(Debug)]
pub(super) struct MapCatalogue(RwLock<Arc<Map>>);

impl MapCatalogue {
    pub(super) fn new(map: Arc<Map>) -> Self {
        Self(RwLock::new(map))
    }

    pub(super) fn map(&self) -> Arc<Map> {
        Arc::clone(&self.0.read())
    }

    pub(super) fn renew(&self, map: Arc<Map>) {
        *self.0.write() = map;
    }
}

impl Catalogue for MapCatalogue {
    fn databases(&self) -> Vec<DatabaseEntry> {
        let entry = |database: &Arc<meridian_client::Database>| DatabaseEntry {
            name: database.name.clone(),
            id: database.id.0.into(),
            retention: database.retention,
        };
        self.map().databases.values().map(entry).collect()
    }

    fn policies(&self) -> Arc<Policies> {
        Arc::clone(self.0.read().policies())
    }

    fn measurements(&self, database: &str) -> Option<Vec<(String, Fields)>> {
        let map = self.map();
        let database = map.databases.get(database)?;
        Some(map.measurements(database.id).map(|(name, fields)| (name.clone(), Arc::clone(fields))).collect())
    }

    fn fields(&self, database: &str, measurement: &str) -> Option<Fields> {
        let map = self.map();
        map.fields(map.databases.get(database)?.id, measurement).map(Arc::clone)
    }
}
