//! Readiness check. A linearizable read from the shards shows that this router can really reach them now. A router
//! that can serve only some shards is ready too. Otherwise, one lost shard would make a load balancer remove all
//! routers, and the data of the other shards would be out of reach as well.
//! Shards whose disks are full are listed, but never make a router unready: queries and deletes still need it.
//!
//! The shards are read at most once a second, and never twice at the same time, however often clients ask. The same
//! holds for the check with a staleness bound, which keeps the routers of a region in service while it is cut off.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_client::{Cluster, Map, ReadScope};
use meridian_env::{Clock, Context, Instant};
use meridian_query::{MatchOp, Matcher, Plan};
use meridian_types::{Code, DatabaseId, Failure, FieldType, ShardId, TimeRange};
use tokio::sync::Mutex;

use crate::process::{Process, Shutdown};

/// Time for which a result is reused.
const REUSE_TIME: Duration = Duration::from_secs(1);
/// Longest time for each step of the check.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Bound of the reads that measure staleness. One measurement serves callers with any bound.
const MEASURED_STALENESS_MAX: Duration = Duration::from_hours(365 * 24);

/// Shards that cannot be served now, each with its failure.
pub(crate) type UnservedShards = BTreeMap<ShardId, Failure>;

/// Staleness of the nearest replica of each shard that can be read.
type ShardStaleness = BTreeMap<ShardId, Duration>;

/// Checks if the router can serve. Keeps the results of the last checks, and their times.
#[derive(Debug)]
pub(crate) struct Readiness {
    clock: Arc<dyn Clock>,
    cluster: Cluster,
    shutdown: Shutdown,
    linearizable: Mutex<Option<(Instant, Result<UnservedShards, Failure>)>>,
    bounded: Mutex<Option<(Instant, ShardStaleness)>>,
}

impl Readiness {
    pub(crate) fn new(process: &Process) -> Self {
        let Process { env, cluster, shutdown, .. } = process.clone();
        Self { clock: env.clock, cluster, shutdown, linearizable: Mutex::default(), bounded: Mutex::default() }
    }

    /// Returns the shards that cannot be served, or a failure if none can be.
    pub(crate) async fn ready(&self) -> Result<UnservedShards, Failure> {
        if self.shutdown.is_stopping() {
            return Err(Failure::new(Code::NotReady, "this router is shutting down"));
        }
        let mut last = self.linearizable.lock().await;
        if let Some((at, answer)) = &*last
            && self.clock.now() < *at + REUSE_TIME
        {
            return answer.clone();
        }
        let answer = self.check_shards().await;
        *last = Some((self.clock.now(), answer.clone()));
        answer
    }

    /// Like [`Self::ready`], for clients that read within a bound. Asks no leader while a shard is fresh nearby.
    pub(crate) async fn ready_within(&self, bound: Duration) -> Result<UnservedShards, Failure> {
        let mut staleness = self.shard_staleness().await;
        staleness.retain(|_, staleness| *staleness <= bound);
        if staleness.is_empty() || self.shutdown.is_stopping() {
            return self.ready().await;
        }
        let text = format!("its nearest replica is not within the bound of {bound:?}");
        let map = self.cluster.map();
        let others = map.shards.keys().filter(|shard| !staleness.contains_key(shard));
        Ok(others.map(|shard| (*shard, Failure::new(Code::TooStale, text.clone()))).collect())
    }

    async fn shard_staleness(&self) -> ShardStaleness {
        let mut last = self.bounded.lock().await;
        if let Some((at, staleness)) = &*last
            && self.clock.now() < *at + REUSE_TIME
        {
            return staleness.clone();
        }
        let map = self.cluster.map();
        let reads = map.shards.keys().map(async |shard| Some((*shard, self.measure_staleness(*shard).await.ok()?)));
        let staleness: ShardStaleness = join_all(reads).await.into_iter().flatten().collect();
        *last = Some((self.clock.now(), staleness.clone()));
        staleness
    }

    async fn measure_staleness(&self, shard: ShardId) -> Result<Duration, Failure> {
        let scope = Arc::new(ReadScope::new(Some(MEASURED_STALENESS_MAX), None));
        let cluster = self.cluster.within(&scope);
        let map = cluster.refresh(&Context::own(self.clock.now() + TIMEOUT)).await?;
        self.read_from(&cluster, &map, &[shard]).await?;
        Ok(scope.staleness())
    }

    /// Reads from all shards together, and if that fails, from each one alone.
    async fn check_shards(&self) -> Result<UnservedShards, Failure> {
        let context = Context::own(self.clock.now() + TIMEOUT);
        let map = match self.cluster.refresh(&context).await {
            Ok(map) => map,
            // Without the catalogue's group, no database or field can be created. Existing ones can be written and
            // read.
            Err(failure) => Some(self.cluster.map()).filter(|map| map.is_formed()).ok_or(failure)?,
        };
        if !map.is_formed() {
            return Err(Failure::new(Code::NotReady, "the cluster is not formed yet: it has no shards"));
        }
        let shards: Vec<ShardId> = map.shards.keys().copied().collect();
        if self.read_from(&self.cluster, &map, &shards).await.is_ok() {
            return Ok(self.cluster.shards_without_space());
        }
        let reads = shards.iter().map(async |shard| (*shard, self.read_from(&self.cluster, &map, &[*shard]).await));
        let unserved = join_all(reads).await.into_iter().filter_map(|(shard, answer)| Some((shard, answer.err()?)));
        let unserved: UnservedShards = unserved.collect();
        match unserved.values().next() {
            Some(failure) if unserved.len() == shards.len() => Err(failure.clone()),
            _ => Ok(self.cluster.shards_without_space().into_iter().chain(unserved).collect()),
        }
    }

    /// Reads from these shards with a plan that selects no row.
    async fn read_from(&self, cluster: &Cluster, map: &Map, shards: &[ShardId]) -> Result<(), Failure> {
        let context = Context::own(self.clock.now() + TIMEOUT);
        let database = map.databases.values().next().map_or(DatabaseId(0), |database| database.id);
        for mut scan in cluster.scan(&context, shards, database, &empty_plan().into()).await? {
            while scan.next().await?.is_some() {}
        }
        Ok(())
    }
}

/// Encodes a plan that selects no series, because a tag cannot be both empty and not empty.
fn empty_plan() -> Vec<u8> {
    let matcher = |op| Matcher::new("none", op, "").expect("a plain comparison is valid");
    let plan = Plan::builder("none", TimeRange::ALL)
        .fields([("none".to_owned(), FieldType::F64)])
        .matchers([matcher(MatchOp::Eq), matcher(MatchOp::NotEq)])
        .limit(Some(0))
        .build();
    plan.expect("the plan is fixed and valid").encode()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_is_a_plan_that_asks_for_nothing() {
        let plan = Plan::decode(&empty_plan()).expect("valid");
        assert_eq!(plan.limit, Some(0));
        assert!(!plan.matches(&meridian_types::SeriesKey::default()));
    }
}
