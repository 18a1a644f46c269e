//! The keys of `[to.http]`. No message quotes the URL or a header's value, which may hold a secret.

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use meridian_env::is_base_url;

use crate::section::Section;
use crate::to::format::EventFormat;

/// Headers that describe how a request is sent, which a file cannot change.
const FIXED_HEADERS: [HeaderName; 4] = [CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, TRANSFER_ENCODING];

/// The endpoint, and the headers of each request.
#[derive(Debug)]
pub(crate) struct HttpTargetSettings {
    pub(super) url: Uri,
    pub(super) headers: HeaderMap,
    pub(super) ca_cert: Option<PathBuf>,
    pub(crate) format: EventFormat,
}

impl HttpTargetSettings {
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        section.require("url");
        let url = section.parsed("url", url).unwrap_or_default();
        let ca_cert = section.path("ca_cert");
        if ca_cert.is_some() && url.scheme_str() == Some("http") {
            section.refuse("ca_cert", "it needs a url that begins with https://");
        }
        let mut headers = section.table("headers", headers).unwrap_or_default();
        if let Some((name, mut value)) = token(section).or(login(section)) {
            value.set_sensitive(true);
            if headers.insert(&name, value).is_some() {
                section.refuse("headers", format!("{name} is also the header of the token"));
            }
        }
        let format = EventFormat::read(section);
        if format.is_lines() && has_other_precision(&url) {
            section.refuse("url", "times are sent in nanoseconds: leave precision out of the query");
        }
        let content_type = if format.is_lines() { "text/plain; charset=utf-8" } else { "application/x-ndjson" };
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(content_type));
        Self { url, headers, ca_cert, format }
    }
}

/// True if the query tells InfluxDB that times are not in nanoseconds.
fn has_other_precision(url: &Uri) -> bool {
    let mut units = url.query().unwrap_or_default().split('&').filter_map(|pair| pair.strip_prefix("precision="));
    units.any(|unit| !["", "n", "ns", "nanosecond"].contains(&unit))
}

fn url(text: &str) -> Result<Uri, String> {
    let base = text.split_once('?').map_or(text, |(base, _)| base);
    let parsed = text.parse().ok().filter(|_| is_base_url(base) && !text.contains('#'));
    parsed.ok_or_else(|| "it must be http[s]://HOST[:PORT][/PATH][?QUERY], without a user or password".to_owned())
}

fn headers(section: &mut Section<'_>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for key in section.keys() {
        let header = section.parsed(&key, |text| match header_name(&key)? {
            AUTHORIZATION => Err("a pipeline file must not contain secrets: use token_file or token_env".to_owned()),
            name => Ok((
                name,
                HeaderValue::from_bytes(text.as_bytes()).map_err(|_| "it must be one line of text".to_owned())?,
            )),
        });
        if let Some((name, value)) = header
            && let Err(error) = headers.try_append(name, value)
        {
            section.refuse(&key, error);
        }
    }
    headers
}

fn header_name(text: &str) -> Result<HeaderName, String> {
    match text.parse() {
        Ok(name) if FIXED_HEADERS.contains(&name) => Err(format!("the header {text} cannot be set")),
        Ok(name) => Ok(name),
        Err(_) => Err(format!("invalid header name {text:?}")),
    }
}

/// Reads `token_file`, `token_env` and `token_header`.
fn token(section: &mut Section<'_>) -> Option<(HeaderName, HeaderValue)> {
    let (token, name) = (section.secret("token"), section.parsed("token_header", header_name));
    if name.is_some() && !section.has_secret("token") {
        section.refuse("token_header", "it needs token_file or token_env");
    }
    let text = format!("{}{}", if name.is_some() { "" } else { "Bearer " }, token?.expose());
    let key = if section.has("token_file") { "token_file" } else { "token_env" };
    let value = HeaderValue::from_bytes(text.as_bytes())
        .map_err(|_| section.refuse(key, "the token has a control character"))
        .ok()?;
    Some((name.unwrap_or(AUTHORIZATION), value))
}

/// Reads `username`, `password_file` and `password_env`, for basic authentication.
fn login(section: &mut Section<'_>) -> Option<(HeaderName, HeaderValue)> {
    let (username, password) = (section.optional::<String>("username"), section.secret("password"));
    if section.has_secret("password") {
        section.require("username");
    }
    let username = username?;
    if !section.has_secret("password") {
        section.refuse("username", "it needs password_file or password_env");
    } else if section.has_secret("token") {
        section.refuse("username", "a token is given too: keep one of them");
    } else if username.contains(':') {
        section.refuse("username", "basic authentication allows no colon in it");
    }
    let text = format!("Basic {}", STANDARD.encode(format!("{username}:{}", password?.expose())));
    Some((AUTHORIZATION, text.parse().expect("Base64 is visible ASCII")))
}
