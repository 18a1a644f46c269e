//! Draws faults for the scenarios of the testbed, and lets them last.

use std::ops::Range;
use std::time::Duration;

use super::Testbed;
use super::cluster::TestCluster;
use crate::cluster::HostFault;

impl HostFault {
    /// Draws a loss of power, a partition, a pause or slow links.
    pub(crate) fn draw(cluster: &TestCluster<'_>) -> Self {
        let bed = cluster.bed;
        let node = bed.pick(&cluster.nodes);
        match bed.rng.below(12) {
            0 => Self::PowerLoss(cluster.nodes.clone()),
            1 | 2 => Self::PowerLoss(vec![node]),
            3 => Self::PowerLoss(vec![bed.pick(&cluster.routers)]),
            4 => Self::TornSync(cluster.nodes.clone(), bed.rng.below(20)),
            5 | 6 => Self::TornSync(vec![node], bed.rng.below(20)),
            7 => Self::Partition(node, cluster.nodes.clone()),
            8 => Self::Partition(node, cluster.servers().into_iter().filter(|_| bed.rng.chance(0.6)).collect()),
            9 | 10 => Self::Pause(node, cluster.servers()),
            _ => Self::SlowLinks(node, cluster.servers(), Duration::from_millis(300)),
        }
    }

    /// Lets the fault last for a time that is drawn from the range.
    pub(crate) async fn last_ms(self, bed: &Testbed, range: Range<u64>) {
        self.set(bed, true).await;
        bed.sleep_ms(range).await;
        self.set(bed, false).await;
    }

    /// Begins or ends the fault.
    pub(crate) async fn set(&self, bed: &Testbed, is_on: bool) {
        if is_on {
            bed.count("fault");
        }
        let fault = self.clone();
        bed.act(move |machines| if is_on { machines.begin(&fault) } else { machines.end(&fault) }).await;
    }
}
