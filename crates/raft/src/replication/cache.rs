//! Frees the entries that a leader has cached for its followers, once all of them have these.

use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;

use crate::group::Group;
use crate::machine::Machine;

impl<M: Machine> Group<M> {
    /// Drops the cached entries that this leader has applied, and that all replicas have acknowledged.
    pub(crate) fn uncache_replicated(&self) {
        let end = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            let acknowledged = metrics.replication.iter().flat_map(|replicas| replicas.values());
            acknowledged.map(LogIdOptionExt::next_index).fold(metrics.last_applied.next_index(), u64::min)
        };
        self.log().uncache(0..end);
    }
}
