//! One simulated cluster, as its operator sees it. Commands go through its first router, and clients through both.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_client::connect;
use meridian_client::health::ClusterHealth;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::call::call;
use meridian_trial::{checksums, wait_settled};
use meridian_types::{ClusterVersion, Code, Failure, NodeId};
use tonic::transport::Channel;

use super::history::DATABASES;
use super::machines::Machines;
use super::testbed::{Checked, PATIENCE, Testbed};
use crate::hosts;

/// A cluster that is formed. Nodes and routers go by the names of their hosts.
pub(super) struct TestCluster<'a> {
    pub(super) bed: &'a Testbed,
    pub(super) nodes: Vec<String>,
    pub(super) routers: [String; 2],
    pub(super) channels: [Channel; 2],
    replication: u32,
}

impl<'a> TestCluster<'a> {
    /// Forms a cluster that writes the formats of `version`, and whose nodes run the newest release.
    pub(super) async fn start(
        bed: &'a Testbed,
        name: &str,
        nodes: u32,
        replication: u32,
        version: ClusterVersion,
    ) -> Checked<Self> {
        let routers = [1, 2].map(|number| format!("{name}-r{number}"));
        let channels = routers.each_ref().map(|router| connect(&bed.env, &format!("{router}:7171")));
        let names = (1..=nodes).map(|number| format!("{name}-{number}")).collect();
        let cluster = Self { bed, nodes: names, routers, channels, replication };
        cluster.start_nodes(&cluster.nodes, version).await;
        let shards = bed.pick(&[1, 2, 3, 3, 4]);
        let init = v1::InitClusterRequest { nodes, shards, replication, if_absent: false };
        tracing::info!(name, ?init, %version, "a cluster begins");
        hosts::initialize(&bed.env, &cluster.addresses()[0], init).await;
        let config = meridian_router::Config {
            http: "0.0.0.0:8086".into(),
            grpc: "0.0.0.0:7171".into(),
            nodes: cluster.addresses(),
            auto_create_databases: false,
            request_timeout: Duration::from_secs(3),
            ..Default::default()
        };
        bed.act_on(&cluster.routers, move |machines, router| machines.add_router(router, config.clone())).await;
        cluster.wait_healthy().await?;
        if version < ClusterVersion::NEWEST {
            bed.act_on(&cluster.nodes, |machines, node| machines.node(node).config.newest = ClusterVersion::NEWEST)
                .await;
            cluster.restart().await?;
        }
        Ok(cluster)
    }

    /// Starts nodes with empty disks.
    pub(super) async fn start_nodes(&self, nodes: &[String], release: ClusterVersion) {
        let join = self.addresses();
        self.bed
            .act_on(nodes, move |machines, node| {
                machines.add_node(node, hosts::small_node(node, join.clone(), release))
            })
            .await;
    }

    /// Creates the databases of the clients. One is sharded by a tag, and may have a placement of its own.
    pub(super) async fn create_databases(&self) -> Checked {
        let mut requests = DATABASES.map(|name| v1::CreateDatabaseRequest { name: name.into(), ..Default::default() });
        requests[1].shard_by = vec!["zone".into()];
        if self.bed.rng.chance(0.3) {
            let rules =
                v1::Placement { name: "own".into(), shards: 1, anywhere: self.replication, ..Default::default() };
            requests[1].placement.clone_from(&rules.name);
            let apply = v1::ApplyPlacementRequest { placement: Some(rules) };
            self.bed
                .retry("placement apply", async || {
                    call(&self.bed.env, self.admin().apply_placement(apply.clone())).await
                })
                .await?;
        }
        for request in requests {
            self.create_database(request).await?;
        }
        self.wait_healthy().await.map(drop)
    }

    pub(super) async fn create_database(&self, request: v1::CreateDatabaseRequest) -> Checked {
        let request = v1::CreateDatabaseRequest { if_absent: true, ..request };
        let env = &self.bed.env;
        self.bed.retry("db create", async || call(env, self.admin().create_database(request.clone())).await).await?;
        Ok(())
    }

    /// Returns the id of each database.
    pub(super) async fn databases(&self) -> Checked<BTreeMap<String, u32>> {
        let request = v1::ListDatabasesRequest {};
        let env = &self.bed.env;
        let reply = self.bed.retry("db list", async || call(env, self.admin().list_databases(request)).await).await?;
        Ok(reply.databases.into_iter().map(|database| (database.name, database.id)).collect())
    }

    /// Cuts the power of all nodes at once, and starts them again.
    pub(super) async fn restart(&self) -> Checked {
        self.bed.act_on(&self.nodes, Machines::power_off).await;
        self.bed.act_on(&self.nodes, Machines::power_on).await;
        self.wait_healthy().await.map(drop)
    }

    /// Waits until both routers say that every node answers, and that every shard has all its replicas.
    pub(super) async fn wait_healthy(&self) -> Checked<v1::ClusterStatusReply> {
        self.bed.retry("cluster status", async || self.healthy_status(0).await).await?;
        self.bed.retry("cluster status", async || self.healthy_status(1).await).await
    }

    async fn healthy_status(&self, router: usize) -> Result<v1::ClusterStatusReply, Failure> {
        let status = self.status(router).await?;
        let health = ClusterHealth::of(&status);
        if health.is_healthy() { Ok(status) } else { Err(Failure::new(Code::NotReady, health.verdict())) }
    }

    pub(super) async fn status(&self, router: usize) -> Result<v1::ClusterStatusReply, Failure> {
        let mut admin = AdminClient::new(self.channels[router].clone());
        call(&self.bed.env, admin.cluster_status(v1::ClusterStatusRequest {})).await
    }

    /// Checks that every shard that runs has all its replicas, with equal content.
    pub(super) async fn compare_replicas(&self) -> Checked {
        let env = &self.bed.env;
        let until = env.clock.now() + PATIENCE;
        let copies = self.replication as usize;
        wait_settled(env, &self.addresses(), copies, until).await?;
        checksums(env, (&self.addresses(), copies), &BTreeMap::new(), until).await.map(drop)
    }

    /// Returns a client of the second router.
    pub(super) fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channels[1].clone())
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| format!("{node}:7172")).collect()
    }

    /// Returns all nodes and routers.
    pub(super) fn servers(&self) -> Vec<String> {
        [&self.nodes[..], &self.routers].concat()
    }
}

/// Returns the host of each node. Nodes get their ids in the order in which they join.
pub(super) fn hosts_by_id(status: &v1::ClusterStatusReply) -> BTreeMap<NodeId, String> {
    let nodes = status.nodes.iter().flat_map(|state| &state.node);
    nodes.map(|node| (NodeId(node.id), node.data_address.trim_end_matches(":7172").into())).collect()
}
