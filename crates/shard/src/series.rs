//! Applies the two entries that forget series without rows.

use meridian_types::{LogIndex, SeriesNumber};

use crate::{LOG_TARGET, Reply, Shard};

impl Shard {
    pub(super) fn mark_series(&mut self, series: &[SeriesNumber]) -> Reply {
        self.engine.mark_series(self.index.0, series);
        tracing::debug!(
            target: LOG_TARGET, shard = %self.id, index = self.index.0, series = series.len(),
            "series marked"
        );
        Reply::Marked { index: self.index }
    }

    pub(super) fn forget_series(&mut self, mark: LogIndex, series: &[SeriesNumber]) -> Reply {
        if let Some(forgotten) = self.engine.forget_series(mark.0, series) {
            let kept = series.len() as u64 - forgotten;
            tracing::debug!(
                target: LOG_TARGET, shard = %self.id, index = self.index.0, series = forgotten, kept,
                "series forgotten"
            );
        }
        Reply::Marked { index: self.index }
    }
}
