//! Readings of the other nodes' clocks, which come with the answers to probes. Raft itself needs none of them, and
//! judges none.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Clock;
use meridian_types::NodeId;
use parking_lot::Mutex;
use tonic::metadata::MetadataMap;

use crate::peers::number_in;

/// Metadata keys for the times of the node that answers.
const WALL_KEY: &str = "meridian-wall-time";
const STEADY_KEY: &str = "meridian-steady-time";
const MAJORITY_KEY: &str = "meridian-majority-time";
/// Age from the start of its call at which a reading is not used. This also rules out an answer that has waited while
/// this process was paused.
const READING_AGE_MAX: Duration = Duration::from_secs(10);

/// The clocks of a node, each as the time that it gives to this machine's boot, in nanoseconds. Unlike a time, that
/// stays the same while a clock runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockReading {
    /// By its wall clock.
    pub wall: i64,
    /// By the time that it has set with [`crate::Groups::set_steady_time`].
    pub steady: Option<i64>,
    /// By the clocks of a majority of all nodes, if it has read so many itself and they agree.
    pub majority: Option<i64>,
}

/// Knowledge of the clock of another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerClock {
    /// The node has not answered recently, or is not asked.
    Unknown,
    /// The node runs a release that does not report its clock.
    NotReported,
    /// The node has just reported it. The reading errs behind, by the time that the answer took.
    Read(ClockReading),
}

/// The last reading of each node, with the time since boot at which it was asked for.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    readings: Mutex<BTreeMap<NodeId, (PeerClock, Duration)>>,
    own_steady: Mutex<Option<i64>>,
    majority: Mutex<Option<i64>>,
}

impl Clocks {
    pub(crate) fn set_steady(&self, boot_nanos: i64) {
        *self.own_steady.lock() = Some(boot_nanos);
    }

    pub(crate) fn set_majority(&self, boot_nanos: Option<i64>) {
        *self.majority.lock() = boot_nanos;
    }

    /// Writes the times of this node into an answer.
    pub(crate) fn tell(&self, clock: &dyn Clock, answer: &mut MetadataMap) {
        answer.insert(WALL_KEY, clock.wall().nanos().into());
        for (key, time) in [(STEADY_KEY, &self.own_steady), (MAJORITY_KEY, &self.majority)] {
            if let Some(boot_nanos) = *time.lock() {
                answer.insert(key, boot_nanos.saturating_add(clock.since_boot_nanos()).into());
            }
        }
    }

    /// Reads the times of a node from its answer to a call that began at `asked_at` since boot.
    pub(crate) fn learn(&self, clock: &dyn Clock, of: NodeId, asked_at: Duration, answer: &MetadataMap) {
        let boot = |key| number_in::<i64>(answer, key).map(|time| time.saturating_sub(clock.since_boot_nanos()));
        let read =
            |wall| PeerClock::Read(ClockReading { wall, steady: boot(STEADY_KEY), majority: boot(MAJORITY_KEY) });
        self.readings.lock().insert(of, (boot(WALL_KEY).map_or(PeerClock::NotReported, read), asked_at));
    }

    pub(crate) fn of(&self, clock: &dyn Clock, node: NodeId) -> PeerClock {
        match self.readings.lock().get(&node) {
            Some((reading, asked_at)) if clock.since_boot() < *asked_at + READING_AGE_MAX => *reading,
            _ => PeerClock::Unknown,
        }
    }
}
