//! Chooses the shards that a query asks. If its conditions list the values of all tags that the database is sharded by,
//! these are only the owners of those values. Pure.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use meridian_client::Database;
use meridian_query::{MatchOp, Matcher, Plan};
use meridian_types::{SeriesKey, ShardId, Slot, TimeRange, metrics, slot_of};

/// Most combinations of values that are hashed for one query. With more, it asks all shards.
const SLOTS_MAX: usize = 256;

/// Returns the shards that may have rows of the `sources` inside `range`, ascending.
pub(super) fn shards_to_ask(database: &Database, sources: &[impl Borrow<Plan>], range: TimeRange) -> Vec<ShardId> {
    let Some(slots) = slots_of(database, sources).filter(|slots| !slots.is_empty()) else {
        return database.shards_in(range);
    };
    let epochs = database.epochs.iter().filter(|epoch| epoch.range.overlaps(range));
    let shards: BTreeSet<_> = epochs.flat_map(|epoch| slots.iter().map(|slot| epoch.table.shard(*slot))).collect();
    shards.into_iter().collect()
}

/// Returns the slots of all series that the sources may read, or `None` if they may have any.
fn slots_of(database: &Database, sources: &[impl Borrow<Plan>]) -> Option<Vec<Slot>> {
    let tags = database.shard_by.as_deref()?;
    let mut slots = Vec::new();
    for plan in sources.iter().map(Borrow::borrow) {
        let metric = plan.includes_metric.then_some((metrics::MEASUREMENT, Some(&plan.measurement)));
        for (measurement, name) in [(plan.measurement.as_str(), None)].into_iter().chain(metric) {
            for mut pairs in combinations(tags, &plan.matchers, name, SLOTS_MAX - slots.len())? {
                slots.push(slot_of(database.id, measurement, &SeriesKey::from_tags(&mut pairs).ok()?, None));
            }
        }
    }
    Some(slots)
}

/// Returns each way in which a series can have the `tags` and fulfil the matchers, unless there are more than `most`.
/// `name` is that of a metric, whose tag no matcher sees.
fn combinations<'a>(
    tags: &'a [String],
    matchers: &'a [Matcher],
    name: Option<&'a String>,
    most: usize,
) -> Option<Vec<Vec<(&'a str, &'a str)>>> {
    let mut all = vec![Vec::new()];
    for tag in tags {
        let name = name.filter(|_| tag == metrics::NAME_TAG).map(std::slice::from_ref);
        let values = name.or_else(|| listed_values(tag, matchers)).filter(|values| all.len() * values.len() <= most)?;
        // The empty value stands for series without the tag.
        let pairs = values.iter().map(|value| (!value.is_empty()).then_some((tag.as_str(), value.as_str())));
        all = pairs.flat_map(|pair| all.iter().map(move |some| some.iter().copied().chain(pair).collect())).collect();
    }
    Some(all)
}

/// Returns the shortest list of values of which the matchers demand one for a tag.
fn listed_values<'a>(tag: &str, matchers: &'a [Matcher]) -> Option<&'a [String]> {
    let demanding = matchers.iter().filter(|one| one.tag() == tag && matches!(one.op(), MatchOp::Eq | MatchOp::Re));
    demanding.filter_map(Matcher::texts).min_by_key(|values| values.len())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use meridian_types::{DatabaseId, Duration, Epoch, EpochId, FieldType, SLOTS, SlotTable, Timestamp};
    use proptest::prelude::*;

    use super::*;

    const TAGS: [&str; 3] = ["host", "zone", metrics::NAME_TAG];
    const VALUES: [&str; 4] = ["", "a", "b", "cpu"];

    fn at(nanos: i64) -> Timestamp {
        Timestamp::new(nanos).unwrap()
    }

    /// Returns a database with 61 shards before the time 100, and 64 others from then on.
    fn database(shard_by: &[&str]) -> Database {
        let epoch = |id, range: [Timestamp; 2], shards| Epoch {
            id: EpochId(id),
            range: TimeRange::new(range[0], range[1]).unwrap(),
            table: SlotTable::new((0..SLOTS as u32).map(|slot| ShardId(100 * id + slot % shards)).collect()).unwrap(),
        };
        Database {
            id: DatabaseId(1),
            name: "d".into(),
            shard_by: (!shard_by.is_empty()).then(|| shard_by.iter().map(|tag| (*tag).to_owned()).collect()),
            retention: Duration::default(),
            future: Duration::default(),
            kept_from: Timestamp::MIN,
            placement: String::new(),
            epochs: Arc::new(vec![epoch(1, [Timestamp::MIN, at(100)], 61), epoch(2, [at(100), Timestamp::END], 64)]),
        }
    }

    fn plan(matchers: &[(&str, MatchOp, &str)]) -> Plan {
        let matchers = matchers.iter().map(|(tag, op, value)| Matcher::new(*tag, *op, *value).unwrap());
        Plan::builder("cpu", TimeRange::ALL).fields([("v".into(), FieldType::F64)]).matchers(matchers).build().unwrap()
    }

    #[test]
    fn only_listed_values_of_all_sharding_tags_spare_shards() {
        let present = TimeRange::new(at(100), at(200)).unwrap();
        let asked = |tags: &[&str], matchers: &[_]| shards_to_ask(&database(tags), &[plan(matchers)], present).len();
        let host = ("host", MatchOp::Eq, "a");
        assert_eq!(asked(&["host"], &[host, ("zone", MatchOp::Re, "e.*")]), 1);
        assert_eq!(asked(&["host"], &[("host", MatchOp::Re, "a|b")]), 2);
        assert_eq!(asked(&["host"], &[("host", MatchOp::Re, "a|b"), host]), 1);
        assert_eq!(asked(&["host", "zone"], &[host, ("zone", MatchOp::Eq, "")]), 1);
        assert_eq!(asked(&["host", "zone"], &[host]), 64);
        assert_eq!(asked(&[], &[host]), 64);
        assert_eq!(asked(&["host"], &[("host", MatchOp::NotEq, "a")]), 64);
        assert_eq!(asked(&["host"], &[("host", MatchOp::Re, "a.*")]), 64);
        let many = (0..=SLOTS_MAX).map(|number| number.to_string()).collect::<Vec<_>>().join("|");
        assert_eq!(asked(&["host"], &[("host", MatchOp::Re, &many)]), 64);
        assert_eq!(shards_to_ask(&database(&["host"]), &[plan(&[host])], TimeRange::ALL).len(), 2, "one an epoch");
    }

    fn matcher() -> impl Strategy<Value = (&'static str, MatchOp, &'static str)> {
        let ops = vec![MatchOp::Eq, MatchOp::Eq, MatchOp::Re, MatchOp::Re, MatchOp::NotEq, MatchOp::NotRe];
        let values = [&VALUES[..], &["a|b", "a|", "a.*"]].concat();
        (prop::sample::select(&TAGS), prop::sample::select(ops), prop::sample::select(values))
    }

    proptest! {
        #[test]
        fn the_owner_of_every_series_that_a_source_reads_is_asked(
            shard_by in prop::sample::subsequence(&TAGS, 1..=2),
            sources in prop::collection::vec((prop::collection::vec(matcher(), 1..4), any::<bool>()), 1..3),
        ) {
            let database = database(&shard_by);
            let mut plans: Vec<_> = sources.iter().map(|(matchers, _)| plan(matchers)).collect();
            plans.iter_mut().zip(&sources).for_each(|(plan, (_, metric))| plan.includes_metric = *metric);
            let asked = shards_to_ask(&database, &plans, TimeRange::ALL);
            for choice in 0..64 {
                let pairs = (0..3).map(|tag| (TAGS[tag], VALUES[choice >> (2 * tag) & 3]));
                let key = SeriesKey::from_tags(&mut Vec::from_iter(pairs.filter(|pair| !pair.1.is_empty()))).unwrap();
                let own = plans.iter().any(|plan| plan.matchers.iter().all(|matcher| matcher.matches(&key)));
                let sees =
                    |one: &Matcher| one.matches_value(if one.tag() == TAGS[2] { "" } else { key.tag(one.tag()) });
                let metric = key.tag(TAGS[2]) == "cpu"
                    && plans.iter().any(|plan| plan.includes_metric && plan.matchers.iter().all(sees));
                for (measurement, is_read) in [("cpu", own), (metrics::MEASUREMENT, metric)] {
                    let owners = [99, 100].map(|time| database.shard_of(measurement, &key, at(time)).unwrap());
                    prop_assert!(!is_read || owners.iter().all(|owner| asked.contains(owner)), "{key:?}");
                }
            }
        }
    }
}
