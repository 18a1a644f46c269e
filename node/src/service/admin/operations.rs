//! The service `Operations`. The router has checked that the caller is an admin, has rewritten the texts that name a
//! renamed database, and writes the audit log.

use meridian_meta::{Command, NameChange, OverrideChange, RenamedReferences, RetainedDatabase, TokenChange};
use meridian_proto::v1;
use meridian_proto::v1::operations_server::Operations;
use meridian_types::{
    Code, ContinuousQueryId, DatabaseId, Duration, Failure, SettingKey, SettingOverride, SettingScope, TaskId,
    Timestamp,
};
use tonic::{Request, Response, Status};

use super::Served;
use super::{policies, refuse_router_call};
use crate::call::{checked_time, refusal, status};
use crate::maintenance::pairs;
use crate::service::NodeService;

#[tonic::async_trait]
impl Operations for NodeService {
    async fn set_drop_grace(&self, request: Request<v1::SetDropGraceRequest>) -> Served<v1::OperationDone> {
        let v1::SetDropGraceRequest { database, grace } = request.into_inner();
        self.operate(Command::Names(NameChange::SetGrace(database, span("the grace period", grace)?))).await
    }

    async fn list_dropped(&self, request: Request<v1::ListDroppedRequest>) -> Served<v1::ListDroppedReply> {
        let meta = self.current_meta().await?;
        let only = request.get_ref().id;
        let catalogue = meta.catalogue();
        let listed = catalogue.retained().iter().filter(|(id, _)| only == 0 || id.0 == only);
        let mut databases = Vec::from_iter(listed.map(|(id, retained)| to_wire(*id, retained, only != 0)));
        databases.sort_by_key(|database| database.dropped);
        Ok(Response::new(v1::ListDroppedReply { databases }))
    }

    async fn undrop_database(&self, request: Request<v1::UndropDatabaseRequest>) -> Served<v1::OperationDone> {
        let v1::UndropDatabaseRequest { request, id, name, statements } = request.into_inner();
        let statements = texts(statements, ContinuousQueryId);
        let done = self.change_names(NameChange::Undrop { request, id: DatabaseId(id), name, statements }).await?;
        Box::pin(pairs::replace_replica_labels(self.meta()?)).await;
        Ok(done)
    }

    async fn purge_database(&self, request: Request<v1::PurgeDatabaseRequest>) -> Served<v1::OperationDone> {
        let v1::PurgeDatabaseRequest { id, dropped } = request.into_inner();
        self.change_names(NameChange::Purge(DatabaseId(id), checked_time(dropped).map_err(status)?)).await
    }

    async fn rename_database(&self, request: Request<v1::RenameDatabaseRequest>) -> Served<v1::OperationDone> {
        let v1::RenameDatabaseRequest { request, from, to, swap, dry_run, statements, scripts, version } =
            request.into_inner();
        let references = RenamedReferences {
            statements: texts(statements, ContinuousQueryId),
            scripts: texts(scripts, TaskId),
            version,
        };
        let change = match swap {
            true => NameChange::Swap { request, names: [from, to] },
            false => NameChange::Rename { request, from, to, references },
        };
        if !dry_run {
            return self.change_names(change).await;
        }
        let meta = self.current_meta().await?;
        match meta.in_job(move |catalogue| catalogue.clone().apply(&Command::Names(change))).await {
            meridian_meta::Reply::Refused(refused) => Err(refusal(refused)),
            _ => Ok(Response::new(v1::OperationDone::default())),
        }
    }

    async fn alter_token(&self, request: Request<v1::AlterTokenRequest>) -> Served<v1::OperationDone> {
        let request = request.into_inner();
        let now = self.meta()?.process.clock.now();
        let expires = request.lifetime.map(|nanos| end_of(now, nanos)).transpose()?;
        let roles = (&request).into();
        self.operate(Command::Tokens(TokenChange::Alter { name: request.name, roles, expires, now })).await
    }

    async fn change_setting(&self, request: Request<v1::ChangeSettingRequest>) -> Served<v1::OperationDone> {
        let now = self.meta()?.process.clock.now();
        self.operate(Command::Overrides(override_change(request.into_inner(), now)?, now)).await
    }

    async fn list_settings(&self, _: Request<v1::ListSettingsRequest>) -> Served<v1::SettingOverrides> {
        refuse_router_call("the list of settings")
    }
}

impl NodeService {
    async fn operate(&self, command: Command) -> Served<v1::OperationDone> {
        let version = self.change(&command).await?;
        Ok(Response::new(v1::OperationDone { version, notices: Vec::new() }))
    }

    /// Answers once no shard takes a request by the old names any more.
    async fn change_names(&self, change: NameChange) -> Served<v1::OperationDone> {
        let version = policies::complete(self.meta()?, &Command::Names(change)).await.map_err(status)?;
        Ok(Response::new(v1::OperationDone { version, notices: Vec::new() }))
    }
}

fn override_change(request: v1::ChangeSettingRequest, now: Timestamp) -> Result<OverrideChange, Status> {
    let key = SettingKey::named(&request.key).map_err(bad_request)?;
    let scope = SettingScope::named(&request.scope).map_err(|why| bad_request(format!("invalid scope: {why}")))?;
    if !key.applies_to(scope) {
        let owners = if scope == SettingScope::Routers { "nodes" } else { "routers" };
        return Err(bad_request(format!("{} is a setting of {owners}, not of {scope}", key.name())));
    }
    let Some(value) = request.value else {
        return Ok(OverrideChange::Reset(key, (!request.scope.is_empty()).then_some(scope)));
    };
    key.parse(&value).map_err(|why| bad_request(format!("invalid value of {}: {why}", key.name())))?;
    Ok(OverrideChange::Set(SettingOverride { key, scope, value, until: end_of(now, request.lifetime)? }))
}

fn to_wire(id: DatabaseId, retained: &RetainedDatabase, has_queries: bool) -> v1::DroppedDatabase {
    let queries = retained.continuous_queries.iter().filter(|_| has_queries);
    let queries =
        queries.map(|(id, query)| v1::ContinuousQueryEntry { id: id.0, definition: Some(query.clone().into()) });
    v1::DroppedDatabase {
        id: id.0,
        name: retained.name.clone(),
        policies: retained.policies().iter().map(|(policy, _)| policy.clone()).collect(),
        dropped: retained.dropped.nanos(),
        until: retained.until.nanos(),
        continuous_queries: queries.collect(),
    }
}

fn texts<Id>(all: Vec<v1::RewrittenText>, id: fn(u64) -> Id) -> Vec<(Id, String)> {
    all.into_iter().map(|one| (id(one.id), one.text)).collect()
}

/// Returns the end of a lifetime; `None` for one of 0, which has none.
fn end_of(now: Timestamp, nanos: i64) -> Result<Option<Timestamp>, Status> {
    Ok((span("the lifetime", nanos)?.nanos() > 0).then(|| now.saturating_add(nanos)))
}

fn span(what: &str, nanos: i64) -> Result<Duration, Status> {
    Duration::from_nanos(nanos).ok_or_else(|| bad_request(format!("{what} of {nanos} ns is negative")))
}

fn bad_request(text: String) -> Status {
    refusal(Failure::new(Code::BadRequest, text))
}
