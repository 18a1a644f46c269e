//! Lists and changes databases, retention policies and continuous queries for any protocol. Each change is authorized
//! already, and is written to the audit log.

mod continuous; // creates, drops and reads continuous queries
mod names; // renames and undrops
mod pending_rollups; // lets continuous queries catch up before a trim
mod policies; // changes of retention policies
mod query_databases; // the stored databases of a continuous query, pure
mod series_settings; // retention by selector, and the limit on active series
mod tokens; // creates and revokes tokens
mod trims; // protects rollups from deletes of old rows

use std::sync::{Arc, OnceLock, Weak};

use meridian_client::{Cluster, Database, Map};
use meridian_env::Env;
use meridian_proto::{limits_to_wire, metric_settings_to_wire, policies_to_wire, thinning_from_wire, v1};
use meridian_types::{ClusterVersion, Duration, Failure, MemoryBudget, Timestamp};

use crate::auth::{Authorizer, RequestContext};
use crate::lookup::needs_version;
use crate::process::Process;

pub(crate) use continuous::{Definitions, read_all};
pub(crate) use policies::described;
pub(crate) use query_databases::QueryDatabases;
pub(crate) use trims::{GapSearch, changing_deletes};

/// Passes changes on to the catalogue.
#[derive(Debug)]
pub(crate) struct CatalogueService {
    env: Env,
    cluster: Cluster,
    auth: Arc<Authorizer>,
    budget: MemoryBudget,
    /// Looks up the windows that a trim affects. It is made later, since queries need this service.
    pub(crate) gaps: OnceLock<Weak<dyn GapSearch>>,
}

impl CatalogueService {
    pub(crate) fn new(process: &Process, auth: &Arc<Authorizer>) -> Self {
        let Process { env, cluster, budget, .. } = process.clone();
        Self { env, cluster, auth: Arc::clone(auth), budget: budget.queries, gaps: OnceLock::new() }
    }

    /// Lists the databases on which the caller has a role.
    pub(crate) async fn list_databases(&self, context: &RequestContext) -> Result<v1::ListDatabasesReply, Failure> {
        let caller = &context.caller;
        let map = &context.cluster.refresh(context).await?;
        self.auth.authenticate(caller, "list databases")?;
        let databases = map.databases.values().filter(|database| self.auth.lists(caller, map, &database.name));
        let mut policies = policies_to_wire(map.policies());
        policies.retain(|policies| self.auth.lists(caller, map, &policies.database));
        let limits = map.limits().iter().filter(|(database, _)| self.auth.lists(caller, map, database));
        let metric_settings =
            map.metric_settings().iter().filter(|(database, _)| self.auth.lists(caller, map, database));
        Ok(v1::ListDatabasesReply {
            cluster: map.cluster.clone(),
            metric_settings: metric_settings.map(metric_settings_to_wire).collect(),
            databases: databases.map(|database| database_to_proto(database, map)).collect(),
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
        self.auth
            .audited(&context.caller, "create database", &name, self.cluster.create_database(context, request))
            .await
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
        let object = object + &series_settings::described(&request);
        let altering =
            async { self.cluster.alter_database(context, self.with_matchers(context, request).await?).await };
        self.auth.audited(&context.caller, "alter database", &object, altering).await
    }

    pub(crate) async fn drop_database(&self, context: &RequestContext, name: &str) -> Result<(), Failure> {
        self.auth.audited(&context.caller, "drop database", name, self.cluster.drop_database(context, name)).await
    }

    pub(crate) async fn set_metric_settings(
        &self,
        context: &RequestContext,
        request: v1::SetMetricSettingsRequest,
    ) -> Result<v1::SetMetricSettingsReply, Failure> {
        let lists = [("promote", &request.promoted), ("pair-labels", &request.pair_labels)].into_iter();
        let lists = lists.filter_map(|(name, list)| Some(format!(", {name} {:?}", list.as_ref()?.names.join(","))));
        let scope_names = request.has_scope_names.map(|is_on| format!(", scope-names {is_on}"));
        let thinning = request.thinning.as_ref().and_then(|list| thinning_from_wire(&list.rules).ok());
        let thinning = thinning.map(|rules| format!(", thin \"{rules}\""));
        let object = request.database.clone() + &lists.chain(scope_names).chain(thinning).collect::<String>();
        let setting = async {
            request.check()?;
            let version = self.cluster.refresh(context).await?.cluster_version();
            if request.pair_labels.is_some() && version < ClusterVersion::V0_5 {
                return Err(needs_version("--pair-labels", ClusterVersion::V0_5));
            }
            if version < ClusterVersion::V0_4 {
                return Err(needs_version("a setting for metrics", ClusterVersion::V0_4));
            }
            self.cluster.set_metric_settings(context, request).await
        };
        self.auth.audited(&context.caller, "set metric settings", &object, setting).await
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
        self.auth.audited(&context.caller, "set limits", &object, self.cluster.set_limits(context, request)).await
    }
}

fn database_to_proto(database: &Database, map: &Map) -> v1::Database {
    v1::Database {
        id: database.id.0,
        name: database.name.clone(),
        shard_by_some: database.shard_by.is_some(),
        shard_by: database.shard_by.clone().unwrap_or_default(),
        retention: database.retention.nanos(),
        future: database.future.nanos(),
        kept_from: (database.kept_from > Timestamp::MIN).then(|| database.kept_from.nanos()),
        placement: database.placement.clone(),
        cold_after: map.cold_after(database.id),
        drop_grace: map.drop_grace(database.id),
        series_settings: map.series_settings(database.id).cloned(),
    }
}
