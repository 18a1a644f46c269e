//! Begins and ends the faults that a seed draws.

use std::path::Path;
use std::time::Duration;

use meridian_types::NodeId;

use super::World;
use crate::trouble::Trouble;

/// Share of messages that a lossy link loses.
const LOSS: f64 = 0.02;

impl World {
    /// Begins a fault.
    pub(crate) fn strike(&mut self, trouble: &Trouble) {
        tracing::info!(?trouble, "begins");
        match trouble {
            Trouble::Cut { .. } | Trouble::Flap { .. } => self.cut(trouble),
            Trouble::CutLeader { .. } => unreachable!("it is resolved before it strikes"),
            Trouble::Flaky { from, to } => self.sim.set_link_fail_rate(from.as_str(), to.as_str(), LOSS),
            Trouble::Slow { from, to, latency } => self.set_way(from, to, *latency),
            Trouble::Full { node, bytes } => {
                let capacity = self.hosts[&node.to_string()].disk().used_bytes() + bytes;
                self.fault(*node, |faults| faults.capacity_bytes = Some(capacity));
            }
            Trouble::SlowDisk { node, wait } => self.hosts[&node.to_string()].slow_disk(wait.as_millis() as u64),
            Trouble::FailSync { node } => {
                self.ended.lock().expected.insert(*node);
                self.fault(*node, |faults| faults.fail_next_sync = true);
            }
            Trouble::Clock { host, ahead } => self.hosts[host].clock().set_offset_nanos(*ahead),
            Trouble::Drift { host, a_second } => self.hosts[host].clock().drift(*a_second),
            Trouble::RouterDown { router } => self.crash(router),
            Trouble::NodesDown { nodes, .. } => nodes.iter().for_each(|node| self.crash(&node.to_string())),
            Trouble::Rot { node, block, bit } => {
                self.rot(*node, (*block, *bit), |path| path.extension().is_some_and(|end| end == "block"));
            }
            Trouble::RotManifest { node, shard, bit } => {
                self.rot(*node, (*shard, *bit), |path| path.file_name().is_some_and(|name| name == "MANIFEST"));
            }
            Trouble::Misdirect { node } => self.fault(*node, |faults| faults.misdirect_next_in = Some("blocks")),
        }
    }

    /// Cuts the links of a fault that does that. This ends whatever else was done to these links, and the other way
    /// round.
    pub(crate) fn cut(&self, trouble: &Trouble) {
        match trouble {
            Trouble::Cut { from, to, one_way } => pairs(from, to).for_each(|(a, b)| match one_way {
                true => self.sim.partition_oneway(a, b),
                false => self.sim.partition(a, b),
            }),
            Trouble::Flap { from, to } => self.sim.partition(from.as_str(), to.as_str()),
            _ => {}
        }
    }

    /// Flips a bit in one of a node's files of a kind.
    fn rot(&self, node: NodeId, (which, bit): (u64, u64), is_kind: fn(&Path) -> bool) {
        let disk = self.hosts[&node.to_string()].disk();
        let files: Vec<_> = disk.files().into_iter().filter(|(path, bytes)| is_kind(path) && *bytes > 0).collect();
        let Some((path, bytes)) = files.get((which % files.len().max(1) as u64) as usize) else { return };
        let bit = bit % (8 * bytes);
        disk.flip_bit(path, bit).expect("the file has so many bits");
        tracing::info!(%node, path = %path.display(), bit, "rots");
    }

    /// Ends a fault.
    pub(crate) fn lift(&mut self, trouble: &Trouble) {
        tracing::info!(?trouble, "ends");
        match trouble {
            Trouble::Cut { from, to, .. } => pairs(from, to).for_each(|(a, b)| self.sim.repair(a, b)),
            Trouble::Flap { from, to } => self.sim.repair(from.as_str(), to.as_str()),
            Trouble::CutLeader { .. } => {}
            Trouble::Flaky { from, to } => self.sim.set_link_fail_rate(from.as_str(), to.as_str(), 0.0),
            Trouble::Slow { from, to, .. } => self.set_way(from, to, Duration::ZERO),
            Trouble::Full { node, .. } => self.fault(*node, |faults| faults.capacity_bytes = None),
            // If the node had nothing to sync in the meantime, it runs on. Otherwise it ends, if it has not yet.
            Trouble::FailSync { node } => self.fault(*node, |faults| {
                if std::mem::take(&mut faults.fail_next_sync) {
                    self.ended.lock().expected.remove(node);
                }
            }),
            Trouble::Clock { host, .. } | Trouble::Drift { host, .. } => self.hosts[host].clock().set_offset_nanos(0),
            Trouble::SlowDisk { node, .. } => self.hosts[&node.to_string()].slow_disk(0),
            Trouble::RouterDown { router } => self.restart(router),
            Trouble::NodesDown { nodes, .. } => nodes.iter().for_each(|node| self.restart(&node.to_string())),
            Trouble::Misdirect { node } => self.fault(*node, |faults| faults.misdirect_next_in = None),
            // Damaged files stay damaged, until the replica is replaced.
            Trouble::Rot { .. } | Trouble::RotManifest { .. } => {}
        }
    }
}

fn pairs<'a>(from: &'a [String], to: &'a [String]) -> impl Iterator<Item = (&'a str, &'a str)> {
    from.iter().flat_map(move |a| to.iter().map(move |b| (a.as_str(), b.as_str())))
}
