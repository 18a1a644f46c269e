//! Hands batches to the client's writer, and enters their outcomes into the ledger. Decides only when to stop: at the
//! end of the input, after a failure, or at ctrl-C. Window, order and retries are the writer's.

use futures::future::OptionFuture;
use meridian_client::{BatchWriter, PartOutcome};
use meridian_env::{Env, Instant};
use meridian_types::{Failure, Timestamp};
use tokio::sync::mpsc;

use crate::failure::CliError;
use crate::server::Server;
use crate::write::batch::Batch;
use crate::write::ledger::{BatchOutcome, Ledger};

/// A connection to a router, for any number of runs. After a run that was stopped, it is of no more use.
pub(crate) struct Uploader {
    env: Env,
    writer: BatchWriter<Batch>,
    /// One message for each ctrl-C.
    interrupts: mpsc::Receiver<()>,
    /// Time that was last given to rows without one.
    last_time: Option<Timestamp>,
}

/// Output of a run while it goes on.
pub(crate) trait WriteReporter {
    /// Reports an answered batch.
    fn settled(&mut self, settled: &BatchOutcome);
    /// Shows the progress if it is time to. Returns when to call this again, if ever.
    fn look(&mut self, now: Instant, ledger: &Ledger) -> Option<Instant>;
    /// Reports that ctrl-C was pressed, and that so many requests are still waited for.
    fn stopping(&mut self, under_way: usize);
}

/// Reports nothing.
impl WriteReporter for () {
    fn settled(&mut self, _settled: &BatchOutcome) {}

    fn look(&mut self, _now: Instant, _ledger: &Ledger) -> Option<Instant> {
        None
    }

    fn stopping(&mut self, _under_way: usize) {}
}

/// Reason why a run ended before its input did.
#[derive(Debug)]
pub(crate) enum Stop {
    /// Ctrl-C.
    Interrupted,
    /// A request failed for good.
    Failed(Failure),
    /// The input cannot be read on.
    Unreadable(CliError),
}

impl Uploader {
    /// Connects to the router. From here on, ctrl-C stops the current or the next run instead of the process.
    pub(crate) async fn connect(server: &Server, parallel: usize) -> Result<Self, CliError> {
        let (sender, interrupts) = mpsc::channel(2);
        let forward = async move { while tokio::signal::ctrl_c().await.is_ok() && sender.send(()).await.is_ok() {} };
        server.env.spawn(forward);
        Ok(Self { env: server.env.clone(), writer: server.writer(parallel).await?, interrupts, last_time: None })
    }

    /// Sends all batches. Those that name no database go to `database`. After a failure or ctrl-C it sends nothing new,
    /// and waits for the requests under way. After a second ctrl-C it stops waiting, too.
    pub(crate) async fn run(
        &mut self,
        database: &str,
        mut input: mpsc::Receiver<Result<Batch, CliError>>,
        reporter: &mut impl WriteReporter,
    ) -> (Ledger, Option<Stop>) {
        let mut ledger = Ledger::default();
        let (mut is_end, mut stop) = (false, None);
        loop {
            if stop.is_none() {
                self.writer.start(|batch| ledger.begin(batch));
            }
            let look = reporter.look(self.env.clock.now(), &ledger).map(|at| self.env.clock.sleep_until(at));
            let wants_more = !is_end && stop.is_none() && self.writer.has_room();
            if !wants_more && self.writer.under_way() == 0 {
                break;
            }
            tokio::select! {
                biased;
                Some(()) = self.interrupts.recv() => {
                    if matches!(stop, Some(Stop::Interrupted)) {
                        break;
                    }
                    reporter.stopping(self.writer.under_way());
                    stop = Some(Stop::Interrupted);
                }
                (batch, parts) = self.writer.next() => {
                    let settled = ledger.settle(batch, parts);
                    reporter.settled(&settled);
                    stop = stop.or(settled.failure.map(Stop::Failed));
                }
                next = input.recv(), if wants_more => match next {
                    Some(Ok(batch)) if batch.rows() == 0 => {
                        ledger.begin(&batch);
                        reporter.settled(&ledger.settle_whole(batch, PartOutcome::Answered(Box::default())));
                    }
                    Some(Ok(batch)) => self.push(batch, database),
                    Some(Err(error)) => stop = Some(Stop::Unreadable(error)),
                    None => is_end = true,
                },
                Some(()) = OptionFuture::from(look) => {}
            }
        }
        ledger.abandon();
        (ledger, stop)
    }

    /// Rows without a time get the present, or a later instant if an earlier batch has been given that already. Later
    /// lines thus become later points, whatever the clock does.
    fn push(&mut self, mut batch: Batch, database: &str) {
        let now = self.env.clock.wall();
        let time = self.last_time.map_or(now, |last| now.max(last.saturating_add(1)));
        batch.give_times(time);
        if batch.timeless() > 0 {
            self.last_time = Some(time);
        }
        let database = batch.database.take().unwrap_or_else(|| database.into());
        self.writer.push(database, std::mem::take(&mut batch.rows), batch);
    }
}

#[cfg(test)]
mod tests;
