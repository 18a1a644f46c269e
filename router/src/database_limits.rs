//! Limits of a database that each router keeps for itself: points in a second, and queries at a time. Both are refused
//! as overload. The limit on series is kept by the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_client::Map;
use meridian_env::Instant;
use meridian_types::{Code, DatabaseLimits, Failure};
use parking_lot::Mutex;

/// Pause that a client is told to make while a database runs all its queries.
const QUERY_RETRY_AFTER_MS: u32 = 500;

/// The points that the databases with a limit have taken, by name.
#[derive(Debug, Default)]
pub(crate) struct PointRates(Mutex<BTreeMap<String, PointDebt>>);

/// The slots of the databases with a limit on queries, by name. Each running query holds a clone.
#[derive(Debug, Default)]
pub(crate) struct QuerySlots(Mutex<BTreeMap<String, QuerySlot>>);

/// Counts a query for its database until it is dropped.
#[derive(Clone, Debug)]
pub(crate) struct QuerySlot(Arc<str>);

/// Points that were taken ahead of the rate. A request of any size passes while they are less than one second's, so a
/// large one is not starved. Later ones wait until it is paid off.
#[derive(Clone, Copy, Debug)]
struct PointDebt {
    points: f64,
    at: Instant,
    per_second: u64,
}

impl PointRates {
    /// Counts the points of a write to `name`, or refuses it. With 0 points, only checks.
    pub(crate) fn admit_points(&self, map: &Map, name: &str, points: u64, now: Instant) -> Result<(), Failure> {
        self.count_points(map, name, now, |database, debt| {
            let seconds = debt.points / debt.per_second as f64 - 1.0;
            if seconds < 0.0 {
                debt.points += points as f64;
                return Ok(());
            }
            let text = format!(
                "database {database:?} is over its limit of {} points per second on this router: retry in \
                 {seconds:.1} s, or raise it with `meridian db alter --max-points-per-second`",
                debt.per_second
            );
            Err(Failure::new(Code::Overloaded, text).retry_after_ms(((seconds * 1e3) as u32).saturating_add(1)))
        })
    }

    /// Counts the points of a write that can no longer be refused.
    pub(crate) fn add_points(&self, map: &Map, name: &str, points: u64, now: Instant) {
        let _always_ok = self.count_points(map, name, now, |_, debt| {
            debt.points += points as f64;
            Ok(())
        });
    }

    fn count_points(
        &self,
        map: &Map,
        name: &str,
        now: Instant,
        count: impl FnOnce(&str, &mut PointDebt) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Some((database, DatabaseLimits { points_per_second: per_second @ 1.., .. })) = limits_of(map, name) else {
            return Ok(());
        };
        let mut debts = self.0.lock();
        if debts.get(database).is_none_or(|debt| debt.per_second != per_second) {
            debts.retain(|database, _| map.limits().contains_key(database));
            debts.insert(database.to_owned(), PointDebt { points: 0.0, at: now, per_second });
        }
        let debt = debts.get_mut(database).expect("it was just inserted");
        let paid = now.saturating_duration_since(debt.at).as_secs_f64() * per_second as f64;
        *debt = PointDebt { points: (debt.points - paid).max(0.0), at: now.max(debt.at), per_second };
        count(database, debt)
    }
}

impl QuerySlots {
    /// Counts a query that reads `name`, or refuses it. `held` has its slots, of which one for each database is enough.
    pub(crate) fn admit_query(&self, map: &Map, name: &str, held: &mut Vec<QuerySlot>) -> Result<(), Failure> {
        let Some((database, DatabaseLimits { queries: limit @ 1.., .. })) = limits_of(map, name) else { return Ok(()) };
        if held.iter().any(|slot| *slot.0 == *database) {
            return Ok(());
        }
        let mut queries = self.0.lock();
        queries.retain(|_, slot| slot.running() > 0);
        let slot = queries.entry(database.to_owned()).or_insert_with(|| QuerySlot(database.into()));
        if slot.running() < limit {
            held.push(slot.clone());
            return Ok(());
        }
        let text = format!(
            "database {database:?} is at its limit of {limit} concurrent queries on this router: retry later, or \
             raise it with `meridian db alter --max-queries`"
        );
        Err(Failure::new(Code::Overloaded, text).retry_after_ms(QUERY_RETRY_AFTER_MS))
    }
}

impl QuerySlot {
    fn running(&self) -> u64 {
        Arc::strong_count(&self.0) as u64 - 1
    }
}

/// Returns the database that `name` belongs to, if it has limits.
fn limits_of<'a>(map: &'a Map, name: &'a str) -> Option<(&'a str, DatabaseLimits)> {
    let database = (!map.limits().is_empty()).then(|| map.policies().owner_of(name))?;
    Some((database, *map.limits().get(database)?))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use meridian_proto::v1;

    use super::*;

    fn map(points_per_second: u64, queries: u64) -> Map {
        let databases =
            ["a", "a.week", "b"].map(|name| v1::Database { name: name.into(), ..Default::default() }).into();
        let policies = [("a", &["a", "a.week"][..]), ("b", &["b"])].map(|(database, stored)| v1::DatabasePolicies {
            database: database.into(),
            default_policy: database.into(),
            policies: stored
                .iter()
                .map(|name| v1::Policy { name: name.replace("a.", ""), stored_as: (*name).into() })
                .collect(),
        });
        let limits = vec![v1::DatabaseLimits { database: "a".into(), series: 0, points_per_second, queries }];
        let databases = Some(v1::DatabaseList { databases, policies: policies.into(), limits, ..Default::default() });
        Map::default().updated(v1::CatalogueUpdate { databases, ..Default::default() }).expect("valid")
    }

    #[test]
    fn requests_of_any_size_pass_at_the_rate() {
        let (map, start) = (map(1_000, 0), meridian_env::real::clock().now());
        for size in [1, 70, 1_000, 25_000] {
            let usage = PointRates::default();
            let times = (0..200_000).map(|step| start + Duration::from_micros(500 * step));
            let taken =
                times.filter(|now| usage.admit_points(&map, "a/week", size, *now).is_ok()).count() as u64 * size;
            assert!((100_000..=101_000 + size).contains(&taken), "{size}: {taken}");
            assert_eq!(usage.admit_points(&map, "b", size, start), Ok(()));
        }
    }

    #[test]
    fn a_refusal_says_when_to_retry_and_a_new_limit_forgets_the_debt() {
        let (usage, start) = (PointRates::default(), meridian_env::real::clock().now());
        usage.add_points(&map(10, 0), "a", 50, start);
        let failure = usage.admit_points(&map(10, 0), "a", 0, start).expect_err("five seconds are taken");
        assert_eq!((failure.code, failure.retry_after_ms), (Code::Overloaded, Some(4_001)));
        assert_eq!(usage.admit_points(&map(20, 0), "a", 0, start), Ok(()));
    }

    #[test]
    fn a_query_takes_one_slot_for_all_policies_of_a_database() {
        let (usage, map) = (QuerySlots::default(), map(0, 1));
        let [mut first, mut second] = [Vec::new(), Vec::new()];
        for name in ["a", "a.week", "b"] {
            assert_eq!(usage.admit_query(&map, name, &mut first), Ok(()));
        }
        assert!(usage.admit_query(&map, "a.week", &mut second).is_err());
        drop(first);
        assert_eq!(usage.admit_query(&map, "a", &mut second), Ok(()));
    }
}
