//! Byte streams that differ from another one only in how they are read.

use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::Io;

/// Bytes that one call of the kernel reads ahead.
const AHEAD_BYTES: usize = 64 << 10;

/// A way to read from a stream.
pub(crate) trait ReadFilter: Send + Unpin + Debug + 'static {
    fn poll_read(&mut self, io: Pin<&mut dyn Io>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>>;

    /// Returns the stream that reads `io` in this way.
    fn apply(self, io: Box<dyn Io>) -> Box<dyn Io>
    where
        Self: Sized,
    {
        Box::new(FilteredIo { io, filter: self })
    }
}

/// Returns some bytes first that were read already.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    unread: Bytes,
    /// True if a stream that fills its reader's buffer is read in larger pieces. rustls asks for 4 KiB at a time.
    grows: bool,
    is_bulk: bool,
}

impl ReadAhead {
    /// Returns these bytes, and then passes all reads on.
    pub(crate) fn prefix(unread: Bytes) -> Self {
        Self { unread, ..Self::default() }
    }

    /// Reads ahead while much arrives. A quiet connection has no buffer.
    pub(crate) fn bulk() -> Self {
        Self { grows: true, ..Self::default() }
    }
}

impl ReadFilter for ReadAhead {
    fn poll_read(&mut self, io: Pin<&mut dyn Io>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            if !self.is_bulk {
                ready!(io.poll_read(cx, buf))?;
                self.is_bulk = self.grows && buf.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            let mut ahead = BytesMut::with_capacity(AHEAD_BYTES);
            self.is_bulk = ready!(tokio_util::io::poll_read_buf(io, cx, &mut ahead))? >= buf.remaining();
            self.unread = ahead.freeze();
        }
        buf.put_slice(&self.unread.split_to(self.unread.len().min(buf.remaining())));
        Poll::Ready(Ok(()))
    }
}

#[derive(Debug)]
struct FilteredIo<F> {
    io: Box<dyn Io>,
    filter: F,
}

impl<F: ReadFilter> AsyncRead for FilteredIo<F> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { io, filter } = self.get_mut();
        filter.poll_read(Pin::new(&mut **io), cx, buf)
    }
}

impl<F: ReadFilter> AsyncWrite for FilteredIo<F> {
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn reading_ahead_changes_no_byte(len in 0_usize..150_000, prefix in 0_usize..30, piece in 100_usize..5_000) {
            let bytes: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
            let (first, rest) = bytes.split_at(prefix.min(len));
            let read = futures::FutureExt::now_or_never(tokio::task::unconstrained(async {
                let (near, mut far) = tokio::io::duplex(len + 1);
                far.write_all(rest).await.unwrap();
                drop(far);
                let mut io = ReadAhead::bulk().apply(ReadAhead::prefix(first.to_vec().into()).apply(Box::new(near)));
                let (mut read, mut buffer) = (Vec::new(), vec![0; piece]);
                while let count @ 1.. = io.read(&mut buffer).await.unwrap() {
                    read.extend_from_slice(&buffer[..count]);
                }
                read
            }));
            prop_assert!(read == Some(bytes));
        }
    }
}
