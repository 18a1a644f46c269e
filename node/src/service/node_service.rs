//! The node as its callers see it. Until it belongs to a cluster, it refuses calls and names the command to type.

use std::sync::{Arc, OnceLock};

use meridian_env::{Env, Plaintext, ThreadSafe};
use meridian_meta::{Catalogue, Command, Reply};
use meridian_metrics::{Page, ProcessFigures};
use meridian_proto::v1::admin_server::AdminServer;
use meridian_proto::v1::backups_server::BackupsServer;
use meridian_proto::v1::continuous_queries_server::ContinuousQueriesServer;
use meridian_proto::v1::rule_store_server::RuleStoreServer;
use meridian_proto::v1::shards_server::ShardsServer;
use meridian_proto::v1::task_store_server::TaskStoreServer;
use meridian_proto::{status_of, v1};
use meridian_types::{Code, Failure, Stamp, limits};
use tonic::Status;

use super::admin::states;
use crate::call::{deadline_in, status};
use crate::disk::DiskStatus;
use crate::join::address::node_records;
use crate::join::{Membership, Phase};
use crate::maintenance::cutoffs;
use crate::meta::MetaReplica;
use crate::services::Services;

/// The front end of a node. Clones are the same node.
#[derive(Clone)]
pub(crate) struct NodeService {
    pub(crate) env: Env,
    pub(crate) membership: Membership,
    pub(crate) disk: Arc<DiskStatus>,
    /// Set once the node belongs to a cluster.
    services: ThreadSafe<Arc<OnceLock<Arc<Services>>>>,
}

impl NodeService {
    pub(crate) fn new(membership: Membership) -> Self {
        Self {
            env: membership.env.clone(),
            membership,
            disk: Arc::default(),
            services: ThreadSafe::new(Arc::default()),
        }
    }

    /// Begins to serve as a member of a cluster.
    pub(crate) fn become_member(&self, services: &Arc<Services>) {
        // The services come first: whoever sees the new phase expects them.
        assert!(self.services.set(Arc::clone(services)).is_ok(), "a node enters its cluster once");
        self.membership.set(Phase::Member(self.env.clock.now()));
    }

    /// Returns the services, once the node belongs to a cluster.
    pub(crate) fn member(&self) -> Option<&Arc<Services>> {
        self.services.get()
    }

    /// Like [`Self::member`], with the refusal for a caller.
    pub(super) fn services(&self) -> Result<&Arc<Services>, Status> {
        self.member().ok_or_else(|| status_of(&self.not_initialised()))
    }

    pub(super) fn meta(&self) -> Result<&MetaReplica, Status> {
        Ok(&self.services()?.meta)
    }

    /// Returns the replica of the catalogue, once it has every change that was acknowledged before the call.
    pub(super) async fn current_meta(&self) -> Result<&MetaReplica, Status> {
        let meta = self.meta()?;
        meta.confirm_current(deadline_in(&self.env, 0)).await.map_err(status)?;
        Ok(meta)
    }

    /// Proposes a command to the catalogue, and waits for its reply.
    pub(super) async fn command(&self, command: &Command) -> Result<Reply, Status> {
        self.meta()?.command(command, deadline_in(&self.env, 0)).await.map_err(status)
    }

    /// Like [`Self::command`], for what many shards report at about the same time.
    pub(super) async fn report(&self, command: &Command) -> Result<(), Status> {
        self.meta()?.wait_for_others().await;
        self.command(command).await.map(drop)
    }

    /// Like [`Self::command`]. Returns a version of the catalogue that has the change.
    pub(super) async fn change(&self, command: &Command) -> Result<u64, Status> {
        self.command(command).await?;
        Ok(self.meta()?.catalogue().version())
    }

    /// Returns an error with the reason if the node is not ready. A rolling restart waits for this between two nodes.
    pub(crate) fn ready(&self) -> Result<(), String> {
        match (self.membership.phase(), self.member()) {
            (_, Some(services)) => services.control.ready(),
            (Phase::Waiting(why), None) => Err(self.absence().unwrap_or_else(|| format!("not initialised: {why}"))),
            (_, None) => Err("the cluster is being initialized here".into()),
        }
    }

    /// Returns the metrics for a scrape.
    pub(crate) fn metrics(&self, accept: Option<&str>) -> Page {
        let figures = ProcessFigures::of(&self.env);
        if let Some(services) = self.member()
            && let Some(disk) = self.disk.report()
        {
            services.process.metrics.storage.set_free_bytes(disk.free_bytes);
        }
        meridian_metrics::page(self.member().map(|services| &services.metrics), figures, accept)
    }

    /// Returns the answer to `NodeStatus`. Without `has_formation`, it does not list all nodes.
    pub(super) fn status(&self, has_formation: bool) -> v1::NodeStatusReply {
        let (phase, waits_for, services) = match (self.membership.phase(), self.member()) {
            (Phase::Waiting(why), _) => (v1::Phase::NotInitialised, self.absence().unwrap_or(why), None),
            (Phase::Initialising, _) | (_, None) => (v1::Phase::Initialising, String::new(), None),
            (Phase::Member(since), Some(services)) => {
                (v1::Phase::Member, services.control.caught_up(since).err().unwrap_or_default(), Some(services))
            }
            (Phase::Stopping, services) => (v1::Phase::Stopping, String::new(), services),
        };
        // A call that a router sends to a starting node may arrive once that serves, so the router must know by now
        // whether the directory is an older copy.
        let at_start = self.membership.generation_at_start.0;
        let generation = Some(v1::DirectoryGeneration { at_start, current: at_start });
        let starting = v1::NodeStatusReply { generation, ..Default::default() };
        v1::NodeStatusReply {
            phase: phase.into(),
            at: Some((*self.membership.advertised).clone()),
            nonce: self.membership.nonce,
            process: self.membership.process_nonce,
            version: env!("CARGO_PKG_VERSION").into(),
            newest: self.membership.newest.number(),
            waits_for,
            disk: self.disk.report(),
            requires_tls: !Plaintext::of(&*self.env.net).cluster,
            ..services.map_or(starting, |services| member_status(services, has_formation))
        }
    }

    pub(super) fn not_initialised(&self) -> Failure {
        let message = self.absence().unwrap_or_else(|| {
            format!(
                "this node belongs to no cluster yet: create one with `meridian cluster init --server {} --nodes N`, \
                 or start it with --join HOST:PORT of a node in an existing cluster",
                self.membership.advertised.data_address
            )
        });
        Failure::new(Code::NotReady, message).retry_after_ms(500)
    }

    /// Returns why a node does not serve yet, if its cluster exists and must not be initialized.
    fn absence(&self) -> Option<String> {
        match self.membership.affiliation.is_set() {
            true if self.disk.check().is_err() => Some(
                "the disk is full, and the node needs space to start: remove other files, or grow the volume".into(),
            ),
            true => Some("the node is opening its directory".into()),
            false => self.membership.affiliation.lost_member(),
        }
    }

    pub(crate) fn shards_server(&self) -> ShardsServer<Self> {
        ShardsServer::new(self.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn backups_server(&self) -> BackupsServer<Self> {
        BackupsServer::new(self.clone()).max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn continuous_queries_server(&self) -> ContinuousQueriesServer<Self> {
        ContinuousQueriesServer::new(self.clone())
    }

    pub(crate) fn rule_store_server(&self) -> RuleStoreServer<Self> {
        RuleStoreServer::new(self.clone()).max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn task_store_server(&self) -> TaskStoreServer<Self> {
        TaskStoreServer::new(self.clone())
    }

    pub(crate) fn admin_server(&self) -> AdminServer<Self> {
        AdminServer::new(self.clone())
    }
}

/// Returns the parts of the status that only a member of a cluster has.
fn member_status(services: &Services, has_formation: bool) -> v1::NodeStatusReply {
    let Services { process, meta, replicas, cold, .. } = services;
    let catalogue = meta.catalogue();
    v1::NodeStatusReply {
        node: process.id.0,
        groups: states::groups_at(cold, Stamp(process.clock.steady().nanos())),
        cold: crate::cold::status::of_node(cold),
        round_trips: states::round_trips(meta),
        logged_groups: meta.group.logged_groups().iter().map(|group| group.0).collect(),
        cluster: process.cluster.to_string(),
        clock: Some(v1::NodeClock { future_cutoffs: cutoffs::report(replicas), ..process.clock.report() }),
        rolled_back: process.raft.generations().is_rolled_back(),
        generation: Some(process.raft.generations().report()),
        authentication: catalogue.authentication().is_enabled,
        cluster_version: catalogue.cluster_version().number(),
        formation: has_formation.then(|| formation(&catalogue)).flatten(),
        ..Default::default()
    }
}

fn formation(catalogue: &Catalogue) -> Option<v1::Formation> {
    let begun = catalogue.formation()?;
    Some(v1::Formation {
        nodes: begun.nodes,
        shards: begun.shards,
        replication: begun.replication.into(),
        joined: node_records(catalogue),
        formed: catalogue.is_formed(),
    })
}
