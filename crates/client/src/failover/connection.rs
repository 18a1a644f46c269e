//! A connection that breaks when a future resolves. A gRPC channel has no other way to make it connect again.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use futures::FutureExt;
use futures::future::{BoxFuture, Fuse};
use meridian_env::Io;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A byte stream whose read fails once `abort` resolves. HTTP/2 is always reading, so the future needs no task, and
/// ends with the connection.
pub(super) struct AbortableIo {
    io: Box<dyn Io>,
    abort: Fuse<BoxFuture<'static, io::Error>>,
}

impl AbortableIo {
    pub(super) fn new(io: Box<dyn Io>, abort: BoxFuture<'static, io::Error>) -> Self {
        Self { io, abort: abort.fuse() }
    }
}

impl fmt::Debug for AbortableIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.io.fmt(f)
    }
}

impl AsyncRead for AbortableIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.io).poll_read(cx, buf) {
            Poll::Pending => self.abort.poll_unpin(cx).map(Err),
            ready => ready,
        }
    }
}

impl AsyncWrite for AbortableIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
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

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
