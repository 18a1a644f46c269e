//! Reads a column of times. The whole column decides the order of day and month and the unit of numbers, so it is
//! observed before it is parsed. Never asks for the time zone of the machine.

mod epoch;
mod spelling;

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use meridian_types::Timestamp;

use self::epoch::{EpochCensus, EpochNumber, NumberReading};
use self::spelling::{SpelledDate, SpelledTime, SpelledZone};
use crate::reader::excerpt;
use crate::{AmbiguousTime, DateOrder, TableReadError, TimeOptions};

const DATE_ORDERS: [DateOrder; 3] = [DateOrder::DayFirst, DateOrder::MonthFirst, DateOrder::YearFirst];
const CLOCK_CHANGE_REMEDY: &str = "choose with --ambiguous-time earlier or --ambiguous-time later";

/// Parser of one column: [`observe`](Self::observe) all cells, [`settle`](Self::settle), then [`parse`](Self::parse).
#[derive(Debug)]
pub(crate) struct TimeParser {
    options: TimeOptions,
    zone: TimeZone,
    numbers: NumberReading,
    epochs: EpochCensus,
    dates: DateCensus,
    first_unreadable: Option<String>,
}

/// Findings about the cells that are dates. Each text describes the first cell of its kind, with its line.
#[derive(Default, Debug)]
struct DateCensus {
    count: u64,
    has_local_times: bool,
    /// True if a date whose order is open has other separators than dots, with which the day always comes first.
    has_undotted: bool,
    /// A date that has several readings.
    ambiguous: Option<String>,
    /// For each order, a date that only other orders can read.
    misfits: [Option<String>; 3],
    /// For each order, a date that the other two read differently.
    others_differ: [Option<String>; 3],
    /// For each order, a local time that occurs twice or never.
    clock_changes: [Option<String>; 3],
}

/// True if `text` is a date, with or without a time of day. Numbers are not.
pub(crate) fn looks_like_time(text: &str) -> bool {
    let spelled = SpelledTime::parse(text.trim()).filter(|_| EpochNumber::parse(text.trim()).is_none());
    spelled.is_some_and(|spelled| DATE_ORDERS.iter().any(|order| spelled.civil(*order).is_some()))
}

/// Reads a time that has no column to decide its reading, by a pattern of `strptime` if there is one. Without a zone it
/// is UTC. Returns nanoseconds since 1970.
pub(crate) fn parse_single_time(text: &str, format: Option<&str>) -> Result<i64, String> {
    let options = TimeOptions { format: format.map(str::to_owned), ..TimeOptions::default() };
    let parser = TimeParser::new(&options).map_err(|error| error.to_string())?;
    let spelled = parser.spelled(text).ok_or_else(|| parser.unreadable(text))?;
    match (spelled.date, &spelled.zone) {
        (SpelledDate::Unordered { .. }, _) => {
            return Err(format!("the order of day and month in {} is not known: set time_format", excerpt(text)));
        }
        (_, SpelledZone::Abbreviation(_)) => {
            return Err(format!("the zone of {} is ambiguous: send an offset such as +01:00", excerpt(text)));
        }
        _ => {}
    }
    let civil = spelled.civil(DateOrder::DayFirst).ok_or_else(|| parser.unreadable(text))?;
    let nanos = parser.resolve(civil, &spelled.zone).map_err(|_| format!("{} is no single instant", excerpt(text)))?;
    storable(nanos).ok_or_else(|| out_of_range(text))
}

impl TimeParser {
    pub(crate) fn new(options: &TimeOptions) -> Result<Self, TableReadError> {
        if options.format.is_some() && (options.unit_nanos.is_some() || options.date_order.is_some()) {
            let message = "a time format leaves nothing to decide for --precision or --date-order";
            return Err(TableReadError::refused(message, "leave one of them out"));
        }
        Ok(Self {
            options: options.clone(),
            zone: options.zone.as_deref().map_or(Ok(TimeZone::UTC), find_zone)?,
            numbers: options.unit_nanos.map_or(NumberReading::Unknown, NumberReading::Given),
            epochs: EpochCensus::default(),
            dates: DateCensus::default(),
            first_unreadable: None,
        })
    }

    /// Takes numbers for nanoseconds unless their magnitude says otherwise, as the formats of InfluxDB ask.
    pub(crate) fn prefer_nanos(&mut self) {
        self.epochs.prefers_nanos = true;
    }

    /// Takes note of a cell. Returns false if it is no time in any reading.
    pub(crate) fn observe(&mut self, line: u64, text: &str) -> bool {
        let text = text.trim();
        if let Some(number) = self.number(text) {
            self.epochs.observe(line, text, number);
            return true;
        }
        let is_time = self.spelled(text).is_some_and(|spelled| self.observe_date(line, text, &spelled));
        if !is_time && self.first_unreadable.is_none() {
            self.first_unreadable = Some(format!("line {line}: {}", self.unreadable(text)));
        }
        is_time
    }

    fn observe_date(&mut self, line: u64, text: &str, spelled: &SpelledTime<'_>) -> bool {
        let readings = DATE_ORDERS.map(|order| spelled.civil(order));
        if readings.iter().all(Option::is_none) {
            return false;
        }
        self.dates.count += 1;
        if let SpelledDate::Unordered { is_dotted, .. } = spelled.date {
            self.dates.has_undotted |= !is_dotted;
            self.dates.observe_orders(line, text, readings);
        }
        self.dates.has_local_times |= matches!(spelled.zone, SpelledZone::Local | SpelledZone::Abbreviation(_));
        if matches!(spelled.zone, SpelledZone::Local) && self.options.zone.is_some() {
            for (at, reading) in readings.into_iter().enumerate() {
                if let Some(Err(fault)) = reading.map(|civil| self.offset_in(&self.zone, civil)) {
                    self.dates.clock_changes[at].get_or_insert_with(|| format!("line {line}: {fault}"));
                }
            }
        }
        true
    }

    /// Decides what the options leave open, and returns notes on that. Refuses a column that is ambiguous.
    pub(crate) fn settle(&mut self) -> Result<Vec<String>, TableReadError> {
        if let Some(message) = self.first_unreadable.take().filter(|_| self.dates.count + self.epochs.count == 0) {
            let remedy = "describe the times with --time-format, such as '%d.%m.%Y %H:%M', or use --time-column";
            return Err(TableReadError::refused(message, remedy));
        }
        let mut notes = Vec::new();
        if self.options.date_order.is_none() {
            self.options.date_order = Some(self.dates.order(&mut notes)?);
        }
        if let Some(message) = self.dates.clock_changes[self.order() as usize].take() {
            return Err(TableReadError::refused(message, CLOCK_CHANGE_REMEDY));
        }
        if self.options.unit_nanos.is_none() {
            self.numbers = self.epochs.reading(self.dates.count, &mut notes)?;
        } else if self.epochs.count == 0 && self.dates.count > 0 {
            notes.push("--precision has no effect: no time is a number".into());
        }
        match (self.dates.has_local_times || self.numbers == NumberReading::CompactDate, &self.options.zone) {
            (true, None) => notes.push("times without an offset are read as UTC; --time-zone changes that".into()),
            (false, Some(zone)) if self.dates.count + self.epochs.count > 0 => {
                notes.push(format!("the time zone {zone} has no effect: no time is local"));
            }
            _ => {}
        }
        Ok(notes)
    }

    /// Returns the nanoseconds since 1970 that a cell spells.
    pub(crate) fn parse(&self, text: &str) -> Result<i64, String> {
        let text = text.trim();
        let nanos = match self.number(text) {
            Some(_) if self.numbers == NumberReading::CompactDate => {
                self.resolve(epoch::compact_date(text).ok_or_else(|| self.unreadable(text))?, &SpelledZone::Local)?
            }
            Some(number) => number.nanos(self.numbers).ok_or_else(|| {
                format!("time {} has another magnitude than the others: give the unit with --precision", excerpt(text))
            })?,
            None => {
                let spelled = self.spelled(text).ok_or_else(|| self.unreadable(text))?;
                self.resolve(spelled.civil(self.order()).ok_or_else(|| self.unreadable(text))?, &spelled.zone)?
            }
        };
        storable(nanos).ok_or_else(|| out_of_range(text))
    }

    /// Converts a local time, counted as if it were UTC, to nanoseconds since 1970.
    pub(crate) fn local_nanos(&self, nanos: i64) -> Result<i64, String> {
        let as_utc = jiff::Timestamp::from_nanosecond(nanos.into()).map_err(|error| error.to_string())?;
        let civil = Offset::UTC.to_datetime(as_utc);
        storable(self.resolve(civil, &SpelledZone::Local)?).ok_or_else(|| out_of_range(&civil.to_string()))
    }

    fn order(&self) -> DateOrder {
        self.options.date_order.unwrap_or(DateOrder::DayFirst)
    }

    fn number(&self, text: &str) -> Option<EpochNumber> {
        if self.options.format.is_none() { EpochNumber::parse(text) } else { None }
    }

    fn spelled<'a>(&self, text: &'a str) -> Option<SpelledTime<'a>> {
        match &self.options.format {
            Some(format) => SpelledTime::parse_as(format, text).ok(),
            None => SpelledTime::parse(text),
        }
    }

    fn unreadable(&self, text: &str) -> String {
        let shown = excerpt(text);
        match self.options.format.as_ref().map(|format| (format, SpelledTime::parse_as(format, text))) {
            _ if text.is_empty() => "the time is missing".into(),
            Some((format, Err(cause))) => format!("time {shown} does not fit {}: {cause}", excerpt(format)),
            _ => format!("{shown} is not a time"),
        }
    }

    fn resolve(&self, civil: DateTime, zone: &SpelledZone<'_>) -> Result<i128, String> {
        let offset = match zone {
            SpelledZone::Offset(offset) => Ok(*offset),
            SpelledZone::Local => self.offset_in(&self.zone, civil),
            SpelledZone::Named(zone) => self.offset_in(zone, civil),
            SpelledZone::Abbreviation(name) => return self.resolve_abbreviation(civil, name),
        };
        let instant = offset.map_err(|fault| format!("{fault}: {CLOCK_CHANGE_REMEDY}"))?.to_timestamp(civil);
        instant.map(jiff::Timestamp::as_nanosecond).map_err(|_| out_of_range(&civil.to_string()))
    }

    /// Accepts an abbreviation only if the zone uses it at that time. `CST` alone has three meanings.
    fn resolve_abbreviation(&self, civil: DateTime, name: &str) -> Result<i128, String> {
        let ambiguous = self.zone.to_ambiguous_timestamp(civil);
        let instant = [ambiguous.earlier(), ambiguous.later()].into_iter().flatten().find(|instant| {
            self.zone.to_offset_info(*instant).abbreviation() == name && self.zone.to_datetime(*instant) == civil
        });
        let nanos = instant.map(jiff::Timestamp::as_nanosecond);
        nanos.ok_or_else(|| format!("{civil} {name} needs a --time-zone that is on {name} at that time"))
    }

    fn offset_in(&self, zone: &TimeZone, civil: DateTime) -> Result<Offset, String> {
        let (before, after, fault) = match zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } => return Ok(offset),
            AmbiguousOffset::Fold { before, after } => (before, after, "occurs twice"),
            AmbiguousOffset::Gap { before, after } => (before, after, "never occurs"),
        };
        match self.options.ambiguous {
            Some(AmbiguousTime::Earlier) => Ok(before.max(after)),
            Some(AmbiguousTime::Later) => Ok(before.min(after)),
            None => Err(format!("{civil} {fault} in {}", zone.iana_name().unwrap_or("its time zone"))),
        }
    }
}

impl DateCensus {
    fn observe_orders(&mut self, line: u64, text: &str, readings: [Option<DateTime>; 3]) {
        for (at, reading) in readings.iter().enumerate() {
            if reading.is_none() {
                self.misfits[at].get_or_insert_with(|| cite(line, text));
            }
            if readings[(at + 1) % 3].zip(readings[(at + 2) % 3]).is_some_and(|(one, other)| one != other) {
                self.others_differ[at].get_or_insert_with(|| cite(line, text));
                self.ambiguous.get_or_insert_with(|| cite(line, text));
            }
        }
    }

    /// Returns the order that reads all dates, if no other one reads them differently.
    fn order(&self, notes: &mut Vec<String>) -> Result<DateOrder, TableReadError> {
        const REMEDY: &str = "give the order of day, month and year with --date-order dmy, mdy or ymd";
        let fitting = Vec::from_iter((0..3).filter(|at| self.misfits[*at].is_none()));
        let doubt = match fitting[..] {
            [] => {
                let mut misfits = Vec::from_iter(self.misfits.iter().flatten().map(String::as_str));
                misfits.sort_unstable();
                misfits.dedup();
                return Err(TableReadError::refused(format!("no date order fits {}", misfits.join(" and ")), REMEDY));
            }
            [0, ..] if !self.has_undotted => None,
            [_] => None,
            [one, other] => self.others_differ[3 - one - other].as_ref(),
            _ => self.ambiguous.as_ref(),
        };
        if let Some(date) = doubt {
            return Err(TableReadError::refused(format!("the date {date} is ambiguous"), REMEDY));
        }
        if self.ambiguous.is_some() {
            let first = ["day", "month", "year"][fitting[0]];
            notes.push(format!("dates are read with the {first} first; --date-order changes that"));
        }
        Ok(DATE_ORDERS[fitting[0]])
    }
}

/// Names a cell in a message.
pub(crate) fn cite(line: u64, text: &str) -> String {
    format!("{} in line {line}", excerpt(text))
}

fn find_zone(name: &str) -> Result<TimeZone, TableReadError> {
    let zone = match spelling::split_offset(name.strip_prefix("UTC").unwrap_or(name)) {
        Some((offset, "")) => Some(TimeZone::fixed(offset)),
        _ => TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()),
    };
    let remedy = "give --time-zone a name such as Europe/Berlin, or an offset such as +09:00";
    zone.ok_or_else(|| TableReadError::refused(format!("unknown time zone {}", excerpt(name)), remedy))
}

fn storable(nanos: i128) -> Option<i64> {
    Timestamp::new(nanos.try_into().ok()?).ok().map(Timestamp::nanos)
}

fn out_of_range(text: &str) -> String {
    format!("time {} is outside 1678-01-01 to 2262-01-01", excerpt(text))
}
