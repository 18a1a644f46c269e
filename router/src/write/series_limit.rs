//! Series that a shard refuses because their database is at its limit. The shard refuses a whole frame. The router asks
//! it which series are new, and sends the other rows again. It never does so for a request with a client's id, whose
//! retry must have the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use meridian_env::Context;
use meridian_frame::Frame;
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, SeriesKey, ShardId};

use super::shard_batch::EncodedFrame;
use super::source::{Row, Series};
use crate::state::RouterState;

/// Series that one shard refuses, by measurement.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct RefusedSeries(BTreeMap<String, BTreeSet<SeriesKey>>);

impl RefusedSeries {
    pub(super) fn extend(&mut self, other: &Self) {
        for (measurement, keys) in &other.0 {
            self.0.entry(measurement.clone()).or_default().extend(keys.iter().cloned());
        }
    }

    /// True if the row is of one of these series.
    pub(super) fn has(&self, row: &Row<'_>) -> bool {
        self.0.get(row.measurement).is_some_and(|keys| match row.series {
            Series::Key(key) => keys.contains(key),
            Series::Cached(series) => keys.contains(&series.key()),
        })
    }
}

impl RouterState {
    /// Asks a shard which series of these frames it refuses.
    pub(super) async fn refused_series(
        &self,
        context: &Context,
        (shard, database): (ShardId, DatabaseId),
        frames: Vec<EncodedFrame>,
    ) -> Result<RefusedSeries, Failure> {
        let mut refused = RefusedSeries::default();
        for EncodedFrame { bytes, .. } in frames {
            let request = v1::RefusedSeriesRequest {
                shard: shard.0,
                database: database.0,
                frame: bytes.clone(),
                ..Default::default()
            };
            let positions = self.cluster.refused_series(context, request).await?;
            let frame = self.run_job(bytes.len(), move || Frame::check_shared(bytes)).await;
            let frame = frame.map_err(|error| Failure::new(Code::Internal, error.to_string()))?;
            let keyed = frame.keyed_series().zip(0..);
            for ((measurement, key), _) in keyed.filter(|(_, position)| positions.binary_search(position).is_ok()) {
                refused.0.entry(measurement.to_owned()).or_default().insert(key.clone());
            }
        }
        Ok(refused)
    }
}
