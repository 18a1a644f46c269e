//! A cluster with a voter in each of three cities of Asia, a node for readers in London, and routers in London and
//! Seoul. Clients are near both routers, so they learn of a write sooner than London can.

use std::cell::Cell;
use std::time::Duration;

use meridian_client::connect;
use meridian_client::health::ClusterHealth;
use meridian_node::StorageSettings;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::call::call;
use meridian_types::{ClusterVersion, Code, Failure};

use crate::checks::{Checked, violation};
use crate::cluster::cities::City;
use crate::cluster::settings;
use crate::scenarios::formation;
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed, hosts_by_id};

/// Index of the router beside the readers.
pub(crate) const LONDON: usize = 0;
/// Index of the router beside a voter.
pub(crate) const SEOUL: usize = 1;

const VOTER_CITIES: [&str; 3] = ["seoul", "tokyo", "singapore"];
const READER_CITY: &str = "london";
/// Time of a message within a city.
const LOCAL_LATENCY: Duration = Duration::from_millis(1);

/// The name of each host begins with its city.
pub(crate) struct Deployment<'a> {
    /// The voters and the routers.
    pub(crate) cluster: TestCluster<'a>,
    /// Number of nodes that have joined in London. Each replaces the one before.
    reader_nodes: Cell<u32>,
}

impl<'a> Deployment<'a> {
    /// Forms the cluster with so many shards in the default placement, and without readers.
    pub(crate) async fn start(bed: &'a Testbed, shards: u32) -> Checked<Self> {
        let version = ClusterVersion::NEWEST;
        let plan = ClusterPlan { nodes: 3, replication: 3, shards, version, adjust_storage: |_, _| {} };
        let nodes = VOTER_CITIES.map(|city| format!("{city}-1")).into();
        let routers = [READER_CITY, VOTER_CITIES[0]].map(|city| format!("{city}-router"));
        let channels = routers.each_ref().map(|router| connect(&bed.env, &format!("{router}:7171")));
        let deployment = Self { cluster: TestCluster { bed, nodes, routers, channels, plan }, reader_nodes: 0.into() };
        let cluster = &deployment.cluster;
        for node in &cluster.nodes {
            deployment.start_node(node.clone()).await;
        }
        for router in &cluster.routers {
            deployment.start_router(router.clone()).await;
        }
        set_distances(bed, cluster.servers()).await;
        let init = v1::InitClusterRequest { nodes: plan.nodes, shards, replication: 3, if_absent: false };
        formation::initialize(&bed.env, &cluster.addresses()[0], init).await;
        cluster.wait_healthy().await?;
        for name in ["catalogue", "default"] {
            deployment.apply(&v1::Placement { readers: Vec::new(), ..Self::placement(name, 0) }).await?;
        }
        deployment.add_reader_node().await?;
        Ok(deployment)
    }

    async fn start_node(&self, host: String) {
        let bed = self.cluster.bed;
        let mut config = settings::small_node(&host, self.cluster.addresses(), ClusterVersion::NEWEST);
        config.region = city_of(&host).into();
        // Comparisons write to the log, and would keep idle groups awake.
        config.storage.compare_every = StorageSettings::default().compare_every;
        config.storage.log_keep_bytes = bed.pick(&[512, 8 << 10]);
        bed.act(move |machines| machines.add_node(&host, config)).await;
    }

    async fn start_router(&self, host: String) {
        let mut config = settings::router(self.cluster.addresses(), Duration::from_secs(3));
        // Without a region, a router must find the nearest replica by round trips.
        config.region = (city_of(&host) == READER_CITY).then(|| READER_CITY.into());
        self.cluster.bed.act(move |machines| machines.add_router(&host, config)).await;
    }

    /// Lets another node join in London.
    pub(super) async fn add_reader_node(&self) -> Checked {
        self.reader_nodes.set(self.reader_nodes.get() + 1);
        self.start_node(self.reader_node()).await;
        set_distances(self.cluster.bed, self.servers()).await;
        self.id_of(&self.reader_node()).await.map(drop)
    }

    /// Returns a placement with voters in Asia and a reader in London.
    pub(crate) fn placement(name: &str, shards: u32) -> v1::Placement {
        v1::Placement {
            name: name.into(),
            shards,
            voters: VOTER_CITIES.map(|city| v1::RegionVoters { region: city.into(), voters: 1 }).into(),
            readers: vec![v1::RegionReaders { region: READER_CITY.into(), readers: 1 }],
            ..Default::default()
        }
    }

    /// Applies a placement, and creates a database in it.
    pub(crate) async fn create_database(&self, name: &str, placement: &v1::Placement) -> Checked {
        self.apply(placement).await?;
        let placement = placement.name.clone();
        let request = v1::CreateDatabaseRequest { name: name.into(), placement, ..Default::default() };
        self.cluster.create_database(request).await
    }

    /// Applies a placement. A resize gets the shortest time to its border.
    pub(crate) async fn apply(&self, placement: &v1::Placement) -> Checked {
        let bed = self.cluster.bed;
        let request = v1::ApplyPlacementRequest { placement: Some(placement.clone()), start_in: Some(1_000_000_000) };
        bed.retry("placement apply", async || {
            call(&bed.env, self.cluster.admin().apply_placement(request.clone())).await
        })
        .await
        .map(drop)
    }

    /// Asks for the status of the cluster until `find` has a result.
    pub(crate) async fn wait_for<T>(
        &self,
        goal: &str,
        find: impl Fn(&v1::ClusterStatusReply) -> Option<T>,
    ) -> Checked<T> {
        let found = self.cluster.bed.retry(goal, async || {
            let status = self.cluster.status(SEOUL).await?;
            find(&status).ok_or_else(|| Failure::new(Code::NotReady, ClusterHealth::of(&status).verdict()))
        });
        found.await
    }

    pub(crate) async fn id_of(&self, host: &str) -> Checked<u32> {
        self.wait_for("a node joins", |status| Some(hosts_by_id(status).into_iter().find(|(_, own)| own == host)?.0.0))
            .await
    }

    /// Waits until the cluster is healthy, and each shard of a placement has its one reader. Returns the shards.
    pub(crate) async fn wait_for_readers(&self, placement: &str) -> Checked<Vec<u32>> {
        let node = self.id_of(&self.reader_node()).await?;
        let placed = self.wait_for("readers are placed", |status| {
            let is_placed =
                shards_of(status, placement).all(|shard| shard.readers.iter().map(|reader| reader.node).eq([node]));
            (is_placed && ClusterHealth::of(status).is_healthy())
                .then(|| shards_of(status, placement).map(|shard| shard.id).collect())
        });
        placed.await
    }

    /// Returns the replicas of a node, with that of the catalogue.
    pub(super) async fn replicas_on(&self, host: &str) -> Result<Vec<v1::GroupState>, Failure> {
        let env = &self.cluster.bed.env;
        let mut node = AdminClient::new(connect(env, &format!("{host}:7172")));
        Ok(call(env, node.node_status(v1::NodeStatusRequest {})).await?.groups)
    }

    /// Ends only if a replica in London votes or leads.
    pub(super) async fn watch_readers(&self) -> Checked {
        loop {
            for replica in self.replicas_on(&self.reader_node()).await.unwrap_or_default() {
                if replica.voters.contains(&replica.replica) || ["leader", "candidate"].contains(&&*replica.role) {
                    return Err(violation(format!("a reader takes part in elections: {replica:?}")));
                }
            }
            self.cluster.bed.sleep_ms(300..900).await;
        }
    }

    pub(super) fn reader_node(&self) -> String {
        format!("{READER_CITY}-{}", self.reader_nodes.get())
    }

    /// Returns the node and the router in London.
    pub(super) fn london(&self) -> Vec<String> {
        vec![self.reader_node(), self.cluster.routers[LONDON].clone()]
    }

    /// Returns all nodes and routers.
    pub(super) fn servers(&self) -> Vec<String> {
        [self.cluster.servers(), vec![self.reader_node()]].concat()
    }
}

fn shards_of<'a>(status: &'a v1::ClusterStatusReply, placement: &'a str) -> impl Iterator<Item = &'a v1::Shard> {
    status
        .shards
        .iter()
        .filter(move |shard| placement == if shard.placement.is_empty() { "default" } else { &shard.placement })
}

pub(super) async fn set_distances(bed: &Testbed, hosts: Vec<String>) {
    let cities = Vec::from_iter(hosts.iter().map(|host| City::named(city_of(host)).expect("a city of the table")));
    let acted = bed.act(move |machines| {
        for a in 0..hosts.len() {
            for b in 0..a {
                let latency = cities[a].way_to(cities[b]).unwrap_or(LOCAL_LATENCY);
                machines.fix_latency(&hosts[a], &hosts[b], latency);
            }
        }
    });
    acted.await;
}

fn city_of(host: &str) -> &str {
    host.split_once('-').map_or(host, |(city, _)| city)
}
