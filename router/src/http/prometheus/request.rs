//! Receives a request to Prometheus' API, and runs its query within its timeout.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequest, Request};
use axum::http::header;
use axum::http::request::Parts;
use axum::response::IntoResponse;
use bytes::Bytes;
use meridian_client::Database;
use meridian_env::{Class, UrlRest, run};
use meridian_promql::{PrometheusLookup, PrometheusRequest, PromqlQuery, PromqlTimes};
use meridian_types::{Access, Code, Failure, Reservation};

use super::ApiResponse;
use super::database::{path_segment, with_path};
use super::envelope::{ApiError, QueryStage, reply_body, with_statistics};
use super::form::ApiForm;
use crate::auth::{Caller, RequestContext};
use crate::budget::{counted, parsed_bytes};
use crate::http::influxql::multipart;
use crate::http::parameters::{FormPairs, form_pairs};
use crate::http::write::{bad_request, traceparent};
use crate::http::{HttpState, body};
use crate::ignored_input::IgnoredInput;
use crate::lookup::{database_in, pair_labels};
use crate::named_database::NamedDatabase;
use crate::query::{TextQuery, TextReply};

const FORM: &str = "application/x-www-form-urlencoded";
const JSON: &str = "application/json";
/// Limit on a form. The longest query fits, even if each of its bytes is escaped.
const FORM_BYTES_MAX: usize = 4 << 20;

/// A request whose parameters are in its URL or in a form.
#[derive(Debug)]
pub(in crate::http) struct ApiRequest {
    /// The label that the path names, if any.
    pub(super) label: String,
    pub(super) database: String,
    pub(super) router: Arc<HttpState>,
    pub(super) context: RequestContext,
    /// The part of the URL behind its question mark.
    query: String,
    content_type: String,
    body: Bytes,
    /// Headers and bodies that are ignored.
    ignored: IgnoredInput,
    _held: Reservation,
}

impl FromRequest<Arc<HttpState>> for ApiRequest {
    type Rejection = ApiError;

    async fn from_request(request: Request, router: &Arc<HttpState>) -> Result<Self, ApiError> {
        let (mut parts, body) = request.into_parts();
        let context = context_of(router, &parts);
        let label = path_segment(&mut parts, "label").await?.unwrap_or_default();
        let mut ignored = IgnoredInput::default();
        let (body, mut held) = body::read_form(router, &context, &parts.headers, body, &mut ignored).await?;
        check_size(&body)?;
        // The boundary of a multipart form keeps its case.
        let content_type = parts.headers.get(header::CONTENT_TYPE).map_or(FORM.as_bytes(), |value| value.as_bytes());
        let content_type = String::from_utf8_lossy(content_type).into_owned();
        let rest = parts.extensions.get().map(|UrlRest(rest)| str::from_utf8(rest)).transpose();
        let rest = rest.map_err(|_| bad_request("the URL is not UTF-8: percent-encode its parameters".into()))?;
        let query = [parts.uri.query().unwrap_or_default(), rest.unwrap_or_default()].concat();
        body::reserve_form(&mut held, query.as_bytes())?;
        let mut named = NamedDatabase::default().with_headers(&router.config, &parts.headers)?;
        for (name, value) in [form_pairs(query.as_bytes())?, body_pairs(&body, &content_type, &mut ignored)?].concat() {
            named.add_parameter(&name, &value)?;
        }
        let (database, router) = (with_path(router, &mut parts, named).await?, Arc::clone(router));
        Ok(Self { label, database, router, context, query, content_type, body, ignored, _held: held })
    }
}

impl ApiRequest {
    /// Returns the parameters of a path that takes those `used`, and reports the ones that it ignores.
    pub(super) fn form(&self, used: &[&str]) -> Result<ApiForm<'_>, Failure> {
        let body = body_pairs(&self.body, &self.content_type, &mut IgnoredInput::default())?;
        let form = ApiForm::new(&self.query, body, used, self.ignored.clone())?;
        self.router.ignored_input.note("prometheus_api", &self.context.caller, &form.parameters.ignored);
        Ok(form)
    }

    /// Answers the PromQL of a form.
    pub(super) async fn evaluate(&self, form: &ApiForm<'_>, times: PromqlTimes) -> ApiResponse {
        let explains = form.parameters.switch("explain")?;
        let query = PromqlQuery {
            text: form.query()?,
            database: self.database.clone(),
            times,
            lookback: form.lookback()?,
            limit: form.limit()?,
            allows_missing_database: self.database == self.router.config.prometheus_database,
            ..PromqlQuery::default()
        };
        let content_type = if explains { "text/plain; charset=utf-8" } else { JSON };
        let began = self.router.env.clock.now();
        let answer = self.run(form, TextQuery::promql(query.clone(), explains)).await;
        let took = self.router.env.clock.now() - began;
        // Bad syntax has a status of its own. Only a query that has failed is parsed twice for that.
        if answer.as_ref().is_err_and(|error| matches!(error.failure.code, Code::BadQuery | Code::OverLimit)) {
            self.parse(query.text.len(), move || query.check_syntax()).await?;
        }
        let reply = if form.text("stats").is_some() { with_statistics(answer?, took) } else { answer? };
        Ok(([(header::CONTENT_TYPE, content_type)], reply_body(reply)).into_response())
    }

    /// Answers with a list, or with metadata.
    pub(super) async fn look_up(&self, form: &ApiForm<'_>, lookup: PrometheusLookup) -> ApiResponse {
        let reply = self.run(form, lookup_query(&self.router, self.database.clone(), lookup)).await?;
        Ok(([(header::CONTENT_TYPE, JSON)], reply_body(reply)).into_response())
    }

    /// Returns its database. The default one may not exist yet.
    pub(super) async fn stored_database(&self) -> Result<Option<Arc<Database>>, Failure> {
        let map = self.router.auth.map_with(&self.context, &self.database, &[Access::Read]).await?;
        match database_in(&map, &self.database) {
            Err(_) if self.database == self.router.config.prometheus_database => Ok(None),
            found => found.map(Some),
        }
    }

    /// Answers with JSON that needs no query.
    pub(super) async fn answer_with(&self, data: impl std::fmt::Display) -> ApiResponse {
        self.router.auth.map_with(&self.context, &self.database, &[Access::Read]).await?;
        let answer = format!(r#"{{"status":"success","data":{data}}}"#);
        Ok(([(header::CONTENT_TYPE, JSON)], counted(&self.router.budget.queries, answer.into())?).into_response())
    }

    /// Runs the parser of a text of so many bytes, if the budget has room for its tree.
    pub(super) async fn parse<T: Send + 'static>(
        &self,
        bytes: usize,
        parser: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let _held = self.router.budget.queries.reserve(parsed_bytes(bytes))?;
        self.compute(parser).await
    }

    /// Runs a job on a thread for which no write waits. Even a short pattern may take long to compile.
    pub(super) async fn compute<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        run(&*self.router.env.work, Class::LongScan, job).await
    }

    async fn run(&self, form: &ApiForm<'_>, query: TextQuery) -> Result<TextReply, ApiError> {
        let timeout = form.duration("timeout")?.map_or(Duration::MAX, |ms| Duration::from_millis(ms.unsigned_abs()));
        let deadline = self.router.env.clock.now() + timeout.min(self.router.config.query_timeout());
        let context = self.context.until(deadline);
        // Grafana's health check reads nothing, and must still fail with the token of another database.
        let map = self.router.auth.map_with(&context, &self.database, &[Access::Read]).await?;
        // Thanos' switch changes nothing where no pair is joined.
        if form.text("dedup").is_some()
            && let Some(label) = pair_labels(&map, &self.database).first()
            && !form.parameters.switch("dedup")?
        {
            let text = format!("dedup=false is not supported: add {label}!=\"\" to the selectors to see each server");
            return Err(bad_request(text).into());
        }
        run_query(&self.router, context, query).await
    }
}

pub(super) fn context_of(router: &HttpState, parts: &Parts) -> RequestContext {
    let caller: &Arc<Caller> = parts.extensions.get().expect("the guard adds it to each request");
    router.auth.context(Arc::clone(caller), router.config.query_timeout(), traceparent(&parts.headers))
}

pub(super) fn lookup_query(router: &HttpState, database: String, lookup: PrometheusLookup) -> TextQuery {
    let allows_missing_database = database == router.config.prometheus_database;
    TextQuery::prometheus_api(PrometheusRequest { database, allows_missing_database, lookup })
}

pub(super) async fn run_query(
    router: &Arc<HttpState>,
    context: RequestContext,
    query: TextQuery,
) -> Result<TextReply, ApiError> {
    let deadline = context.deadline;
    router.queries.query_text(context, query).await.map_err(|failure| {
        // Nodes get the time that is left in whole milliseconds, and may give up that much earlier.
        let is_late = router.env.clock.now() + Duration::from_millis(1) >= deadline;
        ApiError { failure, stage: if is_late { QueryStage::PastDeadline } else { QueryStage::Running } }
    })
}

fn body_pairs<'a>(body: &'a [u8], content_type: &str, ignored: &mut IgnoredInput) -> Result<FormPairs<'a>, Failure> {
    // An empty body may have any type: vmalert calls it JSON.
    if body.is_empty() || content_type.to_ascii_lowercase().starts_with(FORM) {
        return form_pairs(body);
    }
    if let Some(boundary) = multipart::boundary(content_type) {
        return multipart::fields(body, boundary);
    }
    ignored.add(format_args!("a body that is not a form"));
    Ok(Vec::new())
}

fn check_size(body: &[u8]) -> Result<(), Failure> {
    if body.len() > FORM_BYTES_MAX {
        let text = format!("the form has {} bytes, and the limit is {FORM_BYTES_MAX}: shorten it", body.len());
        return Err(Failure::new(Code::OverLimit, text));
    }
    Ok(())
}
