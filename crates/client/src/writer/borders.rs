//! The times at which a resize has changed the shards of a writer's database, as its router tells them. They only save
//! refusals: the router checks every frame against its own map.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_proto::v1;
use meridian_types::{ShardId, Timestamp};
use parking_lot::Mutex;

/// Borders between epochs, ascending. There are none before the first resize.
#[derive(Clone, Default, Debug)]
pub(super) struct EpochBorders(Vec<v1::EpochBorder>);

/// The shards between two borders.
#[derive(Clone, Debug)]
pub(super) struct EpochShards {
    /// Number of borders before the epoch.
    pub(super) position: usize,
    /// Ids among which the shards are.
    pub(super) ids: Range<ShardId>,
}

impl EpochBorders {
    pub(super) fn epoch_at(&self, time: Timestamp) -> EpochShards {
        let position = self.0.iter().rposition(|border| border.time <= time.nanos()).map_or(0, |last| last + 1);
        let first = self.0[..position].last().map_or(0, |border| border.first_shard);
        let end = self.0.get(position).map_or(u32::MAX, |border| border.first_shard);
        EpochShards { position, ids: ShardId(first)..ShardId(end) }
    }
}

/// Passes the borders of the last reply to the encoder, which checks for a change at each row without a lock.
#[derive(Default, Debug)]
pub(super) struct ReportedBorders {
    last: Mutex<EpochBorders>,
    has_changed: AtomicBool,
}

impl ReportedBorders {
    pub(super) fn set(&self, borders: &[v1::EpochBorder]) {
        let mut last = self.last.lock();
        if last.0 != borders {
            last.0 = borders.to_vec();
            self.has_changed.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the borders if they have changed since the last call.
    pub(super) fn take_change(&self) -> Option<EpochBorders> {
        self.has_changed.load(Ordering::Relaxed).then(|| {
            let last = self.last.lock();
            self.has_changed.store(false, Ordering::Relaxed);
            last.clone()
        })
    }
}
