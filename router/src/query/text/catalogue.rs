//! The map of the cluster, as queries in a language see it.

use std::sync::Arc;

use meridian_client::Map;
use meridian_language::{Catalogue, DatabaseEntry, Fields, RunningQuery};
use meridian_types::{ClusterVersion, Policies};
use parking_lot::RwLock;

use crate::state::RouterState;

/// The map that a query goes by. It stays the same until the query itself changes something.
#[derive(Debug)]
pub(super) struct MapCatalogue {
    router: Arc<RouterState>,
    map: RwLock<Arc<Map>>,
}

impl MapCatalogue {
    pub(super) fn new(router: &Arc<RouterState>, map: Arc<Map>) -> Self {
        Self { router: Arc::clone(router), map: RwLock::new(map) }
    }

    pub(super) fn map(&self) -> Arc<Map> {
        Arc::clone(&self.map.read())
    }

    pub(super) fn renew(&self, map: Arc<Map>) {
        *self.map.write() = map;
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
        Arc::clone(self.map.read().policies())
    }

    fn has_deviations(&self) -> bool {
        self.map.read().cluster_version() >= ClusterVersion::V0_3
    }

    fn running_queries(&self) -> Vec<RunningQuery> {
        self.router.queries.list()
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
