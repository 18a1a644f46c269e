//! Keeps calls within one cluster. Ids of nodes, shards and databases are alike in all clusters, so a node that has
//! taken over an address would serve them. Each call names its cluster, for the node to check. Nodes of 0.2 do not
//! check, so the caller also asks once on each connection.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_env::{NodeChannel, ServerCheck};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{CLUSTER_KEY, status_of};
use meridian_types::{Code, Failure};
use tonic::Status;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use crate::cluster::rollback::RollbackDetector;

/// Id of the caller's cluster, once it is known. It never changes.
pub(crate) type OwnCluster = Arc<OnceLock<AsciiMetadataValue>>;

/// Check of the node at one address.
#[derive(Debug)]
pub(super) struct ClusterCheck {
    own: OwnCluster,
    rollbacks: Arc<RollbackDetector>,
    address: Arc<str>,
    has_warned: AtomicBool,
}

impl ClusterCheck {
    pub(super) fn new(own: &OwnCluster, rollbacks: &Arc<RollbackDetector>, address: &Arc<str>) -> Self {
        Self {
            own: Arc::clone(own),
            rollbacks: Arc::clone(rollbacks),
            address: Arc::clone(address),
            has_warned: AtomicBool::new(false),
        }
    }

    async fn ask(&self, server: NodeChannel) -> Result<bool, Status> {
        let Some(own) = self.own.get().and_then(|own| own.to_str().ok()) else { return Ok(false) };
        let address = &*self.address;
        let reply = self.rollbacks.check(AdminClient::new(server), own).await;
        let found = reply.map_err(|status| Status::unavailable(format!("{address}: {}", status.message())))?.cluster;
        // A node without a cluster serves nothing yet, and may still join any.
        if found.is_empty() || found == own {
            self.has_warned.store(false, Ordering::Relaxed);
            return Ok(found == own);
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                address,
                cluster = found,
                own,
                "a node of another cluster has this address: it counts as down"
            );
        }
        let message = format!("{address} belongs to another cluster, {found}, not to {own}");
        Err(status_of(&Failure::new(Code::WrongCluster, message)))
    }
}

impl ServerCheck for ClusterCheck {
    fn identify(&self, metadata: &mut MetadataMap) {
        if let Some(own) = self.own.get() {
            metadata.insert(CLUSTER_KEY, own.clone());
        }
    }

    fn verify(&self, server: NodeChannel) -> BoxFuture<'_, Result<bool, Status>> {
        self.ask(server).boxed()
    }
}
