//! Lists names of stored series, over all shards.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, TryStreamExt, stream};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, Kind, NodeId, ShardId};
use parking_lot::Mutex;

use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};
use crate::scan::{SIGN_EVERY_MS, shard_refs};
use crate::tags::ASKED_MAX;

/// Memory of a name besides its text.
const NAME_BYTES: usize = 48;

/// Check that lists may take so many bytes.
type MemoryCheck<'a> = &'a (dyn Fn(usize) -> Result<(), Failure> + Sync);

/// A request to all nodes, and the union of their answers so far. A node sends names only once it is confirmed as the
/// leader, so those of an attempt that fails later may stay.
struct NameCollector<'a> {
    request: v1::NamesRequest,
    patience: AttemptLimit,
    limits: Vec<u64>,
    /// The lists, and their memory.
    found: Mutex<(Vec<BTreeSet<String>>, usize)>,
    check: MemoryCheck<'a>,
}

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
        let list = v1::NameList { plan: plan.clone(), of: of.into(), tag: tag.to_owned(), ..Default::default() };
        let (mut lists, _) = self.name_lists(context, shards, database, vec![list], &|_| Ok(())).await?;
        Ok(lists.pop().unwrap_or_default())
    }

    /// Returns several lists and their memory, with one call to each node. A cluster below 0.3 takes only one list.
    #[doc(hidden)]
    pub async fn name_lists(
        &self,
        context: &Context,
        shards: &[ShardId],
        database: DatabaseId,
        lists: Vec<v1::NameList>,
        check: MemoryCheck<'_>,
    ) -> Result<(Vec<BTreeSet<String>>, usize), Failure> {
        let is_old = self.map().cluster_version < ClusterVersion::V0_3;
        let only = lists.first().filter(|_| is_old && lists.len() == 1).cloned().unwrap_or_default();
        let collector = NameCollector {
            // Nodes of 0.2 send no sign of work.
            patience: if is_old { AttemptLimit::Repeatable } else { AttemptLimit::WhileAtWork },
            limits: lists.iter().map(|list| list.limit.unwrap_or(u64::MAX)).collect(),
            found: Mutex::new((vec![BTreeSet::new(); lists.len()], 0)),
            check,
            request: v1::NamesRequest {
                database: database.0,
                plan: only.plan,
                of: only.of,
                tag: only.tag,
                lists,
                sign_every_ms: SIGN_EVERY_MS,
                traceparent: context.traceparent().to_owned(),
                ..Default::default()
            },
        };
        let by_leader = self.by_leader(shards).into_iter();
        let asks: Vec<_> =
            by_leader.map(|(leader, led)| Ok(self.names_of_led(context, leader, led, &collector))).collect();
        stream::iter(asks).try_buffer_unordered(ASKED_MAX).try_collect::<()>().await?;
        Ok(collector.found.into_inner())
    }

    /// Asks a node for all shards that it leads in one call. If another node may do better, asks the leader of each.
    async fn names_of_led(
        &self,
        context: &Context,
        leader: Option<(NodeId, Arc<str>)>,
        shards: Vec<ShardId>,
        collector: &NameCollector<'_>,
    ) -> Result<(), Failure> {
        if let Some((node, address)) = leader.filter(|_| shards.len() > 1) {
            let call = self.names_at(context, &shards, collector, node, address).boxed();
            match self.try_on(context, node, collector.patience, call).await {
                Err(tried) if matches!(tried.failure.kind(), Kind::Retry | Kind::Unknown) => {}
                outcome => return outcome.map_err(|tried| tried.failure),
            }
        }
        let alone = |shard: ShardId| async move {
            let shards = [shard];
            let call = |node, address| self.names_at(context, &shards, collector, node, address).boxed();
            self.on_leader(context, shard.into(), collector.patience, call).await
        };
        let asks: Vec<_> = shards.into_iter().map(|shard| Ok(alone(shard))).collect();
        stream::iter(asks).try_buffer_unordered(ASKED_MAX).try_collect().await
    }

    async fn names_at(
        &self,
        context: &Context,
        shards: &[ShardId],
        collector: &NameCollector<'_>,
        node: NodeId,
        address: Arc<str>,
    ) -> Result<(), FailedAttempt> {
        let left = context.deadline.saturating_duration_since(self.inner.env.clock.now());
        let deadline_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        let shards = shard_refs(&self.map(), shards)?;
        let request = v1::NamesRequest { shards, deadline_ms, ..collector.request.clone() };
        // The call changes nothing, so it may be repeated after any failure.
        let failed = |status: tonic::Status| FailedAttempt::status(&status, false);
        let mut replies = self.inner.channels.scans(&address).names(request).await.map_err(failed)?.into_inner();
        while let Some(part) = replies.message().await.map_err(failed)? {
            collector.add(part.names, part.lists).map_err(|failure| FailedAttempt { failure, leader: None })?;
            if part.end {
                return Ok(());
            }
            self.note_work(node);
        }
        Err(FailedAttempt { failure: Failure::new(Code::Unreachable, "a node's answer broke off"), leader: None })
    }
}

impl NameCollector<'_> {
    /// Adds names to the lists with these indexes. Names without one belong to the first list.
    fn add(&self, names: Vec<String>, indexes: Vec<u32>) -> Result<(), Failure> {
        let (lists, bytes) = &mut *self.found.lock();
        for (name, index) in names.into_iter().zip(indexes.into_iter().chain(std::iter::repeat(0))) {
            let Some(list) = lists.get_mut(index as usize) else {
                return Err(Failure::new(Code::Internal, format!("a node sent list {index}, which was not asked for")));
            };
            let size = NAME_BYTES + name.len();
            if list.insert(name) {
                *bytes += size;
            }
            if list.len() as u64 > self.limits[index as usize] {
                *bytes -= list.pop_last().map_or(0, |last| NAME_BYTES + last.len());
            }
        }
        (self.check)(*bytes)
    }
}
