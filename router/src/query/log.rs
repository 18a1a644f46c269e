//! The query log of one router: its latest slow and failed queries in bounded memory, and optionally in a file. Nothing
//! here makes a query wait.

mod secrets; // removes passwords and tokens from texts

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use meridian_client::report::QueryRecord;
use meridian_client::{Cluster, Map};
use meridian_env::{Class, Env, Instant, run};
use meridian_proto::v1;
use meridian_types::{ALL_DATABASES, Failure, split_policy};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::secrets::without_secrets;
use super::QuerySummary;
use crate::auth::RequestContext;
use crate::clip::clip;
use crate::config::LiveConfig;
use crate::process::Process;

/// Queries that are kept of each kind. Quick failures are kept apart, or a broken client would push out the slow ones.
const KEPT_MAX: usize = 1_000;
/// Queries in an answer, unless the caller asks for another number.
const LISTED_DEFAULT: usize = 100;
/// Lines that may wait for the file. Further ones are dropped.
const UNWRITTEN_MAX: usize = 1_000;
const ERROR_BYTES_MAX: usize = 1 << 10;
/// Databases that are noted of one query. One that names more is shown to admins only.
const DATABASES_MAX: usize = 16;

/// See the module.
#[derive(Debug)]
pub(crate) struct QueryLog {
    env: Env,
    config: Arc<LiveConfig>,
    cluster: Cluster,
    router: OnceLock<String>,
    slow: Mutex<VecDeque<KeptQuery>>,
    failed: Mutex<VecDeque<KeptQuery>>,
    unwritten: Mutex<Vec<v1::LoggedQuery>>,
    has_unwritten: Notify,
}

#[derive(Debug)]
struct KeptQuery {
    query: v1::LoggedQuery,
    /// The databases that a caller must be able to read: those of the query, and others that its text names. `None` if
    /// they are too many.
    guarded_by: Option<BTreeSet<String>>,
}

/// The resources that a running query has used. Its driver adds to them.
#[derive(Default, Debug)]
pub(super) struct QueryUsage {
    pub(super) rows_read: AtomicU64,
    pub(super) bytes_read: Arc<AtomicU64>,
    pub(super) peak_memory_bytes: AtomicUsize,
    databases: Mutex<BTreeSet<String>>,
    /// An error that is part of the answer.
    pub(super) reported_failure: Mutex<Option<Failure>>,
}

/// A query that is under way. It is logged when this is dropped, and so also if its client leaves.
pub(super) struct ObservedQuery<'a> {
    log: &'a QueryLog,
    context: RequestContext,
    summary: QuerySummary,
    began: Instant,
    pub(super) usage: QueryUsage,
    /// Unset if the client has left.
    pub(super) outcome: OnceLock<Result<(), Failure>>,
}

impl QueryUsage {
    /// Notes a stored database, or whatever the query has named in its place.
    pub(super) fn note_database(&self, map: &Map, name: &str) {
        let (owner, mut databases) = (clip(map.policies().owner_of(name), 300), self.databases.lock());
        if !owner.is_empty() && databases.len() <= DATABASES_MAX && !databases.contains(owner) {
            databases.insert(owner.to_owned());
        }
    }
}

impl QueryLog {
    pub(super) fn new(process: &Process) -> Self {
        let Process { env, config, cluster, .. } = process.clone();
        let (router, slow, failed, unwritten, has_unwritten) = <_>::default();
        Self { env, config, cluster, router, slow, failed, unwritten, has_unwritten }
    }

    /// Sets the name by which entries tell this router from others.
    pub(crate) fn set_router(&self, name: &str) {
        self.router.get_or_init(|| name.to_owned());
    }

    pub(super) fn observe(&self, context: &RequestContext, summary: &QuerySummary) -> ObservedQuery<'_> {
        if context.span.trace().is_some() {
            context.name_span("query", summary.endpoint, &summary.database);
            context.span.record("db.query.text", &*without_secrets(&summary.text));
        }
        let (context, summary, began) = (context.clone(), summary.clone(), self.env.clock.now());
        ObservedQuery { log: self, context, summary, began, usage: QueryUsage::default(), outcome: OnceLock::new() }
    }

    /// Returns the queries that pass a filter, in its order.
    pub(crate) fn find(&self, filter: &v1::QueryFilter) -> Vec<v1::LoggedQuery> {
        let mut found = Vec::new();
        for kept in [&self.slow, &self.failed] {
            found.extend(kept.lock().iter().filter(|kept| kept.passes(filter)).map(|kept| kept.query.clone()));
        }
        keep_first_queries(&mut found, filter);
        if let Some(viewer) = &filter.viewer {
            found.iter_mut().for_each(|query| hide_from(viewer, query));
        }
        found
    }

    /// Writes new entries to the file, if there is one, for as long as it is polled.
    pub(crate) async fn append_to_file(&self) -> Infallible {
        let Some(file) = &self.env.telemetry.query_log else { std::future::pending::<!>().await };
        loop {
            self.has_unwritten.notified().await;
            let (file, queries) = (Arc::clone(file), std::mem::take(&mut *self.unwritten.lock()));
            let line = |query| serde_json::to_string(&QueryRecord::from(query)).expect("strings and numbers are JSON");
            run(&*self.env.work, Class::Serial, move || queries.into_iter().for_each(|query| file.write(&line(query))))
                .await;
        }
    }

    fn add(&self, query: KeptQuery, is_slow: bool) {
        if self.env.telemetry.query_log.is_some() {
            let mut unwritten = self.unwritten.lock();
            match unwritten.len() {
                UNWRITTEN_MAX.. => {
                    tracing::warn!("the file of the query log is written too slowly: a query is left out")
                }
                _ => unwritten.push(query.query.clone()),
            }
            self.has_unwritten.notify_one();
        }
        let mut kept = if is_slow { self.slow.lock() } else { self.failed.lock() };
        if kept.len() == KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back(query);
    }
}

impl Drop for ObservedQuery<'_> {
    fn drop(&mut self) {
        let Self { log, context, summary, usage, .. } = self;
        let (took, outcome) = (log.env.clock.now() - self.began, self.outcome.take());
        let failure = outcome.clone().and_then(Result::err).or(usage.reported_failure.get_mut().take());
        failure.iter().for_each(|failure| context.span.fail(failure));
        let is_slow = took >= log.config.slow_query_threshold();
        if !is_slow && failure.is_none() {
            return;
        }
        let map = log.cluster.map();
        usage.note_database(&map, &summary.database);
        let databases = std::mem::take(usage.databases.get_mut());
        let guarded_by = &databases | &named_databases(&map, &summary.text);
        let duration = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let token = context.caller.token.and_then(|hash| map.authentication().tokens.get(&hash));
        let text = without_secrets(&summary.text);
        // An error of syntax may quote a secret without the words that mark it.
        let error = failure.as_ref().filter(|_| text == *summary.text).map(|failure| &*failure.message);
        let query = v1::LoggedQuery {
            time: log.env.clock.wall().nanos().saturating_sub_unsigned(duration),
            duration,
            language: summary.endpoint.to_owned(),
            text,
            databases: databases.into_iter().collect(),
            token: token.map(|token| token.name.clone()).unwrap_or_default(),
            client: context.principal.to_string(),
            router: log.router.get().cloned().unwrap_or_default(),
            rows_read: *usage.rows_read.get_mut(),
            bytes_read: usage.bytes_read.load(Ordering::Relaxed),
            peak_memory_bytes: *usage.peak_memory_bytes.get_mut() as u64,
            outcome: match (&failure, outcome) {
                (Some(failure), _) => format!("{:?}", failure.code),
                (None, Some(_)) => "ok".to_owned(),
                (None, None) => "cancelled".to_owned(),
            },
            error: error.map(|message| without_secrets(clip(message, ERROR_BYTES_MAX))).unwrap_or_default(),
            trace: context.trace.as_ref().map(ToString::to_string).unwrap_or_default(),
        };
        log.add(KeptQuery { query, guarded_by: (guarded_by.len() <= DATABASES_MAX).then_some(guarded_by) }, is_slow);
    }
}

impl KeptQuery {
    fn passes(&self, filter: &v1::QueryFilter) -> bool {
        let query = &self.query;
        let is_visible = |viewer: &v1::QueryViewer| {
            let may_read = |database: &String| viewer.databases.contains(database);
            // Without a database, nothing tells whose business a query is.
            let is_attributed = !query.databases.is_empty() || query.token == viewer.token;
            viewer.databases.iter().any(|name| name == ALL_DATABASES)
                || is_attributed && self.guarded_by.as_ref().is_some_and(|all| all.iter().all(may_read))
        };
        filter.viewer.as_ref().is_none_or(is_visible)
            && (!filter.failed_only || query.outcome != "ok")
            && (filter.database.is_empty() || query.databases.iter().any(|one| one == split_policy(&filter.database).0))
            && filter.since.is_none_or(|since| query.time >= since)
            && filter.until.is_none_or(|until| query.time < until)
    }
}

/// Removes what only admins may see. A query that has not succeeded may be about any database, in any spelling.
fn hide_from(viewer: &v1::QueryViewer, query: &mut v1::LoggedQuery) {
    query.client.clear();
    if query.outcome != "ok" && query.token != viewer.token {
        (query.text, query.error) = <_>::default();
    }
}

/// Sorts queries as a filter asks, and keeps as many as it allows.
pub(crate) fn keep_first_queries(queries: &mut Vec<v1::LoggedQuery>, filter: &v1::QueryFilter) {
    queries.sort_by_key(|query| Reverse((if filter.slowest { query.duration } else { 0 }, query.time)));
    queries.truncate(if filter.limit == 0 { LISTED_DEFAULT } else { KEPT_MAX.min(filter.limit as usize) });
}

/// Returns the databases that a text names where InfluxQL, SQL or Flux take one. A statement may name one without
/// reading it, and these names are not for the readers of its first database.
fn named_databases(map: &Map, text: &str) -> BTreeSet<String> {
    let is_named = |name: &&String| {
        text.match_indices(name.as_str()).any(|(at, _)| {
            let (before, after) = (&text[..at], &text[at + name.len()..]);
            let is_word = !before.ends_with(|c: char| c.is_alphanumeric() || c == '_')
                && !after.starts_with(|c: char| c.is_alphanumeric() || c == '_');
            let word =
                before.trim_end_matches(['"', ' ', ':']).rsplit(|c: char| !c.is_alphabetic()).next().unwrap_or("");
            let follows_keyword = ["on", "database", "bucket"].iter().any(|keyword| word.eq_ignore_ascii_case(keyword));
            is_word && (follows_keyword || after.trim_start_matches('"').starts_with(['.', '/']))
        })
    };
    map.policies().0.keys().filter(is_named).cloned().collect()
}
