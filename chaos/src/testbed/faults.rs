//! Faults of machines and links. Where two of them hit the same host or link, the first to end repairs it.

use std::ops::Range;
use std::time::Duration;

use super::Testbed;
use super::cluster::TestCluster;
use super::machines::{LATENCY_MAX, Machines};

/// A fault of some hosts, or of the links between one host and others.
#[derive(Clone, Debug)]
pub(crate) enum HostFault {
    PowerLoss(Vec<String>),
    /// Each host loses power in the middle of a sync, after so many others.
    TornSync(Vec<String>, u64),
    /// Messages are lost.
    Partition(String, Vec<String>),
    /// Messages arrive when the fault ends.
    Pause(String, Vec<String>),
    SlowLinks(String, Vec<String>),
}

impl HostFault {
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
            _ => Self::SlowLinks(node, cluster.servers()),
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
        tracing::info!(fault = ?self, is_on);
        if is_on {
            bed.count("fault");
        }
        let fault = self.clone();
        bed.act(move |machines| if is_on { fault.begin(machines) } else { fault.end(machines) }).await;
    }

    fn begin(&self, machines: &mut Machines) {
        match self {
            Self::PowerLoss(hosts) => hosts.iter().for_each(|host| machines.power_off(host)),
            Self::TornSync(hosts, syncs) => hosts.iter().for_each(|host| machines.power_off_in_sync(host, *syncs)),
            Self::Partition(host, peers) => links(host, peers).for_each(|(a, b)| machines.sim.partition(a, b)),
            Self::Pause(host, peers) => links(host, peers).for_each(|(a, b)| machines.sim.hold(a, b)),
            Self::SlowLinks(host, peers) => set_latency(machines, host, peers, Duration::from_millis(300)),
        }
    }

    fn end(&self, machines: &mut Machines) {
        match self {
            Self::PowerLoss(hosts) | Self::TornSync(hosts, _) => hosts.iter().for_each(|host| machines.power_on(host)),
            Self::Partition(host, peers) | Self::Pause(host, peers) => {
                links(host, peers).for_each(|(a, b)| machines.sim.release(a, b));
            }
            Self::SlowLinks(host, peers) => set_latency(machines, host, peers, LATENCY_MAX),
        }
    }
}

fn set_latency(machines: &Machines, host: &str, peers: &[String], latency_max: Duration) {
    links(host, peers).for_each(|(a, b)| machines.sim.set_link_max_message_latency(a, b, latency_max));
}

fn links<'a>(host: &'a str, peers: &'a [String]) -> impl Iterator<Item = (&'a str, &'a str)> {
    peers.iter().filter(move |peer| *peer != host).map(move |peer| (host, peer.as_str()))
}
