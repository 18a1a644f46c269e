//! The services `Operations` and `Diagnostics`.

use std::sync::Arc;
use std::time::Duration;

use meridian_env::NodeChannel;
use meridian_proto::v1::diagnostics_server::Diagnostics;
use meridian_proto::v1::operations_client::OperationsClient;
use meridian_proto::v1::operations_server::Operations;
use meridian_proto::{overrides_to_wire, v1};
use meridian_types::DatabaseId;
use tonic::Request;

use super::{Served, audited, context_until, served};
use crate::auth::RequestContext;
use crate::clip::clip;
use crate::services::Services;

/// Longest time of a call. It is not `request_timeout`, because a wrong value of that is corrected by one of them.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct OperationsService(pub(super) Arc<Services>);

#[tonic::async_trait]
impl Operations for OperationsService {
    async fn set_drop_grace(&self, request: Request<v1::SetDropGraceRequest>) -> Served<v1::OperationDone> {
        let v1::SetDropGraceRequest { database, grace } = request.get_ref();
        let audit = ("alter database", format!("{database}, drop-grace {}", span(*grace)));
        self.forward(audit, request, |mut to, call| async move { to.set_drop_grace(call).await }).await
    }

    async fn list_dropped(&self, request: Request<v1::ListDroppedRequest>) -> Served<v1::ListDroppedReply> {
        served(self.0.catalogue.list_dropped(&self.context(&request), request.get_ref().id).await)
    }

    async fn undrop_database(&self, request: Request<v1::UndropDatabaseRequest>) -> Served<v1::OperationDone> {
        served(self.0.catalogue.undrop_database(&self.context(&request), request.into_inner()).await)
    }

    async fn purge_database(&self, request: Request<v1::PurgeDatabaseRequest>) -> Served<v1::OperationDone> {
        let audit = ("purge database", DatabaseId(request.get_ref().id).to_string());
        self.forward(audit, request, |mut to, call| async move { to.purge_database(call).await }).await
    }

    async fn rename_database(&self, request: Request<v1::RenameDatabaseRequest>) -> Served<v1::OperationDone> {
        served(self.0.catalogue.rename_database(&self.context(&request), request.into_inner()).await)
    }

    async fn alter_token(&self, request: Request<v1::AlterTokenRequest>) -> Served<v1::OperationDone> {
        let audit = ("alter token", describe_token_change(request.get_ref()));
        self.forward(audit, request, |mut to, call| async move { to.alter_token(call).await }).await
    }

    async fn change_setting(&self, request: Request<v1::ChangeSettingRequest>) -> Served<v1::OperationDone> {
        let v1::ChangeSettingRequest { key, scope, value, lifetime } = request.get_ref();
        let on = if scope.is_empty() { String::new() } else { format!(", on {scope}") };
        let audit = match value {
            Some(value) if *lifetime > 0 => ("set setting", format!("{key} {value}{on}, for {}", span(*lifetime))),
            Some(value) => ("set setting", format!("{key} {value}{on}")),
            None => ("reset setting", format!("{key}{on}")),
        };
        let done = self.forward(audit, request, |mut to, call| async move { to.change_setting(call).await }).await;
        // The caller's next request must find the new value.
        self.0.config.update(&self.0.env, &self.0.cluster);
        done
    }

    async fn list_settings(&self, request: Request<v1::ListSettingsRequest>) -> Served<v1::SettingOverrides> {
        let map = self.0.diagnostics.recent_map(&self.context(&request)).await;
        served(Ok(overrides_to_wire(map.overrides().iter().filter(|one| one.holds_at(self.0.env.clock.wall())))))
    }
}

#[tonic::async_trait]
impl Diagnostics for OperationsService {
    async fn read_query_log(&self, request: Request<v1::QueryFilter>) -> Served<v1::QueryLogReply> {
        served(self.0.diagnostics.query_log(&self.context(&request), request.into_inner()).await)
    }

    async fn list_processes(&self, request: Request<v1::ListProcessesRequest>) -> Served<v1::ListProcessesReply> {
        served(Ok(self.0.diagnostics.processes(&self.context(&request)).await))
    }

    async fn read_report(&self, request: Request<v1::ReadReportRequest>) -> Served<v1::ProcessReport> {
        let context = self.context(&request);
        let v1::ReadReportRequest { process, request } = request.into_inner();
        let process = process.unwrap_or_default();
        let audit = Some(("read report", clip(&process.name, 300).to_owned()));
        audited(&self.0, &context, audit, self.0.diagnostics.report(&context, process, request.unwrap_or_default()))
            .await
    }
}

impl OperationsService {
    /// Passes a change on to the leader of the catalogue. `audit` is its action and its object.
    async fn forward<R: Clone, F: Future<Output = Served<v1::OperationDone>> + Send + 'static>(
        &self,
        audit: (&str, String),
        request: Request<R>,
        method: fn(OperationsClient<NodeChannel>, R) -> F,
    ) -> Served<v1::OperationDone> {
        let context = self.context(&request);
        let changing = async {
            self.0.catalogue.check_version(&context, "this change").await?;
            self.0.cluster.operate(&context, request.into_inner(), method).await
        };
        audited(&self.0, &context, Some(audit), changing).await
    }

    fn context<T>(&self, request: &Request<T>) -> RequestContext {
        context_until(&self.0, request, TIMEOUT)
    }
}

fn describe_token_change(request: &v1::AlterTokenRequest) -> String {
    let lists = [("read", &request.read), ("write", &request.write), ("delete", &request.delete)].into_iter();
    let lists = lists.filter_map(|(role, list)| Some(format!(", {role} {:?}", list.as_ref()?.names.join(","))));
    let switches = [("admin", request.admin), ("backup", request.backup), ("monitor", request.monitor)].into_iter();
    let switches = switches.filter_map(|(role, is_on)| Some(format!(", {role} {}", is_on?)));
    let expires = request.lifetime.map(|nanos| format!(", expires {}", span(nanos)));
    request.name.clone() + &lists.chain(switches).chain(expires).collect::<String>()
}

fn span(nanos: i64) -> meridian_types::Duration {
    meridian_types::Duration::from_nanos(nanos).unwrap_or_default()
}
