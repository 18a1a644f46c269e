//! The SQL worker as a thread, so that its allocations are counted.
//!
//! The router's end of the socket blocks. So the simulation stands still while the worker computes, and the worker
//! takes no simulated time on any machine.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use meridian_env::{Worker, WorkerProcess, Workers};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::cluster::SOCKET_WRITES;

/// Ends the test if the router and the worker wait for each other.
const SILENCE_MAX: Duration = Duration::from_mins(2);

#[derive(Debug)]
pub(crate) struct ThreadWorkers;

impl Workers for ThreadWorkers {
    fn start(&self) -> io::Result<Worker> {
        let (router_end, worker_end) = UnixStream::pair()?;
        router_end.set_read_timeout(Some(SILENCE_MAX))?;
        router_end.set_write_timeout(Some(SILENCE_MAX))?;
        let serve = || meridian_sql::serve(Box::new(CountedSocket(worker_end)));
        let thread = thread::Builder::new().stack_size(8 << 20).spawn(serve)?;
        Ok(Worker { io: Box::new(CountedSocket(router_end)), printed: None, process: Box::new(WorkerThread(thread)) })
    }
}

#[derive(Debug)]
struct WorkerThread(JoinHandle<io::Result<()>>);

impl WorkerProcess for WorkerThread {
    fn is_alive(&self) -> bool {
        !self.0.is_finished()
    }

    fn private_bytes(&self) -> Option<u64> {
        None
    }
}

#[derive(Debug)]
struct CountedSocket(UnixStream);

impl Read for CountedSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for CountedSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        SOCKET_WRITES.fetch_add(1, Ordering::Relaxed);
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsyncRead for CountedSocket {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.read(buffer.initialize_unfilled()).map(|bytes| buffer.advance(bytes)))
    }
}

impl AsyncWrite for CountedSocket {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.write(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
