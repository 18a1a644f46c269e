//! The read paths of Prometheus' HTTP API, under `/api/v1` and `/prometheus/NAME/api/v1`. Turns parameters into queries
//! of `crates/language`, which writes their answers.

mod database; // the database that a request names
mod envelope; // responses and their statuses
mod form; // parameters and their values
mod request; // a request with its context

use axum::extract::{Request, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use meridian_dialect::remote_read::{self, ReadQuery, ReadRequestError};
use meridian_language::{PrometheusList, PrometheusLookup, PromqlTimes, SampleQuery, format_promql};
use meridian_query::MatchOp;
use meridian_types::{Code, Failure};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use self::envelope::{ApiError, reply_body};
use self::form::{SELECTORS, unescape_label};
use self::request::{ApiRequest, context_of, lookup_query, run_query};
use super::openapi::PrometheusErrors;
use super::openapi::headers::TraceHeader;
use super::openapi::prometheus::{
    ActiveAlerts, EmptyList, EvaluationOptions, EvaluationSteps, EvaluationTime, Expression, LabelList, LabelSets,
    MetadataFilter, MetricMetadata, PrometheusAnswer, PromqlData, QueryTimeout, ResultLimit, RuleGroups, SampleRange,
    SeriesFilter, SeriesSelectors,
};
use super::write::bad_request;
use super::{Shared, VERSION, body};

pub(super) use database::MetricsDatabase;
pub(super) use envelope::{PrometheusError, refusal};

/// Version of Prometheus that this server reports. Clients choose what they send by it.
const PROMETHEUS_VERSION: &str = "3.5.0";

type ApiResponse = Result<Response, ApiError>;

/// Has no `features`: with them, Grafana would take this server for Mimir.
#[derive(Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct BuildInfo {
    version: &'static str,
    revision: String,
    branch: &'static str,
    build_user: &'static str,
    build_date: &'static str,
    go_version: &'static str,
}

/// Evaluates PromQL at one time.
#[utoipa::path(
    method(get, post), path = "/api/v1/query", operation_id = "promql", tag = "Prometheus",
    params(Expression, EvaluationTime, EvaluationOptions, ResultLimit, QueryTimeout, TraceHeader),
    responses(
        (status = 200, description = "The value, or text with `explain`.",
            content((PrometheusAnswer<PromqlData> = "application/json"), (String = "text/plain"))),
        PrometheusErrors,
    ),
)]
pub(super) async fn query(request: ApiRequest) -> ApiResponse {
    // vmalert adds `step`, which means nothing here, as in Prometheus.
    let form = request.form(&["query", "time", "limit", "lookback_delta", "explain", "stats", "step"])?;
    request.evaluate(&form, PromqlTimes::Instant(form.time("time")?)).await
}

/// Evaluates PromQL at each step of a range.
#[utoipa::path(
    method(get, post), path = "/api/v1/query_range", operation_id = "promql_range", tag = "Prometheus",
    params(Expression, EvaluationSteps, EvaluationOptions, ResultLimit, QueryTimeout, TraceHeader),
    responses(
        (status = 200, description = "A matrix, or text with `explain`.",
            content((PrometheusAnswer<PromqlData> = "application/json"), (String = "text/plain"))),
        PrometheusErrors,
    ),
)]
pub(super) async fn query_range(request: ApiRequest) -> ApiResponse {
    let form = request.form(&["query", "start", "end", "step", "limit", "lookback_delta", "explain", "stats"])?;
    request.evaluate(&form, form.steps()?).await
}

/// Lists series.
#[utoipa::path(
    method(get, post), path = "/api/v1/series", tag = "Prometheus",
    params(SeriesSelectors, SampleRange, ResultLimit, QueryTimeout, TraceHeader),
    responses((status = 200, description = "The series.", body = PrometheusAnswer<LabelSets>), PrometheusErrors),
)]
pub(super) async fn series(request: ApiRequest) -> ApiResponse {
    list(&request, PrometheusList::Series).await
}

/// Lists the names of labels.
#[utoipa::path(
    method(get, post), path = "/api/v1/labels", tag = "Prometheus",
    params(SeriesFilter, SampleRange, ResultLimit, QueryTimeout, TraceHeader),
    responses((status = 200, description = "The names.", body = PrometheusAnswer<LabelList>), PrometheusErrors),
)]
pub(super) async fn labels(request: ApiRequest) -> ApiResponse {
    list(&request, PrometheusList::LabelNames).await
}

/// Lists the values of a label.
#[utoipa::path(
    method(get, post), path = "/api/v1/label/{label}/values", tag = "Prometheus",
    params(
        ("label" = String, Path, description = "The name, plain or escaped as in `U__my_2e_tag`.", example = "city"),
        SeriesFilter, SampleRange, ResultLimit, QueryTimeout, TraceHeader,
    ),
    responses((status = 200, description = "The values.", body = PrometheusAnswer<LabelList>), PrometheusErrors),
)]
pub(super) async fn label_values(request: ApiRequest) -> ApiResponse {
    let name = unescape_label(&request.label).unwrap_or_else(|| request.label.clone());
    if name.is_empty() {
        return Err(bad_request("the path names no label: use one such as /api/v1/label/job/values".into()).into());
    }
    list(&request, PrometheusList::LabelValues(name)).await
}

async fn list(request: &ApiRequest, of: PrometheusList) -> ApiResponse {
    let form = request.form(&[SELECTORS, "start", "end", "limit"])?;
    let selectors = form.selectors.clone();
    let lookup = PrometheusLookup::List { of, selectors, times_ms: form.range()?, limit: form.limit()? };
    request.look_up(&form, lookup).await
}

/// Lists the type, help and unit of metrics.
#[utoipa::path(
    method(get, post), path = "/api/v1/metadata", tag = "Prometheus",
    params(MetadataFilter, QueryTimeout, TraceHeader),
    responses((status = 200, description = "The metadata.", body = PrometheusAnswer<MetricMetadata>), PrometheusErrors),
)]
pub(super) async fn metadata(request: ApiRequest) -> ApiResponse {
    let form = request.form(&["metric", "limit", "limit_per_metric"])?;
    // Each metric has one description, which is within any such limit.
    form.integer("limit_per_metric")?;
    // Unlike on the other paths, 0 is a limit and a negative number is none.
    let limit = form.integer("limit")?.and_then(|limit| limit.try_into().ok());
    let metric = form.text("metric").map(str::to_owned);
    request.look_up(&form, PrometheusLookup::Metadata { metric, limit }).await
}

/// Returns an expression in its canonical form.
#[utoipa::path(
    method(get, post), path = "/api/v1/format_query", tag = "Prometheus",
    params(Expression),
    responses((status = 200, description = "The expression.", body = PrometheusAnswer<String>), PrometheusErrors),
)]
pub(super) async fn format_query(request: ApiRequest) -> ApiResponse {
    let text = request.form(&["query"])?.query()?;
    let formatted = request.parse(move || format_promql(&text)).await?;
    request.answer_with(json!(formatted)).await
}

/// Lists exemplars. None are stored.
#[utoipa::path(
    method(get, post), path = "/api/v1/query_exemplars", tag = "Prometheus",
    params(Expression, SampleRange),
    responses((status = 200, description = "No exemplars.", body = PrometheusAnswer<EmptyList>), PrometheusErrors),
)]
pub(super) async fn query_exemplars(request: ApiRequest) -> ApiResponse {
    let form = request.form(&["query", "start", "end"])?;
    form.range()?;
    let text = form.query()?;
    request.parse(move || format_promql(&text)).await?;
    request.answer_with(json!([])).await
}

/// Returns the version of Prometheus that Meridian stands in for.
#[utoipa::path(
    method(get, post), path = "/api/v1/status/buildinfo", tag = "Prometheus",
    responses((status = 200, description = "The version.", body = PrometheusAnswer<BuildInfo>), PrometheusErrors),
)]
pub(super) async fn build_info(request: ApiRequest) -> ApiResponse {
    let revision = format!("meridian-{VERSION}");
    request.answer_with(json!(BuildInfo { version: PROMETHEUS_VERSION, revision, ..BuildInfo::default() })).await
}

/// Lists rules. There is no rule engine, so every filter gives the same answer.
#[utoipa::path(
    method(get, post), path = "/api/v1/rules", tag = "Prometheus",
    responses((status = 200, description = "No rules.", body = PrometheusAnswer<RuleGroups>), PrometheusErrors),
)]
pub(super) async fn rules(request: ApiRequest) -> ApiResponse {
    request.answer_with(json!({"groups": []})).await
}

/// Lists alerts. There is no rule engine to raise any.
#[utoipa::path(
    method(get, post), path = "/api/v1/alerts", tag = "Prometheus",
    responses((status = 200, description = "No alerts.", body = PrometheusAnswer<ActiveAlerts>), PrometheusErrors),
)]
pub(super) async fn alerts(request: ApiRequest) -> ApiResponse {
    request.answer_with(json!({"alerts": []})).await
}

/// Reads samples by Prometheus' remote read.
#[utoipa::path(
    post, path = "/api/v1/read", operation_id = "remote_read", tag = "Prometheus", params(TraceHeader),
    request_body(description = "A `ReadRequest`, compressed by snappy.", content(("application/x-protobuf"))),
    responses(
        (status = 200, description = "A `ReadResponse`, compressed by snappy.", content(("application/x-protobuf"))),
        PrometheusErrors,
    ),
)]
pub(super) async fn read(
    State(router): Shared,
    MetricsDatabase(database): MetricsDatabase,
    request: Request,
) -> ApiResponse {
    let (parts, body) = request.into_parts();
    let context = context_of(&router, &parts);
    body::check_snappy(&parts.headers)?;
    let (bytes, _held) = body::read_snappy(&router, &context, &parts.headers, body).await?;
    let queries = remote_read::decode_request(&bytes).map_err(|error| match error {
        ReadRequestError::TooLarge(_) => Failure::new(Code::OverLimit, error.to_string()),
        _ => bad_request(error.to_string()),
    })?;
    let queries = queries.into_iter().map(sample_query).collect::<Result<_, _>>()?;
    let lookup = PrometheusLookup::Samples { queries, encode: |all| Box::new(remote_read::encode_response(all)) };
    let reply = run_query(&router, context, lookup_query(&router, database, lookup)).await?;
    let headers = [(header::CONTENT_TYPE, "application/x-protobuf"), (header::CONTENT_ENCODING, "snappy")];
    Ok((headers, reply_body(reply)).into_response())
}

fn sample_query(query: ReadQuery) -> Result<SampleQuery, Failure> {
    let mut matchers = Vec::new();
    for matcher in query.matchers {
        let operator = match matcher.operator {
            0 => MatchOp::Eq,
            1 => MatchOp::NotEq,
            2 => MatchOp::Re,
            3 => MatchOp::NotRe,
            other => return Err(bad_request(format!("matcher type {other} is not known: use EQ, NEQ, RE or NRE"))),
        };
        matchers.push((matcher.name, operator, matcher.value));
    }
    Ok(SampleQuery { matchers, times_ms: query.start_ms..=query.end_ms })
}
