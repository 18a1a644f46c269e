//! Finds the stored databases of a continuous query, and the first window that their retention has left whole. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_client::{Database, Map};
use meridian_language::ContinuousQuery;
use meridian_types::{Code, DatabaseId, Failure, PolicyError, Timestamp};

/// Longest time before its expiry at which a window is given up. The clocks of shards may be ahead by as much.
const EXPIRY_MARGIN_NANOS_MAX: i64 = 60 * 1_000_000_000;

/// The target and the sources of a query, by one map.
#[derive(Debug)]
pub(crate) struct QueryDatabases(Vec<Arc<Database>>);

impl QueryDatabases {
    /// Fails if a policy is missing, or would never hold a whole window.
    pub(crate) fn find(map: &Map, query: &ContinuousQuery) -> Result<Self, Failure> {
        let policies = query.source_policies().chain([query.target_policy()]);
        policies.map(|policy| find_one(map, query, policy)).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn ids(&self) -> BTreeSet<DatabaseId> {
        self.0.iter().map(|database| database.id).collect()
    }

    /// Returns the start of the first window that the sources have whole, and whose row the target keeps.
    pub(crate) fn first_window(&self, query: &ContinuousQuery, now: Timestamp) -> Timestamp {
        let kept = self.0.iter().map(|database| match database.retention.nanos() {
            0 => database.kept_from,
            retention => {
                let margin = EXPIRY_MARGIN_NANOS_MAX.min((retention - query.window_nanos()) / 4);
                now.saturating_add(margin - retention).max(database.kept_from)
            }
        });
        // A window that holds the first instant of all may begin before it.
        let kept = kept.fold(Timestamp::MIN.saturating_add(1), Timestamp::max);
        match query.window_around(kept) {
            (start, _) if start == kept => start,
            (_, end) => end,
        }
    }
}

fn find_one(map: &Map, query: &ContinuousQuery, (database, policy): (&str, &str)) -> Result<Arc<Database>, Failure> {
    // Only exact names count. Another spelling could come to mean the policy of another query, and so hide a cycle.
    let known = map.policies().0.get(database).ok_or_else(|| PolicyError::NoDatabase(database.to_owned()))?;
    let stored = known.get(policy).and_then(|policy| map.databases.get(&policy.stored_as));
    let stored = stored.ok_or_else(|| PolicyError::NoPolicy { database: database.into(), policy: policy.into() })?;
    if (1..=query.window_nanos()).contains(&stored.retention.nanos()) {
        let window = meridian_types::Duration::from_nanos(query.window_nanos()).unwrap_or_default();
        let text = format!(
            "windows of {window} must be shorter than the retention of {} of policy {policy:?} on {database:?}, or \
             they expire before they end: use shorter windows, or a longer retention",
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
            ("time(1d)", ["0", "2h"], None, Err(Code::BadQuery)),
        ] {
            assert_eq!(first_window(windows, retentions, kept_from), expected.map(String::from), "{windows}");
        }
    }
}
