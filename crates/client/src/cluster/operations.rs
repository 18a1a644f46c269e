//! Calls of the services `Operations` and `Relay`, for routers.

use std::sync::Arc;

use futures::{FutureExt, Stream};
use meridian_env::{Context, LogLine, NodeChannel, Telemetry};
use meridian_proto::v1::operations_client::OperationsClient;
use meridian_proto::v1::relay_client::RelayClient;
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure, GroupId, LiveSettings, NodeId};
use tonic::{Response, Status, Streaming};

use crate::cluster::admin::done_but_not_seen;
use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};

impl Cluster {
    /// Has the leader of the catalogue make a change, and returns once this process knows of it.
    #[doc(hidden)]
    pub async fn operate<R: Clone, F: Future<Output = Result<Response<v1::OperationDone>, Status>> + Send + 'static>(
        &self,
        context: &Context,
        request: R,
        method: fn(OperationsClient<NodeChannel>, R) -> F,
    ) -> Result<v1::OperationDone, Failure> {
        let call = |_, address: Arc<str>| {
            method(self.inner.channels.operations(&address), request.clone())
                .map(|reply| reply.map(Response::into_inner).map_err(|status| FailedAttempt::status(&status, true)))
                .boxed()
        };
        let done = self.on_leader(context, GroupId::META, AttemptLimit::Repeatable, call).await?;
        self.map_at(context, done.version).await.map(|_| done).map_err(done_but_not_seen)
    }

    /// Waits for a map after this version. Unlike [`Cluster::map_at`], it does not expect that there is one.
    #[doc(hidden)]
    pub async fn map_after(&self, version: u64) {
        drop(self.inner.map.subscribe().wait_for(|map| map.version > version).await);
    }

    /// Lists the dropped databases that can still be undropped: all, or that of an id other than 0.
    #[doc(hidden)]
    pub async fn dropped_databases(&self, context: &Context, id: u32) -> Result<v1::ListDroppedReply, Failure> {
        let call = |_, address: Arc<str>| {
            let mut client = self.inner.channels.operations(&address);
            async move {
                let reply = client.list_dropped(v1::ListDroppedRequest { id }).await;
                reply.map(Response::into_inner).map_err(|status| FailedAttempt::status(&status, false))
            }
            .boxed()
        };
        self.on_leader(context, GroupId::META, AttemptLimit::WhileReachable, call).await
    }

    /// Calls the service `Relay` of a node once.
    #[doc(hidden)]
    pub async fn call_relay<R, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        context: &Context,
        node: NodeId,
        request: R,
        method: fn(RelayClient<NodeChannel>, R) -> F,
    ) -> Result<T, Failure> {
        let map = self.map();
        let known = map.nodes.get(&node).ok_or_else(|| Failure::new(Code::NoGroup, format!("{node} is not known")))?;
        let call = method(self.inner.channels.relay(&known.data_address), request);
        let reply = meridian_env::deadline(&*self.inner.env.clock, context.deadline, call).await;
        let reply = reply.map_err(|_| Failure::new(Code::Unreachable, "it did not answer in time"))?;
        reply.map(Response::into_inner).map_err(|status| failure_of(&status, false))
    }

    /// Makes this router known to a node, and returns the requests that the node passes on.
    #[doc(hidden)]
    pub async fn attend(
        &self,
        context: &Context,
        node: NodeId,
        messages: impl Stream<Item = v1::RouterMessage> + Send + 'static,
    ) -> Result<Streaming<v1::ReportRequest>, Failure> {
        self.call_relay(context, node, messages, |mut to, messages| async move { to.attend(messages).await }.boxed())
            .await
    }
}

/// Returns the parts of a report that nodes and routers have alike.
#[doc(hidden)]
pub fn process_report(telemetry: &Telemetry, live: &LiveSettings, metrics: String) -> v1::ProcessReport {
    let named = |name: &str, text: &str| v1::NamedText { name: name.to_owned(), text: text.to_owned() };
    let line = |LogLine { time, level, target, message, fields }| v1::LogLine {
        time: time.nanos(),
        level: level.to_owned(),
        target: target.to_owned(),
        message,
        fields: fields.iter().map(|(name, text)| named(name, text)).collect(),
    };
    v1::ProcessReport {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        settings: telemetry.settings.iter().map(|(key, value)| named(key, value)).collect(),
        overrides: live.overrides().iter().map(|one| named(one.key.name(), &one.value)).collect(),
        metrics,
        log: telemetry.log.iter().flat_map(|log| log.recent()).map(line).collect(),
        ..<_>::default()
    }
}
