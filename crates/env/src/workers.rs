//! Worker processes, for work that must not be able to crash the process that asks for it.

use std::fmt::Debug;
use std::io;

use crate::Io;

/// Starts worker processes.
pub trait Workers: Send + Sync + Debug + 'static {
    /// Starts a worker. Must be called in a runtime.
    fn start(&self) -> io::Result<Worker>;
}

/// A running worker. Dropping it kills it.
#[derive(Debug)]
pub struct Worker {
    /// The connection to the worker's standard input and output.
    pub io: Box<dyn Io>,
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
