//! Streams on which nodes answer scans. Opening one costs about as much as a short scan, so a stream whose answer is
//! complete is kept for the next. Each scan has a stream to itself: flow control holds back only its own answer, and
//! dropping the stream cancels it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use meridian_env::ConnectionCount;
use meridian_proto::v1;
use meridian_types::ClusterVersion;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::cluster::Cluster;

/// Most idle streams to one node, for each connection.
const IDLE_MAX: usize = 32;
/// A stream is closed after an answer of more bytes, because its buffers have grown to that size.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// Streams that wait for a scan, by the address of their node. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct IdleStreams {
    by_address: Arc<Mutex<BTreeMap<Arc<str>, Vec<OpenStream>>>>,
    connections: ConnectionCount,
}

#[derive(Debug)]
struct OpenStream {
    /// `None` if the stream takes no further request.
    requests: Option<mpsc::Sender<v1::ScanRequest>>,
    replies: Box<Streaming<v1::ScanReply>>,
}

/// The replies to one scan.
#[derive(Debug)]
pub(crate) struct ScanStream {
    /// `None` after the last part.
    open: Option<OpenStream>,
    address: Arc<str>,
    idle: IdleStreams,
    /// Size of the answer so far.
    bytes: usize,
}

impl Cluster {
    /// Sends a scan to the node at `address`.
    pub(crate) async fn send_scan(&self, address: Arc<str>, request: v1::ScanRequest) -> Result<ScanStream, Status> {
        let idle = self.inner.channels.idle.clone();
        let mut request = Some(request);
        let kept = std::iter::from_fn(|| idle.take(&address)).find_map(|open| open.reuse(&mut request));
        let open = match request {
            Some(request) => Some(Box::pin(self.open_scan(&address, request)).await?),
            None => kept,
        };
        Ok(ScanStream { open, address, idle, bytes: 0 })
    }

    async fn open_scan(&self, address: &Arc<str>, request: v1::ScanRequest) -> Result<OpenStream, Status> {
        let mut client = self.inner.channels.scans(address);
        if self.map().cluster_version < ClusterVersion::V0_2 {
            return Ok(OpenStream { requests: None, replies: Box::new(client.scan(request).await?.into_inner()) });
        }
        let (requests, receiver) = mpsc::channel(1);
        requests.try_send(request).expect("the channel is new");
        let replies = client.scans(ReceiverStream::new(receiver)).await?.into_inner();
        Ok(OpenStream { requests: Some(requests), replies: Box::new(replies) })
    }
}

impl OpenStream {
    /// Takes the request and sends it, unless the stream has ended while it was idle.
    fn reuse(mut self, request: &mut Option<v1::ScanRequest>) -> Option<Self> {
        if self.replies.message().now_or_never().is_some() {
            return None;
        }
        self.requests.as_ref()?.try_reserve().ok()?.send(request.take()?);
        Some(self)
    }
}

impl IdleStreams {
    pub(crate) fn new(connections: ConnectionCount) -> Self {
        Self { by_address: Arc::default(), connections }
    }

    fn take(&self, address: &str) -> Option<OpenStream> {
        self.by_address.lock().get_mut(address)?.pop()
    }

    fn keep(&self, address: &Arc<str>, open: OpenStream) {
        let mut all = self.by_address.lock();
        let idle = all.entry(Arc::clone(address)).or_default();
        if idle.len() < IDLE_MAX * self.connections.get() {
            idle.push(open);
        }
    }
}

impl ScanStream {
    /// Returns the next reply. `None` after the last part, and if the stream ends before it.
    pub(crate) async fn message(&mut self) -> Result<Option<v1::ScanReply>, Status> {
        let Some(open) = &mut self.open else { return Ok(None) };
        let Some(reply) = open.replies.message().await? else { return Ok(None) };
        self.bytes += reply.batch.len();
        let ended = self.open.take_if(|_| reply.end);
        if let Some(open) = ended.filter(|open| open.requests.is_some() && self.bytes <= KEPT_BYTES_MAX) {
            self.idle.keep(&self.address, open);
        }
        Ok(Some(reply))
    }
}
