//! Fragments: the states of one series in one shard, at the steps whose windows cross a border between epochs. They
//! travel in the order of their series, so nobody has to hold those of all series.
//!
//! ```text
//! fragment: source:u32 key:bytes states:[step:u32 state]
//! ```

use meridian_types::SeriesKey;

use super::StepPlan;
use super::state::SeriesState;
use crate::wire::{DecodeError, Reader, put_bytes, put_len};
use crate::{ExecError, ROW_BYTES_MAX};

/// Limit on the memory that a shard or a router takes for the steps of one query that cross a border.
const CROSSING_BYTES_MAX: usize = 256 << 20;
/// Size from which further states of a series go into another fragment.
const FRAGMENT_BYTES: usize = 64 << 10;
const WHAT: &str = "the states of a series";

/// The number of a source and the key of one of its series. Fragments are ordered by it.
pub(super) type SourceSeries = (u32, SeriesKey);

/// A fragment as a node holds it. A series with many states has several.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct EncodedFragment {
    pub(super) series: SourceSeries,
    count: u32,
    states: Vec<u8>,
}

/// A fragment as a router gets it.
#[derive(Debug)]
pub(super) struct Fragment {
    pub(super) series: SourceSeries,
    /// Each with the position of its step among those that cross a border.
    pub(super) states: Vec<(usize, SeriesState)>,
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

    /// Adds the state of a series at a step.
    pub(super) fn push(&mut self, series: &SourceSeries, step: usize, state: &SeriesState) -> Result<(), ExecError> {
        if state.encoded_len() > ROW_BYTES_MAX / 2 {
            return Err(ExecError::RowTooLarge { bytes: state.encoded_len(), limit: ROW_BYTES_MAX / 2 });
        }
        let open = self.fragments.pop_if(|last| last.series == *series && last.states.len() < FRAGMENT_BYTES);
        self.bytes -= open.as_ref().map_or(0, EncodedFragment::bytes);
        let mut open = open.unwrap_or_else(|| EncodedFragment { series: series.clone(), count: 0, states: Vec::new() });
        open.count += 1;
        put_len(&mut open.states, step);
        state.put(&mut open.states);
        self.bytes += open.bytes();
        self.fragments.push(open);
        check_crossing_bytes(self.bytes)
    }
}

impl EncodedFragment {
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.series.1.as_bytes().len() + self.states.capacity()
    }

    /// Appends the fragment for [`Fragment::take`].
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let (source, key) = &self.series;
        out.extend_from_slice(&source.to_le_bytes());
        put_bytes(out, key.as_bytes());
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.states);
    }
}

impl Fragment {
    /// Reads what [`EncodedFragment::put`] wrote for this plan.
    pub(super) fn take(plan: &StepPlan, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let source = reader.u32(WHAT)?;
        reader.check(((source as usize) < plan.sources.len()).then_some(()), WHAT)?;
        let key = SeriesKey::from_bytes(reader.bytes(WHAT)?).ok();
        let key = reader.check(key, WHAT)?;
        let states = reader.list(WHAT, plan.crossing.len(), |reader| {
            let step = reader.u32(WHAT)? as usize;
            let position = reader.check(plan.crossing.binary_search(&step).ok(), WHAT)?;
            Ok((position, SeriesState::take(plan.function, reader)?))
        })?;
        Ok(Self { series: (source, key), states })
    }
}

pub(super) fn check_crossing_bytes(bytes: usize) -> Result<(), ExecError> {
    if bytes <= CROSSING_BYTES_MAX { Ok(()) } else { Err(ExecError::CrossingTooLarge { limit: CROSSING_BYTES_MAX }) }
}
