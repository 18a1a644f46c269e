//! Trace of a run: every event on a line, with simulated time. Two runs of a seed must have the same trace.

use std::io::{self, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::{Identity, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// Default filter: everything from Meridian and from the simulated network, and important events of other libraries.
const FILTER: &str = "info,meridian=trace,turmoil=trace";

struct SimTime;

impl FormatTime for SimTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> std::fmt::Result {
        // turmoil's own clock panics for a host that has never run.
        match crate::time::elapsed() {
            Some(elapsed) => write!(writer, "{:>12.6}", elapsed.as_secs_f64()),
            None => write!(writer, "{:>12}", "-"),
        }
    }
}

/// Starts the trace. `to` is a file, or `-` for standard output. Without `to`, only errors are written, to standard
/// error. `filter` selects the events; without it, all are written. The returned trace must be flushed at the end,
/// because the subscriber is never dropped.
pub(crate) fn start(to: Option<&str>, filter: Option<&str>) -> io::Result<Trace> {
    start_beside(None::<Identity>, to, filter)
}

/// Like [`start`], with a second receiver of events that has its own filter.
pub(crate) fn start_beside(
    observer: Option<impl Layer<Registry> + Send + Sync>,
    to: Option<&str>,
    filter: Option<&str>,
) -> io::Result<Trace> {
    let out: Box<dyn Write + Send> = match to {
        None => Box::new(io::stderr()),
        Some("-") => Box::new(io::stdout()),
        Some(path) => {
            #[expect(clippy::disallowed_methods, reason = "the judge writes its own report, outside the world")]
            let file = std::fs::File::create(path)?;
            Box::new(file)
        }
    };
    let filter = if to.is_some() { filter.unwrap_or(FILTER) } else { "error" };
    let trace = Trace(Arc::new(Mutex::new(Sink { out: io::BufWriter::new(out), failed: None })));
    let shared = trace.clone();
    let lines =
        tracing_subscriber::fmt::layer().with_timer(SimTime).with_ansi(false).with_writer(move || shared.clone());
    tracing_subscriber::registry().with(observer).with(lines.with_filter(EnvFilter::new(filter))).init();
    Ok(trace)
}

/// Prints a message for people on standard error.
pub(crate) fn tell(text: &str) {
    drop(writeln!(io::stderr(), "{text}"));
}

/// Destination of events. Clones share it.
#[derive(Clone)]
pub(crate) struct Trace(Arc<Mutex<Sink>>);

struct Sink {
    out: io::BufWriter<Box<dyn Write + Send>>,
    /// Error of a failed write. Nothing is written after it. `flush` returns it once, instead of an error for each
    /// event.
    failed: Option<io::Error>,
}

impl Write for Trace {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut sink = self.0.lock();
        if sink.failed.is_none() {
            sink.failed = sink.out.write_all(bytes).err();
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut sink = self.0.lock();
        match sink.failed.take() {
            Some(error) => Err(io::Error::new(error.kind(), format!("the trace ends early: {error}"))),
            None => sink.out.flush(),
        }
    }
}
