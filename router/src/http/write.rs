//! `POST /api/v2/write`, `/write` and `/api/v3/write_lp`. They take line protocol, and return `204` or an error in the
//! client's dialect.

use std::pin::pin;
use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::HeaderMap;
use axum::response::Response;
use meridian_dialect::encoding;
use meridian_dialect::line_protocol::{Precision, in_nanoseconds};
use meridian_env::{Class, run};
use meridian_types::{Access, Code, Failure};
use utoipa::{IntoParams, IntoResponses};

use super::answer::{self, Dialect};
use super::openapi::headers::{GzipHeader, IdempotencyHeader, TraceHeader};
use super::openapi::{ErrorsV1, ErrorsV2, PolicyParameter};
use super::parameters::{KnownParameters, Parameters};
use super::{HttpState, Peer, Shared, body};
use crate::auth::Caller;
use crate::clip::clip;
use crate::config::Config;
use crate::ignored_input::IgnoredInput;
use crate::write::{FailedWrite, RequestIds, Source, WriteSummary};

const PARAMETERS: KnownParameters<'_> = KnownParameters::only(&["bucket", "db", "rp", "precision"]);

/// Parameters of the query string of both paths.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "this type only describes")]
pub(super) struct Params {
    /// The database, by name or id. Either this or `db` is required.
    #[param(example = "demo")]
    bucket: Option<String>,
    /// The same as `bucket`, in the words of InfluxDB 1.
    #[param(example = "demo")]
    db: Option<String>,
    /// The retention policy, if not the default one.
    #[param(example = "autogen")]
    rp: Option<String>,
    /// The unit of times: `ns`, `us`, `ms` or `s`. `/write` also takes `n`, `u`, `m` and `h`.
    #[param(default = "ns")]
    precision: Option<String>,
}

/// The meaning of the query string.
#[derive(Debug)]
struct WriteTarget {
    /// `database/policy` if a policy is named.
    database: String,
    /// `None` if the request gives none.
    precision: Option<Precision>,
    /// True if each time has the unit in which it is closest to the present.
    guesses_units: bool,
    ignored: IgnoredInput,
}

/// Every line is on the disks of a majority, and visible to the next query.
#[derive(IntoResponses)]
#[response(status = 204, headers(("Meridian-Replaced" = u64, description = "Values that later lines have replaced.")))]
struct LinesStored;

/// Writes line protocol, as InfluxDB 2 does.
#[utoipa::path(
    post, path = "/api/v2/write", operation_id = "write_v2", tag = "Write",
    params(Params, IdempotencyHeader, GzipHeader, TraceHeader),
    request_body(content = String, example = "sensors,city=oslo temperature=3.5"),
    responses(LinesStored, ErrorsV2),
)]
pub(super) async fn v2(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    handle((Dialect::V2, "write_v2"), target(Dialect::V2, &router.config, &request), router, caller, request).await
}

/// Writes line protocol, as InfluxDB 1 does.
#[utoipa::path(
    post, path = "/write", operation_id = "write_v1", tag = "Write",
    params(Params, IdempotencyHeader, GzipHeader, TraceHeader),
    request_body(content = String, example = "sensors,city=oslo temperature=3.5"),
    responses(LinesStored, ErrorsV1),
)]
pub(super) async fn v1(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    handle((Dialect::V1, "write_v1"), target(Dialect::V1, &router.config, &request), router, caller, request).await
}

/// Writes line protocol, as InfluxDB 3 does.
#[utoipa::path(
    post, path = "/api/v3/write_lp", operation_id = "write_v3", tag = "Write",
    params(
        ("db" = String, Query, description = "The database.", example = "demo"),
        PolicyParameter,
        ("precision" = Option<String>, Query,
            description = "`nanosecond`, `microsecond`, `millisecond`, `second`, or the default `auto`.",
            example = "auto"),
        IdempotencyHeader, GzipHeader, TraceHeader,
    ),
    request_body(content = String, example = "sensors,city=oslo temperature=3.5"),
    responses(LinesStored, ErrorsV1),
)]
pub(super) async fn v3(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    // Its errors have the form of InfluxDB 1's.
    handle((Dialect::V1, "write_v3"), target_v3(&router.config, &request), router, caller, request).await
}

async fn handle(
    (dialect, endpoint): (Dialect, &'static str),
    target: Result<WriteTarget, Failure>,
    router: Arc<HttpState>,
    caller: Arc<Caller>,
    request: Request,
) -> Response {
    let context = router.auth.context(caller, router.config.request_timeout(), traceparent(request.headers()));
    let named = target.as_ref().map(|target| target.database.clone()).unwrap_or_default();
    let span = crate::write::write_span(endpoint, &context, &named);
    // Pinned here, or each wrapper would hold and copy the whole future again.
    let writing = pin!(write(endpoint, &router, &context, target, request));
    let result = router.writes.counted(endpoint, span, writing).await;
    answer::write_response(dialect, &named, &result)
}

async fn write(
    endpoint: &'static str,
    router: &Arc<HttpState>,
    context: &crate::auth::RequestContext,
    target: Result<WriteTarget, Failure>,
    request: Request,
) -> Result<WriteSummary, FailedWrite> {
    let WriteTarget { database, precision, guesses_units, mut ignored } = target?;
    let (parts, body) = request.into_parts();
    let ids = context.caller.key.ids()?;
    let traceparent = traceparent(&parts.headers);
    let database = super::buckets::name_of(router, context, database, Access::Write).await?;
    router.writes.admit_write(context, &database).await?;
    // The bytes are held in the budget until the result is known, because the frames made from the body live as long.
    let (mut body, mut held) = body::read(router, &router.budget.writes, context, &parts.headers, body, &mut ignored)
        .await
        .map_err(Failure::from)?;
    if guesses_units {
        held.add(body.len())?;
        body = run(&*router.env.work, Class::Parse, move || in_nanoseconds(&body)).await.into();
    }
    router.ignored_input.note(endpoint, &context.caller, &ignored);
    let (sent, source) = (body.clone(), Source::Lines { body, precision });
    // A frame has one request id, and belongs to one trace.
    let mut written = match (ids, traceparent) {
        (RequestIds::Router, None) => router.writes.write_combined(context, &database, source).await,
        _ => Box::pin(router.writes.write(context, &database, source, ids)).await,
    };
    if let Ok(stored) = &mut written
        && stored.refused.total() == stored.rows
        && let Some(help) = encoding::mistaken(&sent)
    {
        stored.refused.explain(help);
    }
    written
}

/// Returns the database and the unit of time that a request names.
fn target(dialect: Dialect, config: &Config, request: &Request) -> Result<WriteTarget, Failure> {
    let parameters = Parameters::ignoring_unknown(request.uri(), PARAMETERS)?;
    let usual = if dialect == Dialect::V1 { "db" } else { "bucket" };
    let database = parameters.database(config, request.headers())?.required(usual)?;
    let precision = precision(dialect, parameters.text("precision"))?;
    Ok(WriteTarget { database, precision, guesses_units: false, ignored: parameters.ignored })
}

/// Parses the unit of times. An empty text names none.
pub(super) fn precision(dialect: Dialect, text: &str) -> Result<Option<Precision>, Failure> {
    let (precision, units) = match dialect {
        _ if text.is_empty() => return Ok(None),
        Dialect::V1 => (Precision::from_v1(text), "n u ms s m h"),
        Dialect::V2 => (Precision::from_v2(text), "ns us ms s"),
    };
    let invalid = || bad_request(format!("precision {:?} is invalid: use one of {units}", clip(text, 32)));
    precision.map(Some).ok_or_else(invalid)
}

fn target_v3(config: &Config, request: &Request) -> Result<WriteTarget, Failure> {
    let used = &["db", "bucket", "rp", "precision", "accept_partial"];
    let known = KnownParameters { used, inert: &["no_sync"], refused: &[] };
    let mut parameters = Parameters::ignoring_unknown(request.uri(), known)?;
    if parameters.given("accept_partial").is_some() && !parameters.switch("accept_partial")? {
        return Err(bad_request("accept_partial=false is not supported: valid lines are always stored".into()));
    }
    let ignored = std::mem::take(&mut parameters.ignored);
    let database = parameters.database(config, request.headers())?.required("db")?;
    let text = parameters.given("precision").unwrap_or("auto");
    let precision = match text {
        "auto" | "nanosecond" => Precision::Nanos,
        "microsecond" => Precision::Micros,
        "millisecond" => Precision::Millis,
        "second" => Precision::Seconds,
        _ => Precision::from_v2(text).ok_or_else(|| {
            let units = "auto nanosecond microsecond millisecond second";
            bad_request(format!("precision {:?} is invalid: use one of {units}", clip(text, 32)))
        })?,
    };
    Ok(WriteTarget { database, precision: Some(precision), guesses_units: text == "auto", ignored })
}

pub(super) fn traceparent(headers: &HeaderMap) -> Option<&str> {
    headers.get("traceparent")?.to_str().ok()
}

pub(super) fn bad_request(text: String) -> Failure {
    Failure::new(Code::BadRequest, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::parameters::assert_documented;

    fn read(dialect: Dialect, query: &str) -> Result<(String, Option<Precision>), String> {
        let request = Request::builder().uri(format!("/?{query}")).body(().into()).expect("a URL");
        let target = target(dialect, &Config::default(), &request);
        target.map(|target| (target.database, target.precision)).map_err(|failure| failure.message)
    }

    #[test]
    fn each_dialect_names_database_and_precision_its_own_way() {
        assert_eq!(read(Dialect::V1, "db=d&precision="), Ok(("d".into(), None)));
        assert_eq!(read(Dialect::V2, "bucket=b&db=b&precision=ms"), Ok(("b".into(), Some(Precision::Millis))));
        assert_eq!(read(Dialect::V1, "bucket=b&rp=r&precision=m"), Ok(("b/r".into(), Some(Precision::Minutes))));
        let unknown = "precision \"m\" is invalid: use one of ns us ms s";
        assert_eq!(read(Dialect::V2, "bucket=b&precision=m"), Err(unknown.into()));
        assert_eq!(read(Dialect::V2, ""), Err("the query names no database: add bucket=NAME".into()));
        assert_documented("post", "/write", PARAMETERS.used);
    }
}
