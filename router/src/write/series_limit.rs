//! Series that a shard refuses for a limit of their database or a node. The shard refuses a whole frame. The router
//! asks it which series are new, and sends the other rows again. It never does so for a request with a client's id,
//! whose retry must have the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use meridian_env::Context;
use meridian_frame::Frame;
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, SeriesKey, ShardId};

use super::WritePath;
use super::encoded_frame::EncodedFrame;
use super::refused::RowError;
use super::source::{Row, Series};

/// Series that one shard refuses.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct RefusedSeries {
    by_measurement: BTreeMap<String, BTreeSet<SeriesKey>>,
    /// Message of the shard, with the limit and the remedy.
    reason: String,
    /// Set if the reason passes, as a shortage of memory does.
    retry_after_ms: Option<u32>,
}

impl RefusedSeries {
    pub(super) fn extend(&mut self, other: &Self) {
        self.reason.clone_from(&other.reason);
        self.retry_after_ms = self.retry_after_ms.or(other.retry_after_ms);
        for (measurement, keys) in &other.by_measurement {
            self.by_measurement.entry(measurement.clone()).or_default().extend(keys.iter().cloned());
        }
    }

    /// Returns an error if the row is of one of these series.
    #[cold]
    pub(super) fn error_of(&self, row: &Row<'_>) -> Option<RowError> {
        let keys = self.by_measurement.get(row.measurement)?;
        let is_refused = match row.series {
            Series::Key(key) => keys.contains(key),
            Series::Cached(series) => keys.contains(&series.key()),
        };
        is_refused.then(|| RowError::NewSeries { reason: self.reason.clone(), retry_after_ms: self.retry_after_ms })
    }
}

impl WritePath {
    /// Asks a shard which series of these frames it refuses.
    pub(super) async fn refused_series(
        &self,
        context: &Context,
        (shard, database): (ShardId, DatabaseId),
        frames: Vec<EncodedFrame>,
        refusal: &Failure,
    ) -> Result<RefusedSeries, Failure> {
        let mut refused = RefusedSeries {
            by_measurement: BTreeMap::new(),
            reason: refusal.message.clone(),
            retry_after_ms: refusal.retry_after_ms,
        };
        for EncodedFrame { bytes, .. } in frames {
            let request = v1::RefusedSeriesRequest {
                shard: shard.0,
                database: database.0,
                frame: bytes.clone(),
                ..Default::default()
            };
            let positions = self.cluster.refused_series(context, request).await?.series;
            let frame = self.run_job(bytes.len(), move || Frame::check_shared(bytes)).await;
            let frame = frame.map_err(|error| Failure::new(Code::Internal, error.to_string()))?;
            let keyed = frame.keyed_series().zip(0..);
            for ((measurement, key), _) in keyed.filter(|(_, position)| positions.binary_search(position).is_ok()) {
                refused.by_measurement.entry(measurement.to_owned()).or_default().insert(key.clone());
            }
        }
        Ok(refused)
    }
}
