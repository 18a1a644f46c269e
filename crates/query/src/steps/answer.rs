//! The answer of a shard to a plan with steps, and the batches in which it is sent.
//!
//! ```text
//! version:u8 record*
//! record: 1 source:u32 tags:[str] step:u32 state       state of a series at a step, of some of the samples
//!         2 source:u32 tags:[str] cells                values of a group at all steps
//!         3 source:u32 tags:[str] cells                some values of a group, of which the next record has more
//! ```
//! The notation is that of `batch.rs`, and `cells.rs` has the cells. The version is 2, or 1 for a downgraded plan. Tags
//! are names and values in turn. All states come before the first group, and groups come in the order of the answer.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_types::limits;

use super::StepPlan;
use super::across::SeriesPlace;
use super::cells::Cells;
use super::plan::GroupKey;
use super::state::SeriesState;
use crate::ExecError;
use crate::batch::{BATCH_BYTES_MAX, ROW_BYTES_MAX};
use crate::place::Group;
use crate::wire::{DecodeError, Reader, put_bytes, put_len};

/// Limit on the values and states that one shard holds for a query.
pub(super) const VALUES_MAX: usize = 4 * limits::QUERY_WINDOWS_MAX;
/// Limit on the steps of all groups in one batch. A step without a value takes a bit there, but a cell in memory.
pub(super) const BATCH_STEPS_MAX: usize = 1 << 17;
/// Memory of a value or state, about.
const VALUE_BYTES: usize = 32;
const STATE: u8 = 1;
const GROUP: u8 = 2;
const PART: u8 = 3;

/// The answer of one shard, or of several.
#[derive(Debug)]
pub struct StepAnswer {
    plan: Arc<StepPlan>,
    /// States of the series at steps that see samples of several epochs.
    states: BTreeMap<SeriesPlace, Vec<(u32, SeriesState)>>,
    pub(super) groups: BTreeMap<GroupKey, Cells>,
    /// Number of states and values.
    count: usize,
}

impl StepAnswer {
    pub(super) fn new(plan: Arc<StepPlan>) -> Self {
        Self { plan, states: BTreeMap::new(), groups: BTreeMap::new(), count: 0 }
    }

    /// Adds states of a series, each with its step.
    pub(super) fn add_states(
        &mut self,
        source: u32,
        tags: Group,
        states: Vec<(u32, SeriesState)>,
    ) -> Result<(), ExecError> {
        let bytes = states.iter().map(|(_, state)| state.encoded_len()).max().unwrap_or_default();
        if bytes > ROW_BYTES_MAX / 2 {
            return Err(ExecError::RowTooLarge { bytes, limit: ROW_BYTES_MAX / 2 });
        }
        self.count_values(states.len())?;
        self.states.entry((source, tags)).or_default().extend(states);
        Ok(())
    }

    /// Counts further values against the limit.
    pub(super) fn count_values(&mut self, count: usize) -> Result<(), ExecError> {
        self.count += count;
        if self.count <= VALUES_MAX { Ok(()) } else { Err(ExecError::TooManySteps { limit: VALUES_MAX }) }
    }

    /// Returns about how much memory the answer took before its first batch.
    pub fn bytes(&self) -> usize {
        self.count * VALUE_BYTES
    }

    /// Returns the cost of encoding the whole answer, as a number of rows that take about as long.
    pub fn cost_in_rows(&self) -> usize {
        self.groups.len() + if self.plan.has_cheap_steps() { self.count / 16 } else { self.count }
    }

    /// Merges the answers of several shards to one plan.
    pub fn merged(plan: &Arc<StepPlan>, answers: Vec<Self>) -> Self {
        let merged = answers.into_iter().reduce(|mut merged, answer| {
            merged.count += answer.count;
            for (series, states) in answer.states {
                merged.states.entry(series).or_default().extend(states);
            }
            for (place, cells) in answer.groups {
                match merged.groups.get_mut(&place) {
                    Some(known) => known.join(cells),
                    None => drop(merged.groups.insert(place, cells)),
                }
            }
            merged
        });
        merged.unwrap_or_else(|| Self::new(Arc::clone(plan)))
    }

    /// True if all batches have been taken.
    pub fn is_done(&self) -> bool {
        self.states.is_empty() && self.groups.is_empty()
    }

    /// Removes the next part of the answer, and encodes it for [`StepBatch::decode`]. Takes about 1 MiB, unless one
    /// record is larger.
    pub fn next_batch(&mut self) -> Vec<u8> {
        let mut out = vec![version(&self.plan)];
        let mut steps = 0;
        while out.len() < BATCH_BYTES_MAX && steps < BATCH_STEPS_MAX {
            if let Some(mut series) = self.states.first_entry() {
                if let Some((step, state)) = series.get_mut().pop() {
                    let (source, tags) = series.key();
                    put_head(&mut out, STATE, *source, tags);
                    out.extend_from_slice(&step.to_le_bytes());
                    state.put(&mut out);
                } else {
                    series.remove();
                }
            } else if let Some((place, cells)) = self.groups.pop_first() {
                steps += self.plan.grid.count;
                let (part, rest) = cells.split();
                put_head(&mut out, if rest.is_some() { PART } else { GROUP }, place.source, &place.tags);
                part.put(&self.plan, &mut out);
                self.groups.extend(rest.map(|rest| (place, rest)));
            } else {
                break;
            }
        }
        out
    }
}

fn version(plan: &StepPlan) -> u8 {
    if plan.is_downgraded { 1 } else { 2 }
}

fn put_head(out: &mut Vec<u8>, kind: u8, source: u32, tags: &[String]) {
    out.push(kind);
    put_series(out, source, tags);
}

pub(super) fn put_series(out: &mut Vec<u8>, source: u32, tags: &[String]) {
    out.extend_from_slice(&source.to_le_bytes());
    put_len(out, tags.len());
    tags.iter().for_each(|text| put_bytes(out, text.as_bytes()));
}

/// A part of an answer, as a router gets it.
#[derive(Debug)]
pub struct StepBatch {
    pub(super) states: Vec<(SeriesPlace, (u32, SeriesState))>,
    pub(super) groups: Vec<GroupPart>,
}

/// Values of a group at all steps.
#[derive(Debug)]
pub(super) struct GroupPart {
    pub(super) place: GroupKey,
    pub(super) cells: Cells,
    /// True if the next part has more values of the same group.
    pub(super) has_more: bool,
}

impl StepBatch {
    /// Decodes what [`StepAnswer::next_batch`] wrote for this plan. Any other bytes are an error.
    pub fn decode(plan: &StepPlan, bytes: &[u8]) -> Result<Self, DecodeError> {
        const WHAT: &str = "an answer at steps";
        let reader = &mut Reader::new(bytes, version(plan))?;
        let mut batch = Self { states: Vec::new(), groups: Vec::new() };
        while reader.end(WHAT).is_err() {
            let kind = reader.u8(WHAT)?;
            let (source, tags) = read_series(plan, reader)?;
            match kind {
                STATE => {
                    let step = reader.u32(WHAT)?;
                    reader.check(((step as usize) < plan.grid.count).then_some(()), WHAT)?;
                    batch.states.push(((source, tags), (step, SeriesState::take(plan.function, reader)?)));
                }
                GROUP | PART => {
                    let is_full = batch.groups.len() * plan.grid.count >= BATCH_STEPS_MAX;
                    reader.check((!is_full).then_some(()), "the number of groups")?;
                    let (place, cells) = (plan.place(tags, source), Cells::take(plan, reader)?);
                    batch.groups.push(GroupPart { place, cells, has_more: kind == PART });
                }
                _ => return Err(reader.malformed(WHAT)),
            }
        }
        Ok(batch)
    }
}

pub(super) fn read_series(plan: &StepPlan, reader: &mut Reader<'_>) -> Result<SeriesPlace, DecodeError> {
    let source = reader.u32("a field's number")?;
    reader.check(((source as usize) < plan.sources.len()).then_some(()), "a field's number")?;
    let tags = reader.list("tags", 2 * limits::TAGS_MAX, |reader| Ok(reader.str("a tag")?.to_owned()))?;
    let tags: Group = reader.check(tags.len().is_multiple_of(2).then(|| tags.into()), "tags")?;
    Ok((source, tags))
}
