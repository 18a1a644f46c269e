//! The links between the hosts of a simulation: how long messages take, and whether they are held.

use std::time::Duration;

use super::{PEOPLE, WAY_MIN, World};
use crate::cities::City;

impl World {
    /// Holds all messages to and from a host until it is released, without loss, as if the host stood still.
    pub(crate) fn hold(&self, host: &str) {
        self.others(host).for_each(|other| self.sim.hold(host, &*other));
        tracing::info!(host, "held");
    }

    pub(crate) fn release(&self, host: &str) {
        self.others(host).for_each(|other| self.sim.release(host, &*other));
        tracing::info!(host, "released");
    }

    /// Repairs all links.
    pub(crate) fn heal(&self) {
        self.links().iter().for_each(|(a, b)| self.sim.release(a.as_str(), b.as_str()));
        if self.hosts.contains_key(PEOPLE) {
            self.shape.routers().for_each(|router| self.sim.release(router, PEOPLE));
        }
        tracing::info!("healed");
    }

    /// Returns the nodes and routers that a node or router talks to.
    fn others(&self, host: &str) -> impl Iterator<Item = String> + use<> {
        let host = host.to_owned();
        self.shape.servers().filter(move |other| *other != host)
    }

    /// Returns all pairs of nodes and routers.
    pub(super) fn links(&self) -> Vec<(String, String)> {
        let servers: Vec<_> = self.shape.servers().collect();
        let pairs = servers.iter().enumerate().flat_map(|(at, a)| servers[at + 1..].iter().map(move |b| (a, b)));
        pairs.map(|(a, b)| (a.clone(), b.clone())).collect()
    }

    /// Returns the region of a host. Routers are in the first regions.
    pub(super) fn region(&self, host: &str) -> u32 {
        self.shape.region(host[1..].parse().expect("a letter and a number"))
    }

    /// Puts a host into a city.
    pub(crate) fn stand(&mut self, host: &str, city: City) {
        self.stands.insert(host.to_owned(), city);
        for other in self.others(host) {
            // A link between two cities has a shortest time, too, which must go if both are in one city.
            self.sim.set_link_latency(host, &*other, WAY_MIN);
            self.set_way(host, &other, Duration::ZERO);
        }
    }

    /// Sets the time of messages between two hosts: a fixed time between cities, and a longest time elsewhere. On a
    /// slow link, `more` is added between cities, and is the longest time elsewhere.
    pub(super) fn set_way(&self, a: &str, b: &str, more: Duration) {
        let way = self.stands.get(a).zip(self.stands.get(b)).and_then(|(a, b)| a.way_to(*b));
        match way {
            Some(way) => self.sim.set_link_latency(a, b, way + more),
            None => {
                let most = if more.is_zero() { self.shape.apart(self.region(a), self.region(b)) } else { more };
                self.sim.set_link_max_message_latency(a, b, most);
            }
        }
    }
}
