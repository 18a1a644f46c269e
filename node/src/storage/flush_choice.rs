//! Chooses the shard to flush next, beside the flushes that are under way. Pure.

use meridian_env::Class;
use meridian_types::ShardId;

/// State of a shard, from which the next flush is chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ShardLoad {
    pub(super) shard: ShardId,
    pub(super) row_bytes: u64,
    /// Bytes of the group's entries that are still in the log; 0 while a backup keeps them there.
    pub(super) log_bytes: u64,
    pub(super) state: FlushState,
}

/// Progress of a shard's applied entries towards its files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FlushState {
    /// All are in files.
    Clean,
    /// Some are in no file.
    Dirty,
    /// They have waited long enough, or their flush removes files.
    Due,
    /// Their flush waits for the shard's compaction, or for disk space. It takes no thread, and frees no memory soon.
    Blocked,
    /// They are being written.
    Flushing,
}

/// The limits within which flushes keep a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct FlushLimits {
    pub(super) row_bytes: u64,
    pub(super) is_log_short: bool,
    /// Tail that a flush leaves in the log for slow followers. The tail alone is no reason for another flush.
    pub(super) log_keep_bytes: u64,
    /// Number of flushes at a time.
    pub(super) width: usize,
}

/// Returns the shard to flush next, if one needs it, and the threads to do it on. A flush gives way to the writes,
/// unless room is getting short.
pub(super) fn choose(loads: &[ShardLoad], limits: &FlushLimits) -> Option<(ShardId, Class)> {
    let flushing = loads.iter().filter(|load| load.state == FlushState::Flushing);
    if flushing.clone().count() >= limits.width {
        return None;
    }
    let mut dirty = loads.iter().filter(|load| matches!(load.state, FlushState::Dirty | FlushState::Due));
    let rows: u64 = loads.iter().map(|load| load.row_bytes).sum();
    let staying = rows - flushing.map(|load| load.row_bytes).sum::<u64>();
    let is_memory_short = rows > limits.row_bytes / 8 * 5;
    let largest = dirty.clone().max_by_key(|load| load.row_bytes)?;
    // While the large shards are busy, flushes of nearly empty ones would only make many small files.
    let is_worthwhile = largest.row_bytes >= rows / loads.len() as u64 / 4;
    if is_worthwhile && (is_memory_short || staying > limits.row_bytes / 2) {
        return Some((
            largest.shard,
            if is_memory_short || limits.is_log_short { Class::Flush } else { Class::EarlyFlush },
        ));
    }
    let longest = dirty.clone().max_by_key(|load| load.log_bytes)?;
    if limits.is_log_short && longest.log_bytes > 2 * limits.log_keep_bytes {
        return Some((longest.shard, Class::Flush));
    }
    dirty.find(|load| load.state == FlushState::Due).map(|load| (load.shard, Class::EarlyFlush))
}

#[cfg(test)]
mod tests {
    use super::FlushState::{Blocked, Dirty, Due, Flushing};
    use super::*;

    const ROOMY: FlushLimits = FlushLimits { row_bytes: 1_000, is_log_short: false, log_keep_bytes: 10, width: 1 };

    /// Chooses among three shards. The first has most of the log, the second most rows, and the third next to nothing.
    fn chosen(states: [FlushState; 3], limits: FlushLimits) -> Option<(u32, Class)> {
        let loads = [(1, 14, 500), (2, 30, 90), (3, 1, 5)].map(|(shard, row_bytes, log_bytes)| ShardLoad {
            shard: ShardId(shard),
            row_bytes,
            log_bytes,
            state: states[shard as usize - 1],
        });
        choose(&loads, &limits).map(|(shard, class)| (shard.0, class))
    }

    #[test]
    fn memory_comes_first_then_the_log_then_age() {
        let short_log = FlushLimits { is_log_short: true, ..ROOMY };
        for (limits, expected) in [
            (FlushLimits { row_bytes: 80, ..ROOMY }, (2, Class::EarlyFlush)),
            (FlushLimits { row_bytes: 64, ..ROOMY }, (2, Class::Flush)),
            (FlushLimits { row_bytes: 80, ..short_log }, (2, Class::Flush)),
            (short_log, (1, Class::Flush)),
            (FlushLimits { log_keep_bytes: 400, ..short_log }, (3, Class::EarlyFlush)),
            (ROOMY, (3, Class::EarlyFlush)),
        ] {
            assert_eq!(chosen([Dirty, Dirty, Due], limits), Some(expected), "{limits:?}");
        }
        assert_eq!(chosen([Dirty; 3], ROOMY), None);
    }

    #[test]
    fn flushes_run_side_by_side_where_one_is_not_enough() {
        let wide = FlushLimits { width: 4, ..ROOMY };
        assert_eq!(chosen([Due, Flushing, Due], ROOMY), None, "no thread is free");
        assert_eq!(chosen([Due, Flushing, Due], wide), Some((1, Class::EarlyFlush)));
        assert_eq!(chosen([Dirty, Flushing, Dirty], FlushLimits { row_bytes: 80, ..wide }), None, "one frees enough");
        assert_eq!(chosen([Dirty, Flushing, Dirty], FlushLimits { row_bytes: 64, ..wide }), Some((1, Class::Flush)));
    }

    #[test]
    fn a_blocked_flush_holds_up_no_other() {
        let tight = FlushLimits { row_bytes: 80, ..ROOMY };
        assert_eq!(chosen([Dirty, Blocked, Dirty], tight), Some((1, Class::EarlyFlush)));
        assert_eq!(chosen([Blocked, Blocked, Dirty], tight), None, "the last would free nothing");
        assert_eq!(chosen([Blocked, Blocked, Due], tight), Some((3, Class::EarlyFlush)));
    }
}
