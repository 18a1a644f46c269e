//! gRPC services for routers and operators.

mod admin;
mod affiliation; // keeps clusters apart
mod convert;
mod guard; // who may call what
mod join;
mod node_service;
mod read;
mod watch;
mod write;

use std::time::Duration;

use meridian_env::{Env, Instant};
use meridian_proto::v1::shards_server::Shards;
use meridian_proto::{status_naming_leader, status_of, v1};
use meridian_types::{Code, Failure, NodeId};
use tonic::{Request, Response, Status, Streaming};

use self::read::{changes, count, names, rules, scan, tags};
pub(crate) use self::write::proposal::FailureWithLeader;
use self::write::{delete, propose, seal, series_limit};

pub(crate) use admin::continuous::JobLeases;
pub(crate) use admin::moves::request as step_request;
pub(crate) use admin::relay::AttendingRouters;
pub(crate) use admin::rule_store::RuleStatusBoard;
pub(crate) use admin::upgrade::RequiredVersion;
pub(crate) use convert::nodes as node_list;
pub(crate) use guard::{PeerGuard, check_role};
pub(crate) use join::JOIN_MAX;
pub(crate) use node_service::{InitRequest, NodeService, Phase};
pub use watch::Updates;
pub(crate) use write::batcher::Batcher;

/// Longest deadline of a proposal or another short call; queries have their own. The caller of an older request has
/// certainly given up.
const DEADLINE_MAX: Duration = Duration::from_secs(300);

/// Returns the deadline of a request whose sender waits for `ms` milliseconds; 0 stands for the default.
fn deadline_in(env: &Env, ms: u32) -> Instant {
    let left = if ms == 0 { Duration::from_secs(10) } else { Duration::from_millis(ms.into()) };
    env.clock.now() + left.min(DEADLINE_MAX)
}

/// Returns the failure of a node that does not lead the group, with the leader if it is known.
fn not_leader(group: &impl std::fmt::Display, leader: Option<NodeId>) -> FailureWithLeader {
    let failure = match leader {
        Some(node) => Failure::new(Code::Moved, format!("{group} is led by {node}")),
        None => Failure::new(Code::NoLeader, format!("{group} has no known leader")),
    };
    (failure.retry_after_ms(50), leader)
}

fn status((failure, leader): FailureWithLeader) -> Status {
    status_naming_leader(&failure, leader)
}

#[tonic::async_trait]
impl Shards for NodeService {
    type ProposeStream = futures::stream::BoxStream<'static, Result<v1::ShardReply, Status>>;
    type ScanStream = futures::stream::BoxStream<'static, Result<v1::ScanReply, Status>>;
    type ScansStream = Self::ScanStream;
    type NamesStream = futures::stream::BoxStream<'static, Result<v1::NamesReply, Status>>;
    type WatchStream = futures::stream::BoxStream<'static, Result<v1::CatalogueUpdate, Status>>;

    async fn propose(
        &self,
        request: Request<Streaming<v1::ShardFrame>>,
    ) -> Result<Response<Self::ProposeStream>, Status> {
        self.serve_stream(request, propose::serve)
    }

    async fn delete(&self, request: Request<v1::ShardDelete>) -> Result<Response<v1::ShardDeleteReply>, Status> {
        delete::serve(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn scan(&self, request: Request<v1::ScanRequest>) -> Result<Response<Self::ScanStream>, Status> {
        scan::serve(self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn scans(&self, request: Request<Streaming<v1::ScanRequest>>) -> Result<Response<Self::ScansStream>, Status> {
        self.serve_stream(request, scan::serve_each)
    }

    async fn tags(&self, request: Request<v1::TagsRequest>) -> Result<Response<v1::TagsReply>, Status> {
        tags::serve(&self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn names(&self, request: Request<v1::NamesRequest>) -> Result<Response<Self::NamesStream>, Status> {
        names::serve(&self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn count(&self, request: Request<v1::ShardCount>) -> Result<Response<v1::CountReply>, Status> {
        count::serve(&self.node()?, request.into_inner()).await
    }

    async fn recent_version(
        &self,
        request: Request<v1::RecentVersionRequest>,
    ) -> Result<Response<v1::RecentVersionReply>, Status> {
        rules::recent_version(&self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn refused_series(
        &self,
        request: Request<v1::RefusedSeriesRequest>,
    ) -> Result<Response<v1::RefusedSeriesReply>, Status> {
        series_limit::serve(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn seal(&self, request: Request<v1::SealRequest>) -> Result<Response<v1::SealReply>, Status> {
        seal::serve(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn reserve_time(
        &self,
        request: Request<v1::ReserveTimeRequest>,
    ) -> Result<Response<v1::ReserveTimeReply>, Status> {
        seal::reserve_time(&self.node()?, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn changed_ranges(
        &self,
        request: Request<v1::ChangedRangesRequest>,
    ) -> Result<Response<v1::ChangedRangesReply>, Status> {
        changes::changed_ranges(&self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn poll_changes(
        &self,
        request: Request<v1::PollChangesRequest>,
    ) -> Result<Response<v1::PollChangesReply>, Status> {
        changes::poll(&self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn read_page(&self, request: Request<v1::ReadPageRequest>) -> Result<Response<v1::ReadPageReply>, Status> {
        changes::read_page(&self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn series_keys(
        &self,
        request: Request<v1::SeriesKeysRequest>,
    ) -> Result<Response<v1::SeriesKeysReply>, Status> {
        changes::series_keys(&self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        self.serve_stream(request, |node, request| watch::serve(node, request.knows_placements))
    }
}

fn internal(what: impl Into<String>) -> Status {
    status_of(&Failure::new(Code::Internal, what))
}
