//! Watches batches for signs that a file does not fit its messages: keys that they lack, rows that replace each
//! other, and input that is all rejected.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::Instant;

use crate::context::PipelineContext;
use crate::rows::{Row, RowBatch, replacing_rows};

/// Shortest time between two warnings of replaced rows.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// Rejections in a row after which a pipeline that has stored rows is no longer ready.
const REJECTIONS_MAX: usize = 100;

#[derive(Default, Debug)]
pub(super) struct BatchWarnings {
    has_stored: bool,
    /// Rejections since the last batch of which a row was stored.
    rejections: usize,
    last_warning: Option<Instant>,
    /// The keys of whose absence it has warned.
    absent_keys: BTreeSet<Arc<str>>,
}

impl BatchWarnings {
    /// `stored` is the number of the batch's rows that the cluster has taken.
    pub(super) fn observe(&mut self, batch: &RowBatch, stored: usize, context: &PipelineContext) {
        self.count_replaced(&batch.rows, context);
        for key in batch.absent_keys.iter().filter(|key| stored > 0 && self.absent_keys.insert(Arc::clone(key))) {
            tracing::warn!(
                key = &**key,
                "a row is stored without this time or tag: check its spelling and letter case"
            );
        }
        self.has_stored |= stored > 0;
        self.rejections = if stored > 0 { 0 } else { self.rejections + batch.rejections.len() };
        let rejects_all = self.rejections >= if self.has_stored { REJECTIONS_MAX } else { 1 };
        match (context.metrics.messages.rejects_all.set(rejects_all.into()), rejects_all) {
            (0, true) => tracing::warn!("not ready until a row is stored: all messages are rejected"),
            (1, false) => tracing::info!("ready again: a row is stored"),
            _ => {}
        }
    }

    fn count_replaced(&mut self, rows: &[Row], context: &PipelineContext) {
        let replacing = replacing_rows(rows);
        let Some(Row { measurement, key, time, .. }) = replacing.first() else { return };
        context.metrics.messages.replaced.inc_by(replacing.len() as u64);
        let now = context.env.clock.now();
        if self.last_warning.is_none_or(|last| now >= last + WARN_EVERY) {
            self.last_warning = Some(now);
            tracing::warn!(
                rows = replacing.len(),
                example = format!("{measurement} {key:?} {time}"),
                "rows replace others of the same series and time: add a tag that distinguishes their senders, or a time"
            );
        }
    }
}
