//! The series that a query reads, as they were at one moment. They are shared with the engine, not copied.
//!
//! A view never sees a write that came after it was taken. While it lives, a write to one of its series first copies
//! the open rows of that series, and the files that it may read stay.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use meridian_query::{Grid, NeededRange, Plan, SeriesQuota, SeriesRows};
use meridian_types::{DatabaseId, FieldType, TimeRange};

use crate::Engine;
use crate::block::{Precision, Projection};
use crate::error::StoreError;
use crate::index::cold::ColdSeries;
use crate::index::series_list::ViewedSeries;
use crate::read::parts::{occupied_range, split, split_newest_first, split_oldest_first};
use crate::read::plan_columns::PlanColumns;
use crate::read::{ReadLimit, SeriesChunks, SeriesReader, Sources, after_cutoff};

/// Values that are read of one series at a time, about. Their rows are in memory together.
const PART_CELLS: u64 = if cfg!(test) { 64 } else { 1 << 19 };
/// Rows that are read of one series at a time, at least.
const PART_ROWS_MIN: u64 = if cfg!(test) { 16 } else { 4_096 };
/// Bytes after which a step leaves the rest of its part to the next one. Texts and bursts of rows make parts so large.
const STEP_BYTES_MAX: usize = 8 << 20;
/// The same for the first step of a series of which one end may be enough. It doubles with each step.
const END_BYTES: usize = 64 << 10;
/// Rows of such an end that are worth a part of their own.
const END_ROWS: u64 = if cfg!(test) { 2 } else { 512 };

/// Reading more rows than this takes milliseconds.
const LONG_ROWS: u64 = 1 << 16;
/// Reading a series takes as long as reading this many rows, even if it has fewer.
const SERIES_ROWS: u64 = 16;
/// Finding a series in a block and opening a chunk of it takes as long as reading this many rows.
const LOOKUP_ROWS: u64 = 256;

/// The series that a plan asks for, as of one moment.
#[derive(Clone, Default)]
pub struct View {
    /// `None` if everything in the plan's range is expired.
    range: Option<TimeRange>,
    /// One for each scope of the plan that may have rows.
    columns: Arc<[PlanColumns]>,
    /// In order of their numbers, unless only subsets are read.
    pub(crate) series: Vec<ViewedSeries>,
    /// Series that are not loaded yet, with the plan if its predicate may exclude some.
    cold: Option<Arc<(Vec<ColdSeries>, Option<Plan>)>>,
    sources: Sources,
}

impl Engine {
    /// True if [`Engine::view`] looks at no more than this many series and tag values. Finds out without looking at
    /// them.
    pub fn is_view_at_most(&self, looks: usize, database: DatabaseId, plan: &Plan) -> bool {
        self.plan_scopes(database, plan).all(|scope| {
            let mut hot = scope.measurement.hot.iter();
            hot.all(|hot| hot.postings.takes_at_most(looks, &scope.matchers, &self.series.tag_values()))
        })
    }

    /// Returns a field of the plan that has changed from integers to floats since the plan was made. The plan would
    /// miss its newer values.
    pub fn outdated<'p>(&self, database: DatabaseId, plan: &'p Plan) -> Option<&'p str> {
        let measurement = self.databases.get(&database)?.measurements.get(&plan.measurement)?;
        let is_float = |name: &str| measurement.column(name).is_some_and(|column| column.field_type == FieldType::F64);
        plan.read_fields().find(|(name, asked)| asked.is_whole() && is_float(name)).map(|(name, _)| name)
    }

    /// Takes what the plan needs: the series of its measurement that fulfil its matchers and may have rows in its
    /// range.
    ///
    /// Looks at the hot ones, and at all values of each tag that has a pattern. Copies no rows, so that a lock around
    /// the engine is held for a short time only. A field of integers may be asked for as one of floats. A field that
    /// has another type here than in the plan has no values.
    pub fn view(&self, database: DatabaseId, plan: &Plan) -> View {
        let mut columns = Vec::new();
        let mut numbers = Vec::new();
        let mut cold = Vec::new();
        for scope in self.plan_scopes(database, plan) {
            let matching = scope.measurement.hot_matching(&scope.matchers, &self.series);
            let has_cold_rows = self.has_cold_rows(scope.measurement, plan.range);
            // Most shards have none of the series that a short query asks for.
            if (has_cold_rows || !matching.is_empty())
                && let Some(bound) = PlanColumns::bind(plan, &scope)
            {
                columns.push(bound);
                numbers.extend(matching);
                cold.extend(has_cold_rows.then(|| self.cold_series(scope.measurement, &scope.matchers)).flatten());
            }
        }
        let Some(range) = self.visible_range(database, plan.range).filter(|_| !columns.is_empty()) else {
            return View::default();
        };
        if columns.len() > 1 {
            numbers.sort();
        }
        let sources = self.sources(database, range);
        let series = numbers
            .into_iter()
            .map(|number| self.series.view(number))
            .filter(|series| sources.may_have_rows(series, plan.range))
            .filter(|series| plan.predicate.is_none() || plan.may_hold(&series.identity().key_for(plan)))
            .collect();
        let cold = (!cold.is_empty()).then(|| Arc::new((cold, plan.predicate.is_some().then(|| plan.clone()))));
        View { range: Some(range), columns: columns.into(), series, cold, sources }
    }
}

impl View {
    /// True if there is no series to read.
    pub fn is_empty(&self) -> bool {
        self.series.is_empty() && self.cold.is_none()
    }

    /// True if series are yet to be loaded from files.
    pub fn has_cold_series(&self) -> bool {
        self.cold.is_some()
    }

    /// Reads the keys of the series that are not in memory. This waits for the disk, and needs no engine.
    pub fn load_cold(&mut self) -> Result<(), StoreError> {
        let Some(((cold, _), range)) = self.cold.as_deref().zip(self.range) else { return Ok(()) };
        let mut loaded = Vec::new();
        for cold in cold {
            let numbers = cold.numbers(|all| self.sources.with_rows_in_blocks(all, range, Precision::Superset))?;
            loaded.append(&mut cold.read(numbers.into_iter())?);
        }
        self.add_loaded(loaded);
        Ok(())
    }

    /// Like [`View::load_cold`], without waiting for the disk. Subtracts the cost from a budget of `values`, as
    /// [`View::read_inline`] does. After `None`, the view is unchanged.
    pub fn load_cold_inline(&mut self, values: &mut u64) -> Option<()> {
        let Some((cold, _)) = self.cold.as_deref() else { return Some(()) };
        let mut lookups = *values / LOOKUP_ROWS;
        let loaded: Option<Vec<_>> = cold.iter().map(|cold| cold.read_inline(&mut lookups)).collect();
        *values = lookups * LOOKUP_ROWS;
        self.add_loaded(loaded?.into_iter().flatten());
        Some(())
    }

    fn add_loaded(&mut self, loaded: impl IntoIterator<Item = ViewedSeries>) {
        let cold = self.cold.take();
        let plan = cold.as_ref().and_then(|cold| cold.1.as_ref());
        let may_hold = |one: &ViewedSeries| plan.is_none_or(|plan| plan.may_hold(&one.identity().key_for(plan)));
        self.series.extend(loaded.into_iter().filter(may_hold));
        self.series.sort_by_key(|series| series.number);
    }

    /// True if the engine still uses all files of the view.
    pub fn has_only_files_of(&self, engine: &Engine) -> bool {
        self.sources.are_used_by(engine)
            && self.cold.iter().flat_map(|cold| &cold.0).all(|cold| cold.is_used_by(engine))
    }

    /// Returns the number of series. Cold ones count once they are loaded.
    pub fn series_count(&self) -> usize {
        self.series.len()
    }

    /// Skips the chunks that lie between the windows of these steps. Rows outside the windows may then be outdated.
    #[must_use]
    pub fn only_seen_by(mut self, grid: Grid) -> Self {
        self.sources.grid = (grid.every > grid.reach).then_some(grid);
        self
    }

    /// Divides the series evenly among one view or more, up to `parts`.
    pub fn split(mut self, parts: usize) -> Vec<Self> {
        let mut views = Vec::new();
        for left in (2..=parts.min(self.series.len())).rev() {
            let series = self.series.split_off(self.series.len() - self.series.len() / left);
            views.push(Self { series, ..self.subset(0..0, self.range) });
        }
        views.push(self);
        views.reverse();
        views
    }

    /// Returns a view of the series at some positions, for reading rows inside `range` only.
    pub(super) fn subset(&self, positions: Range<usize>, range: Option<TimeRange>) -> Self {
        let Some(range) = range else { return Self::default() };
        let mut series = self.series[positions].to_vec();
        series.sort_by_key(|series| series.number);
        Self {
            range: self.range.and_then(|all| after_cutoff(Some(all.start()), range)),
            columns: Arc::clone(&self.columns),
            series,
            cold: None,
            sources: self.sources.within(range),
        }
    }

    /// Returns the rows of each series, as [`Reading::step`] gives them.
    pub fn series(self, needed: &NeededRange) -> impl Iterator<Item = Result<SeriesRows, StoreError>> {
        let mut reading = self.read();
        std::iter::from_fn(move || {
            loop {
                match reading.step(needed) {
                    Ok(Step::Rows(rows)) => return Some(Ok(rows)),
                    Ok(Step::Nothing) => {}
                    Ok(Step::End) => return None,
                    Err(error) => return Some(Err(error)),
                }
            }
        })
    }

    /// Reads all rows at once without waiting for the disk, and subtracts the cost from a budget of `values`. Returns
    /// `None` if the budget is too small, or if the page cache lacks good bytes. [`View::read`] then has the answer.
    pub fn read_inline(&self, needed: &NeededRange, values: &mut u64) -> Option<Vec<SeriesRows>> {
        let width = self.columns.first().map_or(0, |columns| columns.fields.len()) as u64;
        let lookups = (self.series.len() * self.sources.blocks().max(1)) as u64 * LOOKUP_ROWS * width;
        // Texts may have any size.
        if self.cold.is_some() || self.columns.iter().any(|columns| !columns.texts.is_empty()) {
            return None;
        }
        *values = values.checked_sub(lookups)?;
        let mut reading = self.clone().read();
        reading.reader.read_cached_only();
        if reading.rows_left().ok()?.saturating_mul(width) > *values {
            return None;
        }
        let mut all = Vec::new();
        loop {
            let rows = match reading.step(needed).ok()? {
                Step::Rows(rows) => Some(rows),
                Step::Nothing => None,
                Step::End => return Some(all),
            };
            // The estimate takes rows to be evenly spread over time, so the real cost is counted too.
            let count = rows.as_ref().map_or(0, |rows| rows.times.len() as u64);
            let count = if reading.open.is_some() { count.max(PART_ROWS_MIN) } else { count };
            *values = std::mem::take(values).checked_sub(count * width)?;
            all.extend(rows);
        }
    }

    /// Begins to read. [Loads cold series](View::load_cold) first, and if that fails, so does every step.
    pub fn read(mut self) -> Reading {
        let failure = self.load_cold().err();
        let Self { range, columns, series, sources, .. } = self;
        let width = columns.iter().map(|columns| columns.numbers.len()).fold(1, usize::max);
        let rows_max = (PART_CELLS / width as u64).max(PART_ROWS_MIN);
        let are_short = sources.rows() <= rows_max;
        let series = series.into_iter();
        Reading {
            reader: sources.reader(),
            columns,
            range,
            rows_max,
            bytes_max: STEP_BYTES_MAX,
            are_short,
            series,
            open: None,
            failure,
        }
    }
}

/// A view that is being read, one part of one series at a time.
pub struct Reading {
    reader: SeriesReader,
    columns: Arc<[PlanColumns]>,
    range: Option<TimeRange>,
    /// Bytes of one step, about.
    bytes_max: usize,
    /// Rows of one part, about.
    rows_max: u64,
    /// True if no series has more rows in files than `rows_max`.
    are_short: bool,
    /// Series that are not begun yet.
    series: std::vec::IntoIter<ViewedSeries>,
    open: Option<OpenSeries>,
    failure: Option<StoreError>,
}

/// A series of which some parts are not read yet.
struct OpenSeries {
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
    /// True if the rest will take long to read. Estimates this without reading rows.
    pub fn is_long(&mut self) -> Result<bool, StoreError> {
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
    fn rows_left(&mut self) -> Result<u64, StoreError> {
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
    /// statistics only if the aggregates need no more. After an error there is no answer, and the rows that came before
    /// are incomplete.
    pub fn step(&mut self, needed: &NeededRange) -> Result<Step, StoreError> {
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
            Some(part) => self.read_part(&mut open, part)?,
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

    /// Splits the time of a series into parts. Returns `None` if nothing of the series is needed.
    fn begin(&mut self, series: ViewedSeries, needed: &NeededRange) -> Result<Option<OpenSeries>, StoreError> {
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
                if newest_rows.is_none()
                    && extents.iter().map(|one| one.rows_inside(range)).sum::<u64>() <= 2 * END_ROWS
                {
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
    fn read_part(&mut self, open: &mut OpenSeries, mut range: TimeRange) -> Result<Step, StoreError> {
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
        Ok(columns.rows(series.identity(), &merged, statistics).map_or(Step::Nothing, Step::Rows))
    }
}

impl std::fmt::Debug for Reading {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reading").field("range", &self.range).field("left", &self.series.len()).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for View {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("View")
            .field("range", &self.range)
            .field("columns", &self.columns)
            .field("series", &self.series.len())
            .finish()
    }
}
