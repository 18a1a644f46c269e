//! Counts a pipeline that rejects all rows as failing. That mostly means a wrong setting, not bad rows.

use crate::context::{Outage, PipelineContext};

/// Rejections in a row from which a pipeline that has delivered rows counts as failing.
const REJECTIONS_MAX: u64 = 100;

/// Follows the counts of a pipeline's rows and rejections.
pub(super) struct RejectionStreak<'a> {
    context: &'a PipelineContext,
    /// The counts after the last batch of which a row was delivered.
    rows: u64,
    rejected: u64,
    outage: Option<Outage>,
}

impl<'a> RejectionStreak<'a> {
    pub(super) fn new(context: &'a PipelineContext) -> Self {
        Self { context, rows: 0, rejected: 0, outage: None }
    }

    /// Begins or ends the outage. To be called after each batch.
    pub(super) fn observe(&mut self) {
        let (rows, rejected) = (self.context.metrics.rows.get(), self.context.metrics.rejected.get());
        if rows > self.rows {
            (self.rows, self.rejected) = (rows, rejected);
            self.outage.take().into_iter().for_each(|mut outage| outage.end());
        } else if self.outage.is_none() && rejected - self.rejected >= if rows == 0 { 1 } else { REJECTIONS_MAX } {
            let outage = self.outage.insert(Outage::new(self.context, "target"));
            outage.note("all rows are rejected, so the pipeline is not ready until one is delivered");
        }
    }
}
