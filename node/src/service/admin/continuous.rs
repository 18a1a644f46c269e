//! The service `ContinuousQueries`. The router has checked the caller and the statement, and writes the audit log.
//!
//! It also grants the leases of all jobs. They are in the memory of the catalogue's leader alone, so a new leader may
//! grant them again at once. That only wastes work for a moment: docs/internals/design/continuous-queries.md.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Instant;
use meridian_meta::{Command, ContinuousChange};
use meridian_proto::v1::continuous_queries_server::ContinuousQueries;
use meridian_proto::{ConvertError, v1};
use meridian_types::ContinuousQueryId;
use meridian_types::limits::SESSION_AHEAD_NANOS_MAX;
use parking_lot::Mutex;
use prost::Message;
use tonic::{Request, Response, Status};

use crate::service::{NodeService, deadline_in, status};

/// Time for which a lease holds. A job pauses for about as long when its router dies.
const LEASE_MS: u32 = 6_000;

type Served<T> = Result<Response<T>, Status>;

/// The leases under which one router runs each kind of job.
#[derive(Default, Debug)]
pub(crate) struct JobLeases(Mutex<BTreeMap<v1::JobKind, LeaseHolder>>);

#[derive(Clone, Copy, Debug)]
struct LeaseHolder {
    router: u64,
    until: Instant,
    /// Shards may refuse the writes of such a router.
    has_wrong_clock: bool,
}

impl JobLeases {
    /// Grants or renews a lease, unless another router holds it.
    fn grant(&self, job: v1::JobKind, router: u64, has_wrong_clock: bool, now: Instant) -> bool {
        let mut holders = self.0.lock();
        let is_granted = holders.get(&job).is_none_or(|holder| {
            holder.router == router || holder.until <= now || holder.has_wrong_clock && !has_wrong_clock
        });
        if is_granted {
            let until = now + Duration::from_millis(LEASE_MS.into());
            holders.insert(job, LeaseHolder { router, until, has_wrong_clock });
        }
        is_granted
    }
}

#[tonic::async_trait]
impl ContinuousQueries for NodeService {
    async fn create_query(&self, request: Request<v1::CreateContinuousRequest>) -> Served<v1::ContinuousChangeReply> {
        let v1::CreateContinuousRequest { definition, checked_against } = request.into_inner();
        let definition = definition.ok_or_else(|| status((ConvertError::Missing("definition").into(), None)))?.into();
        let checked_against = ContinuousQueryId(checked_against);
        self.change_continuous(ContinuousChange::Create { definition, checked_against }).await
    }

    async fn drop_query(&self, request: Request<v1::DropContinuousRequest>) -> Served<v1::ContinuousChangeReply> {
        let v1::DropContinuousRequest { database, name } = request.into_inner();
        self.change_continuous(ContinuousChange::Drop { database, name }).await
    }

    async fn lease(&self, request: Request<v1::ContinuousLeaseRequest>) -> Served<v1::ContinuousLeaseReply> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        // Windows are given up by this time, so it must not jump.
        let (time, now) = (node.clock.steady().nanos(), node.clock.now().nanos());
        let has_wrong_clock = request.get_ref().time.abs_diff(now) > SESSION_AHEAD_NANOS_MAX.unsigned_abs() / 2;
        let (router, job) = (request.get_ref().router, v1::JobKind::try_from(request.get_ref().job));
        let is_granted = job.is_ok_and(|job| node.job_leases.grant(job, router, has_wrong_clock, node.env.clock.now()));
        Ok(Response::new(v1::ContinuousLeaseReply { lease_ms: if is_granted { LEASE_MS } else { 0 }, time }))
    }

    async fn load_progress(&self, _: Request<v1::LoadProgressRequest>) -> Served<v1::ContinuousProgress> {
        let node = self.node()?;
        node.read_meta(deadline_in(&node.env, 0)).await.map_err(status)?;
        // Without progress, all windows are computed again.
        Ok(Response::new(Message::decode(node.catalogue().continuous_progress()).unwrap_or_default()))
    }

    async fn save_progress(&self, request: Request<v1::ContinuousProgress>) -> Served<v1::ContinuousChangeReply> {
        self.change_continuous(ContinuousChange::SaveProgress(request.get_ref().encode_to_vec())).await
    }

    async fn protect_windows(&self, request: Request<v1::ProtectWindowsRequest>) -> Served<v1::ContinuousChangeReply> {
        let added = request.into_inner().added.into_iter().map(TryInto::try_into).collect::<Result<_, ConvertError>>();
        self.apply_continuous(Command::ProtectWindows(added.map_err(|error| status((error.into(), None)))?)).await
    }
}

impl NodeService {
    async fn change_continuous(&self, change: ContinuousChange) -> Served<v1::ContinuousChangeReply> {
        self.apply_continuous(Command::Continuous(change)).await
    }

    async fn apply_continuous(&self, command: Command) -> Served<v1::ContinuousChangeReply> {
        let node = self.node()?;
        node.command(&command, deadline_in(&node.env, 0)).await.map_err(status)?;
        Ok(Response::new(v1::ContinuousChangeReply { version: node.catalogue().version() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_router_holds_the_lease_until_it_is_silent_or_a_better_one_asks() {
        let (lease, start) = (JobLeases::default(), meridian_env::real::clock().now());
        for (second, router, has_wrong_clock, is_granted) in [
            (0, 1, false, true),
            (1, 2, false, false),
            (5, 1, false, true),
            (10, 2, false, false),
            (11, 3, true, true),
            (12, 4, true, false),
            (12, 2, false, true),
            (13, 3, true, false),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(
                lease.grant(v1::JobKind::Rules, router, has_wrong_clock, now),
                is_granted,
                "router {router} at {second} s"
            );
            assert!(lease.grant(v1::JobKind::ContinuousQueries, 9, false, now), "each job has its own");
        }
    }
}
