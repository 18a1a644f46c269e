//! Reads the series of a view, one part of one series at a time. A step that lacks bytes of the cold tier changes
//! nothing, and can be repeated.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_query::{NeededRange, Plan, SeriesQuota, SeriesRows};
use meridian_types::TimeRange;

use crate::Engine;
use crate::block::Projection;
use crate::error::FileError;
use crate::index::series_list::ViewedSeries;
use crate::read::parts::{occupied_range, split, split_newest_first, split_oldest_first};
use crate::read::plan_columns::PlanColumns;
use crate::read::{ReadLimit, SeriesChunks, SeriesReader, Sources, after_cutoff};

/// Values that are read of one series at a time, about. Their rows are in memory together.
const PART_CELLS: u64 = if cfg!(test) { 64 } else { 1 << 19 };
/// Rows that are read of one series at a time, at least.
pub(super) const PART_ROWS_MIN: u64 = if cfg!(test) { 16 } else { 4_096 };
/// Bytes after which a step leaves the rest of its part to the next one. Texts and bursts of rows make parts so large.
const STEP_BYTES_MAX: usize = 8 << 20;
/// The same for the first step of a series of which one end may be enough. It doubles with each step.
const END_BYTES: usize = 64 << 10;
/// Rows of such an end that are worth a part of their own.
const END_ROWS: u64 = if cfg!(test) { 2 } else { 512 };
/// A series with so few rows is read whole, even if its newest row is enough.
const FEW_ROWS: u64 = if cfg!(test) { 2 } else { 16 };

/// Reading more rows than this takes milliseconds.
const LONG_ROWS: u64 = 1 << 16;
/// Reading a series takes as long as reading this many rows, even if it has fewer.
const SERIES_ROWS: u64 = 16;

/// A view that is being read, one part of one series at a time.
pub struct Reading {
    pub(super) reader: SeriesReader,
    columns: Arc<[PlanColumns]>,
    range: Option<TimeRange>,
    /// Bytes of one step, about.
    bytes_max: usize,
    /// Rows of one part, about.
    rows_max: u64,
    /// True if no series has more rows in files than `rows_max`.
    are_short: bool,
    /// If set, keys have only the tags by which this plan groups. Unpacking all is a sixth of the work for a short
    /// series.
    pub(super) grouped_by: Option<Arc<Plan>>,
    /// Series that are not begun yet.
    series: std::vec::IntoIter<ViewedSeries>,
    pub(super) open: Option<OpenSeries>,
    failure: Option<FileError>,
}

/// A series of which some parts are not read yet.
pub(super) struct OpenSeries {
    series: ViewedSeries,
    parts: VecDeque<TimeRange>,
    /// The time before all parts, whose blocks are looked at only if the parts have too few rows.
    older: Option<TimeRange>,
    missing: Option<SeriesQuota>,
    /// Bytes of the next step, about.
    bytes_max: usize,
}

/// The result of one step of reading.
#[derive(Debug)]
pub enum Step {
    /// Rows of one series.
    Rows(SeriesRows),
    /// The part had no rows.
    Nothing,
    /// All parts of all series have been read.
    End,
}

impl Reading {
    /// Begins to read the series of a view. With a `failure`, every step fails.
    pub(super) fn new(
        series: Vec<ViewedSeries>,
        sources: Sources,
        columns: Arc<[PlanColumns]>,
        range: Option<TimeRange>,
        failure: Option<FileError>,
    ) -> Self {
        let width = columns.iter().map(|columns| columns.numbers.len()).fold(1, usize::max);
        let rows_max = (PART_CELLS / width as u64).max(PART_ROWS_MIN);
        let are_short = sources.rows() <= rows_max;
        let series = series.into_iter();
        Self {
            reader: sources.reader(),
            columns,
            range,
            rows_max,
            bytes_max: STEP_BYTES_MAX,
            are_short,
            grouped_by: None,
            series,
            open: None,
            failure,
        }
    }

    /// Returns the memory of the bytes that were fetched from the cold store for it.
    pub fn fetched_bytes(&self) -> usize {
        self.reader.objects.as_ref().map_or(0, |objects| objects.held_bytes())
    }

    /// True if the rest will take long to read. Estimates this without reading rows.
    pub fn is_long(&mut self) -> Result<bool, FileError> {
        Ok(self.rows_left()? > LONG_ROWS)
    }

    /// True if the engine still uses all files of the view.
    pub fn has_only_files_of(&self, engine: &Engine) -> bool {
        self.reader.sources.are_used_by(engine)
    }

    /// Makes further steps read about so many bytes at most.
    pub(super) fn limit_bytes(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.min(STEP_BYTES_MAX);
    }

    /// Returns the series that the next step reads, or `None` at the end.
    pub(super) fn next_series(&self) -> Option<&ViewedSeries> {
        self.open.as_ref().map(|open| &open.series).or(self.series.as_slice().first())
    }

    /// Estimates the cost of the rest, in rows.
    pub(super) fn rows_left(&mut self) -> Result<u64, FileError> {
        let Some(range) = self.range else { return Ok(0) };
        let (series, reader) = (self.series.as_slice(), &mut self.reader);
        let mut rows = SERIES_ROWS * series.len() as u64;
        let quota = self.columns.first().and_then(|columns| columns.quota.as_ref());
        if quota.and_then(SeriesQuota::rows).is_none_or(|rows| rows > END_ROWS) {
            rows += reader.estimate_rows(series, range)?;
            let open = self
                .open
                .iter()
                .flat_map(|open| open.parts.iter().chain(&open.older).map(|part| (&open.series, *part)));
            for (series, part) in open {
                rows += reader.estimate_rows(std::slice::from_ref(series), part)?;
            }
        }
        Ok(rows)
    }

    /// Reads the next part of a series, in order of series numbers. Most series have one part. The parts of a long
    /// series have no time in common.
    ///
    /// The rows are sorted by time, inside the plan's range, and have the fields that the plan reads. Rows of the same
    /// time are merged field by field, and the later one in the log wins. These rows are left out:
    ///
    /// - rows that have none of the fields, or only stale markers that the plan skips,
    /// - rows of times that are not `needed` any more,
    /// - rows beyond the end of the series that is enough for the plan.
    ///
    /// Most rows that fail a condition are left out, too; the caller tests all others again. Rows may come as
    /// statistics only if the aggregates need no more. After [`FileError::Missing`] the step can be repeated. After
    /// any other error there is no answer, and the rows that came before are incomplete.
    pub fn step(&mut self, needed: &NeededRange) -> Result<Step, FileError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        let mut open = match self.open.take() {
            Some(open) => open,
            None => {
                let Some(series) = self.series.next() else { return Ok(Step::End) };
                let Some(open) = self.begin(series, needed)? else { return Ok(Step::Nothing) };
                open
            }
        };
        if open.parts.is_empty()
            && let Some(older) = open.older.take().and_then(|older| needed.within(older))
        {
            let extents = self.reader.extents(&open.series, false)?;
            let parts = occupied_range(older, &extents)
                .map(|older| split_newest_first(older, extents, self.rows_max, END_ROWS));
            open.parts.extend(parts.into_iter().flatten());
        }
        let step = match std::iter::from_fn(|| open.parts.pop_front()).find_map(|part| needed.within(part)) {
            Some(part) => {
                let part = self.local_end_of(&mut open, part);
                match self.read_part(&mut open, part) {
                    Ok(step) => step,
                    Err(error) => return Err(self.suspend(open, part, needed, error)),
                }
            }
            None => Step::Nothing,
        };
        let is_done = match (&mut open.missing, &step) {
            _ if open.parts.is_empty() && open.older.is_none() => true,
            (Some(missing), Step::Rows(rows)) => missing.subtract(rows),
            _ => false,
        };
        if !is_done {
            self.open = Some(open);
        }
        Ok(step)
    }

    /// Returns the end of a part that has only local rows, if that may be enough, and leaves the rest for later. So the
    /// newest rows of a series need no cold store.
    fn local_end_of(&self, open: &mut OpenSeries, part: TimeRange) -> TimeRange {
        let border = open.missing.as_ref().and_then(|_| self.reader.local_from(open.series.number));
        let Some(border) =
            border.filter(|_| PlanColumns::of_series(&self.columns, open.series.identity()).newest_first)
        else {
            return part;
        };
        let (Ok(cold), Ok(local)) = (TimeRange::new(part.start(), border), TimeRange::new(border, part.end())) else {
            return part;
        };
        open.parts.push_front(cold);
        local
    }

    /// Puts back a part that could not be read. If bytes were missing, adds those of the reads that will follow.
    fn suspend(
        &mut self,
        mut open: OpenSeries,
        part: TimeRange,
        needed: &NeededRange,
        mut error: FileError,
    ) -> FileError {
        let newest_first = PlanColumns::of_series(&self.columns, open.series.identity()).newest_first;
        let all = self.range.and_then(|range| needed.within(range)).unwrap_or(part);
        let rest = if newest_first {
            TimeRange::new(all.start(), part.end())
        } else {
            TimeRange::new(part.start(), all.end())
        };
        // If one end of a series is enough, the others probably need no more than this part.
        let (rest, range) = if open.missing.is_some() { (None, part) } else { (rest.ok(), all) };
        let next = self.series.as_slice().iter().map(|series| series.number);
        self.reader.add_ahead(&mut error, rest.map(|rest| (open.series.number, rest)), next, (range, newest_first));
        open.parts.push_front(part);
        self.open = Some(open);
        error
    }

    /// Splits the time of a series into parts. Returns `None` if nothing of the series is needed.
    fn begin(&mut self, series: ViewedSeries, needed: &NeededRange) -> Result<Option<OpenSeries>, FileError> {
        let Some(range) = self.range.and_then(|range| needed.within(range)) else { return Ok(None) };
        let reader = &mut self.reader;
        let PlanColumns { quota, newest_first, .. } = PlanColumns::of_series(&self.columns, series.identity());
        let mut older = None;
        let parts = match quota.as_ref().map(SeriesQuota::rows) {
            Some(rows) => {
                let newest_rows = rows.filter(|_| *newest_first);
                let extents;
                (extents, older) = match newest_first {
                    true => reader.newest_extents(&series, range, newest_rows.is_some())?,
                    false => (reader.extents(&series, false)?, None),
                };
                let range =
                    after_cutoff(older.map(TimeRange::end), range).expect("the newest row is behind the older part");
                let Some(range) = occupied_range(range, &extents) else { return Ok(None) };
                let rows = newest_rows.unwrap_or(END_ROWS.max(rows.unwrap_or(0)));
                let whole_rows_max = if newest_rows.is_some() { FEW_ROWS } else { 2 * END_ROWS };
                if extents.iter().map(|one| one.rows_inside(range)).sum::<u64>() <= whole_rows_max {
                    vec![range]
                } else if *newest_first {
                    split_newest_first(range, extents, self.rows_max, rows)
                } else {
                    split_oldest_first(range, extents, self.rows_max, rows)
                }
            }
            None if self.are_short && series.rows.len() <= self.rows_max => vec![range],
            None => {
                let mut parts = split(range, reader.extents(&series, false)?, self.rows_max);
                if *newest_first {
                    parts.reverse();
                }
                parts
            }
        };
        let bytes_max = if quota.is_some() { END_BYTES } else { STEP_BYTES_MAX };
        Ok(Some(OpenSeries { series, parts: parts.into(), older, missing: quota.clone(), bytes_max }))
    }

    /// Reads a part of a series. Whatever is beyond the limit on bytes becomes its next part.
    fn read_part(&mut self, open: &mut OpenSeries, mut range: TimeRange) -> Result<Step, FileError> {
        let series = &open.series;
        let columns = PlanColumns::of_series(&self.columns, series.identity());
        let newest_first = columns.newest_first;
        let limit = ReadLimit { bytes_max: self.bytes_max.min(open.bytes_max), newest_first, texts: &columns.texts };
        open.bytes_max = open.bytes_max.saturating_mul(2);
        let SeriesChunks { rows, statistics, stopped_at } =
            self.reader.read_up_to(limit, series, range, Projection::Only(&columns.numbers), &columns.pushdown)?;
        if let Some(time) = stopped_at {
            let older = TimeRange::new(range.start(), time).expect("a read stops inside its range");
            let newer = TimeRange::new(time, range.end()).expect("a read stops inside its range");
            range = if newest_first { newer } else { older };
            open.parts.push_front(if newest_first { older } else { newer });
        }
        let merged = columns.merge(rows, range);
        let key = || match &self.grouped_by {
            Some(plan) => series.identity().group_key_for(plan),
            None => columns.key_of(series.identity()),
        };
        Ok(columns.rows(key, &merged, statistics).map_or(Step::Nothing, Step::Rows))
    }
}

impl std::fmt::Debug for Reading {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reading").field("range", &self.range).field("left", &self.series.len()).finish_non_exhaustive()
    }
}
