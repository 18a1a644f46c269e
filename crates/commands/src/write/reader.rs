//! Reads an input of any format as batches. Jobs read, unpack and judge it, one piece ahead of what is sent. Holds one
//! piece and a few batches in memory, however long the input is.

use std::sync::Arc;

use meridian_env::{Class, Env, run as run_job};
use tokio::sync::mpsc;

use crate::failure::CliError;
use crate::write::batch::{Batch, Batcher, Verdict};

/// Bytes of the input that are read at a time.
pub(crate) const PIECE_BYTES: usize = 2 << 20;
/// Batches that wait to be sent.
const BATCHES_WAITING: usize = 1;

/// Consecutive lines with one destination.
#[derive(Debug)]
pub(crate) struct Section {
    /// The destination, if it is not the database of the run.
    pub(crate) database: Option<Arc<str>>,
    pub(crate) verdicts: Vec<Verdict>,
}

/// An input that is read in pieces of bounded size. Calls block.
pub(crate) trait PieceReader: Send + 'static {
    /// Returns the next piece, or `None` at the end.
    fn next_piece(&mut self) -> Result<Option<Vec<Section>>, CliError>;
}

/// Begins to read batches of at most `rows_max` lines. They end with the input, or after an error. Reading stops when
/// the receiver is dropped.
pub(crate) fn read_ahead(
    env: &Env,
    mut reader: impl PieceReader,
    rows_max: usize,
) -> mpsc::Receiver<Result<Batch, CliError>> {
    let (sender, receiver) = mpsc::channel(BATCHES_WAITING);
    let work = Arc::clone(&env.work);
    env.spawn(async move {
        let mut batcher = Batcher::new(rows_max);
        let error = loop {
            let read;
            (read, reader, batcher) =
                run_job(&*work, Class::Scan, move || (next_batches(&mut reader, &mut batcher), reader, batcher)).await;
            let Ok(Some(batches)) = read else { break read.err() };
            for batch in batches {
                sender.send(Ok(batch)).await.ok()?;
            }
        };
        for last in batcher.finish().map(Ok).into_iter().chain(error.map(Err)) {
            sender.send(last).await.ok()?;
        }
        Some(())
    });
    receiver
}

/// Reads a piece, and returns the batches that it fills.
fn next_batches(reader: &mut impl PieceReader, batcher: &mut Batcher) -> Result<Option<Vec<Batch>>, CliError> {
    let Some(sections) = reader.next_piece()? else { return Ok(None) };
    let mut batches = Vec::new();
    for Section { database, verdicts } in sections {
        batches.extend(batcher.direct_to(database));
        batches.extend(verdicts.into_iter().filter_map(|verdict| batcher.push(verdict)));
    }
    Ok(Some(batches))
}
