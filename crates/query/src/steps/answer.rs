//! The answer of a shard to a plan with steps, and the batches in which it is sent.
//!
//! ```text
//! version:u8 record*
//! record: 1 fragment                                   part of a series at steps that cross a border
//!         2 source:u32 tags:[str] cells                values of a group at all steps
//!         3 source:u32 tags:[str] cells                some values of a group, of which the next record has more
//!         4                                            some samples are native histograms, which were left out
//! ```
//! The notation is that of `batch.rs`; `fragment.rs` and `cells.rs` have the rest. The version is 2, or 1 for a
//! downgraded plan. Tags are names and values in turn. All fragments come before the first group, and groups come in
//! the order of the answer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use meridian_types::limits;

use super::StepPlan;
use super::across::SeriesPlace;
use super::cells::Cells;
use super::fragment::{EncodedFragment, Fragment, FragmentSlice};
use super::plan::GroupKey;
use crate::ExecError;
use crate::batch::BATCH_BYTES_MAX;
use crate::place::Group;
use crate::wire::{DecodeError, Reader, put_bytes, put_len};

/// Limit on the values that one shard holds for a query.
pub(super) const VALUES_MAX: usize = 4 * limits::QUERY_WINDOWS_MAX;
/// Limit on the steps of all records in one batch. A step may take a bit there or less, but a cell or work in a router.
pub(super) const BATCH_STEPS_MAX: usize = 1 << 17;
/// Memory of a value, about.
pub(super) const VALUE_BYTES: usize = 32;
const FRAGMENT: u8 = 1;
const GROUP: u8 = 2;
const PART: u8 = 3;
const HISTOGRAMS: u8 = 4;

/// The answer of one shard, or of several.
#[derive(Debug)]
pub struct StepAnswer {
    plan: Arc<StepPlan>,
    /// The least is on top. The last one of a slice has the number of its input.
    fragments: BinaryHeap<Reverse<(EncodedFragment, Option<usize>)>>,
    fragment_bytes: usize,
    /// An input whose slice is used up. Its next series may come before all that are here.
    due: Option<usize>,
    pub(super) groups: BTreeMap<GroupKey, Cells>,
    /// Number of values.
    count: usize,
    /// True if a native histogram was left out, and no batch has said so yet.
    pub(super) has_histograms: bool,
}

impl StepAnswer {
    /// Returns the answer of no shard.
    pub fn new(plan: Arc<StepPlan>) -> Self {
        Self {
            plan,
            fragments: BinaryHeap::new(),
            fragment_bytes: 0,
            due: None,
            groups: BTreeMap::new(),
            count: 0,
            has_histograms: false,
        }
    }

    /// Adds a slice of a shard that is not finished. The caller chooses the number of this input. Panics if the slice
    /// is empty.
    pub fn add_slice(&mut self, input: usize, slice: FragmentSlice) {
        let mut fragments = BinaryHeap::from(slice.fragments);
        let last = fragments.pop().expect("a shard pauses only for the size of its fragments");
        self.fragment_bytes += last.bytes();
        self.fragments.push(Reverse((last, Some(input))));
        self.add_fragments(fragments.into_vec());
    }

    pub(super) fn add_fragments(&mut self, fragments: Vec<EncodedFragment>) {
        self.fragment_bytes += fragments.iter().map(EncodedFragment::bytes).sum::<usize>();
        self.fragments.extend(fragments.into_iter().map(|fragment| Reverse((fragment, None))));
    }

    /// Returns the input that must add its next slice, or join its answer, before the next batch is taken.
    pub fn take_due(&mut self) -> Option<usize> {
        self.due.take()
    }

    /// Counts further values against the limit.
    pub(super) fn count_values(&mut self, count: usize) -> Result<(), ExecError> {
        self.count += count;
        if self.count <= VALUES_MAX { Ok(()) } else { Err(ExecError::TooManySteps { limit: VALUES_MAX }) }
    }

    /// Returns about how much memory the answer took before its first batch.
    pub fn bytes(&self) -> usize {
        self.count * VALUE_BYTES + self.fragment_bytes
    }

    /// Returns the cost of encoding the whole answer, as a number of rows that take about as long.
    pub fn cost_in_rows(&self) -> usize {
        self.groups.len() + if self.plan.has_cheap_steps() { self.count / 16 } else { self.bytes() / VALUE_BYTES }
    }

    /// Adds the answer of a finished shard to the same plan.
    pub fn join(&mut self, mut other: Self) {
        self.count += other.count;
        self.has_histograms |= other.has_histograms;
        self.fragment_bytes += other.fragment_bytes;
        self.fragments.append(&mut other.fragments);
        if self.groups.is_empty() {
            self.groups = other.groups;
            return;
        }
        for (place, cells) in other.groups {
            match self.groups.get_mut(&place) {
                Some(known) => known.join(cells),
                None => drop(self.groups.insert(place, cells)),
            }
        }
    }

    /// True if all batches have been taken.
    pub fn is_done(&self) -> bool {
        self.due.is_none() && self.fragments.is_empty() && self.groups.is_empty() && !self.has_histograms
    }

    /// Removes the next part of the answer, and encodes it for [`StepBatch::decode`]. Takes about 1 MiB, unless one
    /// record is larger or an input becomes due.
    pub fn next_batch(&mut self) -> Vec<u8> {
        let mut out = vec![version(&self.plan)];
        out.extend(std::mem::take(&mut self.has_histograms).then_some(HISTOGRAMS));
        let mut steps = 0;
        while out.len() < BATCH_BYTES_MAX && steps < BATCH_STEPS_MAX && self.due.is_none() {
            if let Some(Reverse((fragment, due))) = self.fragments.pop() {
                self.due = due;
                steps += fragment.steps;
                self.fragment_bytes -= fragment.bytes();
                out.push(FRAGMENT);
                fragment.put(&mut out);
            } else if let Some((place, cells)) = self.groups.pop_first() {
                steps += self.plan.grid.count;
                let (part, rest) = cells.split();
                out.push(if rest.is_some() { PART } else { GROUP });
                put_series(&mut out, place.source, &place.tags);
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

pub(super) fn put_series(out: &mut Vec<u8>, source: u32, tags: &[String]) {
    out.extend_from_slice(&source.to_le_bytes());
    put_len(out, tags.len());
    tags.iter().for_each(|text| put_bytes(out, text.as_bytes()));
}

/// A part of an answer, as a router gets it.
#[derive(Debug)]
pub struct StepBatch {
    pub(super) fragments: Vec<Fragment>,
    pub(super) groups: Vec<GroupPart>,
    pub(super) has_histograms: bool,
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
        let mut batch = Self { fragments: Vec::new(), groups: Vec::new(), has_histograms: false };
        while reader.end(WHAT).is_err() {
            match reader.u8(WHAT)? {
                FRAGMENT => batch.fragments.push(Fragment::take(plan, reader)?),
                HISTOGRAMS => batch.has_histograms = true,
                kind @ (GROUP | PART) => {
                    let (source, tags) = read_series(plan, reader)?;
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
