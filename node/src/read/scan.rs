//! Scans of shards on this node. Checks that each replica may answer, opens a view of it, and runs the plan over all
//! views at the same time. The results are merged here, so the caller gets one answer for each node. A caller that asks
//! several leaders confirms them itself, by the votes in their answers.

mod plan; // both kinds of plans
mod shard; // views and first slices
mod split; // one shard on several threads
mod steps; // plans with steps
mod stream; // sends the answer
pub(super) mod turns; // one slice at a time

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all, try_join3};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use meridian_env::{Clock, Instant, Trace, TraceSpan, deadline, trace_span};
use meridian_proto::{status_of, v1};
use meridian_raft::{Group, UnconfirmedReads};
use meridian_shard::Shard;
use meridian_types::{DatabaseId, Failure, Witness};
use tonic::{Status, Streaming};
use tracing::Instrument;

use self::plan::ScanPlan;
use self::shard::{ScannedDatabase, ShardReader};
use self::stream::stream;
use self::turns::ShardScan;
use super::ReadPath;
use super::rules::{PreparedRead, ReadRules, ViewPosition, confirm_leaders, report};
use crate::call::deadline_in;
use crate::meta::MetaReplica;

/// Limit on the bytes of the tags that a scan lists.
const TAGS_BYTES_MAX: usize = 64 << 10;

/// Stream of the parts of an answer.
pub(super) type ReplyStream = BoxStream<'static, Result<v1::ScanReply, Status>>;

/// Answers one scan after the other, until one fails, the caller leaves, or the node ends.
pub(crate) fn serve_each(reads: ReadPath, requests: Streaming<v1::ScanRequest>) -> ReplyStream {
    requests
        .take_until(reads.process.closed())
        .and_then(move |request| serve(reads.clone(), request))
        .try_flatten()
        .boxed()
}

/// Answers a scan: first the witnesses, then batches as the caller takes them. If the first part takes long, sends
/// progress messages before it. Dropping the answer, or the wait for it, ends the work.
pub(crate) async fn serve(reads: ReadPath, request: v1::ScanRequest) -> Result<ReplyStream, Status> {
    let trace = Trace::named(&request.traceparent);
    let shards = request.shards.len();
    let node = reads.process.id;
    let span = tracing::debug_span!("scan", %node, shards, trace = trace.as_ref().map(tracing::field::display));
    let traced = trace_span!(&reads.env, trace.as_ref(), "scan", otel.kind = "server", %node, shards);
    let every = Duration::from_millis(request.sign_every_ms.into());
    let clock = Arc::clone(&reads.env.clock);
    let is_working = Arc::default();
    let mut answer = answer(reads, request, Arc::clone(&is_working), traced).instrument(span).boxed();
    if every.is_zero() {
        return answer.await;
    }
    match deadline(&*clock, clock.now() + every, &mut answer).await {
        Ok(answer) => answer,
        Err(_) => Ok(with_progress(clock, every, answer, is_working)),
    }
}

/// Sends progress messages while the plan is decoded and the shards are read, then the answer. Sends none while only
/// the confirmation by a majority is missing, because another node may lead by then.
fn with_progress(
    clock: Arc<dyn Clock>,
    every: Duration,
    answer: BoxFuture<'static, Result<ReplyStream, Status>>,
    is_working: Arc<AtomicBool>,
) -> ReplyStream {
    let sign = || futures::stream::once(async { Ok(v1::ScanReply { at_work: true, ..Default::default() }) }).boxed();
    let parts = futures::stream::unfold(Some(answer), move |answer| {
        let clock = Arc::clone(&clock);
        let is_working = Arc::clone(&is_working);
        async move {
            let mut answer = answer?;
            loop {
                if let Ok(answer) = deadline(&*clock, clock.now() + every, &mut answer).await {
                    let refused = |refused| futures::stream::once(async { Err(refused) }).boxed();
                    return Some((answer.unwrap_or_else(refused), None));
                }
                if is_working.load(Ordering::Relaxed) {
                    return Some((sign(), Some(answer)));
                }
            }
        }
    });
    sign().chain(parts.flatten()).boxed()
}

/// Returns the answer once its first part is ready. `is_working` is true while the plan is being decoded, or shards
/// are being read. The shards are read while their leaders are being confirmed. Nothing is returned before that, unless
/// the caller confirms the leaders itself.
async fn answer(
    reads: ReadPath,
    request: v1::ScanRequest,
    is_working: Arc<AtomicBool>,
    traced: TraceSpan,
) -> Result<ReplyStream, Status> {
    let rules = ReadRules::new(request.rules.as_ref());
    if request.shards.is_empty() && request.caller_confirms {
        return Ok(votes_alone(&reads, &request, &rules).await);
    }
    // A long pattern takes seconds to compile, and may have to wait for a thread.
    is_working.store(true, Ordering::Relaxed);
    let plan = ScanPlan::decode(&reads, &request.plan).await.map_err(|failure| status_of(&failure))?;
    is_working.store(false, Ordering::Relaxed);
    let database = ScannedDatabase {
        id: DatabaseId(request.database),
        map_version: request.map_version,
        rules: rules.for_views(),
    };
    let until = reads.env.clock.now() + Duration::from_millis(request.deadline_ms.into());
    let PreparedRead { groups, staleness, unconfirmed } =
        rules.prepare(&reads.replicas, &request.shards, until).await?;
    let catalogue = if request.catalogue { read_catalogue(&reads.meta, &rules, until).await } else { None };
    let staleness = catalogue.as_ref().map_or(staleness, |read| read.staleness.max(staleness));
    let votes = held_votes(&reads, &request);
    let reader = ShardReader::new(&reads, database, &plan, groups.len(), until, &traced);
    is_working.store(true, Ordering::Relaxed);
    let scans = read(&reader, groups, &request).inspect(|_| is_working.store(false, Ordering::Relaxed));
    // A failed scan does not end the call. Only a confirmed leader may return the failure, and a confirmation under way
    // must not be dropped.
    let (scans, claims, catalogue_version) = if request.others.is_empty() && !request.caller_confirms {
        let version = async {
            let CatalogueRead { version, unconfirmed, .. } = catalogue?;
            confirm_leaders(unconfirmed).await.ok().map(|()| version)
        };
        let (scans, (), version) = try_join3(scans.map(Ok), confirm_leaders(unconfirmed), version.map(Ok)).await?;
        (scans, Vec::new(), version)
    } else {
        let scans = scans.await;
        let of_catalogue = catalogue.iter().flat_map(|read| &read.unconfirmed);
        let claims = unconfirmed.iter().chain(of_catalogue).flat_map(UnconfirmedReads::claims).collect();
        if scans.is_err() {
            confirm_leaders(unconfirmed).await?;
        }
        (scans, claims, catalogue.map(|read| read.version))
    };
    let ShardResults { positions, answers, tags } = scans.map_err(|failure| status_of(&failure))?;
    for Witness { shard, index, .. } in positions.iter().map(|position| position.witness) {
        tracing::debug!(%shard, %index, "reads");
    }
    let mut report = report(staleness, positions);
    let witnesses = std::mem::take(&mut report.witnesses);
    let start = v1::ScanStart { witnesses, claims, votes, catalogue_version, tags, report: Some(report) };
    Ok(stream(reads.clone(), start, plan.merged(answers, request.by_columns), traced.clone()))
}

/// Answers a caller that reads from other nodes, and needs this one only to confirm them.
async fn votes_alone(reads: &ReadPath, request: &v1::ScanRequest, rules: &ReadRules) -> ReplyStream {
    let until = deadline_in(&reads.env, request.deadline_ms);
    let catalogue = if request.catalogue { read_catalogue(&reads.meta, rules, until).await } else { None };
    let start = v1::ScanStart {
        claims: catalogue.iter().flat_map(|read| &read.unconfirmed).flat_map(UnconfirmedReads::claims).collect(),
        votes: held_votes(reads, request),
        catalogue_version: catalogue.map(|read| read.version),
        ..Default::default()
    };
    futures::stream::iter([Ok(v1::ScanReply { start: Some(start), end: true, ..Default::default() })]).boxed()
}

/// Returns the votes of this node's replicas by which the caller confirms other nodes.
fn held_votes(reads: &ReadPath, request: &v1::ScanRequest) -> Vec<v1::HeldVote> {
    let held = |other: &v1::ShardRef| reads.replicas.shard(other.shard, other.incarnation).ok()?.held_vote();
    let of_catalogue = request.catalogue.then(|| reads.meta.group.held_vote()).flatten();
    request.others.iter().filter_map(held).chain(of_catalogue).collect()
}

/// The version of this node's catalogue, for the answer to a scan.
struct CatalogueRead {
    version: u64,
    staleness: Duration,
    unconfirmed: Option<UnconfirmedReads>,
}

/// The results of all shards of a scan.
struct ShardResults {
    positions: Vec<ViewPosition>,
    answers: Vec<ShardScan>,
    tags: Option<v1::MeasurementTags>,
}

/// Reads the rows of all shards at the same time, their tags, or both.
async fn read(
    reader: &ShardReader<'_>,
    groups: Vec<Group<Shard>>,
    request: &v1::ScanRequest,
) -> Result<ShardResults, Failure> {
    let mut tags = None;
    if request.tags_only || request.with_tags {
        let found = try_join_all(groups.iter().map(|group| reader.tags(group.clone()))).await?;
        let (positions, of_shards): (_, Vec<_>) = found.into_iter().unzip();
        tags = united(of_shards);
        if request.tags_only {
            return Ok(ShardResults { positions, answers: Vec::new(), tags });
        }
    }
    let found = try_join_all(groups.into_iter().map(|group| reader.rows(group))).await?;
    let (positions, answers): (_, Vec<_>) = found.into_iter().unzip();
    Ok(ShardResults { positions, answers: answers.into_iter().flatten().collect(), tags })
}

/// Unites the tags of several shards. Returns `None` if a shard has too many to list them, or all have together.
fn united(tags: Vec<Option<Vec<String>>>) -> Option<v1::MeasurementTags> {
    let tags: BTreeSet<String> = tags.into_iter().collect::<Option<Vec<_>>>()?.into_iter().flatten().collect();
    let fits = tags.iter().map(String::len).sum::<usize>() <= TAGS_BYTES_MAX;
    fits.then(|| v1::MeasurementTags { tags: tags.into_iter().collect(), ..Default::default() })
}

/// Returns the version of the catalogue if this node may tell it. Without one, the caller asks elsewhere, so a problem
/// of the catalogue never fails the scan of a shard.
async fn read_catalogue(meta: &MetaReplica, rules: &ReadRules, until: Instant) -> Option<CatalogueRead> {
    if let Some(max_staleness) = rules.max_staleness {
        let staleness = meta.group.staleness().filter(|staleness| *staleness <= max_staleness)?;
        return Some(CatalogueRead { version: meta.catalogue().version(), staleness, unconfirmed: None });
    }
    if !meta.is_leader() {
        return None;
    }
    let (_, reads) = Group::prepare_read(std::slice::from_ref(&meta.group), until).await.ok()?;
    Some(CatalogueRead { version: meta.catalogue().version(), staleness: Duration::ZERO, unconfirmed: Some(reads) })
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
