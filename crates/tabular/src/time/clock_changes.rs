//! Local times that occur twice or never, because the clocks change. The order of the rows of each series tells the two
//! passes of a repeated hour apart. `--ambiguous-time` decides the rest.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use meridian_types::Map;

use crate::{AmbiguousTime, FlagChoice, ImportOptions, TableReadError};

/// Most series whose steps show the direction of a file.
const SERIES_MAX: usize = 100_000;

/// The meaning of a cell of time, in nanoseconds since 1970.
#[derive(Debug)]
pub(crate) enum ParsedTime {
    Exact(i64),
    Ambiguous(Box<ChangedTime>),
}

/// A local time within a change of the clocks.
#[derive(Debug)]
pub(crate) struct ChangedTime {
    pub(super) earlier: i64,
    pub(super) later: i64,
    /// The second of the change if the time occurs twice, and `None` if it never occurs.
    pub(super) repeated_at: Option<i64>,
    /// The fault, for a message.
    pub(super) description: String,
}

/// Decisions for one table: [`observe`](Self::observe) all rows, [`settle`](Self::settle), then
/// [`resolve`](Self::resolve) the same rows in the same order. A table without such times needs only the last step.
#[derive(Default, Debug)]
pub(crate) struct ClockChanges {
    choice: Option<AmbiguousTime>,
    /// True if the choice holds even where the order of rows tells.
    ignores_order: bool,
    /// The offset of the zone without its summer time, if it is known.
    winter_offset: Option<&'static str>,
    /// The last time of each series.
    last: Map<u64, i64>,
    steps: StepCounts,
    /// True if a series has the same time twice in a row, outside of a repeated hour.
    has_repeats: bool,
    /// By series and second of the change.
    hours: BTreeMap<(u64, i64), RepeatedHour>,
    /// The rows whose time never occurs.
    impossible: UndecidedRows,
}

/// Numbers of the steps from one row of a series to its next.
#[derive(Default, Debug)]
struct StepCounts {
    /// Of falling, equal and rising times.
    counts: [u64; 3],
    /// The line at which the last step of each kind ends.
    lines: [u64; 3],
}

/// The rows of one series in one repeated hour.
#[derive(Default, Debug)]
struct RepeatedHour {
    last: Option<i64>,
    steps: StepCounts,
    rows: UndecidedRows,
    second_pass: Option<SecondPass>,
}

/// The rows that come second in the file.
#[derive(Clone, Copy, Debug)]
enum SecondPass {
    FromLine(u64),
    /// Each time stands twice in a row, because the file is sorted by local time. True if the next row is a second one.
    Alternating(bool),
}

/// Count of the rows with values that a decision affects, and the first of them.
#[derive(Default, Debug)]
struct UndecidedRows {
    count: u64,
    first: Option<(u64, String)>,
}

impl ClockChanges {
    pub(crate) fn new(options: &ImportOptions) -> Self {
        let choice = options.time.ambiguous;
        let picks_instant = matches!(choice, Some(AmbiguousTime::Earlier | AmbiguousTime::Later));
        let winter_offset = options.time.zone.as_deref().and_then(super::zone::winter_offset);
        Self { choice, winter_offset, ignores_order: picks_instant && options.allows_overwrites, ..Self::default() }
    }

    /// Takes note of a row. One without values shows the order, but needs no decision.
    pub(crate) fn observe(&mut self, line: u64, series: u64, time: &ParsedTime, has_values: bool) {
        let nanos = match time {
            ParsedTime::Exact(nanos) => *nanos,
            ParsedTime::Ambiguous(time) => {
                let Some(change) = time.repeated_at else { return self.impossible.add(line, time, has_values) };
                let hour = self.hours.entry((series, change)).or_default();
                hour.rows.add(line, time, has_values);
                if let Some(last) = hour.last.replace(time.earlier) {
                    hour.steps.add(line, time.earlier.cmp(&last));
                }
                time.earlier
            }
        };
        if (self.last.len() < SERIES_MAX || self.last.contains_key(&series))
            && let Some(last) = self.last.insert(series, nanos)
        {
            self.steps.add(line, nanos.cmp(&last));
            self.has_repeats |= nanos == last && matches!(time, ParsedTime::Exact(_));
        }
    }

    /// Decides each repeated hour, and returns notes on that. Refuses times that nothing decides.
    pub(crate) fn settle(&mut self) -> Result<Vec<String>, TableReadError> {
        self.last = Map::default();
        let direction = self.direction().filter(|_| !self.ignores_order);
        let mut notes = Vec::new();
        let mut repeated = UndecidedRows::default();
        for hour in self.hours.values_mut() {
            hour.second_pass = direction.and_then(|direction| hour.steps.second_pass(direction, self.has_repeats));
            if hour.second_pass.is_none() {
                repeated.merge(&hour.rows);
            } else if notes.is_empty() {
                notes.push("the row order distinguishes the two passes of a repeated hour".to_owned());
            }
        }
        let mut all = UndecidedRows::default();
        [&repeated, &self.impossible].into_iter().for_each(|rows| all.merge(rows));
        let Some((line, fault)) = &all.first else { return Ok(notes) };
        let remedy = "choose with --ambiguous-time earlier, later or skip; for a clock without summer time, give \
                      --time-zone an offset such as +01:00";
        match self.choice {
            Some(AmbiguousTime::Skip) => {
                let rows = if all.count == 1 { "1 row is".to_owned() } else { format!("{} rows are", all.count) };
                notes.push(format!(
                    "{rows} skipped because of a daylight saving time change, from line {line} on: {fault}"
                ));
            }
            Some(_) => {}
            None => {
                let instants = [AmbiguousTime::Earlier, AmbiguousTime::Later];
                // A clock that was set late shows the skipped hour in the time from before the change.
                let instants = if repeated.count == 0 { &instants[1..] } else { &instants[..] };
                let choices = instants.iter().chain([&AmbiguousTime::Skip]).copied().map(FlagChoice::AmbiguousTime);
                // A clock that shows the skipped hour, and repeats none, may have no summer time.
                let is_fixed = self.impossible.count > 0 && self.hours.values().all(|hour| hour.second_pass.is_none());
                let choices = choices.chain(self.winter_offset.filter(|_| is_fixed).map(FlagChoice::TimeZone));
                return Err(TableReadError::ambiguous(format!("line {line}: {fault}"), remedy, choices));
            }
        }
        Ok(notes)
    }

    /// Returns the instant of a row, or `None` if the row is skipped.
    pub(crate) fn resolve(&mut self, line: u64, series: u64, time: &ChangedTime) -> Result<Option<i64>, String> {
        let is_rising = self.direction() == Some(Ordering::Greater);
        let hour = time.repeated_at.and_then(|change| self.hours.get_mut(&(series, change)));
        let is_later = match (hour.and_then(|hour| hour.second_pass.as_mut()), self.choice) {
            (Some(SecondPass::FromLine(first)), _) => (line >= *first) == is_rising,
            (Some(SecondPass::Alternating(is_second)), _) => std::mem::replace(is_second, !*is_second) == is_rising,
            (None, Some(AmbiguousTime::Skip)) => return Ok(None),
            (None, Some(choice)) => choice == AmbiguousTime::Later,
            (None, None) => return Err(format!("{}: choose with --ambiguous-time", time.description)),
        };
        Ok(Some(if is_later { time.later } else { time.earlier }))
    }

    /// Prepares to resolve the same rows again.
    pub(crate) fn rewind(&mut self) {
        for hour in self.hours.values_mut() {
            if let Some(SecondPass::Alternating(is_second)) = &mut hour.second_pass {
                *is_second = false;
            }
        }
    }

    /// Returns the kind of step that the file is sorted by.
    fn direction(&self) -> Option<Ordering> {
        match self.steps.counts {
            [falls, _, rises] if rises > 0 && rises >= 2 * falls => Some(Ordering::Greater),
            [falls, _, rises] if falls > 0 && falls >= 2 * rises => Some(Ordering::Less),
            _ => None,
        }
    }
}

impl StepCounts {
    fn add(&mut self, line: u64, step: Ordering) {
        self.counts[index_of(step)] += 1;
        self.lines[index_of(step)] = line;
    }

    /// Finds the second pass among the steps within a repeated hour.
    fn second_pass(&self, direction: Ordering, has_repeats: bool) -> Option<SecondPass> {
        let [forward, equal, back] = [direction, Ordering::Equal, direction.reverse()].map(index_of);
        match (self.counts[back], self.counts[equal]) {
            (1, _) => Some(SecondPass::FromLine(self.lines[back])),
            (0, pairs) if !has_repeats && pairs == self.counts[forward] + 1 => Some(SecondPass::Alternating(false)),
            _ => None,
        }
    }
}

impl UndecidedRows {
    fn add(&mut self, line: u64, time: &ChangedTime, has_values: bool) {
        if has_values {
            self.count += 1;
            self.first.get_or_insert_with(|| (line, time.description.clone()));
        }
    }

    fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.first = self.first.take().into_iter().chain(other.first.clone()).min();
    }
}

fn index_of(step: Ordering) -> usize {
    (step as isize + 1).cast_unsigned()
}
