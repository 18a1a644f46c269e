//! `POST /api/v2/write` and `POST /write`. They take line protocol, and return `204` or an error in the client's
//! dialect.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Query, Request, State};
use axum::http::HeaderMap;
use axum::response::Response;
use meridian_dialect::encoding;
use meridian_dialect::line_protocol::Precision;
use meridian_types::{Access, Code, Failure, split_policy};
use serde::Deserialize;
use utoipa::{IntoParams, IntoResponses};

use super::answer::{self, Dialect};
use super::openapi::headers::{GzipHeader, IdempotencyHeader, TraceHeader};
use super::openapi::{ErrorsV1, ErrorsV2};
use super::parameters::Parameters;
use super::{body, key};
use crate::auth::Caller;
use crate::state::{RouterState, clip};
use crate::write::{FailedWrite, RequestIds, Source, WriteSummary, counted};

/// Parameters of the query string of both paths.
#[derive(Default, Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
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

impl Params {
    /// Returns the name of the database, as `database/policy` if a policy is named. Empty if there is none.
    fn name(&self) -> Result<String, Failure> {
        let [bucket, db, policy] = [&self.bucket, &self.db, &self.rp].map(|text| text.as_deref().unwrap_or_default());
        let database = if bucket.is_empty() { db } else { bucket };
        if !db.is_empty() && db != database {
            return Err(bad_request("bucket and db name different databases: give one".into()));
        }
        match split_policy(database) {
            ("", _) => Ok(String::new()),
            (database, "") if !policy.is_empty() => Ok(format!("{database}/{policy}")),
            (_, named) if policy.is_empty() || policy == named => Ok(database.to_owned()),
            _ => Err(bad_request("rp and the database name different retention policies: give one".into())),
        }
    }
}

/// Every line is on the disks of a majority, and visible to the next query.
#[derive(IntoResponses)]
#[response(status = 204, headers(("Meridian-Replaced" = u64, description = "Values that later lines have replaced.")))]
struct LinesStored;

type ParsedParams = Result<Query<Params>, QueryRejection>;

/// Writes line protocol, as InfluxDB 2 does.
#[utoipa::path(
    post, path = "/api/v2/write", operation_id = "write_v2", tag = "Write",
    params(Params, IdempotencyHeader, GzipHeader, TraceHeader),
    request_body(content = String, example = "sensors,city=oslo temperature=3.5"),
    responses(LinesStored, ErrorsV2),
)]
pub(super) async fn v2(
    State(router): State<Arc<RouterState>>,
    Extension(caller): Extension<Arc<Caller>>,
    params: ParsedParams,
    request: Request,
) -> Response {
    handle(Dialect::V2, router, caller, params, request).await
}

/// Writes line protocol, as InfluxDB 1 does.
#[utoipa::path(
    post, path = "/write", operation_id = "write_v1", tag = "Write",
    params(Params, IdempotencyHeader, GzipHeader, TraceHeader),
    request_body(content = String, example = "sensors,city=oslo temperature=3.5"),
    responses(LinesStored, ErrorsV1),
)]
pub(super) async fn v1(
    State(router): State<Arc<RouterState>>,
    Extension(caller): Extension<Arc<Caller>>,
    params: ParsedParams,
    request: Request,
) -> Response {
    handle(Dialect::V1, router, caller, params, request).await
}

async fn handle(
    dialect: Dialect,
    router: Arc<RouterState>,
    caller: Arc<Caller>,
    params: ParsedParams,
    request: Request,
) -> Response {
    let endpoint = match dialect {
        Dialect::V1 => "write_v1",
        Dialect::V2 => "write_v2",
    };
    let (database, trace) = (tracing::field::Empty, tracing::field::Empty);
    let span = tracing::info_span!("write", endpoint, peer = %caller.peer.address, database, trace);
    let named = params.as_ref().ok().and_then(|params| params.name().ok()).unwrap_or_default();
    let result = counted(&router, endpoint, span, write(dialect, &router, caller, params, request)).await;
    answer::write_response(dialect, &named, &result)
}

async fn write(
    dialect: Dialect,
    router: &Arc<RouterState>,
    caller: Arc<Caller>,
    params: ParsedParams,
    request: Request,
) -> Result<WriteSummary, FailedWrite> {
    let Query(params) = params.map_err(|error| bad_request(error.body_text()))?;
    Parameters::of_uri(request.uri(), &["bucket", "db", "rp", "precision"])?;
    let (database, precision) = target(dialect, &params)?;
    let (parts, body) = request.into_parts();
    let ids = ids(&parts.headers)?;
    let traceparent = traceparent(&parts.headers);
    let context = router.context(caller, router.config.request_timeout, traceparent);
    tracing::Span::current().record("trace", context.trace.as_ref().map(tracing::field::display));
    let database = super::buckets::name_of(router, &context, database, Access::Write).await?;
    tracing::Span::current().record("database", &database);
    router.admit_write(&context, &database).await?;
    // The bytes are held in the budget until the result is known, because the frames made from the body live as long.
    let (body, _held) = body::read(router, &context, &parts.headers, body).await.map_err(Failure::from)?;
    let (sent, source) = (body.clone(), Source::Lines { body, precision });
    // A frame has one request id, and belongs to one trace.
    let mut written = match (ids, traceparent) {
        (RequestIds::Router, None) => router.write_combined(&context, &database, source).await,
        _ => Box::pin(router.write(&context, &database, source, ids)).await,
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
fn target(dialect: Dialect, params: &Params) -> Result<(String, Precision), Failure> {
    let (what, units) = match dialect {
        Dialect::V1 => ("db", "n u ms s m h"),
        Dialect::V2 => ("bucket", "ns us ms s"),
    };
    let known = |text: &str| match dialect {
        Dialect::V1 => Precision::from_v1(text),
        Dialect::V2 => Precision::from_v2(text),
    };
    let database = Some(params.name()?).filter(|name| !name.is_empty());
    let database = database.ok_or_else(|| bad_request(format!("the query names no database: add {what}=NAME")))?;
    let precision = match params.precision.as_deref() {
        None | Some("") => Precision::Nanos,
        Some(text) => known(text)
            .ok_or_else(|| bad_request(format!("precision {:?} is not known: use one of {units}", clip(text, 32))))?,
    };
    Ok((database, precision))
}

/// Returns the request ids that the headers ask for.
pub(super) fn ids(headers: &HeaderMap) -> Result<RequestIds, Failure> {
    let mut keys = headers.get_all("idempotency-key").iter();
    let Some(key) = keys.next() else { return Ok(RequestIds::Router) };
    if keys.next().is_some() {
        return Err(bad_request("Idempotency-Key is given twice: give one".into()));
    }
    Ok(RequestIds::IdempotencyKey(key::session(key.as_bytes().trim_ascii())?))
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

    fn params(bucket: &str, db: &str, precision: &str) -> Params {
        let some = |text: &str| Some(text.to_owned());
        Params { bucket: some(bucket), db: some(db), precision: some(precision), rp: None }
    }

    #[test]
    fn each_dialect_names_database_and_precision_its_own_way() {
        let v1 = |precision| target(Dialect::V1, &params("", "d", precision)).map_err(|f| f.message);
        let v2 = |precision| target(Dialect::V2, &params("b", "", precision)).map_err(|f| f.message);
        assert_eq!(v1(""), Ok(("d".into(), Precision::Nanos)));
        assert_eq!(v2("ms"), Ok(("b".into(), Precision::Millis)));
        assert_eq!(v1("m"), Ok(("d".into(), Precision::Minutes)));
        assert_eq!(v2("m"), Err("precision \"m\" is not known: use one of ns us ms s".into()));
        let none = target(Dialect::V2, &Params::default()).map_err(|f| f.message);
        assert_eq!(none, Err("the query names no database: add bucket=NAME".into()));
    }

    #[test]
    fn one_key_or_none() {
        let mut headers = HeaderMap::new();
        assert_eq!(ids(&headers), Ok(RequestIds::Router));
        let key = "01890a5d-ac96-774b-bcce-b302099a8057".parse::<axum::http::HeaderValue>().expect("plain text");
        headers.append("Idempotency-Key", key.clone());
        assert!(matches!(ids(&headers), Ok(RequestIds::IdempotencyKey(_))));
        headers.append("Idempotency-Key", key);
        assert_eq!(ids(&headers).map_err(|f| f.code), Err(Code::BadRequest));
    }
}
