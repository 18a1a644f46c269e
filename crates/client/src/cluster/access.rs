//! Calls about tokens and about the limits of databases, for routers and nodes. Each change returns once this process
//! knows of it.

use std::sync::Arc;

use futures::FutureExt;
use meridian_env::{Context, NodeChannel, deadline};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure, NodeId, ShardId};
use tonic::Response;

use crate::cluster::admin::done_but_not_seen;
use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};

impl Cluster {
    /// Adds a token.
    #[doc(hidden)]
    pub async fn create_token(&self, context: &Context, request: v1::CreateTokenRequest) -> Result<(), Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.create_token(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Removes a token. Unlike a drop, this is repeated after an unknown outcome, because it is urgent.
    #[doc(hidden)]
    pub async fn revoke_token(&self, context: &Context, name: &str) -> Result<(), Failure> {
        if !self.refresh(context).await?.authentication().tokens.values().any(|token| token.name == name) {
            return Err(Failure::new(Code::NoToken, format!("there is no token {name:?}")));
        }
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = v1::RevokeTokenRequest { name: name.to_owned() };
            async move { client.revoke_token(request).await }.boxed()
        };
        let seen = match self.meta(context, AttemptLimit::Repeatable, call).await {
            Ok(reply) => self.map_at(context, reply.version).await,
            Err(failure) if failure.code == Code::NoToken => self.refresh(context).await,
            Err(failure) => return Err(failure),
        };
        seen.map(drop).map_err(done_but_not_seen)
    }

    /// Turns authentication on or off.
    #[doc(hidden)]
    pub async fn set_authentication(
        &self,
        context: &Context,
        request: v1::SetAuthenticationRequest,
    ) -> Result<(), Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.set_authentication(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(drop).map_err(done_but_not_seen)
    }

    /// Changes the limits of a database.
    #[doc(hidden)]
    pub async fn set_limits(
        &self,
        context: &Context,
        request: v1::SetLimitsRequest,
    ) -> Result<v1::SetLimitsReply, Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.set_limits(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(|_| reply).map_err(done_but_not_seen)
    }

    /// Changes the settings for the metrics of a database.
    #[doc(hidden)]
    pub async fn set_metric_settings(
        &self,
        context: &Context,
        request: v1::SetMetricSettingsRequest,
    ) -> Result<v1::SetMetricSettingsReply, Failure> {
        let call = |mut client: AdminClient<NodeChannel>| {
            let request = request.clone();
            async move { client.set_metric_settings(request).await }.boxed()
        };
        let reply = self.meta(context, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, reply.version).await.map(|_| reply).map_err(done_but_not_seen)
    }

    /// Counts series in the replicas of one node.
    #[doc(hidden)]
    pub async fn count_series(
        &self,
        context: &Context,
        node: NodeId,
        request: v1::CountSeriesRequest,
    ) -> Result<v1::CountSeriesReply, Failure> {
        let map = self.map();
        let known = map.nodes.get(&node).ok_or_else(|| Failure::new(Code::NoGroup, format!("{node} is not known")))?;
        let mut client = self.inner.channels.admin(&known.data_address);
        let late = |_| Failure::new(Code::Unreachable, format!("{node} did not answer in time"));
        let reply = deadline(&*self.inner.env.clock, context.deadline, client.count_series(request)).await;
        reply.map_err(late)?.map(Response::into_inner).map_err(|status| failure_of(&status, false))
    }

    /// Returns the positions of the series of a frame that its shard refuses for the limit of their database.
    #[doc(hidden)]
    pub async fn refused_series(
        &self,
        context: &Context,
        request: v1::RefusedSeriesRequest,
    ) -> Result<v1::RefusedSeriesReply, Failure> {
        let shard = ShardId(request.shard);
        let call = |_, address: Arc<str>| {
            let left = context.deadline.saturating_duration_since(self.inner.env.clock.now());
            let request = v1::RefusedSeriesRequest {
                incarnation: self.map().shards.get(&shard).map_or(0, |known| known.incarnation.0),
                deadline_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX),
                ..request.clone()
            };
            let mut client = self.inner.channels.shards(&address);
            async move { client.refused_series(request).await.map_err(|status| FailedAttempt::status(&status, false)) }
                .boxed()
        };
        Ok(self.on_leader(context, shard.into(), AttemptLimit::Repeatable, call).await?.into_inner())
    }
}
