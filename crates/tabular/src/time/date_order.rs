//! Finds the order of day, month and year, and the century of years with two digits.
//!
//! An order must read all dates. Of several that do, one wins if its dates follow each other and those of the others
//! jump. Readings on the same day of each month follow each other too, so `01/01`, `02/01`, `03/01` stays ambiguous.

use jiff::civil::{Date, DateTime};

use super::cite;
use crate::{DateOrder, FlagChoice, TableReadError};

pub(super) const DATE_ORDERS: [DateOrder; 3] = [DateOrder::DayFirst, DateOrder::MonthFirst, DateOrder::YearFirst];
const REMEDY: &str = "give the order of day, month and year with --date-order dmy, mdy or ymd";
/// Longest step between dates that follow each other.
const NEAR_DAYS: u64 = 7;
/// Years by which a short year may be ahead of the present without belonging to the last century.
const FORECAST_YEARS: i16 = 10;
/// Factor by which dates must travel farther if the day is taken for the year.
const TRAVEL_FACTOR: u64 = 20;

/// Findings about the dates whose order is open. Each text describes the first cell of its kind, with its line.
#[derive(Default, Debug)]
pub(super) struct DateCensus {
    /// True if one of them has other separators than dots, with which the month rarely comes first.
    has_undotted: bool,
    /// A date that has several readings.
    ambiguous: Option<String>,
    readings: [OrderEvidence; 3],
    /// The order that the header names.
    pub(super) preferred: Option<DateOrder>,
}

/// The dates as one order reads them.
#[derive(Default, Debug)]
struct OrderEvidence {
    /// A date that only other orders can read.
    misfit: Option<String>,
    /// A date that the other two orders read differently.
    others_differ: Option<String>,
    last: Option<DateTime>,
    /// True if the last date has had rows at several times of day.
    is_dense: bool,
    /// Steps to a date that does not follow the one before.
    jumps: u64,
    /// Sum of all steps, in days.
    travel: u64,
    latest: Option<Date>,
}

/// The years with two digits that a column has, a bit for each.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ShortYears(u128);

impl DateCensus {
    pub(super) fn observe(&mut self, line: u64, text: &str, is_dotted: bool, readings: [Option<DateTime>; 3]) {
        self.has_undotted |= !is_dotted;
        for (at, evidence) in self.readings.iter_mut().enumerate() {
            match readings[at] {
                Some(time) => evidence.step_to(time),
                None => drop(evidence.misfit.get_or_insert_with(|| cite(line, text))),
            }
            if readings[(at + 1) % 3].zip(readings[(at + 2) % 3]).is_some_and(|(one, other)| one != other) {
                evidence.others_differ.get_or_insert_with(|| cite(line, text));
                self.ambiguous.get_or_insert_with(|| cite(line, text));
            }
        }
    }

    /// Returns the order of the dates, and adds a note if another one reads some of them differently.
    pub(super) fn order(&self, today: Option<Date>, notes: &mut Vec<String>) -> Result<DateOrder, TableReadError> {
        let mut fitting = Vec::from_iter((0..3).filter(|at| self.readings[*at].misfit.is_none()));
        if fitting.is_empty() {
            let mut misfits = Vec::from_iter(self.readings.iter().filter_map(|evidence| evidence.misfit.as_deref()));
            misfits.sort_unstable();
            misfits.dedup();
            return Err(TableReadError::refused(format!("no date order fits {}", misfits.join(" and ")), REMEDY));
        }
        if let Some(preferred) = self.preferred.filter(|order| fitting.contains(&(*order as usize))) {
            fitting = vec![preferred as usize];
        }
        let mut offered = fitting.clone();
        if fitting[0] == DateOrder::DayFirst as usize && !self.has_undotted {
            fitting.retain(|at| *at != DateOrder::MonthFirst as usize);
        }
        let doubt = |one: usize, other: usize| self.readings[3 - one - other].others_differ.as_ref();
        let is_beaten = |at: usize| {
            let mut rivals = fitting.iter().filter(|rival| **rival != at && doubt(at, **rival).is_some());
            rivals.any(|rival| self.beats(*rival, at, today))
        };
        let mut open = Vec::from_iter(fitting.iter().copied().filter(|at| !is_beaten(*at)));
        if open.is_empty() {
            open = fitting;
        }
        if let Some(date) = open[1..].iter().find_map(|other| doubt(open[0], *other)) {
            offered.sort_by_key(|at| (self.readings[*at].jumps, !open.contains(at)));
            let choices = offered.iter().map(|at| FlagChoice::DateOrder(DATE_ORDERS[*at]));
            return Err(TableReadError::ambiguous(format!("the date {date} is ambiguous"), REMEDY, choices));
        }
        if self.ambiguous.is_some() {
            let first = ["day", "month", "year"][open[0]];
            notes.push(format!("dates are read with the {first} first; --date-order changes that"));
        }
        Ok(DATE_ORDERS[open[0]])
    }

    /// True if the dates clearly speak for the order `one`, and against `other`.
    fn beats(&self, one: usize, other: usize, today: Option<Date>) -> bool {
        let differ_in_year = one.max(other) == DateOrder::YearFirst as usize;
        let is_smoother = |one: &OrderEvidence, other: &OrderEvidence| {
            other.jumps > 2 * one.jumps
                || differ_in_year && other.jumps > 0 && other.travel > TRAVEL_FACTOR * one.travel
        };
        // With dots the day usually comes first, so a year in the future is enough against the other order.
        let is_unusual = other == DateOrder::YearFirst as usize && !self.has_undotted;
        let (one, other) = (&self.readings[one], &self.readings[other]);
        let is_ahead = |evidence: &OrderEvidence| {
            evidence.latest.zip(today).is_some_and(|(latest, today)| latest.year() > today.year())
        };
        is_smoother(one, other) || is_unusual && is_ahead(other) && !is_ahead(one) && !is_smoother(other, one)
    }
}

impl OrderEvidence {
    fn step_to(&mut self, time: DateTime) {
        self.latest = self.latest.max(Some(time.date()));
        let Some(last) = self.last.replace(time) else { return };
        let (from, to) = (last.date(), time.date());
        if from == to {
            self.is_dense |= last != time;
            return;
        }
        let days = to.duration_since(from).as_hours().unsigned_abs() / 24;
        self.travel += days;
        let is_monthly = !std::mem::take(&mut self.is_dense) && is_calendar_step(from, to);
        self.jumps += u64::from(days > NEAR_DAYS && !is_monthly);
    }
}

/// True for a step by months that keeps the day, and for one by years on the first or last day of a month.
fn is_calendar_step(from: Date, to: Date) -> bool {
    let is_month_end = from == from.last_of_month() && to == to.last_of_month();
    let months = 12 * (i32::from(to.year()) - i32::from(from.year())) + i32::from(to.month() - from.month());
    is_month_end || from.day() == to.day() && (months.abs() < 12 || from.day() == 1)
}

impl ShortYears {
    pub(super) fn insert(&mut self, year: i16) {
        self.0 |= 1 << year.rem_euclid(100);
    }

    /// Returns the first year that belongs to the last century instead, if there is one. Years in the future do, unless
    /// they are all near or the column leads up to them from the present, as in a forecast.
    pub(super) fn first_of_last_century(self, today: Date) -> Option<i16> {
        let has = |year: i16| self.0 & (1 << year.rem_euclid(100)) != 0;
        let first = (today.year() + 1..2069).find(|year| has(*year))?;
        let is_near = !(today.year() + FORECAST_YEARS + 1..2069).any(has);
        let is_forecast = (is_near || first == today.year() + 1 && has(today.year())) && !(1969..2000).any(has);
        (!is_forecast).then_some(first)
    }
}
