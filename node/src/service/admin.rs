//! Administration: changes of the catalogue, and the status of this node.

mod access; // tokens and limits
mod backups; // the service `Backups`
mod cold; // the service `ColdTier`
mod commands; // requests as commands of the catalogue
mod continuous; // continuous queries, and their lease
mod departures; // nodes that leave
mod moves; // moves of replicas on the wire
mod operations; // the service `Operations`
pub(super) mod placements; // placements on the wire
mod policies; // retention policies and drops
mod relay; // the service `Relay`
mod resizes; // resizes and epochs on the wire
mod rule_store; // rule files, and the status of their groups
pub(crate) mod states; // state of the replicas
mod task_store; // Flux tasks, and their runs
mod transfer; // hands over the leadership
mod upgrade; // raises the cluster version

use meridian_env::{AuditEvent, Class, Identity};
use meridian_meta::{Command, Reply};
use meridian_proto::v1::admin_server::Admin;
use meridian_proto::{WITHOUT_FORMATION_KEY, token_hash, v1};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, ReplicaId, ShardId};
use tonic::{Request, Response, Status};

use self::commands::{alter, create, drain, fields, series_changes};
use super::{NodeService, convert, internal};
use crate::call::{checked_time, deadline_in, refusal, status};
use crate::maintenance::cutoffs;
use crate::services::Services;

type Served<T> = Result<Response<T>, Status>;

fn peer_of<T>(request: &Request<T>) -> &Identity {
    request.extensions().get().expect("tonic adds it to each call")
}

/// Refuses a call that only routers serve.
fn refuse_router_call<T>(what: &str) -> Served<T> {
    let message = format!("this is a storage node: only a router has {what}");
    Err(refusal(Failure::new(Code::NoSuchPath, message)))
}

#[tonic::async_trait]
impl Admin for NodeService {
    async fn cluster_status(&self, _request: Request<v1::ClusterStatusRequest>) -> Served<v1::ClusterStatusReply> {
        refuse_router_call("the status of the cluster")
    }

    async fn node_status(&self, request: Request<v1::NodeStatusRequest>) -> Served<v1::NodeStatusReply> {
        let (service, has_formation) = (self.clone(), !request.metadata().contains_key(WITHOUT_FORMATION_KEY));
        // `apply` may hold a machine's lock for long, so this runs in a job.
        let status = meridian_env::run(&*self.env.work, Class::Control, move || service.status(has_formation)).await;
        Ok(Response::new(status))
    }

    async fn init_cluster(&self, request: Request<v1::InitClusterRequest>) -> Served<v1::InitClusterReply> {
        let begun = self.begin_cluster(peer_of(&request), *request.get_ref(), None).await;
        begun.map(Response::new).map_err(refusal)
    }

    async fn init_with_token(&self, request: Request<v1::InitWithTokenRequest>) -> Served<v1::InitClusterReply> {
        let hash = token_hash(&request.get_ref().admin_token_hash).map_err(refusal)?;
        let begun =
            self.begin_cluster(peer_of(&request), request.get_ref().cluster.unwrap_or_default(), Some(hash)).await;
        begun.map(Response::new).map_err(refusal)
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Served<v1::JoinReply> {
        let v1::JoinRequest { node, forwarded, .. } = request.get_ref();
        let joining = node.as_ref().filter(|_| !forwarded);
        let event = joining.map(|at| AuditEvent::new(peer_of(&request), "register node", &at.data_address));
        let joined = self.handle_join(request.into_inner()).await.map_err(status)?;
        event.inspect(|event| self.env.audit.outcome(event, None));
        Ok(Response::new(joined))
    }

    async fn create_database(&self, request: Request<v1::CreateDatabaseRequest>) -> Served<v1::CreateDatabaseReply> {
        let meta = self.meta()?;
        let command = create(&meta.catalogue(), request.into_inner()).map_err(refusal)?;
        match self.command(&command).await? {
            Reply::Database(database) => Ok(Response::new(v1::CreateDatabaseReply {
                database: Some(convert::database(&database)),
                version: meta.catalogue().version(),
            })),
            other => Err(internal(format!("creating a database was answered with {other:?}"))),
        }
    }

    async fn alter_database(&self, request: Request<v1::AlterDatabaseRequest>) -> Served<v1::AlterDatabaseReply> {
        let (meta, request) = (self.meta()?, request.into_inner());
        let changes = series_changes(&request).map_err(refusal)?;
        let command = alter(request, meta.process.clock.steady()).map_err(refusal)?;
        match self.command(&command).await? {
            Reply::Database(database) => {
                for change in changes {
                    self.command(&Command::SeriesSettings(database.id, change)).await?;
                }
                let catalogue = meta.catalogue();
                let series_settings = Some(catalogue.series_settings(database.id).map(Into::into).unwrap_or_default());
                let database = Some(v1::Database { series_settings, ..convert::database(&database) });
                Ok(Response::new(v1::AlterDatabaseReply { database, version: catalogue.version() }))
            }
            other => Err(internal(format!("changing a database was answered with {other:?}"))),
        }
    }

    async fn drop_database(&self, request: Request<v1::DropDatabaseRequest>) -> Served<v1::DropDatabaseReply> {
        let version = policies::drop_database(self.meta()?, request.into_inner().name).await.map_err(status)?;
        Ok(Response::new(v1::DropDatabaseReply { version }))
    }

    async fn change_policy(&self, request: Request<v1::ChangePolicyRequest>) -> Served<v1::ChangePolicyReply> {
        let version = policies::change(self.meta()?, request.into_inner()).await.map_err(status)?;
        Ok(Response::new(v1::ChangePolicyReply { version }))
    }

    async fn drop_measurement(&self, request: Request<v1::DropMeasurementRequest>) -> Served<v1::DropMeasurementReply> {
        let v1::DropMeasurementRequest { databases, measurement } = request.into_inner();
        let command =
            Command::DropMeasurement { databases: databases.into_iter().map(DatabaseId).collect(), measurement };
        let version = policies::complete(self.meta()?, &command).await.map_err(status)?;
        Ok(Response::new(v1::DropMeasurementReply { version }))
    }

    async fn confirm_time(&self, request: Request<v1::ConfirmTimeRequest>) -> Served<v1::ConfirmTimeReply> {
        let Services { process, replicas, .. } = &**self.services()?;
        let v1::ConfirmTimeRequest { time, repair_cutoffs } = request.into_inner();
        process.clock.confirm(checked_time(time).map_err(status)?).map_err(refusal)?;
        process.clock.save(&self.env, &process.dir).await;
        if repair_cutoffs {
            Box::pin(cutoffs::repair(replicas, deadline_in(&replicas.env, 0))).await.map_err(refusal)?;
        }
        Ok(Response::new(v1::ConfirmTimeReply {}))
    }

    async fn confirm_fence(&self, request: Request<v1::ConfirmFenceRequest>) -> Served<v1::ConfirmFenceReply> {
        let v1::ConfirmFenceRequest { version, shard } = request.into_inner();
        let command = Command::ConfirmFence { version, shard: ShardId(shard) };
        self.report(&command).await?;
        Ok(Response::new(v1::ConfirmFenceReply {}))
    }

    async fn list_databases(&self, _request: Request<v1::ListDatabasesRequest>) -> Served<v1::ListDatabasesReply> {
        let meta = self.current_meta().await?;
        let catalogue = meta.catalogue();
        let v1::DatabaseList { databases, policies, limits, metric_settings, .. } = convert::databases(&catalogue);
        let cluster = catalogue.cluster().map(|id| id.to_string()).unwrap_or_default();
        Ok(Response::new(v1::ListDatabasesReply { databases, policies, limits, metric_settings, cluster }))
    }

    async fn register_fields(&self, request: Request<v1::RegisterFieldsRequest>) -> Served<v1::RegisterFieldsReply> {
        let meta = self.meta()?;
        let command = fields(request.into_inner()).map_err(refusal)?;
        match self.command(&command).await? {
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
                Ok(Response::new(v1::RegisterFieldsReply { conflicts, version: meta.catalogue().version() }))
            }
            other => Err(internal(format!("registering fields was answered with {other:?}"))),
        }
    }

    async fn confirm_dropped(&self, request: Request<v1::ConfirmDroppedRequest>) -> Served<v1::ConfirmDroppedReply> {
        let request = request.into_inner();
        let database = DatabaseId(request.database);
        let shard = ShardId(request.shard);
        let command = Command::ConfirmDropped { database, shard };
        self.report(&command).await?;
        Ok(Response::new(v1::ConfirmDroppedReply {}))
    }

    async fn replace_replica(&self, request: Request<v1::ReplaceReplicaRequest>) -> Served<v1::ReplaceReplicaReply> {
        let request = request.into_inner();
        let shard = ShardId(request.shard);
        let replica = ReplicaId(request.replica);
        let command = Command::ReplaceReplica { shard, replica };
        self.command(&command).await?;
        Ok(Response::new(v1::ReplaceReplicaReply {}))
    }

    async fn drain_node(&self, request: Request<v1::DrainNodeRequest>) -> Served<v1::DrainNodeReply> {
        let meta = self.meta()?;
        let command = drain(request.into_inner(), meta.process.clock.now()).map_err(refusal)?;
        let version = self.change(&command).await?;
        Ok(Response::new(v1::DrainNodeReply { version }))
    }

    async fn confirm_formed(&self, request: Request<v1::ConfirmFormedRequest>) -> Served<v1::ConfirmFormedReply> {
        let command = match request.into_inner() {
            v1::ConfirmFormedRequest { shard, reader: 0 } => Command::ConfirmFormed { shard: ShardId(shard) },
            v1::ConfirmFormedRequest { shard, reader } => Command::ConfirmReader(ShardId(shard), ReplicaId(reader)),
        };
        self.report(&command).await?;
        Ok(Response::new(v1::ConfirmFormedReply {}))
    }

    async fn move_replica(&self, request: Request<v1::MoveReplicaRequest>) -> Served<v1::MoveReply> {
        let meta = self.meta()?;
        let command = moves::begin(&request.into_inner(), meta.process.clock.now());
        let reply = self.command(&command).await?;
        moves::reply(reply, meta.catalogue().version()).map(Response::new).map_err(refusal)
    }

    async fn step_move(&self, request: Request<v1::StepMoveRequest>) -> Served<v1::MoveReply> {
        let meta = self.meta()?;
        let command = moves::step(&request.into_inner(), meta.process.clock.now());
        let command = command.map_err(refusal)?;
        let reply = self.command(&command).await?;
        moves::reply(reply, meta.catalogue().version()).map(Response::new).map_err(refusal)
    }

    async fn remove_nodes(&self, request: Request<v1::RemoveNodesRequest>) -> Served<v1::RemoveNodesReply> {
        departures::remove(&self.services()?.control, request.get_ref()).await.map(Response::new).map_err(status)
    }

    async fn plan_moves(&self, request: Request<v1::PlanMovesRequest>) -> Served<v1::PlanMovesReply> {
        let meta = self.current_meta().await?;
        let control = &self.services()?.control;
        let reports = control.reports();
        let request = request.into_inner();
        let newest = placements::newest_point_before_resize(meta, request.placement.as_ref()).await;
        let planned = meta.in_job(move |catalogue| departures::plan(catalogue, &reports, &request, newest)).await;
        planned.map(Response::new).map_err(refusal)
    }

    async fn explain_shard(&self, request: Request<v1::ExplainShardRequest>) -> Served<v1::ExplainShardReply> {
        let meta = self.current_meta().await?;
        let control = &self.services()?.control;
        let shard = ShardId(request.into_inner().shard);
        let reports = control.reports();
        let explained = meta.in_job(move |catalogue| departures::explain(catalogue, &reports, shard)).await;
        explained.map(Response::new).map_err(refusal)
    }

    async fn apply_placement(&self, request: Request<v1::ApplyPlacementRequest>) -> Served<v1::ApplyPlacementReply> {
        placements::apply(&self.services()?.control, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn drop_placement(&self, request: Request<v1::DropPlacementRequest>) -> Served<v1::DropPlacementReply> {
        placements::remove(self.meta()?, request.into_inner().name).await.map(Response::new).map_err(status)
    }

    async fn withdraw_border(&self, request: Request<v1::WithdrawBorderRequest>) -> Served<v1::WithdrawBorderReply> {
        placements::withdraw_border(self.meta()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn list_placements(&self, _request: Request<v1::ListPlacementsRequest>) -> Served<v1::ListPlacementsReply> {
        let meta = self.current_meta().await?;
        Ok(Response::new(v1::ListPlacementsReply { placements: placements::list(&meta.catalogue()) }))
    }

    async fn list_moves(&self, _request: Request<v1::ListMovesRequest>) -> Served<v1::ListMovesReply> {
        let meta = self.current_meta().await?;
        Ok(Response::new(moves::list(&meta.catalogue())))
    }

    async fn catalogue_version(
        &self,
        _request: Request<v1::CatalogueVersionRequest>,
    ) -> Served<v1::CatalogueVersionReply> {
        let meta = self.current_meta().await?;
        Ok(Response::new(v1::CatalogueVersionReply { version: meta.catalogue().version() }))
    }

    async fn raise_version(&self, request: Request<v1::RaiseVersionRequest>) -> Served<v1::RaiseVersionReply> {
        let meta = self.meta()?;
        let to = ClusterVersion::from_number(request.into_inner().to);
        let version = upgrade::raise_cluster(meta, to, deadline_in(&meta.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::RaiseVersionReply { cluster_version: version.number() }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferShardLeaderRequest>,
    ) -> Served<v1::TransferShardLeaderReply> {
        transfer::hand_over(&self.services()?.replicas, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn checksum(&self, request: Request<v1::ChecksumRequest>) -> Served<v1::ChecksumReply> {
        let replicas = &self.services()?.replicas;
        let shard = ShardId(request.into_inner().shard);
        let index = replicas.checksum(shard, deadline_in(&replicas.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ChecksumReply { index: index.0 }))
    }

    async fn create_token(&self, request: Request<v1::CreateTokenRequest>) -> Served<v1::CreateTokenReply> {
        access::create_token(self.meta()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn revoke_token(&self, request: Request<v1::RevokeTokenRequest>) -> Served<v1::RevokeTokenReply> {
        access::revoke_token(self.meta()?, request.into_inner().name).await.map(Response::new).map_err(status)
    }

    async fn list_tokens(&self, _: Request<v1::ListTokensRequest>) -> Served<v1::ListTokensReply> {
        refuse_router_call("the list of tokens")
    }

    async fn set_authentication(
        &self,
        request: Request<v1::SetAuthenticationRequest>,
    ) -> Served<v1::SetAuthenticationReply> {
        access::set_authentication(self.meta()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn authentication_status(
        &self,
        _: Request<v1::AuthenticationStatusRequest>,
    ) -> Served<v1::AuthenticationStatusReply> {
        refuse_router_call("the status of authentication")
    }

    async fn set_metric_settings(
        &self,
        request: Request<v1::SetMetricSettingsRequest>,
    ) -> Served<v1::SetMetricSettingsReply> {
        access::set_metric_settings(self.meta()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn set_limits(&self, request: Request<v1::SetLimitsRequest>) -> Served<v1::SetLimitsReply> {
        access::set_limits(self.meta()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn count_series(&self, request: Request<v1::CountSeriesRequest>) -> Served<v1::CountSeriesReply> {
        let replicas = self.services()?.replicas.clone();
        let count = move || replicas.count_series(&request.get_ref().databases);
        Ok(Response::new(meridian_env::run(&*self.env.work, Class::Control, count).await))
    }
}
