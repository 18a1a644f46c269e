//! Limits how much the engine may read. The engine emits an event for each read of a series, with its number of chunks.

use std::sync::atomic::{AtomicU64, Ordering};

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber, subscriber};

const TARGET: &str = "meridian_engine::merge";

/// Does `work`. Panics if that takes more than `reads` reads of series, or more than `chunks` chunks in total.
pub(crate) fn at_most<T>(reads: u64, chunks: u64, work: impl FnOnce() -> T) -> T {
    subscriber::with_default(Bound { reads: AtomicU64::new(reads), chunks: AtomicU64::new(chunks) }, work)
}

/// The reads and chunks that are left.
struct Bound {
    reads: AtomicU64,
    chunks: AtomicU64,
}

impl Subscriber for Bound {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == TARGET
    }

    fn event(&self, event: &Event<'_>) {
        let mut chunks = Chunks(0);
        event.record(&mut chunks);
        for (left, taken) in [(&self.reads, 1), (&self.chunks, chunks.0)] {
            let is_left = left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(taken));
            assert!(is_left.is_ok(), "an answer takes more reads than there is data for");
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

struct Chunks(u64);

impl Visit for Chunks {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "parts" {
            self.0 = value;
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}
}
