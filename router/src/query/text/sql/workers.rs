//! The worker processes of a router. Each runs one statement at a time. They start on demand, and all but one end
//! after a minute without work.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_env::{Clock, Instant, Io, Worker, WorkerProcess, Workers};
use meridian_language::QueryHandle;
use meridian_sql_wire::{FRAME_HEAD_BYTES, FromWorker, ToWorker, decode_message, encode_frame, frame_lengths};
use meridian_types::{Code, Failure, MemoryBudget, Reservation};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::process::Process;
use crate::query::{CONTENTION_CHECK, STALLED_AFTER};

const IDLE_MAX: Duration = Duration::from_mins(1);
/// A worker fills about a megabyte in a millisecond.
const MEMORY_CHECK: Duration = Duration::from_millis(10);
/// A worker that keeps more than one part in so many of its limit after its statement is ended.
const IDLE_SHARE: usize = 8;

/// See the module.
#[derive(Debug)]
pub(crate) struct SqlWorkers {
    starter: Option<Arc<dyn Workers>>,
    clock: Arc<dyn Clock>,
    budget: MemoryBudget,
    /// Limit on the memory of each.
    bytes_max: usize,
    places: Semaphore,
    /// Has a clone for each statement that waits for a place.
    waiting: Arc<()>,
    /// The one that has waited longest comes first.
    idle: Mutex<Vec<(CountedWorker, Instant)>>,
    running: Gauge,
}

#[derive(Debug)]
struct CountedWorker {
    worker: Worker,
    running: Gauge,
    /// The worker's memory when it was last given back.
    idle_bytes: u64,
    /// Counts that memory. A statement counts what it adds.
    held: Reservation,
}

/// A worker that one statement has. Dropping it kills the worker.
pub(super) struct WorkerLease<'a> {
    pool: &'a SqlWorkers,
    counted: CountedWorker,
    _place: SemaphorePermit<'a>,
}

/// Exchanges messages with a worker.
pub(super) struct WorkerConnection<'a>(&'a mut dyn Io);

/// Watches the memory of a worker.
pub(super) struct WorkerMemory<'a> {
    process: &'a dyn WorkerProcess,
    clock: &'a dyn Clock,
    idle_bytes: u64,
    bytes_max: usize,
}

impl SqlWorkers {
    pub(crate) fn new(Process { env, config, budget, metrics, .. }: &Process) -> Self {
        Self {
            starter: env.sql_workers.clone(),
            clock: Arc::clone(&env.clock),
            budget: budget.idle_workers.clone(),
            bytes_max: budget.worker_bytes_max,
            places: Semaphore::new(config.sql_workers.min(budget.workers_max)),
            waiting: Arc::new(()),
            idle: <_>::default(),
            running: metrics.sql_workers.clone(),
        }
    }

    /// Ends the workers that are not needed, for as long as it is polled.
    pub(crate) async fn end_idle_forever(&self) -> Infallible {
        if self.starter.is_none() {
            std::future::pending::<!>().await;
        }
        loop {
            self.clock.sleep(IDLE_MAX / 4).await;
            let (now, mut idle) = (self.clock.now(), self.idle.lock());
            let old = idle.partition_point(|(_, since)| *since + IDLE_MAX <= now).min(idle.len().saturating_sub(1));
            idle.drain(..old);
        }
    }

    /// Waits for a place, and starts a worker unless one is idle.
    pub(super) async fn lease(&self) -> Result<WorkerLease<'_>, Failure> {
        let Some(starter) = &self.starter else {
            let text = "this program was built without SQL: build it with its default features, or use InfluxQL";
            return Err(Failure::new(Code::BadRequest, text));
        };
        let waiting = Arc::clone(&self.waiting);
        let place = self.places.acquire().await.expect("the semaphore is never closed");
        drop(waiting);
        // The system may have killed an idle worker for its memory.
        let idle = std::iter::from_fn(|| self.idle.lock().pop()).find(|(idle, _)| idle.worker.process.is_alive());
        let counted = match idle {
            Some((counted, _)) => counted,
            None => {
                let worker = starter.start().map_err(|error| {
                    Failure::new(Code::Overloaded, format!("the router cannot start a process for SQL: {error}"))
                })?;
                self.running.inc();
                CountedWorker { worker, running: self.running.clone(), idle_bytes: 0, held: self.budget.hold() }
            }
        };
        Ok(WorkerLease { pool: self, counted, _place: place })
    }

    /// Resolves once its caller has been stalled for a while, and another statement waits for a worker.
    pub(super) async fn needed_by_others(&self) -> Failure {
        self.clock.sleep(STALLED_AFTER).await;
        while Arc::strong_count(&self.waiting) == 1 {
            self.clock.sleep(CONTENTION_CHECK).await;
        }
        let text = format!(
            "the client has read nothing for over {} s while other statements waited: avoid such pauses, or raise the \
             router's sql_workers",
            STALLED_AFTER.as_secs()
        );
        Failure::new(Code::Unreachable, text)
    }
}

impl WorkerLease<'_> {
    pub(super) fn parts(&mut self) -> (WorkerConnection<'_>, WorkerMemory<'_>) {
        let CountedWorker { worker: Worker { io, process, .. }, idle_bytes, .. } = &mut self.counted;
        let (clock, bytes_max) = (&*self.pool.clock, self.pool.bytes_max);
        let memory = WorkerMemory { process: &**process, clock, idle_bytes: *idle_bytes, bytes_max };
        (WorkerConnection(&mut **io), memory)
    }

    /// Keeps a worker that has ended its request for the next one. Returns the bytes by which it has grown.
    pub(super) fn give_back(mut self) -> u64 {
        let bytes = self.counted.worker.process.private_bytes().unwrap_or_default();
        let grown = bytes.saturating_sub(std::mem::replace(&mut self.counted.idle_bytes, bytes));
        if bytes as usize <= self.pool.bytes_max / IDLE_SHARE && self.counted.held.resize(bytes as usize).is_ok() {
            self.pool.idle.lock().push((self.counted, self.pool.clock.now()));
        }
        grown
    }
}

impl Drop for CountedWorker {
    fn drop(&mut self) {
        self.running.dec();
    }
}

impl WorkerConnection<'_> {
    pub(super) async fn send(&mut self, message: &ToWorker, body: &[u8]) -> Result<(), Failure> {
        let too_large = |_| Failure::new(Code::OverLimit, "the list of tables is too large: name the ones you need");
        self.0.write_all(&encode_frame(message, body.len()).map_err(too_large)?).await.map_err(died)?;
        self.0.write_all(body).await.map_err(died)
    }

    pub(super) async fn receive(&mut self) -> Result<(FromWorker, Bytes), Failure> {
        let mut head = [0; FRAME_HEAD_BYTES];
        self.0.read_exact(&mut head).await.map_err(died)?;
        let (message_bytes, body_bytes) = frame_lengths(head).map_err(died)?;
        let mut frame = vec![0; message_bytes + body_bytes];
        self.0.read_exact(&mut frame).await.map_err(died)?;
        let message = decode_message(&frame[..message_bytes]).map_err(died)?;
        Ok((message, Bytes::from(frame).slice(message_bytes..)))
    }
}

fn died<E>(_: E) -> Failure {
    let text = "the process that ran the statement has died, probably for lack of memory or stack: simplify the \
                statement, or ask for fewer rows";
    Failure::new(Code::WorkerDied, text)
}

impl WorkerMemory<'_> {
    /// Charges the worker's growth to the query. Resolves once that is too much.
    pub(super) async fn watch(&self, handle: &QueryHandle) -> Failure {
        loop {
            self.clock.sleep(MEMORY_CHECK).await;
            let bytes = self.process.private_bytes().unwrap_or_default();
            if bytes > self.bytes_max as u64 {
                let text = format!(
                    "the statement takes {} MiB of memory, over the limit of {} MiB, which follows \
                     memory_limit_bytes: ask for a shorter range or fewer series, or aggregate first",
                    bytes >> 20,
                    self.bytes_max >> 20
                );
                return Failure::new(Code::OverLimit, text);
            }
            if let Err(failure) = handle.reserve_for_worker(bytes.saturating_sub(self.idle_bytes) as usize) {
                return failure;
            }
        }
    }
}
