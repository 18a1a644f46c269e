//! Sends requests to Prometheus or VictoriaMetrics. They only read, so each may be repeated. Credentials go into a
//! header, never a URL. Times are in milliseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Request};
use http_body_util::Full;
use meridian_dialect::history::{History, HistoryError, HistoryWriter};
use meridian_dialect::remote_read::{ReadMatcher, ReadQuery, encode_request};
use meridian_dialect::snappy;
use meridian_env::{Class, HttpPool, ProxySettings, TransportError, is_base_url, load_https, read_authorization};
use meridian_promql::LabelSelector;
use meridian_query::MatchOp;
use meridian_types::metrics::NAME_TAG;
use meridian_types::{Code, Failure};
use serde::Deserialize;

use super::PrometheusArgs;
use super::pieces::DAY_MS;
use crate::failure::CliError;
use crate::server::{Server, until_settled};

/// The source is silent while it collects an answer.
const SILENCE_MAX: Duration = Duration::from_mins(5);
/// Limit on an answer, as it arrives and decompressed. A larger one is asked for in halves.
const ANSWER_BYTES_MAX: usize = 128 << 20;
/// The first samples are looked for in spans of so many days.
const SEARCH_DAYS: i64 = 30;
/// Remote read has native histograms since this version of Prometheus 2.
const HISTOGRAMS_MINOR_VERSION: u32 = 44;
/// A name that no source has.
pub(super) const NO_METRIC: &str = "meridian_import_probe";
const FORM: &str = "application/x-www-form-urlencoded";
const OPERATORS: [MatchOp; 4] = [MatchOp::Eq, MatchOp::NotEq, MatchOp::Re, MatchOp::NotRe];

/// A client of one server.
pub(super) struct PrometheusSource<'a> {
    server: &'a Server,
    pool: HttpPool<Full<Bytes>>,
    headers: HeaderMap,
    /// Has no slash at its end.
    pub(super) url: &'a str,
    pub(super) selector: Option<LabelSelector>,
    /// False for VictoriaMetrics.
    pub(super) has_remote_read: bool,
}

/// The metrics that the source lists for some time.
pub(super) struct ListedMetrics {
    pub(super) names: Vec<String>,
    /// True if its queries also read other servers, whose metrics are not listed.
    pub(super) has_remote_stores: bool,
}

#[derive(Deserialize)]
struct NameList {
    data: Option<Vec<String>>,
    #[serde(default)]
    warnings: Vec<String>,
    /// Of VictoriaMetrics.
    #[serde(default, rename = "isPartial")]
    is_partial: bool,
}

#[derive(Deserialize)]
struct QueryAnswer {
    data: QueryData,
}

#[derive(Deserialize)]
struct QueryData {
    result: Vec<QuerySample>,
}

#[derive(Deserialize)]
struct QuerySample {
    metric: BTreeMap<String, String>,
    value: (f64, String),
}

impl<'a> PrometheusSource<'a> {
    /// Finds out how the server can be read.
    pub(super) async fn connect(
        args: &'a PrometheusArgs,
        selector: Option<LabelSelector>,
        server: &'a Server,
    ) -> Result<Self, CliError> {
        let url = args.from_prometheus.as_deref().unwrap_or_default().trim_end_matches('/');
        let url = ["/api/v1/read", "/api/v1/export"].iter().find_map(|path| url.strip_suffix(path)).unwrap_or(url);
        if !is_base_url(url) {
            return Err(CliError::usage(
                "--from-prometheus takes http://HOST:PORT or https://HOST:PORT, with the path before /api/v1",
                "credentials go into the file of --prometheus-credentials",
            ));
        }
        let https = match (url.starts_with("https:"), args.prometheus_ca_cert.clone()) {
            (false, None) => None,
            (false, Some(_)) => {
                return Err(CliError::usage("--prometheus-ca-cert needs TLS", "begin the URL with https://"));
            }
            (true, file) => {
                Some(load_https(&server.env, file).await.map_err(|error| Failure::new(Code::Tls, error.to_string()))?)
            }
        };
        let pool = HttpPool::new(server.env.clone(), https, ProxySettings::of_process(), SILENCE_MAX);
        let mut source =
            Self { server, pool, headers: headers(args, server).await?, url, selector, has_remote_read: true };
        // Once only: an address that does not answer is probably wrong.
        let nothing = [NO_METRIC.to_owned()];
        let Err(refusal) = source.read_once(&nothing, 1_000..1_001, &[]).await else { return Ok(source) };
        source.has_remote_read = false;
        match matches!(refusal.code, Code::BadRequest) && source.read_once(&nothing, 1_000..1_001, &[]).await.is_ok() {
            true => Ok(source),
            false => Err(with_help(refusal)),
        }
    }

    /// True for a Prometheus that stores native histograms, and silently leaves them out of a remote read.
    pub(super) async fn hides_histograms(&self) -> bool {
        let status = async |page: &str, key: &str| {
            let answer = self.send(&format!("/api/v1/status/{page}"), None).await.unwrap_or_default();
            let answer: serde_json::Value = serde_json::from_slice(&answer).unwrap_or_default();
            answer["data"][key].as_str().unwrap_or_default().to_owned()
        };
        let version = status("buildinfo", "version").await;
        let minor = version.strip_prefix("2.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
        minor.is_some_and(|minor| minor < HISTOGRAMS_MINOR_VERSION)
            && status("flags", "enable-feature").await.contains("native-histograms")
    }

    /// Returns the start of the first day that lists series, as far as that is inside the range.
    pub(super) async fn first_listed_day(&self, mut range: Range<i64>) -> Result<Option<i64>, CliError> {
        if !self.has_remote_read {
            // VictoriaMetrics 1.79 lists all its metrics for the first day of 1970.
            range.start = range.start.max(DAY_MS);
        }
        for width in [SEARCH_DAYS * DAY_MS, DAY_MS] {
            while !range.is_empty() {
                let end = (range.start - range.start.rem_euclid(width) + width).min(range.end);
                if !self.list(range.start..end).await?.names.is_empty() {
                    break;
                }
                range.start = end;
            }
        }
        Ok((!range.is_empty()).then_some(range.start))
    }

    /// Returns the metrics that may have samples in a range, apart from those that have only late ones.
    pub(super) async fn list(&self, range: Range<i64>) -> Result<ListedMetrics, CliError> {
        let selector = self.selector.as_ref().map(|_| ("match[]", self.selector_text(&[])));
        let form = form(&range, selector);
        let path = format!("/api/v1/label/{NAME_TAG}/values?{form}");
        let asking = until_settled(&self.server.env, self.server.deadline(), async || self.send(&path, None).await);
        let list = serde_json::from_slice(&asking.await.map_err(with_help)?);
        match list.map_err(|error| with_help(unexpected(format!("its list of metrics is invalid JSON: {error}"))))? {
            // A Prometheus with `remote_read` adds this warning for each remote store, whose names it cannot list.
            NameList { data, warnings, is_partial: false } if warnings.iter().all(|text| text == "not implemented") => {
                Ok(ListedMetrics { names: data.unwrap_or_default(), has_remote_stores: !warnings.is_empty() })
            }
            NameList { warnings, .. } => {
                let text = format!("the source's list of metrics is incomplete: {}", warnings.join("; "));
                Err(with_help(Failure::new(Code::Unreachable, text)))
            }
        }
    }

    /// Returns the labels and values of a query that counts. `OverLimit` means that a smaller one may succeed.
    pub(super) async fn query(
        &self,
        text: &str,
        time_ms: i64,
    ) -> Result<Vec<(BTreeMap<String, String>, u64)>, Failure> {
        let form = serde_urlencoded::to_string([("query", text), ("time", &super::time(time_ms).to_string())]);
        let form = form.expect("pairs of strings can be encoded");
        let answer =
            self.repeated(async || self.send("/api/v1/query", Some((FORM, form.clone().into()))).await).await?;
        let invalid = |why: String| unexpected(format!("its answer to a query is invalid: {why}"));
        let answer: QueryAnswer = serde_json::from_slice(&answer).map_err(|error| invalid(error.to_string()))?;
        let samples = answer.data.result.into_iter().map(|QuerySample { metric, value: (_, count) }| {
            count.parse().map(|count: f64| (metric, count as u64)).map_err(|error| invalid(error.to_string()))
        });
        samples.collect()
    }

    /// Returns the samples of some metrics, with more labels. `OverLimit` means that a shorter time may succeed.
    pub(super) async fn read(
        &self,
        names: &[String],
        range: Range<i64>,
        labels: &[(String, String)],
    ) -> Result<History, Failure> {
        self.repeated(async || self.read_once(names, range.clone(), labels).await).await
    }

    async fn repeated<T>(&self, reading: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
        match reading().await {
            // The time for further attempts counts from the first failure.
            Err(failure) if failure.code == Code::Unreachable => {
                until_settled(&self.server.env, self.server.deadline(), reading).await
            }
            outcome => outcome,
        }
    }

    async fn read_once(
        &self,
        names: &[String],
        range: Range<i64>,
        labels: &[(String, String)],
    ) -> Result<History, Failure> {
        let answer = match self.has_remote_read {
            true => {
                let matchers = self.matchers(names).into_iter().map(|(name, op, value)| {
                    // Prometheus reads an equality with one of its external labels as "has no such label".
                    let is_disguised = op == MatchOp::Eq && name != NAME_TAG && !value.is_empty();
                    let (op, value) = if is_disguised { (MatchOp::Re, escaped(&value)) } else { (op, value) };
                    let operator = OPERATORS.iter().position(|known| *known == op).unwrap_or_default() as i32;
                    ReadMatcher { operator, name, value }
                });
                // Both ends of a read are inclusive.
                let query = ReadQuery { start_ms: range.start, end_ms: range.end - 1, matchers: matchers.collect() };
                self.send("/api/v1/read", Some(("application/x-protobuf", encode_request(query)))).await?
            }
            false => {
                let form = form(&range, Some(("match[]", self.selector_text(names))));
                self.send("/api/v1/export", Some((FORM, form.into()))).await?
            }
        };
        let (has_remote_read, labels) = (self.has_remote_read, labels.to_vec());
        let converting = move || {
            let writer = HistoryWriter::new(range, &labels);
            let history = match has_remote_read {
                true => writer.read_response(&decompress(&answer)?),
                false => writer.read_export(&answer),
            };
            history.map_err(|error| match error {
                HistoryError::HasLabel { .. } => Failure::new(Code::BadQuery, error.to_string()),
                _ => unexpected(error.to_string()),
            })
        };
        meridian_env::run(&*self.server.env.work, Class::Scan, converting).await
    }

    /// Returns those of the selector, and one for some names if there are any.
    fn matchers(&self, names: &[String]) -> Vec<(String, MatchOp, String)> {
        let own = self.selector.iter().flat_map(LabelSelector::matchers);
        let own = own.map(|(matcher, text)| match (matcher.tag(), matcher.op()) {
            // VictoriaMetrics refuses two equalities for the name.
            (NAME_TAG, MatchOp::Eq) if !names.is_empty() => (NAME_TAG.to_owned(), MatchOp::Re, escaped(text)),
            (label, op) => (label.to_owned(), op, text.to_owned()),
        });
        let named = match names {
            [] => None,
            [name] => Some((MatchOp::Eq, name.clone())),
            _ => Some((MatchOp::Re, Vec::from_iter(names.iter().map(|name| escaped(name))).join("|"))),
        };
        own.chain(named.map(|(op, value)| (NAME_TAG.to_owned(), op, value))).collect()
    }

    pub(super) fn selector_text(&self, names: &[String]) -> String {
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let matchers = self.matchers(names).into_iter().map(|(name, op, value)| {
            // Before Prometheus 3, no name may have quotes.
            let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            format!("{}{op}{}", if is_plain { name } else { quoted(&name) }, quoted(&value))
        });
        // A selector must not match the empty text only.
        format!("{{{}}}", Vec::from_iter(matchers.chain([format!("{NAME_TAG}!=\"\"")])).join(","))
    }

    /// Returns the whole body of a successful answer.
    async fn send(&self, path: &str, body: Option<(&str, Vec<u8>)>) -> Result<Vec<u8>, Failure> {
        let url = format!("{}{path}", self.url);
        let mut request = match &body {
            Some((content_type, _)) => Request::post(url).header(CONTENT_TYPE, *content_type),
            None => Request::get(url),
        };
        if path == "/api/v1/read" {
            request = request.header(CONTENT_ENCODING, "snappy").header("x-prometheus-remote-read-version", "0.1.0");
        }
        let request = request.body(Full::from(body.map(|(_, bytes)| bytes).unwrap_or_default()));
        let mut request = request.map_err(|error| unexpected(error.to_string()))?;
        request.headers_mut().extend(self.headers.clone());
        let (parts, mut body) = self.pool.send(request).await.map_err(transport)?.into_parts();
        if !parts.status.is_success() {
            let text: String =
                body.beginning(1_000).await.trim().chars().take(300).flat_map(char::escape_debug).collect();
            return Err(refusal(parts.status.as_u16(), &text));
        }
        let mut answer = Vec::new();
        while let Some(piece) = body.next_piece().await.map_err(transport)? {
            check_size(answer.len() + piece.len())?;
            answer.extend_from_slice(&piece);
        }
        Ok(answer)
    }
}

async fn headers(args: &PrometheusArgs, server: &Server) -> Result<HeaderMap, CliError> {
    let mut headers = HeaderMap::new();
    if let Some(file) = &args.prometheus_credentials {
        let header = read_authorization(&server.env, file).await.map_err(|error| {
            let help = "name a file whose only line is USER:PASSWORD, or a token";
            CliError::usage(format!("the file of --prometheus-credentials cannot be used: {error}"), help)
        })?;
        headers.insert(AUTHORIZATION, header);
    }
    if let Some(tenant) = &args.prometheus_tenant {
        let header = HeaderValue::from_bytes(tenant.as_bytes())
            .map_err(|_| CliError::usage("the tenant has a control character", "remove it"))?;
        headers.insert("x-scope-orgid", header);
    }
    Ok(headers)
}

/// Encodes a range and a selector. The range grows to whole seconds, which no server rounds.
fn form(range: &Range<i64>, selector: Option<(&str, String)>) -> String {
    // VictoriaMetrics takes 0 for its default, and small numbers for years.
    let time = |seconds: i64| super::time(seconds.max(1) * 1_000).to_string();
    let times = [("start", time(range.start.div_euclid(1_000))), ("end", time((range.end + 998).div_euclid(1_000)))];
    serde_urlencoded::to_string(Vec::from_iter(times.into_iter().chain(selector)))
        .expect("pairs of strings can be encoded")
}

fn escaped(name: &str) -> String {
    name.chars().flat_map(|c| r"\.+*?()|[]{}^$".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

fn decompress(block: &[u8]) -> Result<Vec<u8>, Failure> {
    snappy::decompress(block, &mut check_size).map_err(|error| match Failure::from(error) {
        failure if failure.code == Code::OverLimit => failure,
        _ => unexpected("its answer to a remote read is not compressed by snappy".into()),
    })
}

fn check_size(bytes: usize) -> Result<(), Failure> {
    match bytes > ANSWER_BYTES_MAX {
        true => {
            Err(Failure::new(Code::OverLimit, format!("an answer of the source has over {ANSWER_BYTES_MAX} bytes")))
        }
        false => Ok(()),
    }
}

/// Servers have no status of their own for a query that is too large.
fn refusal(status: u16, body: &str) -> Failure {
    let is_too_large = ["limit", "exceed", "too many", "timeout", "timed out"].iter().any(|word| body.contains(word));
    let code = match status {
        401 => Code::Unauthenticated,
        403 => Code::Forbidden,
        429 | 502 | 503 => Code::Unreachable,
        413 | 504 => Code::OverLimit,
        400 | 422 | 500 if is_too_large => Code::OverLimit,
        500.. => Code::Unreachable,
        _ => Code::BadRequest,
    };
    Failure::new(code, format!("the source answers with status {status}: {body}"))
}

fn transport(error: TransportError) -> Failure {
    match error {
        TransportError::Network(text) => {
            Failure::new(Code::Unreachable, format!("the source is not available: {text}"))
        }
        TransportError::Tls(text) => Failure::new(Code::Tls, text),
        TransportError::Proxy(text) => Failure::new(Code::BadRequest, text),
    }
}

fn unexpected(reason: String) -> Failure {
    Failure::new(Code::BadRequest, format!("the source does not respond like Prometheus: {reason}"))
}

/// Adds the remedy to a failure of the source.
pub(super) fn with_help(failure: Failure) -> CliError {
    let help = match failure.code {
        Code::Unauthenticated | Code::Forbidden => {
            "give --prometheus-credentials FILE, and for Mimir --prometheus-tenant"
        }
        Code::Tls => "check the URL, or name the source's CA with --prometheus-ca-cert FILE",
        Code::OverLimit => "raise the source's limits, or copy fewer series at a time with --match",
        Code::BadQuery => "give --label another name, or exclude those series with --match",
        Code::Unreachable => "check the URL, and that the source is running",
        _ => "check the URL: /api/v1/read or /api/v1/export is added to it, and Thanos has neither",
    };
    CliError::with_help(failure, help)
}
