//! The read paths of Prometheus' HTTP API, under `/api/v1` and `/prometheus/NAME/api/v1`. Turns parameters into queries
//! of `crates/language`, which writes their answers.

mod database; // the database that a request names
mod envelope; // responses and their statuses
mod form; // parameters and their values
mod request; // a request with its context

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use meridian_dialect::remote_read::{self, ReadQuery, ReadRequestError};
use meridian_language::{PrometheusList, PrometheusLookup, PromqlTimes, SampleQuery, format_promql};
use meridian_query::MatchOp;
use meridian_types::{Code, Failure};
use serde_json::json;

use self::envelope::{ApiError, reply_body};
use self::form::{SELECTORS, unescape_label};
use self::request::{ApiRequest, context_of, lookup_query, run_query};
use super::write::bad_request;
use super::{VERSION, body};
use crate::state::RouterState;

pub(super) use database::MetricsDatabase;
pub(super) use envelope::refusal;

/// Version of Prometheus that this server reports. Clients choose what they send by it.
const PROMETHEUS_VERSION: &str = "3.5.0";

type ApiResponse = Result<Response, ApiError>;

pub(super) async fn query(request: ApiRequest) -> ApiResponse {
    // vmalert adds `step`, which means nothing here, as in Prometheus.
    let form = request.form(&["query", "time", "limit", "lookback_delta", "explain", "step"])?;
    request.evaluate(&form, PromqlTimes::Instant(form.time("time")?)).await
}

pub(super) async fn query_range(request: ApiRequest) -> ApiResponse {
    let form = request.form(&["query", "start", "end", "step", "limit", "lookback_delta", "explain"])?;
    request.evaluate(&form, form.steps()?).await
}

pub(super) async fn series(request: ApiRequest) -> ApiResponse {
    list(&request, PrometheusList::Series).await
}

pub(super) async fn labels(request: ApiRequest) -> ApiResponse {
    list(&request, PrometheusList::LabelNames).await
}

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

pub(super) async fn metadata(request: ApiRequest) -> ApiResponse {
    let form = request.form(&["metric", "limit", "limit_per_metric"])?;
    // Each metric has one description, which is within any such limit.
    form.integer("limit_per_metric")?;
    // Unlike on the other paths, 0 is a limit and a negative number is none.
    let limit = form.integer("limit")?.and_then(|limit| limit.try_into().ok());
    let metric = form.text("metric").map(str::to_owned);
    request.look_up(&form, PrometheusLookup::Metadata { metric, limit }).await
}

pub(super) async fn format_query(request: ApiRequest) -> ApiResponse {
    let text = request.form(&["query"])?.query()?;
    let formatted = request.parse(move || format_promql(&text)).await?;
    request.answer_with(json!(formatted)).await
}

/// No exemplars are stored.
pub(super) async fn query_exemplars(request: ApiRequest) -> ApiResponse {
    let form = request.form(&["query", "start", "end"])?;
    form.range()?;
    let text = form.query()?;
    request.parse(move || format_promql(&text)).await?;
    request.answer_with(json!([])).await
}

/// Has no `features`: with them, Grafana would take this server for Mimir.
pub(super) async fn build_info(request: ApiRequest) -> ApiResponse {
    let data = json!({
        "version": PROMETHEUS_VERSION,
        "revision": format!("meridian-{VERSION}"),
        "branch": "",
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
    });
    request.answer_with(data).await
}

/// There is no rule engine, so every filter gives this answer.
pub(super) async fn rules(request: ApiRequest) -> ApiResponse {
    request.answer_with(json!({"groups": []})).await
}

pub(super) async fn alerts(request: ApiRequest) -> ApiResponse {
    request.answer_with(json!({"alerts": []})).await
}

/// Remote read.
pub(super) async fn read(
    State(router): State<Arc<RouterState>>,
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
