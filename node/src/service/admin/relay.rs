//! The service `Relay`. Routers have no addresses that others could rely on, so each keeps a stream open to one node,
//! which passes requests for its report on. Needs no quorum. Why: docs/internals/design/diagnostics.md.

use std::collections::BTreeMap;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use meridian_client::process_report;
use meridian_proto::v1;
use meridian_proto::v1::relay_server::Relay;
use meridian_proto::v1::router_message::Message;
use meridian_types::{Code, Failure};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status, Streaming};

use super::backups::{Served, served};
use crate::node::Node;
use crate::service::NodeService;
use crate::settings;

/// Requests that wait for one router.
const WAITING_MAX: usize = 16;

type WaitingRequest = (v1::ReportRequest, oneshot::Sender<v1::ProcessReport>);

/// The routers that attend this node, by their ids, each with its name.
#[derive(Default, Debug)]
pub(crate) struct AttendingRouters(Mutex<BTreeMap<u64, (String, mpsc::Sender<WaitingRequest>)>>);

#[tonic::async_trait]
impl Relay for NodeService {
    type AttendStream = BoxStream<'static, Result<v1::ReportRequest, Status>>;

    async fn attend(&self, request: Request<Streaming<v1::RouterMessage>>) -> Served<Self::AttendStream> {
        let (node, (sender, mut requests)) = (self.node()?, mpsc::channel(1));
        self.env.spawn(async move {
            tokio::select! {
                biased;
                () = node.closed() => {}
                () = sender.closed() => {}
                _ = pass_requests_on(&node, request.into_inner(), &sender) => {}
            }
            node.routers.0.lock().retain(|_, (_, waiting)| !waiting.is_closed());
        });
        Ok(Response::new(stream::poll_fn(move |context| requests.poll_recv(context)).map(Ok).boxed()))
    }

    async fn list_routers(&self, _: Request<v1::ListProcessesRequest>) -> Served<v1::ListProcessesReply> {
        let node = self.node()?;
        let routers = node.routers.0.lock();
        let processes =
            routers.iter().map(|(id, (name, _))| v1::ProcessRef { name: name.clone(), node: node.id.0, router: *id });
        Ok(Response::new(v1::ListProcessesReply { processes: processes.collect(), ..<_>::default() }))
    }

    async fn read_report(&self, request: Request<v1::ReadReportRequest>) -> Served<v1::ProcessReport> {
        let v1::ReadReportRequest { process, request } = request.into_inner();
        let process = process.unwrap_or_default();
        let node = self.addressed(process.node)?;
        if process.router == 0 && request.as_ref().is_some_and(|request| request.load_only) {
            return served(Ok(node.load.report()));
        }
        if process.router == 0 {
            return served(Ok(process_report(
                &node.env.telemetry,
                &settings::in_effect(&node),
                self.metrics(None).text,
            )));
        }
        let waiting = node.routers.0.lock().get(&process.router).map(|(_, waiting)| waiting.clone());
        let (reply, report) = oneshot::channel();
        if let Some(waiting) = waiting {
            // If this fails, the reply is dropped with it.
            drop(waiting.send((request.unwrap_or_default(), reply)).await);
        } else {
            drop(reply);
        }
        served(report.await.map_err(|_| Failure::new(Code::Unreachable, format!("the router has left {}", node.id))))
    }
}

/// Lists a router, and has it answer one request after the other. Returns when its stream ends.
async fn pass_requests_on(
    node: &Node,
    mut messages: Streaming<v1::RouterMessage>,
    to_router: &mpsc::Sender<v1::ReportRequest>,
) -> Option<()> {
    let Message::Identity(router) = messages.next().await?.ok()?.message? else { return None };
    let (sender, mut waiting) = mpsc::channel::<WaitingRequest>(WAITING_MAX);
    node.routers.0.lock().insert(router.router, (router.name, sender));
    loop {
        let (request, reply) = tokio::select! {
            biased;
            _ = messages.next() => return None,
            next = waiting.recv() => next?,
        };
        to_router.send(request).await.ok()?;
        let Message::Report(report) = messages.next().await?.ok()?.message? else { return None };
        // The caller may have stopped waiting.
        drop(reply.send(report));
    }
}
