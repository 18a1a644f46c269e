//! Reads an input of any format as batches. Jobs read, unpack and judge it, one piece ahead of what is sent. Holds one
//! piece and a few batches in memory, however long the input is.

use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Env, deadline, run as run_job};
use tokio::sync::mpsc;

use crate::failure::CliError;
use crate::write::batch::{Batch, Batcher, Verdict};

/// Bytes of the input that are read at a time.
pub(crate) const PIECE_BYTES: usize = 2 << 20;
/// Batches that wait to be sent.
const BATCHES_WAITING: usize = 1;
/// Longest time that lines of a pipe wait for more to fill their batch.
const LINGER_MAX: Duration = Duration::from_millis(500);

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

    /// True if the next piece may be long in coming, because another program has yet to write it.
    fn is_live(&self) -> bool {
        false
    }
}

/// Begins to read batches of at most `rows_max` lines. They end with the input, or after an error. Reading stops when
/// the receiver is dropped.
pub(crate) fn read_ahead(
    env: &Env,
    mut reader: impl PieceReader,
    rows_max: usize,
) -> mpsc::Receiver<Result<Batch, CliError>> {
    let (sender, receiver) = mpsc::channel(BATCHES_WAITING);
    let (work, clock) = (Arc::clone(&env.work), Arc::clone(&env.clock));
    env.spawn(async move {
        let mut batcher = Batcher::new(rows_max);
        let mut send_by = None;
        let error = loop {
            send_by = (reader.is_live() && !batcher.is_empty()).then(|| send_by.unwrap_or(clock.now() + LINGER_MAX));
            let mut job = std::pin::pin!(run_job(&*work, Class::Scan, move || (reader.next_piece(), reader)));
            let early = match send_by {
                Some(at) => deadline(&*clock, at, &mut job).await.ok(),
                None => Some((&mut job).await),
            };
            if early.is_none() {
                sender.send(Ok(batcher.finish()?)).await.ok()?;
                send_by = None;
            }
            let read;
            (read, reader) = match early {
                Some(done) => done,
                None => job.await,
            };
            let Ok(Some(sections)) = read else { break read.err() };
            for batch in fill_batches(sections, &mut batcher) {
                sender.send(Ok(batch)).await.ok()?;
                send_by = None;
            }
        };
        for last in batcher.finish().map(Ok).into_iter().chain(error.map(Err)) {
            sender.send(last).await.ok()?;
        }
        Some(())
    });
    receiver
}

/// Returns the batches that a piece fills.
fn fill_batches(sections: Vec<Section>, batcher: &mut Batcher) -> Vec<Batch> {
    let mut batches = Vec::new();
    for Section { database, verdicts } in sections {
        batches.extend(batcher.direct_to(database));
        batches.extend(verdicts.into_iter().filter_map(|verdict| batcher.push(verdict)));
    }
    batches
}
