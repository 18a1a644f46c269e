//! TCP connections, with Nagle's algorithm turned off.
#![expect(clippy::disallowed_methods, reason = "the place that the bans name")]

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::names::Names;
use crate::{Conn, Identity, Listener, Net};

/// Pause of `accept` after an error that may concern more than one connection, such as a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Largest reserve of connections. It is an eighth of all if that is less.
const RESERVE_MAX: usize = 2_048;

#[derive(Debug)]
pub(super) struct TcpNet {
    /// One permit for each incoming connection that this process accepts.
    permits: Arc<Semaphore>,
    max: usize,
    names: Names,
}

impl TcpNet {
    /// Allows at most `max` incoming connections at a time.
    pub(super) fn new(max: u64) -> Self {
        let max = usize::try_from(max).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self { permits: Arc::new(Semaphore::new(max)), max, names: Names::default() }
    }
}

impl Net for TcpNet {
    fn listen(&self, at: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        let (at, permits, max) = (at.to_owned(), Arc::clone(&self.permits), self.max);
        Box::pin(async move {
            let failed = |error: io::Error| io::Error::new(error.kind(), format!("listen at {at}: {error}"));
            let listener = TcpListener::bind(&at).await.map_err(failed)?;
            let address = listener.local_addr().map_err(failed)?.to_string();
            Ok(Box::new(TcpAcceptor { listener, address, permits, max, reserved: 0, pause: false })
                as Box<dyn Listener>)
        })
    }

    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>> {
        let (to, names) = (to.to_owned(), self.names.clone());
        Box::pin(async move {
            let failed = |error: io::Error| io::Error::new(error.kind(), format!("connect to {to}: {error}"));
            let addresses = names.addresses(&to).await.map_err(failed)?;
            let stream = TcpStream::connect(&*addresses).await.map_err(failed)?;
            let peer = stream.peer_addr().map_err(failed)?;
            conn(stream, peer, None).map_err(failed)
        })
    }

    fn resolve(&self, to: &str) -> BoxFuture<'static, io::Result<()>> {
        let (to, names) = (to.to_owned(), self.names.clone());
        Box::pin(async move { names.look_up(&to).await.map(drop) })
    }
}

#[derive(Debug)]
struct TcpAcceptor {
    listener: TcpListener,
    address: String,
    permits: Arc<Semaphore>,
    max: usize,
    /// Permits that this listener leaves to others.
    reserved: usize,
    pause: bool,
}

impl Listener for TcpAcceptor {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Conn>> {
        Box::pin(async move {
            if self.pause {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                self.pause = false;
            }
            match self.listener.accept().await {
                Ok((stream, peer)) => match Arc::clone(&self.permits).try_acquire_owned() {
                    Ok(permit) if self.permits.available_permits() >= self.reserved => conn(stream, peer, Some(permit)),
                    // The remaining descriptors are reserved for files, because a node that cannot write its log must
                    // stop.
                    _ => Err(io::Error::other(format!(
                        "{peer} was rejected: others have {} connections to this process, all that its limit on open \
                         files leaves room for; raise that limit (ulimit -Hn, LimitNOFILE=)",
                        self.max - self.reserved
                    ))),
                },
                Err(error) => {
                    // Such errors persist. Without a pause, the accept loop would take a whole core.
                    self.pause = !matches!(
                        error.kind(),
                        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::Interrupted
                    );
                    Err(error)
                }
            }
        })
    }

    fn local_addr(&self) -> String {
        self.address.clone()
    }

    fn leave_reserves(&mut self, reserves: usize) {
        self.reserved = (reserves * (self.max / 8).min(RESERVE_MAX)).min(self.max);
    }
}

/// Silence after which the kernel probes a connection.
const KEEPALIVE_AFTER: std::time::Duration = std::time::Duration::from_mins(1);

fn conn(stream: TcpStream, peer: std::net::SocketAddr, permit: Option<OwnedSemaphorePermit>) -> io::Result<Conn> {
    stream.set_nodelay(true)?;
    // Without probes, the socket of a client that has lost its power or its network would stay open for ever.
    socket2::SockRef::from(&stream).set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(KEEPALIVE_AFTER))?;
    Ok(Conn { io: Box::new(stream), peer: Identity::plain(peer.to_string()), permit })
}
