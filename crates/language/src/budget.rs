//! Limits on the memory and the time of a query. Whatever can make more than it is given counts that against a
//! [`Budget`], as far as possible before it allocates.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_types::Code;

use crate::fault::{Fault, Result};
use crate::scalar::Scalar;

/// Limit on the memory that one step of a query may hold.
const HELD_BYTES_MAX: usize = 256 << 20;
/// Limit on the columns of an answer, and on those that one query reads.
pub(crate) const COLUMNS_MAX: usize = 10_000;

/// Tells a query to stop, because nobody waits for its answer any more.
#[derive(Clone, Default, Debug)]
pub struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Makes the query fail soon.
    pub fn stop(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Fails if the query should stop.
    pub(crate) fn check(&self) -> Result<()> {
        match self.0.load(Ordering::Relaxed) {
            false => Ok(()),
            true => Err(Fault { code: Code::Unreachable, ..Fault::new("the query was stopped") }),
        }
    }
}

/// A count of held bytes. A clone counts on by itself, which suits memory that is soon freed again.
#[derive(Clone, Default, Debug)]
pub(crate) struct Budget {
    stop: Stop,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(stop: &Stop) -> Self {
        Self { stop: stop.clone(), bytes: 0 }
    }

    /// Counts some bytes. Fails if they exceed the limit, or if the query should stop.
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        self.check()
    }

    /// Counts a number of values, without their texts.
    pub(crate) fn hold_values(&mut self, count: usize) -> Result<()> {
        self.hold(count.saturating_mul(size_of::<Scalar>()))
    }

    /// Fails if too much is held, or if the query should stop.
    pub(crate) fn check(&self) -> Result<()> {
        self.stop.check()?;
        check_held(self.bytes)
    }
}

/// Refuses a query that would hold so many bytes.
pub(crate) fn check_held(bytes: usize) -> Result<()> {
    match bytes <= HELD_BYTES_MAX {
        true => Ok(()),
        false => Err(Fault::limit(format!(
            "the query holds more than {} MiB in memory: ask for a shorter range or fewer series, or aggregate first",
            HELD_BYTES_MAX >> 20
        ))),
    }
}
