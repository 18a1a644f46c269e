//! The memory that all queries of a router share. A query reserves the most that one of its steps has held, and gives
//! it back when it ends.
//!
//! One query at a time may overdraw the pool. Otherwise, large queries that grow side by side could all be refused.
//! No query overdraws the router's budget, towards which the pool counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use meridian_types::{Code, MemoryBudget};

use crate::fault::{Fault, Result};

/// Reservations are rounded down to this, so a query that holds less is never refused.
const UNIT_BYTES: usize = 1 << 20;

/// Memory from which queries reserve.
#[derive(Debug)]
pub struct MemoryPool {
    bytes_max: usize,
    reserved: AtomicUsize,
    /// True while some query has the overdraft.
    is_overdrawn: AtomicBool,
    budget: MemoryBudget,
}

/// The part of a pool that one query has. Dropping it returns the bytes.
#[derive(Debug)]
pub(crate) struct Reservation {
    pool: Arc<MemoryPool>,
    bytes: AtomicUsize,
    /// The most that was asked for, not rounded.
    peak: AtomicUsize,
    has_overdraft: AtomicBool,
    was_refused: AtomicBool,
}

impl MemoryPool {
    /// Makes a pool of so many bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self::within(MemoryBudget::new(usize::MAX), bytes_max)
    }

    /// Makes a pool whose reservations also count towards a budget.
    pub fn within(budget: MemoryBudget, bytes_max: usize) -> Self {
        Self { bytes_max, reserved: AtomicUsize::new(0), is_overdrawn: AtomicBool::new(false), budget }
    }

    /// Returns the bytes that queries have reserved.
    pub fn reserved(&self) -> usize {
        self.reserved.load(Ordering::Relaxed)
    }
}

impl Reservation {
    pub(crate) fn new(pool: Arc<MemoryPool>) -> Self {
        Self {
            pool,
            bytes: AtomicUsize::new(0),
            peak: AtomicUsize::new(0),
            has_overdraft: AtomicBool::new(false),
            was_refused: AtomicBool::new(false),
        }
    }

    /// Grows to `bytes`, unless it is that large already. Fails if other queries leave no room for that.
    pub(crate) fn grow_to(&self, bytes: usize) -> Result<()> {
        if bytes > self.peak() {
            self.peak.store(bytes, Ordering::Relaxed);
        }
        let (own, bytes_max) = (self.bytes.load(Ordering::Relaxed), self.pool.bytes_max);
        let more = (bytes - bytes % UNIT_BYTES).saturating_sub(own);
        if more == 0 {
            return Ok(());
        }
        let grown = |all: usize| Some(all + more).filter(|grown| *grown <= bytes_max || self.take_overdraft());
        if let Err(all) = self.pool.reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, grown) {
            self.was_refused.store(true, Ordering::Relaxed);
            let [wanted, others, limit] = [own + more, all - own, bytes_max].map(|bytes| bytes >> 20);
            let text = format!(
                "the query needs {wanted} MiB or more, others hold {others} MiB, and this router allows {limit} MiB \
                 (query_memory_bytes): retry later, or through another"
            );
            return Err(Fault { code: Code::Overloaded, ..Fault::new(text) });
        }
        if let Err(failure) = self.pool.budget.take(own, more) {
            self.pool.reserved.fetch_sub(more, Ordering::Relaxed);
            // With the overdraft, it has no turn left to wait for.
            self.was_refused.store(failure.code == Code::Overloaded && !self.has_overdraft(), Ordering::Relaxed);
            return Err(Fault { code: failure.code, ..Fault::new(failure.message) });
        }
        self.bytes.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn peak(&self) -> usize {
        self.peak.load(Ordering::Relaxed)
    }

    pub(crate) fn was_refused(&self) -> bool {
        self.was_refused.load(Ordering::Relaxed)
    }

    pub(crate) fn has_overdraft(&self) -> bool {
        self.has_overdraft.load(Ordering::Relaxed)
    }

    /// Takes the overdraft unless a query has it. True if this one has it then.
    pub(crate) fn take_overdraft(&self) -> bool {
        let is_taken = !self.pool.is_overdrawn.swap(true, Ordering::Relaxed);
        self.has_overdraft.fetch_or(is_taken, Ordering::Relaxed) || is_taken
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.pool.reserved.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
        self.pool.budget.release(*self.bytes.get_mut());
        if *self.has_overdraft.get_mut() {
            self.pool.is_overdrawn.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn queries<const N: usize>(bytes_max: usize) -> (Arc<MemoryPool>, [Reservation; N]) {
        let pool = Arc::new(MemoryPool::new(bytes_max));
        (Arc::clone(&pool), [(); N].map(|()| Reservation::new(Arc::clone(&pool))))
    }

    #[test]
    fn what_does_not_fit_is_refused_until_others_end() {
        let (pool, [a, b]) = queries(100 * MIB);
        assert_eq!(a.grow_to(40 * MIB), Ok(()));
        assert_eq!(a.grow_to(10 * MIB), Ok(()));
        assert_eq!(b.grow_to(60 * MIB), Ok(()));
        assert_eq!(b.grow_to(70 * MIB), Ok(()), "it takes the overdraft");
        let refused = a.grow_to(41 * MIB).expect_err("the pool is overdrawn");
        assert_eq!(refused.code, Code::Overloaded);
        assert!(refused.message.contains("needs 41 MiB or more, others hold 70 MiB, and this router allows 100 MiB"));
        assert_eq!(pool.reserved(), 110 * MIB);
        drop(b);
        assert_eq!(a.grow_to(200 * MIB), Ok(()), "the overdraft is free again");
        drop(a);
        assert_eq!(pool.reserved(), 0);
    }

    #[test]
    fn one_of_many_queries_that_grow_side_by_side_gets_through() {
        let (pool, queries) = queries::<100>(200 * MIB);
        let mut left: Vec<_> = queries.iter().collect();
        (1..=250).for_each(|size| left.retain(|query| query.grow_to(size * MIB).is_ok()));
        assert_eq!(left.len(), 1);
        assert!(pool.reserved() <= 450 * MIB);
    }

    #[test]
    fn the_overdraft_ends_at_the_budget() {
        let budget = MemoryBudget::new(100 * MIB);
        let pool = Arc::new(MemoryPool::within(budget.clone(), 10 * MIB));
        let (query, _others) = (Reservation::new(Arc::clone(&pool)), budget.reserve(50 * MIB).unwrap());
        let grown = [50, 51, 76].map(|size| query.grow_to(size * MIB).map_err(|fault| fault.code));
        assert_eq!(grown, [Ok(()), Err(Code::Overloaded), Err(Code::OverLimit)]);
        assert_eq!((query.was_refused(), pool.reserved(), budget.held()), (false, 50 * MIB, 100 * MIB));
        drop(query);
        assert_eq!(budget.held(), 50 * MIB);
    }

    #[test]
    fn a_small_query_is_never_refused() {
        let (_, [large, small]) = queries(MIB);
        assert_eq!(large.grow_to(100 * MIB), Ok(()));
        assert_eq!(small.grow_to(MIB - 1), Ok(()));
        assert!(small.grow_to(MIB).is_err());
    }
}
