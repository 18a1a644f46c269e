//! A node's part in the cold tier: moves old rows of the shards that it leads into an object store, and fetches the
//! bytes that reads lack. Design: `docs/internals/design/cold-tier.md`.
//!
//! Nothing that a store does takes a replica out of service, halts the node, or delays a write.

mod audit; // finds and remembers bad objects
mod cache; // pages of objects on a local disk
pub(crate) mod fetch; // bytes for reads
mod history; // keeps a store to one history of one cluster
mod jobs; // one move or merge, from its first entry to its commit
mod keys; // the names of the files beside the objects
mod leader; // the state that the work on one shard shares
pub(crate) mod markers; // checks that nodes see the same store
pub(crate) mod peers; // the stores of other nodes
mod schedule; // chooses the jobs that are due
pub(crate) mod search; // cold rows that a delete must know of

pub(crate) mod status;
pub(crate) mod store; // requests, their time limits and their keys
mod sweep; // deletes dead objects
pub(crate) mod tasks; // the work of `meridian cold` and of restores
pub(crate) mod verify; // reads every object, and repairs or gives up the bad ones
mod votes; // hashes the rows of the leader's jobs

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use meridian_engine::ObjectCache;
use meridian_env::{Class, Env, Instant, ThreadSafe};
use meridian_meta::{COLD_STORE_DEFAULT, Catalogue};
use meridian_types::{Code, Failure, ShardId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::cache::PageCache;
use self::leader::ShardWork;
use self::store::ColdStore;
use self::tasks::PolledTasks;
use crate::config::ColdSettings;
use crate::meta::MetaReplica;
use crate::process::Process;
use crate::replicas::Replicas;

/// Folder in the data directory for the cache and for objects that are being written, unless a setting names another.
const COLD: &str = "cold";
/// Moves and merges of one node at a time. Each has one object on the local disk.
const JOBS_MAX: usize = 2;
/// Requests of one node at a time that fetch bytes ahead. Each holds its answer in memory.
const AHEAD_REQUESTS_MAX: usize = 32;
const TEND_EVERY: Duration = Duration::from_secs(1);
const REOPEN_EVERY: Duration = Duration::from_secs(60);
/// Time between two updates of the metrics, and between two checks of a store or of objects that have failed.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// Time between two checks of a store that works.
const CHECK_EVERY: Duration = Duration::from_mins(1);
/// Time after a restart during which a node expects that an operator may go back to a copy of its directory.
const RESTART_LASTS: Duration = Duration::from_hours(24);

/// This node's part in the cold tier.
#[derive(Clone)]
pub(crate) struct ColdTier(ThreadSafe<Arc<ColdState>>);

/// The state behind [`ColdTier`].
pub(crate) struct ColdState {
    pub(crate) env: Env,
    pub(crate) process: Process,
    pub(crate) meta: MetaReplica,
    pub(crate) replicas: Replicas,
    settings: ColdSettings,
    stores: BTreeMap<String, Arc<ColdStore>>,
    /// `None` without a store.
    cache: Option<Arc<PageCache>>,
    /// Folder of the objects that are being written.
    scratch: PathBuf,
    jobs: Semaphore,
    ahead_requests: Semaphore,
    shards: Mutex<BTreeMap<ShardId, Arc<ShardWork>>>,
    tasks: PolledTasks,
    /// The start of this process, unless its directory was new.
    restarted: OnceLock<Instant>,
}

impl Deref for ColdTier {
    type Target = ColdState;

    fn deref(&self) -> &ColdState {
        &self.0
    }
}

impl ColdTier {
    /// Touches no disk and no store.
    pub(crate) fn new(replicas: &Replicas, settings: &ColdSettings) -> Self {
        let process = &replicas.process;
        let dir = match &settings.cache_dir {
            // Several nodes may be given the same folder.
            Some(dir) => dir.join(format!("{}-{}", process.cluster, process.id)),
            None => process.dir.join(COLD),
        };
        let stores =
            settings.stores.iter().map(|(name, store)| (name.clone(), Arc::new(ColdStore::new(process, name, store))));
        let cache = (!settings.stores.is_empty()).then(|| {
            Arc::new(PageCache::new(Arc::clone(&process.env.disk), dir.join("cache"), settings, &process.metrics.cold))
        });
        Self(ThreadSafe::new(Arc::new(ColdState {
            env: replicas.env.clone(),
            process: replicas.process.clone(),
            meta: replicas.meta.clone(),
            replicas: replicas.clone(),
            settings: settings.clone(),
            stores: stores.collect(),
            cache,
            scratch: dir.join("scratch"),
            jobs: Semaphore::new(JOBS_MAX),
            ahead_requests: Semaphore::new(AHEAD_REQUESTS_MAX),
            shards: Mutex::default(),
            tasks: PolledTasks::default(),
            restarted: OnceLock::new(),
        })))
    }

    /// Records that the node has started from a directory that it had used before.
    pub(crate) fn note_restart(&self, now: Instant) {
        self.restarted.get_or_init(|| now);
    }

    fn is_restarted(&self, now: Instant) -> bool {
        self.restarted.get().is_some_and(|start| now < *start + RESTART_LASTS)
    }

    /// Returns the cache for the engines.
    pub(crate) fn cache(&self) -> Option<Arc<dyn ObjectCache>> {
        self.cache.clone().map(|cache| cache as _)
    }

    /// Returns the store of this name.
    pub(crate) fn store(&self, name: &str) -> Result<&Arc<ColdStore>, Failure> {
        self.stores.get(name).ok_or_else(|| {
            let text = match name {
                COLD_STORE_DEFAULT if !self.stores.is_empty() => "default cold store: add --cold-store URL".to_owned(),
                COLD_STORE_DEFAULT => "cold store: start it with --cold-store URL".to_owned(),
                name => format!("cold store {name:?}: start it with --cold-store {name}=URL"),
            };
            Failure::new(Code::ColdStore, format!("{} has no {text}", self.process.id))
        })
    }

    /// True if a shard may have objects in a store that this node was not given, has failed to reach ever since its
    /// start, or has an older copy of. An outage does not count, since other nodes would fare no better.
    pub(crate) fn lacks_store_of(&self, catalogue: &Catalogue, shard: ShardId) -> bool {
        let name = catalogue.cold_store_of(shard);
        name.is_some_and(|name| self.stores.get(name).is_none_or(|store| store.is_wrong()))
    }

    /// Returns the store of a shard, and the number of its marker.
    pub(crate) fn store_of(&self, catalogue: &Catalogue, shard: ShardId) -> Result<(&Arc<ColdStore>, u64), Failure> {
        let name = catalogue.cold_store_of(shard);
        let found = name.and_then(|name| Some((name, *catalogue.cold_markers().get(name)?)));
        let unknown =
            || Failure::new(Code::NotReady, format!("{} knows of no cold store for {shard} yet", self.process.id));
        let (name, marker) = found.ok_or_else(unknown)?;
        Ok((self.store(name)?, marker))
    }
}

/// Does the background work for as long as it is polled. Does nothing until the cluster uses a store.
pub(crate) async fn run(cold: ColdTier) {
    let mut catalogue = cold.meta.watch_catalogue();
    if catalogue.wait_for(|catalogue| !catalogue.cold_markers().is_empty()).await.is_err() {
        return std::future::pending().await;
    }
    let never = tokio::select! {
        biased;
        never = Box::pin(votes::run(&cold)) => never,
        never = Box::pin(schedule::run(&cold)) => never,
        never = Box::pin(sweep::run_for_removed_shards(&cold)) => never,
        never = Box::pin(tend_cache(&cold)) => never,
        never = Box::pin(report(&cold)) => never,
        never = Box::pin(check_stores(&cold)) => never,
    };
    match never {}
}

/// Opens the cache. In the data directory, keeps it to a part of the space that the replicas leave.
async fn tend_cache(cold: &ColdTier) -> Infallible {
    let Some(cache) = &cold.cache else { std::future::pending::<!>().await };
    loop {
        let room = cold.settings.cache_dir.is_none().then(|| cold.process.disk.merge_room());
        let cache = Arc::clone(cache);
        let is_open = meridian_env::run(&*cold.env.work, Class::LongScan, move || cache.tend(room)).await;
        cold.env.clock.sleep(if is_open { TEND_EVERY } else { REOPEN_EVERY }).await;
    }
}

/// Updates the metrics.
async fn report(cold: &ColdTier) -> Infallible {
    loop {
        let cold_for_job = cold.clone();
        let state = meridian_env::run(&*cold.env.work, Class::Control, move || status::of_node(&cold_for_job)).await;
        cold.process.metrics.cold.set_levels(&state.unwrap_or_default());
        cold.env.clock.sleep(REPORT_EVERY).await;
    }
}

/// Checks each store, so that the status knows of trouble before a query does, and of its end.
async fn check_stores(cold: &ColdTier) -> Infallible {
    let clock = &cold.env.clock;
    let mut next_check = clock.now();
    loop {
        let is_due = clock.now() >= next_check;
        if is_due {
            next_check = clock.now() + CHECK_EVERY;
        }
        for (name, marker) in cold.meta.catalogue().cold_markers() {
            let Some(store) = cold.stores.get(name) else { continue };
            if is_due || !store.works() {
                drop(history::check(&cold.meta, store, *marker).await);
            }
            for shard in store.bad.shards().into_iter().filter(|_| store.failure().is_none()) {
                drop(Box::pin(audit::audit(cold, store, shard, |_| false)).await);
            }
        }
        clock.sleep(REPORT_EVERY).await;
    }
}
