//! Keeps a node in step with the catalogue. Follows the addresses of the other nodes, forms the cluster if this node
//! leads the catalogue, starts this node's replicas, and drops databases on the shards that it leads. Each pass looks
//! at the present state and does what is missing, so a pass may fail anywhere and be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use meridian_env::{Context, Halt};
use meridian_meta::NodeSpec;
use meridian_raft::Group;
use meridian_shard::ShardCommand;
use meridian_types::{DatabaseId, NodeId, ShardId};

use super::Control;
use crate::control::members::MemberKeeper;
use crate::control::voters::VoterKeeper;
use crate::control::{lifecycle, peers};
use crate::identity::DataDir;
use crate::join::address::node_records;
use crate::join::formation;
use crate::replicas::{RequiredVersion, retired};

/// Time between two passes when nothing changes.
const PASS_EVERY: Duration = Duration::from_millis(500);
/// Longest time for one command of a pass.
const STEP_MAX: Duration = Duration::from_secs(5);
/// Most drops that are under way at a time.
const DROPS_MAX: usize = 64;

/// Runs passes for as long as the node lives. Returns only if the node must halt.
pub(crate) async fn run(control: Control, data_dir: DataDir) -> Halt {
    let mut versions = control.meta.watch_catalogue();
    let known_nodes = control.meta.catalogue().nodes().clone();
    let stored = match retired::stored(&control.meta).await {
        Ok(stored) => stored,
        Err(halt) => return halt,
    };

    let mut reconciler = Reconciler {
        control,
        data_dir,
        known_nodes,
        followed_version: None,
        placed: BTreeSet::new(),
        stored,
        members: MemberKeeper::default(),
        voters: VoterKeeper::default(),
    };
    loop {
        if let Err(halt) = reconciler.pass().await {
            return halt;
        }
        tokio::select! {
            biased;
            Ok(()) = versions.changed() => {}
            () = reconciler.control.process.ticker.tick_or_rest(PASS_EVERY) => {}
        }
    }
}

struct Reconciler {
    control: Control,
    data_dir: DataDir,
    /// Nodes in the version of the catalogue whose addresses were last applied.
    known_nodes: BTreeMap<NodeId, NodeSpec>,
    /// Version of the catalogue by which Raft was last told its peers, and `placed` was found.
    followed_version: Option<u64>,
    /// Shards with a replica on this node.
    placed: BTreeSet<ShardId>,
    /// Shards of which the directory had files when the node started.
    stored: BTreeSet<ShardId>,
    members: MemberKeeper,
    voters: VoterKeeper,
}

impl Reconciler {
    async fn pass(&mut self) -> Result<(), Halt> {
        self.follow_catalogue().boxed().await;
        self.finish_founding().await;
        if let Some(identity) = self.data_dir.identity() {
            while self.control.meta.is_leader() && formation::advance(&self.control.meta, &identity).boxed().await {
                // Other nodes may have joined meanwhile, and the next step may need their addresses.
                self.follow_addresses().await;
            }
        }
        self.voters.pass(&self.control).boxed().await;
        lifecycle::pass(&self.control, &self.placed, &mut self.stored).boxed().await?;
        self.members.pass(&self.control.replicas).boxed().await;
        self.drop_databases().await;
        self.raise_shards().await;
        Ok(())
    }

    /// Raises the shards that this node leads to the cluster's version, even if nothing is written to them.
    async fn raise_shards(&self) {
        let version = self.control.meta.catalogue().cluster_version();
        let groups: Vec<_> =
            self.control.replicas.running.read().iter().map(|(shard, group)| (*shard, group.clone())).collect();
        let is_behind = |shard| self.control.replicas.versions.of(shard) < version;
        for (_, group) in groups.into_iter().filter(|(shard, group)| is_behind(*shard) && group.is_leader()) {
            let at = self.control.env.clock.now() + STEP_MAX;
            if let Err((failure, _)) =
                self.control.replicas.ensure_version(&group, RequiredVersion::Cluster(version), at).boxed().await
            {
                tracing::debug!(%failure, "the shard is told of the version at the next pass");
            }
        }
    }

    /// Applies the new address of each node that has moved, and stores the list of nodes for the next start. Leaves the
    /// other nodes alone: `rediscovery` may have found an address that is newer than the catalogue's.
    async fn follow_addresses(&mut self) {
        let catalogue = self.control.meta.catalogue();
        if *catalogue.nodes() == self.known_nodes {
            return;
        }
        for other in catalogue.nodes().values().filter(|other| self.known_nodes.get(&other.id) != Some(other)) {
            self.control.process.raft.set_address(other.id, &other.addr_raft);
        }
        catalogue.forgotten().for_each(|removed| self.control.process.raft.forget(removed));
        self.known_nodes = catalogue.nodes().clone();
        // The next start can also read the nodes from the catalogue, unless that is damaged.
        if let Err(error) = self.data_dir.save_nodes(node_records(&catalogue)).await {
            tracing::warn!(%error, "the list of nodes is not kept");
        }
    }

    /// Does all that takes time for each node or shard of the cluster, once for each version.
    async fn follow_catalogue(&mut self) {
        let catalogue = self.control.meta.catalogue();
        if self.followed_version.replace(catalogue.version()) == Some(catalogue.version()) {
            return;
        }
        self.follow_addresses().await;
        self.placed = lifecycle::placed_here(&self.control.meta, &catalogue);
        let process = &self.control.process;
        process.raft.expect_peers(peers::expected(&catalogue, process.id)).await;
    }

    /// Notes that this node has founded its cluster, once the catalogue contains it. The next start does not found it
    /// again.
    async fn finish_founding(&mut self) {
        let catalogue = self.control.meta.catalogue();
        if let Some(founding) = self.data_dir.identity().and_then(|identity| identity.founding)
            && catalogue.nodes().contains_key(&self.control.process.id)
            && (founding.admin_token.is_none() || !catalogue.authentication().tokens.is_empty())
            && let Err(error) = self.data_dir.finish_founding().await
        {
            tracing::warn!(%error, "the next start begins the cluster again, which changes nothing");
        }
    }

    /// Drops databases on the shards that this node leads, where that is still to be done.
    async fn drop_databases(&self) {
        let pending: Vec<(DatabaseId, ShardId)> = {
            let catalogue = self.control.meta.catalogue();
            let dropped = catalogue.dropped().values();
            dropped.flat_map(|d| d.waiting.iter().map(|shard| (d.id, *shard))).collect()
        };
        let drop_one = |(database, shard)| self.drop_database(database, shard).boxed();
        stream::iter(pending).for_each_concurrent(DROPS_MAX, drop_one).await;
    }

    async fn drop_database(&self, database: DatabaseId, shard: ShardId) {
        let Some(group) = self.control.replicas.get(shard).filter(Group::is_leader) else { return };
        let at = self.control.env.clock.now() + STEP_MAX;
        if let Err(error) = self.control.replicas.propose_own(&group, ShardCommand::Drop, database, at).await {
            tracing::debug!(%database, %shard, %error, "the drop is proposed again at the next pass");
            return;
        }
        let confirmed = self.control.process.client.confirm_dropped(&Context::own(at), database, shard).await;
        if let Err(failure) = confirmed {
            tracing::debug!(%database, %shard, %failure, "the drop is confirmed again at the next pass");
        }
    }
}
