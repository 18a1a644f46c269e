//! The links between the hosts of a simulation: the time that messages take, and the faults that stop them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cities::City;
use super::{HostFault, SimCluster};

/// Shortest time of a message.
pub(super) const LATENCY_MIN: Duration = Duration::from_millis(1);

/// All that turmoil does not remember about links.
#[derive(Default)]
pub(super) struct Links {
    /// City of each host that is in one.
    cities: BTreeMap<String, City>,
    /// Longest time of a message, for the links that have one of their own.
    latency_max: BTreeMap<[String; 2], Duration>,
    /// Partitions and pauses that have not ended. A link has only one state, so the end of one repairs it for all.
    blocks: Vec<HostFault>,
}

impl SimCluster {
    /// Sets the longest time of a message between two hosts, unless they are in different cities.
    pub(crate) fn set_latency_max(&mut self, a: &str, b: &str, latency_max: Duration) {
        self.links.latency_max.insert(link_key(a, b), latency_max);
        self.apply_latency(a, b, None);
    }

    /// Gives all messages between two hosts the same time.
    pub(crate) fn fix_latency(&self, a: &str, b: &str, latency: Duration) {
        self.sim.set_link_latency(a, b, latency);
    }

    /// Puts a server into a city.
    pub(crate) fn move_to(&mut self, name: &str, city: City) {
        self.links.cities.insert(name.to_owned(), city);
        for other in self.hosts.keys().filter(|other| *other != name) {
            // A link between two cities has a shortest time, too, which must go if both are in one city now.
            self.fix_latency(name, other, LATENCY_MIN);
            self.apply_latency(name, other, None);
        }
    }

    /// Sets the time of messages: a fixed one between cities, and a longest one elsewhere. `slow` is added between
    /// cities, and is the longest time elsewhere.
    pub(super) fn apply_latency(&self, a: &str, b: &str, slow: Option<Duration>) {
        let Links { cities, latency_max, .. } = &self.links;
        match cities.get(a).zip(cities.get(b)).and_then(|(a, b)| a.way_to(*b)) {
            Some(latency) => self.fix_latency(a, b, latency + slow.unwrap_or_default()),
            None => {
                let usual = latency_max.get(&link_key(a, b)).copied().unwrap_or(self.settings.latency_max);
                self.sim.set_link_max_message_latency(a, b, slow.unwrap_or(usual));
            }
        }
    }

    /// Ends all partitions and pauses.
    pub(crate) fn heal(&mut self) {
        for fault in std::mem::take(&mut self.links.blocks) {
            fault.links().for_each(|(a, b)| self.sim.release(a, b));
        }
        tracing::info!("healed");
    }

    /// Begins a partition or a pause.
    pub(super) fn block(&mut self, fault: &HostFault) {
        self.apply_block(fault);
        self.links.blocks.push(fault.clone());
    }

    /// Ends a partition or a pause. Call [`Self::reapply_blocks`] afterwards.
    pub(super) fn unblock(&mut self, fault: &HostFault) {
        if let Some(index) = self.links.blocks.iter().position(|active| active == fault) {
            self.links.blocks.remove(index);
        }
        for (a, b) in fault.links() {
            // A repair leaves the messages of a pause on the same link where they are.
            if matches!(fault, HostFault::Pause(..)) { self.sim.release(a, b) } else { self.sim.repair(a, b) }
        }
    }

    /// Blocks the links again whose partitions and pauses go on. A pause wins over a partition.
    pub(super) fn reapply_blocks(&self) {
        let (pauses, partitions): (Vec<_>, Vec<_>) =
            self.links.blocks.iter().partition(|fault| matches!(fault, HostFault::Pause(..)));
        partitions.into_iter().chain(pauses).for_each(|fault| self.apply_block(fault));
    }

    fn apply_block(&self, fault: &HostFault) {
        for (a, b) in fault.links() {
            match fault {
                HostFault::Pause(..) => self.sim.hold(a, b),
                HostFault::Mute(..) => self.sim.partition_oneway(a, b),
                _ => self.sim.partition(a, b),
            }
        }
    }
}

fn link_key(a: &str, b: &str) -> [String; 2] {
    [a.min(b).to_owned(), a.max(b).to_owned()]
}
