//! Faults of machines and links. Where two of them hit the same host or link, the first to end repairs it.

use std::ops::Range;
use std::time::Duration;

use meridian_env::sim::SimDisk;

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
    /// The messages of the host are lost, and those to it arrive.
    Mute(String, Vec<String>),
    LossyLinks(String, Vec<String>),
    /// SIGTERM. The process starts again when both it and the fault have ended.
    OrderlyStop(String),
    FullDisk(String),
    SlowDisk(String),
    FailingSync(String),
    /// Flips the bit of a block that the number chooses. It stays so until the replica is replaced.
    BitRot(String, u64),
    /// The wall clock is ahead by so many nanoseconds.
    WrongClock(String, i64),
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
            Self::Mute(host, peers) => links(host, peers).for_each(|(a, b)| machines.sim.partition_oneway(a, b)),
            Self::LossyLinks(host, peers) => set_loss(machines, host, peers, 0.02),
            Self::OrderlyStop(host) => machines.stop(host),
            Self::FullDisk(host) => {
                let disk = machines.parts(host).disk();
                let capacity_bytes = Some(disk.used_bytes());
                disk.change_faults(|faults| faults.capacity_bytes = capacity_bytes);
            }
            Self::SlowDisk(host) => machines.parts(host).slow_disk(300),
            Self::FailingSync(host) => machines.fail_next_sync(host, true),
            Self::BitRot(host, choice) => rot(machines.parts(host).disk(), *choice),
            Self::WrongClock(host, ahead_nanos) => machines.set_clock(host, *ahead_nanos),
        }
    }

    fn end(&self, machines: &mut Machines) {
        match self {
            Self::PowerLoss(hosts) | Self::TornSync(hosts, _) => hosts.iter().for_each(|host| machines.power_on(host)),
            Self::Partition(host, peers) | Self::Pause(host, peers) | Self::Mute(host, peers) => {
                links(host, peers).for_each(|(a, b)| machines.sim.release(a, b));
            }
            Self::SlowLinks(host, peers) => set_latency(machines, host, peers, LATENCY_MAX),
            Self::LossyLinks(host, peers) => {
                set_loss(machines, host, peers, 0.0);
                links(host, peers).for_each(|(a, b)| machines.sim.release(a, b));
            }
            Self::OrderlyStop(host) => machines.power_on(host),
            Self::FullDisk(host) => machines.parts(host).disk().change_faults(|faults| faults.capacity_bytes = None),
            Self::SlowDisk(host) => machines.parts(host).slow_disk(0),
            Self::FailingSync(host) => machines.fail_next_sync(host, false),
            Self::BitRot(..) => {}
            Self::WrongClock(host, _) => machines.set_clock(host, 0),
        }
    }
}

fn set_latency(machines: &Machines, host: &str, peers: &[String], latency_max: Duration) {
    links(host, peers).for_each(|(a, b)| machines.sim.set_link_max_message_latency(a, b, latency_max));
}

fn set_loss(machines: &mut Machines, host: &str, peers: &[String], share: f64) {
    links(host, peers).for_each(|(a, b)| machines.sim.set_link_fail_rate(a, b, share));
}

fn rot(disk: &SimDisk, choice: u64) {
    let mut blocks = disk.files();
    blocks.retain(|(path, bytes)| path.extension().is_some_and(|ending| ending == "block") && *bytes > 0);
    if let Some((path, bytes)) = blocks.get((choice >> 32) as usize % blocks.len().max(1)) {
        disk.flip_bit(path, choice % (8 * bytes)).expect("the file has so many bits");
    }
}

fn links<'a>(host: &'a str, peers: &'a [String]) -> impl Iterator<Item = (&'a str, &'a str)> {
    peers.iter().filter(move |peer| *peer != host).map(move |peer| (host, peer.as_str()))
}
