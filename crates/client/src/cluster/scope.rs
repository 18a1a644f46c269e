//! The conditions under which all reads of one request run, and what these reads have seen. It knows no tokens or
//! headers: a router translates between those and this.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, Failure, LogIndex, ShardId, Witness};
use parking_lot::Mutex;

use super::Cluster;

/// An index that no follower has reached. A leader takes it for the end of its log.
pub(super) const LEADER_ONLY: LogIndex = LogIndex(u64::MAX);

/// Positions that a session has written or seen, and behind which its reads must not fall.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SessionFloor {
    /// Entry that a replica of each shard must have applied.
    pub min_index: BTreeMap<ShardId, LogIndex>,
    /// True if the session may have seen anything of the other shards, so that only their leaders can answer.
    pub unlisted_from_leaders: bool,
}

/// Staleness bound and session of one request. It collects the staleness and the positions of all reads through
/// [`Cluster::within`].
#[derive(Debug)]
pub struct ReadScope {
    max_staleness: Option<Duration>,
    session: Option<SessionFloor>,
    progress: Mutex<ScopeProgress>,
}

#[derive(Debug, Default)]
struct ScopeProgress {
    staleness: Duration,
    witnesses: BTreeMap<ShardId, Witness>,
    needs_leaders: bool,
    /// True once a shard has turned out to be ahead of the catalogue. One within the bound may be just as old.
    needs_newest_catalogue: bool,
}

impl ReadScope {
    /// Makes the scope of a request. Without a bound, or with one of zero, its reads are linearizable.
    pub fn new(max_staleness: Option<Duration>, session: Option<SessionFloor>) -> Self {
        Self { max_staleness, session, progress: Mutex::default() }
    }

    /// Returns the bound with which the scope was made.
    pub fn max_staleness(&self) -> Option<Duration> {
        self.max_staleness
    }

    /// Returns the worst staleness so far, of shards and catalogue. All reads have seen every write that was
    /// acknowledged this long before the request.
    pub fn staleness(&self) -> Duration {
        self.progress.lock().staleness
    }

    /// Returns the highest position that was read or noted in each shard. Empty without a session.
    pub fn witnesses(&self) -> Vec<Witness> {
        self.progress.lock().witnesses.values().copied().collect()
    }

    /// Adds a position to the session, such as that of a write. Later reads do not fall behind it.
    pub fn note_witness(&self, witness: Witness) {
        if self.session.is_some() {
            let mut progress = self.progress.lock();
            let known = progress.witnesses.entry(witness.shard).or_insert(witness);
            *known = witness.max(*known);
        }
    }

    /// Makes all later reads linearizable.
    pub fn use_leaders(&self) {
        self.progress.lock().needs_leaders = true;
    }

    /// Returns the entry that a replica of a shard must have applied, if there is one.
    pub(super) fn min_index(&self, shard: ShardId) -> Option<LogIndex> {
        let session = self.session.as_ref()?;
        let listed = session.min_index.get(&shard).copied();
        let seen = self.progress.lock().witnesses.get(&shard).map(|witness| witness.index);
        listed.or(session.unlisted_from_leaders.then_some(LEADER_ONLY)).max(seen)
    }

    pub(super) fn note_failure(&self, failure: &Failure) {
        if matches!(failure.code, Code::StaleCatalogue | Code::TypeConflict | Code::NoDatabase) {
            self.progress.lock().needs_newest_catalogue = true;
        }
    }
}

impl Cluster {
    /// Returns a handle whose reads, and whose [`Cluster::refresh`], go by a scope. With a bound they ask the nearest
    /// replicas, and fail with [`Code::TooStale`] if none is within it and no leader answers.
    #[must_use]
    pub fn within(&self, scope: &Arc<ReadScope>) -> Self {
        Self { scope: Some(Arc::clone(scope)), ..self.clone() }
    }

    /// Returns the bound for the next read of shards; `None` if it must be linearizable.
    pub(crate) fn shard_bound(&self) -> Option<Duration> {
        let scope = self.scope.as_ref()?;
        let bound = scope.max_staleness.filter(|bound| !bound.is_zero() && !scope.progress.lock().needs_leaders)?;
        // Nodes of 0.2 ignore a session's positions. They are safe as long as it has seen only leaders.
        (scope.session.is_none() || self.map().cluster_version >= ClusterVersion::V0_3).then_some(bound)
    }

    /// The same for the catalogue.
    pub(crate) fn catalogue_bound(&self) -> Option<Duration> {
        let needs_newest = self.scope.as_ref()?.progress.lock().needs_newest_catalogue;
        self.shard_bound().filter(|_| !needs_newest)
    }

    /// Returns the rules for a read of these shards.
    pub(crate) fn read_rules(&self, shards: &[ShardId]) -> v1::ReadRules {
        let min_indexes = shards.iter().filter_map(|shard| {
            Some(v1::ShardIndex { shard: shard.0, index: self.scope.as_ref()?.min_index(*shard)?.0 })
        });
        v1::ReadRules { max_staleness_nanos: self.shard_bound().map(nanos), min_indexes: min_indexes.collect() }
    }

    /// Records the state of the replicas that have answered.
    pub(crate) fn note_report(&self, report: &v1::ReadReport) {
        if let Some(coverage) = &self.coverage {
            coverage.note_borders(&report.borders);
        }
        if let Some(scope) = &self.scope {
            report.witnesses.iter().for_each(|witness| scope.note_witness((*witness).into()));
            let mut progress = scope.progress.lock();
            progress.staleness = progress.staleness.max(Duration::from_nanos(report.staleness_nanos));
        }
    }
}

/// Converts a bound for a request.
pub(super) fn nanos(bound: Duration) -> u64 {
    bound.as_nanos().try_into().unwrap_or(u64::MAX)
}
