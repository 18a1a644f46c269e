//! The answer of a shard to a plan with steps, and the batches in which it is sent.
//!
//! ```text
//! version:u8 record*
//! record: 1 source:u32 tags:[str] step:u32 state       state of a series at a step, of some of the samples
//!         2 source:u32 tags:[str] cells                values of a group at all steps
//!         3 source:u32 tags:[str] cells                some values of a group, of which the next record has more
//! cells:  present:bytes series:[source:u32 tags:[str]] cell*
//! ```
//! The notation is that of `batch.rs`. Tags are names and values in turn. `present` has a bit for each step, lowest bit
//! first, and there is a cell for each bit that is set: 8 bytes, unless the aggregate needs more. `series` are those
//! that the cells name by their positions. All states come before the first group, and groups come in the order of the
//! answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_types::limits;

use super::StepPlan;
use super::across::{GroupState, SeriesPlace};
use super::plan::GroupKey;
use super::state::SeriesState;
use crate::ExecError;
use crate::batch::{BATCH_BYTES_MAX, ROW_BYTES_MAX};
use crate::place::Group;
use crate::wire::{DecodeError, Reader, put_bytes, put_len};

/// Limit on the values and states that one shard holds for a query.
pub(super) const VALUES_MAX: usize = 4 * limits::QUERY_WINDOWS_MAX;
/// Limit on the steps of all groups in one batch. A step without a value takes a bit there, but 16 bytes in memory.
pub(super) const BATCH_STEPS_MAX: usize = 1 << 17;
const VERSION: u8 = 1;
const STATE: u8 = 1;
const GROUP: u8 = 2;
const PART: u8 = 3;

/// State of each group, by step.
pub(super) type Cells = Vec<Option<GroupState>>;

/// The answer of one shard, or of several.
#[derive(Debug)]
pub struct StepAnswer {
    plan: Arc<StepPlan>,
    /// States of the series at steps that see samples of several epochs.
    states: BTreeMap<SeriesPlace, Vec<(u32, SeriesState)>>,
    groups: BTreeMap<GroupKey, Cells>,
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
        self.count += states.len();
        self.states.entry((source, tags)).or_default().extend(states);
        self.check_count()
    }

    /// Adds the values of a series to its group, each with its step.
    pub(super) fn add_values(&mut self, series: &SeriesPlace, values: Vec<(usize, f64)>) -> Result<(), ExecError> {
        let place = self.plan.place_of(series);
        let (steps, across) = (self.plan.grid.count, self.plan.across);
        let cells = self.groups.entry(place).or_insert_with(|| {
            self.count += steps;
            vec![None; steps]
        });
        for (step, value) in values {
            match &mut cells[step] {
                Some(state) => {
                    let before = state.len();
                    state.add(across, series, value);
                    self.count += state.len().saturating_sub(before);
                }
                none => *none = Some(GroupState::of(across, series, value)),
            }
        }
        self.check_count()
    }

    /// Returns about how much memory the answer of one shard takes.
    pub fn bytes(&self) -> usize {
        self.count * size_of::<Option<GroupState>>()
    }

    fn check_count(&self) -> Result<(), ExecError> {
        if self.count <= VALUES_MAX { Ok(()) } else { Err(ExecError::TooManySteps { limit: VALUES_MAX }) }
    }

    /// Merges the answers of several shards to one plan.
    pub fn merged(plan: &Arc<StepPlan>, answers: Vec<Self>) -> Self {
        let merged = answers.into_iter().reduce(|mut merged, answer| {
            for (series, states) in answer.states {
                merged.states.entry(series).or_default().extend(states);
            }
            for (place, cells) in answer.groups {
                match merged.groups.get_mut(&place) {
                    Some(known) => join(plan.across, known, cells),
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
        let (mut out, mut steps) = (vec![VERSION], 0);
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
            } else if let Some((place, mut cells)) = self.groups.pop_first() {
                steps += cells.len();
                let part = if self.keeps_many() { take_part(&mut cells) } else { std::mem::take(&mut cells) };
                let has_more = cells.iter().any(Option::is_some);
                put_head(&mut out, if has_more { PART } else { GROUP }, place.source, &place.tags);
                put_cells(&mut out, &part);
                if has_more {
                    self.groups.insert(place, cells);
                }
            } else {
                break;
            }
        }
        out
    }

    fn keeps_many(&self) -> bool {
        self.plan.across.is_some_and(super::Across::keeps_many)
    }
}

/// Removes cells that take about 1 MiB, or a part of the values of one.
fn take_part(cells: &mut Cells) -> Cells {
    let mut room = BATCH_BYTES_MAX;
    let part = |cell: &mut Option<GroupState>| {
        let Some(GroupState::Many(many)) = cell else { return cell.take() };
        let part = (room > 0).then(|| GroupState::Many(Box::new(many.take_part(&mut room))));
        if many.len() == 0 {
            *cell = None;
        }
        part
    };
    cells.iter_mut().map(part).collect()
}

fn put_head(out: &mut Vec<u8>, kind: u8, source: u32, tags: &[String]) {
    out.push(kind);
    put_series(out, source, tags);
}

fn put_series(out: &mut Vec<u8>, source: u32, tags: &[String]) {
    out.extend_from_slice(&source.to_le_bytes());
    put_len(out, tags.len());
    tags.iter().for_each(|text| put_bytes(out, text.as_bytes()));
}

fn put_cells(out: &mut Vec<u8>, cells: &Cells) {
    let bits =
        |eight: &[Option<GroupState>]| eight.iter().rev().fold(0, |bits, cell| bits << 1 | u8::from(cell.is_some()));
    put_bytes(out, &cells.chunks(8).map(bits).collect::<Vec<u8>>());
    let series: BTreeSet<&SeriesPlace> = cells.iter().flatten().flat_map(GroupState::series).collect();
    let series: Vec<SeriesPlace> = series.into_iter().cloned().collect();
    put_len(out, series.len());
    series.iter().for_each(|(source, tags)| put_series(out, *source, tags));
    cells.iter().flatten().for_each(|cell| cell.put(&series, out));
}

/// Adds the states of one answer to those of another, step by step.
pub(super) fn join(across: Option<super::Across>, cells: &mut Cells, more: Cells) {
    for (cell, more) in cells.iter_mut().zip(more) {
        match (cell, more) {
            (Some(cell), Some(more)) => cell.join(across, more),
            (none, more) => {
                if more.is_some() {
                    *none = more;
                }
            }
        }
    }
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
        let reader = &mut Reader::new(bytes, VERSION)?;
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
                    let (place, cells) = (plan.place(tags, source), read_cells(plan, reader)?);
                    batch.groups.push(GroupPart { place, cells, has_more: kind == PART });
                }
                _ => return Err(reader.malformed(WHAT)),
            }
        }
        Ok(batch)
    }
}

fn read_series(plan: &StepPlan, reader: &mut Reader<'_>) -> Result<SeriesPlace, DecodeError> {
    let source = reader.u32("a field's number")?;
    reader.check(((source as usize) < plan.sources.len()).then_some(()), "a field's number")?;
    let tags = reader.list("tags", 2 * limits::TAGS_MAX, |reader| Ok(reader.str("a tag")?.to_owned()))?;
    let tags: Group = reader.check(tags.len().is_multiple_of(2).then(|| tags.into()), "tags")?;
    Ok((source, tags))
}

fn read_cells(plan: &StepPlan, reader: &mut Reader<'_>) -> Result<Cells, DecodeError> {
    let (count, present) = (plan.grid.count, reader.bytes("the steps of a group")?);
    reader.check((present.len() == count.div_ceil(8)).then_some(()), "the steps of a group")?;
    let series = reader.list("the series of a group", VALUES_MAX, |reader| read_series(plan, reader))?;
    let is_present = |step: usize| present[step / 8] >> (step % 8) & 1 == 1;
    let cell =
        |step| if is_present(step) { GroupState::take(plan.across, &series, reader).map(Some) } else { Ok(None) };
    (0..count).map(cell).collect()
}
