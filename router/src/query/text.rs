//! Queries as text, in Flux, InfluxQL and PromQL. The language asks for one thing at a time, and this module
//! gets it from the driver.
//!
//! A short answer is complete before the client gets its first byte, so that a failure still has its status.

mod catalogue; // the map of the cluster, as queries see it
mod change; // changes that statements ask for
mod explain; // what runs where
mod open_scans; // scans that a query has begun
mod sql; // SQL, which runs in other processes

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_env::Context;
use meridian_flux::FluxQuery;
use meridian_influxql::InfluxqlQuery;
use meridian_language::{Catalogue, Change, FoundRow, OutputRow, QueryHandle, QueryRun, RunRequest};
use meridian_promql::{PrometheusRequest, PromqlQuery};
use meridian_query::{RowBatch, SparseSeries};
use meridian_types::{Code, Failure, Reservation, Timestamp};
use parking_lot::Mutex;

use super::{AnswerStream, Query, QueryDriver, QueryService, QuerySummary, compute};
use crate::auth::RequestContext;
use crate::budget::{PARSED_TEXT_BYTES_MAX, counted, parsed_bytes};
use catalogue::MapCatalogue;
use open_scans::OpenScans;

pub(crate) use sql::{HeldChanges, SharedChanges, SqlAnswer, SqlPart, SqlWorkers};

/// Answers up to this size are complete before their first byte is sent.
const WHOLE_BYTES_MAX: usize = 1 << 20;
/// Up to this many rows are processed in place, because passing them to another thread would cost more.
const INLINE_ROWS_MAX: usize = 1_024;

/// A query in a language.
pub(crate) struct TextQuery {
    program: QueryProgram,
    /// True if the answer is what runs where.
    explains: bool,
    /// True if it fails in place of its first change.
    is_read_only: bool,
    /// The warnings of its statements so far.
    pub(crate) warnings: Arc<Mutex<Vec<String>>>,
    /// Counts the parameters of its request.
    _held: Option<Reservation>,
}

#[derive(Clone)]
enum QueryProgram {
    /// With the time that takes the place of the clock.
    Flux(FluxQuery, Option<Timestamp>),
    Influxql(InfluxqlQuery),
    Promql(PromqlQuery),
    PrometheusApi(PrometheusRequest),
    /// With the place for its outcome.
    Internal(Arc<dyn InternalQuery>, Arc<Mutex<InternalOutcome>>),
}

/// A query of a job of the router. It is admitted, listed and retried like that of a client.
pub(crate) trait InternalQuery: Send + Sync {
    /// Describes it for the metrics and the list of running queries.
    fn summary(&self) -> QuerySummary;

    /// True if it starts in no time.
    fn is_short(&self) -> bool {
        true
    }

    /// Starts an attempt, which begins at `now`.
    fn start(
        &self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure>;

    /// Removes the rows that must not be stored any more. Called before each write.
    fn keep_valid<'a>(
        &'a self,
        _context: &'a Context,
        _rows: &'a mut Vec<OutputRow>,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// The result of an [`InternalQuery`].
#[derive(Default, Debug)]
pub(crate) struct InternalOutcome {
    pub(crate) found: Vec<FoundRow>,
    pub(crate) rows_written: u64,
}

/// The answer to a query.
pub(crate) enum TextReply {
    Whole(Bytes),
    /// The first parts, and the channel of the others. An error there means that the answer has broken off.
    Parts(Vec<Bytes>, AnswerStream<Bytes>),
}

/// The outcome of a [`RunRequest`].
enum RunInput {
    Nothing,
    Rows(RowBatch, bool),
    Series(Vec<SparseSeries>, bool),
    /// The scan at steps has come upon native histograms.
    Histograms,
    Names(Vec<Vec<String>>),
    /// The number of rows that a write has not stored, and the first reason.
    Refused(u64, String),
    Failed(Failure),
}

impl TextQuery {
    fn new(program: QueryProgram, explains: bool) -> Self {
        Self { program, explains, is_read_only: false, warnings: Arc::default(), _held: None }
    }

    /// `now` takes the place of the clock.
    pub(crate) fn flux(query: FluxQuery, now: Option<Timestamp>, explains: bool) -> Self {
        Self::new(QueryProgram::Flux(query, now), explains)
    }

    pub(crate) fn read_only_if(self, is_read_only: bool) -> Self {
        Self { is_read_only, ..self }
    }

    /// Keeps the reservation of the request until the query ends, which may be long after its first part.
    pub(crate) fn holding(self, held: Reservation) -> Self {
        Self { _held: Some(held), ..self }
    }

    pub(crate) fn influxql(mut query: InfluxqlQuery, explains: bool) -> Self {
        // An explanation has no place for errors, and whoever asks for one does not expect a delete.
        query.is_strict |= explains;
        query.may_change &= !explains;
        Self::new(QueryProgram::Influxql(query), explains)
    }

    pub(crate) fn promql(query: PromqlQuery, explains: bool) -> Self {
        Self::new(QueryProgram::Promql(query), explains)
    }

    pub(crate) fn prometheus_api(request: PrometheusRequest) -> Self {
        Self::new(QueryProgram::PrometheusApi(request), false)
    }
}

impl TextReply {
    /// Returns the first bytes.
    pub(crate) fn start(&self) -> &[u8] {
        match self {
            Self::Whole(bytes) => bytes,
            Self::Parts(first, _) => first.first().map_or(&[], |part| part),
        }
    }
}

impl QueryProgram {
    fn summary(&self) -> QuerySummary {
        match self {
            Self::Flux(query, _) => QuerySummary::new("flux", "", &query.text, query.text.len()),
            Self::Influxql(query) => QuerySummary::new("influxql", &query.database, &query.text, query.text.len()),
            Self::Promql(query) => QuerySummary::new("promql", &query.database, &query.text, query.text.len()),
            Self::PrometheusApi(request) => {
                let text = request.describe();
                QuerySummary::new("prometheus_api", &request.database, &text, text.len())
            }
            Self::Internal(query, _) => query.summary(),
        }
    }

    /// Returns the most memory that its syntax tree and its plan take.
    fn parsed_bytes(&self) -> usize {
        parsed_bytes(match self {
            Self::Flux(FluxQuery { text, .. }, _)
            | Self::Influxql(InfluxqlQuery { text, .. })
            | Self::Promql(PromqlQuery { text, .. }) => text.len(),
            // Its selectors are texts of their own.
            Self::PrometheusApi(request) => request.describe().len().min(PARSED_TEXT_BYTES_MAX),
            Self::Internal(..) => 0,
        })
    }

    /// True if it is parsed and planned in no time.
    fn is_short(&self) -> bool {
        match self {
            Self::Influxql(query) => query.is_short(),
            Self::Promql(query) => query.is_short(),
            Self::Flux(..) | Self::PrometheusApi(_) => false,
            Self::Internal(query, _) => query.is_short(),
        }
    }

    fn start(
        self,
        catalogue: Arc<MapCatalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure> {
        match self {
            Self::Flux(query, asked_now) => query.start(catalogue, asked_now.unwrap_or(now), handle),
            Self::Influxql(query) => query.start(catalogue, now, handle),
            Self::Promql(query) => query.start(catalogue, now, handle),
            Self::PrometheusApi(request) => request.start(catalogue, handle),
            Self::Internal(query, _) => query.start(catalogue, now, handle),
        }
    }
}

impl QueryService {
    /// Answers a query in a language.
    pub(crate) async fn query_text(
        self: &Arc<Self>,
        context: RequestContext,
        query: TextQuery,
    ) -> Result<TextReply, Failure> {
        let summary = query.program.summary();
        let trace = context.trace.as_ref().map(tracing::field::display);
        let span = tracing::info_span!("ask", endpoint = summary.endpoint, trace);
        Ok(match self.start_query(context, query, summary, span, is_long).await? {
            (mut all, None) if all.len() == 1 => TextReply::Whole(all.remove(0)),
            (all, None) => TextReply::Whole(counted(&self.budget, all.concat().into())?),
            (first, Some(rest)) => TextReply::Parts(first, rest),
        })
    }

    /// Runs a query of the router's own to its end.
    pub(crate) async fn query_internal(
        self: &Arc<Self>,
        context: RequestContext,
        query: Arc<dyn InternalQuery>,
    ) -> Result<InternalOutcome, Failure> {
        let outcome = Arc::<Mutex<_>>::default();
        let program = QueryProgram::Internal(query, Arc::clone(&outcome));
        let query = TextQuery::new(program, false);
        // No part of its answer is sent, so the reply comes only at the end.
        self.query_text(context, query).await?;
        Ok(std::mem::take(&mut *outcome.lock()))
    }
}

fn is_long(parts: &[Bytes]) -> bool {
    parts.iter().map(Bytes::len).sum::<usize>() > WHOLE_BYTES_MAX
}

impl Query for TextQuery {
    type Part = Bytes;

    async fn attempt(&self, driver: &mut QueryDriver<'_, Bytes>) -> Result<(), Failure> {
        let catalogue = Arc::new(MapCatalogue::new(driver.service, &driver.context.caller, driver.map.map()));
        let now = driver.service.env.clock.wall();
        let mut run = start(driver, self.program.clone(), Arc::clone(&catalogue), now).await?;
        if let Some(time) = driver.context.caller.key.time().filter(|_| run.has_changes()) {
            run = start(driver, self.program.clone(), Arc::clone(&catalogue), time).await?;
        }
        self.warnings.lock().clear();
        if let Some(consistency) = &driver.context.consistency
            && run.has_changes()
        {
            // A delete that is planned by stale names would leave rows behind.
            consistency.scope.use_leaders();
        }
        let mut scans = OpenScans::new(self.explains);
        let mut input = RunInput::Nothing;
        loop {
            let is_quick = run.work_for(input.len()).is_some_and(|rows| rows <= INLINE_ROWS_MAX);
            let request;
            (request, run) = compute(&driver.service.env, is_quick, move || (resume(&mut *run, input), run)).await;
            self.warnings.lock().extend(run.take_warnings());
            scans.close_abandoned();
            let served = match request? {
                RunRequest::Rows(leaf) => scans.next_batch(driver, &catalogue.map(), leaf).await,
                RunRequest::Steps(leaf) => Box::pin(scans.next_series(driver, &catalogue.map(), &leaf)).await,
                RunRequest::Names(leaves) => driver.names(&catalogue.map(), leaves).await.map(RunInput::Names),
                // Whoever asks for an explanation does not expect a write.
                RunRequest::Change(_) if self.explains => Ok(RunInput::Nothing),
                RunRequest::Change(_) if self.is_read_only => {
                    return Err(Failure::new(Code::BadQuery, "this query writes rows: send it without read_only"));
                }
                RunRequest::Change(mut asked) => {
                    driver.check_map().await?;
                    if let (QueryProgram::Internal(query, _), Change::Write { rows, .. }) = (&self.program, &mut asked)
                    {
                        query.keep_valid(&driver.context(), rows).await?;
                    }
                    change(driver, &catalogue, asked).await
                }
                RunRequest::Part(_) if self.explains || matches!(self.program, QueryProgram::Internal(..)) => {
                    Ok(RunInput::Nothing)
                }
                RunRequest::Part(part) => {
                    driver.send(counted(&driver.service.budget, part.into())?).await?;
                    Ok(RunInput::Nothing)
                }
                RunRequest::End => break,
            };
            input = served.unwrap_or_else(RunInput::Failed);
        }
        *driver.usage.reported_failure.lock() = run.take_reported_failure();
        if let QueryProgram::Internal(_, outcome) = &self.program {
            *outcome.lock() = InternalOutcome { found: run.take_found(), rows_written: run.rows_written() };
        }
        match scans.explanation() {
            Some(text) => driver.send(text.into()).await,
            None => Ok(()),
        }
    }
}

impl RunInput {
    /// Returns the number of rows, values or names.
    fn len(&self) -> usize {
        match self {
            Self::Nothing | Self::Histograms | Self::Refused(..) | Self::Failed(_) => 0,
            Self::Rows(rows, _) => rows.len(),
            Self::Series(all, _) => all.iter().map(|series| series.tags.len() + series.values.len()).sum(),
            Self::Names(lists) => lists.iter().map(Vec::len).sum(),
        }
    }
}

async fn start(
    driver: &QueryDriver<'_, Bytes>,
    program: QueryProgram,
    catalogue: Arc<MapCatalogue>,
    now: Timestamp,
) -> Result<Box<dyn QueryRun>, Failure> {
    let _parsing = driver.trace_parsing();
    let handle = driver.handle.clone();
    handle.reserve(program.parsed_bytes())?;
    compute(&driver.service.env, program.is_short(), move || program.start(catalogue, now, handle)).await
}

fn resume(run: &mut dyn QueryRun, input: RunInput) -> Result<RunRequest, Failure> {
    match input {
        RunInput::Nothing => {}
        RunInput::Rows(rows, is_last) => run.rows(rows, is_last)?,
        RunInput::Series(series, is_last) => run.sparse_series(series, is_last)?,
        RunInput::Histograms => run.histograms_found()?,
        RunInput::Names(lists) => run.names(lists)?,
        RunInput::Refused(rows, reason) => run.rows_refused(rows, reason),
        RunInput::Failed(failure) => run.failed(failure)?,
    }
    run.next()
}

async fn change<T: Send>(
    driver: &mut QueryDriver<'_, T>,
    catalogue: &MapCatalogue,
    change: Change,
) -> Result<RunInput, Failure> {
    let had_changed = std::mem::replace(&mut driver.may_have_changed, true);
    let changed = Box::pin(driver.service.change(&driver.context(), &catalogue.map(), change, &mut driver.ids)).await;
    driver.may_have_changed = had_changed || changed.is_ok();
    catalogue.renew(driver.service.cluster.map());
    changed
}
