//! Sends requests to InfluxDB. They only read, so each may be repeated. Credentials go into a header, never a URL.

use std::path::PathBuf;
use std::time::Duration;

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request, Response};
use meridian_archive::{HttpBody, HttpPool, ProxySettings, is_base_url};
use meridian_env::real::HttpsDialer;
use meridian_env::{Env, load_https};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::answer::{AnswerDecoder, SeriesChunk};
use super::error::{Retries, SourceError};
use super::{InfluxArgs, credentials};
use crate::failure::CliError;
use crate::server::Server;

/// InfluxDB is silent while it opens the series of a query, and while it counts.
const SILENCE_MAX: Duration = Duration::from_mins(5);
/// Limit on an answer that is not streamed.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
const LIST_CHUNK_ROWS: usize = 10_000;

/// A client of one InfluxDB.
#[derive(Debug)]
pub(super) struct InfluxClient<'a> {
    server: &'a Server,
    pool: HttpPool<String>,
    authorization: Option<HeaderValue>,
    /// Has no slash at its end.
    pub(super) url: &'a str,
    /// True from InfluxDB 2 on.
    pub(super) has_buckets: bool,
}

/// Body of a refusal. InfluxDB 1 and 2 name its text differently.
#[derive(Deserialize)]
struct RefusalBody {
    #[serde(alias = "message")]
    error: String,
}

impl<'a> InfluxClient<'a> {
    /// Asks for the version, and only once: an address that does not answer is probably wrong.
    pub(super) async fn connect(args: &'a InfluxArgs, server: &'a Server) -> Result<Self, CliError> {
        let url = args.from_influxdb.as_deref().unwrap_or_default().trim_end_matches('/');
        if !is_base_url(url) {
            return Err(CliError::usage(
                "--from-influxdb takes http://HOST:PORT or https://HOST:PORT, with a path if a proxy needs one",
                "credentials go into INFLUX_USERNAME and INFLUX_PASSWORD, or INFLUX_TOKEN, and the database into --db",
            ));
        }
        let env = &server.env;
        let https = https(env, url, args.influxdb_ca_cert.clone()).await?;
        let pool = HttpPool::new(env.clone(), https, ProxySettings::of_process(), SILENCE_MAX);
        let authorization = credentials::authorization(env, args.influxdb_credentials.as_deref()).await?;
        let client = Self { server, pool, authorization, url, has_buckets: false };
        let pong = meridian_env::deadline(&*env.clock, server.deadline(), client.send("/ping", None))
            .await
            .map_err(|_| SourceError::Unavailable(format!("{url} did not answer within --timeout")))??;
        let version = pong.headers().get("x-influxdb-version").and_then(|version| version.to_str().ok());
        let is_first = version.is_some_and(|version| version.trim_start_matches('v').starts_with("1."));
        Ok(Self { has_buckets: !is_first, ..client })
    }

    /// Returns the whole answer to a statement that has few rows. Tries again while InfluxDB is not available.
    pub(super) async fn list<R: DeserializeOwned>(
        &self,
        database: &str,
        statement: &str,
    ) -> Result<Vec<SeriesChunk<R>>, SourceError> {
        let mut retries = Retries::default();
        loop {
            match self.list_once(database, statement).await {
                Ok(chunks) => return Ok(chunks),
                Err(error) => retries.wait(self.server, error).await?,
            }
        }
    }

    /// Like [`Self::list`], without the names of the series.
    pub(super) async fn rows<R: DeserializeOwned>(
        &self,
        database: &str,
        statement: &str,
    ) -> Result<Vec<R>, SourceError> {
        Ok(self.list(database, statement).await?.into_iter().flat_map(|chunk| chunk.values).collect())
    }

    async fn list_once<R: DeserializeOwned>(
        &self,
        database: &str,
        statement: &str,
    ) -> Result<Vec<SeriesChunk<R>>, SourceError> {
        let mut body = self.query(database, statement, LIST_CHUNK_ROWS).await?;
        let mut decoder = AnswerDecoder::default();
        let mut chunks = Vec::new();
        while let Some(piece) = body.next_piece().await? {
            chunks.extend(decoder.push(&piece)?);
        }
        decoder.finish().map(|()| chunks)
    }

    /// Starts a query, whose answer is for an [`AnswerDecoder`].
    pub(super) async fn query(
        &self,
        database: &str,
        statement: &str,
        chunk_rows: usize,
    ) -> Result<HttpBody, SourceError> {
        let path = format!("/query?epoch=ns&chunked=true&chunk_size={chunk_rows}&{}", parameter("db", database));
        Ok(self.send(&path, Some(parameter("q", statement))).await?.into_body())
    }

    /// Reads a JSON document of InfluxDB 2's API.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, SourceError> {
        let text = self.send(path, None).await?.into_body().beginning(DOCUMENT_BYTES_MAX).await;
        serde_json::from_str(&text).map_err(SourceError::from_json)
    }

    async fn send(&self, path: &str, form: Option<String>) -> Result<Response<HttpBody>, SourceError> {
        let url = format!("{}{path}", self.url);
        let mut request = match form {
            Some(_) => Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
            None => Request::get(url),
        };
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.header(ACCEPT, "application/json").body(form.unwrap_or_default());
        let answer = self.pool.send(request.map_err(SourceError::malformed)?).await?;
        match answer.status().as_u16() {
            200..=299 => Ok(answer),
            401 => Err(SourceError::Unauthenticated),
            403 => Err(SourceError::Forbidden),
            504 => Err(SourceError::Incomplete(refusal(answer).await)),
            408 | 429 | 500..=599 => Err(SourceError::Unavailable(refusal(answer).await)),
            _ => Err(SourceError::Malformed(refusal(answer).await)),
        }
    }
}

/// Encodes a parameter for a URL or a form.
pub(super) fn parameter(name: &str, value: &str) -> String {
    serde_urlencoded::to_string([(name, value)]).expect("a pair of strings can be encoded")
}

async fn refusal(answer: Response<HttpBody>) -> String {
    let status = answer.status();
    match serde_json::from_str(&answer.into_body().beginning(DOCUMENT_BYTES_MAX).await) {
        Ok(RefusalBody { error }) => format!("status {status}: {}", error.escape_debug()),
        Err(_) => format!("status {status}"),
    }
}

async fn https(env: &Env, url: &str, ca_cert: Option<PathBuf>) -> Result<Option<HttpsDialer>, CliError> {
    match (url.starts_with("https:"), &ca_cert) {
        (false, None) => Ok(None),
        (false, Some(_)) => Err(CliError::usage("--influxdb-ca-cert needs TLS", "begin the URL with https://")),
        (true, _) => Ok(Some(load_https(env, ca_cert).await.map_err(|error| SourceError::Tls(error.to_string()))?)),
    }
}
