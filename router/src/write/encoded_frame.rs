//! A frame on its way to a shard, with the cached series in it. They learn their numbers from the shard's answer, and
//! give their keys if the shard asks for them. Pure.

use bytes::Bytes;
use meridian_frame::Frame;
use meridian_types::{SeriesNumber, ShardId, Timestamp};

use super::series_cache::CachedSeries;
use super::shard_batch::{Naming, ShardBatch};
use super::shard_samples::FrameSamples;
use super::source::{Row, Series};

/// An encoded frame, and the cached series in it.
#[derive(Clone, Debug)]
pub(crate) struct EncodedFrame {
    pub(crate) bytes: Bytes,
    /// Number of values that a later row of the frame replaces.
    pub(crate) replaced: u64,
    /// Time of the newest row. Unknown in a frame of a client, which is the only one for its shard.
    pub(super) newest: Option<Timestamp>,
    pub(super) series: FrameSeries,
}

/// The cached series of a frame.
#[derive(Clone, Debug)]
pub(super) enum FrameSeries {
    /// Those of its runs, in order, each with its number if the frame has that instead of the key. Empty for rows that
    /// came with their keys.
    Runs(Vec<(CachedSeries, Option<SeriesNumber>)>),
    Samples(FrameSamples),
}

impl EncodedFrame {
    /// Wraps a frame without cached series.
    pub(crate) fn of(bytes: Bytes) -> Self {
        Self { bytes, replaced: 0, newest: None, series: FrameSeries::Runs(Vec::new()) }
    }

    /// Stores the numbers that the shard has answered for the series that the frame names by key.
    pub(crate) fn learn(&self, shard: ShardId, numbers: &[SeriesNumber]) {
        let learn = |(number, series): (&SeriesNumber, &CachedSeries)| series.learn(shard, *number);
        match &self.series {
            FrameSeries::Runs(runs) => {
                let keyed = runs.iter().filter(|(_, number)| number.is_none()).map(|(series, _)| series);
                numbers.iter().zip(keyed).for_each(learn);
            }
            FrameSeries::Samples(samples) => numbers.iter().zip(samples.keyed()).for_each(learn),
        }
    }

    /// Encodes the same rows with keys, in as many frames as they need, after the shard has refused the numbers. `None`
    /// for a frame without numbers.
    pub(crate) fn by_keys(&self, shard: ShardId) -> Option<Vec<Self>> {
        let runs = match &self.series {
            FrameSeries::Runs(runs) => runs,
            FrameSeries::Samples(samples) => return samples.by_keys(),
        };
        if runs.iter().all(|(_, number)| number.is_none()) {
            return None;
        }
        runs.iter().for_each(|(series, _)| series.forget(shard));
        let frame = Frame::check_shared(self.bytes.clone()).ok()?;
        let (mut batch, mut cached) = (ShardBatch::new(shard, Naming::Keys), runs.iter());
        for (table, run) in frame.tables().iter().flat_map(|table| table.runs().iter().map(move |run| (table, run))) {
            let (series, _) = cached.next()?;
            for row in run.rows.clone() {
                let fields = table.fields().iter().filter_map(|field| Some((&*field.name, field.get(row)?)));
                let (fields, time) = (&fields.collect::<Vec<_>>(), Timestamp::new(table.times()[row]).ok()?);
                let (measurement, series) = (series.measurement(), Series::Cached(series));
                batch.push(&Row { measurement, series, time: Some(time), fields, shape: 0 }, time, None).ok()?;
            }
        }
        Some(batch.finish())
    }
}

/// Returns the time that a shard must reserve before it gets these frames, so that no seal comes between them. If the
/// first frame has the newest row, storing it does as much.
pub(super) fn time_to_reserve(frames: &[EncodedFrame]) -> Option<Timestamp> {
    let (first, later) = frames.split_first()?;
    later.iter().map(|frame| frame.newest).max().filter(|newest| *newest > first.newest)?
}
