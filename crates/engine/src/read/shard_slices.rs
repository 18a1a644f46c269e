//! Computes the answer of one view slice by slice, and each slice step by step.
//!
//! The end of a slice is guessed from the size of the slice before. If the guess is too far, the run ends the slice
//! earlier. So a guess decides only about the cost, never about the answer or the memory.

use std::ops::Range;
use std::sync::Arc;

use meridian_query::{Batches, ExecError, Execution, Plan, Slice, SliceBound};

use crate::index::series_list::ViewedSeries;
use crate::{FileError, Reading, Step, View};

/// Share of the allowed memory at which guesses aim.
const FILL: f64 = 0.75;
/// A slice has at most this many times the series, or the time, of the one before.
const GROWTH_MAX: f64 = 16.0;
/// Rows that a series is assumed to give towards a limit, before any is read.
const SERIES_ROWS: u64 = 64;
/// Series whose sort keys are made in one step.
const STEP_SERIES: usize = 1_024;

/// Reason why a slice has no result.
#[derive(Debug, thiserror::Error)]
pub enum SliceError {
    /// The plan cannot be answered.
    #[error(transparent)]
    Plan(#[from] ExecError),
    /// The files failed.
    #[error(transparent)]
    Files(#[from] FileError),
}

/// See the module. A [`crate::SlicedAnswer`] takes each finished slice, and says when the next one is due.
#[derive(Debug)]
pub struct ShardSlices {
    plan: Arc<Plan>,
    view: View,
    /// True once the series of the view are in the order of their groups. An answer of one slice does not need that.
    is_sorted: bool,
    sort_keys: Vec<String>,
    /// Once a slice is finished, its end is where the next one starts.
    slice: Slice,
    running: Option<Box<(Reading, Execution)>>,
    finished: Option<Batches>,
    bytes: usize,
    /// Share of the allowed memory that the last slice of whole groups took, and that slice.
    last_groups: Option<(f64, Slice)>,
    /// Nanoseconds for the next slice, if the last one lay inside a group.
    span: Option<u64>,
}

impl ShardSlices {
    /// Begins with the first slice. `view` must be taken for `plan`.
    pub fn new(plan: Arc<Plan>, view: View) -> Self {
        Self {
            is_sorted: !plan.is_grouped(),
            plan,
            view,
            sort_keys: Vec::new(),
            slice: Slice::default(),
            running: None,
            finished: None,
            bytes: 0,
            last_groups: None,
            span: None,
        }
    }

    /// Returns the number of series in the view.
    pub fn series(&self) -> usize {
        self.view.series.len()
    }

    /// Returns about how much memory the current slice takes, until the next one is due.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the read of the current slice, while it is under way.
    pub fn reading(&mut self) -> Option<&mut Reading> {
        self.running.as_mut().map(|running| &mut running.0)
    }

    /// Computes the whole answer as the first slice, by [`View::read_inline`]. After `None`, steps must compute it.
    pub fn read_inline(&mut self, values: &mut u64) -> Option<()> {
        let mut run = Execution::new(Arc::clone(&self.plan), Slice::default());
        self.view.read_inline(run.needed(), values)?.into_iter().try_for_each(|rows| run.push(rows)).ok()?;
        self.bytes = run.bytes();
        self.finished = Some(run.finish().ok()?);
        Some(())
    }

    /// Does a short piece of work on a slice of about `bytes_max` at most. Returns true once the slice is finished.
    pub fn step(&mut self, bytes_max: usize) -> Result<bool, SliceError> {
        let Some((reading, run)) = self.running.as_deref_mut() else {
            self.view.load_cold()?;
            self.prepare();
            return Ok(false);
        };
        reading.limit_bytes(bytes_max / 2);
        run.limit_bytes(bytes_max);
        let needed = reading.next_series().map(|series| run.needed_of(|| series.identity().group_key_for(&self.plan)));
        if let Some(needed) = needed
            && let Step::Rows(rows) = reading.step(&needed)?
        {
            run.push(rows)?;
            self.bytes = run.bytes();
        }
        if reading.next_series().is_some() {
            return Ok(false);
        }
        self.finish().map(|()| true)
    }

    /// Returns the end of the finished slice, or `None` if it is the last.
    pub(super) fn end(&self) -> Option<&SliceBound> {
        self.slice.end.as_ref()
    }

    pub(super) fn take_finished(&mut self) -> Option<Batches> {
        self.finished.take()
    }

    /// Forgets the slice, as if it had ended at `end`.
    pub(super) fn rewind(&mut self, end: Option<SliceBound>) {
        self.slice.end = end;
        self.bytes = 0;
    }

    /// Begins the next slice.
    pub(super) fn begin(&mut self, start: SliceBound) {
        self.slice = Slice { start: Some(start), end: None };
        self.bytes = 0;
    }

    /// Starts the run of the slice, or does a step of the sort that must come first.
    fn prepare(&mut self) {
        let series = if self.slice.start.is_none() && self.first_guess() >= self.series() {
            0..self.series()
        } else if self.is_sorted || self.sort() {
            self.guess_end()
        } else {
            return;
        };
        let mut reading = self.view.subset(series, self.slice.range(&self.plan)).read();
        reading.grouped_by = (!self.plan.needs_whole_keys()).then(|| Arc::clone(&self.plan));
        self.running = Some(Box::new((reading, Execution::new(Arc::clone(&self.plan), self.slice.clone()))));
    }

    /// Returns the number of series for the first slice: all, unless a limit may be reached with the first groups.
    fn first_guess(&self) -> usize {
        let series = self.plan.limit.map(|rows| rows / SERIES_ROWS).into_iter().chain(self.plan.hints.groups_max).min();
        series.filter(|_| self.plan.is_grouped()).and_then(|series| series.max(1).try_into().ok()).unwrap_or(usize::MAX)
    }

    /// Does a step of the sort. Returns true if it was the last.
    fn sort(&mut self) -> bool {
        let next = self.view.series[self.sort_keys.len()..].iter().take(STEP_SERIES);
        let keys = next.map(|series| series.identity().group_key_for(&self.plan));
        self.sort_keys.extend(keys.map(|key| self.plan.group_sort_key(&key)));
        if self.sort_keys.len() == self.series() {
            let mut all: Vec<_> =
                std::mem::take(&mut self.sort_keys).into_iter().zip(self.view.series.drain(..)).collect();
            all.sort_by(|a, b| a.0.cmp(&b.0));
            self.view.series.extend(all.into_iter().map(|(_, series)| series));
            self.is_sorted = true;
        }
        self.is_sorted
    }

    /// Sets the end of the slice, and returns the positions of its series.
    fn guess_end(&mut self) -> Range<usize> {
        let first = self.series_before(self.slice.start.as_ref()).unwrap_or(0);
        let Some(group) = self.view.series.get(first).map(|series| self.group_of(series)) else { return 0..0 };
        let group_end = self.view.series.partition_point(|series| self.group_of(series) <= group);
        if let Some(start) = self.slice.start.clone().filter(|start| *start > group) {
            let span = self.span.unwrap_or(u64::MAX);
            self.slice.end = Some(start.advanced_by(span.max(1)));
            return first..group_end;
        }
        let count = self.last_groups.as_ref().map_or(self.first_guess(), |(fill, slice)| {
            let start = self.series_before(slice.start.as_ref()).unwrap_or(0);
            let end = self.series_before(slice.end.as_ref()).unwrap_or(self.series());
            scaled((end - start) as u64, *fill) as usize
        });
        let behind = self.view.series.get(first.saturating_add(count).max(group_end));
        self.slice.end = behind.map(|series| self.group_of(series));
        first..self.series_before(self.end()).unwrap_or(self.series())
    }

    /// Returns the number of series whose groups lie wholly before a bound.
    fn series_before(&self, bound: Option<&SliceBound>) -> Option<usize> {
        bound.map(|bound| self.view.series.partition_point(|series| self.group_of(series).behind_group() <= *bound))
    }

    fn group_of(&self, series: &ViewedSeries) -> SliceBound {
        SliceBound::before_group(&self.plan, &series.identity().group_key_for(&self.plan))
    }

    fn finish(&mut self) -> Result<(), SliceError> {
        let Some((_, run)) = self.running.take().map(|running| *running) else { return Ok(()) };
        self.slice = run.slice().clone();
        self.span = run.span_and_fill().map(|(span, fill)| scaled(span, fill));
        if !self.slice.start.as_ref().is_some_and(SliceBound::divides_group) {
            self.last_groups = Some((run.fill(), self.slice.clone()));
        }
        self.finished = Some(run.finish()?);
        Ok(())
    }
}

/// Returns the length for the next slice, after one of this length has filled that share of its memory.
fn scaled(length: u64, fill: f64) -> u64 {
    (length as f64 * (FILL / fill).min(GROWTH_MAX)).round() as u64
}
