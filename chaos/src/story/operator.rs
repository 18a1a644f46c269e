//! Requests that an operator of the cluster makes in a story.

use std::time::Duration;

use meridian_client::connect;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::{TrialError, call};
use meridian_types::{Failure, Kind};

use super::people::{AGAIN, StoryClients};
use super::{StoryError, StoryRunner};
use crate::scenarios::shape::HEAL_MAX;
use crate::script::{Node, Nodes, Numbered, OneOf, Outcome, Within};

impl StoryClients {
    /// Asks a router to make a node the leader of a shard.
    pub(super) async fn hand_over(&self, request: v1::TransferShardLeaderRequest) -> Result<bool, Failure> {
        let mut client = AdminClient::new(connect(&self.env, "r1:7171"));
        call::call(&self.env, client.transfer_leader(request)).await.map(|reply| reply.changed)
    }

    /// Asks a router to keep a node from leading.
    pub(super) async fn drain(&self, request: v1::DrainNodeRequest) -> Result<(), Failure> {
        let mut client = AdminClient::new(connect(&self.env, "r1:7171"));
        call::call(&self.env, client.drain_node(request)).await.map(drop)
    }

    /// Asks a router to have nodes leave, until one of the outcomes comes.
    pub(super) async fn remove(
        &self,
        request: v1::RemoveNodesRequest,
        outcomes: &OneOf<Outcome>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let remove = async || {
            let mut client = AdminClient::new(connect(&self.env, "r1:7171"));
            call::call(&self.env, client.remove_nodes(request.clone())).await.map(drop)
        };
        self.insist(remove, outcomes, within).await
    }

    /// Asks a router to make a placement, or to change its rules, until one of the outcomes comes.
    pub(super) async fn apply(
        &self,
        placement: v1::Placement,
        outcomes: &OneOf<Outcome>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let request = v1::ApplyPlacementRequest { placement: Some(placement), start_in: None };
        let apply = async || {
            let mut client = AdminClient::new(connect(&self.env, "r1:7171"));
            call::call(&self.env, client.apply_placement(request.clone())).await.map(drop)
        };
        self.insist(apply, outcomes, within).await
    }

    /// Returns the copies that the catalogue has on a node, once the cluster does not know that node any more.
    pub(super) async fn copies_of_forgotten(&self, node: u32) -> Result<usize, String> {
        let mut client = AdminClient::new(connect(&self.env, "r1:7171"));
        let status = call::call(&self.env, client.cluster_status(v1::ClusterStatusRequest {})).await;
        let v1::ClusterStatusReply { nodes, shards, .. } = status.map_err(|failure| failure.to_string())?;
        match nodes.iter().flat_map(|state| &state.node).any(|known| known.id == node) {
            true => Err(format!("n{node} is still there")),
            false => Ok(shards.iter().flat_map(|shard| &shard.replicas).filter(|copy| copy.node == node).count()),
        }
    }

    /// Asks a router to move a copy, until it agrees: a cluster that has just begun may not know its shards yet.
    pub(super) async fn move_copy(&self, request: v1::MoveReplicaRequest) -> Result<(), Failure> {
        let until = self.env.clock.now() + HEAL_MAX;
        loop {
            let mut client = AdminClient::new(connect(&self.env, "r1:7171"));
            match call::call(&self.env, client.move_replica(request)).await {
                Err(failure) if failure.kind() == Kind::Retry && self.env.clock.now() < until => {
                    self.env.clock.sleep(AGAIN).await;
                }
                asked => return asked.map(drop),
            }
        }
    }
}

impl StoryRunner {
    /// Asks a node to take over a shard. Ignores the outcome, which a condition can check.
    pub(super) async fn hand_over(&mut self, shard: Numbered<'s'>, to: &Node) -> Result<(), StoryError> {
        let host = self.node(to).await?;
        let request = v1::TransferShardLeaderRequest { shard: shard.0, to_node: self.sight.id(&host) };
        let done = self.people.hand_over(request).await;
        tracing::info!(?request, ?done, "handed over");
        Ok(())
    }

    pub(super) async fn move_copy(&mut self, shard: Numbered<'s'>, from: &Node, to: &Node) -> Result<(), StoryError> {
        self.sight.learn_ids().await;
        let (from, to) = (self.node(from).await?, self.node(to).await?);
        let request =
            v1::MoveReplicaRequest { shard: shard.0, from_node: self.sight.id(&from), to_node: self.sight.id(&to) };
        let begun = self.people.move_copy(request).await;
        begun.map_err(|failure| TrialError::Liveness(format!("the move is refused: {failure}")).into())
    }

    /// Changes the rules of the default placement.
    pub(super) async fn want(
        &mut self,
        rules: v1::Placement,
        outcomes: &OneOf<Outcome>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let copies = rules.anywhere as usize + rules.voters.len();
        self.people.apply(v1::Placement { name: "default".into(), ..rules }, outcomes, within).await?;
        if outcomes.0.contains(&Outcome::Acked {}) {
            self.copies = copies;
        }
        Ok(())
    }

    /// Keeps a node from leading for this time.
    pub(super) async fn drain(&mut self, node: &Node, span: Duration) -> Result<(), StoryError> {
        let host = self.node(node).await?;
        let span = i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
        let request = v1::DrainNodeRequest { node: self.sight.id(&host), span, begun: 0 };
        let done = self.people.drain(request).await;
        done.map_err(|failure| TrialError::Liveness(format!("{host} is not drained: {failure}")).into())
    }

    /// Has nodes leave the cluster, or lets them stay.
    pub(super) async fn remove(
        &mut self,
        of: &Nodes,
        how: v1::Departure,
        (outcomes, within): (&OneOf<Outcome>, &Within),
    ) -> Result<(), StoryError> {
        self.sight.learn_ids().await;
        let hosts = self.nodes(of).await?;
        let nodes = hosts.iter().map(|host| self.sight.id(host)).collect();
        let request = v1::RemoveNodesRequest { nodes, how: how.into() };
        self.people.remove(request, outcomes, within).await?;
        for host in hosts.into_iter().filter(|_| outcomes.0.contains(&Outcome::Acked {})) {
            match how {
                v1::Departure::Unspecified => self.removed.remove(&host),
                _ => self.removed.insert(host),
            };
        }
        Ok(())
    }
}
