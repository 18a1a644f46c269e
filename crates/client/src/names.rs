//! Lists names of stored series, over all shards.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, TryStreamExt, stream};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, NodeId, ShardId};

use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};
use crate::scan::shard_refs;
use crate::tags::ASKED_MAX;

impl Cluster {
    /// Returns names of the series that a plan reads in these shards. The plan is as `crates/query` encodes it, and
    /// `tag` is the one whose values are listed.
    pub async fn names(
        &self,
        context: &Context,
        shards: &[ShardId],
        database: DatabaseId,
        plan: &Bytes,
        (of, tag): (v1::NamesOf, &str),
    ) -> Result<BTreeSet<String>, Failure> {
        let request = v1::NamesRequest {
            database: database.0,
            plan: plan.clone(),
            of: of.into(),
            tag: tag.to_owned(),
            traceparent: context.traceparent().to_owned(),
            ..Default::default()
        };
        let by_leader = self.by_leader(shards).into_iter();
        let asks: Vec<_> =
            by_leader.map(|(leader, led)| Ok(self.names_of_led(context, leader, led, &request))).collect();
        let join = async |mut all: BTreeSet<String>, some: Vec<String>| {
            all.extend(some);
            Ok(all)
        };
        stream::iter(asks).try_buffer_unordered(ASKED_MAX).try_fold(BTreeSet::new(), join).await
    }

    /// Asks a node for all shards that it leads in one call. If that fails, asks the leader of each shard.
    async fn names_of_led(
        &self,
        context: &Context,
        leader: Option<(NodeId, Arc<str>)>,
        shards: Vec<ShardId>,
        request: &v1::NamesRequest,
    ) -> Result<Vec<String>, Failure> {
        if let Some((node, address)) = leader.filter(|_| shards.len() > 1) {
            let call = self.names_at(context, &shards, request, address).boxed();
            if let Ok(names) = self.try_on(context, node, AttemptLimit::Repeatable, call).await {
                return Ok(names);
            }
        }
        let alone = |shard: ShardId| async move {
            let shards = [shard];
            let call = |_, address| self.names_at(context, &shards, request, address).boxed();
            self.on_leader(context, shard.into(), AttemptLimit::Repeatable, call).await
        };
        let asks: Vec<_> = shards.into_iter().map(|shard| Ok(alone(shard))).collect();
        stream::iter(asks).try_buffer_unordered(ASKED_MAX).try_concat().await
    }

    async fn names_at(
        &self,
        context: &Context,
        shards: &[ShardId],
        request: &v1::NamesRequest,
        address: Arc<str>,
    ) -> Result<Vec<String>, FailedAttempt> {
        let left = context.deadline.saturating_duration_since(self.inner.env.clock.now());
        let deadline_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        let request = v1::NamesRequest { shards: shard_refs(&self.map(), shards)?, deadline_ms, ..request.clone() };
        // The call changes nothing, so it may be repeated after any failure.
        let failed = |status: tonic::Status| FailedAttempt::status(&status, false);
        let mut replies = self.inner.channels.scans(&address).names(request).await.map_err(failed)?.into_inner();
        let mut names = Vec::new();
        while let Some(part) = replies.message().await.map_err(failed)? {
            names.extend(part.names);
            if part.end {
                return Ok(names);
            }
        }
        Err(FailedAttempt { failure: Failure::new(Code::Unreachable, "a node's answer broke off"), leader: None })
    }
}
