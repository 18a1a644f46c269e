//! Queries in SQL. A worker process plans and computes each, and this module gets for it what it asks for, as far as
//! the caller may have that. Why: docs/internals/design/sql.md.

mod commit; // checks and makes the changes of a transaction
mod held; // these changes, while they wait
mod questions; // answers to the questions of a worker
mod workers; // the pool of processes

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use meridian_influxql::{Format, InfluxqlQuery};
use meridian_sql_wire::{
    Completion, CopyPart, Description, FromWorker, Parameters, SqlError, SqlInput, SqlRequest, SqlToken, ToWorker,
    tokens,
};
use meridian_types::limits::SQL_STATEMENT_BYTES_MAX;
use meridian_types::{ALL_DATABASES, Access, ClusterVersion, Code, Failure, Timestamp};
use parking_lot::Mutex;

use self::commit::{CommitQuery, commit};
pub(crate) use self::held::{HeldChanges, SharedChanges};
use self::questions::WorkerQuestions;
pub(crate) use self::workers::SqlWorkers;
use self::workers::WorkerConnection;
use super::{TextQuery, TextReply, WHOLE_BYTES_MAX};
use crate::auth::RequestContext;
use crate::budget::counted;
use crate::query::{Query, QueryDriver, QueryService, QuerySummary};

/// Limit on an answer of InfluxQL that becomes a table. It is held whole, since its last series may add a column.
const INFLUXQL_ANSWER_BYTES_MAX: usize = 32 << 20;

/// The answer to a statement. It is complete if its parts end without an error.
pub(crate) struct SqlAnswer {
    pub(crate) description: Description,
    /// Bytes of the parts that are in memory already.
    pub(crate) first_bytes: usize,
    pub(crate) parts: BoxStream<'static, Result<SqlPart, SqlError>>,
}

/// A part of an answer.
#[derive(Debug)]
pub(crate) enum SqlPart {
    /// Comes first, and is taken out of [`SqlAnswer::parts`].
    Description(Description),
    /// Bytes in the format of the request.
    Data(Bytes),
    /// Comes last.
    End(Completion),
}

struct SqlQuery {
    request: SqlRequest,
    /// The body of the request's frame.
    body: Bytes,
    /// True if a client has written the statement, so that it may take any time.
    is_from_client: bool,
    /// Those of its transaction.
    changes: SharedChanges,
    /// True if it is a transaction of its own.
    commits: bool,
    /// The last error of the statement itself. A `Failure` has no place for its SQLSTATE.
    error: Arc<Mutex<Option<SqlError>>>,
}

impl SqlAnswer {
    /// Returns only the bytes.
    pub(crate) fn into_data(self) -> BoxStream<'static, Result<Bytes, Failure>> {
        let data = self.parts.try_filter_map(async |part| match part {
            SqlPart::Data(bytes) => Ok(Some(bytes)),
            SqlPart::Description(_) | SqlPart::End(_) => Ok(None),
        });
        data.map_err(|error| error.to_failure()).boxed()
    }
}

impl QueryService {
    /// Answers a statement in SQL.
    pub(crate) async fn query_sql(
        self: &Arc<Self>,
        context: RequestContext,
        request: SqlRequest,
    ) -> Result<SqlAnswer, SqlError> {
        let is_from_client = matches!(request.input, SqlInput::Statement(_));
        self.start_sql(context, request, Bytes::new(), is_from_client, None).await
    }

    /// Answers a request of a client that has a transaction.
    pub(crate) async fn query_sql_in(
        self: &Arc<Self>,
        context: RequestContext,
        request: SqlRequest,
        body: Bytes,
        changes: SharedChanges,
    ) -> Result<SqlAnswer, SqlError> {
        self.start_sql(context, request, body, true, Some(changes)).await
    }

    /// Makes the changes that a transaction holds.
    pub(crate) async fn commit_sql(
        self: &Arc<Self>,
        context: RequestContext,
        database: &str,
        changes: &SharedChanges,
    ) -> Result<(), SqlError> {
        let all = changes.lock().changes.clone();
        held::check_rows_differ(&all)?;
        let (summary, span) =
            (QuerySummary::new("sql", database, "COMMIT", 0), tracing::info_span!("ask", endpoint = "sql"));
        self.start_query(context, CommitQuery(Arc::clone(changes)), summary, span, is_long).await?;
        Ok(())
    }

    /// Answers a statement that the router has written. It needs no role to begin.
    pub(crate) async fn query_own_sql(
        self: &Arc<Self>,
        context: RequestContext,
        request: SqlRequest,
    ) -> Result<SqlAnswer, SqlError> {
        self.start_sql(context, request, Bytes::new(), false, None).await
    }

    /// Answers InfluxQL with one table, as InfluxDB 3 does. Of the request, only the format counts.
    pub(crate) async fn query_influxql_table(
        self: &Arc<Self>,
        context: RequestContext,
        query: InfluxqlQuery,
        request: SqlRequest,
    ) -> Result<SqlAnswer, SqlError> {
        let query = InfluxqlQuery { format: Format::MessagePackChunks(0), is_strict: true, ..query };
        let answer = match self.query_text(context.clone(), TextQuery::influxql(query, false)).await? {
            TextReply::Whole(bytes) => bytes,
            TextReply::Parts(first, mut rest) => {
                let (mut all, mut held) = (first.concat(), self.budget.hold());
                while let Some(part) = rest.try_next().await? {
                    held.grow_to(2 * (all.len() + part.len()))?;
                    all.extend_from_slice(&part);
                    if all.len() > INFLUXQL_ANSWER_BYTES_MAX {
                        let limit = INFLUXQL_ANSWER_BYTES_MAX >> 20;
                        let text = format!("the answer is over the limit of {limit} MiB: use SQL, or /query");
                        return Err(Failure::new(Code::OverLimit, text).into());
                    }
                }
                all.into()
            }
        };
        let request = SqlRequest { input: SqlInput::InfluxqlAnswer, parameters: Parameters::None, ..request };
        self.start_sql(context, request, answer, false, None).await
    }

    async fn start_sql(
        self: &Arc<Self>,
        context: RequestContext,
        request: SqlRequest,
        body: Bytes,
        is_from_client: bool,
        changes: Option<SharedChanges>,
    ) -> Result<SqlAnswer, SqlError> {
        let text = match &request.input {
            SqlInput::Statement(text) | SqlInput::CopyRows(CopyPart { statement: text, .. }) => text,
            _ => "",
        };
        let checked =
            if let SqlInput::Syntax(texts) = &request.input { texts.iter().map(String::len).sum() } else { 0 };
        let bytes = text.len() + parameter_bytes(&request.parameters);
        if bytes > SQL_STATEMENT_BYTES_MAX {
            let text =
                format!("the statement has {bytes} bytes, over the limit of {SQL_STATEMENT_BYTES_MAX}: split it");
            return Err(Failure::new(Code::OverLimit, text).into());
        }
        let settings = request.session.settings.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        let summary =
            QuerySummary::new("sql", &request.session.database, text, bytes + checked + settings + body.len());
        let span =
            tracing::info_span!("ask", endpoint = "sql", trace = context.trace.as_ref().map(tracing::field::display));
        let error = Arc::<Mutex<Option<SqlError>>>::default();
        let (commits, changes) = (changes.is_none(), changes.unwrap_or_else(|| HeldChanges::new(self.budget.hold())));
        let own_changes = commits.then(|| Arc::clone(&changes));
        let query = SqlQuery { request, body, is_from_client, changes, commits, error: Arc::clone(&error) };
        let with_sqlstate = move |failure: Failure| {
            let error = error.lock().take().filter(|own| own.to_failure() == failure).unwrap_or_else(|| failure.into());
            match &own_changes {
                Some(changes) => changes.lock().outcome_of(error),
                None => error,
            }
        };
        let (first, rest) = self.start_query(context, query, summary, span, is_long).await.map_err(&with_sqlstate)?;
        let (first_bytes, mut first) = (data_bytes(&first), first.into_iter());
        let Some(SqlPart::Description(description)) = first.next() else {
            return Err(Failure::new(Code::Internal, "the answer does not begin with its description").into());
        };
        let rest = stream::iter(rest).flatten().map_err(with_sqlstate);
        Ok(SqlAnswer { description, first_bytes, parts: stream::iter(first).map(Ok).chain(rest).boxed() })
    }
}

fn parameter_bytes(parameters: &Parameters) -> usize {
    match parameters {
        Parameters::None => 0,
        Parameters::Json(text) => text.len(),
        Parameters::Postgres(all) => all.iter().flat_map(|one| &one.value).map(Vec::len).sum(),
        Parameters::Arrow(bytes) => bytes.len(),
    }
}

fn is_long(parts: &[SqlPart]) -> bool {
    data_bytes(parts) > WHOLE_BYTES_MAX
}

fn data_bytes(parts: &[SqlPart]) -> usize {
    parts.iter().map(|part| if let SqlPart::Data(bytes) = part { bytes.len() } else { 0 }).sum()
}

impl Query for SqlQuery {
    type Part = SqlPart;

    async fn attempt(&self, driver: &mut QueryDriver<'_, SqlPart>) -> Result<(), Failure> {
        if self.is_from_client {
            self.admit(driver)?;
        }
        let (workers, handle) = (&driver.service.sql_workers, driver.handle.clone());
        let mut lease = workers.lease().await?;
        let (connection, memory) = lease.parts();
        // Whatever ends this early drops the lease, and that kills the worker.
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(self.converse(driver, connection)) => outcome?,
            failure = memory.watch(&handle) => return Err(failure),
        };
        // A quick statement ends before the worker's memory is first checked.
        driver.usage.peak_memory_bytes.fetch_max(lease.give_back() as usize, Ordering::Relaxed);
        let parts = outcome?;
        if self.commits && self.changes.lock().len() > 0 {
            Box::pin(commit(driver, &self.changes, None)).await?;
        }
        for part in parts {
            driver.send(part).await?;
        }
        Ok(())
    }
}

impl SqlQuery {
    /// Demands the role to read the session's database, and counts the statement for that, even if it reads no table.
    /// Without a database it counts for all that the token names.
    fn admit(&self, driver: &mut QueryDriver<'_, SqlPart>) -> Result<(), Failure> {
        let (service, caller, map) = (driver.service, &driver.context.caller, driver.map.map());
        let database = &self.request.session.database;
        if !database.is_empty() {
            service.auth.authorize(caller, &[Access::Read], &map, database)?;
            return service.slots.admit_query(&map, database, &mut driver.slots);
        }
        let newest = service.cluster.map();
        let mut named = service.auth.readable(caller, &newest)?.iter().filter(|name| *name != ALL_DATABASES);
        named.try_for_each(|name| service.slots.admit_query(&map, name, &mut driver.slots))
    }

    /// Returns the time of `now()`.
    fn now(&self, driver: &QueryDriver<'_, SqlPart>) -> Timestamp {
        let is_change = |_: &Timestamp| {
            let SqlInput::Statement(text) = &self.request.input else { return false };
            let Some((_, SqlToken::Word(verb))) = tokens(text).next() else { return false };
            verb.eq_ignore_ascii_case("insert") || verb.eq_ignore_ascii_case("delete")
        };
        driver.context.caller.key.time().filter(is_change).unwrap_or_else(|| driver.service.env.clock.wall())
    }

    /// Keeps the SQLSTATE of an error for the client.
    fn fail_with(&self, error: SqlError) -> Failure {
        self.error.lock().insert(error).to_failure()
    }

    /// Serves the worker until it has ended the request. Returns the parts that are left to send, or the failure of
    /// the statement. After an outer error, the worker is in an unknown state.
    async fn converse(
        &self,
        driver: &mut QueryDriver<'_, SqlPart>,
        mut worker: WorkerConnection<'_>,
    ) -> Result<Result<Vec<SqlPart>, Failure>, Failure> {
        let has_row_field = driver.map.map().cluster_version() >= ClusterVersion::V0_4;
        let (request, now) = (Box::new(self.request.clone()), self.now(driver).nanos());
        let mut parsing = Some(driver.trace_parsing());
        worker.send(&ToWorker::Run { request, now, has_row_field }, &self.body).await?;
        let mut questions = WorkerQuestions::new(driver, self);
        // Held back until there is data, because a query that has sent anything cannot begin again.
        let mut description = Some(Description::default());
        let mut failed = None;
        // A statement that asks for nothing, such as the `SELECT 1` of a pool of connections, has no use for the map.
        driver.needs_newest_map = false;
        loop {
            let message = worker.receive().await?;
            // The worker has parsed the statement when it first asks for something.
            drop(parsing.take());
            match message {
                (FromWorker::Description(sent), _) => description = description.and(Some(sent)),
                (FromWorker::Part, body) => {
                    let service = driver.service;
                    let body = counted(&service.budget, body)?;
                    for part in description.take().map(SqlPart::Description).into_iter().chain([SqlPart::Data(body)]) {
                        tokio::select! {
                            biased;
                            sent = driver.send(part) => sent?,
                            failure = service.sql_workers.needed_by_others() => return Err(failure),
                        }
                    }
                }
                (FromWorker::Close(scan), _) => questions.close(scan),
                (FromWorker::End(outcome), _) => {
                    return Ok(match (failed, outcome) {
                        (Some(failure), _) => Err(failure),
                        (None, Ok(completion)) => {
                            let description = description.map(SqlPart::Description);
                            Ok(description.into_iter().chain([SqlPart::End(completion)]).collect())
                        }
                        (None, Err(error)) => Err(self.fail_with(error)),
                    });
                }
                (question, body) => {
                    driver.needs_newest_map |= !driver.has_sent;
                    let (answer, body) = questions.answer(driver, question, &body).await.unwrap_or_else(|failure| {
                        failed.get_or_insert(failure);
                        (ToWorker::Failed, Vec::new())
                    });
                    worker.send(&answer, &body).await?;
                }
            }
        }
    }
}
