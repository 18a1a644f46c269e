//! `meridian.v1.Admin` as routers serve it, for the whole cluster. Calls that only a node can answer are refused.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::Cluster;
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, Failure, MoveId, NodeId, ShardId, Timestamp};
use tonic::{Request, Response};

use super::{Served, audited, context, context_until, served, tokens, transfer};
use crate::auth::RequestContext;
use crate::services::Services;
use crate::status;

/// Longest time for raising the version of the cluster. Every node is asked first, and a silent one is waited for.
const RAISE_TIMEOUT: Duration = Duration::from_secs(5);

/// The Admin service.
#[derive(Clone, Debug)]
pub(super) struct Admin(pub(super) Arc<Services>);

#[tonic::async_trait]
impl v1::admin_server::Admin for Admin {
    async fn cluster_status(&self, request: Request<v1::ClusterStatusRequest>) -> Served<v1::ClusterStatusReply> {
        served(status::cluster_status(&self.0, &self.context(&request)).await)
    }

    async fn create_database(&self, request: Request<v1::CreateDatabaseRequest>) -> Served<v1::CreateDatabaseReply> {
        let changed = self.0.catalogue.create_database(&self.context(&request), request.into_inner()).await;
        served(changed.map(|database| v1::CreateDatabaseReply { database: Some(database), version: self.version() }))
    }

    async fn alter_database(&self, request: Request<v1::AlterDatabaseRequest>) -> Served<v1::AlterDatabaseReply> {
        let changed = self.0.catalogue.alter_database(&self.context(&request), request.into_inner()).await;
        served(changed.map(|database| v1::AlterDatabaseReply { database: Some(database), version: self.version() }))
    }

    async fn drop_database(&self, request: Request<v1::DropDatabaseRequest>) -> Served<v1::DropDatabaseReply> {
        let dropped = self.0.catalogue.drop_database(&self.context(&request), &request.get_ref().name).await;
        served(dropped.map(|()| v1::DropDatabaseReply { version: self.version() }))
    }

    async fn list_databases(&self, request: Request<v1::ListDatabasesRequest>) -> Served<v1::ListDatabasesReply> {
        served(self.0.catalogue.list_databases(&self.context(&request)).await)
    }

    async fn change_policy(&self, request: Request<v1::ChangePolicyRequest>) -> Served<v1::ChangePolicyReply> {
        let context = self.context(&request);
        let changed = async { self.0.catalogue.change_policy(&context, request.into_inner().try_into()?).await }.await;
        served(changed.map(|()| v1::ChangePolicyReply { version: self.version() }))
    }

    async fn set_metric_settings(
        &self,
        request: Request<v1::SetMetricSettingsRequest>,
    ) -> Served<v1::SetMetricSettingsReply> {
        served(self.0.catalogue.set_metric_settings(&self.context(&request), request.into_inner()).await)
    }

    async fn set_limits(&self, request: Request<v1::SetLimitsRequest>) -> Served<v1::SetLimitsReply> {
        served(self.0.catalogue.set_limits(&self.context(&request), request.into_inner()).await)
    }

    async fn raise_version(&self, request: Request<v1::RaiseVersionRequest>) -> Served<v1::RaiseVersionReply> {
        let context = context_until(&self.0, &request, RAISE_TIMEOUT);
        let object = ClusterVersion::from_number(request.get_ref().to).to_string();
        let raising = self.0.cluster.raise_version(&context, request.into_inner());
        served(self.0.auth.audited(&context.caller, "upgrade cluster", &object, raising).await)
    }

    async fn drain_node(&self, request: Request<v1::DrainNodeRequest>) -> Served<v1::DrainNodeReply> {
        let action = if request.get_ref().span > 0 { "drain node" } else { "undrain node" };
        self.forward(Some((action, NodeId(request.get_ref().node).to_string())), request, Cluster::drain_node).await?;
        Ok(Response::new(v1::DrainNodeReply { version: self.version() }))
    }

    async fn confirm_time(&self, request: Request<v1::ConfirmTimeRequest>) -> Served<v1::ConfirmTimeReply> {
        let action = if request.get_ref().repair_cutoffs { "repair cutoffs" } else { "confirm time" };
        let object = Timestamp::default().saturating_add(request.get_ref().time).to_string();
        self.forward(Some((action, object)), request, Cluster::confirm_time).await?;
        Ok(Response::new(v1::ConfirmTimeReply {}))
    }

    async fn move_replica(&self, request: Request<v1::MoveReplicaRequest>) -> Served<v1::MoveReply> {
        let v1::MoveReplicaRequest { shard, from_node, to_node } = *request.get_ref();
        let object = format!("{} from {} to {}", ShardId(shard), NodeId(from_node), NodeId(to_node));
        self.forward(Some(("move replica", object)), request, Cluster::move_replica).await
    }

    async fn step_move(&self, request: Request<v1::StepMoveRequest>) -> Served<v1::MoveReply> {
        if request.get_ref().step() != v1::MoveStep::Cancel {
            return refuse_node_call();
        }
        let object = MoveId(request.get_ref().r#move).to_string();
        self.forward(Some(("cancel move", object)), request, Cluster::step_move).await
    }

    async fn remove_nodes(&self, request: Request<v1::RemoveNodesRequest>) -> Served<v1::RemoveNodesReply> {
        let action = if request.get_ref().how() == v1::Departure::Unspecified { "keep nodes" } else { "remove nodes" };
        let nodes: Vec<String> = request.get_ref().nodes.iter().map(|node| NodeId(*node).to_string()).collect();
        self.forward(Some((action, nodes.join(", "))), request, Cluster::remove_nodes).await?;
        Ok(Response::new(v1::RemoveNodesReply { version: self.version() }))
    }

    async fn plan_moves(&self, request: Request<v1::PlanMovesRequest>) -> Served<v1::PlanMovesReply> {
        self.forward(None, request, Cluster::plan_moves).await
    }

    async fn explain_shard(&self, request: Request<v1::ExplainShardRequest>) -> Served<v1::ExplainShardReply> {
        self.forward(None, request.map(|asked| ShardId(asked.shard)), Cluster::explain_shard).await
    }

    async fn apply_placement(&self, request: Request<v1::ApplyPlacementRequest>) -> Served<v1::ApplyPlacementReply> {
        let name = request.get_ref().placement.as_ref().map(|placement| placement.name.clone()).unwrap_or_default();
        self.forward(Some(("apply placement", name)), request, Cluster::apply_placement).await?;
        Ok(Response::new(v1::ApplyPlacementReply { version: self.version() }))
    }

    async fn drop_placement(&self, request: Request<v1::DropPlacementRequest>) -> Served<v1::DropPlacementReply> {
        let name = request.get_ref().name.clone();
        self.forward(Some(("drop placement", name.clone())), request.map(|_| &*name), Cluster::drop_placement).await?;
        Ok(Response::new(v1::DropPlacementReply { version: self.version() }))
    }

    async fn withdraw_border(&self, request: Request<v1::WithdrawBorderRequest>) -> Served<v1::WithdrawBorderReply> {
        let audit = (!request.get_ref().dry_run).then(|| ("withdraw border", request.get_ref().placement.clone()));
        self.forward(audit, request, Cluster::withdraw_border).await?;
        Ok(Response::new(v1::WithdrawBorderReply { version: self.version() }))
    }

    async fn list_placements(&self, request: Request<v1::ListPlacementsRequest>) -> Served<v1::ListPlacementsReply> {
        let placements = self.0.cluster.placements(&self.context(&request)).await;
        served(placements.map(|placements| v1::ListPlacementsReply { placements }))
    }

    async fn list_moves(&self, request: Request<v1::ListMovesRequest>) -> Served<v1::ListMovesReply> {
        served(self.0.cluster.moves(&self.context(&request)).await.map(|moves| v1::ListMovesReply { moves }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferShardLeaderRequest>,
    ) -> Served<v1::TransferShardLeaderReply> {
        let context = self.context(&request);
        let object = format!("{} to {}", ShardId(request.get_ref().shard), NodeId(request.get_ref().to_node));
        let transferring = transfer::transfer_leader(&self.0, &context, request.into_inner());
        served(self.0.auth.audited(&context.caller, "transfer leader", &object, transferring).await)
    }

    async fn create_token(&self, request: Request<v1::CreateTokenRequest>) -> Served<v1::CreateTokenReply> {
        let created = self.0.catalogue.create_token(&self.context(&request), request.into_inner()).await;
        served(created.map(|()| v1::CreateTokenReply { version: self.version() }))
    }

    async fn revoke_token(&self, request: Request<v1::RevokeTokenRequest>) -> Served<v1::RevokeTokenReply> {
        let revoked = self.0.catalogue.revoke_token(&self.context(&request), &request.get_ref().name).await;
        served(revoked.map(|()| v1::RevokeTokenReply { version: self.version() }))
    }

    async fn list_tokens(&self, request: Request<v1::ListTokensRequest>) -> Served<v1::ListTokensReply> {
        served(tokens::list(&self.0.cluster, &self.context(&request)).await)
    }

    async fn set_authentication(
        &self,
        request: Request<v1::SetAuthenticationRequest>,
    ) -> Served<v1::SetAuthenticationReply> {
        let set = tokens::set_authentication(&self.0, &self.context(&request), request.into_inner()).await;
        served(set.map(|()| v1::SetAuthenticationReply { version: self.version() }))
    }

    async fn authentication_status(
        &self,
        request: Request<v1::AuthenticationStatusRequest>,
    ) -> Served<v1::AuthenticationStatusReply> {
        served(self.0.cluster.refresh(&self.context(&request)).await.map(|_| self.0.auth.authentication_status()))
    }

    async fn node_status(&self, _: Request<v1::NodeStatusRequest>) -> Served<v1::NodeStatusReply> {
        refuse_node_call()
    }

    async fn init_cluster(&self, _: Request<v1::InitClusterRequest>) -> Served<v1::InitClusterReply> {
        refuse_node_call()
    }

    async fn init_with_token(&self, _: Request<v1::InitWithTokenRequest>) -> Served<v1::InitClusterReply> {
        refuse_node_call()
    }

    async fn join(&self, _: Request<v1::JoinRequest>) -> Served<v1::JoinReply> {
        refuse_node_call()
    }

    async fn drop_measurement(&self, _: Request<v1::DropMeasurementRequest>) -> Served<v1::DropMeasurementReply> {
        refuse_node_call()
    }

    async fn confirm_fence(&self, _: Request<v1::ConfirmFenceRequest>) -> Served<v1::ConfirmFenceReply> {
        refuse_node_call()
    }

    async fn register_fields(&self, _: Request<v1::RegisterFieldsRequest>) -> Served<v1::RegisterFieldsReply> {
        refuse_node_call()
    }

    async fn catalogue_version(&self, _: Request<v1::CatalogueVersionRequest>) -> Served<v1::CatalogueVersionReply> {
        refuse_node_call()
    }

    async fn checksum(&self, _: Request<v1::ChecksumRequest>) -> Served<v1::ChecksumReply> {
        refuse_node_call()
    }

    async fn confirm_dropped(&self, _: Request<v1::ConfirmDroppedRequest>) -> Served<v1::ConfirmDroppedReply> {
        refuse_node_call()
    }

    async fn replace_replica(&self, _: Request<v1::ReplaceReplicaRequest>) -> Served<v1::ReplaceReplicaReply> {
        refuse_node_call()
    }

    async fn confirm_formed(&self, _: Request<v1::ConfirmFormedRequest>) -> Served<v1::ConfirmFormedReply> {
        refuse_node_call()
    }

    async fn count_series(&self, _: Request<v1::CountSeriesRequest>) -> Served<v1::CountSeriesReply> {
        refuse_node_call()
    }
}

impl Admin {
    /// Passes a call on to the cluster. `audit` is its action and its object for the audit log.
    async fn forward<R, T>(
        &self,
        audit: Option<(&str, String)>,
        request: Request<R>,
        method: impl AsyncFnOnce(&Cluster, &Context, R) -> Result<T, Failure>,
    ) -> Served<T> {
        let context = self.context(&request);
        audited(&self.0, &context, audit, method(&self.0.cluster, &context, request.into_inner())).await
    }

    fn context<T>(&self, request: &Request<T>) -> RequestContext {
        context(&self.0, request)
    }

    /// Returns the version of the map at hand, which has every change that this router has made.
    fn version(&self) -> u64 {
        self.0.cluster.map().version
    }
}

/// Refuses a call that only nodes serve.
fn refuse_node_call<T>() -> Served<T> {
    let text = "this is a router: only a storage node serves this call, at its gRPC port (7172 by default)";
    served(Err(Failure::new(Code::NoSuchPath, text)))
}
