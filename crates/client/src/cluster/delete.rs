//! Deletes rows of one shard.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, RequestId, ShardId, Timestamp, Witness};

use crate::cluster::propose::incarnation_of;
use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};

/// A delete in one shard.
#[derive(Clone, Debug)]
pub struct Deletion {
    /// Shard that holds the rows.
    pub shard: ShardId,
    /// Database of the rows.
    pub database: DatabaseId,
    /// Id of the request.
    pub request: RequestId,
    /// Lowest seq of the session that is still pending.
    pub pending_from: u64,
    /// Rows to delete: a selection as `crates/query` encodes it.
    pub selection: Bytes,
}

impl Cluster {
    /// Deletes rows in their shard, at most once, whatever breaks on the way. Returns by the context's deadline.
    pub async fn delete(&self, context: &Context, deletion: Deletion) -> Result<Witness, Failure> {
        self.delete_routed(context, deletion, None).await.map(|(witness, _)| witness)
    }

    /// Like [`Cluster::delete`], by a map whose newest epoch begins at `newest_border`. Also returns that border of the
    /// first request with this id.
    #[doc(hidden)]
    pub async fn delete_routed(
        &self,
        context: &Context,
        deletion: Deletion,
        newest_border: Option<Timestamp>,
    ) -> Result<(Witness, Option<Timestamp>), Failure> {
        let group = deletion.shard.into();
        let deletion = &deletion;
        let call = |_, address| self.delete_at(context, deletion, newest_border, address).boxed();
        self.on_leader(context, group, AttemptLimit::Repeatable, call).await
    }

    async fn delete_at(
        &self,
        context: &Context,
        deletion: &Deletion,
        newest_border: Option<Timestamp>,
        address: Arc<str>,
    ) -> Result<(Witness, Option<Timestamp>), FailedAttempt> {
        let map = self.map();
        let request = v1::ShardDelete {
            shard: deletion.shard.0,
            incarnation: incarnation_of(&map, deletion.shard)?,
            map_version: map.version,
            database: deletion.database.0,
            request: Some(deletion.request.into()),
            pending_from: deletion.pending_from,
            selection: deletion.selection.clone(),
            deadline_ms: self.ms_left(context),
            traceparent: context.traceparent().to_owned(),
            cluster_version: map.cluster_version.number(),
            knows_seals: true,
            newest_border: newest_border.map(Timestamp::nanos),
        };
        let mut client = self.inner.channels.shards(&address);
        let reply = client.delete(request).await.map_err(|status| FailedAttempt::status(&status, true))?.into_inner();
        match (reply.witness, reply.newest_border.map(Timestamp::new).transpose()) {
            (Some(witness), Ok(border)) => Ok((witness.into(), border)),
            _ => {
                let failure = Failure::new(Code::Internal, "a shard's reply has no witness, or a border out of range");
                Err(FailedAttempt { failure, leader: None })
            }
        }
    }
}
