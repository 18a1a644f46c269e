//! Draws faults of all kinds that the testbed has. Two series of them run at a time, so they overlap.

use std::cell::Cell;
use std::time::Duration;

use crate::checks::Checked;
use crate::cluster::{HostFault, StoredFile};
use crate::scenarios::resize::SECOND;
use crate::scenarios::testbed::TestCluster;

const NODE_STOP: &str = "orderly stop of a node";
const ROUTER_STOP: &str = "orderly stop of a router";
const CRASH_OR_LINK: &str = "loss of power or fault of links";
const ONE_WAY: &str = "one-way partition";
const LOSSY: &str = "lossy links";
const FULL_DISK: &str = "full disk";
const SLOW_DISK: &str = "slow disk";
const FAILING_SYNC: &str = "failing sync";
const BIT_ROT: &str = "bit rot";
const WRONG_CLOCK: &str = "wrong clock";
const FAR_CLOCK: &str = "clock wrong by years";
pub(super) const REQUIRED: [&str; 11] = [
    NODE_STOP,
    ROUTER_STOP,
    CRASH_OR_LINK,
    ONE_WAY,
    LOSSY,
    FULL_DISK,
    SLOW_DISK,
    FAILING_SYNC,
    BIT_ROT,
    WRONG_CLOCK,
    FAR_CLOCK,
];
const YEAR: i64 = 365 * 86_400 * SECOND;

pub(super) struct FaultSeries<'a> {
    cluster: &'a TestCluster<'a>,
    /// The only node whose files may be damaged, so that every shard keeps a sound majority.
    rotting: String,
    has_hit_a_disk: Cell<bool>,
}

impl<'a> FaultSeries<'a> {
    pub(super) fn new(cluster: &'a TestCluster<'a>) -> Self {
        Self { cluster, rotting: cluster.bed.pick(&cluster.nodes), has_hit_a_disk: Cell::new(false) }
    }

    /// Lets one or two faults happen, one after the other.
    pub(super) async fn strike(&self) -> Checked {
        let bed = self.cluster.bed;
        for _ in 0..bed.pick(&[1, 1, 2]) {
            bed.sleep_ms(0..1_500).await;
            let (situation, fault) = self.draw();
            self.has_hit_a_disk.update(|has| has || [FULL_DISK, FAILING_SYNC, BIT_ROT].contains(&situation));
            bed.count(situation);
            fault.last_ms(bed, 50..2_000).await;
        }
        Ok(())
    }

    /// True if a node had reason to log an error of a shard.
    pub(super) fn may_log_errors(&self) -> bool {
        self.has_hit_a_disk.get()
    }

    fn draw(&self) -> (&'static str, HostFault) {
        let (cluster, bed) = (self.cluster, self.cluster.bed);
        let node = bed.pick(&cluster.nodes);
        let peers = cluster.servers().into_iter().filter(|_| bed.rng.chance(0.6)).collect();
        match bed.rng.below(20) {
            0..4 => (NODE_STOP, HostFault::OrderlyStop(node)),
            4 | 5 => (ROUTER_STOP, HostFault::OrderlyStop(bed.pick(&cluster.routers))),
            6 => (ONE_WAY, HostFault::Mute(node, peers)),
            7 => (LOSSY, HostFault::LossyLinks(node, peers)),
            8 => (FULL_DISK, HostFault::FullDisk(node, 0)),
            9 => (SLOW_DISK, HostFault::SlowDisk(node, Duration::from_millis(300))),
            10 => (FAILING_SYNC, HostFault::FailingSync(node)),
            11 => {
                let choice = bed.rng.u64();
                (BIT_ROT, HostFault::BitRot(self.rotting.clone(), StoredFile::Block, choice >> 32, choice))
            }
            // Within the 30 s by which a request id may be ahead of a router.
            12 => (WRONG_CLOCK, HostFault::WrongClock(bed.pick(&cluster.servers()), bed.pick(&[-20, 20]) * SECOND)),
            // Always the same node, so that the right clocks keep their majority.
            13 => (FAR_CLOCK, HostFault::WrongClock(self.rotting.clone(), bed.pick(&[-10, -1, 1, 10]) * YEAR)),
            _ => (CRASH_OR_LINK, HostFault::draw(cluster)),
        }
    }
}
