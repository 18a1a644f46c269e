//! Checks the samples of a request, and adds the valid ones to the lists of their shards.

use std::sync::Arc;

use meridian_dialect::samples::{Sample, SampleBatch};
use meridian_types::{ClusterVersion, Failure, ShardId, Timestamp, ValueRef, metrics};

use super::Rows;
use crate::write::refused::RowError;
use crate::write::series_cache::{CachedSeries, SeriesCache, SeriesTable};
use crate::write::shard_samples::ShardSamples;
use crate::write::source::{Row, Series};

/// Samples for which the list of a shard has memory at first, at most.
const FIRST_CAPACITY_MAX: usize = 256;

impl Rows<'_> {
    /// Reads a batch, whose decoder has kept it within the limit on points.
    pub(super) fn read_samples(&mut self, cache: &SeriesCache, batch: &SampleBatch) -> Result<(), Failure> {
        let table = cache.table(&self.rules.database);
        let mut reader = cache.reader(&self.rules.database, &table);
        // All samples have the same field, so the check of one holds for the others of its scrape.
        let mut admitted: Option<(i64, Timestamp)> = None;
        for sent in batch.series() {
            reader.reserve(&mut self.held)?;
            let (series, position) = match reader.by_labels(sent.labels) {
                Ok(found) => found,
                Err(error) => {
                    let error = RowError::from(error);
                    (0..sent.samples.len()).for_each(|index| self.refuse(sent.number(index), &error));
                    continue;
                }
            };
            let place = position.filter(|_| self.rules.by_number).map(|position| (&table, position));
            for (index, &Sample { time_ms, value }) in sent.samples.iter().enumerate() {
                let (number, fields) = (sent.number(index), &[(metrics::VALUE_FIELD, ValueRef::F64(value))]);
                let (measurement, cached) = (metrics::MEASUREMENT, Series::Cached(&series));
                let row = |time| Row { measurement, series: cached, time: Some(time), fields, shape: 1 };
                let time_ns = time_ms.saturating_mul(metrics::NANOS_PER_MS).saturating_sub(sent.early_ns.into());
                let checked = || Timestamp::new(time_ns).map_err(|_| RowError::Millis(time_ms));
                if metrics::is_histogram(value) {
                    self.add_histogram(number, &series, checked(), sent.histogram(index).unwrap_or_default())?;
                    continue;
                }
                if admitted.is_some_and(|(known_ns, _)| known_ns == time_ns) {
                    self.count += 1;
                } else if let Ok(time) = checked() {
                    admitted = self.admit(number, &row(time))?.map(|time| (time_ns, time));
                } else {
                    self.refuse(number, &RowError::Millis(time_ms));
                    continue;
                }
                if let Some((_, time)) = admitted
                    && let Some(shard) = self.accepting_shard(number, &row(time), time)?
                {
                    self.samples_of(shard, &table, batch).push(&series, place, (time, value));
                }
            }
        }
        reader.finish();
        Ok(())
    }

    /// Adds a native histogram, as a row with two fields.
    fn add_histogram(
        &mut self,
        number: u64,
        series: &CachedSeries,
        time: Result<Timestamp, RowError>,
        text: &str,
    ) -> Result<(), Failure> {
        let error = match time {
            Err(error) => error,
            Ok(_) if self.rules.map.cluster_version() < ClusterVersion::V0_4 => RowError::EarlyHistogram,
            Ok(time) => {
                let marker = (metrics::VALUE_FIELD, ValueRef::F64(metrics::HISTOGRAM_MARKER));
                let fields = &[(metrics::HISTOGRAM_FIELD, ValueRef::Str(text)), marker];
                let (measurement, series) = (metrics::MEASUREMENT, Series::Cached(series));
                return self.add(number, &Row { measurement, series, time: Some(time), fields, shape: 2 });
            }
        };
        self.refuse(number, &error);
        Ok(())
    }

    #[inline]
    fn samples_of(&mut self, shard: ShardId, table: &Arc<SeriesTable>, batch: &SampleBatch) -> &mut ShardSamples {
        // The catalogue numbers the shards, so no client can provoke collisions.
        let hash = |shard: ShardId| u64::from(shard.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let entry = self.shards.samples.entry(hash(shard), |list| list.shard == shard, |list| hash(list.shard));
        let new = || ShardSamples::new(shard, Arc::clone(table), batch.sample_count().min(FIRST_CAPACITY_MAX));
        entry.or_insert_with(new).into_mut()
    }
}
