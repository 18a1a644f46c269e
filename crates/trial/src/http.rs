//! The HTTP/1.1 client of tests and benchmarks. A request goes on a connection of its own, or on one that is kept.
//!
//! Never repeats a request, so that a trial knows what was sent. `HttpPool` of `Env` does not fit here: it is for
//! servers outside the cluster and leaves out the cluster's TLS, and it connects while a request is being timed.

use std::fmt::{self, Write as _};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper_util::rt::TokioIo;
use meridian_env::{Env, deadline};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::call::ANSWER_MAX;

/// Longest wait on a kept connection. A benchmark's count reads every point of a run.
const KEPT_ANSWER_MAX: Duration = Duration::from_secs(600);

/// Reason why a request has no answer that can be used.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// Nothing was sent.
    #[error("no connection to {address}: {why}")]
    Unreachable {
        /// The server's `host:port`.
        address: String,
        /// Description of the failure.
        why: String,
    },
    /// The connection broke, or the response is late or not whole.
    #[error("{request}: the outcome is unknown: {why}")]
    Broken {
        /// The method and the target.
        request: String,
        /// Description of the failure.
        why: String,
    },
    /// The request had to succeed, and has another status.
    #[error("{request} is answered by {response}")]
    Refused {
        /// The method and the target.
        request: String,
        /// The status and the body.
        response: String,
    },
}

/// A request, which may be sent any number of times.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    method: &'static str,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    patience: Option<Duration>,
    has_late_body: bool,
}

impl HttpRequest {
    /// Makes a request without a body. `target` is the path with its parameters.
    pub fn new(method: &'static str, target: &str) -> Self {
        let target = target.to_owned();
        Self { method, target, headers: Vec::new(), body: Bytes::new(), patience: None, has_late_body: false }
    }

    /// Makes a GET request.
    pub fn get(target: &str) -> Self {
        Self::new("GET", target)
    }

    /// Makes a POST request.
    pub fn post(target: &str, body: impl Into<Bytes>) -> Self {
        Self::new("POST", target).body(body)
    }

    /// Replaces the body.
    pub fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Adds a header.
    pub fn header(self, name: &'static str, value: impl Into<String>) -> Self {
        self.header_if_any(name, Some(value))
    }

    /// Adds a header if there is a value for it.
    pub fn header_if_any(mut self, name: &'static str, value: Option<impl Into<String>>) -> Self {
        self.headers.extend(value.map(|value| (name, value.into())));
        self
    }

    /// Replaces the longest wait for the whole response: four seconds, or ten minutes on a kept connection.
    pub fn within(self, patience: Duration) -> Self {
        Self { patience: Some(patience), ..self }
    }

    /// Lets [`Self::send`] write the body apart from the head. In the simulation each write is a message, so a fault
    /// may then come between the two.
    pub(crate) fn with_late_body(self) -> Self {
        Self { has_late_body: true, ..self }
    }

    /// Sends the request on a connection of its own. Returns the response, whatever its status.
    pub async fn send(&self, env: &Env, address: &str) -> Result<HttpResponse, HttpError> {
        let bytes = self.send_for_bytes(env, address).await?;
        HttpResponse::parse(&bytes).ok_or_else(|| self.broken("the response is cut off"))
    }

    /// Like [`Self::send`], and fails unless the status is a success.
    pub async fn demand(&self, env: &Env, address: &str) -> Result<HttpResponse, HttpError> {
        self.check(self.send(env, address).await?)
    }

    /// Like [`Self::send`], but returns what was on the wire, even if that is no whole response.
    ///
    /// This is written by hand, so that the simulation's traffic depends on no library's buffers and tasks.
    pub async fn send_for_bytes(&self, env: &Env, address: &str) -> Result<Vec<u8>, HttpError> {
        let until = env.clock.now() + self.patience.unwrap_or(ANSWER_MAX);
        let mut connection = match deadline(&*env.clock, until, env.net.connect(address)).await {
            Ok(connected) => connected.map_err(|error| unreachable(address, error))?,
            Err(_) => return Err(unreachable(address, "no answer")),
        };
        let head = self.head(address);
        let exchange = async {
            if self.has_late_body {
                connection.write_all(head.as_bytes()).await?;
                connection.write_all(&self.body).await?;
            } else {
                connection.write_all(&[head.as_bytes(), &self.body].concat()).await?;
            }
            let mut response = Vec::new();
            connection.read_to_end(&mut response).await.map(|_| response)
        };
        let exchanged = deadline(&*env.clock, until, exchange).await.map_err(|_| self.broken("no answer"))?;
        exchanged.map_err(|error| self.broken(error))
    }

    fn head(&self, address: &str) -> String {
        let mut head = format!("{self} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n");
        for (name, value) in &self.headers {
            write!(head, "{name}: {value}\r\n").expect("a String takes everything");
        }
        format!("{head}content-length: {}\r\n\r\n", self.body.len())
    }

    fn check(&self, response: HttpResponse) -> Result<HttpResponse, HttpError> {
        if response.is_success() {
            return Ok(response);
        }
        Err(HttpError::Refused { request: self.to_string(), response: response.to_string() })
    }

    fn broken(&self, why: impl fmt::Display) -> HttpError {
        HttpError::Broken { request: self.to_string(), why: why.to_string() }
    }
}

impl fmt::Display for HttpRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.target)
    }
}

/// A complete response.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status, such as 204.
    pub status: u16,
    /// The body, without the framing of its chunks.
    pub body: Bytes,
    headers: HeaderMap,
}

impl HttpResponse {
    /// True for a status from 200 to 299.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Reads all that a server has sent before it closed the connection. Returns `None` unless the response is whole.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (status_line, mut rest) = split_line(bytes)?;
        let status = status_line.split(' ').nth(1)?.parse().ok()?;
        let mut response = Self { status, body: Bytes::new(), headers: HeaderMap::new() };
        loop {
            let (line, after) = split_line(rest)?;
            rest = after;
            if line.is_empty() {
                break;
            }
            let (name, value) = line.split_once(':')?;
            response
                .headers
                .append(name.parse::<HeaderName>().ok()?, HeaderValue::from_bytes(value.trim().as_bytes()).ok()?);
        }
        response.body = match response.header("content-length") {
            Some(length) => Bytes::copy_from_slice(rest.get(..length.parse().ok()?)?),
            None if response.header("transfer-encoding").is_some() => join_chunks(rest)?.into(),
            None => Bytes::copy_from_slice(rest),
        };
        Some(response)
    }
}

impl fmt::Display for HttpResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.status, self.text())
    }
}

/// A connection that takes one request after the other. It is opened beforehand, so that no request's time includes
/// that.
#[derive(Debug)]
pub struct KeptConnection {
    address: String,
    sender: SendRequest<Full<Bytes>>,
}

impl KeptConnection {
    /// Connects to the server at `address`.
    pub async fn open(env: &Env, address: &str) -> Result<Self, HttpError> {
        let connection = env.net.connect(address).await.map_err(|error| unreachable(address, error))?;
        let (sender, driver) =
            handshake(TokioIo::new(connection)).await.map_err(|error| unreachable(address, error))?;
        // An error of the connection reaches the request that waits for an answer on it.
        env.spawn(async move { drop(driver.await) });
        Ok(Self { address: address.to_owned(), sender })
    }

    /// Connects again if the server has closed the connection, as some do after a while.
    pub async fn reopen_if_closed(&mut self, env: &Env) -> Result<(), HttpError> {
        if self.sender.ready().await.is_err() {
            *self = Self::open(env, &self.address).await?;
        }
        Ok(())
    }

    /// Returns the response, whatever its status.
    pub async fn send(&mut self, env: &Env, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        self.exchange(env, request, None::<fn(Bytes)>).await
    }

    /// Like [`Self::send`], and fails unless the status is a success.
    pub async fn demand(&mut self, env: &Env, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        request.check(self.send(env, request).await?)
    }

    /// Like [`Self::demand`], but passes the body to `take` as it arrives. It may be larger than the memory.
    pub async fn stream(&mut self, env: &Env, request: &HttpRequest, take: impl FnMut(Bytes)) -> Result<(), HttpError> {
        request.check(self.exchange(env, request, Some(take)).await?).map(drop)
    }

    async fn exchange(
        &mut self,
        env: &Env,
        request: &HttpRequest,
        take: Option<impl FnMut(Bytes)>,
    ) -> Result<HttpResponse, HttpError> {
        let mut builder = hyper::Request::builder().method(request.method).uri(&request.target);
        builder = builder.header("host", &self.address);
        for (name, value) in &request.headers {
            builder = builder.header(*name, value.as_bytes());
        }
        let built = builder.body(Full::new(request.body.clone())).map_err(|error| request.broken(error))?;
        let exchange = async {
            self.sender.ready().await?;
            let (head, mut incoming) = self.sender.send_request(built).await?.into_parts();
            let mut response = HttpResponse { status: head.status.as_u16(), body: Bytes::new(), headers: head.headers };
            match take {
                // The body of a refusal is kept, because it has the reason.
                Some(mut take) if response.is_success() => {
                    while let Some(frame) = incoming.frame().await {
                        frame?.into_data().into_iter().for_each(&mut take);
                    }
                }
                _ => response.body = incoming.collect().await?.to_bytes(),
            }
            Ok::<_, hyper::Error>(response)
        };
        let until = env.clock.now() + request.patience.unwrap_or(KEPT_ANSWER_MAX);
        let exchanged = deadline(&*env.clock, until, exchange).await.map_err(|_| request.broken("no answer"))?;
        exchanged.map_err(|error| request.broken(error))
    }
}

/// Returns a path with its parameters, which are escaped.
pub fn path(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut out = path.to_owned();
    for (i, (name, value)) in parameters.iter().enumerate() {
        out.push_str(if i == 0 { "?" } else { "&" });
        out.push_str(name);
        out.push('=');
        for byte in value.bytes() {
            if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
                out.push(char::from(byte));
            } else {
                write!(out, "%{byte:02X}").expect("a String takes everything");
            }
        }
    }
    out
}

fn unreachable(address: &str, why: impl fmt::Display) -> HttpError {
    HttpError::Unreachable { address: address.to_owned(), why: why.to_string() }
}

/// Returns the first line without its end, and the bytes after it.
fn split_line(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    Some((std::str::from_utf8(&bytes[..end]).ok()?, &bytes[end + 2..]))
}

/// Returns `None` without the empty chunk that ends a body.
fn join_chunks(mut chunks: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let (size, rest) = split_line(chunks)?;
        let (chunk, rest) = rest.split_at_checked(usize::from_str_radix(size, 16).ok()?)?;
        if chunk.is_empty() {
            return Some(body);
        }
        body.extend_from_slice(chunk);
        chunks = rest.strip_prefix(b"\r\n")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_escaped() {
        let path = path("/query", &[("db", "a_b"), ("q", "count(*) > \"x\"")]);
        assert_eq!(path, "/query?db=a_b&q=count%28%2A%29%20%3E%20%22x%22");
    }

    #[test]
    fn a_response_counts_only_if_it_is_whole() {
        let sized: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\na\xc3\xa9";
        // A chunk may end inside a character.
        let chunked = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\na\xc3\r\n1\r\n\xa9\r\n0\r\n";
        for bytes in [sized, chunked] {
            assert_eq!(HttpResponse::parse(bytes).expect("it is whole").to_string(), "200: aé");
            assert!((0..bytes.len()).all(|length| HttpResponse::parse(&bytes[..length]).is_none()));
        }
    }
}
