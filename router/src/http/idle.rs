//! Closes connections on which no byte moves: idle ones, and those whose client has stopped reading.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_env::{Clock, Conn, Instant, Io, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A listener whose connections fail after `idle_max` without a byte in either direction.
#[derive(Debug)]
pub(super) struct IdleTimeoutListener {
    pub(super) inner: Box<dyn Listener>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) idle_max: Duration,
}

impl Listener for IdleTimeoutListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Conn>> {
        Box::pin(async {
            let conn = self.inner.accept().await?;
            Ok(Conn { io: Box::new(IdleTimeoutIo::new(conn.io, &self.clock, self.idle_max)), ..conn })
        })
    }

    fn local_addr(&self) -> String {
        self.inner.local_addr()
    }
}

struct IdleTimeoutIo {
    io: Box<dyn Io>,
    clock: Arc<dyn Clock>,
    idle_max: Duration,
    last_active: Instant,
    /// Set again only when it fires, so that a busy connection costs no timers.
    timer: BoxFuture<'static, ()>,
}

impl IdleTimeoutIo {
    fn new(io: Box<dyn Io>, clock: &Arc<dyn Clock>, idle_max: Duration) -> Self {
        Self { io, clock: Arc::clone(clock), idle_max, last_active: clock.now(), timer: clock.sleep(idle_max) }
    }

    fn poll_timed<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut Box<dyn Io>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Poll::Ready(done) = poll(Pin::new(&mut self.io), cx) {
            self.last_active = self.clock.now();
            return Poll::Ready(done);
        }
        loop {
            ready!(self.timer.poll_unpin(cx));
            let deadline = self.last_active + self.idle_max;
            self.timer = self.clock.sleep_until(deadline);
            if self.clock.now() >= deadline {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
    }
}

impl AsyncRead for IdleTimeoutIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll_timed(cx, |io, cx| io.poll_read(cx, buf))
    }
}

impl AsyncWrite for IdleTimeoutIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_timed(cx, |io, cx| io.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_timed(cx, |io, cx| io.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

impl std::fmt::Debug for IdleTimeoutIo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.io.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_timeout_counts_from_the_last_byte() {
        let clock = meridian_env::real::env().expect("threads start").clock;
        for is_reading in [true, false] {
            let (server, mut client) = tokio::io::duplex(1);
            let mut server = IdleTimeoutIo::new(Box::new(server), &clock, Duration::from_secs(10));
            let began = clock.now();
            let serving = async {
                if is_reading {
                    server.read_exact(&mut [0; 9]).await.map(drop)
                } else {
                    server.write_all(&[0; 9]).await
                }
            };
            let dawdling = async {
                for _ in 0..3 {
                    clock.sleep(Duration::from_secs(8)).await;
                    if is_reading { client.write_u8(0).await } else { client.read_u8().await.map(drop) }.expect("open");
                }
            };
            let (served, ()) = tokio::join!(serving, dawdling);
            assert_eq!(served.expect_err("too slow").kind(), io::ErrorKind::TimedOut);
            assert_eq!((clock.now() - began).as_secs(), 34);
        }
    }
}
