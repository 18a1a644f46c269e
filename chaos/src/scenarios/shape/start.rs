//! Starts the nodes and routers of a shape, and the operator who makes a cluster of them.

use std::time::Duration;

use meridian_env::Rng;
use meridian_node::StorageSettings;
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, NodeId};

use super::{Mixed, NEAR, Shape, upgrade};
use crate::cluster::{HaltPolicy, ReleaseDraw, SimCluster, SimSettings, settings};
use crate::scenarios::formation;

/// Returns the older release of a seed: 0.1 for odd ones, 0.2 for multiples of 4, and else 0.3 and the previous one in
/// turns. A cluster may write the first formats under any release, since only an operator raises its version.
pub(crate) fn older_release(seed: u64) -> ClusterVersion {
    match seed % 8 {
        0 | 4 => ClusterVersion::V0_2,
        2 => ClusterVersion::V0_3,
        6 => ClusterVersion::PREVIOUS,
        _ => ClusterVersion::V0_1,
    }
}

impl Shape {
    /// Starts a simulation of this shape. Hosts are named like the ids that their nodes get if all join in order, which
    /// they need not.
    pub(crate) fn start(&self, seed: u64, time_limit: Duration, on_halt: HaltPolicy) -> SimCluster {
        let tick = Duration::from_millis(1);
        let mut machines =
            SimCluster::new(seed, SimSettings { tick, latency_max: NEAR, time_limit, has_tls: false, on_halt });
        tracing::info!(shape = %self, "the cluster");
        self.start_nodes(&mut machines, seed);
        // Shorter than many faults, so that some outcomes are unknown, but enough for five ways around the world.
        let request_timeout = Duration::from_millis(350) * (1 + self.slower());
        for router in self.routers() {
            machines.add_router(&router, settings::router(self.addresses(), request_timeout));
        }
        self.set_distances(&mut machines);
        let (nodes, replication) = (self.first_nodes(), self.copies() as u32);
        let init = v1::InitClusterRequest { nodes, shards: self.shards, replication, if_absent: false };
        let (addresses, is_mixed) = (self.addresses(), self.mixed == Some(Mixed::Drawn));
        machines.add_client("operator", move |env| async move {
            formation::initialize(&env, &addresses[0], init).await;
            if is_mixed {
                upgrade::run(&env, &addresses).await;
            }
            Ok(())
        });
        machines
    }

    fn start_nodes(&self, machines: &mut SimCluster, seed: u64) {
        let rng = Rng::from_seed(seed);
        let releases = ReleaseDraw { rng: rng.child("releases"), older: older_release(seed) };
        for node in self.nodes() {
            let release = match self.mixed {
                None => ClusterVersion::NEWEST,
                // A cluster that the newest release has begun takes no node of the one before.
                Some(Mixed::Drawn) if node != NodeId(1) => releases.draw(),
                Some(_) => releases.older,
            };
            let host = node.to_string();
            let mut config = settings::small_node(&host, self.addresses(), release);
            config.region = self.region_name(node);
            if !self.cities.is_empty() {
                // A city has several sites, so that a placement may keep copies there apart.
                config.zone = format!("site-{node}");
            }
            config.storage.scan_memory_bytes = draw_scan_memory_bytes(&rng.child(&format!("scan memory of {node}")));
            machines.add_node(&host, config);
            machines.allow_refusal(&host, Code::Removed);
            if node.0 > self.first_nodes() {
                machines.crash(&host);
            }
        }
        if self.mixed == Some(Mixed::Drawn) {
            machines.mix_releases(releases);
        }
    }

    fn set_distances(&self, machines: &mut SimCluster) {
        // Routers are in the first regions.
        let region = |host: &str| self.region(host[1..].parse().expect("a letter and a number"));
        for host in self.servers() {
            for other in self.servers().filter(|other| *other < host) {
                machines.set_latency_max(&host, &other, self.apart(region(&host), region(&other)));
            }
            if let Some(city) = self.cities.get(region(&host) as usize) {
                machines.move_to(&host, *city);
            }
        }
    }
}

/// Draws a node's budget for scans. It is often so small that a few hundred rows take several slices.
fn draw_scan_memory_bytes(rng: &Rng) -> u64 {
    if rng.chance(0.5) { 4 << 10 << rng.below(5) } else { StorageSettings::default().scan_memory_bytes }
}
