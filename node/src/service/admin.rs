//! Administration: changes of the catalogue, and the status of this node.

mod access; // tokens and limits
mod backups; // the service `Backups`
mod cold; // the service `ColdTier`
mod commands; // requests as commands of the catalogue
pub(super) mod continuous; // continuous queries, and their lease
pub(super) mod departures; // nodes that leave
pub(super) mod moves; // moves of replicas on the wire
mod operations; // the service `Operations`
pub(super) mod placements; // placements on the wire
mod policies; // retention policies and drops
pub(super) mod relay; // the service `Relay`
mod resizes; // resizes and epochs on the wire
pub(super) mod rule_store; // rule files, and the status of their groups
mod states; // state of the replicas
mod task_store; // Flux tasks, and their runs
mod transfer; // hands over the leadership
pub(super) mod upgrade; // raises the cluster version

use meridian_env::{AuditEvent, Class, Identity, Instant};
use meridian_meta::{Command, Refused, Reply};
use meridian_proto::v1::admin_server::Admin;
use meridian_proto::{token_hash, v1};
use meridian_raft::{Header, ProposeError, ReadError};
use meridian_shard::ShardCommand;
use meridian_types::{
    ClusterVersion, Code, DatabaseId, Failure, GroupId, LogIndex, ReplicaId, RequestId, SessionId, ShardId, Stamp,
    limits,
};
use tonic::{Request, Response, Status};

use self::commands::{alter, create, drain, fields};
use super::write::proposal::{FailureWithLeader, check_log_space, check_log_writes, check_not_stalled};
use super::write::seal::checked_time;
use super::{NodeService, convert, deadline_in, internal, not_leader, status};
use crate::cutoffs;
use crate::meta::KIND_COMMAND;
use crate::node::Node;

impl Node {
    /// Proposes a command to the catalogue's group and waits for its reply.
    pub(crate) async fn command(&self, command: &Command, at: Instant) -> Result<Reply, FailureWithLeader> {
        let (payload, limit) = (command.encode(), limits::PROPOSAL_BYTES_MAX);
        if payload.len() > limit {
            let bytes = payload.len();
            let message =
                format!("a change with {bytes} bytes of names is over the limit of {limit}: use shorter ones");
            return Err((Failure::new(Code::OverLimit, message), None));
        }
        if self.meta.is_leader() {
            let checked = check_log_writes(self).and_then(|()| check_log_space(self));
            checked.and_then(|()| check_not_stalled(&self.meta)).map_err(|failure| (failure, None))?;
        }
        self.can_follow(command, at).await?;
        let now = self.clock.steady();
        // A command is safe to repeat by its own content. Its request id only names it in traces.
        let session = SessionId { birth: now, nonce: self.env.rng.u64() };
        let header = Header {
            kind: KIND_COMMAND,
            map_version: 0,
            stamp: Stamp(now.nanos()),
            request: RequestId { session, seq: 0 },
            pending_from: 0,
            database: DatabaseId(0),
        };
        match self.meta.propose(header, payload.into(), at).await {
            Ok((_, Reply::Refused(refused))) => Err((refused.into(), None)),
            Ok((_, reply)) => Ok(reply),
            Err(ProposeError::Moved(leader)) => Err(not_leader(&GroupId::META, leader)),
            Err(ProposeError::Unknown(why)) => Err((Failure::new(Code::Unknown, why), None)),
        }
    }

    /// Refuses a command on which nodes of earlier releases would halt.
    async fn can_follow(&self, command: &Command, at: Instant) -> Result<(), FailureWithLeader> {
        let since = command.since();
        if since <= self.catalogue().cluster_version() || matches!(command, Command::RaiseVersion { .. }) {
            return Ok(());
        }
        // This node's catalogue may be behind.
        self.read_meta(at).await?;
        let written = self.catalogue().cluster_version();
        if since <= written { Ok(()) } else { Err((Refused::NotYet { since, written }.into(), None)) }
    }

    fn version(&self) -> u64 {
        self.catalogue().version()
    }

    /// Makes all replicas of a shard that this node leads hash their content at one entry of the log. Returns that
    /// entry's index.
    pub(crate) async fn checksum(&self, shard: ShardId, at: Instant) -> Result<LogIndex, FailureWithLeader> {
        let group = self.shards.read().get(&shard).cloned();
        let group = group
            .ok_or_else(|| (Failure::new(Code::NoGroup, format!("{} has no replica of {shard}", self.id)), None))?;
        match self.propose_own(&group, ShardCommand::Checksum, DatabaseId(0), at).await {
            Ok(meridian_shard::Reply::Marked { index }) => Ok(index),
            Ok(other) => Err((Failure::new(Code::Internal, format!("a checksum was answered with {other:?}")), None)),
            Err(ProposeError::Moved(leader)) => Err(not_leader(&shard, leader)),
            Err(ProposeError::Unknown(why)) => Err((Failure::new(Code::Unknown, why), None)),
        }
    }
}

fn peer_of<T>(request: &Request<T>) -> &Identity {
    request.extensions().get().expect("tonic adds it to each call")
}

/// Refuses a call that only routers serve.
fn refuse_router_call<T>(what: &str) -> Result<Response<T>, Status> {
    let message = format!("this is a storage node: only a router has {what}");
    Err(status((Failure::new(Code::NoSuchPath, message), None)))
}

#[tonic::async_trait]
impl Admin for NodeService {
    async fn cluster_status(
        &self,
        _request: Request<v1::ClusterStatusRequest>,
    ) -> Result<Response<v1::ClusterStatusReply>, Status> {
        refuse_router_call("the status of the cluster")
    }

    async fn node_status(
        &self,
        _request: Request<v1::NodeStatusRequest>,
    ) -> Result<Response<v1::NodeStatusReply>, Status> {
        let service = self.clone();
        // `apply` may hold a machine's lock for long, so this runs in a job.
        let status = meridian_env::run(&*self.env.work, Class::Control, move || service.status()).await;
        Ok(Response::new(status))
    }

    async fn init_cluster(
        &self,
        request: Request<v1::InitClusterRequest>,
    ) -> Result<Response<v1::InitClusterReply>, Status> {
        let begun = self.begin_cluster(peer_of(&request), *request.get_ref(), None).await;
        begun.map(Response::new).map_err(|failure| status((failure, None)))
    }

    async fn init_with_token(
        &self,
        request: Request<v1::InitWithTokenRequest>,
    ) -> Result<Response<v1::InitClusterReply>, Status> {
        let hash = token_hash(&request.get_ref().admin_token_hash).map_err(|error| status((error.into(), None)))?;
        let begun =
            self.begin_cluster(peer_of(&request), request.get_ref().cluster.unwrap_or_default(), Some(hash)).await;
        begun.map(Response::new).map_err(|failure| status((failure, None)))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinReply>, Status> {
        let v1::JoinRequest { node, forwarded, .. } = request.get_ref();
        let node = node.as_ref().filter(|_| !forwarded);
        let event = node.map(|node| AuditEvent::new(peer_of(&request), "register node", &node.data_address));
        let joined = self.handle_join(request.into_inner()).await.map_err(status)?;
        event.inspect(|event| self.env.audit.outcome(event, None));
        Ok(Response::new(joined))
    }

    async fn create_database(
        &self,
        request: Request<v1::CreateDatabaseRequest>,
    ) -> Result<Response<v1::CreateDatabaseReply>, Status> {
        let node = self.node()?;
        let command = create(&node.catalogue(), request.into_inner()).map_err(|failure| status((failure, None)))?;
        match node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)? {
            Reply::Database(database) => Ok(Response::new(v1::CreateDatabaseReply {
                database: Some(convert::database(&database)),
                version: node.version(),
            })),
            other => Err(internal(format!("creating a database was answered with {other:?}"))),
        }
    }

    async fn alter_database(
        &self,
        request: Request<v1::AlterDatabaseRequest>,
    ) -> Result<Response<v1::AlterDatabaseReply>, Status> {
        let node = self.node()?;
        let command = alter(request.into_inner(), node.clock.steady()).map_err(|failure| status((failure, None)))?;
        match node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)? {
            Reply::Database(database) => {
                let database = Some(convert::database(&database));
                Ok(Response::new(v1::AlterDatabaseReply { database, version: node.version() }))
            }
            other => Err(internal(format!("changing a database was answered with {other:?}"))),
        }
    }

    async fn drop_database(
        &self,
        request: Request<v1::DropDatabaseRequest>,
    ) -> Result<Response<v1::DropDatabaseReply>, Status> {
        let version = policies::drop_database(&self.node()?, request.into_inner().name).await.map_err(status)?;
        Ok(Response::new(v1::DropDatabaseReply { version }))
    }

    async fn change_policy(
        &self,
        request: Request<v1::ChangePolicyRequest>,
    ) -> Result<Response<v1::ChangePolicyReply>, Status> {
        let version = policies::change(&self.node()?, request.into_inner()).await.map_err(status)?;
        Ok(Response::new(v1::ChangePolicyReply { version }))
    }

    async fn drop_measurement(
        &self,
        request: Request<v1::DropMeasurementRequest>,
    ) -> Result<Response<v1::DropMeasurementReply>, Status> {
        let v1::DropMeasurementRequest { databases, measurement } = request.into_inner();
        let command =
            Command::DropMeasurement { databases: databases.into_iter().map(DatabaseId).collect(), measurement };
        let version = policies::complete(&self.node()?, &command).await.map_err(status)?;
        Ok(Response::new(v1::DropMeasurementReply { version }))
    }

    async fn confirm_time(
        &self,
        request: Request<v1::ConfirmTimeRequest>,
    ) -> Result<Response<v1::ConfirmTimeReply>, Status> {
        let (node, v1::ConfirmTimeRequest { time, repair_cutoffs }) = (self.node()?, request.into_inner());
        node.clock.confirm(checked_time(time).map_err(status)?).map_err(|failure| status((failure, None)))?;
        node.clock.save(&node.env, &node.dir).await;
        if repair_cutoffs {
            Box::pin(cutoffs::repair(&node, deadline_in(&node.env, 0)))
                .await
                .map_err(|failure| status((failure, None)))?;
        }
        Ok(Response::new(v1::ConfirmTimeReply {}))
    }

    async fn confirm_fence(
        &self,
        request: Request<v1::ConfirmFenceRequest>,
    ) -> Result<Response<v1::ConfirmFenceReply>, Status> {
        let node = self.node()?;
        let v1::ConfirmFenceRequest { version, shard } = request.into_inner();
        let command = Command::ConfirmFence { version, shard: ShardId(shard) };
        node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ConfirmFenceReply {}))
    }

    async fn list_databases(
        &self,
        _request: Request<v1::ListDatabasesRequest>,
    ) -> Result<Response<v1::ListDatabasesReply>, Status> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        let catalogue = node.catalogue();
        let v1::DatabaseList { databases, policies, limits, metric_settings, .. } = convert::databases(&catalogue);
        let cluster = catalogue.cluster().map(|id| id.to_string()).unwrap_or_default();
        Ok(Response::new(v1::ListDatabasesReply { databases, policies, limits, metric_settings, cluster }))
    }

    async fn register_fields(
        &self,
        request: Request<v1::RegisterFieldsRequest>,
    ) -> Result<Response<v1::RegisterFieldsReply>, Status> {
        let node = self.node()?;
        let command = fields(request.into_inner()).map_err(|failure| status((failure, None)))?;
        match node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)? {
            Reply::Fields { conflicts, over_limit } => {
                let typed = conflicts.into_iter().map(|c| v1::FieldConflict {
                    measurement: c.measurement,
                    field: c.field,
                    stored: v1::FieldType::from(c.stored).into(),
                });
                let full = over_limit.into_iter().map(|o| v1::FieldConflict {
                    measurement: o.measurement,
                    field: o.field,
                    stored: v1::FieldType::Unspecified.into(),
                });
                let conflicts = typed.chain(full).collect();
                Ok(Response::new(v1::RegisterFieldsReply { conflicts, version: node.version() }))
            }
            other => Err(internal(format!("registering fields was answered with {other:?}"))),
        }
    }

    async fn confirm_dropped(
        &self,
        request: Request<v1::ConfirmDroppedRequest>,
    ) -> Result<Response<v1::ConfirmDroppedReply>, Status> {
        let node = self.node()?;
        let request = request.into_inner();
        let (database, shard) = (DatabaseId(request.database), ShardId(request.shard));
        let command = Command::ConfirmDropped { database, shard };
        node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ConfirmDroppedReply {}))
    }

    async fn replace_replica(
        &self,
        request: Request<v1::ReplaceReplicaRequest>,
    ) -> Result<Response<v1::ReplaceReplicaReply>, Status> {
        let node = self.node()?;
        let request = request.into_inner();
        let (shard, replica) = (ShardId(request.shard), ReplicaId(request.replica));
        let command = Command::ReplaceReplica { shard, replica };
        node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ReplaceReplicaReply {}))
    }

    async fn drain_node(&self, request: Request<v1::DrainNodeRequest>) -> Result<Response<v1::DrainNodeReply>, Status> {
        let node = self.node()?;
        let command = drain(request.into_inner(), node.clock.now()).map_err(|failure| status((failure, None)))?;
        node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::DrainNodeReply { version: node.version() }))
    }

    async fn confirm_formed(
        &self,
        request: Request<v1::ConfirmFormedRequest>,
    ) -> Result<Response<v1::ConfirmFormedReply>, Status> {
        let node = self.node()?;
        let command = match request.into_inner() {
            v1::ConfirmFormedRequest { shard, reader: 0 } => Command::ConfirmFormed { shard: ShardId(shard) },
            v1::ConfirmFormedRequest { shard, reader } => Command::ConfirmReader(ShardId(shard), ReplicaId(reader)),
        };
        node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ConfirmFormedReply {}))
    }

    async fn move_replica(&self, request: Request<v1::MoveReplicaRequest>) -> Result<Response<v1::MoveReply>, Status> {
        let node = self.node()?;
        let command = moves::begin(&request.into_inner(), node.clock.now());
        let reply = node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        moves::reply(reply, node.version()).map(Response::new).map_err(|failure| status((failure, None)))
    }

    async fn step_move(&self, request: Request<v1::StepMoveRequest>) -> Result<Response<v1::MoveReply>, Status> {
        let node = self.node()?;
        let command = moves::step(&request.into_inner(), node.clock.now());
        let command = command.map_err(|failure| status((failure, None)))?;
        let reply = node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        moves::reply(reply, node.version()).map(Response::new).map_err(|failure| status((failure, None)))
    }

    async fn remove_nodes(
        &self,
        request: Request<v1::RemoveNodesRequest>,
    ) -> Result<Response<v1::RemoveNodesReply>, Status> {
        departures::remove(&self.node()?, request.get_ref()).await.map(Response::new).map_err(status)
    }

    async fn plan_moves(&self, request: Request<v1::PlanMovesRequest>) -> Result<Response<v1::PlanMovesReply>, Status> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        let (reports, request) = (node.reports(), request.into_inner());
        let newest = placements::newest_point_before_resize(&node, request.placement.as_ref()).await;
        let planned = node.in_job(move |catalogue| departures::plan(catalogue, &reports, &request, newest)).await;
        planned.map(Response::new).map_err(|failure| status((failure, None)))
    }

    async fn explain_shard(
        &self,
        request: Request<v1::ExplainShardRequest>,
    ) -> Result<Response<v1::ExplainShardReply>, Status> {
        let (node, shard) = (self.node()?, ShardId(request.into_inner().shard));
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        let reports = node.reports();
        let explained = node.in_job(move |catalogue| departures::explain(catalogue, &reports, shard)).await;
        explained.map(Response::new).map_err(|failure| status((failure, None)))
    }

    async fn apply_placement(
        &self,
        request: Request<v1::ApplyPlacementRequest>,
    ) -> Result<Response<v1::ApplyPlacementReply>, Status> {
        placements::apply(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn drop_placement(
        &self,
        request: Request<v1::DropPlacementRequest>,
    ) -> Result<Response<v1::DropPlacementReply>, Status> {
        placements::remove(&self.node()?, request.into_inner().name).await.map(Response::new).map_err(status)
    }

    async fn withdraw_border(
        &self,
        request: Request<v1::WithdrawBorderRequest>,
    ) -> Result<Response<v1::WithdrawBorderReply>, Status> {
        placements::withdraw_border(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn list_placements(
        &self,
        _request: Request<v1::ListPlacementsRequest>,
    ) -> Result<Response<v1::ListPlacementsReply>, Status> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ListPlacementsReply { placements: placements::list(&node.catalogue()) }))
    }

    async fn list_moves(
        &self,
        _request: Request<v1::ListMovesRequest>,
    ) -> Result<Response<v1::ListMovesReply>, Status> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(moves::list(&node.catalogue())))
    }

    async fn catalogue_version(
        &self,
        _request: Request<v1::CatalogueVersionRequest>,
    ) -> Result<Response<v1::CatalogueVersionReply>, Status> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::CatalogueVersionReply { version: node.version() }))
    }

    async fn raise_version(
        &self,
        request: Request<v1::RaiseVersionRequest>,
    ) -> Result<Response<v1::RaiseVersionReply>, Status> {
        let (node, to) = (self.node()?, ClusterVersion::from_number(request.into_inner().to));
        let version = node.raise_cluster(to, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::RaiseVersionReply { cluster_version: version.number() }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferShardLeaderRequest>,
    ) -> Result<Response<v1::TransferShardLeaderReply>, Status> {
        self.node()?.hand_over(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn checksum(&self, request: Request<v1::ChecksumRequest>) -> Result<Response<v1::ChecksumReply>, Status> {
        let (node, shard) = (self.node()?, ShardId(request.into_inner().shard));
        let index = node.checksum(shard, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ChecksumReply { index: index.0 }))
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenReply>, Status> {
        access::create_token(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::RevokeTokenReply>, Status> {
        access::revoke_token(&self.node()?, request.into_inner().name).await.map(Response::new).map_err(status)
    }

    async fn list_tokens(&self, _: Request<v1::ListTokensRequest>) -> Result<Response<v1::ListTokensReply>, Status> {
        refuse_router_call("the list of tokens")
    }

    async fn set_authentication(
        &self,
        request: Request<v1::SetAuthenticationRequest>,
    ) -> Result<Response<v1::SetAuthenticationReply>, Status> {
        access::set_authentication(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn authentication_status(
        &self,
        _: Request<v1::AuthenticationStatusRequest>,
    ) -> Result<Response<v1::AuthenticationStatusReply>, Status> {
        refuse_router_call("the status of authentication")
    }

    async fn set_metric_settings(
        &self,
        request: Request<v1::SetMetricSettingsRequest>,
    ) -> Result<Response<v1::SetMetricSettingsReply>, Status> {
        access::set_metric_settings(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn set_limits(&self, request: Request<v1::SetLimitsRequest>) -> Result<Response<v1::SetLimitsReply>, Status> {
        access::set_limits(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn count_series(
        &self,
        request: Request<v1::CountSeriesRequest>,
    ) -> Result<Response<v1::CountSeriesReply>, Status> {
        let node = self.node()?;
        let count = move || node.count_series(&request.get_ref().databases);
        Ok(Response::new(meridian_env::run(&*self.env.work, Class::Control, count).await))
    }
}

impl Node {
    /// Returns once this node's catalogue contains every change that was acknowledged before the call.
    pub(crate) async fn read_meta(&self, at: Instant) -> Result<(), FailureWithLeader> {
        self.meta.read_index(at).await.map(drop).map_err(|error| match error {
            ReadError::Moved(leader) => not_leader(&GroupId::META, leader),
            ReadError::Unconfirmed(why) => (Failure::new(Code::NoLeader, format!("g0: {why}")), None),
        })
    }
}
