//! A server that sends back whatever comes, behind connections that count their writes.

use std::error::Error;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tower::Service;

use super::*;
use crate::sim::SimHost;
use crate::{Conn, Identity, Listener, Rng};

/// Bytes that a connection holds in each direction.
const PIPE_BYTES: usize = 64 << 10;

/// Network that leads to the test's server.
#[derive(Clone, Default, Debug)]
struct TestNet(Arc<State>);

#[derive(Default, Debug)]
struct State {
    connects: AtomicUsize,
    writes: AtomicUsize,
    resets: AtomicUsize,
    /// The server's ends of connections that nobody serves.
    silent: Mutex<Option<Vec<DuplexStream>>>,
    refuses: Mutex<bool>,
}

#[derive(Debug)]
struct Counted(DuplexStream, Arc<State>);

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.1.writes.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl Net for TestNet {
    fn listen(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        unreachable!("the server needs no listener")
    }

    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Conn>> {
        let state = Arc::clone(&self.0);
        async move {
            state.connects.fetch_add(1, Ordering::Relaxed);
            if *state.refuses.lock() {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let (near, far) = tokio::io::duplex(PIPE_BYTES);
            match &mut *state.silent.lock() {
                Some(silent) => silent.push(far),
                None => drop(crate::Tasks::real().spawn(serve(far, Arc::clone(&state)))),
            }
            let peer = Identity::plain("server:1");
            Ok(Conn { io: Box::new(Counted(near, state)), peer, permit: None })
        }
        .boxed()
    }

    fn resolve(&self, _: &str) -> BoxFuture<'static, io::Result<()>> {
        async { Ok(()) }.boxed()
    }
}

async fn serve(io: DuplexStream, state: Arc<State>) {
    let mut connection = h2::server::handshake(io).await.expect("a client");
    while let Some(Ok((request, mut respond))) = connection.accept().await {
        assert_eq!(request.uri(), "http://server:1/echo");
        let state = Arc::clone(&state);
        crate::Tasks::real().spawn(async move {
            let (mut body, reply) = (request.into_body(), Response::new(()));
            let mut reply = respond.send_response(reply, false).expect("the stream is open");
            while let Some(part) = body.data().await {
                let Ok(part) = part else {
                    state.resets.fetch_add(1, Ordering::Relaxed);
                    return;
                };
                body.flow_control().release_capacity(part.len()).expect("it was taken");
                reply.send_data(part, false).expect("the stream is open");
            }
            let trailers = [("grpc-status".parse().expect("a name"), 0.into())].into_iter().collect();
            reply.send_trailers(trailers).expect("the stream is open");
        });
    }
}

fn channel() -> (NodeChannel, Arc<State>) {
    let (net, mut env) = (TestNet::default(), SimHost::new("client", &Rng::from_seed(1)).env());
    env.net = Arc::new(net.clone());
    (NodeChannel::new(&env, "server:1", ChannelSettings::default()), net.0)
}

type Parts = Vec<Result<Frame<Bytes>, Status>>;

fn request(
    parts: impl futures::Stream<Item = Result<Frame<Bytes>, Status>> + Send + 'static,
) -> Request<tonic::body::Body> {
    Request::builder().uri("/echo").body(tonic::body::Body::new(StreamBody::new(parts))).expect("valid")
}

fn part(bytes: &[u8]) -> Result<Frame<Bytes>, Status> {
    Ok(Frame::data(Bytes::copy_from_slice(bytes)))
}

async fn echo(channel: &mut NodeChannel, parts: Parts) -> Result<Bytes, Status> {
    let reply = channel.call(request(stream::iter(parts))).await?.into_body().collect().await;
    let reply = reply.map_err(|error| Status::from_error(error.into()))?;
    assert_eq!(reply.trailers().and_then(|trailers| trailers.get("grpc-status")), Some(&0.into()));
    Ok(reply.to_bytes())
}

#[tokio::test(start_paused = true)]
async fn a_small_request_is_one_write() {
    let (mut channel, state) = channel();
    assert_eq!(echo(&mut channel, vec![part(b"first")]).await.expect("answered"), "first");
    for text in ["a", "of a few words"] {
        let before = state.writes.load(Ordering::Relaxed);
        assert_eq!(echo(&mut channel, vec![part(text.as_bytes())]).await.expect("answered"), text);
        assert_eq!(state.writes.load(Ordering::Relaxed) - before, 1);
    }
    assert_eq!(echo(&mut channel, Vec::new()).await.expect("answered"), "");
    assert_eq!(state.connects.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_ready_together_are_one_write() {
    let (mut channel, state) = channel();
    assert_eq!(echo(&mut channel, vec![part(b"first")]).await.expect("answered"), "first");
    let before = state.writes.load(Ordering::Relaxed);
    let call = async |byte| {
        assert!(echo(&mut channel.clone(), vec![part(&[byte; 2_000])]).await.expect("answered") == [byte; 2_000][..]);
    };
    futures::future::join_all((0..6).map(call)).await;
    assert_eq!(state.writes.load(Ordering::Relaxed) - before, 1);
}

#[tokio::test(start_paused = true)]
async fn long_streams_arrive_whole() {
    let (mut channel, _) = channel();
    let bytes: Vec<u8> = (0..10_u32 << 20).map(|i| (i % 251) as u8).collect();
    for size in [3 << 20, 20_000, 5_000] {
        let parts = bytes.chunks(size).map(part).collect();
        assert!(echo(&mut channel, parts).await.expect("answered") == bytes, "parts of {size} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dropped_reply_ends_its_request() {
    let (mut channel, state) = channel();
    let endless = stream::iter([part(b"x")]).chain(stream::pending());
    let mut reply = channel.call(request(endless)).await.expect("answered").into_body();
    let first = reply.frame().await.expect("a part").expect("whole").into_data().expect("data");
    assert_eq!((&*first, state.resets.load(Ordering::Relaxed)), (&b"x"[..], 0));
    drop(reply);
    channel.0.clock.sleep(Duration::from_millis(1)).await;
    assert_eq!(state.resets.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn what_was_not_sent_says_so() {
    let (mut channel, state) = channel();
    *state.refuses.lock() = true;
    let refused = echo(&mut channel, vec![part(b"x")]).await.expect_err("nobody is there");
    assert_eq!(refused.code(), tonic::Code::Unavailable);
    assert!(refused.source().is_some_and(|source| source.is::<ConnectError>()), "{refused:?}");
    *state.refuses.lock() = false;
    assert_eq!(echo(&mut channel, vec![part(b"x")]).await.expect("it connects again"), "x");
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_given_up() {
    let (mut channel, state) = channel();
    *state.silent.lock() = Some(Vec::new());
    let start = channel.0.clock.now();
    let lost = echo(&mut channel, vec![part(b"x")]).await.expect_err("no answer");
    assert!(start.elapsed() < Duration::from_secs(4), "{:?}", start.elapsed());
    assert!(lost.source().is_none_or(|source| !source.is::<ConnectError>()), "it may have arrived: {lost:?}");
    *state.silent.lock() = None;
    assert_eq!(echo(&mut channel, vec![part(b"x")]).await.expect("a new connection"), "x");
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_seldom_pinged() {
    let (mut channel, state) = channel();
    let clock = Arc::clone(&channel.0.clock);
    let writes_in_a_minute = async || {
        let before = state.writes.load(Ordering::Relaxed);
        clock.sleep(Duration::from_secs(60)).await;
        state.writes.load(Ordering::Relaxed) - before
    };
    echo(&mut channel, vec![part(b"x")]).await.expect("an answer");
    assert!(writes_in_a_minute().await <= 11);
    let _open = channel.call(request(stream::iter([part(b"x")]).chain(stream::pending()))).await.expect("a stream");
    assert!(writes_in_a_minute().await >= 25, "the call waits at first");
    assert!(writes_in_a_minute().await <= 11);
}

/// Reads HTTP/2 frames up to the next ping, and returns the frame that answers it.
async fn next_pong(io: &mut DuplexStream) -> Vec<u8> {
    loop {
        let mut frame = vec![0; 9];
        io.read_exact(&mut frame).await.expect("the connection stays open");
        frame.resize(9 + usize::from(frame[2]), 0);
        io.read_exact(&mut frame[9..]).await.expect("a whole frame");
        if frame[3] == 6 {
            frame[4] = 1;
            return frame;
        }
    }
}

const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
const WINDOW_UPDATE: [u8; 13] = [0, 0, 4, 8, 0, 0, 0, 0, 0, 0, 0, 0, 1];

#[tokio::test(start_paused = true)]
async fn a_server_that_talks_now_and_then_but_hears_nothing_is_left() {
    let (channel, state) = channel();
    *state.silent.lock() = Some(Vec::new());
    let _waiting = channel.connection().await.expect("connected").traffic.open_call();
    let mut io = state.silent.lock().as_mut().and_then(Vec::pop).expect("the server's end");
    io.write_all(&SETTINGS).await.expect("open");
    let mut open = Vec::new();
    for _ in 0..3 {
        channel.0.clock.sleep(channel.0.settings.keep_alive_timeout * 9 / 10).await;
        open.push(io.write_all(&WINDOW_UPDATE).await.is_ok());
    }
    assert_eq!(open, [true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn a_late_pong_does_not_close_the_connection() {
    let (channel, state) = channel();
    *state.silent.lock() = Some(Vec::new());
    let _waiting = channel.connection().await.expect("connected").traffic.open_call();
    let mut io = state.silent.lock().as_mut().and_then(Vec::pop).expect("the server's end");
    io.read_exact(&mut [0; 24]).await.expect("the preface");
    io.write_all(&SETTINGS).await.expect("open");
    let late = next_pong(&mut io).await;
    for _ in 0..4 {
        channel.0.clock.sleep(channel.0.settings.keep_alive_timeout * 3 / 10).await;
        io.write_all(&WINDOW_UPDATE).await.expect("open");
    }
    io.write_all(&late).await.expect("open");
    assert_eq!(next_pong(&mut io).await, late, "it pings again");
}

/// Check that gives the listed verdicts, the last one first.
#[derive(Debug)]
struct Verdicts(Mutex<Vec<Result<bool, Status>>>);

impl ServerCheck for Verdicts {
    fn identify(&self, _: &mut MetadataMap) {}

    fn verify(&self, _: NodeChannel) -> BoxFuture<'_, Result<bool, Status>> {
        async { self.0.lock().pop().expect("no further check") }.boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn each_connection_is_checked_until_its_server_is_known() {
    let verdicts = Verdicts(Mutex::new(vec![Err(Status::unavailable("another server")), Ok(true), Ok(false)]));
    let mut channel = channel().0.checked_by(Arc::new(verdicts));
    for _ in 0..4 {
        assert_eq!(echo(&mut channel, vec![part(b"x")]).await.expect("answered"), "x");
    }
    *channel.0.link.lock() = Link::Closed;
    let refused = echo(&mut channel, vec![part(b"x")]).await.expect_err("the new connection is checked");
    assert_eq!(refused.message(), "another server");
    assert!(refused.source().is_some_and(|source| source.is::<ConnectError>()), "{refused:?}");
}
