//! Network connections. All listeners and clients go through [`Net`], and TLS is added behind it.

use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use meridian_types::{CertificateRole, limits};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tonic::transport::{Channel, Endpoint};

use crate::rng::Rng;
use crate::tls::{PeerCertificate, TlsEndpoint};

/// Opens listeners and connections. Addresses are `host:port`.
pub trait Net: Send + Sync + Debug + 'static {
    /// Listens on the address `at`. Port 0 takes a free port.
    fn listen(&self, at: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>>;

    /// Connects to `to`, with TLS if this process has it.
    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>>;

    /// Connects to `to` without TLS, to find out if something listens there.
    fn connect_plain(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>> {
        self.connect(to)
    }

    /// Returns the TLS of this process, if it has one.
    fn tls(&self) -> Option<&TlsEndpoint> {
        None
    }

    /// Resolves the host name in `to`. Success does not mean that a process listens there.
    fn resolve(&self, to: &str) -> BoxFuture<'static, io::Result<()>>;
}

/// A bound listener.
pub trait Listener: Send + Sync + Debug {
    /// Waits for the next connection. An error concerns that one connection or is temporary, such as a lack of
    /// descriptors: go on accepting.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Conn>>;

    /// Returns the address of the listener, as `host:port`.
    fn local_addr(&self) -> String;

    /// Leaves so many reserves of the process's connections to other listeners, if their number has a limit.
    fn leave_reserves(&mut self, _reserves: usize) {}
}

/// Ports for servers that take any free one. They lie below those that Linux gives to outgoing connections. One of
/// those could take the port of a server that has yet to start, or that is down for a moment.
const FREE_PORTS: std::ops::Range<u64> = 15_000..30_000;
const TRIES: u32 = 100;

/// Listens at a free port of this host, which no outgoing connection takes once the listener is closed.
pub async fn listen_anywhere(net: &dyn Net, rng: &Rng) -> io::Result<Box<dyn Listener>> {
    for _ in 0..TRIES {
        let port = FREE_PORTS.start + rng.below(FREE_PORTS.end - FREE_PORTS.start);
        if let Ok(listener) = net.listen(&format!("127.0.0.1:{port}")).await {
            return Ok(listener);
        }
    }
    net.listen("127.0.0.1:0").await
}

/// A byte stream in both directions.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + Debug {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + Debug> Io for T {}

/// Identity of a peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The peer's address, as `host:port`.
    pub address: Arc<str>,
    /// True if the connection has TLS.
    pub is_encrypted: bool,
    /// The certificate that the peer has shown, which is verified.
    pub certificate: Option<Arc<PeerCertificate>>,
}

impl Identity {
    /// Makes the identity of a peer without TLS.
    pub fn plain(address: impl Into<Arc<str>>) -> Self {
        Self { address: address.into(), is_encrypted: false, certificate: None }
    }

    /// Returns the peer's address without its port.
    pub fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or(&self.address, |(host, _)| host)
    }

    /// Returns the role of the peer's certificate.
    pub fn role(&self) -> Option<CertificateRole> {
        self.certificate.as_ref()?.role
    }
}

/// An open connection.
#[derive(Debug)]
pub struct Conn {
    /// The byte stream.
    pub io: Box<dyn Io>,
    /// The peer at the other end.
    pub peer: Identity,
    /// Permit that counts the connection towards the limit on connections, if there is a limit.
    pub permit: Option<OwnedSemaphorePermit>,
}

impl Conn {
    /// Returns the metadata of the first gRPC call, and closes the connection without an answer.
    pub async fn first_call(self) -> Option<tonic::metadata::MetadataMap> {
        let mut connection = h2::server::handshake(self.io).await.ok()?;
        let (request, _) = connection.accept().await?.ok()?;
        Some(tonic::metadata::MetadataMap::from_headers(request.into_parts().0.headers))
    }
}

impl AsyncRead for Conn {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Conn {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

impl tonic::transport::server::Connected for Conn {
    type ConnectInfo = Identity;

    fn connect_info(&self) -> Identity {
        self.peer.clone()
    }
}

/// Returns the connections of a listener as the stream that tonic's server takes. tonic stops serving after most
/// errors, so servers take their listeners from [`crate::listen`], which returns none.
pub fn incoming(listener: Box<dyn Listener>) -> impl Stream<Item = io::Result<Conn>> {
    futures::stream::unfold(listener, |mut listener| async move { Some((listener.accept().await, listener)) })
}

/// Timeouts and flow-control windows of a gRPC channel.
#[derive(Clone, Copy, Debug)]
pub struct ChannelSettings {
    /// Timeout for each round trip of connecting.
    pub connect: Duration,
    /// Time without traffic after which a keep-alive ping is sent.
    pub keep_alive_interval: Duration,
    /// Timeout for the answer to a ping.
    pub keep_alive_timeout: Duration,
    /// HTTP/2 window of a stream, in bytes.
    pub stream_window: u32,
    /// HTTP/2 window of the connection, in bytes.
    pub connection_window: u32,
    /// Largest HTTP/2 frame that is accepted, in bytes. Each frame takes a call of the kernel.
    pub frame_bytes_max: u32,
}

impl Default for ChannelSettings {
    fn default() -> Self {
        Self {
            connect: Duration::from_millis(500),
            keep_alive_interval: Duration::from_millis(500),
            keep_alive_timeout: Duration::from_secs(1),
            stream_window: 4 << 20,
            connection_window: 16 << 20,
            frame_bytes_max: 256 << 10,
        }
    }
}

impl ChannelSettings {
    /// Returns the timeout for connecting over `net`. TLS takes a second round trip, and a fallback a third.
    pub fn connect_max(&self, net: &dyn Net) -> Duration {
        if net.tls().is_some() { 3 * self.connect } else { self.connect }
    }
}

const _: () = assert!(limits::MESSAGE_BYTES_MAX <= 16 << 20, "a message fits the connection's window");

/// Returns a gRPC channel to `to` over `net`. It connects at its first use and reconnects after a failure.
pub fn channel(net: Arc<dyn Net>, to: &str, settings: ChannelSettings) -> Channel {
    let to: Arc<str> = to.into();
    let uri = format!("http://{to}");
    // An address that is no valid URI gives a channel, too. Its connect fails with a reason, as for any unreachable
    // address.
    let endpoint = Endpoint::from_shared(uri).unwrap_or_else(|_| Endpoint::from_static("http://invalid.address"));
    let endpoint = match format!("https://{to}").parse() {
        Ok(origin) if net.tls().is_some() => endpoint.origin(origin),
        _ => endpoint,
    };
    endpoint
        .connect_timeout(settings.connect_max(&*net))
        .http2_keep_alive_interval(settings.keep_alive_interval)
        .keep_alive_timeout(settings.keep_alive_timeout)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(settings.stream_window)
        .initial_connection_window_size(settings.connection_window)
        .max_frame_size(settings.frame_bytes_max)
        .tcp_nodelay(true)
        .connect_with_connector_lazy(tower::service_fn(move |_| {
            let connecting = net.connect(&to);
            async move { connecting.await.map(TokioIo::new) }
        }))
}
