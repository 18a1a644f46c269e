//! The HTTP/1.1 client of `object_store`, on the connections of [`Env`]. Bounds every wait, and decides which failures
//! are retried. Follows no redirect, and uses no proxy.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, stream};
use http::header::{CONTENT_LENGTH, HOST};
use http::uri::Scheme;
use http::{HeaderValue, Method, Uri};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use meridian_env::real::HttpsDialer;
use meridian_env::{Clock, Env, Instant, deadline};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use parking_lot::Mutex;

use super::errors::S3Error;

const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Longest wait for an answer, and for each further piece of it.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Slowest upload that is waited for.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// Time for which a server that has never answered is retried. Its address is probably wrong.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(2);
/// Servers close idle connections soon after this time.
const IDLE_MAX: Duration = Duration::from_secs(15);
const ERROR_BYTES_MAX: usize = 64 << 10;

/// Makes one client for the store, and one for the service that hands out credentials.
#[derive(Clone, Debug)]
pub(super) struct EnvConnector {
    pub(super) env: Env,
    /// `None` if no address needs TLS.
    pub(super) https: Option<HttpsDialer>,
}

impl HttpConnector for EnvConnector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(ConnectionPool {
            connector: self.clone(),
            connections: Mutex::default(),
            first_request: OnceLock::new(),
            was_answered: AtomicBool::new(false),
        }))
    }
}

impl EnvConnector {
    async fn dial(&self, address: &str, is_https: bool) -> Result<SendRequest<HttpRequestBody>, S3Error> {
        let mut io = self.env.net.connect_plain(address).await.map_err(|error| S3Error::network(address, &error))?.io;
        if is_https {
            let Some(https) = &self.https else {
                return Err(S3Error::Tls { address: address.into(), reason: "no CA is loaded".into() });
            };
            io = https.dial(io, address).await.map_err(|error| match error.kind() {
                ErrorKind::InvalidData => S3Error::Tls { address: address.into(), reason: error.to_string() },
                _ => S3Error::network(address, &error),
            })?;
        }
        match http1::handshake(TokioIo::new(io)).await {
            Ok((sender, connection)) => {
                tokio::spawn(connection);
                Ok(sender)
            }
            Err(error) => Err(S3Error::network(address, &error)),
        }
    }
}

#[derive(Debug)]
struct ConnectionPool {
    connector: EnvConnector,
    /// Includes those whose last answer is still being read.
    connections: Mutex<Vec<PooledConnection>>,
    first_request: OnceLock<Instant>,
    was_answered: AtomicBool,
}

#[derive(Debug)]
struct PooledConnection {
    address: String,
    sender: SendRequest<HttpRequestBody>,
    used: Instant,
}

#[async_trait]
impl HttpService for ConnectionPool {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let clock = &self.connector.env.clock;
        let first_request = *self.first_request.get_or_init(|| clock.now());
        self.send(request).await.map_err(|error| {
            let is_patient =
                self.was_answered.load(Ordering::Relaxed) || clock.now() < first_request + FIRST_ANSWER_MAX;
            // Every request of an archive may be repeated. `object_store` always retries the first kind, and never
            // the second.
            let kind = if error.is_transient() && is_patient { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
            HttpError::new(kind, error)
        })
    }
}

impl ConnectionPool {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, S3Error> {
        let clock = &self.connector.env.clock;
        let is_https = request.uri().scheme() == Some(&Scheme::HTTPS);
        let port = request.uri().port_u16().unwrap_or(if is_https { 443 } else { 80 });
        let address = format!("{}:{port}", request.uri().host().unwrap_or_default());
        let mut sender = match self.take_idle(&address) {
            Some(sender) => sender,
            None => within(&**clock, CONNECT_MAX, &address, self.connector.dial(&address, is_https)).await??,
        };
        let upload = Duration::from_secs(request.body().content_length() as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
        let answer = within(&**clock, SILENCE_MAX + upload, &address, sender.send_request(for_http1(request))).await?;
        let answer = answer.map_err(|error| S3Error::network(&address, &error))?;
        self.was_answered.store(true, Ordering::Relaxed);
        self.connections.lock().push(PooledConnection { address: address.clone(), sender, used: clock.now() });
        let mut answer = answer.map(|body| with_timeout(body, Arc::clone(clock), address));
        if answer.status().is_success() {
            return Ok(answer);
        }
        let body = error_text(answer.body_mut()).await;
        Err(S3Error::from_answer(&answer.into_parts().0, &body))
    }

    fn take_idle(&self, address: &str) -> Option<SendRequest<HttpRequestBody>> {
        let now = self.connector.env.clock.now();
        let mut connections = self.connections.lock();
        connections.retain(|pooled| !pooled.sender.is_closed() && now < pooled.used + IDLE_MAX);
        let at = connections.iter().rposition(|pooled| pooled.address == address && pooled.sender.is_ready())?;
        Some(connections.remove(at).sender)
    }
}

/// Moves the host from the URI into a header, and states the length also of an empty upload, as S3 demands.
fn for_http1(mut request: HttpRequest) -> HttpRequest {
    let uri = std::mem::take(request.uri_mut());
    *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    if let Some(host) = uri.authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    if matches!(*request.method(), Method::PUT | Method::POST) {
        let bytes = request.body().content_length();
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(bytes.into());
    }
    request
}

fn with_timeout(body: Incoming, clock: Arc<dyn Clock>, address: String) -> HttpResponseBody {
    let frames = stream::try_unfold((body, clock, address), |(mut body, clock, address)| async {
        let frame = within(&*clock, SILENCE_MAX, &address, body.frame()).await?;
        let frame = frame.transpose().map_err(|error| S3Error::network(&address, &error))?;
        Ok::<_, S3Error>(frame.map(|frame| (frame, (body, clock, address))))
    });
    // The lock only makes the body `Sync`.
    let frames = Mutex::new(Box::pin(frames));
    let body = StreamBody::new(stream::poll_fn(move |context| frames.lock().poll_next_unpin(context)));
    HttpResponseBody::new(body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error)))
}

/// Returns as much of the beginning of a body as can be read.
async fn error_text(body: &mut HttpResponseBody) -> String {
    let mut text = Vec::new();
    while text.len() < ERROR_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        text.extend(frame.into_data().unwrap_or_default());
    }
    String::from_utf8_lossy(&text).into_owned()
}

async fn within<F: Future>(clock: &dyn Clock, span: Duration, address: &str, future: F) -> Result<F::Output, S3Error> {
    deadline(clock, clock.now() + span, future).await.map_err(|_| S3Error::Network {
        address: address.into(),
        reason: format!("no answer within {} s", span.as_secs()),
    })
}
