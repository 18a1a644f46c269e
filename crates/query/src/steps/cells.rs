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
    Values(Option<Across>, Vec<Option<f64>>),
    Sums(Across, Vec<CompactMoments>),
    Many(Across, Vec<Many>),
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
                Self::Values(across, vec![None; steps])
            }
            Some(across) if across.keeps_many() => Self::Many(across, vec![Many::new(across); steps]),
            Some(across) => Self::Sums(across, (0..steps).map(|_| CompactMoments::default()).collect()),
        }
    }

    /// Turns the cells of only these steps into those of all steps.
    pub(super) fn scattered(self, plan: &StepPlan, steps: &[usize]) -> Self {
        let mut all = Self::new(plan);
        match (&mut all, self) {
            (Self::Values(_, all), Self::Values(_, some)) => scatter(all, steps, some),
            (Self::Sums(_, all), Self::Sums(_, some)) => scatter(all, steps, some),
            (Self::Many(_, all), Self::Many(_, some)) => scatter(all, steps, some),
            _ => unreachable!("states of one aggregate are of one kind"),
        }
        all
    }

    /// Adds the values of a series. Returns the number of further values that are held, beyond one for each step.
    pub(super) fn add(&mut self, values: &[StepValue], series: impl FnOnce() -> SeriesPlace) -> usize {
        let mut held = 0;
        match self {
            Self::Values(across, cells) => {
                let counts = matches!(across, Some(Across::Count | Across::Group));
                for (step, value) in values {
                    join_value(*across, &mut cells[*step], if counts { 1.0 } else { *value });
                }
            }
            Self::Sums(across, cells) => {
                let squared = across.needs_squares();
                values.iter().for_each(|(step, value)| cells[*step].add(*value, squared));
            }
            Self::Many(across, cells) => {
                let series = series();
                for (step, value) in values {
                    let before = cells[*step].len().max(1);
                    cells[*step].add(*across, &series, *value);
                    held += cells[*step].len().saturating_sub(before);
                }
            }
        }
        held
    }

    /// Adds the series of another answer to the same plan.
    pub(super) fn join(&mut self, other: Self) {
        match (self, other) {
            (Self::Values(across, cells), Self::Values(_, more)) => {
                for (cell, value) in cells.iter_mut().zip(more) {
                    value.into_iter().for_each(|value| join_value(*across, cell, value));
                }
            }
            (Self::Sums(_, cells), Self::Sums(_, more)) => {
                cells.iter_mut().zip(more).for_each(|(cell, more)| cell.join(more))
            }
            (Self::Many(across, cells), Self::Many(_, more)) => {
                cells.iter_mut().zip(more).for_each(|(cell, more)| cell.join(*across, more))
            }
            _ => unreachable!("states of one aggregate are of one kind"),
        }
    }

    /// Returns the values that users see, if the group becomes one series.
    pub(super) fn into_values(self) -> Vec<Option<f64>> {
        match self {
            Self::Values(_, values) => values,
            Self::Sums(across, cells) => {
                cells.iter().map(|cell| (!cell.is_empty()).then(|| across.value_of_moments(cell))).collect()
            }
            Self::Many(across, cells) => {
                cells.into_iter().map(|cell| (cell.len() > 0).then(|| cell.value(across))).collect()
            }
        }
    }

    /// Returns a part that fits a batch, and the rest if there is one.
    pub(super) fn split(self) -> (Self, Option<Self>) {
        let Self::Many(across, mut cells) = self else { return (self, None) };
        let mut room = BATCH_BYTES_MAX;
        let part = cells.iter_mut().map(|cell| cell.take_part(&mut room)).collect();
        let has_more = cells.iter().any(|cell| cell.len() > 0);
        (Self::Many(across, part), has_more.then_some(Self::Many(across, cells)))
    }

    /// Appends the states for [`Cells::take`].
    pub(super) fn put(&self, plan: &StepPlan, out: &mut Vec<u8>) {
        match self {
            Self::Values(_, cells) => {
                put_head(out, cells, Option::is_some, &[]);
                cells.iter().flatten().for_each(|value| out.extend_from_slice(&value.to_le_bytes()));
            }
            Self::Sums(_, cells) => {
                put_head(out, cells, |cell| !cell.is_empty(), &[]);
                for cell in cells.iter().filter(|cell| !cell.is_empty()) {
                    if plan.is_downgraded { cell.widened().put(out) } else { cell.put(out) }
                }
            }
            Self::Many(_, cells) => {
                let series: BTreeSet<&SeriesPlace> = cells.iter().flat_map(Many::series).collect();
                let series: Vec<SeriesPlace> = series.into_iter().cloned().collect();
                put_head(out, cells, |cell| cell.len() > 0, &series);
                cells.iter().filter(|cell| cell.len() > 0).for_each(|cell| cell.put(&series, out));
            }
        }
    }

    /// Reads what [`Cells::put`] wrote for this plan.
    pub(super) fn take(plan: &StepPlan, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let present = reader.bytes("the steps of a group")?;
        reader.check((present.len() == plan.grid.count.div_ceil(8)).then_some(()), "the steps of a group")?;
        let series = reader.list("the series of a group", VALUES_MAX, |reader| read_series(plan, reader))?;
        let mut taken = Self::new(plan);
        match &mut taken {
            Self::Values(_, cells) => fill(cells, present, || reader.f64("the value of a group").map(Some)),
            Self::Sums(_, cells) if plan.is_downgraded => fill(cells, present, || Ok(Moments::take(reader)?.into())),
            Self::Sums(_, cells) => fill(cells, present, || CompactMoments::take(reader)),
            Self::Many(across, cells) => fill(cells, present, || Many::take(*across, &series, reader)),
        }?;
        Ok(taken)
    }
}

fn scatter<T>(all: &mut [T], steps: &[usize], some: Vec<T>) {
    steps.iter().zip(some).for_each(|(step, cell)| all[*step] = cell);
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

fn put_head<T>(out: &mut Vec<u8>, cells: &[T], is_present: impl Fn(&T) -> bool, series: &[SeriesPlace]) {
    let bits = cells.chunks(8).map(|eight| eight.iter().rfold(0, |bits, cell| bits << 1 | u8::from(is_present(cell))));
    put_bytes(out, &bits.collect::<Vec<u8>>());
    put_len(out, series.len());
    series.iter().for_each(|(source, tags)| put_series(out, *source, tags));
}

/// Reads the cells whose bits are set.
fn fill<T>(
    cells: &mut [T],
    present: &[u8],
    mut read: impl FnMut() -> Result<T, DecodeError>,
) -> Result<(), DecodeError> {
    for (step, cell) in cells.iter_mut().enumerate() {
        if present[step / 8] >> (step % 8) & 1 == 1 {
            *cell = read()?;
        }
    }
    Ok(())
}
