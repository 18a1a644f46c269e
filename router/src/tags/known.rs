//! Cache of names that are known to be tags, so that checking them again costs no call.
//!
//! A name that is not in the cache may still be a tag: other routers write too, and the cache forgets names when it is
//! full.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::RwLock;

use crate::lookup::DatabaseKey;

/// Limit on the bytes of the cached names. When it is reached, the cache is emptied, and fills again with the names in
/// use.
const BYTES_MAX: usize = if cfg!(test) { 64 } else { 1 << 20 };

/// Cache of the known tags of all databases.
#[derive(Default, Debug)]
pub(crate) struct KnownTags(RwLock<TagNames>);

/// Names of tags, by database and measurement.
#[derive(Default, Debug)]
struct TagNames {
    tags: BTreeMap<DatabaseKey, BTreeMap<String, BTreeSet<String>>>,
    bytes: usize,
}

impl KnownTags {
    /// Returns the names that are not in the cache. Without a measurement, these are all, since the cache is by
    /// measurement.
    pub(super) fn unknown<'a>(
        &self,
        database: DatabaseKey,
        measurement: Option<&str>,
        names: impl Iterator<Item = &'a str>,
    ) -> BTreeSet<String> {
        let known = self.0.read();
        let tags = measurement.and_then(|measurement| known.tags.get(&database)?.get(measurement));
        names.filter(|name| tags.is_none_or(|tags| !tags.contains(*name))).map(str::to_owned).collect()
    }

    /// Adds names that are tags of the measurement.
    pub(super) fn remember(&self, database: DatabaseKey, measurement: &str, names: &BTreeSet<String>) {
        let bytes = names.iter().map(|name| name.len() + measurement.len()).sum::<usize>();
        if names.is_empty() || bytes > BYTES_MAX {
            return;
        }
        let mut known = self.0.write();
        if known.bytes + bytes > BYTES_MAX {
            *known = TagNames::default();
        }
        known.bytes += bytes;
        let tags = known.tags.entry(database).or_default().entry(measurement.to_owned()).or_default();
        tags.extend(names.iter().cloned());
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::DatabaseId;

    use super::*;

    const D1: DatabaseKey = DatabaseKey(DatabaseId(1), None);

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn only_what_was_seen_of_the_measurement_is_known() {
        let known = KnownTags::default();
        let unknown = |database, measurement| known.unknown(database, measurement, ["host", "az"].into_iter());
        assert_eq!(unknown(D1, Some("cpu")), set(&["host", "az"]));
        known.remember(D1, "cpu", &set(&["host"]));
        assert_eq!(unknown(D1, Some("cpu")), set(&["az"]));
        for (database, measurement) in [(D1, Some("mem")), (D1, None), (DatabaseKey(DatabaseId(2), None), Some("cpu"))]
        {
            assert_eq!(unknown(database, measurement), set(&["host", "az"]), "{measurement:?}");
        }
    }

    #[test]
    fn names_take_no_more_than_their_room() {
        let known = KnownTags::default();
        for at in 0..100 {
            let name = format!("tag{at}");
            known.remember(D1, "cpu", &set(&[&name]));
            assert!(known.unknown(D1, Some("cpu"), [&*name].into_iter()).is_empty(), "the newest is known");
            assert!(known.0.read().bytes <= BYTES_MAX);
        }
        known.remember(D1, "cpu", &set(&[&"x".repeat(BYTES_MAX)]));
        assert!(
            !known.unknown(D1, Some("cpu"), ["tag99"].into_iter()).contains("tag99"),
            "what never fits drives nothing out"
        );
    }
}
