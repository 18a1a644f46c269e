//! Regions that take turns in lying near the cities of the table. The first near each city has a router, and leads a
//! placement. The default placement has a shard for each region, with replicas anywhere.
//!
//! The servers of a region share a machine, because a step of turmoil takes time for each machine times each link.

use std::time::Duration;

use meridian_client::connect;
use meridian_client::health::ClusterHealth;
use meridian_node::{Addresses, StorageSettings};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::TrialError;
use meridian_trial::call::call;
use meridian_types::{ClusterVersion, NodeId, limits};
use tonic::transport::Channel;

use crate::checks::Checked;
use crate::cluster::cities::City;
use crate::cluster::{Program, settings};
use crate::scenarios::formation;
use crate::scenarios::testbed::{PATIENCE, Testbed, is_transient, must_succeed};

const NODES_IN_REGION: usize = 3;
const PLACEMENT_SHARDS: u32 = 4;
const LOG_BYTES: u64 = 8 << 20;
/// Longest time of a message between two regions near the same city, in milliseconds.
const DETOUR_MS_MAX: u64 = 15;

/// A region, by its number from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Region(usize);

impl Region {
    /// Returns its name, which is also that of its machine.
    pub(super) fn name(self) -> String {
        format!("region-{}", self.0)
    }

    pub(super) fn city(self) -> City {
        City::in_turn(self.0)
    }

    fn has_router(self) -> bool {
        self.0 < City::count()
    }

    pub(super) fn nodes(self) -> Vec<String> {
        (0..NODES_IN_REGION).map(|node| format!("{}-node-{node}", self.name())).collect()
    }

    /// Returns its nodes, and then its router.
    pub(super) fn servers(self) -> Vec<String> {
        self.nodes().into_iter().chain(self.has_router().then(|| format!("{}-router", self.name()))).collect()
    }

    /// Returns the programs of [`Self::servers`].
    fn programs(self) -> impl Iterator<Item = Program> {
        let data_address = |region: Self, node| addresses(&region.name(), node).data;
        let nodes = (0..NODES_IN_REGION).map(move |node| {
            let seeds = (0..3).map(|first| data_address(Self(first), 0)).collect();
            let mut config = settings::small_node(&self.name(), seeds, ClusterVersion::NEWEST);
            (config.listen, config.advertise) = (addresses("0.0.0.0", node), addresses(&self.name(), node));
            config.region = self.name();
            // Comparisons write to the log, and would keep idle groups awake.
            config.storage.compare_every = StorageSettings::default().compare_every;
            // With less, hundreds of nodes would queue for a snapshot of the catalogue after a few of its entries.
            config.storage.log_keep_bytes = LOG_BYTES / 8;
            (config.storage.log_bytes, config.log.bytes_max) = (LOG_BYTES, LOG_BYTES);
            Program::Node(Box::new(config))
        });
        let near = (0..NODES_IN_REGION).map(|node| data_address(self, node)).collect();
        let router = Program::Router(Box::new(settings::router(near, Duration::from_secs(3))));
        nodes.chain(self.has_router().then_some(router))
    }
}

fn addresses(host: &str, node: usize) -> Addresses {
    let [data, raft, http] = [2, 3, 4].map(|port| format!("{host}:{}", 7_200 + 10 * node + port));
    Addresses { data, raft, http }
}

/// The running cluster.
pub(super) struct World<'a> {
    pub(super) bed: &'a Testbed,
    pub(super) regions: Vec<Region>,
    routers: Vec<Channel>,
}

impl<'a> World<'a> {
    /// Forms the cluster, with a database in each placement.
    pub(super) async fn start(bed: &'a Testbed, regions: usize) -> Checked<Self> {
        let regions = Vec::from_iter((0..regions).map(Region));
        let homes = Vec::from_iter(regions.iter().copied().filter(|region| region.has_router()));
        let routers = homes.iter().map(|home| connect(&bed.env, &format!("{}:7171", home.name()))).collect();
        let world = Self { bed, regions, routers };
        world.start_machines().await;
        let (all, shards) = (world.regions.len() * NODES_IN_REGION, world.regions.len() as u32);
        // The others join all the same, mostly before the shards are placed.
        let nodes = (all as u32).min(limits::FIRST_NODES_MAX);
        let init = v1::InitClusterRequest { nodes, shards, replication: 3, if_absent: false };
        formation::initialize(&bed.env, &addresses(&Region(0).name(), 0).data, init).await;
        world.wait_for("all nodes have joined", |status| status.nodes.len() == all).await?;
        world.wait_healthy().await?;
        tracing::info!("the cluster is formed");
        for home in homes {
            world.apply_placement(home).await?;
        }
        for name in world.databases() {
            let request =
                v1::CreateDatabaseRequest { placement: name.clone(), name, if_absent: true, ..<_>::default() };
            bed.retry("db create", async || call(&bed.env, world.admin().create_database(request.clone())).await)
                .await?;
        }
        Ok(world)
    }

    async fn start_machines(&self) {
        let (regions, rng) = (self.regions.clone(), self.bed.rng.child("distances"));
        let started = self.bed.act(move |machines| {
            for (earlier, region) in regions.iter().enumerate() {
                machines.add_machine(&region.name(), region.servers().into_iter().zip(region.programs()));
                for other in &regions[..earlier] {
                    let way = region.city().way_to(other.city()).unwrap_or_default();
                    let detour = Duration::from_millis(1 + rng.below(DETOUR_MS_MAX));
                    machines.fix_latency(&region.name(), &other.name(), way + detour);
                }
            }
        });
        started.await;
    }

    /// Makes the placement that a region leads. Two other regions, anywhere, have a replica.
    async fn apply_placement(&self, home: Region) -> Checked {
        let mut regions = self.regions.clone();
        regions.sort_by_cached_key(|region| (*region != home, self.bed.rng.u64()));
        let placement = v1::Placement {
            name: home.name(),
            shards: PLACEMENT_SHARDS,
            voters: regions[..3].iter().map(|region| v1::RegionVoters { region: region.name(), voters: 1 }).collect(),
            lead: vec![home.name()],
            ..Default::default()
        };
        let request = v1::ApplyPlacementRequest { placement: Some(placement), start_in: None };
        let apply = async || call(&self.bed.env, self.admin().apply_placement(request.clone())).await;
        self.bed.retry("placement apply", apply).await.map(drop)
    }

    /// Returns the names of the databases, which are those of their placements.
    pub(super) fn databases(&self) -> impl Iterator<Item = String> {
        let homes = self.regions.iter().filter(|region| region.has_router());
        homes.map(|home| home.name()).chain(["default".to_owned()])
    }

    pub(super) fn draw_region(&self) -> Region {
        self.bed.pick(&self.regions)
    }

    pub(super) fn draw_router(&self) -> Channel {
        self.bed.pick(&self.routers)
    }

    fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.draw_router())
    }

    pub(super) fn node(status: &v1::ClusterStatusReply, id: NodeId) -> &v1::Node {
        let mut nodes = status.nodes.iter().flat_map(|state| &state.node);
        nodes.find(|node| node.id == id.0).expect("a status lists the nodes of its replicas")
    }

    pub(super) fn region_of(status: &v1::ClusterStatusReply, id: NodeId) -> Region {
        let number = Self::node(status, id).region.trim_start_matches("region-").parse();
        Region(number.expect("the name of a region ends with its number"))
    }

    pub(super) async fn wait_healthy(&self) -> Checked<v1::ClusterStatusReply> {
        self.wait_for("the cluster is healthy", |status| ClusterHealth::of(status).is_healthy()).await
    }

    /// Returns the first status that passes a test. It asks less often than [`Testbed::retry`], since each status is a
    /// call to every node.
    pub(super) async fn wait_for(
        &self,
        goal: &str,
        is_reached: impl Fn(&v1::ClusterStatusReply) -> bool,
    ) -> Checked<v1::ClusterStatusReply> {
        let (env, end) = (&self.bed.env, self.bed.env.clock.now() + PATIENCE);
        loop {
            let why = match call(env, self.admin().cluster_status(v1::ClusterStatusRequest {})).await {
                Ok(status) if is_reached(&status) => return Ok(status),
                Ok(status) => ClusterHealth::of(&status).summary(),
                Err(failure) if is_transient(&failure) => failure.message,
                refused => return must_succeed("cluster status", refused),
            };
            tracing::info!(goal, why, "not yet");
            if env.clock.now() > end {
                return Err(TrialError::Liveness(format!("after {PATIENCE:?} it is not true that {goal}: {why}")));
            }
            self.bed.sleep_ms(1_000..2_000).await;
        }
    }
}
