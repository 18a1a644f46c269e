//! Splits the large scan of one shard by series, so that idle threads share it. From then on each part is read and
//! merged like a shard of its own, and no answer depends on how series are spread over shards.

use meridian_engine::View;
use meridian_env::{Class, Work};

use super::plan::ScanPlan;

/// Returns the number of threads that each of a scan's `shards` may take now.
pub(super) fn parts_max(work: &dyn Work, shards: usize) -> usize {
    work.idle(Class::LongScan).min(work.threads()).div_ceil(shards).max(1)
}

/// Splits a view into parts that are each worth a thread. Returns `None` if there are not two of them.
pub(super) fn split(work: &dyn Work, plan: &ScanPlan, view: &View, parts_max: usize) -> Option<Vec<View>> {
    let mut count = parts_max.min(view.series_count());
    let is_too_large = matches!(plan, ScanPlan::Steps(plan) if !plan.can_split(view.series_count()));
    if count < 2 || is_too_large || !is_long(work, view) {
        return None;
    }
    while count >= 2 {
        let parts = view.clone().split(count);
        if parts.first().is_some_and(|part| is_long(work, part)) {
            return Some(parts);
        }
        count = count.div_ceil(2);
    }
    None
}

/// True if a view takes long to read. A failure of its files is left to the read itself.
fn is_long(work: &dyn Work, view: &View) -> bool {
    view.series_count() > work.steps_max() || view.clone().read().is_long().unwrap_or(false)
}
