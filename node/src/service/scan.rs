//! Linearizable reads of shards that this node leads. Gets the read index of each shard, opens a view of it, and runs
//! the plan over all views at the same time. The results are merged here, so the caller gets one answer for each node.
//! A caller that asks several nodes confirms the leaders itself, by the votes in their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all, try_join3};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use meridian_env::{Clock, Instant, Trace, deadline};
use meridian_proto::v1;
use meridian_raft::{FailedRead, Group, ReadError, UnconfirmedReads};
use meridian_types::{Code, DatabaseId, Failure, ShardId, Witness};
use tonic::{Status, Streaming};
use tracing::Instrument;

use super::proposal::FailureWithLeader;
use super::scan_plan::ScanPlan;
use super::scan_shard::{ScannedDatabase, ShardReader};
use super::scan_stream::stream;
use super::scan_turns::ShardScan;
use super::{not_leader, status};
use crate::node::Node;
use crate::shard::Shard;

/// Limit on the bytes of the tags that a scan lists.
const TAGS_BYTES_MAX: usize = 64 << 10;

/// Stream of the parts of an answer.
pub(super) type ReplyStream = BoxStream<'static, Result<v1::ScanReply, Status>>;

/// Answers one scan after the other, until one fails, the caller leaves, or the node ends.
pub(super) fn serve_each(node: Node, requests: Streaming<v1::ScanRequest>) -> ReplyStream {
    requests.take_until(node.closed()).and_then(move |request| serve(node.clone(), request)).try_flatten().boxed()
}

/// Answers a scan: first the witnesses, then batches as the caller takes them. If the first part takes long, sends
/// progress messages before it. Dropping the answer, or the wait for it, ends the work.
pub(super) async fn serve(node: Node, request: v1::ScanRequest) -> Result<ReplyStream, Status> {
    let trace = || Trace::named(&request.traceparent).map(tracing::field::display);
    let span = tracing::debug_span!("scan", node = %node.id, shards = request.shards.len(), trace = trace());
    let every = Duration::from_millis(request.sign_every_ms.into());
    let (clock, is_reading) = (Arc::clone(&node.env.clock), Arc::default());
    let mut answer = answer(node, request, Arc::clone(&is_reading)).instrument(span).boxed();
    if every.is_zero() {
        return answer.await.map_err(status);
    }
    match deadline(&*clock, clock.now() + every, &mut answer).await {
        Ok(answer) => answer.map_err(status),
        Err(_) => Ok(with_progress(clock, every, answer, is_reading)),
    }
}

/// Sends progress messages while shards are read, then the answer. Sends none while only the confirmation by a majority
/// is missing, because another node may lead by then.
fn with_progress(
    clock: Arc<dyn Clock>,
    every: Duration,
    answer: BoxFuture<'static, Result<ReplyStream, FailureWithLeader>>,
    is_reading: Arc<AtomicBool>,
) -> ReplyStream {
    let sign = || futures::stream::once(async { Ok(v1::ScanReply { at_work: true, ..Default::default() }) }).boxed();
    let parts = futures::stream::unfold(Some(answer), move |answer| {
        let (clock, is_reading) = (Arc::clone(&clock), Arc::clone(&is_reading));
        async move {
            let mut answer = answer?;
            loop {
                if let Ok(answer) = deadline(&*clock, clock.now() + every, &mut answer).await {
                    let refused = |refused| futures::stream::once(async { Err(status(refused)) }).boxed();
                    return Some((answer.unwrap_or_else(refused), None));
                }
                if is_reading.load(Ordering::Relaxed) {
                    return Some((sign(), Some(answer)));
                }
            }
        }
    });
    sign().chain(parts.flatten()).boxed()
}

/// Returns the answer once its first part is ready. `is_reading` is true while shards are being read. The shards are
/// read while their leaders are being confirmed. Nothing is returned before that, unless the caller confirms the
/// leaders itself.
async fn answer(
    node: Node,
    request: v1::ScanRequest,
    is_reading: Arc<AtomicBool>,
) -> Result<ReplyStream, FailureWithLeader> {
    let plain = |failure: Failure| (failure, None);
    let groups = groups_of(&node, &request.shards).map_err(plain)?;
    let plan = ScanPlan::decode(&*node.env.work, &request.plan).await.map_err(plain)?;
    let database = ScannedDatabase { id: DatabaseId(request.database), map_version: request.map_version };
    let until = node.env.clock.now() + Duration::from_millis(request.deadline_ms.into());
    let (_, unconfirmed) = Group::prepare_read(&groups, until).await.map_err(refused)?;
    let held = |other: &v1::ShardRef| node.shard(other.shard, other.incarnation).ok()?.held_vote();
    let mut votes: Vec<_> = request.others.iter().filter_map(held).collect();
    let catalogue = if request.catalogue { read_catalogue(&node, until).await } else { None };
    votes.extend(node.meta.held_vote().filter(|_| request.catalogue));
    let reader = ShardReader::new(&node, database, &plan, groups.len(), until);
    is_reading.store(true, Ordering::Relaxed);
    let scans = read(&reader, groups, request.tags_only).inspect(|_| is_reading.store(false, Ordering::Relaxed));
    let confirmed =
        |unconfirmed: UnconfirmedReads| unconfirmed.confirm().map(move |confirmed| confirmed.map_err(refused));
    // A failed scan does not end the call. Only a confirmed leader may return the failure, and a confirmation under way
    // must not be dropped.
    let (scans, claims, catalogue_version) = if request.others.is_empty() {
        let version = async {
            let (version, reads) = catalogue?;
            reads.confirm().await.ok().map(|()| version)
        };
        let (scans, (), version) = try_join3(scans.map(Ok), confirmed(unconfirmed), version.map(Ok)).await?;
        (scans, Vec::new(), version)
    } else {
        let (scans, mut claims) = (scans.await, unconfirmed.claims());
        if scans.is_err() {
            confirmed(unconfirmed).await?;
        }
        let (version, reads) = catalogue.unzip();
        claims.extend(reads.iter().flat_map(UnconfirmedReads::claims));
        (scans, claims, version)
    };
    let ShardResults { witnesses, answers, tags } = scans.map_err(plain)?;
    for Witness { shard, index, .. } in &witnesses {
        tracing::debug!(%shard, %index, "reads");
    }
    let witnesses = witnesses.into_iter().map(Into::into).collect();
    let start = v1::ScanStart { witnesses, claims, votes, catalogue_version, tags };
    Ok(stream(node.clone(), start, plan.merged(answers, request.by_columns)))
}

/// The results of all shards of a scan.
struct ShardResults {
    witnesses: Vec<Witness>,
    answers: Vec<ShardScan>,
    tags: Option<v1::MeasurementTags>,
}

/// Reads the rows of all shards at the same time, or only their tags.
async fn read(reader: &ShardReader<'_>, groups: Vec<Group<Shard>>, tags_only: bool) -> Result<ShardResults, Failure> {
    if tags_only {
        let found = try_join_all(groups.into_iter().map(|group| reader.tags(group))).await?;
        let (witnesses, tags): (_, Vec<_>) = found.into_iter().unzip();
        return Ok(ShardResults { witnesses, answers: Vec::new(), tags: united(tags) });
    }
    let found = try_join_all(groups.into_iter().map(|group| reader.rows(group))).await?;
    let (witnesses, answers): (_, Vec<_>) = found.into_iter().unzip();
    Ok(ShardResults { witnesses, answers: answers.into_iter().flatten().collect(), tags: None })
}

/// Unites the tags of several shards. Returns `None` if a shard has too many to list them, or all have together.
fn united(tags: Vec<Option<Vec<String>>>) -> Option<v1::MeasurementTags> {
    let tags: BTreeSet<String> = tags.into_iter().collect::<Option<Vec<_>>>()?.into_iter().flatten().collect();
    let fits = tags.iter().map(String::len).sum::<usize>() <= TAGS_BYTES_MAX;
    fits.then(|| v1::MeasurementTags { tags: tags.into_iter().collect(), ..Default::default() })
}

/// Returns the replicas of some shards, at least one. A shard that is named several times is read once.
pub(super) fn groups_of(node: &Node, shards: &[v1::ShardRef]) -> Result<Vec<Group<Shard>>, Failure> {
    let mut groups = BTreeMap::new();
    for asked in shards {
        groups.insert(asked.shard, node.shard(asked.shard, asked.incarnation)?);
    }
    if groups.is_empty() {
        return Err(Failure::new(Code::BadRequest, "a scan names no shard"));
    }
    Ok(groups.into_values().collect())
}

/// Returns the failure of a read that this node may not answer.
pub(super) fn refused((spec, error): FailedRead) -> FailureWithLeader {
    let shard = ShardId(spec.group.0);
    match error {
        ReadError::Moved(leader) => not_leader(&shard, leader),
        ReadError::Unconfirmed(why) => {
            (Failure::new(Code::NoLeader, format!("{shard}: {why}")).retry_after_ms(100), None)
        }
    }
}

/// Returns the version of the catalogue if this node leads it, and the confirmation that is still needed. Without one,
/// the caller asks elsewhere, so a problem of the catalogue never fails the scan of a shard.
async fn read_catalogue(node: &Node, until: Instant) -> Option<(u64, UnconfirmedReads)> {
    if !node.meta.is_leader() {
        return None;
    }
    let (_, reads) = Group::prepare_read(std::slice::from_ref(&node.meta), until).await.ok()?;
    Some((node.catalogue().version(), reads))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_listed_whole_or_not_at_all() {
        let of = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        let tags = |shards| united(shards).map(|found| found.tags);
        assert_eq!(tags(vec![of(&["host", "지역"]), of(&[]), of(&["az", "host"])]), of(&["az", "host", "지역"]));
        assert_eq!(tags(vec![of(&["host"]), None]), None);
        assert_eq!(tags(vec![of(&["host"]), of(&[&"x".repeat(TAGS_BYTES_MAX)])]), None);
    }
}
