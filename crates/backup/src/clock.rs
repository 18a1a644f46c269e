//! The time of a cluster, by which its backups are dated and restored. The command's own wall clock is only a second
//! opinion, since it may run on any machine.

use std::sync::Arc;

use meridian_archive::CLOCK_DIFFERENCE_NANOS_MAX;
use meridian_env::{Clock, Instant};
use meridian_proto::v1;
use meridian_types::{Code, Duration, Failure, Timestamp};

use crate::session::AdminSession;

/// The time that a cluster has reported, advanced by the monotonic clock.
pub(crate) struct ClusterClock {
    local: Arc<dyn Clock>,
    reported: Timestamp,
    received: Instant,
}

impl ClusterClock {
    /// Takes the time from a status that has just arrived. A cluster of 0.3 reports none, so the local one must do.
    pub(crate) fn of(session: &AdminSession, status: &v1::ClusterStatusReply) -> Self {
        let local = Arc::clone(&session.env.clock);
        let reported = Timestamp::new(status.time_nanos).ok().filter(|_| status.time_nanos != 0);
        Self { reported: reported.unwrap_or_else(|| local.wall()), received: local.now(), local }
    }

    pub(crate) fn now(&self) -> Timestamp {
        let elapsed = self.local.now() - self.received;
        self.reported.saturating_add(i64::try_from(elapsed.as_nanos()).unwrap_or(i64::MAX))
    }

    /// Refuses if the local clock disagrees. Either may be the wrong one.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let (local, cluster) = (self.local.wall(), self.now());
        if local.nanos().abs_diff(cluster.nanos()) <= CLOCK_DIFFERENCE_NANOS_MAX.unsigned_abs() {
            return Ok(());
        }
        let limit = Duration::from_nanos(CLOCK_DIFFERENCE_NANOS_MAX).unwrap_or_default();
        let text = format!(
            "this machine's clock shows {local} and the cluster's {cluster}, which differ by more than {limit}: set \
             the one that is wrong"
        );
        Err(Failure::new(Code::BadRequest, text))
    }
}
