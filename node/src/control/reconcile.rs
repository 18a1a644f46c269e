//! Keeps a node in step with the catalogue. Follows the addresses of the other nodes, forms the cluster if this node
//! leads the catalogue, starts this node's replicas, and drops databases on the shards that it leads. Each pass looks
//! at the present state and does what is missing, so a pass may fail anywhere and be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use meridian_env::{Context, Halt, deadline};
use meridian_meta::NodeSpec;
use meridian_raft::{Group, Groups};
use meridian_shard::{Shard, ShardCommand};
use meridian_types::{DatabaseId, NodeId, ShardId};

use crate::control::members::MemberKeeper;
use crate::control::voters::VoterKeeper;
use crate::identity::DataDir;
use crate::join::formation;
use crate::node::Node;
use crate::service::{RequiredVersion, node_list};
use crate::{replicas, retired};

/// Time between two passes when nothing changes.
const PASS_EVERY: Duration = Duration::from_millis(500);
/// Longest time for one command of a pass.
const STEP_MAX: Duration = Duration::from_secs(5);

/// Runs passes for as long as the node lives. Returns only if the node must halt.
pub(crate) async fn run(node: Node, groups: Groups, data_dir: DataDir) -> Halt {
    let mut versions = node.watch_catalogue();
    let known_nodes = node.catalogue().nodes().clone();
    let stored = match retired::stored(&node).await {
        Ok(stored) => stored,
        Err(halt) => return halt,
    };
    let (members, voters) = <_>::default();
    let mut reconciler = Reconciler { node, groups, data_dir, known_nodes, stored, members, voters };
    loop {
        if let Err(halt) = reconciler.pass().await {
            return halt;
        }
        let clock = &*reconciler.node.env.clock;
        drop(deadline(clock, clock.now() + PASS_EVERY, versions.changed()).await);
    }
}

struct Reconciler {
    node: Node,
    groups: Groups,
    data_dir: DataDir,
    /// Nodes in the version of the catalogue whose addresses were last applied.
    known_nodes: BTreeMap<NodeId, NodeSpec>,
    /// Shards of which the directory had files when the node started.
    stored: BTreeSet<ShardId>,
    members: MemberKeeper,
    voters: VoterKeeper,
}

impl Reconciler {
    async fn pass(&mut self) -> Result<(), Halt> {
        self.follow_addresses().await;
        self.finish_founding().await;
        if let Some(identity) = self.data_dir.identity() {
            while self.node.meta.is_leader() && formation::advance(&self.node, &identity).boxed().await {
                // Other nodes may have joined meanwhile, and the next step may need their addresses.
                self.follow_addresses().await;
            }
        }
        self.voters.pass(&self.node, &self.groups).boxed().await;
        replicas::pass(&self.node, &self.groups, &mut self.stored).boxed().await?;
        self.members.pass(&self.node, &self.groups).boxed().await;
        self.drop_databases().await;
        self.raise_shards().await;
        Ok(())
    }

    /// Raises the shards that this node leads to the cluster's version, even if nothing is written to them.
    async fn raise_shards(&self) {
        let version = self.node.catalogue().cluster_version();
        let groups: Vec<_> = self.node.shards.read().iter().map(|(shard, group)| (*shard, group.clone())).collect();
        let is_behind = |shard| self.node.shard_versions.of(shard) < version;
        for (_, group) in groups.into_iter().filter(|(shard, group)| is_behind(*shard) && group.is_leader()) {
            let at = self.node.env.clock.now() + STEP_MAX;
            if let Err((failure, _)) =
                self.node.ensure_version(&group, RequiredVersion::Cluster(version), at).boxed().await
            {
                tracing::debug!(%failure, "the shard is told of the version at the next pass");
            }
        }
    }

    /// Applies the new address of each node that has moved, and stores the list of nodes for the next start. Leaves the
    /// other nodes alone: `rediscovery` may have found an address that is newer than the catalogue's.
    async fn follow_addresses(&mut self) {
        let catalogue = self.node.catalogue();
        if *catalogue.nodes() == self.known_nodes {
            return;
        }
        for node in catalogue.nodes().values().filter(|node| self.known_nodes.get(&node.id) != Some(node)) {
            self.groups.set_address(node.id, &node.addr_raft);
        }
        catalogue.forgotten().for_each(|removed| self.groups.forget(removed));
        self.known_nodes = catalogue.nodes().clone();
        // The next start can also read the nodes from the catalogue, unless that is damaged.
        if let Err(error) = self.data_dir.save_nodes(node_list(&catalogue)).await {
            tracing::warn!(%error, "the list of nodes is not kept");
        }
    }

    /// Notes that this node has founded its cluster, once the catalogue contains it. The next start does not found it
    /// again.
    async fn finish_founding(&mut self) {
        let catalogue = self.node.catalogue();
        if let Some(founding) = self.data_dir.identity().and_then(|identity| identity.founding)
            && catalogue.nodes().contains_key(&self.node.id)
            && (founding.admin_token.is_none() || !catalogue.authentication().tokens.is_empty())
            && let Err(error) = self.data_dir.finish_founding().await
        {
            tracing::warn!(%error, "the next start begins the cluster again, which changes nothing");
        }
    }

    /// Drops databases on the shards that this node leads, where that is still to be done.
    async fn drop_databases(&self) {
        let pending: Vec<(DatabaseId, ShardId)> = {
            let catalogue = self.node.catalogue();
            let dropped = catalogue.dropped().values();
            dropped.flat_map(|d| d.waiting.iter().map(|shard| (d.id, *shard))).collect()
        };
        for (database, shard) in pending {
            let group = self.node.shards.read().get(&shard).cloned();
            if let Some(group) = group.filter(Group::is_leader) {
                self.drop_database(&group, database, shard).boxed().await;
            }
        }
    }

    async fn drop_database(&self, group: &Group<Shard>, database: DatabaseId, shard: ShardId) {
        let at = self.node.env.clock.now() + STEP_MAX;
        if let Err(error) = self.node.propose_own(group, ShardCommand::Drop, database, at).await {
            tracing::debug!(%database, %shard, %error, "the drop is proposed again at the next pass");
            return;
        }
        let confirmed = self.node.client.confirm_dropped(&Context::own(at), database, shard).await;
        if let Err(failure) = confirmed {
            tracing::debug!(%database, %shard, %failure, "the drop is confirmed again at the next pass");
        }
    }
}
