//! State that all requests of a router share: the client of the cluster, request ids, the byte budget, caches and
//! metrics.
//!
//! Decides nothing about a request. `write`, `query` and `delete` do that.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::{Cluster, Database, Map, Sessions};
use meridian_env::{Context, Env, Rng, Trace};
use meridian_language::MemoryPool;
use meridian_types::{
    Access, Code, DATABASE_NAMES, Failure, PolicyError, RequestId, database_name_is_valid, identifier_is_valid,
    split_policy,
};
use tokio::sync::watch;

use crate::Config;
use crate::auth::{Caller, RequestContext, TokenConfirmation, UnsecuredClients};
use crate::buffers::BufferPool;
use crate::changes::FeedSlots;
use crate::database_limits::DatabaseUsage;
use crate::ignored_input::IgnoredInputLog;
use crate::metrics::Metrics;
use crate::panics::PanicCatcher;
use crate::query::QueryAdmission;
use crate::ready::ReadyCache;
use crate::status::SharedPoll;
use crate::tags::KnownTags;
use crate::write::{Budget, Combiners, MetadataCache, SeriesCache};

/// Longest timeout that a client may set for a query.
pub(crate) const QUERY_TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// Shared state of one router. Wide because every path through the router takes this one handle.
#[derive(Debug)]
pub(crate) struct RouterState {
    pub(crate) env: Env,
    pub(crate) config: Config,
    pub(crate) cluster: Cluster,
    /// Request ids for the requests that come without one.
    pub(crate) sessions: Sessions,
    pub(crate) series_cache: Arc<SeriesCache>,
    pub(crate) metadata_cache: Arc<MetadataCache>,
    pub(crate) budget: Budget,
    pub(crate) buffers: BufferPool,
    pub(crate) combiners: Combiners,
    pub(crate) queries: QueryAdmission,
    /// Memory of the queries in Flux, InfluxQL and PromQL.
    pub(crate) query_memory: Arc<MemoryPool>,
    pub(crate) feeds: FeedSlots,
    pub(crate) metrics: Metrics,
    pub(crate) panics: PanicCatcher,
    pub(crate) ready: ReadyCache,
    pub(crate) status_poll: SharedPoll,
    /// Tags that are known to exist, so that no shard is asked about them.
    pub(crate) tags: KnownTags,
    pub(crate) confirmation: TokenConfirmation,
    pub(crate) unsecured: UnsecuredClients,
    pub(crate) usage: DatabaseUsage,
    pub(crate) ignored_input: IgnoredInputLog,
    /// Random numbers for the ids of traces.
    traces: Rng,
    stopping: watch::Receiver<bool>,
}

impl RouterState {
    pub(crate) fn new(env: Env, config: Config, cluster: Cluster, stopping: watch::Receiver<bool>) -> Self {
        let memory_bytes = usize::try_from(config.memory_limit_bytes).unwrap_or(usize::MAX);
        if let Some(region) = &config.region {
            cluster.set_region(region);
        }
        // Lines without a time, `now()` and the expiry of tokens must not go by a clock that is known to be wrong.
        let env = Env { clock: cluster.clock(), ..env };
        let metrics = Metrics::default();
        Self {
            cluster,
            sessions: Sessions::new(&env),
            series_cache: Arc::new(SeriesCache::for_memory(&env.rng, memory_bytes)),
            metadata_cache: Arc::new(MetadataCache::new(&env.rng)),
            budget: Budget::for_memory(memory_bytes),
            buffers: BufferPool::default(),
            combiners: Combiners::default(),
            queries: QueryAdmission::new(&env),
            query_memory: Arc::new(MemoryPool::new(usize::try_from(config.query_memory_bytes).unwrap_or(usize::MAX))),
            feeds: FeedSlots::default(),
            panics: PanicCatcher::new(&env, metrics.panics.clone()),
            metrics,
            ready: ReadyCache::default(),
            status_poll: SharedPoll::default(),
            tags: KnownTags::default(),
            confirmation: TokenConfirmation::default(),
            unsecured: UnsecuredClients::default(),
            usage: DatabaseUsage::default(),
            ignored_input: IgnoredInputLog::default(),
            traces: env.rng.child("traces"),
            env,
            config,
            stopping,
        }
    }

    /// Resolves when the router begins to shut down.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut stopping = self.stopping.clone();
        // A dropped sender also means shutdown.
        async move { drop(stopping.wait_for(|stop| *stop).await) }
    }

    /// True if the router is shutting down. It completes the requests in progress, and clients should send no more.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Makes the context of a request that arrives now. It joins the trace of the caller, or begins a new one.
    pub(crate) fn context(&self, caller: Arc<Caller>, timeout: Duration, traceparent: Option<&str>) -> RequestContext {
        let trace = traceparent.and_then(Trace::named).unwrap_or_else(|| Trace::new(&self.traces));
        let principal = Arc::clone(&caller.peer.address);
        let context = Context { principal, deadline: self.env.clock.now() + timeout, trace: Some(trace) };
        let consistency = caller.consistency.clone();
        RequestContext { context, caller, cluster: self.cluster.clone(), consistency: None }
            .with_consistency(consistency)
    }

    /// Makes a change under a request id of this router. If a shard does not take the router's session, makes it once
    /// more under a new one. Shards forget a session once many others came, so without a request id of the client, a
    /// change is made at least once.
    pub(crate) async fn with_own_id<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        change: impl Fn(RequestId, u64) -> F,
    ) -> Result<T, Failure> {
        let pending = self.sessions.request();
        match change(pending.id, pending.pending_from()).await {
            Err(failure) if matches!(failure.code, Code::SessionExpired | Code::TimeOutOfRange) => {
                self.sessions.renew(pending.id.session);
            }
            other => return other,
        }
        let pending = self.sessions.request();
        change(pending.id, pending.pending_from()).await.map_err(|failure| match failure.code {
            // The session has the time of this router's clock, which no client can correct.
            Code::TimeOutOfRange => {
                let message = format!("this router's clock is ahead of a node's: {failure}");
                Failure::new(Code::NotReady, message)
            }
            _ => failure,
        })
    }

    /// Returns the map at hand. Right after the start, waits for the first one.
    async fn map(&self, context: &Context) -> Result<Arc<Map>, Failure> {
        let map = self.cluster.map();
        if map.version > 0 { Ok(map) } else { self.cluster.map_at(context, 1).await }
    }

    /// Returns a map that has the database of a name, or else the newest map. So it has each database whose creation
    /// was acknowledged before this call. Refuses a caller that has none of these roles on it.
    pub(crate) async fn map_with(
        &self,
        context: &RequestContext,
        name: &str,
        any_of: &[Access],
    ) -> Result<Arc<Map>, Failure> {
        let (database, _) = split_policy(name);
        if !database_name_is_valid(database) {
            let text = format!("{:?} is no database name: use {DATABASE_NAMES}", clip(database, 80));
            return Err(Failure::new(Code::BadRequest, text));
        }
        let map = self.map(context).await?;
        if map.policies().find(name).is_err() {
            return self.newest_map(context, name, any_of).await;
        }
        self.authorize(&context.caller, any_of, &map, name)?;
        Ok(map)
    }

    /// Returns the newest map, or one within the request's bound. Refuses a caller that has none of these roles on the
    /// database of a name, even if the catalogue does not answer.
    pub(crate) async fn newest_map(
        &self,
        context: &RequestContext,
        name: &str,
        any_of: &[Access],
    ) -> Result<Arc<Map>, Failure> {
        let newest = context.cluster.refresh(context).await;
        self.authorize(&context.caller, any_of, &newest.clone().unwrap_or_else(|_| self.cluster.map()), name)?;
        newest
    }

    /// Returns the stored database that a name means by the newest map: the default policy may just have changed.
    pub(crate) async fn newest_database(
        &self,
        context: &RequestContext,
        name: &str,
        any_of: &[Access],
    ) -> Result<(Arc<Map>, Arc<Database>), Failure> {
        database_in(&*self.map_with(context, name, any_of).await?, name)?;
        let map = self.newest_map(context, name, any_of).await?;
        let database = database_in(&map, name)?;
        Ok((map, database))
    }
}

/// Returns the stored database that a client means by `database`, `database/policy` or `database.policy`.
pub(crate) fn database_in(map: &Map, name: &str) -> Result<Arc<Database>, Failure> {
    let missing = match map.policies().find(name).map(|stored| map.databases.get(stored)) {
        Ok(Some(database)) => return Ok(Arc::clone(database)),
        Ok(None) | Err(PolicyError::NoDatabase(_)) => split_policy(name).0,
        Err(error) => return Err(error.into()),
    };
    let argument = if identifier_is_valid(missing) { missing.to_owned() } else { format!("{missing:?}") };
    Err(Failure::new(Code::NoDatabase, format!("database {missing:?} does not exist: meridian db create {argument}")))
}

/// Cuts a text to at most `bytes_max` bytes, so that it fits into a message.
pub(crate) fn clip(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

#[cfg(test)]
mod tests {
    use meridian_env::real;

    use super::*;

    #[tokio::test]
    async fn a_client_is_not_blamed_for_the_clock_of_its_router() {
        let (_stop, stopping) = watch::channel(false);
        let env = real::env().expect("the real world");
        let router = RouterState::new(env.clone(), Config::default(), Cluster::connect(&env, Vec::new()), stopping);
        let sessions = std::cell::RefCell::new(Vec::new());
        let change = |id: RequestId, _| {
            sessions.borrow_mut().push(id.session);
            std::future::ready(Err::<(), _>(Failure::new(Code::TimeOutOfRange, "the session is from the future")))
        };
        let failure = router.with_own_id(change).await.expect_err("no node takes it");
        assert_eq!(failure.code, Code::NotReady, "{failure}");
        let [first, second] = sessions.into_inner()[..] else { panic!("it is tried twice") };
        assert_ne!(first, second, "the clock may be right by then, so the session is a new one");
    }
}
