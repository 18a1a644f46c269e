//! Looks up the values around a range that the steps of a query take, however far away they are. These tell which rows
//! a run must read, and which windows a change affects. Only reads.

use std::collections::{BTreeMap, BTreeSet};

use meridian_language::{FoundRow, Name};
use meridian_types::{Failure, TimeRange, Timestamp, Value};

use super::steps::{Step, SteppedSelect};
use super::{ContinuousRun, Pending};
use crate::cover::{Cover, GroupTags, SeriesFilter, hull};
use crate::syntax::{Dimension, Names, WantedValues};

/// Factor by which each range of a search is longer than the one before.
const GROWTH: usize = 8;

/// The rows from which some windows get the values that they have over all time.
#[derive(Default, Debug)]
pub(super) struct WindowInputs {
    pub(super) cover: Cover,
    /// The groups in which a step has found fewer earlier values than it takes, each with the end of the windows that
    /// lack them. The group has just begun, or its older rows are gone.
    pub(super) beginnings: BTreeMap<(Name, GroupTags), Timestamp>,
}

/// One column of one group of the input of a step.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Strand {
    measurement: Name,
    tags: GroupTags,
    column: Name,
}

/// The values of a strand at one time.
#[derive(Clone, Copy, Debug)]
struct Values {
    time: Timestamp,
    count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Side {
    Before,
    Behind,
}

/// The outcome of a search on one side of a range.
#[derive(Default, Debug)]
struct Search {
    inputs: WindowInputs,
    /// The groups in which values were found, each with windows that hold some of them.
    found: Vec<(GroupTags, TimeRange)>,
    /// The strands that have too few values, each with the number that it lacks.
    lacking: BTreeMap<Strand, usize>,
}

impl WindowInputs {
    fn add(&mut self, other: Self) {
        self.cover.add(other.cover);
        other.beginnings.into_iter().for_each(|(group, end)| self.begin(group, end));
    }

    fn begin(&mut self, group: (Name, GroupTags), end: Timestamp) {
        let known = self.beginnings.entry(group).or_insert(end);
        *known = end.max(*known);
    }
}

impl<'a> ContinuousRun<'a> {
    /// Returns the windows whose values may have changed with the rows of a range. Those that were deleted cannot tell
    /// their series, so `has_deletes` makes all series count.
    pub async fn dependents(self, range: TimeRange, has_deletes: bool) -> Result<TimeRange, Failure> {
        let listed = if has_deletes { TimeRange::ALL } else { range };
        let all = self.affected(&self.query.stepped, range, listed, &SeriesFilter::default()).await?;
        // A fill may have gone on forever from a value of which nothing is left.
        let is_endless = has_deletes && self.query.stepped.has_step(&|kind| kind.is_endless);
        let start = if is_endless && self.query.times.start.is_some() { Timestamp::MIN } else { range.start() };
        let range = TimeRange::new(start, if is_endless { Timestamp::END } else { range.end() }).unwrap_or(range);
        Ok(all.into_iter().map(|(_, windows)| windows).fold(range, hull))
    }

    /// Returns the windows outside of a range that depend on its rows, each with the group of the step that reaches
    /// it. Only those series count that have rows in `listed`.
    pub(super) fn affected<'b>(
        self,
        stepped: &'b SteppedSelect,
        range: TimeRange,
        listed: TimeRange,
        series: &'b SeriesFilter,
    ) -> Pending<'b, Vec<(GroupTags, TimeRange)>>
    where
        'a: 'b,
    {
        Box::pin(async move {
            let mut all = Vec::new();
            for step in &stepped.steps {
                let inner = self.affected(&step.input, range, listed, series).await?;
                let changed = inner.iter().map(|(_, windows)| *windows).fold(range, hull);
                all.extend(inner);
                let strands = self.list(step, listed, series).await?;
                // A later result takes earlier values, and an earlier one later values.
                for (side, count) in [(Side::Behind, step.kind.back), (Side::Before, step.kind.ahead)] {
                    let search = self.search(step, &strands, changed, side, count).await?;
                    let is_endless = step.kind.is_endless || step.input.has_step(&|kind| kind.is_endless);
                    let rest = beyond(changed, side).filter(|_| is_endless);
                    all.extend(search.lacking.into_keys().filter_map(|strand| Some((strand.tags, rest?))));
                    all.extend(search.found);
                }
            }
            Ok(all)
        })
    }

    /// Returns the rows that some series of a `SELECT` need in a range of whole windows.
    pub(super) fn inputs<'b>(
        self,
        stepped: &'b SteppedSelect,
        range: TimeRange,
        series: &'b SeriesFilter,
    ) -> Pending<'b, WindowInputs>
    where
        'a: 'b,
    {
        Box::pin(async move {
            let mut inputs = WindowInputs { cover: Cover::of(range, series), ..WindowInputs::default() };
            for step in &stepped.steps {
                let within = self.values(step, range, series, &mut inputs).await?;
                let strands = match step.kind.is_fill {
                    true => self.list(step, TimeRange::ALL, series).await?,
                    false => within.keys().cloned().collect(),
                };
                inputs.cover.add(Cover::filling(step.kind.is_fill.then_some(range)));
                inputs.add(self.search(step, &strands, range, Side::Behind, step.kind.ahead).await?.inputs);
                let before = self.search(step, &strands, range, Side::Before, step.kind.back).await?;
                inputs.add(before.inputs);
                let lacking = before.lacking.keys().map(|strand| &strand.tags);
                if let Some(early) = self.query.read_before_start().filter(|_| !before.lacking.is_empty()) {
                    inputs.cover.add(Cover::of(early, &SeriesFilter::of(lacking)));
                }
                for (strand, lacking) in before.lacking {
                    let last = within.get(&strand).and_then(|values| nth_time(values, lacking));
                    let end = last.map_or(range.end(), |time| match self.query.window_around(time) {
                        (start, _) if step.kind.is_fill => start,
                        (_, end) => end,
                    });
                    inputs.begin((strand.measurement, strand.tags), end);
                }
            }
            Ok(inputs)
        })
    }

    /// Looks for the nearest `count` values of each strand on one side of a range. It reads ever longer ranges of ever
    /// fewer series, and skips the time in which these have no rows.
    async fn search(
        self,
        step: &Step,
        strands: &BTreeSet<Strand>,
        range: TimeRange,
        side: Side,
        count: usize,
    ) -> Result<Search, Failure> {
        let mut search = Search::default();
        let mut open: BTreeMap<Strand, usize> =
            strands.iter().filter(|_| count > 0).map(|one| (one.clone(), count)).collect();
        let (mut rest, mut windows) = (beyond(range, side), step.windows);
        while let Some(left) = rest.filter(|_| !open.is_empty()) {
            let stage = self.nearest_windows(left, side, windows);
            let series = SeriesFilter::of(open.keys().map(|one| &one.tags));
            for (strand, values) in self.values(step, stage, &series, &mut search.inputs).await? {
                let Some(lacking) = open.remove(&strand) else { continue };
                let last = nth_time(&values, lacking).filter(|_| side == Side::Behind);
                let end = last.map_or(stage.end(), |time| self.query.window_around(time).1);
                let windows = TimeRange::new(self.query.window_around(values[0].time).0, end).unwrap_or(stage);
                // A fill makes the windows on the way, too.
                search
                    .found
                    .push((strand.tags.clone(), if step.kind.is_fill { hull(range, windows) } else { windows }));
                let lacking = lacking.saturating_sub(values.iter().map(|one| one.count).sum());
                open.extend((lacking > 0).then_some((strand, lacking)));
            }
            rest = beyond(stage, side);
            if let Some(left) = rest.filter(|_| !open.is_empty()) {
                let skipped = self.skip_to_rows(left, side, &mut open, &mut search.lacking).await?;
                rest = if step.input.fills() { rest } else { skipped };
            }
            windows = windows.saturating_mul(GROWTH);
        }
        search.lacking.append(&mut open);
        Ok(search)
    }

    /// Moves the strands whose groups have no row in a range to `ended`. Returns the part of the range from the nearest
    /// row of the others on.
    async fn skip_to_rows(
        self,
        range: TimeRange,
        side: Side,
        open: &mut BTreeMap<Strand, usize>,
        ended: &mut BTreeMap<Strand, usize>,
    ) -> Result<Option<TimeRange>, Failure> {
        let tags = BTreeSet::from_iter(open.keys().flat_map(|one| &one.tags).map(|(tag, _)| Name::clone(tag)));
        let mut select = self.query.edge_rows(self.query.sources(), side == Side::Before);
        select.dimensions = tags.into_iter().map(|tag| Dimension::Tags(Names::One(tag))).collect();
        let series = SeriesFilter::of(open.keys().map(|one| &one.tags));
        let rows = match self.query.readable(range) {
            Some(range) => self.find(&select, Cover::of(range, &series), 1).await?,
            None => Vec::new(),
        };
        let times = BTreeMap::from_iter(rows.iter().map(|row| ((&row.measurement, &row.tags), row.time)));
        let time_of = |strand: &Strand| times.get(&(&strand.measurement, &strand.tags)).copied();
        ended.extend(open.extract_if(.., |strand, _| time_of(strand).is_none()));
        let windows = open.keys().filter_map(time_of).map(|time| self.query.window_around(time));
        Ok(match side {
            Side::Before => windows.max().and_then(|(_, end)| TimeRange::new(range.start(), end).ok()),
            Side::Behind => windows.min().and_then(|(start, _)| TimeRange::new(start, range.end()).ok()),
        })
    }

    /// Returns the first values of each strand in a range, as many as the step takes. Adds the rows that these need.
    async fn values(
        self,
        step: &Step,
        range: TimeRange,
        series: &SeriesFilter,
        inputs: &mut WindowInputs,
    ) -> Result<BTreeMap<Strand, Vec<Values>>, Failure> {
        let own = self.inputs(&step.input, range, series).await?;
        let wanted = WantedValues { range: Some(range), count_max: step.kind.back };
        let rows = self.find_wanted(&step.input.select, own.cover.clone(), wanted).await?;
        inputs.add(own);
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for row in &rows {
            for (column, value) in &row.fields {
                let count = match value {
                    Value::I64(count) if step.kind.is_counted => usize::try_from(*count).unwrap_or(0),
                    _ => 1,
                };
                if count > 0 {
                    all.entry(strand(row, column)).or_default().push(Values { time: row.time, count });
                }
            }
        }
        Ok(all)
    }

    /// Returns the strands that may come of the rows in a range.
    async fn list(self, step: &Step, range: TimeRange, series: &SeriesFilter) -> Result<BTreeSet<Strand>, Failure> {
        let mut strands = BTreeSet::new();
        for row in self.find(&step.listing, Cover::of(range, series), 1).await? {
            let own = row.fields.iter().map(|(column, _)| column).filter(|_| step.listed_as.is_empty());
            strands.extend(own.chain(&step.listed_as).map(|column| strand(&row, column)));
        }
        Ok(strands)
    }

    /// Returns about so many windows of a range, at the end from which a search enters it.
    fn nearest_windows(self, range: TimeRange, side: Side, windows: usize) -> TimeRange {
        let length = self.query.window_nanos();
        // Half a window less, since days and months differ in length.
        let nanos = length.saturating_mul(i64::try_from(windows).unwrap_or(i64::MAX)) - length / 2;
        let nearest = match side {
            Side::Before => TimeRange::new(self.query.window_around(range.end().saturating_add(-nanos)).0, range.end()),
            Side::Behind => {
                TimeRange::new(range.start(), self.query.window_around(range.start().saturating_add(nanos - 1)).1)
            }
        };
        nearest.unwrap_or(range)
    }
}

/// Returns all time on one side of a range.
fn beyond(range: TimeRange, side: Side) -> Option<TimeRange> {
    match side {
        Side::Before => TimeRange::new(Timestamp::MIN, range.start()).ok(),
        Side::Behind => TimeRange::new(range.end(), Timestamp::END).ok(),
    }
}

/// Returns the time at which there have been `count` values.
fn nth_time(values: &[Values], count: usize) -> Option<Timestamp> {
    let mut sum = 0;
    values.iter().find_map(|one| {
        sum += one.count;
        (sum >= count).then_some(one.time)
    })
}

fn strand(row: &FoundRow, column: &Name) -> Strand {
    Strand { measurement: Name::clone(&row.measurement), tags: row.tags.clone(), column: Name::clone(column) }
}
