//! The first seconds of an incoming connection. A server gets it only once it has spoken: after its TLS handshake, if
//! its first byte begins one, and after the preface of HTTP/2. Each waits in a task of its own, so none delays another.
//!
//! Refuses no caller for lack of TLS. Servers do that for each request, because probes must pass without.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_types::{Code, Failure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::read_filter::{ReadAhead, ReadFilter};
use crate::{AuditEvent, Conn, Env, Listener, TaskSet, TlsError, deadline};

/// Longest time for a handshake and the preface of HTTP/2, and for the headers of an HTTP request.
pub(crate) const OPENING_MAX: Duration = Duration::from_secs(10);
/// First byte of a TLS handshake.
pub(crate) const TLS_HANDSHAKE: u8 = 0x16;
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Answer to a handshake at a port without TLS. By it a caller can tell that from a broken connection.
const NO_TLS: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nthis port has no TLS\n";
/// The requests with which a client of PostgreSQL asks for TLS, and for the encryption of GSSAPI.
const POSTGRES_TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const POSTGRES_GSS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 48];

/// Purpose of a listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Port {
    /// HTTP for clients.
    RouterHttp,
    /// gRPC for clients.
    RouterGrpc,
    /// PostgreSQL's protocol for clients, which ask for TLS before they begin it.
    RouterPostgres,
    /// gRPC for routers, operators and nodes that join.
    NodeData,
    /// gRPC for the replicas on other nodes.
    NodeRaft,
    /// HTTP for probes and metrics. It never has TLS.
    NodeHttp,
}

impl Port {
    fn is_grpc(self) -> bool {
        !matches!(self, Self::RouterHttp | Self::RouterPostgres | Self::NodeHttp)
    }

    /// Returns the reserves of connections that the port leaves: clients one to routers, and both one to replicas.
    fn reserves_left(self) -> usize {
        match self {
            Self::NodeRaft => 0,
            Self::NodeData => 1,
            Self::RouterHttp | Self::RouterGrpc | Self::RouterPostgres | Self::NodeHttp => 2,
        }
    }
}

/// Listens at `at` for a server. The listener logs failed connections itself, and never returns an error.
pub fn listen(env: &Env, at: &str, port: Port) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
    let listening = env.net.listen(at);
    let env = env.clone();
    Box::pin(async move {
        let mut listener = listening.await?;
        listener.leave_reserves(port.reserves_left());
        Ok(Box::new(Gate { opening: TaskSet::new(&env), listener, env, port }) as Box<dyn Listener>)
    })
}

#[derive(Debug)]
struct Gate {
    listener: Box<dyn Listener>,
    env: Env,
    port: Port,
    opening: TaskSet<Option<Conn>>,
}

impl Listener for Gate {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Conn>> {
        Box::pin(async move {
            loop {
                tokio::select! {
                    biased;
                    Some(opened) = self.opening.join_next() => if let Ok(Some(conn)) = opened {
                        return Ok(conn);
                    },
                    accepted = self.listener.accept() => match accepted {
                        Ok(conn) => self.opening.spawn(open_in_time(self.env.clone(), conn, self.port)),
                        Err(error) => tracing::warn!(%error, "a connection could not be accepted"),
                    },
                }
            }
        })
    }

    fn local_addr(&self) -> String {
        self.listener.local_addr()
    }
}

async fn open_in_time(env: Env, conn: Conn, port: Port) -> Option<Conn> {
    let peer = conn.peer.clone();
    let error = match deadline(&*env.clock, env.clock.now() + OPENING_MAX, open(&env, conn, port)).await {
        Ok(Ok(conn)) => return Some(conn),
        Ok(Err(error)) => error,
        Err(_) => io::ErrorKind::TimedOut.into(),
    };
    match TlsError::of(&error) {
        Some(why) => {
            env.audit.refusal(AuditEvent::new(&peer, "connect", ""), &Failure::new(Code::Tls, why.to_string()))
        }
        None => tracing::debug!(peer = &*peer.address, %error, "a connection ended before its first request"),
    }
    None
}

async fn open(env: &Env, mut conn: Conn, port: Port) -> io::Result<Conn> {
    let mut first = Vec::with_capacity(HTTP2_PREFACE.len());
    match port {
        Port::RouterPostgres => first.extend(negotiate_postgres(&mut conn, env.net.tls().is_some()).await?),
        _ => read_more(&mut conn, &mut first).await?,
    }
    if first[0] == TLS_HANDSHAKE {
        let Some(tls) = env.net.tls().filter(|_| port != Port::NodeHttp) else { return Err(decline(conn).await?) };
        conn = tls.accept(unread(conn, std::mem::take(&mut first)), port).await?;
    }
    while port.is_grpc() && first.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&first) {
        read_more(&mut conn, &mut first).await?;
    }
    Ok(unread(conn, first))
}

/// Answers requests for encryption. Returns the first bytes of what follows them.
async fn negotiate_postgres(conn: &mut Conn, has_tls: bool) -> io::Result<[u8; 8]> {
    let (mut first, mut has_agreed) = ([0; 8], false);
    loop {
        conn.read_exact(&mut first).await?;
        if has_agreed && first[0] != TLS_HANDSHAKE {
            return Err(io::Error::other("the caller has asked for TLS, and continues without it"));
        }
        if ![POSTGRES_TLS_REQUEST, POSTGRES_GSS_REQUEST].contains(&first) {
            return Ok(first);
        }
        has_agreed = has_tls && first == POSTGRES_TLS_REQUEST;
        conn.write_all(if has_agreed { b"S" } else { b"N" }).await?;
    }
}

async fn read_more(conn: &mut Conn, bytes: &mut Vec<u8>) -> io::Result<()> {
    if conn.read_buf(bytes).await? == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}

fn unread(conn: Conn, bytes: Vec<u8>) -> Conn {
    if bytes.is_empty() { conn } else { Conn { io: ReadAhead::prefix(bytes.into()).apply(conn.io), ..conn } }
}

/// Answers a handshake without TLS. Reads on until the caller closes, because a reset could overtake the answer.
async fn decline(mut conn: Conn) -> io::Result<io::Error> {
    conn.write_all(NO_TLS).await?;
    conn.shutdown().await?;
    tokio::io::copy(&mut conn, &mut tokio::io::sink()).await?;
    Ok(io::Error::other("the caller speaks TLS, and this port does not"))
}
