//! Lists names of stored series, over all shards.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, TryFutureExt, TryStreamExt, stream};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, Kind, NodeId, ShardId};
use parking_lot::Mutex;

use crate::cluster::scan::{SIGN_EVERY_MS, shard_refs};
use crate::cluster::tags::ASKED_MAX;
use crate::cluster::{AttemptLimit, Cluster, FailedRead};

/// Memory of a name besides its text.
const NAME_BYTES: usize = 48;

/// Check that lists may take so many bytes.
type MemoryCheck<'a> = &'a (dyn Fn(usize) -> Result<(), Failure> + Sync);

/// Receiver of the parts of a listing.
type PartSink<'a> = &'a (dyn Fn(v1::NamesReply) -> Result<(), Failure> + Sync);

/// A request to all nodes. A node sends names only once it may answer, so those of an attempt that fails later stay.
struct NameListing<'a> {
    request: v1::NamesRequest,
    patience: AttemptLimit,
    sink: PartSink<'a>,
}

/// The union of the answers so far.
struct NameCollector<'a> {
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
        let collector = NameCollector {
            limits: lists.iter().map(|list| list.limit.unwrap_or(u64::MAX)).collect(),
            found: Mutex::new((vec![BTreeSet::new(); lists.len()], 0)),
            check,
        };
        self.list_names(context, shards, database, lists, &|part| collector.add(part.names, part.lists)).await?;
        Ok(collector.found.into_inner())
    }

    /// Hands the names of one list to `visit` as they arrive, in no order and perhaps repeatedly. Keeps none of them.
    #[doc(hidden)]
    pub async fn visit_names(
        &self,
        context: &Context,
        shards: &[ShardId],
        database: DatabaseId,
        list: v1::NameList,
        visit: &(dyn Fn(Vec<String>) -> Result<(), Failure> + Sync),
    ) -> Result<(), Failure> {
        self.list_names(context, shards, database, vec![list], &|part| visit(part.names)).await
    }

    async fn list_names(
        &self,
        context: &Context,
        shards: &[ShardId],
        database: DatabaseId,
        lists: Vec<v1::NameList>,
        sink: PartSink<'_>,
    ) -> Result<(), Failure> {
        let is_old = self.map().cluster_version < ClusterVersion::V0_3;
        let only = lists.first().filter(|_| is_old && lists.len() == 1).cloned().unwrap_or_default();
        let listing = &NameListing {
            // Nodes of 0.2 send no sign of work.
            patience: if is_old { AttemptLimit::ShortRead } else { AttemptLimit::WhileAtWork },
            sink,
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
        if self.shard_bound().is_some() {
            let listed = self.on_replicas(context, shards, listing.patience, |shards, node, address| {
                async move { self.names_at(context, &shards, listing, node, address).await }.boxed()
            });
            listed.await?;
        } else {
            let by_leader = self.by_leader(shards).into_iter();
            let asks: Vec<_> =
                by_leader.map(|(leader, led)| Ok(self.names_of_led(context, leader, led, listing))).collect();
            stream::iter(asks).try_buffer_unordered(ASKED_MAX).try_collect::<()>().await?;
        }
        self.check_coverage(context).await
    }

    /// Asks a node for all shards that it leads in one call. If another node may do better, asks the leader of each.
    async fn names_of_led(
        &self,
        context: &Context,
        leader: Option<(NodeId, Arc<str>)>,
        shards: Vec<ShardId>,
        listing: &NameListing<'_>,
    ) -> Result<(), Failure> {
        if let Some((node, address)) = leader.filter(|_| shards.len() > 1) {
            let call = self.names_at(context, &shards, listing, node, address).err_into().boxed();
            match self.try_on(context, node, listing.patience, call).await {
                Err(tried) if tried.failure.code == Code::ColdStore => return Err(tried.failure),
                Err(tried) if matches!(tried.failure.kind(), Kind::Retry | Kind::Unknown) => {}
                outcome => return outcome.map_err(|tried| tried.failure),
            }
        }
        let alone = |shard: ShardId| async move {
            let shards = [shard];
            let call = |node, address| self.names_at(context, &shards, listing, node, address).err_into().boxed();
            self.on_leader(context, shard.into(), listing.patience, call).await
        };
        let asks: Vec<_> = shards.into_iter().map(|shard| Ok(alone(shard))).collect();
        stream::iter(asks).try_buffer_unordered(ASKED_MAX).try_collect().await
    }

    async fn names_at(
        &self,
        context: &Context,
        shards: &[ShardId],
        listing: &NameListing<'_>,
        node: NodeId,
        address: Arc<str>,
    ) -> Result<(), FailedRead> {
        let request = v1::NamesRequest {
            shards: shard_refs(&self.map(), shards)?,
            deadline_ms: self.ms_left(context),
            rules: Some(self.read_rules(shards)),
            ..listing.request.clone()
        };
        let mut replies = self.inner.channels.scans(&address).names(request).await?.into_inner();
        while let Some(part) = replies.message().await? {
            part.report.iter().for_each(|report| self.note_report(report));
            let is_last = part.end;
            (listing.sink)(part)?;
            if is_last {
                return Ok(());
            }
            self.note_work(node);
        }
        Err(Failure::new(Code::Unreachable, "a node's response was truncated").into())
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
