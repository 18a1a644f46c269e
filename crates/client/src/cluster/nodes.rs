//! Channels to nodes. Each is opened at its first use and kept.

mod identity; // keeps calls within one cluster

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use meridian_env::{ChannelSettings, ConnectionCount, Env, NodeChannel};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::v1::backups_client::BackupsClient;
use meridian_proto::v1::cold_tier_client::ColdTierClient;
use meridian_proto::v1::continuous_queries_client::ContinuousQueriesClient;
use meridian_proto::v1::operations_client::OperationsClient;
use meridian_proto::v1::relay_client::RelayClient;
use meridian_proto::v1::rule_store_client::RuleStoreClient;
use meridian_proto::v1::shards_client::ShardsClient;
use meridian_proto::v1::task_store_client::TaskStoreClient;
use meridian_types::limits;
use parking_lot::Mutex;
use tonic_health::pb::health_client::HealthClient;

use self::identity::{ClusterCheck, OwnCluster};
use crate::cluster::rollback::RollbackDetector;
use crate::cluster::scan_stream::IdleStreams;

/// Kind of traffic on a channel. The answers of scans may stay unread for as long as the reader's own client is slow.
/// Unread data counts against the flow-control window of the whole connection, so proposals must not share one with
/// scans.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Traffic {
    /// By the index of the connection. All carry proposals, and the first one also the other calls.
    Calls(usize),
    /// By the index of the connection.
    Scans(usize),
    /// Whole files, behind which no proposal should queue.
    Backups,
}

/// Flow-control windows of scans. The connection's is the largest that HTTP/2 allows. That of a stream bounds what a
/// router buffers for one scan, and is so small that all scans of a router cannot use up the connection's.
const SCAN_STREAM_WINDOW: u32 = 255 << 10;
const SCAN_CONNECTION_WINDOW: u32 = (1 << 31) - 1;

const _: () = assert!(
    limits::QUERIES_RUNNING_MAX * limits::QUERY_OPEN_SCANS_MAX < (SCAN_CONNECTION_WINDOW / SCAN_STREAM_WINDOW) as usize,
    "stalled scans leave room in the window of their connection"
);

/// One channel for each address and kind of traffic.
#[derive(Debug)]
pub(crate) struct Channels {
    env: Env,
    open: Mutex<BTreeMap<(Arc<str>, Traffic), NodeChannel>>,
    pub(crate) connections: ConnectionCount,
    /// Number of streams for scans so far.
    scan_streams: AtomicU32,
    pub(crate) idle: IdleStreams,
    cluster: OwnCluster,
    pub(crate) rollbacks: Arc<RollbackDetector>,
}

impl Channels {
    pub(crate) fn new(env: Env) -> Self {
        let connections = ConnectionCount::for_threads(env.work.threads());
        Self {
            env,
            open: Mutex::default(),
            connections,
            scan_streams: AtomicU32::new(0),
            idle: IdleStreams::new(connections),
            cluster: OwnCluster::default(),
            rollbacks: Arc::default(),
        }
    }

    /// Restricts all later calls to the nodes of this cluster. Has no effect if the text cannot be an id.
    pub(crate) fn bind(&self, cluster: &str) {
        if let Ok(id) = cluster.parse() {
            self.cluster.get_or_init(|| id);
        }
    }

    pub(crate) fn is_bound(&self) -> bool {
        self.cluster.get().is_some()
    }

    fn channel(&self, address: &Arc<str>, traffic: Traffic) -> NodeChannel {
        let settings = match traffic {
            Traffic::Calls(_) | Traffic::Backups => ChannelSettings::default(),
            Traffic::Scans(_) => ChannelSettings {
                stream_window: SCAN_STREAM_WINDOW,
                connection_window: SCAN_CONNECTION_WINDOW,
                ..ChannelSettings::default()
            },
        };
        let open = || {
            NodeChannel::new(&self.env, address, settings).checked_by(Arc::new(ClusterCheck::new(
                &self.cluster,
                &self.rollbacks,
                address,
            )))
        };
        self.open.lock().entry((Arc::clone(address), traffic)).or_insert_with(open).clone()
    }

    /// Returns a client for short calls and the watch.
    pub(crate) fn shards(&self, address: &Arc<str>) -> ShardsClient<NodeChannel> {
        self.shards_over(address, Traffic::Calls(0))
    }

    /// Returns a client for proposals over the connection with this index.
    pub(crate) fn proposals(&self, address: &Arc<str>, connection: usize) -> ShardsClient<NodeChannel> {
        self.shards_over(address, Traffic::Calls(connection))
    }

    /// Returns a client for scans, over any of their connections.
    pub(crate) fn scans(&self, address: &Arc<str>) -> ShardsClient<NodeChannel> {
        let stream = self.scan_streams.fetch_add(1, Ordering::Relaxed);
        self.shards_over(address, Traffic::Scans(self.connections.index_of(stream)))
    }

    fn shards_over(&self, address: &Arc<str>, traffic: Traffic) -> ShardsClient<NodeChannel> {
        ShardsClient::new(self.channel(address, traffic))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn operations(&self, address: &Arc<str>) -> OperationsClient<NodeChannel> {
        OperationsClient::new(self.channel(address, Traffic::Calls(0)))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn relay(&self, address: &Arc<str>) -> RelayClient<NodeChannel> {
        RelayClient::new(self.channel(address, Traffic::Calls(0))).max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn cold_tier(&self, address: &Arc<str>) -> ColdTierClient<NodeChannel> {
        ColdTierClient::new(self.channel(address, Traffic::Backups))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn backups(&self, address: &Arc<str>) -> BackupsClient<NodeChannel> {
        BackupsClient::new(self.channel(address, Traffic::Backups))
            .max_decoding_message_size(limits::BACKUP_MESSAGE_BYTES_MAX)
    }

    /// Returns a client that checks if a server answers.
    pub(crate) fn health(&self, address: &Arc<str>) -> HealthClient<NodeChannel> {
        HealthClient::new(self.channel(address, Traffic::Calls(0)))
    }

    pub(crate) fn continuous_queries(&self, address: &Arc<str>) -> ContinuousQueriesClient<NodeChannel> {
        ContinuousQueriesClient::new(self.channel(address, Traffic::Calls(0)))
    }

    pub(crate) fn task_store(&self, address: &Arc<str>) -> TaskStoreClient<NodeChannel> {
        TaskStoreClient::new(self.channel(address, Traffic::Calls(0)))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn rule_store(&self, address: &Arc<str>) -> RuleStoreClient<NodeChannel> {
        RuleStoreClient::new(self.channel(address, Traffic::Calls(0)))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn admin(&self, address: &Arc<str>) -> AdminClient<NodeChannel> {
        AdminClient::new(self.channel(address, Traffic::Calls(0)))
    }
}
