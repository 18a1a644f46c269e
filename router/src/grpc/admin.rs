//! `meridian.v1.Admin` as routers serve it, for the whole cluster. Calls that only a node can answer are refused.

use std::sync::Arc;
use std::time::Duration;

use meridian_proto::{status_of, v1};
use meridian_types::{ClusterVersion, Code, Failure, MoveId, NodeId, ShardId, Timestamp};
use tonic::{Request, Response, Status};

use super::{context, context_until, tokens, transfer};
use crate::auth::RequestContext;
use crate::state::RouterState;
use crate::status;

/// Longest time for raising the version of the cluster. Every node is asked first, and a silent one is waited for.
const RAISE_TIMEOUT: Duration = Duration::from_secs(5);

/// The Admin service.
#[derive(Clone, Debug)]
pub(super) struct Admin(pub(super) Arc<RouterState>);

impl Admin {
    fn context<T>(&self, request: &Request<T>) -> RequestContext {
        context(&self.0, request, self.0.config.request_timeout)
    }
}

fn respond<T>(result: Result<T, Failure>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|failure| status_of(&failure))
}

/// Refuses a call that only nodes serve.
fn refuse_node_call<T>() -> Result<Response<T>, Status> {
    let text = "this is a router: only a storage node serves this call, at its gRPC port (7172 by default)";
    Err(status_of(&Failure::new(Code::NoSuchPath, text)))
}

#[tonic::async_trait]
impl v1::admin_server::Admin for Admin {
    async fn cluster_status(
        &self,
        request: Request<v1::ClusterStatusRequest>,
    ) -> Result<Response<v1::ClusterStatusReply>, Status> {
        respond(status::cluster_status(&self.0, &self.context(&request)).await)
    }

    async fn node_status(&self, _: Request<v1::NodeStatusRequest>) -> Result<Response<v1::NodeStatusReply>, Status> {
        refuse_node_call()
    }

    async fn init_cluster(&self, _: Request<v1::InitClusterRequest>) -> Result<Response<v1::InitClusterReply>, Status> {
        refuse_node_call()
    }

    async fn init_with_token(
        &self,
        _: Request<v1::InitWithTokenRequest>,
    ) -> Result<Response<v1::InitClusterReply>, Status> {
        refuse_node_call()
    }

    async fn join(&self, _: Request<v1::JoinRequest>) -> Result<Response<v1::JoinReply>, Status> {
        refuse_node_call()
    }

    async fn create_database(
        &self,
        request: Request<v1::CreateDatabaseRequest>,
    ) -> Result<Response<v1::CreateDatabaseReply>, Status> {
        let context = self.context(&request);
        let created = self.0.create_database(&context, request.into_inner()).await;
        let version = self.0.cluster.map().version;
        respond(created.map(|database| v1::CreateDatabaseReply { database: Some(database), version }))
    }

    async fn alter_database(
        &self,
        request: Request<v1::AlterDatabaseRequest>,
    ) -> Result<Response<v1::AlterDatabaseReply>, Status> {
        let context = self.context(&request);
        let altered = self.0.alter_database(&context, request.into_inner()).await;
        let version = self.0.cluster.map().version;
        respond(altered.map(|database| v1::AlterDatabaseReply { database: Some(database), version }))
    }

    async fn drop_database(
        &self,
        request: Request<v1::DropDatabaseRequest>,
    ) -> Result<Response<v1::DropDatabaseReply>, Status> {
        let context = self.context(&request);
        let dropped = self.0.drop_database(&context, &request.into_inner().name).await;
        let version = self.0.cluster.map().version;
        respond(dropped.map(|()| v1::DropDatabaseReply { version }))
    }

    async fn list_databases(
        &self,
        request: Request<v1::ListDatabasesRequest>,
    ) -> Result<Response<v1::ListDatabasesReply>, Status> {
        respond(self.0.list_databases(&self.context(&request)).await)
    }

    async fn change_policy(
        &self,
        request: Request<v1::ChangePolicyRequest>,
    ) -> Result<Response<v1::ChangePolicyReply>, Status> {
        let context = self.context(&request);
        let changed = async { self.0.change_policy(&context, request.into_inner().try_into()?).await }.await;
        respond(changed.map(|()| v1::ChangePolicyReply { version: self.0.cluster.map().version }))
    }

    async fn drop_measurement(
        &self,
        _: Request<v1::DropMeasurementRequest>,
    ) -> Result<Response<v1::DropMeasurementReply>, Status> {
        refuse_node_call()
    }

    async fn confirm_fence(
        &self,
        _: Request<v1::ConfirmFenceRequest>,
    ) -> Result<Response<v1::ConfirmFenceReply>, Status> {
        refuse_node_call()
    }

    async fn register_fields(
        &self,
        _: Request<v1::RegisterFieldsRequest>,
    ) -> Result<Response<v1::RegisterFieldsReply>, Status> {
        refuse_node_call()
    }

    async fn catalogue_version(
        &self,
        _: Request<v1::CatalogueVersionRequest>,
    ) -> Result<Response<v1::CatalogueVersionReply>, Status> {
        refuse_node_call()
    }

    async fn checksum(&self, _: Request<v1::ChecksumRequest>) -> Result<Response<v1::ChecksumReply>, Status> {
        refuse_node_call()
    }

    async fn confirm_dropped(
        &self,
        _: Request<v1::ConfirmDroppedRequest>,
    ) -> Result<Response<v1::ConfirmDroppedReply>, Status> {
        refuse_node_call()
    }

    async fn replace_replica(
        &self,
        _: Request<v1::ReplaceReplicaRequest>,
    ) -> Result<Response<v1::ReplaceReplicaReply>, Status> {
        refuse_node_call()
    }

    async fn raise_version(
        &self,
        request: Request<v1::RaiseVersionRequest>,
    ) -> Result<Response<v1::RaiseVersionReply>, Status> {
        let context = context_until(&self.0, &request, RAISE_TIMEOUT);
        let object = ClusterVersion::from_number(request.get_ref().to).to_string();
        let raising = self.0.cluster.raise_version(&context, request.into_inner());
        respond(self.0.audited(&context.caller, "upgrade cluster", &object, raising).await)
    }

    async fn drain_node(&self, request: Request<v1::DrainNodeRequest>) -> Result<Response<v1::DrainNodeReply>, Status> {
        let context = self.context(&request);
        let action = if request.get_ref().span > 0 { "drain node" } else { "undrain node" };
        let object = NodeId(request.get_ref().node).to_string();
        let draining = self.0.cluster.drain_node(&context, request.into_inner());
        let drained = self.0.audited(&context.caller, action, &object, draining).await;
        respond(drained.map(|()| v1::DrainNodeReply { version: self.0.cluster.map().version }))
    }

    async fn confirm_time(
        &self,
        request: Request<v1::ConfirmTimeRequest>,
    ) -> Result<Response<v1::ConfirmTimeReply>, Status> {
        let (context, request) = (self.context(&request), request.into_inner());
        let action = if request.repair_cutoffs { "repair cutoffs" } else { "confirm time" };
        let object = Timestamp::default().saturating_add(request.time).to_string();
        let confirming = self.0.cluster.confirm_time(&context, request);
        respond(self.0.audited(&context.caller, action, &object, confirming).await.map(|()| v1::ConfirmTimeReply {}))
    }

    async fn confirm_formed(
        &self,
        _: Request<v1::ConfirmFormedRequest>,
    ) -> Result<Response<v1::ConfirmFormedReply>, Status> {
        refuse_node_call()
    }

    async fn move_replica(&self, request: Request<v1::MoveReplicaRequest>) -> Result<Response<v1::MoveReply>, Status> {
        let context = self.context(&request);
        let v1::MoveReplicaRequest { shard, from_node, to_node } = *request.get_ref();
        let object = format!("{} from {} to {}", ShardId(shard), NodeId(from_node), NodeId(to_node));
        let moving = self.0.cluster.move_replica(&context, request.into_inner());
        respond(self.0.audited(&context.caller, "move replica", &object, moving).await)
    }

    async fn step_move(&self, request: Request<v1::StepMoveRequest>) -> Result<Response<v1::MoveReply>, Status> {
        if request.get_ref().step() != v1::MoveStep::Cancel {
            return refuse_node_call();
        }
        let context = self.context(&request);
        let object = MoveId(request.get_ref().r#move).to_string();
        let cancelling = self.0.cluster.step_move(&context, request.into_inner());
        respond(self.0.audited(&context.caller, "cancel move", &object, cancelling).await)
    }

    async fn remove_nodes(
        &self,
        request: Request<v1::RemoveNodesRequest>,
    ) -> Result<Response<v1::RemoveNodesReply>, Status> {
        let context = self.context(&request);
        let action = if request.get_ref().how() == v1::Departure::Unspecified { "keep nodes" } else { "remove nodes" };
        let nodes: Vec<String> = request.get_ref().nodes.iter().map(|node| NodeId(*node).to_string()).collect();
        let removing = self.0.cluster.remove_nodes(&context, request.into_inner());
        let removed = self.0.audited(&context.caller, action, &nodes.join(", "), removing).await;
        respond(removed.map(|()| v1::RemoveNodesReply { version: self.0.cluster.map().version }))
    }

    async fn plan_moves(&self, request: Request<v1::PlanMovesRequest>) -> Result<Response<v1::PlanMovesReply>, Status> {
        let context = self.context(&request);
        respond(self.0.cluster.plan_moves(&context, request.into_inner()).await)
    }

    async fn explain_shard(
        &self,
        request: Request<v1::ExplainShardRequest>,
    ) -> Result<Response<v1::ExplainShardReply>, Status> {
        let context = self.context(&request);
        respond(self.0.cluster.explain_shard(&context, ShardId(request.into_inner().shard)).await)
    }

    async fn apply_placement(
        &self,
        request: Request<v1::ApplyPlacementRequest>,
    ) -> Result<Response<v1::ApplyPlacementReply>, Status> {
        let context = self.context(&request);
        let name = request.get_ref().placement.as_ref().map(|placement| placement.name.clone()).unwrap_or_default();
        let applying = self.0.cluster.apply_placement(&context, request.into_inner());
        let applied = self.0.audited(&context.caller, "apply placement", &name, applying).await;
        respond(applied.map(|()| v1::ApplyPlacementReply { version: self.0.cluster.map().version }))
    }

    async fn drop_placement(
        &self,
        request: Request<v1::DropPlacementRequest>,
    ) -> Result<Response<v1::DropPlacementReply>, Status> {
        let (context, name) = (self.context(&request), &request.get_ref().name);
        let dropping = self.0.cluster.drop_placement(&context, name);
        let dropped = self.0.audited(&context.caller, "drop placement", name, dropping).await;
        respond(dropped.map(|()| v1::DropPlacementReply { version: self.0.cluster.map().version }))
    }

    async fn withdraw_border(
        &self,
        request: Request<v1::WithdrawBorderRequest>,
    ) -> Result<Response<v1::WithdrawBorderReply>, Status> {
        let (context, request) = (self.context(&request), request.into_inner());
        let withdrawing = self.0.cluster.withdraw_border(&context, request.clone());
        let begun = match request.dry_run {
            true => withdrawing.await,
            false => self.0.audited(&context.caller, "withdraw border", &request.placement, withdrawing).await,
        };
        respond(begun.map(|()| v1::WithdrawBorderReply { version: self.0.cluster.map().version }))
    }

    async fn list_placements(
        &self,
        request: Request<v1::ListPlacementsRequest>,
    ) -> Result<Response<v1::ListPlacementsReply>, Status> {
        let placements = self.0.cluster.placements(&self.context(&request)).await;
        respond(placements.map(|placements| v1::ListPlacementsReply { placements }))
    }

    async fn list_moves(&self, request: Request<v1::ListMovesRequest>) -> Result<Response<v1::ListMovesReply>, Status> {
        let moves = self.0.cluster.moves(&self.context(&request)).await;
        respond(moves.map(|moves| v1::ListMovesReply { moves }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferShardLeaderRequest>,
    ) -> Result<Response<v1::TransferShardLeaderReply>, Status> {
        let context = self.context(&request);
        let object = format!("{} to {}", ShardId(request.get_ref().shard), NodeId(request.get_ref().to_node));
        let transferring = transfer::transfer_leader(&self.0, &context, request.into_inner());
        respond(self.0.audited(&context.caller, "transfer leader", &object, transferring).await)
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenReply>, Status> {
        respond(tokens::create(&self.0, &self.context(&request), request.into_inner()).await)
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::RevokeTokenReply>, Status> {
        respond(tokens::revoke(&self.0, &self.context(&request), &request.get_ref().name).await)
    }

    async fn list_tokens(
        &self,
        request: Request<v1::ListTokensRequest>,
    ) -> Result<Response<v1::ListTokensReply>, Status> {
        respond(tokens::list(&self.0, &self.context(&request)).await)
    }

    async fn set_authentication(
        &self,
        request: Request<v1::SetAuthenticationRequest>,
    ) -> Result<Response<v1::SetAuthenticationReply>, Status> {
        respond(tokens::set_authentication(&self.0, &self.context(&request), request.into_inner()).await)
    }

    async fn authentication_status(
        &self,
        request: Request<v1::AuthenticationStatusRequest>,
    ) -> Result<Response<v1::AuthenticationStatusReply>, Status> {
        respond(self.0.cluster.refresh(&self.context(&request)).await.map(|_| self.0.authentication_status()))
    }

    async fn set_limits(&self, request: Request<v1::SetLimitsRequest>) -> Result<Response<v1::SetLimitsReply>, Status> {
        respond(self.0.set_limits(&self.context(&request), request.into_inner()).await)
    }

    async fn count_series(&self, _: Request<v1::CountSeriesRequest>) -> Result<Response<v1::CountSeriesReply>, Status> {
        refuse_node_call()
    }
}
