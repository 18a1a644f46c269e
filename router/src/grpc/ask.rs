//! `Data.Ask`: queries as text. Converts the request, and the parts of the answer.

use std::sync::Arc;

use futures::{Stream, StreamExt, TryStreamExt, stream};
use meridian_flux::{Dialect, FluxQuery};
use meridian_influxql::{Format, InfluxqlQuery};
use meridian_promql::{PromqlQuery, PromqlTimes};
use meridian_proto::v1;
use meridian_sql_wire::{AnswerFormat, Parameters, SqlInput, SqlRequest, SqlSession};
use meridian_types::{Code, CsvQuoting, Failure, Timestamp};
use tonic::Status;

use super::consistency::AdmittedCall;
use crate::query::{SqlPart, TextQuery, TextReply};
use crate::services::Services;

const NANOS_PER_MILLI: i64 = 1_000_000;

/// Answers a query. The last message says that the answer is complete.
pub(super) async fn ask(
    call: AdmittedCall,
    request: v1::AskRequest,
) -> Result<impl Stream<Item = Result<v1::AskReply, Status>> + Send + 'static, Failure> {
    let (queries, context) = (&call.router.queries, call.context.clone());
    let mut warnings = Arc::default();
    let parts = match request.language() {
        v1::Language::Sql if request.start.is_none() && request.end.is_none() && request.step == 0 => {
            let answer = queries.query_sql(context, sql_request(request)).await.map_err(|error| error.to_failure())?;
            answer.parts.map_err(|error| error.to_failure()).boxed()
        }
        _ => {
            let query = text_query(&call.router, request)?;
            warnings = Arc::clone(&query.warnings);
            match queries.query_text(context, query).await {
                Ok(TextReply::Whole(bytes)) => stream::iter([Ok(SqlPart::Data(bytes))]).boxed(),
                Ok(TextReply::Parts(first, rest)) => {
                    stream::iter(first).map(Ok).chain(rest).map_ok(SqlPart::Data).boxed()
                }
                Err(failure) if warnings.lock().is_empty() => return Err(failure),
                // The statements before it have run, so their warnings still count.
                Err(failure) => stream::iter([Err(failure)]).boxed(),
            }
        }
    };
    let mut rows_changed = None;
    Ok(parts.map(Some).chain(stream::iter([None])).flat_map(move |next| {
        let warnings = std::mem::take(&mut *warnings.lock());
        let warned = (!warnings.is_empty()).then(|| Ok(v1::AskReply { warnings, ..Default::default() }));
        let reply = match next {
            Some(Ok(SqlPart::Data(part))) => Some(Ok(v1::AskReply { part, ..Default::default() })),
            Some(Ok(SqlPart::Description(_))) => None,
            Some(Ok(SqlPart::End(completion))) => {
                rows_changed = matches!(&*completion.command, "INSERT 0" | "DELETE").then_some(completion.rows);
                None
            }
            Some(Err(failure)) => Some(Err(call.status(&failure))),
            None => {
                let (staleness, session_token) = call.reply_fields();
                Some(Ok(v1::AskReply { end: true, staleness, session_token, rows_changed, ..Default::default() }))
            }
        };
        stream::iter(warned.into_iter().chain(reply))
    }))
}

fn sql_request(request: v1::AskRequest) -> SqlRequest {
    let (text, format) = match (request.explain, request.json) {
        (true, _) => (format!("EXPLAIN ANALYZE {}", request.text), AnswerFormat::Pretty),
        (false, true) => (request.text, AnswerFormat::JsonLines),
        (false, false) => (request.text, AnswerFormat::QuotedCsv),
    };
    let (input, session) = (SqlInput::Statement(text), SqlSession::of(&request.database));
    SqlRequest { input, parameters: Parameters::None, session, format, describes_only: false }
}

fn text_query(router: &Services, request: v1::AskRequest) -> Result<TextQuery, Failure> {
    let explains = request.explain;
    match request.language() {
        v1::Language::Promql => {
            let times = promql_times(&request, router.env.clock.wall())?;
            let query = PromqlQuery {
                allows_missing_database: request.database == router.config.prometheus_database,
                text: request.text,
                database: request.database,
                times,
                ..PromqlQuery::default()
            };
            Ok(TextQuery::promql(query, explains))
        }
        _ if request.start.is_some() || request.end.is_some() || request.step != 0 => {
            Err(Failure::new(Code::BadRequest, "start, end and step are for PromQL: put the times into the text"))
        }
        v1::Language::Flux if request.json => {
            Err(Failure::new(Code::BadRequest, "Flux answers as CSV only: ask for it without json"))
        }
        v1::Language::Flux => {
            let dialect = Dialect { quoting: CsvQuoting::Ambiguous, ..Dialect::default() };
            Ok(TextQuery::flux(FluxQuery { text: request.text, dialect, ..FluxQuery::default() }, None, explains))
        }
        v1::Language::Influxql => {
            let format = if request.json { Format::Json } else { Format::QuotedCsv };
            let (text, database) = (request.text, request.database);
            let query = InfluxqlQuery {
                text,
                database,
                format,
                may_change: true,
                is_strict: request.strict,
                ..InfluxqlQuery::default()
            };
            Ok(TextQuery::influxql(query, explains))
        }
        v1::Language::Sql | v1::Language::Unspecified => {
            Err(Failure::new(Code::BadRequest, "the request names no language: sql, flux, influxql or promql"))
        }
    }
}

fn promql_times(request: &v1::AskRequest, now: Timestamp) -> Result<PromqlTimes, Failure> {
    let end = request.end.unwrap_or(now.nanos()).div_euclid(NANOS_PER_MILLI);
    match (request.start, request.step) {
        (None, 0) => Ok(PromqlTimes::Instant(request.end.and(Some(end)))),
        (Some(start), step @ 1..) if step % NANOS_PER_MILLI == 0 => {
            Ok(PromqlTimes::Range { start: start.div_euclid(NANOS_PER_MILLI), end, step: step / NANOS_PER_MILLI })
        }
        (None, _) => Err(Failure::new(Code::BadRequest, "the request has a step and no start: give both or neither")),
        (_, step) => Err(Failure::new(Code::BadRequest, format!("the step is {step}ns: use 1ms or a multiple of it"))),
    }
}
