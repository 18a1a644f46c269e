//! An HTTP/1.1 client for servers outside the cluster, on the connections of [`Env`]. Bounds every wait. Repeats no
//! request, and follows no redirect.

mod credentials; // secrets and CAs from files
mod proxies; // chooses the proxy for a URL
mod tunnel; // connects to a proxy, and through it

use std::error::Error;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST};
use http::uri::Scheme;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;

pub use self::credentials::{load_https, read_authorization};
use self::proxies::Proxy;
pub use self::proxies::ProxySettings;
use crate::real::HttpsDialer;
use crate::{Clock, Env, Instant, Io, deadline};

const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Slowest upload that is waited for.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// Servers close idle connections soon after this time.
const IDLE_MAX: Duration = Duration::from_secs(15);

/// Sends requests with bodies of type `B`, and keeps their connections for further ones.
#[derive(Debug)]
pub struct HttpPool<B> {
    env: Env,
    https: Option<HttpsDialer>,
    proxies: ProxySettings,
    silence_max: Duration,
    /// Includes those whose last answer is still being read.
    connections: Mutex<Vec<PooledConnection<B>>>,
}

#[derive(Debug)]
struct PooledConnection<B> {
    address: String,
    sender: SendRequest<B>,
    used: Instant,
}

impl<B: Body<Data = Bytes, Error: Error + Send + Sync> + Send + 'static> HttpPool<B> {
    /// `https` may be `None` if no URL needs TLS. `silence_max` is the longest wait for an answer, and for each further
    /// piece of it.
    pub fn new(env: Env, https: Option<HttpsDialer>, proxies: ProxySettings, silence_max: Duration) -> Self {
        Self { env, https, proxies, silence_max, connections: Mutex::default() }
    }

    /// Sends a request with an absolute URL and a body of known size. Returns the answer, whatever its status.
    pub async fn send(&self, request: Request<B>) -> Result<Response<HttpBody>, TransportError> {
        let Self { env: Env { clock, .. }, silence_max, .. } = self;
        let is_https = request.uri().scheme() == Some(&Scheme::HTTPS);
        let address = address_of(request.uri());
        let proxy = self.proxies.for_url(request.uri())?;
        let mut sender = match self.take_idle(&address) {
            Some(sender) => sender,
            None => within(&**clock, CONNECT_MAX, &address, self.dial(&address, is_https, proxy.as_ref())).await??,
        };
        let upload = Duration::from_secs(request.body().size_hint().lower() / UPLOAD_BYTES_PER_SECOND_MIN);
        // Without TLS there is no tunnel. The proxy reads each request, and passes it on.
        let forwarder = proxy.filter(|_| !is_https);
        let request = for_http1(request, forwarder.as_ref());
        let answer = within(&**clock, *silence_max + upload, &address, sender.send_request(request)).await?;
        let answer = answer.map_err(|error| TransportError::network(&address, &error))?;
        if let Some(proxy) = forwarder.filter(|_| answer.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED) {
            return Err(proxy.refusal(answer.status(), &address));
        }
        self.connections.lock().push(PooledConnection { address: address.clone(), sender, used: clock.now() });
        Ok(answer.map(|body| HttpBody { body, clock: Arc::clone(clock), address, silence_max: *silence_max }))
    }

    fn take_idle(&self, address: &str) -> Option<SendRequest<B>> {
        let now = self.env.clock.now();
        let mut connections = self.connections.lock();
        connections.retain(|pooled| !pooled.sender.is_closed() && now < pooled.used + IDLE_MAX);
        let at = connections.iter().rposition(|pooled| pooled.address == address && pooled.sender.is_ready())?;
        Some(connections.remove(at).sender)
    }

    async fn dial(
        &self,
        address: &str,
        is_https: bool,
        proxy: Option<&Proxy>,
    ) -> Result<SendRequest<B>, TransportError> {
        let mut io = match proxy {
            Some(proxy) if is_https => proxy.tunnel(proxy.connect(&self.env).await?, address).await?,
            Some(proxy) => proxy.connect(&self.env).await?,
            None => {
                let connected = self.env.net.connect_plain(address).await;
                connected.map_err(|error| TransportError::network(address, &error))?.io
            }
        };
        if is_https {
            let https = self.https.as_ref().ok_or_else(|| TransportError::tls(address, "no CA is loaded"))?;
            io = start_tls(https, io, address, address).await?;
        }
        match http1::handshake(TokioIo::new(io)).await {
            Ok((sender, connection)) => {
                self.env.spawn(connection);
                Ok(sender)
            }
            Err(error) => Err(TransportError::network(address, &error)),
        }
    }
}

/// The body of an answer, as it arrives.
#[derive(Debug)]
pub struct HttpBody {
    body: Incoming,
    clock: Arc<dyn Clock>,
    address: String,
    silence_max: Duration,
}

impl HttpBody {
    /// Returns the next piece, or `None` at the end. Fails if the connection ends before the body does.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, TransportError> {
        let frame = within(&*self.clock, self.silence_max, &self.address, self.body.frame()).await?;
        let frame = frame.transpose().map_err(|error| TransportError::network(&self.address, &error))?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }

    /// Returns as much of the beginning as can be read, and stops reading at `bytes_max`.
    pub async fn beginning(mut self, bytes_max: usize) -> String {
        let mut text = Vec::new();
        while text.len() < bytes_max
            && let Ok(Some(piece)) = self.next_piece().await
        {
            text.extend(piece);
        }
        String::from_utf8_lossy(&text).into_owned()
    }
}

/// Reason why an answer did not arrive whole.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The connection was refused, broke, or fell silent.
    #[error("{0}")]
    Network(String),
    /// The server does not speak TLS, or its certificate is refused.
    #[error("{0}")]
    Tls(String),
    /// The variable of a proxy is invalid, or the proxy refuses the request. The text has the remedy.
    #[error("{0}")]
    Proxy(String),
}

impl TransportError {
    fn network(address: &str, error: &(dyn Error + 'static)) -> Self {
        Self::Network(format!("the connection to {address} failed: {}", causes(error).last().unwrap_or(error)))
    }

    fn tls(address: &str, reason: impl std::fmt::Display) -> Self {
        Self::Tls(format!("TLS to {address} failed: {reason}"))
    }
}

/// True for `http[s]://host[:port][/path]`, without credentials, query or fragment.
pub fn is_base_url(url: &str) -> bool {
    let Some(authority) = url.parse().ok().and_then(|uri: Uri| uri.into_parts().authority) else { return false };
    (url.starts_with("http://") || url.starts_with("https://"))
        && !url.contains(['@', '?', '#'])
        && !authority.host().is_empty()
        && (authority.port().is_some() || authority.as_str() == authority.host())
}

/// Returns an error, and then each of its sources.
pub fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Returns the `host:port` of an absolute URL.
fn address_of(url: &Uri) -> String {
    format!("{}:{}", url.host().unwrap_or_default(), port_of(url))
}

fn port_of(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(if url.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 })
}

/// Does the handshake with the server at `address`, which errors call `name`.
async fn start_tls(
    https: &HttpsDialer,
    io: Box<dyn Io>,
    address: &str,
    name: &str,
) -> Result<Box<dyn Io>, TransportError> {
    https.dial(io, address).await.map_err(|error| match error.kind() {
        ErrorKind::InvalidData => TransportError::tls(name, error),
        _ => TransportError::network(name, &error),
    })
}

/// Moves the host from the URI into a header, and states the length also of an empty upload, as S3 demands. A proxy
/// that reads the request needs the whole URI.
fn for_http1<B: Body>(mut request: Request<B>, forwarder: Option<&Proxy>) -> Request<B> {
    let uri = request.uri().clone();
    match forwarder {
        Some(proxy) => proxy.authorize(&mut request),
        None => *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default(),
    }
    if let Some(host) = uri.authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    if matches!(*request.method(), Method::PUT | Method::POST) {
        let bytes = request.body().size_hint().lower();
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(bytes.into());
    }
    request
}

async fn within<F: Future>(
    clock: &dyn Clock,
    span: Duration,
    to: &str,
    future: F,
) -> Result<F::Output, TransportError> {
    deadline(clock, clock.now() + span, future).await.map_err(|_| {
        TransportError::network(to, &std::io::Error::other(format!("no answer within {} s", span.as_secs())))
    })
}
