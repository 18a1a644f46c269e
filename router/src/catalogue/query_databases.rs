//! Finds the stored databases of a continuous query, and the first window that their retention has left whole. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_client::{Database, Map};
use meridian_influxql::ContinuousQuery;
use meridian_types::{Code, DatabaseId, Failure, PolicyError, Timestamp, metrics};

/// Longest time before its expiry at which a window is given up. The clocks of shards may be ahead by as much.
const EXPIRY_MARGIN_NANOS_MAX: i64 = 60 * 1_000_000_000;

/// Time between two runs of the open window, if its row expires when the window ends.
const OPEN_WINDOW_RESAMPLE_NANOS: i64 = 60 * 1_000_000_000;

/// The target and the sources of a query, by one map.
#[derive(Debug)]
pub(crate) struct QueryDatabases {
    sources: Vec<Arc<Database>>,
    target: Arc<Database>,
}

impl QueryDatabases {
    /// Fails if a policy is missing or would never hold a whole window, or if another query may write the same points.
    pub(crate) fn find(map: &Map, query: &ContinuousQuery) -> Result<Self, Failure> {
        let mut sources = Vec::new();
        for policy in query.source_policies() {
            let source = find_one(map, policy, read_nanos(query).saturating_add(1))?;
            check_separating_tags(map, query, policy, &source)?;
            sources.push(source);
        }
        Ok(Self { sources, target: find_one(map, query.target_policy(), query.window_nanos())? })
    }

    pub(crate) fn ids(&self) -> BTreeSet<DatabaseId> {
        self.sources.iter().chain([&self.target]).map(|database| database.id).collect()
    }

    pub(crate) fn target(&self) -> &Arc<Database> {
        &self.target
    }

    /// True if the query may read a measurement of a database, or with `None` any of them.
    pub(crate) fn reads(&self, query: &ContinuousQuery, database: DatabaseId, measurement: Option<&str>) -> bool {
        // Any name that a query reads may be that of a metric.
        let name = measurement.filter(|name| *name != metrics::MEASUREMENT);
        let mut sources = query.source_policies().zip(&self.sources);
        sources.any(|(policy, source)| source.id == database && query.reads(policy, name))
    }

    /// Returns the start of the first window of whose inputs no retention by selector and no thinning has taken rows.
    pub(crate) fn first_intact_window(&self, map: &Map, query: &ContinuousQuery, now: Timestamp) -> Timestamp {
        let mut cut = None;
        for ((database, _), source) in query.source_policies().zip(&self.sources) {
            let rules = map.series_settings(source.id).into_iter().flat_map(|settings| &settings.retention);
            let has_metrics = map.fields(source.id, metrics::MEASUREMENT).is_some();
            let thinning = map.metric_settings().get(database).filter(|_| has_metrics);
            let thinned = thinning.iter().flat_map(|settings| settings.thinning.all()).map(|(age, _)| age.nanos());
            cut = cut.max(rules.map(|rule| rule.age).chain(thinned).min().map(|age| now.saturating_add(-age)));
        }
        // One more, for the rows that an integral or a fill takes from the window before.
        cut.map_or(Timestamp::MIN, |cut| {
            query.windows_behind(query.window_around(cut).1, query.look_back_windows() + 1)
        })
    }

    /// Returns the number of fields in the measurements that the query reads.
    pub(crate) fn source_fields(&self, map: &Map, query: &ContinuousQuery) -> usize {
        let of_source = |(policy, source): (_, &Arc<Database>)| {
            let read = map.measurements(source.id).filter(|(name, _)| query.reads(policy, Some(name)));
            read.map(|(_, fields)| fields.len()).sum::<usize>()
        };
        query.source_policies().zip(&self.sources).map(of_source).sum()
    }

    /// Returns the time between two runs of the open window, if that is computed at all.
    pub(crate) fn resample_nanos(&self, query: &ContinuousQuery) -> Option<i64> {
        let expires_at_end = self.target.retention.nanos() == query.window_nanos();
        query.resample_nanos().or(expires_at_end.then_some(OPEN_WINDOW_RESAMPLE_NANOS))
    }

    /// Returns the start of the first window whose rows the sources have whole, and whose row the target keeps.
    pub(crate) fn first_window(&self, query: &ContinuousQuery, now: Timestamp) -> Timestamp {
        let first_of = |database: &Database, needed_nanos: i64| {
            let kept = match database.retention.nanos() {
                0 => database.kept_from,
                retention => {
                    let room = if retention > needed_nanos { retention - needed_nanos } else { retention };
                    now.saturating_add(EXPIRY_MARGIN_NANOS_MAX.min(room / 4) - retention).max(database.kept_from)
                }
            };
            // A window that holds the first instant of all may begin before it.
            let kept = kept.max(Timestamp::MIN.saturating_add(1));
            match query.window_around(kept) {
                (start, _) if start == kept => start,
                (_, end) => end,
            }
        };
        let whole = self.sources.iter().map(|source| first_of(source, read_nanos(query))).max();
        let whole = whole.map_or(Timestamp::MIN, |start| query.windows_behind(start, query.look_back_windows()));
        whole.max(first_of(&self.target, query.window_nanos()))
    }

    /// Returns the measurements that the query reads, and of which its target may have points.
    pub(crate) fn sources_with_points(&self, map: &Map, query: &ContinuousQuery) -> BTreeSet<String> {
        let stored = query.source_policies().zip(&self.sources).flat_map(|(policy, source)| {
            let names = map.measurements(source.id).map(|(name, _)| name.as_str());
            names.filter(move |name| query.reads(policy, Some(name)))
        });
        // A metric is read by its name, but is no measurement of the map.
        let all = stored.chain(query.named_sources());
        all.filter(|name| map.fields(self.target.id, query.target_of(name)).is_some()).map(str::to_owned).collect()
    }
}

/// Returns the length of the time whose rows one window depends on.
fn read_nanos(query: &ContinuousQuery) -> i64 {
    query.window_nanos().saturating_mul(query.look_back_windows() as i64 + 1)
}

fn check_separating_tags(
    map: &Map,
    query: &ContinuousQuery,
    policy: (&str, &str),
    source: &Database,
) -> Result<(), Failure> {
    for tag in query.separating_tags() {
        let mut measurements = map.measurements(source.id);
        if let Some((name, _)) =
            measurements.find(|(name, fields)| fields.contains_key(tag) && query.reads(policy, Some(name)))
        {
            let text = format!(
                "{tag:?} is a field of {name:?}, so another continuous query could write the same points: name the \
                 fields differently by AS"
            );
            return Err(Failure::new(Code::BadQuery, text));
        }
    }
    Ok(())
}

/// Finds a policy, which must keep its rows for at least `nanos`.
fn find_one(map: &Map, (database, policy): (&str, &str), nanos: i64) -> Result<Arc<Database>, Failure> {
    // Only exact names count. Another spelling could come to mean the policy of another query, and so hide a cycle.
    let known = map.policies().0.get(database).ok_or_else(|| PolicyError::NoDatabase(database.to_owned()))?;
    let stored = known.get(policy).and_then(|policy| map.databases.get(&policy.stored_as));
    let stored = stored.ok_or_else(|| PolicyError::NoPolicy { database: database.into(), policy: policy.into() })?;
    if (1..nanos).contains(&stored.retention.nanos()) {
        let needed = meridian_types::Duration::from_nanos(nanos / 1_000 * 1_000).unwrap_or_default();
        let text = format!(
            "a window depends on the rows of {needed}, which must be shorter than the retention of {} of policy \
             {policy:?} on {database:?}, or they expire before it ends: use shorter windows, or a longer retention",
            stored.retention
        );
        return Err(Failure::new(Code::BadQuery, text));
    }
    Ok(Arc::clone(stored))
}

#[cfg(test)]
mod tests {
    use meridian_proto::v1;
    use meridian_types::{parse_duration, parse_time};

    use super::*;

    /// Returns the first window at 2026-03-30T12:00:00Z, with these retentions of source and target.
    fn first_window(windows: &str, retentions: [&str; 2], kept_from: Option<&str>) -> Result<String, Code> {
        let time = |text| parse_time(text, Timestamp::default()).unwrap();
        let databases = ["d", "d.year"].into_iter().zip(retentions).map(|(name, retention)| v1::Database {
            name: name.into(),
            retention: parse_duration(retention).unwrap().nanos(),
            kept_from: kept_from.map(|text| time(text).nanos()),
            ..<_>::default()
        });
        let databases = Some(v1::DatabaseList { databases: databases.collect(), ..<_>::default() });
        let map = Map::default().updated(v1::CatalogueUpdate { databases, ..<_>::default() }).unwrap();
        let select = format!("SELECT sum(v) INTO d.year.m FROM d.autogen.m GROUP BY {windows}");
        let query = ContinuousQuery::parse(&format!("CREATE CONTINUOUS QUERY q ON d BEGIN {select} END")).unwrap();
        let databases = QueryDatabases::find(&map, &query).map_err(|failure| failure.code)?;
        Ok(databases.first_window(&query, time("2026-03-30T12:00:00Z")).to_string())
    }

    #[test]
    fn no_window_is_computed_that_a_retention_has_cut_or_is_about_to() {
        for (windows, retentions, kept_from, expected) in [
            ("time(1h)", ["3h", "0"], None, Ok("2026-03-30T10:00:00Z")),
            ("time(1h)", ["182m", "0"], None, Ok("2026-03-30T09:00:00Z")),
            ("time(1h)", ["0", "3h"], None, Ok("2026-03-30T10:00:00Z")),
            ("time(1s)", ["9s", "0"], None, Ok("2026-03-30T11:59:53Z")),
            ("time(1h)", ["0", "0"], Some("2026-01-01T00:30:00Z"), Ok("2026-01-01T01:00:00Z")),
            ("time(1d) tz('Europe/Berlin')", ["2d", "0"], None, Ok("2026-03-28T23:00:00Z")),
            ("time(1w)", ["0", "0"], None, Ok("1678-01-06T00:00:00Z")),
            ("time(1h)", ["1h", "0"], None, Err(Code::BadQuery)),
            ("time(1d)", ["0", "1d"], None, Ok("2026-03-30T00:00:00Z")),
            ("time(1d)", ["0", "2h"], None, Err(Code::BadQuery)),
        ] {
            assert_eq!(first_window(windows, retentions, kept_from), expected.map(String::from), "{windows}");
        }
    }
}
