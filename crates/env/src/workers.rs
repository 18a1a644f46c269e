//! Worker processes, for work that must not be able to crash the process that asks for it.

use std::fmt::Debug;
use std::io;

use futures::future::{self, BoxFuture};
use parking_lot::Mutex;

use crate::{Conn, Identity, Io, Listener, Net};

/// Starts worker processes.
pub trait Workers: Send + Sync + Debug + 'static {
    /// Starts a worker. Must be called in a runtime.
    fn start(&self) -> io::Result<Worker>;
}

/// A running worker. Dropping it kills it.
#[derive(Debug)]
pub struct Worker {
    /// The connection, which is the worker's standard input.
    pub io: Box<dyn Io>,
    /// Standard output and standard error of the worker, if they are captured.
    pub printed: Option<[Box<dyn Io>; 2]>,
    /// The child process.
    pub process: Box<dyn WorkerProcess>,
}

/// The process of a [`Worker`].
pub trait WorkerProcess: Send + Sync + Debug {
    /// False once it has ended.
    fn is_alive(&self) -> bool;

    /// Returns the resident memory that it shares with no file, if the system reports that.
    fn private_bytes(&self) -> Option<u64>;
}

/// The connection between a worker and its parent, as a network or a listener that has no other.
#[derive(Debug)]
pub struct SingleConnection(Mutex<Option<Conn>>);

impl SingleConnection {
    /// Calls that arrive by the connection count as those of `peer`.
    pub fn new(io: Box<dyn Io>, peer: Identity) -> Self {
        Self(Mutex::new(Some(Conn { io, peer, permit: None })))
    }
}

impl Net for SingleConnection {
    fn listen(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        Box::pin(future::err(io::ErrorKind::Unsupported.into()))
    }

    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Conn>> {
        Box::pin(future::ready(self.0.lock().take().ok_or_else(|| io::ErrorKind::ConnectionReset.into())))
    }

    fn resolve(&self, _: &str) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(future::ok(()))
    }
}

impl Listener for SingleConnection {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Conn>> {
        match self.0.get_mut().take() {
            Some(connection) => Box::pin(future::ok(connection)),
            None => Box::pin(future::pending()),
        }
    }

    fn local_addr(&self) -> String {
        "worker".to_owned()
    }
}
