//! The states of one group at all steps, as one column.
//!
//! ```text
//! cells: present:bytes series:[source:u32 tags:[str]] cell*
//! ```
//! `present` has a bit for each step, lowest bit first, and there is a cell for each bit that is set: 8 bytes, unless
//! the aggregate needs more. Sums are [`CompactMoments`], or [`Moments`] for a downgraded plan. `series` are those that
//! the cells name by their positions.

use std::collections::BTreeSet;

use super::across::SeriesPlace;
use super::answer::{VALUES_MAX, put_series, read_series};
use super::many::Many;
use super::paged::PagedCells;
use super::sliding::StepValue;
use super::state::extreme;
use super::{Across, StepPlan};
use crate::batch::BATCH_BYTES_MAX;
use crate::kernels::{CompactMoments, Moments};
use crate::wire::{DecodeError, Reader, put_bytes, put_len};

/// See the module. The aggregate decides the variant.
#[derive(Debug)]
pub(super) enum Cells {
    /// Values so far, which for `count` are numbers of series. Without an aggregate, the values of the only series.
    Values(Option<Across>, PagedCells<Option<f64>>),
    Sums(Across, PagedCells<CompactMoments>),
    Many(Across, PagedCells<Many>),
}

impl Cells {
    /// Returns the states of a group without series.
    pub(super) fn new(plan: &StepPlan) -> Self {
        Self::with_steps(plan.across, plan.grid.count)
    }

    /// Like [`Cells::new`], for only some of a plan's steps.
    pub(super) fn with_steps(across: Option<Across>, steps: usize) -> Self {
        match across {
            None | Some(Across::Min | Across::Max | Across::Count | Across::Group) => {
                Self::Values(across, PagedCells::new(steps))
            }
            Some(across) if across.keeps_many() => Self::Many(across, PagedCells::new(steps)),
            Some(across) => Self::Sums(across, PagedCells::new(steps)),
        }
    }

    /// Turns the cells of only these steps into those of all steps.
    pub(super) fn scattered(self, plan: &StepPlan, steps: &[usize]) -> Self {
        let mut all = Self::new(plan);
        all.join_at(self, |position| steps[position]);
        all
    }

    /// Adds the values of a series. Returns the number of further cells and values that are held.
    pub(super) fn add(&mut self, values: &[StepValue], series: impl FnOnce() -> SeriesPlace) -> usize {
        let (cells_before, values, mut held) = (self.len(), values.iter().copied(), 0);
        match self {
            Self::Values(across, cells) => {
                let counts = matches!(across, Some(Across::Count | Across::Group));
                cells.update(
                    values,
                    || None,
                    |cell, value| join_value(*across, cell, if counts { 1.0 } else { value }),
                );
            }
            Self::Sums(across, cells) => {
                let squared = across.needs_squares();
                cells.update(values, CompactMoments::default, |cell, value| cell.add(value, squared));
            }
            Self::Many(across, cells) => {
                let series = series();
                let add = |cell: &mut Many, value| {
                    let before = cell.len().max(1);
                    cell.add(*across, &series, value);
                    held += cell.len().saturating_sub(before);
                };
                cells.update(values, || Many::new(*across), add);
            }
        }
        held + self.len() - cells_before
    }

    /// Adds the series of another answer to the same plan.
    pub(super) fn join(&mut self, other: Self) {
        self.join_at(other, |step| step);
    }

    /// Returns the values that users see, if the group becomes one series.
    pub(super) fn values(&self) -> Vec<StepValue> {
        let mut values = Vec::with_capacity(self.len());
        match self {
            Self::Values(_, cells) => values.extend(cells.iter().filter_map(|(step, cell)| Some((step, (*cell)?)))),
            Self::Sums(across, cells) => {
                let filled = cells.iter().filter(|(_, cell)| !cell.is_empty());
                values.extend(filled.map(|(step, cell)| (step, across.value_of_moments(cell))));
            }
            Self::Many(across, cells) => {
                let filled = cells.iter().filter(|(_, cell)| cell.len() > 0);
                values.extend(filled.map(|(step, cell)| (step, cell.clone().value(*across))));
            }
        }
        values
    }

    /// Returns a part that fits a batch, and the rest if there is one.
    pub(super) fn split(self) -> (Self, Option<Self>) {
        let Self::Many(across, mut cells) = self else { return (self, None) };
        let mut room = BATCH_BYTES_MAX;
        let part = cells.map_mut(|cell| cell.take_part(&mut room));
        let has_more = cells.iter().any(|(_, cell)| cell.len() > 0);
        (Self::Many(across, part), has_more.then_some(Self::Many(across, cells)))
    }

    /// Appends the states for [`Cells::take`].
    pub(super) fn put(&self, plan: &StepPlan, out: &mut Vec<u8>) {
        match self {
            Self::Values(_, cells) => {
                let filled = cells.iter().filter_map(|(step, cell)| Some((step, (*cell)?)));
                put_head(out, plan, filled.clone(), &[]);
                filled.for_each(|(_, value)| out.extend_from_slice(&value.to_le_bytes()));
            }
            Self::Sums(_, cells) => {
                let filled = cells.iter().filter(|(_, cell)| !cell.is_empty());
                put_head(out, plan, filled.clone(), &[]);
                filled.for_each(|(_, cell)| if plan.is_downgraded { cell.widened().put(out) } else { cell.put(out) });
            }
            Self::Many(_, cells) => {
                let filled = cells.iter().filter(|(_, cell)| cell.len() > 0);
                let series: BTreeSet<&SeriesPlace> = filled.clone().flat_map(|(_, cell)| cell.series()).collect();
                let series: Vec<SeriesPlace> = series.into_iter().cloned().collect();
                put_head(out, plan, filled.clone(), &series);
                filled.for_each(|(_, cell)| cell.put(&series, out));
            }
        }
    }

    /// Reads what [`Cells::put`] wrote for this plan.
    pub(super) fn take(plan: &StepPlan, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let present = reader.bytes("the steps of a group")?;
        reader.check((present.len() == plan.grid.count.div_ceil(8)).then_some(()), "the steps of a group")?;
        let series = reader.list("the series of a group", VALUES_MAX, |reader| read_series(plan, reader))?;
        let (mut taken, steps) = (Self::new(plan), set_bits(present, plan.grid.count));
        match &mut taken {
            Self::Values(_, cells) => fill(cells, steps, || None, || reader.f64("the value of a group").map(Some)),
            Self::Sums(_, cells) if plan.is_downgraded => {
                fill(cells, steps, CompactMoments::default, || Ok(Moments::take(reader)?.into()))
            }
            Self::Sums(_, cells) => fill(cells, steps, CompactMoments::default, || CompactMoments::take(reader)),
            Self::Many(across, cells) => {
                fill(cells, steps, || Many::new(*across), || Many::take(*across, &series, reader))
            }
        }?;
        Ok(taken)
    }

    fn len(&self) -> usize {
        match self {
            Self::Values(_, cells) => cells.len(),
            Self::Sums(_, cells) => cells.len(),
            Self::Many(_, cells) => cells.len(),
        }
    }

    /// Adds each cell of `other` at the step that `step_of` gives for its own.
    fn join_at(&mut self, other: Self, step_of: impl Fn(usize) -> usize) {
        match (self, other) {
            (Self::Values(across, cells), Self::Values(_, more)) => {
                let more = more.into_cells().filter_map(|(step, cell)| Some((step_of(step), cell?)));
                cells.update(more, || None, |cell, value| join_value(*across, cell, value));
            }
            (Self::Sums(_, cells), Self::Sums(_, more)) => {
                let more = more.into_cells().map(|(step, cell)| (step_of(step), cell));
                cells.update(more, CompactMoments::default, CompactMoments::join);
            }
            (Self::Many(across, cells), Self::Many(_, more)) => {
                let more = more.into_cells().map(|(step, cell)| (step_of(step), cell));
                cells.update(more, || Many::new(*across), |cell, more| cell.join(*across, more));
            }
            _ => unreachable!("states of one aggregate are of one kind"),
        }
    }
}

#[inline]
fn join_value(across: Option<Across>, cell: &mut Option<f64>, value: f64) {
    *cell = Some(match (across, *cell) {
        (Some(Across::Count), Some(known)) => known + value,
        (Some(Across::Min), Some(known)) => extreme(true, known, value),
        (Some(Across::Max), Some(known)) => extreme(false, known, value),
        _ => value,
    });
}

fn put_head<T>(out: &mut Vec<u8>, plan: &StepPlan, filled: impl Iterator<Item = (usize, T)>, series: &[SeriesPlace]) {
    let mut bits = vec![0; plan.grid.count.div_ceil(8)];
    filled.for_each(|(step, _)| bits[step / 8] |= 1 << (step % 8));
    put_bytes(out, &bits);
    put_len(out, series.len());
    series.iter().for_each(|(source, tags)| put_series(out, *source, tags));
}

/// Returns the steps whose bits are set.
fn set_bits(present: &[u8], steps: usize) -> Vec<usize> {
    let mut set = Vec::new();
    for (at, bits) in present.iter().enumerate().filter(|(_, bits)| **bits != 0) {
        set.extend((8 * at..steps.min(8 * at + 8)).filter(|step| bits >> (step % 8) & 1 == 1));
    }
    set
}

/// Reads the cells of these steps.
fn fill<T>(
    cells: &mut PagedCells<T>,
    steps: Vec<usize>,
    empty: impl Fn() -> T,
    mut read: impl FnMut() -> Result<T, DecodeError>,
) -> Result<(), DecodeError> {
    let mut outcome = Ok(());
    cells.update(steps.into_iter().map(|step| (step, ())), empty, |cell, ()| {
        if outcome.is_ok() {
            outcome = read().map(|read| *cell = read);
        }
    });
    outcome
}
