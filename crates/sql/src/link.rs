//! The connection to the router. A question blocks the one thread until it is answered, so no two can interleave.

use std::io::{self, Read, Write};
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use meridian_sql_wire::{FRAME_HEAD_BYTES, FromWorker, ToWorker, decode_message, encode_frame, frame_lengths};
use parking_lot::Mutex;

use crate::error::over_limit;

/// A byte stream to the router.
pub trait Connection: Read + Write + Send {}

impl<T: Read + Write + Send> Connection for T {}

/// Clones share the connection.
#[derive(Clone)]
pub(crate) struct RouterLink {
    connection: Arc<Mutex<Box<dyn Connection>>>,
    /// The plan of each scan of the current request, and the rows that it has returned.
    pub(crate) scans: Arc<Mutex<Vec<(String, usize)>>>,
}

impl RouterLink {
    pub(crate) fn new(connection: Box<dyn Connection>) -> Self {
        Self { connection: Arc::new(Mutex::new(connection)), scans: Arc::default() }
    }

    /// Sends a message that is not answered.
    pub(crate) fn send(&self, message: &FromWorker, body: &[u8]) -> Result<()> {
        let too_large = |_| over_limit("a part of the answer is over the limit of 256 MiB: select shorter values");
        let head = encode_frame(message, body.len()).map_err(too_large)?;
        let mut connection = self.connection.lock();
        connection.write_all(&head)?;
        Ok(connection.write_all(body)?)
    }

    /// Sends a question, and returns the answer with its body.
    pub(crate) fn ask(&self, question: &FromWorker, body: &[u8]) -> Result<(ToWorker, Vec<u8>)> {
        self.send(question, body)?;
        match self.receive()? {
            (ToWorker::Failed, _) => Err(DataFusionError::Execution("the router has the reason".to_owned())),
            answer => Ok(answer),
        }
    }

    pub(crate) fn receive(&self) -> io::Result<(ToWorker, Vec<u8>)> {
        let malformed = |_| io::Error::other("the router has sent an invalid frame");
        let (mut connection, mut head) = (self.connection.lock(), [0; FRAME_HEAD_BYTES]);
        connection.read_exact(&mut head)?;
        let (message_bytes, body_bytes) = frame_lengths(head).map_err(malformed)?;
        let (mut message, mut body) = (vec![0; message_bytes], vec![0; body_bytes]);
        connection.read_exact(&mut message)?;
        connection.read_exact(&mut body)?;
        Ok((decode_message(&message).map_err(malformed)?, body))
    }
}

/// Makes the error for an answer that does not fit its question.
pub(crate) fn unexpected() -> DataFusionError {
    DataFusionError::Internal("the router has sent an unexpected message".to_owned())
}

impl std::fmt::Debug for RouterLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RouterLink")
    }
}
