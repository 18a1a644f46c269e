//! Keeps continuous queries from computing again the windows that a trim is about to cut. A trim is a delete that takes
//! the oldest rows of some series. A run asks for the newest map before each write, so none that has seen the delete
//! can write these windows.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use meridian_client::{ChangedRanges, Database, Map};
use meridian_env::{Class, Context, run};
use meridian_influxql::ContinuousQuery;
use meridian_language::may_be_metric;
use meridian_proto::v1;
use meridian_query::{Matcher, Plan, Selection};
use meridian_types::metrics::VALUE_FIELD;
use meridian_types::{
    ClusterVersion, Code, ContinuousQueryId, Failure, FieldType, ProtectedRange, ProtectedWindows, TimeRange, Timestamp,
};
use parking_lot::Mutex;

use super::CatalogueService;

/// Measurements whose series are listed by one call.
const LISTED_AT_ONCE: usize = 16;

/// Runs queries to find the windows that depend on some rows.
pub(crate) trait GapSearch: Send + Sync {
    /// Returns the windows behind gaps that a trim is about to cut, as far as the shards tell in time.
    fn cut_behind_gaps<'a>(
        self: Arc<Self>,
        context: &'a Context,
        query: &'a Arc<ContinuousQuery>,
        delete: &'a Selection,
        cut: TimeRange,
    ) -> BoxFuture<'a, Vec<TimeRange>>;
}

/// A query whose windows a delete would cut, if it is a trim.
struct AffectedQuery {
    id: ContinuousQueryId,
    query: Arc<ContinuousQuery>,
    /// The measurements that it reads, and that the delete covers.
    sources: BTreeSet<String>,
}

impl CatalogueService {
    /// Records the windows that a delete cuts, if it is a trim. It counts as one if the shards do not tell in time.
    pub(crate) async fn protect_rollups(
        &self,
        context: &Context,
        database: &Database,
        delete: &Selection,
    ) -> Result<(), Failure> {
        let (map, now) = (self.cluster.map(), self.env.clock.wall());
        if map.continuous_queries().is_empty() || map.cluster_version() < ClusterVersion::V0_4 {
            return Ok(());
        }
        let (stored, asked) = (database.clone(), delete.clone());
        let mut affected = run(&*self.env.work, Class::LongScan, move || affected_by(&map, &stored, &asked, now)).await;
        // The delete itself needs the other half of the time.
        let half = context.deadline.saturating_duration_since(self.env.clock.now()) / 2;
        let looking = &Context { deadline: self.env.clock.now() + half, ..context.clone() };
        let mut sources: Vec<_> =
            BTreeSet::from_iter(affected.iter().flat_map(|one| one.sources.clone())).into_iter().collect();
        if has_start(delete) {
            sources = self.trimmed(looking, database, delete, &sources).await.unwrap_or(sources);
            affected.retain(|one| sources.iter().any(|name| one.sources.contains(name)));
        }
        // A series that is deleted up to the present has no part in the windows before and after its rows.
        let reaches_present = |one: &AffectedQuery| delete.range.end() > one.query.window_around(now).0;
        let span = match affected.iter().any(reaches_present) {
            true => self.span_of_rows(looking, database, delete, &sources).await.unwrap_or(Some(delete.range)),
            false => None,
        };
        let (mut cut, mut added) = (Vec::new(), Vec::new());
        for one in &affected {
            let rows = if reaches_present(one) { span } else { Some(delete.range) };
            let Some(nearest) = rows.and_then(|rows| one.query.cut_by(delete, rows, now)) else { continue };
            let behind_gaps = match self.gaps.get().and_then(Weak::upgrade) {
                Some(search) => search.cut_behind_gaps(looking, &one.query, delete, nearest.range).await,
                None => Vec::new(),
            };
            // With the same series, the next trim absorbs these ranges.
            let all = behind_gaps.into_iter().chain([nearest.range]);
            let ranges = Vec::from_iter(all.map(|range| ProtectedRange { range, series: nearest.series.clone() }));
            cut.extend(ranges.iter().map(|protected| (one.id, protected.range)));
            added.push((one.id, &ProtectedWindows { has_existing: false, ranges }).into());
        }
        if !cut.is_empty() && self.cluster.map().cluster_version() >= ClusterVersion::V0_5 {
            Box::pin(self.wait_for_rollups(looking, database, &cut)).await?;
        }
        if added.is_empty() { Ok(()) } else { self.cluster.protect_windows(context, added).await }
    }

    /// Returns the measurements in which a series has rows that the delete covers, and none before these.
    async fn trimmed(
        &self,
        context: &Context,
        database: &Database,
        delete: &Selection,
        measurements: &[String],
    ) -> Result<Vec<String>, Failure> {
        let before = TimeRange::new(Timestamp::MIN, delete.range.start()).unwrap_or(TimeRange::ALL);
        let shards = database.shards_in(TimeRange::new(Timestamp::MIN, delete.range.end()).unwrap_or(TimeRange::ALL));
        let (mut trimmed, held) = (Vec::new(), Mutex::new(self.budget.hold()));
        for names in measurements.chunks(LISTED_AT_ONCE) {
            let lists = names.iter().flat_map(|name| [delete.range, before].map(|range| series(name, delete, range)));
            let (lists, check) = (lists.collect::<Result<_, _>>()?, |bytes| held.lock().grow_to(bytes));
            let (found, _) = Box::pin(self.cluster.name_lists(context, &shards, database.id, lists, &check)).await?;
            let pairs = names.iter().zip(found.as_chunks().0);
            trimmed.extend(pairs.filter(|(_, [cut, older])| !cut.is_subset(older)).map(|(name, _)| name.clone()));
        }
        Ok(trimmed)
    }

    /// Returns the time from the first to the last row that the delete covers, if it covers any.
    async fn span_of_rows(
        &self,
        context: &Context,
        database: &Database,
        delete: &Selection,
        measurements: &[String],
    ) -> Result<Option<TimeRange>, Failure> {
        let (matchers, mut times) = (Vec::from_iter(delete.matchers.iter().map(to_wire)), BTreeSet::new());
        for name in measurements {
            let counted =
                Box::pin(self.cluster.count(context, database.id, (name, &matchers), Some(delete.range))).await?;
            times.extend([counted.first, counted.last].into_iter().flatten().flat_map(Timestamp::new));
        }
        Ok(times
            .first()
            .zip(times.last())
            .and_then(|(first, last)| TimeRange::new(*first, last.saturating_add(1)).ok()))
    }
}

/// Returns the deletes among some changes that may not be trims.
pub(crate) fn changing_deletes(changed: &ChangedRanges) -> impl Iterator<Item = Selection> {
    changed.deletes.iter().filter_map(|bytes| Selection::decode(bytes).ok()).filter(has_start)
}

/// Clients of InfluxDB 2 must name a start, and many name 1970 for all earlier time.
fn has_start(delete: &Selection) -> bool {
    delete.range.start() > Timestamp::default()
}

fn affected_by(map: &Map, database: &Database, delete: &Selection, now: Timestamp) -> Vec<AffectedQuery> {
    let affected = map.continuous_queries().iter().filter_map(|(id, definition)| {
        let query = ContinuousQuery::parse(&definition.statement).ok()?;
        query.cut_by(delete, delete.range, now)?;
        let is_stored = |(name, policy): &(&str, &str)| map.policies().resolve(name, policy) == Ok(&*database.name);
        let policy = query.source_policies().find(is_stored)?;
        // A metric is read by its name, but is no measurement of the map.
        let names = map.measurements(database.id).map(|(name, _)| name.as_str()).chain(query.named_sources());
        let names = names.chain(delete.measurement.as_deref());
        let read = names.filter(|name| delete.is_of(name) && query.reads(policy, Some(name)));
        let sources: BTreeSet<_> = read.map(str::to_owned).collect();
        (!sources.is_empty()).then_some(AffectedQuery { id: *id, query: Arc::new(query), sources })
    });
    affected.collect()
}

/// Asks for the series of a measurement that fulfil the conditions of a delete, and have rows in a range.
fn series(measurement: &str, delete: &Selection, range: TimeRange) -> Result<v1::NameList, Failure> {
    // A plan has no lists of values, so one becomes a pattern.
    let in_plan = |matcher: &Matcher| match matcher.texts() {
        Some(texts) if texts.len() != 1 => Matcher::one_of(matcher.tag(), texts.iter().map(String::as_str)),
        _ => Some(matcher.clone()),
    };
    let matchers: Option<Vec<_>> = delete.matchers.iter().map(in_plan).collect();
    let matchers = matchers.ok_or_else(|| Failure::new(Code::OverLimit, "the delete lists too many tag values"))?;
    // For a list of series any field will do.
    let plan = Plan::builder(measurement, range)
        .fields([(VALUE_FIELD.to_owned(), FieldType::F64)])
        .include_metric(may_be_metric(measurement))
        .matchers(matchers)
        .build()
        .map_err(|error| Failure::new(error.code(), error.to_string()))?;
    Ok(v1::NameList { plan: plan.encode().into(), of: v1::NamesOf::Series.into(), ..Default::default() })
}

/// Converts a condition of a delete. The wire has no lists of values, so one becomes a pattern.
fn to_wire(matcher: &Matcher) -> v1::Matcher {
    let escaped = |text: &String| String::from_iter(text.chars().map(|c| format!("\\x{{{:x}}}", u32::from(c))));
    let (op, value) = match matcher.texts() {
        Some(texts) if texts.len() != 1 => {
            (v1::MatchOp::Re as i32, Vec::from_iter(texts.iter().map(escaped)).join("|"))
        }
        _ => (matcher.op() as i32, matcher.value().to_owned()),
    };
    v1::Matcher { tag: matcher.tag().to_owned(), op, value }
}
