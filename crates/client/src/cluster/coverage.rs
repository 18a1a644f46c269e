//! Notices that the shards of a read were chosen by a map from before a resize, so that the answer would lack the
//! points after its border. A sealed shard reports its border with every read, but only the catalogue knows if that is
//! published.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Epoch, Failure, ShardId, TimeRange};

use super::Cluster;
use crate::cluster::map::{Database, Map};

/// The range of time that a read must cover, and the epochs by which its shards were chosen.
#[derive(Debug)]
pub(super) struct Coverage {
    database: DatabaseId,
    epochs: Arc<Vec<Epoch>>,
    range: TimeRange,
    /// True once a shard has reported a border that cuts the range, and that the epochs lack.
    has_unknown_border: AtomicBool,
}

impl Cluster {
    /// Returns a handle for reads of the shards that `database` has in `range`. Its scans and listings fail with
    /// [`Code::StaleCatalogue`] if a resize has added shards for that range. [`Cluster::map`] has them by then.
    #[must_use]
    pub fn covering(&self, database: &Database, range: TimeRange) -> Self {
        let epochs = Arc::clone(&database.epochs);
        let coverage = Coverage { database: database.id, epochs, range, has_unknown_border: AtomicBool::new(false) };
        Self { coverage: Some(Arc::new(coverage)), ..self.clone() }
    }

    /// Fails if the shards that have answered do not cover the range. With a staleness bound, a catalogue within it is
    /// enough: no write to a new shard is acknowledged before that is published.
    pub(crate) async fn check_coverage(&self, context: &Context) -> Result<(), Failure> {
        match &self.coverage {
            Some(coverage) if coverage.has_unknown_border.load(Ordering::Relaxed) => {
                coverage.check(&self.map())?;
                coverage.check(&*Box::pin(self.refresh(context)).await?)
            }
            _ => Ok(()),
        }
    }
}

impl Coverage {
    /// The only known border of a shard is the end of its epoch. Even that may have been withdrawn and set anew.
    pub(super) fn note_borders(&self, borders: &[v1::ShardBorder]) {
        for sealed in borders.iter().filter(|sealed| sealed.border < self.range.end().nanos()) {
            let shard = ShardId(sealed.shard);
            let mut others = self.epochs.iter().filter(|epoch| epoch.range.end().nanos() != sealed.border);
            if others.any(|epoch| epoch.table.shards().contains(&shard)) {
                tracing::debug!(%shard, border = sealed.border, "a read meets an unknown border");
                self.has_unknown_border.store(true, Ordering::Relaxed);
            }
        }
    }

    fn check(&self, map: &Map) -> Result<(), Failure> {
        let mut needed = epochs_of(map, self.database)?.iter().filter(|epoch| epoch.range.overlaps(self.range));
        // An epoch ends later than was known if the border after it has been withdrawn.
        let covers = |known: &Epoch, epoch: &Epoch| {
            known.id == epoch.id && known.range.end() >= epoch.range.end().min(self.range.end())
        };
        if needed.all(|epoch| self.epochs.iter().any(|known| covers(known, epoch))) {
            return Ok(());
        }
        Err(Failure::new(Code::StaleCatalogue, "the database has new shards since the query began: retry"))
    }
}

/// Returns the epochs of a database, oldest first.
pub(crate) fn epochs_of(map: &Map, database: DatabaseId) -> Result<&[Epoch], Failure> {
    let found = map.databases.values().find(|known| known.id == database);
    found.map(|found| &found.epochs[..]).ok_or_else(|| Failure::new(Code::NoDatabase, "the database was dropped"))
}

#[cfg(test)]
mod tests {
    use meridian_types::{SLOTS, Timestamp};

    use super::*;

    /// Returns a map whose epochs lie between these times. Epoch n has the one shard n.
    fn map(times: &[i64]) -> Map {
        let epochs = (1..).zip(times.windows(2)).map(|(id, ends)| v1::Epoch {
            id,
            range: Some(v1::TimeRange { start: ends[0], end: ends[1] }),
            slots: vec![id; SLOTS],
            ..Default::default()
        });
        let mut update = v1::CatalogueUpdate::default();
        update.epochs.get_or_insert_default().epochs.extend(epochs);
        update.databases.get_or_insert_default().databases.push(v1::Database::default());
        Map::default().updated(update).unwrap()
    }

    /// Returns the coverage of a read up to `end`, by a map that knows the border 100.
    fn coverage(end: i64) -> Coverage {
        let range = TimeRange::new(Timestamp::MIN, Timestamp::new(end).unwrap()).unwrap();
        let epochs = map(&[0, 100, 999]).epochs;
        Coverage { database: DatabaseId(0), epochs, range, has_unknown_border: AtomicBool::new(false) }
    }

    #[test]
    fn only_an_unknown_border_within_the_range_needs_the_catalogue() {
        for (end, shard, border, is_needed) in [(300, 1, 100, false), (200, 2, 200, false), (201, 2, 200, true)] {
            let coverage = coverage(end);
            coverage.note_borders(&[v1::ShardBorder { shard, border }]);
            assert_eq!(coverage.has_unknown_border.into_inner(), is_needed, "{end}, {border}");
        }
    }

    #[test]
    fn only_a_published_border_within_the_range_fails_the_read() {
        assert_eq!(coverage(300).check(&map(&[0, 100, 999])), Ok(()), "pending or lifted");
        assert_eq!(coverage(300).check(&map(&[0, 100, 300, 999])), Ok(()), "moved out of the range");
        assert_eq!(coverage(300).check(&map(&[0, 100, 299, 999])).unwrap_err().code, Code::StaleCatalogue);
    }

    #[test]
    fn a_withdrawn_border_fails_the_reads_that_it_affects() {
        assert_eq!(coverage(300).check(&map(&[0, 999])).unwrap_err().code, Code::StaleCatalogue);
        assert_eq!(coverage(100).check(&map(&[0, 999])), Ok(()));
        let before_the_border = coverage(90);
        before_the_border.note_borders(&[v1::ShardBorder { shard: 1, border: 50 }]);
        assert!(before_the_border.has_unknown_border.into_inner(), "the next resize has chosen an earlier one");
    }
}
