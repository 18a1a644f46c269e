//! Creates and drops continuous queries for a caller that is authorized, and reads those of the catalogue.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_env::{Class, Context, run};
use meridian_influxql::ContinuousQuery;
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, ContinuousDefinition, ContinuousQueryId, Failure};

use super::{CatalogueService, QueryDatabases};
use crate::auth::RequestContext;
use crate::lookup::needs_upgrade;

pub(crate) type Definitions = BTreeMap<ContinuousQueryId, ContinuousDefinition>;

impl CatalogueService {
    /// Creates a query, and returns once this router knows of it.
    pub(crate) async fn create_continuous(
        &self,
        context: &RequestContext,
        definition: ContinuousDefinition,
    ) -> Result<(), Failure> {
        let creating = async {
            loop {
                match self.check_and_create(context, &definition).await {
                    Err(failure) if failure.code == Code::StaleCatalogue => {}
                    outcome => return outcome,
                }
            }
        };
        self.auth.audited(&context.caller, "create continuous query", &definition.to_string(), creating).await
    }

    async fn check_and_create(&self, context: &Context, definition: &ContinuousDefinition) -> Result<(), Failure> {
        let map = self.cluster.refresh(context).await?;
        if map.cluster_version() < ClusterVersion::V0_3 {
            return Err(needs_upgrade("a continuous query"));
        }
        let new = definition.clone();
        let existing = Arc::clone(map.continuous_queries());
        let checked = run(&*self.env.work, Class::LongScan, move || check_new(&new, &existing)).await?;
        QueryDatabases::find(&map, &checked)?;
        let request = v1::CreateContinuousRequest {
            definition: Some(definition.clone().into()),
            checked_against: map.continuous_queries().keys().next_back().map_or(0, |id| id.0),
        };
        self.cluster.create_continuous_query(context, request).await
    }

    /// Drops a query if it exists, and returns once this router knows of that.
    pub(crate) async fn drop_continuous(
        &self,
        context: &RequestContext,
        database: String,
        name: String,
    ) -> Result<(), Failure> {
        let object = format!("{name:?} on {database:?}");
        let dropping = async {
            if self.cluster.refresh(context).await?.cluster_version() < ClusterVersion::V0_3 {
                return Ok(());
            }
            self.cluster.drop_continuous_query(context, v1::DropContinuousRequest { database, name }).await
        };
        self.auth.audited(&context.caller, "drop continuous query", &object, dropping).await
    }
}

fn check_new(new: &ContinuousDefinition, existing: &Definitions) -> Result<ContinuousQuery, Failure> {
    let query = ContinuousQuery::parse(&new.statement)?;
    if existing.values().any(|known| known.database == new.database && known.name == new.name) {
        // The catalogue tells a repetition from another query of this name.
        return Ok(query);
    }
    let others = Vec::from_iter(existing.values().filter_map(|known| ContinuousQuery::parse(&known.statement).ok()));
    query.beside(&Vec::from_iter(&others))
}

/// Reads all queries, and checks them again: an earlier release has accepted more, and a restore brings queries that
/// were not compared with the others.
pub(crate) fn read_all(
    definitions: &Definitions,
) -> BTreeMap<ContinuousQueryId, Result<Arc<ContinuousQuery>, Failure>> {
    let mut all: BTreeMap<_, Result<Arc<ContinuousQuery>, _>> = BTreeMap::new();
    for (id, definition) in definitions {
        let older: Vec<&ContinuousQuery> = all.values().flatten().map(|query| &**query).collect();
        let query = ContinuousQuery::parse(&definition.statement);
        let query = query.and_then(|query| query.check().and_then(|()| query.beside(&older)).map(Arc::new));
        all.insert(*id, query);
    }
    all
}
