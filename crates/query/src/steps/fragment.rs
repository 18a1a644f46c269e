//! Fragments: the part of one series in one shard, for the steps whose windows cross a border between epochs. That is a
//! state for each step, or the samples if they are few. Fragments travel in the order of their series, so nobody has to
//! hold those of all series.
//!
//! ```text
//! fragment: source:u32 key:bytes entries:[entry]
//! entry:    1 step:u32 state
//!           2 step:u32 steps:u32 samples:[time:i64 value:f64]      all that these consecutive steps see
//! ```

use std::ops::Range;

use meridian_types::SeriesKey;

use super::samples::{Sample, Samples};
use super::sliding::{reads_windows_anew, slide_states};
use super::state::SeriesState;
use super::{Grid, StepPlan};
use crate::wire::{DecodeError, Reader, put_bytes, put_len};
use crate::{ExecError, ROW_BYTES_MAX};

/// Limit on the memory that a shard or a router takes for the steps of one query that cross a border.
const CROSSING_BYTES_MAX: usize = 256 << 20;
/// Size from which further entries of a series go into another fragment.
const FRAGMENT_BYTES: usize = 64 << 10;
/// Up to this many samples for each step are sent in place of states. They are smaller than the state of a rate.
const SAMPLES_PER_STEP_MAX: usize = 4;
const STATE: u8 = 1;
const SAMPLES: u8 = 2;
const WHAT: &str = "a fragment of a series";

/// The number of a source and the key of one of its series. Fragments are ordered by it.
pub(super) type SourceSeries = (u32, SeriesKey);

/// A fragment as a node holds it. A series with many entries has several.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct EncodedFragment {
    pub(super) series: SourceSeries,
    count: u32,
    /// Number of steps that the entries stand for.
    pub(super) steps: usize,
    entries: Vec<u8>,
}

/// A fragment as a router gets it.
#[derive(Debug)]
pub(super) struct Fragment {
    pub(super) series: SourceSeries,
    /// Each with its step.
    pub(super) states: Vec<(usize, SeriesState)>,
    pub(super) runs: Vec<SampleRun>,
}

/// The samples that some consecutive steps see in one shard, in the order of time.
#[derive(Debug)]
pub(super) struct SampleRun {
    pub(super) steps: Range<usize>,
    pub(super) samples: Vec<Sample>,
}

/// Fragments of some series of a shard.
#[derive(Default, Debug)]
pub struct FragmentSlice {
    pub(super) fragments: Vec<EncodedFragment>,
    bytes: usize,
}

impl FragmentSlice {
    /// Returns about how much memory the slice takes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a series at one or more consecutive steps.
    pub(super) fn push(
        &mut self,
        series: &SourceSeries,
        samples: &Samples,
        grid: &Grid,
        steps: Range<usize>,
    ) -> Result<(), ExecError> {
        let edges = [grid.start(steps.start), grid.time(steps.end - 1)];
        let [from, to] = edges.map(|edge| samples.times.partition_point(|time| *time <= edge));
        let values = &samples.values[from..to];
        if values.is_empty() {
            return Ok(());
        }
        if values.len() > SAMPLES_PER_STEP_MAX * steps.len() || reads_windows_anew(samples.function, values) {
            return slide_states(samples, grid, steps, |step, state| self.push_state(series, step, &state));
        }
        self.push_entry(series, steps.len(), |out| {
            out.push(SAMPLES);
            put_len(out, steps.start);
            put_len(out, steps.len());
            put_len(out, values.len());
            for (time, value) in samples.times[from..to].iter().zip(values) {
                out.extend_from_slice(&time.to_le_bytes());
                out.extend_from_slice(&value.to_le_bytes());
            }
        })
    }

    fn push_state(&mut self, series: &SourceSeries, step: usize, state: &SeriesState) -> Result<(), ExecError> {
        if state.encoded_len() > ROW_BYTES_MAX / 2 {
            return Err(ExecError::RowTooLarge { bytes: state.encoded_len(), limit: ROW_BYTES_MAX / 2 });
        }
        self.push_entry(series, 1, |out| {
            out.push(STATE);
            put_len(out, step);
            state.put(out);
        })
    }

    fn push_entry(
        &mut self,
        series: &SourceSeries,
        steps: usize,
        put: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), ExecError> {
        let open = self.fragments.pop_if(|last| last.series == *series && last.entries.len() < FRAGMENT_BYTES);
        self.bytes -= open.as_ref().map_or(0, EncodedFragment::bytes);
        let mut open =
            open.unwrap_or_else(|| EncodedFragment { series: series.clone(), count: 0, steps: 0, entries: Vec::new() });
        open.count += 1;
        open.steps += steps;
        put(&mut open.entries);
        self.bytes += open.bytes();
        self.fragments.push(open);
        check_crossing_bytes(self.bytes)
    }
}

impl EncodedFragment {
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.series.1.as_bytes().len() + self.entries.capacity()
    }

    /// Appends the fragment for [`Fragment::take`].
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let (source, key) = &self.series;
        out.extend_from_slice(&source.to_le_bytes());
        put_bytes(out, key.as_bytes());
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.entries);
    }
}

impl Fragment {
    /// Reads what [`EncodedFragment::put`] wrote for this plan.
    pub(super) fn take(plan: &StepPlan, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let source = reader.u32(WHAT)?;
        reader.check(((source as usize) < plan.sources.len()).then_some(()), WHAT)?;
        let key = SeriesKey::from_bytes(reader.bytes(WHAT)?).ok();
        let key = reader.check(key, WHAT)?;
        let mut fragment = Self { series: (source, key), states: Vec::new(), runs: Vec::new() };
        reader.list(WHAT, plan.crossing.len(), |reader| fragment.take_entry(plan, reader))?;
        Ok(fragment)
    }

    fn take_entry(&mut self, plan: &StepPlan, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        let kind = reader.u8(WHAT)?;
        let step = reader.u32(WHAT)? as usize;
        reader.check(plan.crossing.binary_search(&step).ok(), WHAT)?;
        if kind == STATE {
            self.states.push((step, SeriesState::take(plan.function.of_series(&self.series.1), reader)?));
            return Ok(());
        }
        let steps = step..step.saturating_add(reader.u32(WHAT)? as usize);
        reader.check((kind == SAMPLES && steps.end <= plan.grid.count).then_some(()), WHAT)?;
        let samples_max = SAMPLES_PER_STEP_MAX * steps.len();
        let samples = reader.list(WHAT, samples_max, |reader| Ok((reader.i64(WHAT)?, reader.f64(WHAT)?)))?;
        reader.check(samples.is_sorted_by(|a, b| a.0 < b.0).then_some(()), WHAT)?;
        self.runs.push(SampleRun { steps, samples });
        Ok(())
    }
}

pub(super) fn check_crossing_bytes(bytes: usize) -> Result<(), ExecError> {
    if bytes <= CROSSING_BYTES_MAX { Ok(()) } else { Err(ExecError::CrossingTooLarge { limit: CROSSING_BYTES_MAX }) }
}
