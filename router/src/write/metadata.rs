//! Stores the descriptions of metric families. Senders repeat them all the time, so one is written only when it has
//! changed, or before the retention removes it. Nothing depends on the cache: without it, more rows are written.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::Database;
use meridian_dialect::samples::{MetricMetadata, SampleBatch};
use meridian_env::{Instant, Rng};
use meridian_proto::v1;
use meridian_types::metrics::{METADATA_FIELDS, METADATA_MEASUREMENT, METADATA_TAG};
use meridian_types::{Failure, Map, MapHasher, Set};
use parking_lot::RwLock;
use prost::Message;

use super::{FailedWrite, RequestIds, Source, WritePath};
use crate::auth::RequestContext;
use crate::clip::clip;
use crate::lookup::{DatabaseKey, database_in};

/// Age at which a description is written again.
const REFRESH_AFTER: Duration = Duration::from_hours(1);
/// After so many writes of a family without a pause, a change is written only when it is sent after one. Otherwise jobs
/// that disagree about a family would add a row with every request.
const BURST_MAX: u8 = 8;
const BURST_PAUSE: Duration = Duration::from_mins(1);
/// A description is written at least so often within the retention.
const WRITES_PER_RETENTION: u64 = 4;
/// Families in the cache, above which all are forgotten.
const ENTRIES_MAX: usize = if cfg!(test) { 100 } else { 200_000 };
/// Rows of one write.
const ROWS_MAX: usize = 2_000;

/// The descriptions that this router has stored, by seeded hashes.
#[derive(Debug)]
pub(crate) struct MetadataCache {
    hasher: MapHasher,
    /// By the hashes of family and database, so a database that is dropped and created again begins empty.
    stored: RwLock<Map<u64, StoredMetadata>>,
}

/// The last write of a family.
#[derive(Debug)]
struct StoredMetadata {
    description: u64,
    written_at: Instant,
    /// Number of writes since the last pause.
    burst: u8,
}

/// A description that must be written: its position in the batch, and its hashes.
#[derive(Clone, Copy, Debug)]
pub(super) struct DueMetadata {
    position: usize,
    family: u64,
    description: u64,
}

impl WritePath {
    /// Writes descriptions, and caches those that are stored. Returns the reason if some were refused.
    pub(super) async fn write_metadata(
        &self,
        context: &RequestContext,
        database: &str,
        batch: &SampleBatch,
        due: &[DueMetadata],
    ) -> Result<Option<Failure>, FailedWrite> {
        let mut refusal = None;
        for due in due.chunks(ROWS_MAX) {
            let metadata = due.iter().map(|one| batch.metadata(one.position));
            let mut held = self.budget.hold();
            held.add(metadata.clone().map(|one| one.name.len() + one.help.len() + one.unit.len()).sum())?;
            let rows: Vec<v1::Row> = metadata.map(row).collect();
            let source = Source::Rows { bytes: rows.iter().map(Message::encoded_len).sum(), rows: Arc::new(rows) };
            let before = database_in(&self.cluster.map(), database);
            let refused = self.write(context, database, source, RequestIds::Router).await?.refused;
            // The write may have created the database.
            if let Ok(database) = before.or_else(|_| database_in(&self.cluster.map(), database)) {
                let stored = due.iter().zip(0..).filter(|(_, number)| !refused.may_contain(*number));
                self.metadata_cache.record(&database, stored.map(|(one, _)| one), self.env.clock.now());
            }
            let first = refused.first().first().map(|first| {
                let name = String::from_utf8_lossy(batch.metadata(due[first.number as usize].position).name);
                Failure::new(first.code, format!("metadata of {:?}: {}", clip(&name, 64), first.reason))
            });
            refusal = refused.transient().cloned().or(refusal).or(first);
        }
        Ok(refusal)
    }
}

impl MetadataCache {
    pub(crate) fn new(rng: &Rng) -> Self {
        Self { hasher: MapHasher::seeded(rng.child("metadata").u64()), stored: RwLock::default() }
    }

    /// Returns the descriptions that must be written, at most one for each family. `database` is `None` if it does not
    /// exist yet.
    pub(super) fn due<'a>(
        &self,
        database: Option<&Database>,
        metadata: impl Iterator<Item = MetricMetadata<&'a [u8]>>,
        now: Instant,
    ) -> Vec<DueMetadata> {
        let hashed = metadata.enumerate().map(|(position, one)| DueMetadata {
            position,
            family: self.hasher.hash_one(one.name),
            description: self.hasher.hash_one(one),
        });
        let mut due: Vec<_> = hashed.collect();
        if let Some(database) = database {
            let salt = self.hasher.hash_one(DatabaseKey::of(database));
            let refresh_after = match database.retention.nanos().unsigned_abs() {
                0 => REFRESH_AFTER,
                nanos => REFRESH_AFTER.min(Duration::from_nanos(nanos / WRITES_PER_RETENTION)),
            };
            let stored = self.stored.read();
            due.retain(|one| {
                let Some(last) = stored.get(&(one.family ^ salt)) else { return true };
                let may_change = last.burst < BURST_MAX || now >= last.written_at + BURST_PAUSE;
                may_change && last.description != one.description || now >= last.written_at + refresh_after
            });
        }
        let mut families = Set::default();
        due.retain(|one| families.insert(one.family));
        due
    }

    fn record<'a>(&self, database: &Database, written: impl Iterator<Item = &'a DueMetadata>, now: Instant) {
        let salt = self.hasher.hash_one(DatabaseKey::of(database));
        let mut stored = self.stored.write();
        for one in written {
            if stored.len() >= ENTRIES_MAX {
                stored.clear();
            }
            let recent = stored.get(&(one.family ^ salt)).filter(|last| now < last.written_at + BURST_PAUSE);
            let burst = recent.map_or(1, |last| last.burst.saturating_add(1));
            stored.insert(one.family ^ salt, StoredMetadata { description: one.description, written_at: now, burst });
        }
    }
}

fn row(metadata: MetricMetadata<&[u8]>) -> v1::Row {
    let texts = [metadata.help, metadata.metric_type.as_bytes(), metadata.unit];
    let fields = METADATA_FIELDS.into_iter().zip(texts).map(|(name, text)| v1::Field {
        name: name.into(),
        value: Some(v1::field::Value::Text(String::from_utf8_lossy(text).into())),
    });
    v1::Row {
        measurement: METADATA_MEASUREMENT.into(),
        tags: vec![v1::Tag { key: METADATA_TAG.into(), value: String::from_utf8_lossy(metadata.name).into() }],
        time: None,
        fields: fields.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database(id: u32, retention_seconds: i64) -> Database {
        let retention = retention_seconds * 1_000_000_000;
        Database::try_from(v1::Database { id, name: "d".into(), retention, ..Default::default() }).expect("valid")
    }

    fn described(help: &str) -> impl Iterator<Item = MetricMetadata<&[u8]>> {
        [MetricMetadata { name: &b"up"[..], metric_type: "gauge", help: help.as_bytes(), unit: b"" }; 2].into_iter()
    }

    #[tokio::test]
    async fn a_description_is_due_until_it_is_stored_and_then_when_it_changes_or_ages() {
        let cache = MetadataCache::new(&Rng::from_seed(7));
        let start = meridian_env::real::env().expect("the real world").clock.now();
        for (database, help, seconds, expected) in [
            (database(1, 0), "a", 0, 1),
            (database(1, 0), "a", 3_599, 0),
            (database(1, 0), "a", 3_600, 1),
            (database(1, 0), "b", 3_601, 1),
            (database(1, 0), "a", 3_601, 1),
            (database(1, 0), "b", 3_601, 1),
            (database(1, 0), "a", 3_601, 1),
            (database(1, 0), "b", 3_601, 1),
            (database(1, 0), "a", 3_601, 1),
            (database(1, 0), "b", 3_601, 1),
            (database(1, 0), "a", 3_660, 0),
            (database(1, 0), "a", 3_661, 1),
            (database(2, 40), "a", 3_660, 1),
            (database(2, 40), "a", 3_669, 0),
            (database(2, 40), "a", 3_670, 1),
        ] {
            let now = start + Duration::from_secs(seconds);
            let [failed, due] = [(); 2].map(|()| cache.due(Some(&database), described(help), now));
            assert_eq!([failed.len(), due.len()], [expected; 2], "{help} at {seconds}");
            cache.record(&database, due.iter(), now);
        }
        for id in 0..2 * ENTRIES_MAX as u32 {
            cache.record(&database(id + 1, 0), cache.due(None, described("a"), start).iter(), start);
            assert!(cache.stored.read().len() <= ENTRIES_MAX);
        }
    }
}
