//! gRPC channels between our own processes. A small request leaves with its headers in one write to the socket, and
//! only the task of the connection runs for it. The channel of tonic needs two writes and four tasks, which cost more
//! than most of our calls.

mod connections; // parallel connections to one node
mod cork; // small writes that leave together
mod keep_alive; // pings

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, poll_fn};
use h2::client::SendRequest;
use h2::{Reason, RecvStream, SendStream};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{Request, Response, Uri};
use http_body::{Body, Frame};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio_util::io::InspectReader;
use tonic::metadata::MetadataMap;
use tonic::{ConnectError, Status};

pub use self::connections::ConnectionCount;
use self::cork::Corked;
use self::keep_alive::{OpenCall, Traffic};
use crate::{ChannelSettings, Clock, Env, Net, Tasks, deadline};

/// A gRPC channel to one server. It connects at its first use and reconnects after a failure. Clones share the
/// connection, which ends with the last of them.
#[derive(Clone, Debug)]
pub struct NodeChannel(Arc<Inner>, Option<Arc<dyn ServerCheck>>);

/// Check that a channel leads to the intended server. Each connection is checked, because another process may have
/// taken over the address.
pub trait ServerCheck: Send + Sync + std::fmt::Debug {
    /// Adds the caller's identity to a call, so that the server can check it as well.
    fn identify(&self, metadata: &mut MetadataMap);

    /// Asks the server who it is, before a call. After an error the call is not sent. After `true`, further calls on
    /// this connection are not checked.
    fn verify(&self, server: NodeChannel) -> BoxFuture<'_, Result<bool, Status>>;
}

#[derive(Debug)]
struct Inner {
    net: Arc<dyn Net>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    /// Address of the server, as `host:port`.
    to: Arc<str>,
    settings: ChannelSettings,
    link: Mutex<Link>,
}

/// State of the connection.
#[derive(Debug)]
enum Link {
    Closed,
    Opening(Opening),
    Open(Connection),
}

#[derive(Clone, Debug)]
struct Connection {
    sender: SendRequest<Bytes>,
    is_verified: Arc<AtomicBool>,
    traffic: Arc<Traffic>,
}

type Opening = Shared<BoxFuture<'static, Result<Connection, Arc<io::Error>>>>;

impl NodeChannel {
    /// Makes a channel to the server at `to` (`host:port`).
    pub fn new(env: &Env, to: &str, settings: ChannelSettings) -> Self {
        let (net, clock, tasks) = (Arc::clone(&env.net), Arc::clone(&env.clock), env.tasks.clone());
        Self(Arc::new(Inner { net, clock, tasks, to: to.into(), settings, link: Mutex::new(Link::Closed) }), None)
    }

    /// Makes the channel send calls only to a server that passes the check.
    pub fn checked_by(self, check: Arc<dyn ServerCheck>) -> Self {
        Self(self.0, Some(check))
    }

    /// Returns the connection. Opens it if there is none, or if the last one has failed.
    async fn connection(&self) -> Result<Connection, Status> {
        let opening = {
            let mut link = self.0.link.lock();
            if let Link::Open(connection) = &*link {
                let mut connection = connection.clone();
                // A clone has opened no stream yet, so it is ready, or the connection has failed.
                if let Some(Ok(())) = poll_fn(|cx| connection.sender.poll_ready(cx)).now_or_never() {
                    return Ok(connection);
                }
            }
            match &*link {
                Link::Opening(opening) => opening.clone(),
                Link::Open(_) | Link::Closed => {
                    let opening = self.open();
                    *link = Link::Opening(opening.clone());
                    opening
                }
            }
        };
        opening.await.map_err(|error| not_sent(error.to_string()))
    }

    /// Opens a connection in a task of its own, so that it goes on if the caller gives up.
    fn open(&self) -> Opening {
        let (net, clock, to, settings) =
            (Arc::clone(&self.0.net), Arc::clone(&self.0.clock), Arc::clone(&self.0.to), self.0.settings);
        let (inner, tasks) = (Arc::downgrade(&self.0), self.0.tasks.clone());
        let opening = async move {
            let connecting = connect(&*net, &clock, &tasks, &to, settings);
            let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("connect to {to}: no answer in time"));
            let connected = deadline(&*clock, clock.now() + settings.connect_max(&*net), connecting).await;
            let connected = connected.map_err(late).flatten().map_err(Arc::new);
            note(&inner, connected.as_ref().ok().cloned());
            connected
        };
        let opening = self.0.tasks.spawn(opening);
        let stopped = |_| Err(Arc::new(io::Error::other("this process is shutting down")));
        opening.map(move |opened| opened.unwrap_or_else(stopped)).boxed().shared()
    }

    async fn exchange(self, request: Request<tonic::body::Body>) -> Result<Response<Reply>, Status> {
        let (mut parts, body) = request.into_parts();
        parts.uri = self.uri(parts.uri)?;
        let mut connection = self.connection().await?;
        if let Some(check) = &self.1 {
            // If the check has to open another connection, this one has failed, and sends nothing.
            if !connection.is_verified.load(Ordering::Relaxed)
                && check.verify(Self(Arc::clone(&self.0), None)).await.map_err(mark_not_sent)?
            {
                connection.is_verified.store(true, Ordering::Relaxed);
            }
            let mut metadata = MetadataMap::from_headers(parts.headers);
            check.identify(&mut metadata);
            parts.headers = metadata.into_headers();
        }
        let sent = connection.sender.send_request(Request::from_parts(parts, ()), false);
        let (response, stream) = sent.map_err(|error| not_sent(error.to_string()))?;
        let call = connection.traffic.open_call();
        let mut sending =
            Sending { body, stream, traffic: connection.traffic, next: None, is_blocked: false, unread: None };
        // Most requests are one message, which is there already.
        let unread = match poll_fn(|cx| Poll::Ready(Pin::new(&mut sending).poll(cx))).await {
            Poll::Ready(()) => None,
            Poll::Pending => {
                let (alive, unread) = oneshot::channel();
                sending.unread = Some(unread);
                self.0.tasks.spawn(sending);
                Some(alive)
            }
        };
        let response = response.await.map_err(|error| Status::from_error(error.into()))?;
        Ok(response.map(|stream| Reply { stream, is_read: false, _alive: unread, _call: call }))
    }

    /// Adds the server to the path of a call.
    fn uri(&self, path: Uri) -> Result<Uri, Status> {
        let mut parts = path.into_parts();
        let authority = Authority::from_maybe_shared(Bytes::copy_from_slice(self.0.to.as_bytes()));
        parts.authority = Some(authority.map_err(|error| not_sent(format!("{:?}: {error}", self.0.to)))?);
        parts.scheme = Some(Scheme::HTTP);
        parts.path_and_query.get_or_insert(PathAndQuery::from_static("/"));
        Uri::from_parts(parts).map_err(|error| not_sent(error.to_string()))
    }
}

/// Records the result of an attempt to connect.
fn note(inner: &Weak<Inner>, connected: Option<Connection>) {
    if let Some(inner) = inner.upgrade() {
        *inner.link.lock() = connected.map_or(Link::Closed, Link::Open);
    }
}

/// Returns the status of a request that certainly has not left this process.
fn not_sent(why: String) -> Status {
    mark_not_sent(Status::unavailable(why))
}

fn mark_not_sent(mut status: Status) -> Status {
    status.set_source(Arc::new(ConnectError(status.message().into())));
    status
}

impl tower::Service<Request<tonic::body::Body>> for NodeChannel {
    type Response = Response<Reply>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Reply>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        self.clone().exchange(request).boxed()
    }
}

/// Connects, and starts the task of the connection.
async fn connect(
    net: &dyn Net,
    clock: &Arc<dyn Clock>,
    tasks: &Tasks,
    to: &str,
    settings: ChannelSettings,
) -> io::Result<Connection> {
    let conn = net.connect(to).await?;
    let traffic = Arc::new(Traffic::new(clock.now()));
    let (heard, now) = (Arc::clone(&traffic), Arc::clone(clock));
    let io = Corked::new(InspectReader::new(conn, move |_: &[u8]| heard.note_read(now.now())));
    let mut builder = h2::client::Builder::new();
    builder
        .initial_window_size(settings.stream_window)
        .initial_connection_window_size(settings.connection_window)
        .max_frame_size(settings.frame_bytes_max)
        .enable_push(false);
    let (sender, mut connection) = builder.handshake(io.clone()).await.map_err(io::Error::other)?;
    let pings = connection.ping_pong().expect("nobody has taken them");
    let (clock, to, watched) = (Arc::clone(clock), to.to_owned(), Arc::clone(&traffic));
    tasks.spawn(async move {
        let connection = poll_fn(|cx| match (connection.poll_unpin(cx), io.poll_uncork(cx)) {
            (Poll::Pending, Poll::Ready(Err(error))) => Poll::Ready(Err(error)),
            (polled, _) => polled.map_err(io::Error::other),
        });
        let silence = watched.watch(&*clock, settings, pings);
        tokio::select! {
            biased;
            ended = connection => tracing::debug!(to, error = ended.err().map(tracing::field::display), "closed"),
            () = silence => tracing::debug!(to, "closed: the other side answers no pings"),
        }
    });
    Ok(Connection { sender, is_verified: Arc::default(), traffic })
}

/// Sends the messages of a request, as far as the server's flow control allows.
struct Sending {
    body: tonic::body::Body,
    stream: SendStream<Bytes>,
    traffic: Arc<Traffic>,
    /// The last part that was made. It waits until it is known if another one follows, because the end of the stream
    /// travels with the last part.
    next: Option<Bytes>,
    /// True while the parts sent before fill the window.
    is_blocked: bool,
    /// Closed once nobody reads the reply any more.
    unread: Option<oneshot::Receiver<Infallible>>,
}

impl Sending {
    fn send(&mut self, is_last: bool) -> Result<(), h2::Error> {
        let Some(part) = self.next.take() else {
            return if is_last { self.stream.send_data(Bytes::new(), true) } else { Ok(()) };
        };
        self.stream.send_data(part, is_last)?;
        self.traffic.note_sent();
        if !is_last {
            self.stream.reserve_capacity(1);
            self.is_blocked = self.stream.capacity() == 0;
        }
        Ok(())
    }

    /// Ends if nobody waits for the rest of the request any more.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let is_unread = self.unread.as_mut().is_some_and(|unread| unread.poll_unpin(cx).is_ready());
        if is_unread {
            self.stream.send_reset(Reason::CANCEL);
            return Poll::Ready(());
        }
        self.stream.poll_reset(cx).map(drop)
    }
}

impl Future for Sending {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            while self.is_blocked {
                match self.stream.poll_capacity(cx) {
                    Poll::Ready(Some(Ok(capacity))) => self.is_blocked = capacity == 0,
                    Poll::Ready(_) => return Poll::Ready(()),
                    Poll::Pending => return self.poll_end(cx),
                }
            }
            // An error means that the stream is closed, which the reader of the reply learns as well.
            let sent = match pin!(&mut self.body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => {
                    let sent = self.send(false);
                    self.next = frame.into_data().ok();
                    sent
                }
                Poll::Ready(Some(Err(_))) => {
                    self.stream.send_reset(Reason::CANCEL);
                    return Poll::Ready(());
                }
                Poll::Ready(None) => {
                    drop(self.send(true));
                    return Poll::Ready(());
                }
                Poll::Pending => {
                    let sent = self.send(false);
                    if sent.is_ok() && !self.is_blocked {
                        return self.poll_end(cx);
                    }
                    sent
                }
            };
            if sent.is_err() {
                return Poll::Ready(());
            }
        }
    }
}

/// The messages of a reply, as they arrive.
#[derive(Debug)]
pub struct Reply {
    stream: RecvStream,
    /// True once all messages have been read, and only the trailers are left.
    is_read: bool,
    /// Ends the rest of the request when the reply is dropped.
    _alive: Option<oneshot::Sender<Infallible>>,
    _call: OpenCall,
}

impl Body for Reply {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if !self.is_read {
            if let Some(data) = ready!(self.stream.poll_data(cx)) {
                let data = data?;
                self.stream.flow_control().release_capacity(data.len())?;
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            self.is_read = true;
        }
        let trailers = ready!(self.stream.poll_trailers(cx)?);
        Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}

#[cfg(test)]
mod tests;
