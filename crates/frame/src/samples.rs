//! Builds frames of one measurement with one float field, such as the samples of metrics. These mostly have a series
//! for each row, so [`crate::FrameBuilder`] would spend most of its time on finding and sorting series.

use bytes::Bytes;
use meridian_types::{FieldType, SeriesKey, SeriesNumber, Timestamp};

use crate::blocks;
use crate::series_check_of_all;
use crate::write::{self, PRESENCE_ALL, write_column, write_name, write_series, write_table_head};

/// With fewer rows for each series, neighbouring values have little in common. No encoding is then worth its search.
const ENCODED_RUN_ROWS_MIN: usize = 4;

/// Builds a frame from samples that come series by series, those by key first. The caller keeps it within the limits.
#[derive(Debug, Default)]
pub struct SampleFrameBuilder {
    keys: Vec<SeriesKey>,
    numbers: Vec<u64>,
    checks: Vec<u32>,
    lengths: Vec<u64>,
    times: Vec<i64>,
    values: Vec<f64>,
}

impl SampleFrameBuilder {
    /// Bytes that a sample adds to a frame at most, besides the key of its series.
    pub const SAMPLE_BYTES_MAX: usize = 33;
    /// Bytes of a frame at most, besides its samples, keys and two names.
    pub const HEAD_BYTES_MAX: usize = 80;

    /// Makes a builder with memory for so many samples.
    pub fn with_capacity(samples: usize) -> Self {
        Self {
            keys: Vec::new(),
            numbers: Vec::with_capacity(samples),
            checks: Vec::with_capacity(samples),
            lengths: Vec::with_capacity(samples),
            times: Vec::with_capacity(samples),
            values: Vec::with_capacity(samples),
        }
    }

    /// Adds a series by key, with at least one sample.
    pub fn push_by_key(&mut self, key: SeriesKey, samples: impl ExactSizeIterator<Item = (Timestamp, f64)>) {
        assert!(self.numbers.is_empty(), "series by key come before those by number");
        self.keys.push(key);
        self.push_run(samples);
    }

    /// Adds a series by number, with at least one sample. `check` is the [`crate::series_check`] of its key.
    #[inline]
    pub fn push_by_number(
        &mut self,
        (number, check): (SeriesNumber, u32),
        samples: impl ExactSizeIterator<Item = (Timestamp, f64)>,
    ) {
        self.numbers.push(number.0.into());
        self.checks.push(check);
        self.push_run(samples);
    }

    #[inline]
    fn push_run(&mut self, samples: impl ExactSizeIterator<Item = (Timestamp, f64)>) {
        self.lengths.push(samples.len() as u64);
        for (time, value) in samples {
            self.times.push(time.nanos());
            self.values.push(value);
        }
    }

    /// Returns what [`crate::Frame::replaced`] returns for the finished frame.
    pub fn replaced(&self) -> usize {
        let mut times = &self.times[..];
        let runs = self.lengths.iter().filter_map(|length| times.split_off(..*length as usize));
        let of_run = |times: &[i64]| {
            let mut distinct = times.to_vec();
            distinct.sort_unstable();
            distinct.dedup();
            times.len() - distinct.len()
        };
        runs.filter(|times| !times.is_sorted_by(|a, b| a < b)).map(of_run).sum()
    }

    /// Encodes the frame.
    pub fn finish(self, measurement: &str, field: &str) -> Bytes {
        let mut out = write::start();
        out.reserve(10 * self.values.len());
        write_table_head(&mut out, measurement, self.times.len(), 1);
        let check = series_check_of_all(self.checks.into_iter());
        write_series(&mut out, self.keys.iter(), (&self.numbers, check), &self.lengths);
        write_column(&mut out, |out| blocks::put(&self.times, out));
        write_name(&mut out, field);
        out.extend([FieldType::F64 as u8, PRESENCE_ALL]);
        let has_long_runs = self.values.len() >= ENCODED_RUN_ROWS_MIN * self.lengths.len();
        let put = if has_long_runs { blocks::put } else { blocks::put_plain };
        write_column(&mut out, |out| put(&self.values, out));
        write::finish(out)
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::ValueRef;
    use proptest::prelude::*;

    use super::*;
    use crate::{Frame, FrameBuilder};

    proptest! {
        #[test]
        fn a_frame_has_what_the_general_builder_gives_it(
            runs in prop::collection::vec(prop::collection::vec((-4..4_i64, any::<u64>()), 1..8), 1..40),
            keyed in 0..5_usize,
        ) {
            let (mut samples, mut general) = (SampleFrameBuilder::default(), FrameBuilder::new());
            let mut bytes_max = SampleFrameBuilder::HEAD_BYTES_MAX + 2;
            for (index, run) in runs.iter().enumerate() {
                let rows = run.iter().map(|(time, bits)| (Timestamp::new(*time << 55).unwrap(), f64::from_bits(*bits)));
                let key = SeriesKey::from_tags(&mut [("n", &*index.to_string())]).unwrap();
                let (number, check) = (SeriesNumber((index as u32).reverse_bits()), crate::series_check(&key));
                bytes_max += run.len() * SampleFrameBuilder::SAMPLE_BYTES_MAX;
                let place = if index < keyed {
                    bytes_max += key.as_bytes().len();
                    samples.push_by_key(key.clone(), rows.clone());
                    general.by_key("m", key).unwrap()
                } else {
                    samples.push_by_number((number, check), rows.clone());
                    general.by_number("m", number, check).unwrap()
                };
                rows.for_each(|(time, value)| general.push_at(place, time, &[("v", ValueRef::F64(value))]).unwrap());
            }
            prop_assert_eq!(samples.replaced(), general.replaced());
            let frames = [samples.finish("m", "v"), general.finish()].map(|bytes| Frame::check(bytes).unwrap());
            prop_assert!(frames[0].bytes().len() <= bytes_max);
            let [ours, theirs] = frames.each_ref().map(|frame| {
                let [table] = frame.tables() else { panic!("one table") };
                let crate::Column::F64(values) = &table.fields()[0].values else { panic!("floats") };
                let bits = Vec::from_iter(values.present().iter().map(|value| value.to_bits()));
                (table.measurement(), &table.fields()[0].name, table.runs(), table.numbers_check(), table.times(), bits)
            });
            prop_assert_eq!(ours, theirs);
        }
    }
}
