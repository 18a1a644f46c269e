//! Calls to the meta group, and to single nodes.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_env::{Context, NodeChannel, deadline};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{WITHOUT_FORMATION_KEY, failure_of, v1};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, FieldType, GroupId, NodeId, ReplicaId, ShardId};
use tonic::{Request, Response, Status};

use crate::cluster::distance::ProbeResult;
use crate::cluster::map::Map;
use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};

impl Cluster {
    pub(crate) async fn meta<T: Send + 'static>(
        &self,
        context: &Context,
        patience: AttemptLimit,
        call: impl Fn(AdminClient<NodeChannel>) -> BoxFuture<'static, Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        let may_apply = patience != AttemptLimit::ShortRead;
        let call = |_, address: Arc<str>| {
            let reply = call(self.inner.channels.admin(&address));
            async move {
                let reply = reply.await.map_err(|status| FailedAttempt::status(&status, may_apply))?;
                Ok(reply.into_inner())
            }
            .boxed()
        };
        self.on_leader(context, GroupId::META, patience, call).await
    }

    /// Returns a version of the catalogue that holds everything acknowledged before this call.
    pub(crate) async fn catalogue_version(&self, context: &Context) -> Result<u64, Failure> {
        let request = v1::CatalogueVersionRequest {};
        let call =
            |mut client: AdminClient<NodeChannel>| async move { client.catalogue_version(request).await }.boxed();
        Ok(self.meta(context, AttemptLimit::ShortRead, call).await?.version)
    }

    /// Creates a database, and returns once this process knows it.
    pub async fn create_database(
        &self,
        context: &Context,
        request: v1::CreateDatabaseRequest,
    ) -> Result<v1::Database, Failure> {
        let patience = if request.if_absent { AttemptLimit::Repeatable } else { AttemptLimit::UntilDeadline };
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.create_database(request).await }.boxed()
        };
        let reply = self.meta(context, patience, call).await?;
        self.map_at(context, reply.version).await.map_err(done_but_not_seen)?;
        reply.database.ok_or_else(|| Failure::new(Code::Internal, "the reply has no database"))
    }

    /// Changes the settings of a database, and returns once this process knows them.
    pub async fn alter_database(
        &self,
        context: &Context,
        request: v1::AlterDatabaseRequest,
    ) -> Result<v1::Database, Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.alter_database(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map_err(done_but_not_seen)?;
        reply.database.ok_or_else(|| Failure::new(Code::Internal, "the reply has no database"))
    }

    /// Drops a database, and returns once this process knows that it is gone.
    pub async fn drop_database(&self, context: &Context, name: &str) -> Result<(), Failure> {
        let request = v1::DropDatabaseRequest { name: name.to_owned() };
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.drop_database(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::UntilDeadline, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Changes a retention policy, and returns once this process knows.
    #[doc(hidden)]
    pub async fn change_policy(&self, context: &Context, request: v1::ChangePolicyRequest) -> Result<(), Failure> {
        let only_creates =
            matches!(request.action(), v1::PolicyAction::CreateDatabase | v1::PolicyAction::CreateMissing);
        let patience = if only_creates { AttemptLimit::Repeatable } else { AttemptLimit::UntilDeadline };
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.change_policy(request).await }.boxed()
        };
        let reply = self.meta(context, patience, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Drops a measurement with its field types, and returns once this process knows.
    #[doc(hidden)]
    pub async fn drop_measurement(
        &self,
        context: &Context,
        databases: &[DatabaseId],
        measurement: &str,
    ) -> Result<(), Failure> {
        let databases = databases.iter().map(|database| database.0).collect();
        let request = v1::DropMeasurementRequest { databases, measurement: measurement.to_owned() };
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.drop_measurement(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::UntilDeadline, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Confirms to the catalogue that a shard has applied the fence of this version.
    #[doc(hidden)]
    pub async fn confirm_fence(&self, context: &Context, version: u64, shard: ShardId) -> Result<(), Failure> {
        let request = v1::ConfirmFenceRequest { version, shard: shard.0 };
        let call = |mut client: AdminClient<NodeChannel>| async move { client.confirm_fence(request).await }.boxed();
        self.meta(context, AttemptLimit::Repeatable, call).await.map(drop)
    }

    /// Registers fields with their types. Returns the fields that already have another type. Afterwards this process
    /// knows all others.
    pub async fn register_fields(
        &self,
        context: &Context,
        database: DatabaseId,
        fields: Vec<(String, String, FieldType)>,
    ) -> Result<Vec<v1::FieldConflict>, Failure> {
        self.register(context, database, fields, String::new()).await
    }

    /// Creates a table, given its name and its columns in SQL, with its fields.
    pub async fn declare_table(
        &self,
        context: &Context,
        database: DatabaseId,
        (measurement, declaration): (String, String),
        fields: Vec<(String, FieldType)>,
    ) -> Result<(), Failure> {
        let fields = fields.into_iter().map(|(field, field_type)| (measurement.clone(), field, field_type)).collect();
        let refused = self.register(context, database, fields, declaration).await?;
        let text =
            |first: &v1::FieldConflict| format!("{measurement:?} has too many fields for {:?}: drop it", first.field);
        refused.first().map_or(Ok(()), |first| Err(Failure::new(meridian_types::Code::OverLimit, text(first))))
    }

    async fn register(
        &self,
        context: &Context,
        database: DatabaseId,
        fields: Vec<(String, String, FieldType)>,
        declaration: String,
    ) -> Result<Vec<v1::FieldConflict>, Failure> {
        let entry = |(measurement, field, field_type)| v1::FieldEntry {
            database: database.0,
            measurement,
            field,
            r#type: v1::FieldType::from(field_type).into(),
        };
        let request = v1::RegisterFieldsRequest {
            database: database.0,
            fields: fields.into_iter().map(entry).collect(),
            declaration,
        };
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.register_fields(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await?;
        Ok(reply.conflicts)
    }

    /// Confirms to the catalogue that a shard has removed a dropped database.
    pub async fn confirm_dropped(
        &self,
        context: &Context,
        database: DatabaseId,
        shard: ShardId,
    ) -> Result<(), Failure> {
        let request = v1::ConfirmDroppedRequest { database: database.0, shard: shard.0 };
        let call = |mut client: AdminClient<NodeChannel>| async move { client.confirm_dropped(request).await }.boxed();
        self.meta(context, AttemptLimit::Repeatable, call).await.map(drop)
    }

    /// Asks the catalogue to replace a replica whose files are lost.
    pub async fn replace_replica(&self, context: &Context, shard: ShardId, replica: ReplicaId) -> Result<(), Failure> {
        let request = v1::ReplaceReplicaRequest { shard: shard.0, replica: replica.0 };
        let call = |mut client: AdminClient<NodeChannel>| async move { client.replace_replica(request).await }.boxed();
        self.meta(context, AttemptLimit::Repeatable, call).await.map(drop)
    }

    /// Registers a node, or its new addresses, in the catalogue.
    pub async fn join(&self, context: &Context, request: v1::JoinRequest) -> Result<v1::JoinReply, Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.join(request).await }.boxed()
        };
        // The nonce makes this call safe to repeat.
        self.meta(context, AttemptLimit::Repeatable, call).await
    }

    /// Makes the cluster write formats that earlier releases cannot read, if every node reports that it can.
    pub async fn raise_version(
        &self,
        context: &Context,
        request: v1::RaiseVersionRequest,
    ) -> Result<v1::RaiseVersionReply, Failure> {
        let call = |mut client: AdminClient<NodeChannel>| async move { client.raise_version(request).await }.boxed();
        // The leader waits for nodes that do not answer, so this may take long.
        self.meta(context, AttemptLimit::UntilDeadline, call).await
    }

    /// Confirms to the catalogue that the group of a shard exists.
    pub async fn confirm_formed(&self, context: &Context, shard: ShardId) -> Result<(), Failure> {
        let request = v1::ConfirmFormedRequest { shard: shard.0, reader: 0 };
        let call = |mut client: AdminClient<NodeChannel>| async move { client.confirm_formed(request).await }.boxed();
        self.meta(context, AttemptLimit::Repeatable, call).await.map(drop)
    }

    /// Confirms to the catalogue that a reader has caught up.
    #[doc(hidden)]
    pub async fn confirm_reader(&self, context: &Context, shard: ShardId, reader: ReplicaId) -> Result<(), Failure> {
        let request = v1::ConfirmFormedRequest { shard: shard.0, reader: reader.0 };
        let call = |mut client: AdminClient<NodeChannel>| async move { client.confirm_formed(request).await }.boxed();
        self.meta(context, AttemptLimit::Repeatable, call).await.map(drop)
    }

    /// Begins to move a replica to another node.
    pub async fn move_replica(
        &self,
        context: &Context,
        request: v1::MoveReplicaRequest,
    ) -> Result<v1::MoveReply, Failure> {
        let call = |mut client: AdminClient<NodeChannel>| async move { client.move_replica(request).await }.boxed();
        self.meta(context, AttemptLimit::Repeatable, call).await
    }

    /// Takes a move one step on, or cancels it.
    pub async fn step_move(&self, context: &Context, request: v1::StepMoveRequest) -> Result<v1::MoveReply, Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.step_move(request).await }.boxed()
        };
        self.meta(context, AttemptLimit::Repeatable, call).await
    }

    /// Returns the moves under way, and the last ones that have ended.
    pub async fn moves(&self, context: &Context) -> Result<Vec<v1::Move>, Failure> {
        let request = v1::ListMovesRequest {};
        let call = |mut client: AdminClient<NodeChannel>| async move { client.list_moves(request).await }.boxed();
        Ok(self.meta(context, AttemptLimit::ShortRead, call).await?.moves)
    }

    /// Keeps a node from leading for a while, or ends that. Returns once this process knows.
    pub async fn drain_node(&self, context: &Context, request: v1::DrainNodeRequest) -> Result<(), Failure> {
        let call = |mut client: AdminClient<NodeChannel>| async move { client.drain_node(request).await }.boxed();
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Has nodes leave the cluster, or lets them stay. Returns once this process knows.
    pub async fn remove_nodes(&self, context: &Context, request: v1::RemoveNodesRequest) -> Result<(), Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.remove_nodes(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Makes a placement, or changes it. Returns once this process knows. A resize has only begun by then.
    pub async fn apply_placement(&self, context: &Context, request: v1::ApplyPlacementRequest) -> Result<(), Failure> {
        self.check_knows_readers(context, request.placement.as_ref()).await?;
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.apply_placement(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Refuses readers while the catalogue's leader may be of an earlier release, which would ignore them.
    async fn check_knows_readers(&self, context: &Context, placement: Option<&v1::Placement>) -> Result<(), Failure> {
        if placement.is_none_or(|placement| placement.readers.is_empty()) {
            return Ok(());
        }
        let written = self.refresh(context).await?.cluster_version();
        if written >= ClusterVersion::V0_3 {
            return Ok(());
        }
        let text = format!(
            "readers need cluster version 0.3, and the current version is {written}: once all nodes run 0.3 or later, \
             run `meridian cluster upgrade`"
        );
        Err(Failure::new(Code::WrongVersion, text))
    }

    /// Removes a placement that has no databases, and its shards. Returns once this process knows.
    pub async fn drop_placement(&self, context: &Context, name: &str) -> Result<(), Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = v1::DropPlacementRequest { name: name.to_owned() };
            async move { client.drop_placement(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::UntilDeadline, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Begins to take back the last resize of a placement. Returns once this process knows.
    #[doc(hidden)]
    pub async fn withdraw_border(&self, context: &Context, request: v1::WithdrawBorderRequest) -> Result<(), Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.withdraw_border(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Returns all placements.
    pub async fn placements(&self, context: &Context) -> Result<Vec<v1::Placement>, Failure> {
        let request = v1::ListPlacementsRequest {};
        let call = |mut client: AdminClient<NodeChannel>| async move { client.list_placements(request).await }.boxed();
        Ok(self.meta(context, AttemptLimit::ShortRead, call).await?.placements)
    }

    /// Returns the moves that the cluster will make by itself.
    pub async fn plan_moves(
        &self,
        context: &Context,
        request: v1::PlanMovesRequest,
    ) -> Result<v1::PlanMovesReply, Failure> {
        self.check_knows_readers(context, request.placement.as_ref()).await?;
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.plan_moves(request).await }.boxed()
        };
        self.meta(context, AttemptLimit::ShortRead, call).await
    }

    /// Returns why each node has a copy of a shard, or why it has none.
    pub async fn explain_shard(&self, context: &Context, shard: ShardId) -> Result<v1::ExplainShardReply, Failure> {
        let request = v1::ExplainShardRequest { shard: shard.0 };
        let call = |mut client: AdminClient<NodeChannel>| async move { client.explain_shard(request).await }.boxed();
        self.meta(context, AttemptLimit::ShortRead, call).await
    }

    /// Asks the leader of a shard to hand over to `to`, and returns once that node leads.
    pub async fn transfer_leader(
        &self,
        context: &Context,
        shard: ShardId,
        to: NodeId,
    ) -> Result<v1::TransferShardLeaderReply, Failure> {
        let request = v1::TransferShardLeaderRequest { shard: shard.0, to_node: to.0 };
        let call = |_, address: Arc<str>| {
            let mut client = self.inner.channels.admin(&address);
            async move {
                let reply = client.transfer_leader(request).await;
                reply.map(Response::into_inner).map_err(|status| failed_transfer(&self.map(), shard, to, &status))
            }
            .boxed()
        };
        // The request names the leader that is wanted, so it is safe to repeat: the new leader answers a repetition.
        self.on_leader(context, shard.into(), AttemptLimit::Repeatable, call).await
    }

    /// Returns a clock that goes by the time of the cluster while that of this machine is wrong.
    #[doc(hidden)]
    pub fn clock(&self) -> Arc<crate::CorrectedClock> {
        Arc::clone(&self.inner.clock)
    }

    /// Confirms the time at every node that answers. The others take it over from these.
    #[doc(hidden)]
    pub async fn confirm_time(&self, context: &Context, request: v1::ConfirmTimeRequest) -> Result<(), Failure> {
        let (map, probes) = (self.map_at(context, 1).await?, self.inner.probes.lock().clone());
        let up = map.nodes.iter().filter(|(id, _)| probes.get(id) != Some(&ProbeResult::Down));
        let calls = up.map(|(id, node)| async move {
            let mut client = self.inner.channels.admin(&node.data_address);
            let failure = match deadline(&*self.inner.env.clock, context.deadline, client.confirm_time(request)).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => {
                    Failure::new(Code::WrongVersion, "it runs a release before 0.4: upgrade it")
                }
                Ok(Err(status)) => FailedAttempt::status(&status, true).failure,
                Err(_) => Failure::new(Code::Unknown, "it did not answer in time"),
            };
            Err(Failure { message: format!("{id}: {failure}"), ..failure })
        });
        let outcomes = futures::future::join_all(calls).await;
        if outcomes.is_empty() {
            return Err(Failure::new(Code::Unreachable, "no node answers"));
        }
        outcomes.into_iter().collect()
    }

    /// Returns the state of one node and of its groups.
    pub async fn node_status(&self, context: &Context, node: NodeId) -> Result<v1::NodeStatusReply, Failure> {
        self.ask_status(context, node, Request::new(v1::NodeStatusRequest {})).await
    }

    /// Like [`Cluster::node_status`], for a caller that asks many nodes. The answer may lack `formation`.
    #[doc(hidden)]
    pub async fn short_node_status(&self, context: &Context, node: NodeId) -> Result<v1::NodeStatusReply, Failure> {
        self.ask_status(context, node, short_status_request()).await
    }

    async fn ask_status(
        &self,
        context: &Context,
        node: NodeId,
        request: Request<v1::NodeStatusRequest>,
    ) -> Result<v1::NodeStatusReply, Failure> {
        let map = self.map();
        let known = map.nodes.get(&node).ok_or_else(|| Failure::new(Code::NoGroup, format!("{node} is not known")))?;
        let mut client = self.inner.channels.admin(&Arc::clone(&known.data_address));
        let call = client.node_status(request);
        let late = |_| Failure::new(Code::Unreachable, format!("{node} did not answer in time"));
        let reply = deadline(&*self.inner.env.clock, context.deadline, call).await.map_err(late)?;
        let reply = reply.map(Response::into_inner).map_err(|status| failure_of(&status, false))?;
        if !reply.cluster.is_empty() && !map.cluster.is_empty() && reply.cluster != map.cluster {
            // Nodes of earlier releases answer callers of any cluster.
            let text = format!("the node at {} belongs to cluster {}", known.data_address, reply.cluster);
            return Err(Failure::new(Code::WrongCluster, text));
        }
        if reply.node != 0 && reply.node != node.0 {
            // A new node may have the address of a lost one.
            let text = format!("at {} is another node, not {node}", known.data_address);
            return Err(Failure::new(Code::Unreachable, text));
        }
        Ok(reply)
    }
}

/// Returns a request for the status of a node without the list of all others.
pub(super) fn short_status_request() -> Request<v1::NodeStatusRequest> {
    let mut request = Request::new(v1::NodeStatusRequest {});
    request.metadata_mut().insert(WITHOUT_FORMATION_KEY, 1.into());
    request
}

/// Makes the failure for a command that was applied, but whose result has not reached this process in time. It must not
/// say "certainly not applied".
pub(crate) fn done_but_not_seen(late: Failure) -> Failure {
    Failure::new(Code::Unknown, format!("it was done, but {}", late.message))
}

/// A node whose catalogue lags may not know the shard or its replica yet. That is worth a retry if `map` has both.
fn failed_transfer(map: &Map, shard: ShardId, to: NodeId, status: &Status) -> FailedAttempt {
    let mut attempt = FailedAttempt::status(status, true);
    let is_voter = map.shards.get(&shard).is_some_and(|known| known.replicas.values().any(|node| *node == to));
    if is_voter && attempt.failure.code == Code::NoGroup {
        attempt.failure = Failure::new(Code::NotReady, format!("not all nodes know yet that {to} has {shard}"));
    }
    attempt
}

#[cfg(test)]
mod tests {
    use meridian_proto::status_of;

    use super::*;

    #[test]
    fn a_transfer_is_retried_if_only_the_node_does_not_know_the_replica() {
        let shard = v1::Shard { id: 1, replicas: vec![v1::Replica { id: 1, node: 2 }], ..Default::default() };
        let update = v1::CatalogueUpdate {
            shards: Some(v1::ShardList { shards: vec![shard], last_removed: 0 }),
            ..Default::default()
        };
        let map = Map::default().updated(update).unwrap();
        for (shard, to, told, expected) in [
            (1, 2, Code::NoGroup, Code::NotReady),
            (1, 9, Code::NoGroup, Code::NoGroup),
            (9, 2, Code::NoGroup, Code::NoGroup),
            (1, 2, Code::Overloaded, Code::Overloaded),
        ] {
            let status = status_of(&Failure::new(told, "as told"));
            assert_eq!(failed_transfer(&map, ShardId(shard), NodeId(to), &status).failure.code, expected);
        }
    }
}
