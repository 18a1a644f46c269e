//! Network connections. All listeners and clients go through [`Net`], so TLS can be added here.

use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use meridian_types::limits;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tonic::transport::{Channel, Endpoint};

use crate::rng::Rng;

/// Opens listeners and connections. Addresses are `host:port`.
pub trait Net: Send + Sync + Debug + 'static {
    /// Listens on the address `at`. Port 0 takes a free port.
    fn listen(&self, at: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>>;

    /// Connects to `to`.
    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>>;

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

/// Identity of a peer. Until there is TLS, its address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The peer's address, as `host:port`.
    pub address: Arc<str>,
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

/// Returns the connections of a listener as the stream that tonic's server takes. A failed accept is passed on as an
/// error and does not end the stream.
pub fn incoming(listener: Box<dyn Listener>) -> impl Stream<Item = io::Result<Conn>> {
    futures::stream::unfold(listener, |mut listener| async move { Some((listener.accept().await, listener)) })
}

/// Timeouts and flow-control windows of a gRPC channel.
#[derive(Clone, Copy, Debug)]
pub struct ChannelSettings {
    /// Timeout for connecting.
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

const _: () = assert!(limits::MESSAGE_BYTES_MAX <= 16 << 20, "a message fits the connection's window");

/// Returns a gRPC channel to `to` over `net`. It connects at its first use and reconnects after a failure.
pub fn channel(net: Arc<dyn Net>, to: &str, settings: ChannelSettings) -> Channel {
    let to: Arc<str> = to.into();
    let uri = format!("http://{to}");
    // An address that is no valid URI gives a channel, too. Its connect fails with a reason, as for any unreachable
    // address.
    let endpoint = Endpoint::from_shared(uri).unwrap_or_else(|_| Endpoint::from_static("http://invalid.address"));
    endpoint
        .connect_timeout(settings.connect)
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

/// A listener for axum. Accepts for ever, because an error of one accept concerns one connection only.
#[derive(Debug)]
pub struct HttpListener(Box<dyn Listener>);

impl HttpListener {
    /// Serves the connections of `listener`.
    pub fn new(listener: Box<dyn Listener>) -> Self {
        Self(listener)
    }
}

impl axum::serve::Listener for HttpListener {
    type Io = Conn;
    type Addr = Identity;

    async fn accept(&mut self) -> (Conn, Identity) {
        loop {
            match self.0.accept().await {
                Ok(conn) => {
                    let peer = conn.peer.clone();
                    return (conn, peer);
                }
                Err(error) => tracing::warn!(%error, "a connection could not be accepted"),
            }
        }
    }

    fn local_addr(&self) -> io::Result<Identity> {
        Ok(Identity { address: self.0.local_addr().into() })
    }
}

impl axum::extract::connect_info::Connected<axum::serve::IncomingStream<'_, HttpListener>> for Identity {
    fn connect_info(stream: axum::serve::IncomingStream<'_, HttpListener>) -> Self {
        stream.remote_addr().clone()
    }
}
