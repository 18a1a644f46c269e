//! Faults of machines and links, which begin and end. Partitions and pauses may overlap. Where two other faults of one
//! kind hit the same host or link, the first to end repairs it.

use std::path::Path;
use std::time::Duration;

use meridian_env::sim::Faults;

use super::SimCluster;

/// Share of the messages that a lossy link loses.
const LOSS: f64 = 0.02;

/// A fault of some hosts, or of the links between one host and others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum HostFault {
    PowerLoss(Vec<String>),
    /// Each host loses power in the middle of a sync, after so many others.
    TornSync(Vec<String>, u64),
    /// SIGTERM. The process starts again when both it and the fault have ended.
    OrderlyStop(String),
    /// Messages are lost.
    Partition(String, Vec<String>),
    /// The messages of the host are lost, and those to it arrive.
    Mute(String, Vec<String>),
    /// Messages arrive when the fault ends.
    Pause(String, Vec<String>),
    /// Messages take up to this time, or so much longer between cities.
    SlowLinks(String, Vec<String>, Duration),
    /// Some messages are lost, and their connections with them.
    LossyLinks(String, Vec<String>),
    /// The disk has so many bytes left.
    FullDisk(String, u64),
    /// Everything that writes files waits this much longer.
    SlowDisk(String, Duration),
    /// The next sync fails, and the node must halt.
    FailingSync(String),
    /// A bit flips, and stays so until the replica is replaced. The numbers choose the file and the bit.
    BitRot(String, StoredFile, u64, u64),
    /// The next write of a block goes to a wrong place.
    MisdirectedWrite(String),
    /// The wall clock is ahead by so many nanoseconds.
    WrongClock(String, i64),
    /// The wall clock gains so many nanoseconds a second.
    DriftingClock(String, i64),
}

/// A kind of file of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StoredFile {
    Block,
    /// The node finds damage there at its next start.
    Manifest,
}

impl HostFault {
    /// Returns the links that it hits; none for a fault of machines.
    pub(crate) fn links(&self) -> impl Iterator<Item = (&str, &str)> {
        let (host, peers) = match self {
            Self::Partition(host, peers)
            | Self::Mute(host, peers)
            | Self::Pause(host, peers)
            | Self::SlowLinks(host, peers, _)
            | Self::LossyLinks(host, peers) => (host.as_str(), peers.as_slice()),
            _ => ("", [].as_slice()),
        };
        peers.iter().filter(move |peer| *peer != host).map(move |peer| (host, peer.as_str()))
    }

    /// Returns the machines that it hits; none for a fault of links.
    pub(crate) fn hosts(&self) -> &[String] {
        match self {
            Self::PowerLoss(hosts) | Self::TornSync(hosts, _) => hosts,
            Self::OrderlyStop(host)
            | Self::FullDisk(host, _)
            | Self::SlowDisk(host, _)
            | Self::FailingSync(host)
            | Self::BitRot(host, ..)
            | Self::MisdirectedWrite(host)
            | Self::WrongClock(host, _)
            | Self::DriftingClock(host, _) => std::slice::from_ref(host),
            Self::Partition(..) | Self::Mute(..) | Self::Pause(..) | Self::SlowLinks(..) | Self::LossyLinks(..) => &[],
        }
    }

    fn blocks_links(&self) -> bool {
        matches!(self, Self::Partition(..) | Self::Mute(..) | Self::Pause(..))
    }
}

impl SimCluster {
    /// Begins a fault.
    pub(crate) fn begin(&mut self, fault: &HostFault) {
        tracing::info!(?fault, "begins");
        match fault {
            HostFault::PowerLoss(hosts) => hosts.iter().for_each(|host| self.crash(host)),
            HostFault::TornSync(hosts, syncs) => hosts.iter().for_each(|host| self.crash_in_sync(host, *syncs)),
            HostFault::OrderlyStop(host) => self.terminate(host),
            HostFault::Partition(..) | HostFault::Mute(..) | HostFault::Pause(..) => self.block(fault),
            HostFault::SlowLinks(.., slow) => fault.links().for_each(|(a, b)| self.apply_latency(a, b, Some(*slow))),
            HostFault::LossyLinks(..) => fault.links().for_each(|(a, b)| self.sim.set_link_fail_rate(a, b, LOSS)),
            HostFault::FullDisk(host, bytes_left) => {
                let capacity_bytes = Some(self.parts(host).disk().used_bytes() + bytes_left);
                self.change_disk(host, |faults| faults.capacity_bytes = capacity_bytes);
            }
            HostFault::SlowDisk(host, wait) => self.parts(host).slow_disk(wait.as_millis() as u64),
            HostFault::FailingSync(host) => {
                self.allow_halt(host);
                self.change_disk(host, |faults| faults.fail_next_sync = true);
            }
            HostFault::BitRot(host, kind, file, bit) => self.flip_bit(host, *kind, *file, *bit),
            HostFault::MisdirectedWrite(host) => {
                self.change_disk(host, |faults| faults.misdirect_next_in = Some("blocks"));
            }
            HostFault::WrongClock(host, ahead_nanos) => self.set_clock(host, *ahead_nanos),
            HostFault::DriftingClock(host, nanos_a_second) => self.parts(host).clock().drift(*nanos_a_second),
        }
    }

    /// Ends a fault.
    pub(crate) fn end(&mut self, fault: &HostFault) {
        self.end_all(std::slice::from_ref(fault));
    }

    /// Ends several faults at the same instant.
    pub(crate) fn end_all(&mut self, faults: &[HostFault]) {
        faults.iter().for_each(|fault| self.repair(fault));
        if faults.iter().any(HostFault::blocks_links) {
            self.reapply_blocks();
        }
    }

    /// Sets the time by which the wall clock of a host is ahead.
    pub(crate) fn set_clock(&self, host: &str, ahead_nanos: i64) {
        tracing::info!(host, ahead_nanos, "clock");
        self.parts(host).clock().set_offset_nanos(ahead_nanos);
    }

    fn repair(&mut self, fault: &HostFault) {
        tracing::info!(?fault, "ends");
        match fault {
            HostFault::PowerLoss(_) | HostFault::TornSync(..) | HostFault::OrderlyStop(_) => {
                fault.hosts().iter().for_each(|host| self.restart(host));
            }
            HostFault::Partition(..) | HostFault::Mute(..) | HostFault::Pause(..) => self.unblock(fault),
            HostFault::SlowLinks(..) => fault.links().for_each(|(a, b)| self.apply_latency(a, b, None)),
            HostFault::LossyLinks(..) => fault.links().for_each(|(a, b)| self.sim.set_link_fail_rate(a, b, 0.0)),
            HostFault::FullDisk(host, _) => self.change_disk(host, |faults| faults.capacity_bytes = None),
            HostFault::SlowDisk(host, _) => self.parts(host).slow_disk(0),
            // If a sync has failed, the node may still be about to end. Otherwise it must run on.
            HostFault::FailingSync(host) if self.parts(host).disk().faults().fail_next_sync => {
                self.change_disk(host, |faults| faults.fail_next_sync = false);
                self.host_mut(host).may_halt = false;
            }
            HostFault::FailingSync(_) | HostFault::BitRot(..) => {}
            HostFault::MisdirectedWrite(host) => self.change_disk(host, |faults| faults.misdirect_next_in = None),
            HostFault::WrongClock(host, _) | HostFault::DriftingClock(host, _) => self.set_clock(host, 0),
        }
    }

    fn change_disk(&self, host: &str, change: impl FnOnce(&mut Faults)) {
        self.parts(host).disk().change_faults(change);
    }

    /// Flips a bit. `file` and `bit` are taken modulo the numbers of such files and of their bits.
    fn flip_bit(&self, host: &str, kind: StoredFile, file: u64, bit: u64) {
        let is_of_kind = |path: &Path| match kind {
            StoredFile::Block => path.extension().is_some_and(|extension| extension == "block"),
            StoredFile::Manifest => path.file_name().is_some_and(|name| name == "MANIFEST"),
        };
        let disk = self.parts(host).disk();
        let mut files = disk.files();
        files.retain(|(path, bytes)| is_of_kind(path) && *bytes > 0);
        let Some((path, bytes)) = files.get((file % files.len().max(1) as u64) as usize) else { return };
        let bit = bit % (8 * bytes);
        disk.flip_bit(path, bit).expect("the file has so many bits");
        tracing::info!(host, path = %path.display(), bit, "rots");
    }
}
