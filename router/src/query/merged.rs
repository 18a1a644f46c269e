//! Merges the ordered batches of all nodes. Reads the next batch of a node only when the merge needs it.

use std::sync::Arc;

use meridian_client::Scan;
use meridian_env::Env;
use meridian_query::{ExecError, Merge, Plan, Row};
use meridian_types::{Failure, Witness};
use parking_lot::Mutex;

use super::compute;

/// More bytes of batches are decoded on another thread.
pub(super) const INLINE_BYTES_MAX: usize = 64 << 10;

/// The rows of several scans by one plan, in its order.
#[derive(Debug)]
pub(crate) struct MergedRows {
    scans: Vec<Scan>,
    /// Shared with one job at a time, which is awaited.
    merge: Arc<Mutex<Merge>>,
}

impl MergedRows {
    pub(crate) fn new(plan: Arc<Plan>, scans: Vec<Scan>) -> Self {
        Self { merge: Arc::new(Mutex::new(Merge::new(plan, scans.len()))), scans }
    }

    /// True if all rows have been returned.
    pub(crate) fn is_done(&self) -> bool {
        self.merge.lock().done()
    }

    /// Returns the positions up to which the shards see their logs.
    pub(crate) fn witnesses(&self) -> impl Iterator<Item = &Witness> {
        self.scans.iter().flat_map(|scan| &scan.witnesses)
    }

    /// Waits for the batches that are needed, and returns the rows that are certain then. There may be none yet.
    pub(crate) async fn next(&mut self, env: &Env) -> Result<Vec<Row>, Failure> {
        self.next_by(env, Merge::take).await
    }

    /// Like [`MergedRows::next`], with a function that takes the rows from the merge.
    pub(super) async fn next_by<T: Send + 'static>(
        &mut self,
        env: &Env,
        take: impl FnOnce(&mut Merge) -> Result<T, ExecError> + Send + 'static,
    ) -> Result<T, Failure> {
        let (wanted, mut bytes) = {
            let merge = self.merge.lock();
            (merge.wanted(), merge.bytes_left())
        };
        let mut batches = Vec::new();
        for input in wanted {
            let batch = self.scans[input].next().await?;
            bytes += batch.as_ref().map_or(0, |batch| batch.len());
            batches.push((input, batch, self.scans[input].has_ended()));
        }
        let merge = Arc::clone(&self.merge);
        let job = move || {
            let mut merge = merge.lock();
            for (input, batch, has_ended) in batches {
                batch.into_iter().for_each(|batch| merge.push(input, batch));
                if has_ended {
                    merge.finish_input(input);
                }
            }
            take(&mut merge)
        };
        let taken = compute(env, bytes <= INLINE_BYTES_MAX, job).await;
        taken.map_err(|error| Failure::new(error.code(), error.to_string()))
    }
}
