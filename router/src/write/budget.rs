//! Byte budget for the writes in progress in this router. A write over the budget is refused before anything is
//! proposed, so it certainly is not stored.

use std::sync::Arc;

use meridian_types::{Code, Failure, limits};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Pause that a client is told to make before it retries.
const RETRY_AFTER_MS: u32 = 500;
/// The budget is one part in so many of the router's memory.
const MEMORY_SHARE: usize = 16;

/// Budget of bytes, from which each request holds a part.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    free: Arc<Semaphore>,
    bytes: usize,
}

/// Part of the budget that one request holds. Dropping it returns the bytes.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Budget,
    permit: Option<OwnedSemaphorePermit>,
}

impl Budget {
    /// Returns the budget of a router that may use so much memory.
    pub(crate) fn for_memory(limit_bytes: usize) -> Self {
        Self::of((limit_bytes / MEMORY_SHARE).max(limits::NODE_PROPOSAL_BYTES_MAX))
    }

    fn of(bytes: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(bytes)), bytes }
    }

    /// Makes an empty part, which can grow.
    pub(crate) fn hold(&self) -> Reservation {
        Reservation { budget: self.clone(), permit: None }
    }
}

impl Reservation {
    /// Grows the part by `bytes`, but not beyond the smallest budget: the largest request must fit an idle router.
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), Failure> {
        self.grow_to(self.bytes().saturating_add(bytes).min(limits::NODE_PROPOSAL_BYTES_MAX))
    }

    /// Grows the part to `bytes`, unless it is that large already. Fails if the budget has no room for that.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), Failure> {
        let more = u32::try_from(bytes.saturating_sub(self.bytes())).unwrap_or(u32::MAX);
        if more == 0 {
            return Ok(());
        }
        let budget = Arc::clone(&self.budget.free);
        let Ok(permit) = budget.try_acquire_many_owned(more) else {
            let text = format!(
                "concurrent writes have reached this router's limit of {} MiB: retry later, or through another",
                self.budget.bytes >> 20
            );
            return Err(Failure::new(Code::Overloaded, text).retry_after_ms(RETRY_AFTER_MS));
        };
        match &mut self.permit {
            Some(held) => held.merge(permit),
            None => self.permit = Some(permit),
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_over_is_refused_and_what_is_dropped_comes_back() {
        let budget = Budget::of(100);
        let (mut a, mut b) = (budget.hold(), budget.hold());
        assert_eq!(a.grow_to(60), Ok(()));
        assert_eq!(a.grow_to(40), Ok(()), "it is as large already");
        assert_eq!(b.grow_to(41).map_err(|f| f.code), Err(Code::Overloaded));
        assert_eq!(b.grow_to(40), Ok(()));
        assert_eq!(a.grow_to(61).map_err(|f| f.retry_after_ms), Err(Some(RETRY_AFTER_MS)));
        drop(b);
        assert_eq!(a.grow_to(100), Ok(()));
    }
}
