//! Raises the cluster version, from which on the cluster writes formats that earlier releases cannot read. First every
//! node is asked whether it can read them, then the catalogue decides. Each shard learns of the version by an entry of
//! its own, before any entry that needs the new rules.

use meridian_env::{Instant, deadline};
use meridian_meta::{Command, Reply};
use meridian_raft::{Group, ProposeError};
use meridian_shard::{Shard, ShardCommand};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, GroupId, Mutant, NodeId, ShardId};

use crate::join::bootstrap::node_statuses;
use crate::node::Node;
use crate::service::not_leader;
use crate::service::write::proposal::FailureWithLeader;

/// Version that an entry of a shard requires.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequiredVersion {
    /// The shard must follow the rules of this cluster version.
    Cluster(ClusterVersion),
    /// The shard must follow the rules that the cluster had at this version of its catalogue. For routers that know
    /// only that.
    Catalogue(u64),
}

impl std::fmt::Display for RequiredVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Cluster(version) => write!(f, "that the cluster writes {version}"),
            Self::Catalogue(version) => write!(f, "version {version} of the catalogue"),
        }
    }
}

impl Node {
    /// Raises the cluster version to `to`, as leader of the catalogue, if every node can read it. Repeating this
    /// changes nothing.
    pub(super) async fn raise_cluster(
        &self,
        to: ClusterVersion,
        at: Instant,
    ) -> Result<ClusterVersion, FailureWithLeader> {
        if !self.meta.is_leader() {
            return Err(not_leader(&GroupId::META, self.meta.leader().filter(|leader| *leader != self.id)));
        }
        let catalogue = self.catalogue();
        if let Some(begun) = catalogue.formation().filter(|_| !catalogue.is_formed()) {
            // A node that has yet to join cannot be asked.
            let refused = meridian_meta::Refused::NotFormed { joined: catalogue.nodes().len(), wanted: begun.nodes };
            return Err((refused.into(), None));
        }
        let nodes = self.newest_versions(to).await.map_err(|failure| (failure, None))?;
        match self.command(&Command::RaiseVersion { to, nodes }, at).await? {
            Reply::Raised(version) => Ok(version),
            other => Err((Failure::new(Code::Internal, format!("a raise was answered with {other:?}")), None)),
        }
    }

    /// Returns the newest version that each node can read, if all can read `to`.
    async fn newest_versions(&self, to: ClusterVersion) -> Result<Vec<(NodeId, ClusterVersion)>, Failure> {
        let catalogue = self.catalogue();
        if Mutant::RaiseTooEarly.is_planted() {
            return Ok(catalogue.nodes().keys().map(|id| (*id, to)).collect());
        }
        let others: Vec<_> = catalogue.nodes().values().filter(|node| node.id != self.id).collect();
        let addresses: Vec<String> = others.iter().map(|node| node.addr_data.clone()).collect();
        let mut nodes = vec![(self.id, self.newest)];
        for (node, status) in others.iter().zip(node_statuses(&self.env, &addresses).await) {
            let status = status.filter(|status| status.nonce == node.nonce).ok_or_else(|| {
                let message = format!(
                    "{} at {} does not answer, so its supported cluster version is unknown: start it, and try again",
                    node.id, node.addr_data
                );
                // This code keeps the caller from asking other nodes, which know no more.
                Failure::new(Code::WrongVersion, message)
            })?;
            nodes.push((node.id, ClusterVersion::from_number(status.newest)));
        }
        // The catalogue would refuse the command, too. But older nodes would halt on its entry.
        match nodes.iter().find(|(_, newest)| *newest < to) {
            Some((node, newest)) => {
                let refused = meridian_meta::Refused::TooOld { node: *node, newest: *newest, to };
                Err(refused.into())
            }
            None => Ok(nodes),
        }
    }

    /// Returns once a shard that this node leads follows the rules that an entry requires. If this node does not know
    /// the version yet, it waits for its catalogue, because only the catalogue may change the rules of a shard.
    pub(crate) async fn ensure_version(
        &self,
        group: &Group<Shard>,
        needed: RequiredVersion,
        at: Instant,
    ) -> Result<(), FailureWithLeader> {
        let shard = ShardId(group.spec().group.0);
        let followed = self.shard_versions.of(shard);
        if followed >= self.newest || matches!(needed, RequiredVersion::Cluster(version) if followed >= version) {
            return Ok(());
        }
        let late = |_| {
            let message = format!("{} does not know {needed} yet", self.id);
            (Failure::new(Code::NotReady, message).retry_after_ms(50), None)
        };
        let mut catalogues = self.watch_catalogue();
        let seen = catalogues.wait_for(|catalogue| match needed {
            RequiredVersion::Cluster(version) => catalogue.cluster_version() >= version,
            RequiredVersion::Catalogue(version) => catalogue.version() >= version,
        });
        drop(deadline(&*self.env.clock, at, seen).await.map_err(late)?);
        let version = self.catalogue().cluster_version();
        if self.shard_versions.of(shard) >= version {
            return Ok(());
        }
        // Boxed, so that the future of every write does not carry this rare one.
        match Box::pin(self.propose_own(group, ShardCommand::Version(version), DatabaseId(0), at)).await {
            Ok(_) => {
                tracing::info!(%shard, %version, "goes by the rules of the cluster's version");
                Ok(())
            }
            Err(ProposeError::Moved(leader)) => Err(not_leader(&shard, leader)),
            Err(ProposeError::Unknown(why)) => {
                let message = format!("{shard} has not applied cluster version {version} yet: {why}");
                Err((Failure::new(Code::NotReady, message).retry_after_ms(50), None))
            }
        }
    }
}
