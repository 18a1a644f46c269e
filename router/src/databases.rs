//! Lists, creates, changes and drops databases for any protocol. Each change is authorized already, and is written to
//! the audit log.

use meridian_client::Database;
use meridian_proto::{limits_to_wire, policies_to_wire, v1};
use meridian_types::{DatabaseId, Duration, EpochId, Failure, Timestamp};

use crate::auth::RequestContext;
use crate::state::RouterState;

/// Key of a database in caches. A full restore brings back ids that this cluster may have used for other databases, but
/// it always comes with new epochs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct DatabaseKey(pub(crate) DatabaseId, pub(crate) Option<EpochId>);

impl DatabaseKey {
    pub(crate) fn of(database: &Database) -> Self {
        Self(database.id, database.epochs.first().map(|epoch| epoch.id))
    }
}

impl RouterState {
    /// Lists the databases on which the caller has a role.
    pub(crate) async fn list_databases(&self, context: &RequestContext) -> Result<v1::ListDatabasesReply, Failure> {
        let caller = &context.caller;
        let map = &context.cluster.refresh(context).await?;
        self.authenticate(caller, "list databases")?;
        let databases = map.databases.values().filter(|database| self.lists(caller, map, &database.name));
        let mut policies = policies_to_wire(map.policies());
        policies.retain(|policies| self.lists(caller, map, &policies.database));
        let limits = map.limits().iter().filter(|(database, _)| self.lists(caller, map, database));
        Ok(v1::ListDatabasesReply {
            databases: databases.map(|database| database_to_proto(database)).collect(),
            policies,
            limits: limits.map(|(database, limits)| limits_to_wire(database, *limits)).collect(),
        })
    }

    pub(crate) async fn create_database(
        &self,
        context: &RequestContext,
        request: v1::CreateDatabaseRequest,
    ) -> Result<v1::Database, Failure> {
        let name = request.name.clone();
        self.audited(&context.caller, "create database", &name, self.cluster.create_database(context, request)).await
    }

    pub(crate) async fn alter_database(
        &self,
        context: &RequestContext,
        request: v1::AlterDatabaseRequest,
    ) -> Result<v1::Database, Failure> {
        let spans = [("retention", request.retention), ("future", request.future)].into_iter();
        let spans = spans.filter_map(|(name, nanos)| Some(format!(", {name} {}", Duration::from_nanos(nanos?)?)));
        let floats = request.floats.iter().map(|float| format!(", float {:?} {:?}", float.measurement, float.field));
        let object = request.name.clone() + &spans.chain(floats).collect::<String>();
        self.audited(&context.caller, "alter database", &object, self.cluster.alter_database(context, request)).await
    }

    pub(crate) async fn drop_database(&self, context: &RequestContext, name: &str) -> Result<(), Failure> {
        self.audited(&context.caller, "drop database", name, self.cluster.drop_database(context, name)).await
    }

    pub(crate) async fn set_limits(
        &self,
        context: &RequestContext,
        request: v1::SetLimitsRequest,
    ) -> Result<v1::SetLimitsReply, Failure> {
        let limits = [
            ("max-series", request.series),
            ("max-points-per-second", request.points_per_second),
            ("max-queries", request.queries),
        ];
        let limits = limits.into_iter().filter_map(|(name, limit)| Some(format!(", {name} {}", limit?)));
        let object = request.database.clone() + &limits.collect::<String>();
        self.audited(&context.caller, "set limits", &object, self.cluster.set_limits(context, request)).await
    }
}

fn database_to_proto(database: &Database) -> v1::Database {
    v1::Database {
        id: database.id.0,
        name: database.name.clone(),
        shard_by_some: database.shard_by.is_some(),
        shard_by: database.shard_by.clone().unwrap_or_default(),
        retention: database.retention.nanos(),
        future: database.future.nanos(),
        kept_from: (database.kept_from > Timestamp::MIN).then(|| database.kept_from.nanos()),
        placement: database.placement.clone(),
    }
}
