//! Reads from shards. There is one stream to each node, so that HTTP/2's flow control limits the data that waits for
//! the slowest.
//!
//! An answer is never returned before it is confirmed, either by its node or by the votes in the replies of the nodes
//! that were asked together. With a staleness bound, each node vouches for its own answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{try_join, try_join_all};
use futures::{FutureExt, TryFutureExt};
use meridian_env::{Clock, Context, Instant, deadline};
use meridian_proto::{failure_of, v1};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, GroupId, Kind, NodeId, ReplicaId, ShardId, Witness};

use crate::cluster::map::Map;
use crate::cluster::scan_stream::ScanStream;
use crate::cluster::votes::Votes;
use crate::cluster::{AttemptLimit, Cluster, FailedRead, removed};

/// Interval at which a node reports that it is at work on a scan. Several reports fit into the time after which it
/// would count as silent.
pub(crate) const SIGN_EVERY_MS: u32 = 100;
/// Time for which the version of the catalogue is asked for by a call of its own, once scans could not confirm it.
const APART_FOR: Duration = Duration::from_mins(1);

/// The answer of one or several shards of one node, as it arrives.
#[derive(Debug)]
pub struct Scan {
    /// Shards that answer, each with the position up to which it sees its log.
    pub witnesses: Vec<Witness>,
    /// Counts only once the answer is confirmed.
    report: v1::ReadReport,
    /// Leaderships that must still be confirmed.
    claims: Vec<v1::Claim>,
    /// Votes that the node reported on the shards of other nodes.
    votes: Vec<v1::HeldVote>,
    /// Version of the catalogue, if it was asked for and this node may tell it.
    catalogue: Option<CatalogueRead>,
    /// Tags of the measurement, if they were asked for.
    tags: Option<v1::MeasurementTags>,
    /// The first part, which came together with them.
    first: Option<v1::ScanReply>,
    /// True once the last part has come.
    ended: bool,
    replies: ScanStream,
    clock: Arc<dyn Clock>,
    /// `None` if the caller bounds its own waits.
    deadline: Option<Instant>,
    /// Counts the bytes of the batches, for the caller.
    received_bytes: Option<Arc<AtomicU64>>,
}

/// A version of the catalogue that holds everything acknowledged before the call.
#[derive(Debug)]
struct CatalogueRead {
    version: u64,
    /// Leadership that must still be confirmed.
    claim: Option<v1::Claim>,
}

/// Question to the nodes.
#[derive(Clone, Copy)]
struct Question<'a> {
    database: DatabaseId,
    /// A plan as `crates/query` encodes it.
    plan: &'a Bytes,
    /// True if the version of the catalogue is asked for as well.
    catalogue: bool,
    /// True if the tags of the plan's measurement are asked for instead of its rows.
    tags_only: bool,
    /// True if one more node is asked for its votes, so that no leader need confirm itself.
    has_extra_voter: bool,
}

impl<'a> Question<'a> {
    fn new(database: DatabaseId, plan: &'a Bytes) -> Self {
        Self { database, plan, catalogue: false, tags_only: false, has_extra_voter: false }
    }
}

impl Scan {
    /// Returns the tags that the measurement has in the shards of all scans, if each has brought them.
    #[doc(hidden)]
    pub fn tags_of(scans: &[Self]) -> Option<BTreeSet<String>> {
        let tags: Option<Vec<_>> = scans.iter().map(|scan| scan.tags.as_ref()).collect();
        tags.map(|all| all.into_iter().flat_map(|of_node| &of_node.tags).cloned().collect())
    }

    /// Returns the next batch, as `crates/query` encodes it. `None` when the answer is complete.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        while !self.ended {
            let part = match self.first.take() {
                Some(part) => part,
                None => self.part().await?,
            };
            self.ended = part.end;
            if !part.batch.is_empty() {
                self.received_bytes
                    .iter()
                    .for_each(|sum| _ = sum.fetch_add(part.batch.len() as u64, Ordering::Relaxed));
                return Ok(Some(part.batch));
            }
        }
        Ok(None)
    }

    /// True if the last batch has been returned.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.ended
    }

    /// Lets the rest of the answer take any time, for a caller whose deadline moves.
    #[doc(hidden)]
    pub fn lift_deadline(&mut self) {
        self.deadline = None;
    }

    /// Adds the size of each batch to `sum`.
    #[doc(hidden)]
    pub fn count_bytes_in(&mut self, sum: &Arc<AtomicU64>) {
        self.received_bytes = Some(Arc::clone(sum));
    }

    async fn part(&mut self) -> Result<v1::ScanReply, Failure> {
        let next = match self.deadline {
            Some(at) => deadline(&*self.clock, at, self.replies.message()).await,
            None => Ok(self.replies.message().await),
        };
        let late = |_| Failure::new(Code::Unreachable, "the answer did not arrive before the deadline");
        let reply = next.map_err(late)?.map_err(|status| failure_of(&status, false))?;
        let cut = || Failure::new(Code::Unreachable, "a node's response was truncated");
        reply.ok_or_else(cut)
    }
}

impl Cluster {
    /// Starts linearizable reads of shards, in one call to each node that leads some of them. If such a call fails
    /// because a leader has moved or is silent, each of its shards is asked alone. The plan is as `crates/query`
    /// encodes it.
    ///
    /// Each node also reports how its replicas of the other shards have voted since, and so does one more node if that
    /// completes the majorities. A leader whose vote is not confirmed by a majority is asked again, and then asks the
    /// other replicas itself.
    ///
    /// [`Cluster::within`] allows staleness, and [`Cluster::covering`] checks that no shard is missing.
    pub async fn scan(
        &self,
        context: &Context,
        shards: &[ShardId],
        database: DatabaseId,
        plan: &Bytes,
    ) -> Result<Vec<Scan>, Failure> {
        Ok(self.scan_confirmed(context, shards, Question::new(database, plan)).await?.0)
    }

    /// Returns a handle whose scans also bring the tags of their measurement, for [`Scan::tags_of`].
    #[doc(hidden)]
    #[must_use]
    pub fn scanning_tags(&self) -> Self {
        Self { scans_tags: true, ..self.clone() }
    }

    /// Returns the tags of a plan's measurement, at the cost of a short scan. Returns `None` if only [`Cluster::names`]
    /// can list them.
    pub async fn scan_tags(
        &self,
        context: &Context,
        shards: &[ShardId],
        database: DatabaseId,
        plan: &Bytes,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        if self.map().cluster_version < ClusterVersion::V0_2 {
            return Ok(None);
        }
        let question = Question { tags_only: true, ..Question::new(database, plan) };
        let (scans, _) = self.scan_confirmed(context, shards, question).await?;
        Ok(Scan::tags_of(&scans))
    }

    /// Like [`Cluster::scan`], and also returns a version of the catalogue that holds everything acknowledged before
    /// the call. This takes a call of its own only if none of the nodes leads the catalogue.
    pub async fn scan_with_version(
        &self,
        context: &Context,
        shards: &[ShardId],
        database: DatabaseId,
        plan: &Bytes,
    ) -> Result<(Vec<Scan>, u64), Failure> {
        let question = |catalogue| Question { catalogue, ..Question::new(database, plan) };
        let is_bounded = self.shard_bound().is_some();
        let comes_along = if is_bounded { self.catalogue_bound().is_some() } else { self.lead_catalogue(shards) };
        if !comes_along {
            let scans = self.scan_confirmed(context, shards, question(false));
            let ((scans, _), version) = try_join(scans, self.catalogue_version(context)).await?;
            return Ok((scans, version));
        }
        match self.scan_confirmed(context, shards, question(true)).await? {
            (scans, Some(version)) => Ok((scans, version)),
            (scans, None) if is_bounded => Ok((scans, Box::pin(self.recent_version(context)).await?)),
            (scans, None) => {
                *self.inner.version_apart.lock() = Some(self.inner.env.clock.now() + APART_FOR);
                Ok((scans, self.catalogue_version(context).await?))
            }
        }
    }

    /// True if a node that is asked for these shards leads the catalogue, and these could confirm that before.
    fn lead_catalogue(&self, shards: &[ShardId]) -> bool {
        let leader = |group| self.known_leader(group).map(|(node, _)| node);
        let is_apart = self.inner.version_apart.lock().is_some_and(|until| self.inner.env.clock.now() < until);
        let Some(catalogue) = leader(GroupId::META).filter(|_| !is_apart) else { return false };
        let leaders: BTreeSet<_> = shards.iter().filter_map(|shard| leader((*shard).into())).collect();
        leaders.contains(&catalogue) || self.extra_voter(shards, &leaders) == Some(catalogue)
    }

    async fn scan_confirmed(
        &self,
        context: &Context,
        shards: &[ShardId],
        question: Question<'_>,
    ) -> Result<(Vec<Scan>, Option<u64>), Failure> {
        let (scans, version) = match self.shard_bound() {
            Some(_) => Box::pin(self.scan_replicas(context, shards, question)).await?,
            None => self.scan_leaders(context, shards, question).await?,
        };
        scans.iter().for_each(|scan| self.note_report(&scan.report));
        self.check_coverage(context).await?;
        Ok((scans, version))
    }

    async fn scan_replicas(
        &self,
        context: &Context,
        shards: &[ShardId],
        question: Question<'_>,
    ) -> Result<(Vec<Scan>, Option<u64>), Failure> {
        let scans = self.on_replicas(context, shards, AttemptLimit::WhileAtWork, |shards, node, address| {
            async move { self.scan_at(context, (&shards, &[]), question, (node, address)).await }.boxed()
        });
        let scans = scans.await?;
        // Each is within the bound, and the lowest is the first to reach this process.
        let version = scans.iter().filter_map(|scan| Some(scan.catalogue.as_ref()?.version)).min();
        Ok((scans, version))
    }

    async fn scan_leaders(
        &self,
        context: &Context,
        shards: &[ShardId],
        question: Question<'_>,
    ) -> Result<(Vec<Scan>, Option<u64>), Failure> {
        let scans = self.scans(context, shards, true, question).await?;
        let votes = Votes::of(scans.iter().flat_map(|scan| &scan.votes));
        let is_read = |read: &&CatalogueRead| read.claim.as_ref().is_none_or(|claim| votes.confirm(claim));
        let version = scans.iter().filter_map(|scan| scan.catalogue.as_ref()).find(is_read).map(|read| read.version);
        // An extra voter has read no shard.
        let answers = scans.into_iter().filter(|scan| !scan.witnesses.is_empty());
        let (mut confirmed, unconfirmed): (Vec<_>, Vec<_>) =
            answers.partition(|scan| scan.claims.iter().all(|claim| votes.confirm(claim)));
        let deposed = unconfirmed.iter().flat_map(|scan| &scan.claims).filter(|claim| !votes.confirm(claim));
        deposed.for_each(|claim| self.note_vote(claim, votes.newest(claim)));
        let again: Vec<ShardId> =
            unconfirmed.iter().flat_map(|scan| &scan.witnesses).map(|witness| witness.shard).collect();
        if !again.is_empty() {
            confirmed.extend(self.scans(context, &again, false, Question { catalogue: false, ..question }).await?);
        }
        Ok((confirmed, version))
    }

    /// One round of [`Cluster::scan`]. Each node confirms its own answer, unless `may_gather` is set and the nodes
    /// asked hold the majorities.
    async fn scans(
        &self,
        context: &Context,
        shards: &[ShardId],
        may_gather: bool,
        question: Question<'_>,
    ) -> Result<Vec<Scan>, Failure> {
        let by_leader = self.by_leader(shards);
        let asked: BTreeSet<_> = by_leader.keys().flatten().map(|(node, _)| *node).collect();
        let has_leaders = may_gather && !by_leader.contains_key(&None);
        let extra_voter = has_leaders.then(|| self.extra_voter(shards, &asked)).flatten();
        let is_gathered =
            extra_voter.is_some() || may_gather && asked.len() > 1 && self.hold_majorities(shards, &asked);
        let question = Question { has_extra_voter: extra_voter.is_some(), ..question };
        let voted = &if is_gathered { self.by_voter(shards) } else { BTreeMap::new() };
        let scans = by_leader.into_iter().map(|(leader, led)| async move {
            // A node is asked only for the votes that it has. Without any, it confirms its answer itself, unless
            // there is an extra voter.
            let voted = leader.as_ref().and_then(|(node, _)| voted.get(node)).map_or(&[][..], Vec::as_slice);
            let others = |led: &[ShardId]| Vec::from_iter(voted.iter().copied().filter(|shard| !led.contains(shard)));
            let together = match leader {
                Some(leader) if led.len() > 1 || is_gathered => {
                    self.scan_together(context, leader, (&led, &others(&led)), question).await?
                }
                _ => None,
            };
            let alone = |shard| async move { self.scan_alone(context, (shard, &others(&[shard])), question).await };
            match together {
                Some(scan) => Ok(vec![scan]),
                None => try_join_all(led.into_iter().map(alone)).await,
            }
        });
        let scans = try_join_all(scans).map_ok(|scans| scans.into_iter().flatten().collect());
        let Some(voter) = extra_voter else { return scans.await };
        let votes = self.votes_of(context, voter, voted.get(&voter).map_or(&[], Vec::as_slice), question);
        self.with_votes(scans, voter, votes).await
    }

    /// Asks a node only for its votes on some shards, and for the catalogue if the question has that.
    async fn votes_of(
        &self,
        context: &Context,
        node: NodeId,
        shards: &[ShardId],
        question: Question<'_>,
    ) -> Option<Scan> {
        let address = Arc::clone(&self.map().nodes.get(&node)?.data_address);
        let no_plan = Bytes::new();
        let call = self.scan_at(context, (&[], shards), Question { plan: &no_plan, ..question }, (node, address));
        self.try_on(context, node, AttemptLimit::ShortRead, call.err_into().boxed()).await.ok()
    }

    /// Groups shards by their last known leaders.
    pub(crate) fn by_leader(&self, shards: &[ShardId]) -> BTreeMap<Option<(NodeId, Arc<str>)>, Vec<ShardId>> {
        let mut by_leader: BTreeMap<_, Vec<ShardId>> = BTreeMap::new();
        for shard in shards {
            by_leader.entry(self.known_leader((*shard).into())).or_default().push(*shard);
        }
        by_leader
    }

    /// Returns for each node those of the shards of which it has a voter.
    fn by_voter(&self, shards: &[ShardId]) -> BTreeMap<NodeId, Vec<ShardId>> {
        let (map, mut by_voter) = (self.map(), BTreeMap::<_, Vec<ShardId>>::new());
        for (id, shard) in shards.iter().filter_map(|id| Some((id, map.shards.get(id)?))) {
            shard.replicas.values().for_each(|node| by_voter.entry(*node).or_default().push(*id));
        }
        by_voter
    }

    /// Records that a replica which claims to lead a shard may be deposed by the one that this vote is for.
    fn note_vote(&self, claim: &v1::Claim, newest: Option<u64>) {
        let (map, shard) = (self.map(), ShardId(claim.shard));
        let node = |replica| map.shards.get(&shard)?.replicas.get(&ReplicaId(replica)).copied();
        if let (Some(asked), Some(leader)) = (node(claim.replica), newest.and_then(node)) {
            self.note_leader(shard.into(), asked, Some(leader));
        }
    }

    /// True if the nodes hold more than half of the voters of each of these shards.
    pub(super) fn hold_majorities(&self, shards: &[ShardId], nodes: &BTreeSet<NodeId>) -> bool {
        let map = self.map();
        let mut known = shards.iter().filter_map(|shard| map.shards.get(shard));
        known.all(|shard| {
            let heard = shard.replicas.values().filter(|node| nodes.contains(node));
            2 * heard.count() > shard.replicas.len()
        })
    }

    /// Asks a node for several shards in one call. Returns `None` if each shard may do better alone.
    async fn scan_together(
        &self,
        context: &Context,
        (node, address): (NodeId, Arc<str>),
        (shards, others): (&[ShardId], &[ShardId]),
        question: Question<'_>,
    ) -> Result<Option<Scan>, Failure> {
        let call = self.scan_at(context, (shards, others), question, (node, address)).err_into().boxed();
        let failure = match self.try_on(context, node, AttemptLimit::WhileAtWork, call).await {
            Ok(scan) => return Ok(Some(scan)),
            Err(tried) => tried.failure,
        };
        if failure.code == Code::ColdStore || !matches!(failure.kind(), Kind::Retry | Kind::Unknown | Kind::Overloaded)
        {
            return Err(failure);
        }
        // No node has named another leader, but this one does not answer.
        if matches!(failure.code, Code::Unknown | Code::Unreachable) {
            shards.iter().for_each(|shard| self.note_leader((*shard).into(), node, None));
        }
        Ok(None)
    }

    async fn scan_alone(
        &self,
        context: &Context,
        (shard, others): (ShardId, &[ShardId]),
        question: Question<'_>,
    ) -> Result<Scan, Failure> {
        let shards = [shard];
        let call =
            |node, address| self.scan_at(context, (&shards, others), question, (node, address)).err_into().boxed();
        self.on_leader(context, shard.into(), AttemptLimit::WhileAtWork, call).await
    }

    /// Asks a node for `shards`, and for its votes on `others`, which are read from other nodes.
    async fn scan_at(
        &self,
        context: &Context,
        (shards, others): (&[ShardId], &[ShardId]),
        question: Question<'_>,
        (node, address): (NodeId, Arc<str>),
    ) -> Result<Scan, FailedRead> {
        let map = self.map();
        let clock = Arc::clone(&self.inner.env.clock);
        let request = v1::ScanRequest {
            shards: shard_refs(&map, shards)?,
            map_version: map.version,
            database: question.database.0,
            plan: question.plan.clone(),
            deadline_ms: self.ms_left(context),
            traceparent: context.traceparent().to_owned(),
            others: shard_refs(&map, others)?,
            sign_every_ms: SIGN_EVERY_MS,
            catalogue: question.catalogue,
            tags_only: question.tags_only,
            by_columns: true,
            rules: Some(self.read_rules(shards)),
            caller_confirms: question.has_extra_voter,
            with_tags: self.scans_tags,
        };
        let mut replies = self.send_scan(address, request).await?;
        let deadline = Some(context.deadline);
        let mut first = loop {
            match replies.message().await? {
                Some(sign) if sign.at_work => self.note_work(node),
                first => break first,
            }
        };
        let start = first.as_mut().and_then(|first| first.start.take()).unwrap_or_default();
        let v1::ScanStart { witnesses, claims, votes, catalogue_version, tags, report } = start;
        let (mut catalogue, claims): (Vec<_>, Vec<_>) =
            claims.into_iter().partition(|claim| claim.shard == GroupId::META.0);
        let catalogue = catalogue_version.map(|version| CatalogueRead { version, claim: catalogue.pop() });
        let report = v1::ReadReport { witnesses, ..report.unwrap_or_default() };
        let witnesses = report.witnesses.iter().copied().map(Witness::from).collect();
        let scan = Scan {
            witnesses,
            report,
            claims,
            votes,
            catalogue,
            tags,
            first,
            ended: false,
            replies,
            clock,
            deadline,
            received_bytes: None,
        };
        if scan.witnesses.iter().map(|witness| witness.shard).ne(shards.iter().copied()) {
            let failure = Failure::new(Code::Unreachable, "an answer did not begin with the witness of each shard");
            return Err(failure.into());
        }
        Ok(scan)
    }
}

/// Names shards as requests do.
pub(crate) fn shard_refs(map: &Map, shards: &[ShardId]) -> Result<Vec<v1::ShardRef>, Failure> {
    shards.iter().map(|shard| shard_ref(map, *shard)).collect()
}

pub(crate) fn shard_ref(map: &Map, shard: ShardId) -> Result<v1::ShardRef, Failure> {
    match map.shards.get(&shard) {
        Some(known) => Ok(v1::ShardRef { shard: shard.0, incarnation: known.incarnation.0 }),
        None if map.is_removed(shard) => Err(removed(shard)),
        None => Err(Failure::new(Code::NotReady, format!("{shard} is not known here yet"))),
    }
}
