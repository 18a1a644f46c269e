//! The write path, shared by HTTP and gRPC: rows are checked and encoded as frames, each frame is proposed to its
//! shard, and the outcomes of all shards become one answer.
//!
//! Reports success only after every shard has stored its part. Never reports that nothing was stored if a shard may
//! have stored its part.

mod attempts; // rows that are routed again, pure
mod combine; // small writes that share frames
mod company; // whether small writes wait for others, pure
mod encoded_frame; // a frame with its cached series, pure
mod exemplars; // exemplars of samples
mod frames; // frames that clients have encoded
mod head; // texts that name series
mod metadata; // descriptions of metrics
mod new_fields; // fields that must be registered first, pure
mod output; // rows that the router has computed
mod prepare; // rows to frames, pure
mod propose; // sends frames to their shards
mod refused; // refused rows with their reasons
mod samples; // writes of Prometheus and OpenTelemetry
mod schemas; // numbers for equal lists of fields
mod series_cache; // parsed series
mod series_limit; // series that shards refuse
mod sessions; // request ids of this router
mod shard_batch; // rows of one shard, pure
mod shard_samples; // samples of one shard, pure
mod source; // rows of a request
mod split; // frames of clients by shard, pure
mod target; // the database, created if needed
mod verdict; // outcomes of all shards, pure

use std::sync::Arc;
use std::time::Duration;

use meridian_client::{Cluster, Database, Map, PlausibleTime, Sessions};
use meridian_env::{Class, Context, Env, run};
use meridian_proto::v1;
use meridian_types::{Access, Code, Failure, MemoryBudget, SeriesNumber, ShardId, Timestamp, Witness};
use tracing::{Instrument, Span};

use crate::auth::{Authorizer, RequestContext};
use crate::catalogue::CatalogueService;
use crate::config::LiveConfig;
use crate::database_limits::PointRates;
use crate::metrics::{Metrics, outcome_of};
use crate::process::Process;
use attempts::WriteAttempts;
use combine::Combiners;
use metadata::MetadataCache;
use new_fields::NewFields;
use prepare::{Prepared, Rules, prepare};
use series_cache::SeriesCache;
use target::{Route, earliest, latest};
use verdict::AllStored;

pub(crate) use crate::idempotency::RequestIds;
pub(crate) use output::AdmittedCommit;
#[cfg(test)]
pub(crate) use refused::RowError;
pub(crate) use refused::{Cause, Refusal, RefusedRows};
pub(crate) use samples::{SampleSummary, is_retryable};
pub(crate) use sessions::with_own_id;
pub(crate) use source::Source;
pub(crate) use verdict::{badness, of_shard};

/// Requests above this size are parsed by worker threads. Smaller ones are parsed on the thread of their connection.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// Longest wait for the newest map before rows are refused by the one at hand.
const REFRESH_MAX: Duration = Duration::from_secs(2);
/// Longest time by which a client's session may be ahead of this router's clock. Shards allow twice as much, for
/// routers whose clocks differ from theirs. Shards evict sessions by their time of birth, so those of a client with a
/// fast clock would outlive all others.
const ROUTER_SESSION_AHEAD_NANOS_MAX: i64 = 30 * 1_000_000_000;

/// Stores rows, for clients of any protocol and for the router's own jobs.
#[derive(Debug)]
pub(crate) struct WritePath {
    env: Env,
    config: Arc<LiveConfig>,
    cluster: Cluster,
    metrics: Arc<Metrics>,
    auth: Arc<Authorizer>,
    catalogue: Arc<CatalogueService>,
    /// Request ids for the requests that come without one.
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) budget: MemoryBudget,
    pub(crate) series_cache: Arc<SeriesCache>,
    metadata_cache: Arc<MetadataCache>,
    combiners: Combiners,
    rates: PointRates,
}

/// The rows of a request, and where they go.
#[derive(Debug)]
struct WriteRequest<'a> {
    database: &'a str,
    source: Source,
    ids: RequestIds,
    /// Time at which the request arrived.
    clock: PlausibleTime,
    origin: WriteOrigin,
}

/// The source of a write's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WriteOrigin {
    Client,
    Statement,
    /// A commit in SQL, which has passed the limits of its database as a whole.
    AdmittedCommit,
}

/// Result of a write in which no shard failed. Some or all rows may have been refused.
#[derive(Debug)]
pub(crate) struct WriteSummary {
    /// Number of field values.
    pub(crate) points: u64,
    /// One witness for each shard that stored something, in order.
    pub(crate) witnesses: Vec<Witness>,
    /// Number of values that a later row of the request replaced.
    pub(crate) replaced: u64,
    /// Refused rows.
    pub(crate) refused: RefusedRows,
    /// Number of rows in the request.
    pub(crate) rows: u64,
    /// Numbers of the series that the frame names by key, each with its shard. For frames that the client has encoded.
    pub(crate) series: Vec<(ShardId, SeriesNumber)>,
    /// Times at which the shards change, and with them these numbers.
    pub(crate) borders: Vec<v1::EpochBorder>,
}

/// The result of a write, as logs and metrics see it.
pub(crate) trait WriteCounts {
    /// Returns the numbers of stored field values and of refusals.
    fn points_and_refusals(&self) -> (u64, u64);

    /// Returns the reasons of the first refusals, or an empty text.
    fn reasons(&self) -> String;
}

impl WriteCounts for WriteSummary {
    fn points_and_refusals(&self) -> (u64, u64) {
        (self.points, self.refused.total())
    }

    fn reasons(&self) -> String {
        self.refused.first().first().map(|refusal| refusal.reason.clone()).unwrap_or_default()
    }
}

/// A failed write, with the rows that were refused before it failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FailedWrite {
    pub(crate) failure: Failure,
    /// Refused rows. They are not stored, whatever the outcome of the others.
    pub(crate) refused: RefusedRows,
    /// Number of rows in the request.
    pub(crate) rows: u64,
}

impl From<Failure> for FailedWrite {
    fn from(failure: Failure) -> Self {
        Self { failure, refused: RefusedRows::default(), rows: 0 }
    }
}

impl WritePath {
    pub(crate) fn new(process: &Process, auth: &Arc<Authorizer>, catalogue: &Arc<CatalogueService>) -> Self {
        let Process { env, config, budget, cluster, metrics, panics, .. } = process.clone();
        let memory_bytes = usize::try_from(config.memory_limit_bytes).unwrap_or(usize::MAX);
        let (auth, catalogue) = (Arc::clone(auth), Arc::clone(catalogue));
        Self {
            sessions: Arc::new(Sessions::new(&env)),
            budget: budget.writes,
            series_cache: Arc::new(SeriesCache::for_memory(&env.rng, memory_bytes, budget.whole)),
            metadata_cache: Arc::new(MetadataCache::new(&env.rng)),
            combiners: Combiners::new(&process.env, panics),
            rates: PointRates::default(),
            env,
            config,
            cluster,
            metrics,
            auth,
            catalogue,
        }
    }

    /// Counts and logs a write of any protocol.
    pub(crate) async fn counted<T: WriteCounts, E: Into<FailedWrite>>(
        &self,
        endpoint: &'static str,
        WriteSpans { span, traced }: WriteSpans,
        writing: impl Future<Output = Result<T, E>>,
    ) -> Result<T, FailedWrite> {
        let mut in_flight = self.metrics.begin(endpoint);
        let started = self.env.clock.now();
        let result = writing.instrument(span.clone()).await.map_err(Into::into);
        let counts = result.as_ref().map(T::points_and_refusals);
        let outcome = match counts {
            Ok((_, 1..)) => "partial",
            Ok(_) => "ok",
            Err(failed) => outcome_of(&failed.failure),
        };
        span.in_scope(|| match counts {
            Err(FailedWrite { failure, refused, .. }) => {
                let (code, why, refused) = (failure.code, &*failure.message, refused.total());
                tracing::info!(outcome, %code, why, refused, "refused");
            }
            Ok((points, 0)) => tracing::debug!(outcome, points, refused = 0, "stored"),
            // Many senders never show the answer.
            Ok((points, refused)) => {
                let why = result.as_ref().map(T::reasons).unwrap_or_default();
                tracing::info!(outcome, points, refused, why, "refused in part");
            }
        });
        counts.err().iter().for_each(|failed| traced.fail(&failed.failure));
        in_flight.done(outcome);
        self.metrics.write_took(self.env.clock.now() - started);
        result
    }

    /// Refuses a write before its rows are read: for its caller, or for the rate of the database. Otherwise a mistake
    /// in the rows would tell a caller without the role whether the database exists.
    pub(crate) async fn admit_write(&self, context: &RequestContext, database: &str) -> Result<(), Failure> {
        let map = self.cluster.map();
        if map.policies().find(database).is_err() {
            if !self.auth.roles_of(&context.caller, &map).is_ok_and(|roles| roles.is_admin) {
                Box::pin(self.auth.map_with(context, database, &[Access::Write])).await?;
            }
            return Ok(());
        }
        self.auth.authorize(&context.caller, &[Access::Write], &map, database)?;
        self.rates.admit_points(&map, database, 0, self.env.clock.now())
    }

    /// Counts the points of a write once, however many attempts it takes. Refuses it if its database is over its rate.
    fn admit_points(&self, database: &str, points: u64, attempts: &mut WriteAttempts) -> Result<(), Failure> {
        if std::mem::replace(&mut attempts.is_counted, true) {
            return Ok(());
        }
        self.rates.admit_points(&self.cluster.map(), database, points, self.env.clock.now())
    }

    /// Stores the valid rows of a request in the named database.
    pub(crate) async fn write(
        &self,
        context: &RequestContext,
        database: &str,
        source: Source,
        ids: RequestIds,
    ) -> Result<WriteSummary, FailedWrite> {
        let clock = self.cluster.clock().plausible();
        check_birth(ids, clock.latest)?;
        let request = WriteRequest { database, source, ids, clock, origin: WriteOrigin::Client };
        self.write_rest(context, &request, WriteAttempts::default()).await
    }

    /// Stores the rows that the attempts so far have left.
    async fn write_rest(
        &self,
        context: &RequestContext,
        request: &WriteRequest<'_>,
        mut attempts: WriteAttempts,
    ) -> Result<WriteSummary, FailedWrite> {
        loop {
            let (route, mut prepared) = match self.route(context, request, &attempts).await {
                Ok(routed) => routed,
                Err(failed) => return Err(FailedWrite { failure: attempts.abandon(failed.failure), ..failed }),
            };
            self.admit_points(request.database, prepared.points_total(), &mut attempts)?;
            let frames = attempts.unsettled(std::mem::take(&mut prepared.frames));
            let outcomes = self.propose(context, route, frames, request.ids).await;
            context.note_written(outcomes.iter().filter_map(|outcome| outcome.witness));
            attempts.record(route.database, request.ids, outcomes);
            if !attempts.has_stale() {
                return self.summary(prepared, attempts.verdict());
            }
        }
    }

    /// Checks and encodes the rows by one map that has their database and all their fields.
    async fn route(
        &self,
        context: &RequestContext,
        request: &WriteRequest<'_>,
        attempts: &WriteAttempts,
    ) -> Result<(Route, Prepared), FailedWrite> {
        let mut is_refreshed = false;
        let mut is_full = false;
        loop {
            let (map, database) = self.target(context, request.database, attempts).await?;
            let rules = Rules {
                registered: is_full,
                refused_series: attempts.refused_series.clone(),
                ..request.rules(map, database)
            };
            let prepared = self.prepare(&rules, &request.source).await?;
            if prepared.may_be_outdated && !is_refreshed && self.has_newer_map(context, &rules.map).await {
                is_refreshed = true;
            } else if prepared.new_fields.is_empty() {
                let mut route = rules.route();
                route.routing.is_admitted = request.origin == WriteOrigin::AdmittedCommit;
                return Ok((route, prepared));
            } else {
                let Prepared { new_fields, refused, rows, .. } = prepared;
                let registered = Box::pin(self.register(context, &rules.database, &new_fields)).await;
                is_full = registered.map_err(|failure| FailedWrite { failure, refused, rows })?;
            }
        }
    }

    /// Fetches the newest map. If the catalogue cannot be reached, the known map decides, and the write has time left.
    async fn has_newer_map(&self, context: &Context, known: &Map) -> bool {
        let now = self.env.clock.now();
        let deadline = now + REFRESH_MAX.min(context.deadline.saturating_duration_since(now) / 2);
        let newest = self.cluster.refresh(&Context { deadline, ..context.clone() }).await;
        newest.is_ok_and(|map| map.version > known.version)
    }

    /// Counts a write whose shards have all answered, and returns its result.
    fn summary(&self, prepared: Prepared, stored: Result<AllStored, Failure>) -> Result<WriteSummary, FailedWrite> {
        let Prepared { refused, rows, replaced, .. } = prepared;
        self.metrics.lines_refused.inc_by(refused.total());
        match stored {
            Ok(AllStored { points, witnesses, .. }) => {
                self.metrics.points_written.inc_by(points);
                self.metrics.points_replaced.inc_by(replaced);
                Ok(WriteSummary { points, replaced, witnesses, refused, rows, series: Vec::new(), borders: Vec::new() })
            }
            Err(failure) => Err(FailedWrite { failure, refused, rows }),
        }
    }

    async fn prepare(&self, rules: &Rules, source: &Source) -> Result<Prepared, Failure> {
        if source.bytes() <= INLINE_BYTES_MAX {
            return prepare(rules, &self.series_cache, source);
        }
        let (rules, cache, source) = (rules.clone(), Arc::clone(&self.series_cache), source.clone());
        run(&*self.env.work, Class::Parse, move || prepare(&rules, &cache, &source)).await
    }

    /// Runs a job on `bytes` bytes. Large jobs run on the threads for parsing, so that they do not delay connections.
    async fn run_job<T: Send + 'static>(&self, bytes: usize, job: impl FnOnce() -> T + Send + 'static) -> T {
        if bytes <= INLINE_BYTES_MAX { job() } else { run(&*self.env.work, Class::Parse, job).await }
    }
}

impl WriteRequest<'_> {
    fn rules(&self, map: Arc<Map>, database: Arc<Database>) -> Rules {
        let Self { ids, clock, .. } = *self;
        // A retry must be judged like the first try.
        let time = if let RequestIds::IdempotencyKey(session) = ids { session.birth.into() } else { clock };
        Rules {
            map,
            default_time: match ids {
                RequestIds::Router => Some(clock.now),
                RequestIds::IdempotencyKey(session) => Some(session.birth),
                RequestIds::Client { .. } => None,
            },
            earliest: earliest(&database, ids, clock.earliest),
            latest: latest(&database, time.latest),
            now: time.now,
            database,
            one_frame: matches!(ids, RequestIds::Client { .. }) && self.origin == WriteOrigin::Client,
            by_number: matches!(ids, RequestIds::Router),
            registered: false,
            assumes_fields: false,
            refused_series: None,
        }
    }
}

pub(crate) fn check_birth(ids: RequestIds, clock: Timestamp) -> Result<(), Failure> {
    let Some(birth) = ids.birth() else { return Ok(()) };
    if birth <= clock.saturating_add(ROUTER_SESSION_AHEAD_NANOS_MAX) {
        return Ok(());
    }
    let seconds = ROUTER_SESSION_AHEAD_NANOS_MAX / 1_000_000_000;
    let text =
        format!("the request id was made at {birth}, over {seconds} s ahead of this router's {clock}: set the clocks");
    Err(Failure::new(Code::BadRequest, text))
}

/// Error for a time that no shard of the map owns.
fn no_owner(map: &Map) -> Failure {
    Failure::new(Code::NotReady, format!("version {} of the map has no shard for this time", map.version))
}

fn over_limit(text: String) -> Failure {
    Failure::new(Code::OverLimit, text)
}

/// The spans of a write: that of its log lines, and that of its trace.
pub(crate) struct WriteSpans {
    span: Span,
    traced: meridian_env::TraceSpan,
}

pub(crate) fn write_span(endpoint: &'static str, context: &RequestContext, database: &str) -> WriteSpans {
    context.name_span("write", endpoint, database);
    let trace = context.trace.as_ref().map(tracing::field::display);
    let span = tracing::info_span!("write", endpoint, peer = %context.principal, database, trace);
    WriteSpans { span, traced: context.span.clone() }
}

#[cfg(test)]
mod tests {
    use meridian_types::{RequestId, SessionId};

    use super::*;

    #[test]
    fn a_clock_may_be_half_a_minute_ahead() {
        let at = |nanos| Timestamp::new(nanos).expect("in range");
        let clock = at(1_700_000_000_000_000_000);
        let of = |ahead| {
            let session = SessionId { birth: at(clock.nanos() + ahead), nonce: 7 };
            let exactly = RequestIds::Client { request: RequestId { session, seq: 1 }, pending_from: 0 };
            let code = |ids| check_birth(ids, clock).map_err(|failure| failure.code);
            assert_eq!(code(RequestIds::IdempotencyKey(session)), code(exactly));
            check_birth(exactly, clock)
        };
        assert_eq!(of(30_000_000_000), Ok(()));
        assert_eq!(of(-30_000_000_000_000), Ok(()), "old ids are the shards' business");
        let failure = of(30_000_000_001).expect_err("too far ahead");
        assert_eq!(failure.code, Code::BadRequest);
        assert!(failure.message.contains("over 30 s ahead"), "{failure}");
        assert_eq!(check_birth(RequestIds::Router, clock), Ok(()));
    }
}
