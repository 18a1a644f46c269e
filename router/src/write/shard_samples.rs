//! Collects the samples of requests for one shard and encodes them as frames. Pure.
//!
//! Nearly every sample is of another series, which its shard has numbered. Such a sample is only appended to a list,
//! without a lookup or a reference count. Sorting by the numbers then brings those of one series together.

use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashTable;
use meridian_frame::SampleFrameBuilder;
use meridian_types::{SeriesKey, SeriesNumber, ShardId, Timestamp, limits, metrics};

use super::encoded_frame::{EncodedFrame, FrameSeries};
use super::series_cache::{CachedSeries, SeriesTable};

/// Bytes of a frame that its samples and keys may take.
const CONTENT_BYTES_MAX: usize = limits::PROPOSAL_BYTES_MAX
    - SampleFrameBuilder::HEAD_BYTES_MAX
    - metrics::MEASUREMENT.len()
    - metrics::VALUE_FIELD.len();
/// Bits of a sort key that hold the position of a sample in its frame.
const POSITION_BITS: u32 = 31;

/// Samples for one shard, in the order in which they came.
#[derive(Debug)]
pub(super) struct ShardSamples {
    pub(super) shard: ShardId,
    /// Has the series that go by number.
    table: Arc<SeriesTable>,
    /// The series that go by key. Each is here once, whatever texts name it.
    keyed: Vec<CachedSeries>,
    /// Position in `keyed` by the id of the series, which is a hash already.
    by_id: HashTable<u32>,
    samples: Vec<PendingSample>,
    /// Number of samples of earlier requests.
    earlier: usize,
}

#[derive(Clone, Copy, Debug)]
struct PendingSample {
    time: Timestamp,
    value: f64,
    series: SampleSeries,
}

/// The way in which a frame names the series of a sample.
#[derive(Clone, Copy, Debug)]
enum SampleSeries {
    /// By key. This is the position in [`ShardSamples::keyed`].
    Key(u32),
    Number {
        number: SeriesNumber,
        check: u32,
        /// Position in [`ShardSamples::table`].
        position: u32,
    },
}

/// The samples that one frame has, kept for the answer of its shard.
#[derive(Clone, Debug)]
pub(super) struct FrameSamples {
    all: Arc<ShardSamples>,
    range: Range<usize>,
    /// The series that it names by key, in its order, as positions in [`ShardSamples::keyed`].
    keyed: Vec<u32>,
}

impl ShardSamples {
    /// Makes an empty list with memory for so many samples.
    pub(super) fn new(shard: ShardId, table: Arc<SeriesTable>, capacity: usize) -> Self {
        let samples = Vec::with_capacity(capacity);
        Self { shard, table, keyed: Vec::new(), by_id: HashTable::new(), samples, earlier: 0 }
    }

    /// Adds a sample. It goes by number only if `place` says where in a table its series is.
    #[inline]
    pub(super) fn push(
        &mut self,
        series: &CachedSeries,
        place: Option<(&Arc<SeriesTable>, u32)>,
        (time, value): (Timestamp, f64),
    ) {
        let position = place.filter(|(table, _)| Arc::ptr_eq(table, &self.table)).map(|(_, position)| position);
        let series = match position.zip(series.number_in(self.shard)) {
            Some((position, number)) => SampleSeries::Number { number, check: series.check, position },
            None => SampleSeries::Key(self.find_keyed(series).unwrap_or_else(|| self.add_keyed(series))),
        };
        self.samples.push(PendingSample { time, value, series });
    }

    fn find_keyed(&self, series: &CachedSeries) -> Option<u32> {
        let is_it = |at: &u32| {
            let keyed = &self.keyed[*at as usize];
            keyed.id == series.id && keyed.is_same(series)
        };
        self.by_id.find(series.id, is_it).copied()
    }

    fn add_keyed(&mut self, series: &CachedSeries) -> u32 {
        let at = self.keyed.len() as u32; // requests have far fewer samples
        self.keyed.push(series.clone());
        self.by_id.insert_unique(series.id, at, |at| self.keyed[*at as usize].id);
        at
    }

    fn series(&self, series: SampleSeries) -> &CachedSeries {
        match series {
            SampleSeries::Key(at) => &self.keyed[at as usize],
            SampleSeries::Number { position, .. } => self.table.get(position).expect("a table only grows"),
        }
    }

    /// Ends the samples of a request, and returns their number. Those of another one may follow.
    pub(super) fn end_request(&mut self) -> u64 {
        (self.samples.len() - std::mem::replace(&mut self.earlier, self.samples.len())) as u64
    }

    /// Returns all frames.
    pub(super) fn finish(mut self) -> Vec<EncodedFrame> {
        if !self.keyed.is_empty() {
            // A series that went both ways would lose the order of its samples, and so the last value for a time.
            for index in 0..self.samples.len() {
                if let series @ SampleSeries::Number { .. } = self.samples[index].series
                    && let Some(at) = self.find_keyed(self.series(series))
                {
                    self.samples[index].series = SampleSeries::Key(at);
                }
            }
        }
        let keys: Vec<SeriesKey> = self.keyed.iter().map(|series| series.key()).collect();
        let all = Arc::new(self);
        all.cut(&keys).into_iter().map(|range| all.encode(range, &keys)).collect()
    }

    /// Returns the samples of each frame. `keys` are those of the series that go by key.
    fn cut(&self, keys: &[SeriesKey]) -> Vec<Range<usize>> {
        let (mut ranges, mut start, mut bytes) = (Vec::new(), 0, 0);
        // The first sample of the last frame that has each key.
        let mut frame_of_key = vec![usize::MAX; keys.len()];
        for (index, sample) in self.samples.iter().enumerate() {
            let mut bytes_in_frame = |start: usize| match sample.series {
                SampleSeries::Key(at) if std::mem::replace(&mut frame_of_key[at as usize], start) != start => {
                    SampleFrameBuilder::SAMPLE_BYTES_MAX + keys[at as usize].as_bytes().len()
                }
                _ => SampleFrameBuilder::SAMPLE_BYTES_MAX,
            };
            bytes += bytes_in_frame(start);
            if bytes > CONTENT_BYTES_MAX {
                ranges.push(start..index);
                (start, bytes) = (index, bytes_in_frame(index));
            }
        }
        ranges.extend((start < self.samples.len()).then_some(start..self.samples.len()));
        ranges
    }

    fn encode(self: &Arc<Self>, range: Range<usize>, keys: &[SeriesKey]) -> EncodedFrame {
        let samples = &self.samples[range.clone()];
        let rank = |sample: &PendingSample| match sample.series {
            SampleSeries::Key(at) => u64::from(at),
            SampleSeries::Number { number, .. } => 1 << u32::BITS | u64::from(number.0),
        };
        let mut order: Vec<u64> = samples.iter().zip(0..).map(|(one, at)| rank(one) << POSITION_BITS | at).collect();
        order.sort(); // stable, because that sort merges the parts that are in order already
        let sample = |key: &u64| &samples[(key % (1 << POSITION_BITS)) as usize];
        let (mut builder, mut keyed) = (SampleFrameBuilder::with_capacity(samples.len()), Vec::new());
        // Series with one number and different checks stay apart, so that the shard notices the stale one.
        let is_same =
            |a: &u64, b: &u64| a >> POSITION_BITS == b >> POSITION_BITS && sample(a).check() == sample(b).check();
        for run in order.chunk_by(is_same) {
            let rows = run.iter().map(sample).map(|sample| (sample.time, sample.value));
            match sample(&run[0]).series {
                SampleSeries::Key(at) => {
                    builder.push_by_key(keys[at as usize].clone(), rows);
                    keyed.push(at);
                }
                SampleSeries::Number { number, check, .. } => builder.push_by_number((number, check), rows),
            }
        }
        EncodedFrame {
            replaced: builder.replaced() as u64,
            bytes: builder.finish(metrics::MEASUREMENT, metrics::VALUE_FIELD),
            newest: samples.iter().map(|sample| sample.time).max(),
            series: FrameSeries::Samples(FrameSamples { all: Arc::clone(self), range, keyed }),
        }
    }
}

impl PendingSample {
    fn check(&self) -> Option<u32> {
        if let SampleSeries::Number { check, .. } = self.series { Some(check) } else { None }
    }
}

impl FrameSamples {
    /// Returns the series that the frame names by key, in its order.
    pub(super) fn keyed(&self) -> impl Iterator<Item = &CachedSeries> {
        self.keyed.iter().map(|at| &self.all.keyed[*at as usize])
    }

    /// Does what [`EncodedFrame::by_keys`] says.
    pub(super) fn by_keys(&self) -> Option<Vec<EncodedFrame>> {
        let (ShardSamples { shard, table, .. }, samples) = (&*self.all, &self.all.samples[self.range.clone()]);
        samples.iter().find_map(PendingSample::check)?;
        let mut again = ShardSamples::new(*shard, Arc::clone(table), samples.len());
        for sample in samples {
            let series = self.all.series(sample.series);
            series.forget(*shard);
            again.push(series, None, (sample.time, sample.value));
        }
        Some(again.finish())
    }
}
