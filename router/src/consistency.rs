//! Bounded staleness and sessions, as one request sees them: checks its token, and reports the staleness and the token
//! of its answer. `crates/client` chooses the replicas. A request with neither bound nor token has no such state.

mod request; // headers and fields, pure
mod token; // format of session tokens, pure

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meridian_client::{Cluster, ReadScope};
use meridian_env::{Clock, Context};
use meridian_types::{Code, Failure, Witness};
use parking_lot::Mutex;

use request::RequestedSession;
use token::{SessionToken, TokenCoverage};

use crate::config::LiveConfig;
use crate::lookup::first_map;

pub(crate) use request::ConsistencyRequest;

pub(crate) const MAX_STALENESS_HEADER: &str = "Meridian-Max-Staleness";
pub(crate) const STALENESS_HEADER: &str = "Meridian-Staleness";
pub(crate) const SESSION_HEADER: &str = "Meridian-Session";

/// The purpose of a request. A change is never planned by stale data, whatever bound it has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    Read,
    Change,
}

/// The bound and the session of a request under way.
#[derive(Debug)]
pub(crate) struct RequestConsistency {
    pub(crate) scope: Arc<ReadScope>,
    /// The client's token, with the writes of this request. The scope has its reads.
    token: Option<Mutex<SessionToken>>,
    /// True while a query runs, and so may open more scans.
    is_reading: AtomicBool,
    /// True if shards were changed at positions that this router does not know.
    has_untracked_change: AtomicBool,
}

/// The staleness of an answer and the next token, each if the request has asked for it.
#[derive(Default, Debug)]
pub(crate) struct ConsistencyReport {
    pub(crate) staleness: Option<Duration>,
    pub(crate) token: Option<String>,
}

/// Checks the token of a request before anything is read or changed. Afterwards the map is as new as the token.
pub(crate) async fn admit_consistency(
    cluster: &Cluster,
    config: &LiveConfig,
    request: ConsistencyRequest,
    kind: RequestKind,
) -> Result<Option<Arc<RequestConsistency>>, Failure> {
    let max_staleness = request.max_staleness.filter(|_| kind == RequestKind::Read);
    let token = match request.session {
        Some(session) => Some(Box::pin(resume_session(cluster, config, session, kind)).await?),
        None if max_staleness.is_none() => return Ok(None),
        None => None,
    };
    let scope = ReadScope::new(max_staleness, token.as_ref().map(SessionToken::floor));
    Ok(Some(Arc::new(RequestConsistency {
        scope: Arc::new(scope),
        token: token.map(Mutex::new),
        is_reading: AtomicBool::new(false),
        has_untracked_change: AtomicBool::new(false),
    })))
}

async fn resume_session(
    cluster: &Cluster,
    config: &LiveConfig,
    session: RequestedSession,
    kind: RequestKind,
) -> Result<SessionToken, Failure> {
    let context = Context::own(cluster.clock().now() + config.request_timeout());
    let map = first_map(cluster, config, config.request_timeout()).await?;
    let RequestedSession::Continued(mut token) = session else { return Ok(SessionToken::new(&map.cluster)) };
    token.check_cluster(&map.cluster)?;
    // The watch needs no leader, but only the leader can tell that a version does not exist.
    let map = tokio::select! {
        biased;
        Ok(map) = cluster.map_at(&context, token.catalogue_version) => map,
        newest = cluster.refresh(&context) => newest.map_err(catalogue_unconfirmed)?,
    };
    token.reconcile(&map)?;
    if token.coverage == TokenCoverage::Nothing && kind == RequestKind::Read {
        cluster.refresh(&context).await.map_err(catalogue_unconfirmed)?;
        token.coverage = TokenCoverage::ListedShards;
    }
    Ok(token)
}

/// Warns once if no node is in the router's region. That is no error, because one may join later.
pub(crate) async fn warn_of_unknown_region(cluster: &Cluster, config: &LiveConfig) -> Infallible {
    if let Some(region) = &config.region {
        while !cluster.map().is_formed() {
            cluster.clock().sleep(Duration::from_secs(1)).await;
        }
        let map = cluster.map();
        let regions: BTreeSet<_> = map.nodes.values().map(|node| &node.region).collect();
        if !regions.contains(region) {
            tracing::warn!(region, ?regions, "no node is in this router's --region: bounded reads go by distance");
        }
    }
    std::future::pending().await
}

fn catalogue_unconfirmed(failure: Failure) -> Failure {
    Failure::new(Code::TooStale, format!("the session may have seen a newer catalogue than this router: {failure}"))
}

impl RequestConsistency {
    /// Adds the positions of a write or a delete to the session.
    pub(crate) fn note_written(&self, witnesses: impl IntoIterator<Item = Witness>) {
        if let Some(mut token) = self.token.as_ref().map(Mutex::lock) {
            witnesses.into_iter().for_each(|witness| token.note_written(witness));
        }
    }

    /// Records a change that shards make on behalf of the catalogue, and for which they return no witness.
    pub(crate) fn note_untracked_change(&self) {
        self.has_untracked_change.store(true, Ordering::SeqCst);
    }

    /// Marks the start or the end of a query.
    pub(crate) fn set_reading(&self, is_reading: bool) {
        self.is_reading.store(is_reading, Ordering::SeqCst);
    }

    /// Returns the worst staleness so far, if the request has a bound.
    pub(crate) fn staleness(&self) -> Option<Duration> {
        self.scope.max_staleness().map(|_| self.scope.staleness())
    }

    /// Reports on an answer that has opened all its scans.
    pub(crate) fn report(&self, cluster: &Cluster) -> ConsistencyReport {
        let knows_positions = !self.has_untracked_change.load(Ordering::SeqCst);
        ConsistencyReport { staleness: self.staleness(), token: self.next_token(cluster, knows_positions) }
    }

    /// Reports ahead of an answer. Scans that are still to come may be as stale as the bound, or as new as the leaders.
    pub(crate) fn report_ahead(&self, cluster: &Cluster) -> ConsistencyReport {
        if !self.is_reading.load(Ordering::SeqCst) {
            return self.report(cluster);
        }
        ConsistencyReport { staleness: self.scope.max_staleness(), token: self.next_token(cluster, false) }
    }

    fn next_token(&self, cluster: &Cluster, knows_positions: bool) -> Option<String> {
        let mut token = self.token.as_ref()?.lock().clone();
        if knows_positions && token.coverage != TokenCoverage::Nothing {
            self.scope.witnesses().into_iter().for_each(|witness| token.note_read(witness));
        } else {
            token.forget_positions();
        }
        // The request has used no newer map than this one.
        token.catalogue_version = cluster.map().version;
        Some(token.encode())
    }
}
