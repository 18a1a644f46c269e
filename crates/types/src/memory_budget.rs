//! The budget for the memory that clients can make a router hold. Bytes are reserved before they are allocated, so a
//! request over the budget is refused before it has done anything.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::{Code, Failure};

/// Pause that a client is told to make before it retries.
const RETRY_AFTER_MS: u32 = 500;
/// Reservations up to this size may overdraw a budget by an eighth, so that large ones cannot lock them out.
const SMALL_BYTES_MAX: usize = 128 << 10;

/// A budget of bytes, or a share of one. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<BudgetLevel>);

#[derive(Debug)]
struct BudgetLevel {
    /// Names the holders in a refusal.
    holders: &'static str,
    bytes_max: usize,
    held: AtomicUsize,
    /// The budget of which this is a share.
    whole: Option<MemoryBudget>,
}

/// The part of a budget that one request or session holds. Dropping it returns the bytes.
#[derive(Debug)]
pub struct Reservation {
    budget: MemoryBudget,
    bytes: usize,
}

impl MemoryBudget {
    /// Makes a budget of so many bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(BudgetLevel { holders: "requests", bytes_max, held: AtomicUsize::new(0), whole: None }))
    }

    /// Makes a share for some kind of `holders`. Their bytes count towards both budgets.
    #[must_use]
    pub fn share(&self, holders: &'static str, bytes_max: usize) -> Self {
        Self(Arc::new(BudgetLevel { holders, bytes_max, held: AtomicUsize::new(0), whole: Some(self.clone()) }))
    }

    /// Makes an empty reservation, which can grow.
    pub fn hold(&self) -> Reservation {
        Reservation { budget: self.clone(), bytes: 0 }
    }

    /// Makes a reservation of so many bytes.
    pub fn reserve(&self, bytes: usize) -> Result<Reservation, Failure> {
        let mut held = self.hold();
        held.grow_to(bytes).map(|()| held)
    }

    /// Returns the bytes that are reserved.
    pub fn held(&self) -> usize {
        self.0.held.load(Ordering::Relaxed)
    }

    /// Counts `more` bytes for a holder that has `own` already, and that will [release](Self::release) them itself.
    /// One holder may take three quarters of the whole budget, and more than its share while it is alone there.
    pub fn take(&self, own: usize, more: usize) -> Result<(), Failure> {
        let BudgetLevel { holders, bytes_max, held, whole } = &*self.0;
        let (wanted, one_max) = (own.saturating_add(more), bytes_max / 4 * 3);
        match whole {
            Some(whole) => whole.take(own, more)?,
            None if wanted > one_max => return Err(too_large(wanted, one_max)),
            None => {}
        }
        let limit = if wanted <= SMALL_BYTES_MAX { bytes_max.saturating_add(bytes_max / 8) } else { *bytes_max };
        let grown = |all: usize| Some(all + more).filter(|grown| *grown <= limit || all == own);
        if held.try_update(Ordering::Relaxed, Ordering::Relaxed, grown).is_ok() {
            return Ok(());
        }
        whole.iter().for_each(|whole| whole.release(more));
        let text = format!(
            "concurrent {holders} have reached this router's limit of {} MiB, which follows memory_limit_bytes: retry \
             later, or through another",
            bytes_max >> 20
        );
        Err(Failure::new(Code::Overloaded, text).retry_after_ms(RETRY_AFTER_MS))
    }

    /// Returns bytes that were [taken](Self::take).
    pub fn release(&self, bytes: usize) {
        if bytes > 0 {
            self.0.held.fetch_sub(bytes, Ordering::Relaxed);
            self.0.whole.iter().for_each(|whole| whole.release(bytes));
        }
    }
}

fn too_large(bytes: usize, bytes_max: usize) -> Failure {
    let text = format!(
        "the request needs {} MiB of memory or more, over this router's limit of {} MiB for one: make it smaller, or \
         raise memory_limit_bytes",
        bytes.div_ceil(1 << 20),
        bytes_max >> 20
    );
    Failure::new(Code::OverLimit, text)
}

impl Reservation {
    /// Grows by `bytes`.
    pub fn add(&mut self, bytes: usize) -> Result<(), Failure> {
        self.grow_to(self.bytes.saturating_add(bytes))
    }

    /// Grows to `bytes`, unless it is that large already. Fails if the budget has no room for that.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), Failure> {
        if bytes > self.bytes {
            self.budget.take(self.bytes, bytes - self.bytes)?;
            self.bytes = bytes;
        }
        Ok(())
    }

    /// Shrinks to `bytes`, unless it is that small already.
    pub fn shrink_to(&mut self, bytes: usize) {
        self.budget.release(self.bytes.saturating_sub(bytes));
        self.bytes = self.bytes.min(bytes);
    }

    /// Grows or shrinks to `bytes`.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Failure> {
        self.shrink_to(bytes);
        self.grow_to(bytes)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn refusal(budget: &MemoryBudget, bytes: usize) -> Option<Code> {
        budget.reserve(bytes).err().map(|failure| failure.code)
    }

    #[test]
    fn what_is_over_is_refused_and_what_is_dropped_comes_back() {
        let budget = MemoryBudget::new(100 * MIB);
        let (mut a, mut b) = (budget.reserve(60 * MIB).unwrap(), budget.hold());
        assert_eq!(a.grow_to(40 * MIB), Ok(()), "it is as large already");
        assert_eq!(b.grow_to(41 * MIB).map_err(|f| f.code), Err(Code::Overloaded));
        assert_eq!(b.grow_to(40 * MIB), Ok(()));
        assert_eq!(a.add(1).map_err(|f| f.retry_after_ms), Err(Some(RETRY_AFTER_MS)));
        drop(b);
        assert_eq!(a.grow_to(75 * MIB), Ok(()));
        assert_eq!(a.add(1).map_err(|f| f.code), Err(Code::OverLimit), "no retry would help");
        assert_eq!((a.resize(MIB), budget.held()), (Ok(()), MIB));
    }

    #[test]
    fn a_share_has_its_own_limit_and_that_of_the_whole() {
        let whole = MemoryBudget::new(100 * MIB);
        let share = whole.share("writes", 20 * MIB);
        assert_eq!(refusal(&share, 70 * MIB), None, "it is alone");
        let _some = share.reserve(15 * MIB).unwrap();
        assert!(share.reserve(6 * MIB).unwrap_err().message.contains("writes have reached this router's limit of 20"));
        let _others = [70, 14].map(|size| whole.reserve(size * MIB).unwrap());
        assert!(share.reserve(2 * MIB).unwrap_err().message.contains("limit of 100 MiB"));
        assert_eq!((share.held(), whole.held()), (15 * MIB, 99 * MIB));
    }

    #[test]
    fn small_reservations_pass_a_full_budget_within_a_bound() {
        let budget = MemoryBudget::new(8 * MIB);
        let _large = [4, 4].map(|size| budget.reserve(size * MIB).unwrap());
        assert_eq!(refusal(&budget, SMALL_BYTES_MAX + 1), Some(Code::Overloaded));
        let small: Vec<_> = (0..100).filter_map(|_| budget.reserve(SMALL_BYTES_MAX).ok()).collect();
        assert_eq!((small.len(), budget.held()), (8, 9 * MIB));
    }
}
