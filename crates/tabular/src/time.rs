//! Reads a column of times. The whole column decides the order of day and month and the unit of numbers, so it is
//! observed before it is parsed. Never asks for the time zone of the machine.

mod clock_changes;
mod date_order;
mod epoch;
pub(crate) mod parts;
mod spelling;
pub(crate) mod zone;

use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use meridian_types::Timestamp;

use self::clock_changes::ChangedTime;
pub(crate) use self::clock_changes::{ClockChanges, ParsedTime};
use self::date_order::{DATE_ORDERS, DateCensus, ShortYears};
pub(crate) use self::epoch::compact_date;
use self::epoch::{EpochCensus, EpochNumber, NumberReading};
use self::spelling::{SpelledDate, SpelledTime, SpelledZone};
pub(crate) use self::spelling::{has_clock_mark, is_clock, resembles_clock};
use crate::reader::excerpt;
use crate::{DateOrder, FlagChoice, TableReadError, TimeOptions};

/// Parser of one column: [`observe`](Self::observe) all cells, [`settle`](Self::settle), then [`parse`](Self::parse).
#[derive(Debug)]
pub(crate) struct TimeParser {
    options: TimeOptions,
    zone: TimeZone,
    numbers: NumberReading,
    epochs: EpochCensus,
    orders: DateCensus,
    dates: DateFindings,
    /// Years with two digits from this one on belong to the last century.
    last_century_from: Option<i16>,
    first_unreadable: Option<String>,
}

/// Findings about all cells that are dates.
#[derive(Default, Debug)]
struct DateFindings {
    count: u64,
    has_local_times: bool,
    has_offsets: bool,
    /// True if a time may occur twice or never in some order of its date.
    has_clock_changes: bool,
    /// For each order.
    short_years: [ShortYears; 3],
    /// The first abbreviation that has no known offset, and a description of its cell.
    unknown_zone: Option<(String, String)>,
}

/// The first impression of a cell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ObservedTime {
    /// No time in any reading.
    Invalid,
    /// A time, with a number that orders it if the reading does not change that. See [`TimeParser::keeps_order`].
    Valid(Option<i64>),
}

/// True if `text` is a date, with or without a time of day. Numbers are not.
pub(crate) fn looks_like_time(text: &str) -> bool {
    let spelled = SpelledTime::parse(text.trim()).filter(|_| EpochNumber::parse(text.trim()).is_none());
    spelled.is_some_and(|spelled| DATE_ORDERS.iter().any(|order| spelled.civil(*order).is_some()))
}

/// The zone of times that have none, and an instant in nanoseconds. Where a change of the clocks gives a time two
/// readings, the one that is nearer to this instant counts.
pub(crate) type LocalClock<'a> = (&'a TimeZone, i64);

/// Reads a time that has no column to decide its reading, by a pattern of `strptime` if there is one. Without a zone
/// and a `clock` it is UTC. Returns nanoseconds since 1970.
pub(crate) fn parse_single_time(
    text: &str,
    format: Option<&str>,
    clock: Option<LocalClock<'_>>,
) -> Result<i64, String> {
    let parser = TimeParser::for_single_time(format, clock)?;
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
    single_instant(parser.resolve(civil, &spelled.zone, text)?, clock, text)
}

/// Converts a local time that is counted in nanoseconds as if it were UTC.
pub(crate) fn single_local_time(nanos: i64, clock: LocalClock<'_>) -> Result<i64, String> {
    let as_utc = jiff::Timestamp::from_nanosecond(nanos.into()).map_err(|error| error.to_string())?;
    let (parser, text) = (TimeParser::for_single_time(None, Some(clock))?, "with its offset");
    single_instant(parser.resolve(Offset::UTC.to_datetime(as_utc), &SpelledZone::Local, text)?, Some(clock), text)
}

fn single_instant(time: ParsedTime, clock: Option<LocalClock<'_>>, text: &str) -> Result<i64, String> {
    match (time, clock) {
        (ParsedTime::Exact(nanos), _) => Ok(nanos),
        (ParsedTime::Ambiguous(time), Some((_, near))) => {
            Ok(if time.earlier.abs_diff(near) <= time.later.abs_diff(near) { time.earlier } else { time.later })
        }
        (ParsedTime::Ambiguous(_), None) => Err(format!("{} is not a single instant", excerpt(text))),
    }
}

/// True for a date or a time of day, also if a word beside the clock is not known.
pub fn is_time_text(text: &str) -> bool {
    looks_like_time(text) || resembles_clock(text.trim())
}

/// True for a time or a time of day that has an offset or a zone.
pub(crate) fn has_zone(text: &str) -> bool {
    let is_zoned = |text: &str| SpelledTime::parse(text).map(|spelled| !matches!(spelled.zone, SpelledZone::Local));
    is_zoned(text).or_else(|| is_zoned(&format!("2000/01/01 {text}")).filter(|_| !text.contains('-'))) == Some(true)
}

/// True if two texts have the same date and time of day, whatever their zones.
pub(crate) fn show_same_clock(one: &str, other: &str) -> bool {
    let (Some(one), Some(other)) = (SpelledTime::parse(one), SpelledTime::parse(other)) else { return false };
    let mut readings = DATE_ORDERS.iter().filter_map(|order| one.civil(*order));
    readings.any(|civil| DATE_ORDERS.iter().any(|order| other.civil(*order) == Some(civil)))
}

/// True if `text` fits a pattern of `strptime`.
pub(crate) fn fits_format(text: &str, format: &str) -> bool {
    SpelledTime::parse_as(format, text).is_ok()
}

impl TimeParser {
    pub(crate) fn new(options: &TimeOptions) -> Result<Self, TableReadError> {
        if options.format.is_some() && (options.unit_nanos.is_some() || options.date_order.is_some()) {
            let message = "a time format cannot be combined with --precision or --date-order";
            return Err(TableReadError::refused(message, "leave one of them out"));
        }
        Ok(Self {
            options: options.clone(),
            zone: options.zone.as_deref().map_or(Ok(TimeZone::UTC), zone::find_zone)?,
            numbers: options.unit_nanos.map_or(NumberReading::Unknown, NumberReading::Given),
            epochs: EpochCensus::default(),
            orders: DateCensus::default(),
            dates: DateFindings::default(),
            last_century_from: None,
            first_unreadable: None,
        })
    }

    fn for_single_time(format: Option<&str>, clock: Option<LocalClock<'_>>) -> Result<Self, String> {
        let options = TimeOptions { format: format.map(str::to_owned), ..TimeOptions::default() };
        let parser = Self::new(&options).map_err(|error| error.to_string())?;
        Ok(Self { zone: clock.map_or(TimeZone::UTC, |clock| clock.0.clone()), ..parser })
    }

    /// Takes numbers for nanoseconds unless their magnitude says otherwise, as the formats of InfluxDB ask.
    pub(crate) fn prefer_nanos(&mut self) {
        self.epochs.prefers_nanos = true;
    }

    /// Takes the order that a header names for dates whose values leave it open.
    pub(crate) fn prefer_order(&mut self, order: Option<DateOrder>) {
        self.orders.preferred = order;
    }

    /// Takes note of a cell.
    pub(crate) fn observe(&mut self, line: u64, text: &str) -> ObservedTime {
        let text = text.trim();
        if let Some(number) = self.number(text) {
            self.epochs.observe(line, text, number);
            return ObservedTime::Valid(number.rank());
        }
        let seen = self.spelled(text).map_or(ObservedTime::Invalid, |spelled| self.observe_date(line, text, &spelled));
        if seen == ObservedTime::Invalid && self.first_unreadable.is_none() {
            self.first_unreadable = Some(format!("line {line}: {}", self.unreadable(text)));
        }
        seen
    }

    fn observe_date(&mut self, line: u64, text: &str, spelled: &SpelledTime<'_>) -> ObservedTime {
        let is_known = matches!(spelled.date, SpelledDate::Known(_));
        let readings =
            if is_known { [spelled.civil(self.order()); 3] } else { DATE_ORDERS.map(|at| spelled.civil(at)) };
        let Some(civil) = readings.into_iter().flatten().next() else { return ObservedTime::Invalid };
        self.dates.count += 1;
        if let SpelledDate::Unordered { is_dotted, .. } = spelled.date {
            self.orders.observe(line, text, is_dotted, readings);
        }
        if spelled.has_short_year {
            let years = self.dates.short_years.iter_mut().zip(readings);
            years.for_each(|(years, reading)| reading.iter().for_each(|civil| years.insert(civil.year())));
        }
        let offset = match spelled.zone {
            SpelledZone::Offset(offset) => Some(offset),
            SpelledZone::Local => {
                self.dates.has_local_times = true;
                let mut civils = readings[..if is_known { 1 } else { 3 }].iter().flatten();
                self.dates.has_clock_changes |= self.options.zone.is_some()
                    && (spelled.has_short_year
                        || civils.any(|at| self.zone.to_ambiguous_timestamp(*at).is_ambiguous()));
                return ObservedTime::Valid(instant(civil, Offset::UTC).filter(|_| is_known));
            }
            SpelledZone::Named(_) => {
                self.dates.has_clock_changes = true;
                None
            }
            SpelledZone::Abbreviation(name) => {
                self.dates.has_local_times |= self.options.zone.is_some();
                if self.options.zone.is_none() && zone::offset_of(name).is_none() {
                    self.dates.unknown_zone.get_or_insert_with(|| (name.to_owned(), cite(line, text)));
                }
                None
            }
        };
        self.dates.has_offsets = true;
        ObservedTime::Valid(offset.filter(|_| is_known).and_then(|offset| instant(civil, offset)))
    }

    /// Decides what the options leave open, and returns notes on that. Refuses a column that is ambiguous.
    pub(crate) fn settle(&mut self) -> Result<Vec<String>, TableReadError> {
        if let Some(message) = self.first_unreadable.take().filter(|_| self.dates.count + self.epochs.count == 0) {
            let remedy = "describe the times with --time-format, such as '%d.%m.%Y %H:%M', or use --time-column";
            return Err(TableReadError::refused(message, remedy));
        }
        if let Some((name, cell)) = self.dates.unknown_zone.take().filter(|zone| !zone::zones_of(&zone.0).is_empty()) {
            let choices = zone::zones_of(&name).iter().copied().map(FlagChoice::TimeZone);
            let message = format!("the zone of {cell} is ambiguous");
            return Err(TableReadError::ambiguous(message, "name the zone with --time-zone", choices));
        }
        let mut notes = Vec::new();
        let today = self.today();
        if self.options.date_order.is_none() {
            self.options.date_order = Some(self.orders.order(today, &mut notes)?);
        }
        let short_years = self.dates.short_years[self.order() as usize];
        self.last_century_from = today.and_then(|today| short_years.first_of_last_century(today));
        if let Some(year) = self.last_century_from {
            notes.push(format!("the year {:02} is read as {}, and later ones follow it", year % 100, year - 100));
        }
        if self.options.unit_nanos.is_none() {
            self.numbers = self.epochs.reading(self.dates.count, today, &mut notes)?;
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

    /// True if a time that was observed may occur twice or never.
    pub(crate) fn may_meet_clock_changes(&self) -> bool {
        self.dates.has_clock_changes || self.numbers == NumberReading::CompactDate && self.options.zone.is_some()
    }

    /// True if cells for which [`observe`](Self::observe) has returned different numbers are different instants.
    pub(crate) fn keeps_order(&self) -> bool {
        let kinds = [self.epochs.count > 0, self.dates.has_local_times, self.dates.has_offsets];
        kinds.iter().filter(|is_present| **is_present).count() <= 1
            && self.numbers != NumberReading::CompactDate
            && !self.may_meet_clock_changes()
    }

    /// Returns the time that a cell spells.
    pub(crate) fn parse(&self, text: &str) -> Result<ParsedTime, String> {
        let text = text.trim();
        match self.number(text) {
            Some(_) if self.numbers == NumberReading::CompactDate => {
                self.resolve(compact_date(text).ok_or_else(|| self.unreadable(text))?, &SpelledZone::Local, text)
            }
            Some(number) => {
                let nanos = number.nanos(self.numbers).ok_or_else(|| {
                    let time = excerpt(text);
                    format!("time {time} has a different magnitude from the others: give the unit with --precision")
                })?;
                storable(nanos).map(ParsedTime::Exact).ok_or_else(|| out_of_range(text))
            }
            None => {
                let spelled = self.spelled(text).ok_or_else(|| self.unreadable(text))?;
                let mut civil = spelled.civil(self.order()).ok_or_else(|| self.unreadable(text))?;
                if spelled.has_short_year && self.last_century_from.is_some_and(|year| civil.year() >= year) {
                    civil = civil.with().year(civil.year() - 100).build().map_err(|_| self.unreadable(text))?;
                }
                self.resolve(civil, &spelled.zone, text)
            }
        }
    }

    /// Converts a local time that is counted as if it were UTC.
    pub(crate) fn parse_local(&self, nanos: i64) -> Result<ParsedTime, String> {
        if self.options.zone.is_none() {
            return Ok(ParsedTime::Exact(nanos));
        }
        let as_utc = jiff::Timestamp::from_nanosecond(nanos.into()).map_err(|error| error.to_string())?;
        self.resolve(Offset::UTC.to_datetime(as_utc), &SpelledZone::Local, "with its offset")
    }

    fn today(&self) -> Option<Date> {
        let now = jiff::Timestamp::from_nanosecond(self.options.now?.nanos().into()).ok()?;
        Some(Offset::UTC.to_datetime(now).date())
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

    /// Converts the date and time of day that `text` spells.
    fn resolve(&self, civil: DateTime, zone: &SpelledZone<'_>, text: &str) -> Result<ParsedTime, String> {
        let at = |offset| instant(civil, offset).ok_or_else(|| out_of_range(text));
        let zone = match zone {
            SpelledZone::Offset(offset) => return at(*offset).map(ParsedTime::Exact),
            SpelledZone::Abbreviation(name) => return at(self.offset_named(civil, name)?).map(ParsedTime::Exact),
            SpelledZone::Local => &self.zone,
            SpelledZone::Named(zone) => zone,
        };
        let (before, after) = match zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } => return at(offset).map(ParsedTime::Exact),
            AmbiguousOffset::Fold { before, after } | AmbiguousOffset::Gap { before, after } => (before, after),
        };
        let first_pass = before.to_timestamp(civil).ok().filter(|_| before > after);
        let repeated_at = first_pass.and_then(|time| zone.following(time).next());
        let repeated_at = repeated_at.map(|change| change.timestamp().as_second());
        let fault = if before > after { "occurs twice" } else { "never occurs" };
        let description = format!("{civil} {fault} in {}", zone.iana_name().unwrap_or("its time zone"));
        let (earlier, later) = (at(before.max(after))?, at(before.min(after))?);
        Ok(ParsedTime::Ambiguous(Box::new(ChangedTime { earlier, later, repeated_at, description })))
    }

    /// Accepts an abbreviation that has one meaning, or else if the zone uses it at that time. `CST` has three.
    fn offset_named(&self, civil: DateTime, name: &str) -> Result<Offset, String> {
        let ambiguous = self.zone.to_ambiguous_timestamp(civil);
        let instant = [ambiguous.earlier(), ambiguous.later()].into_iter().flatten().find(|instant| {
            self.zone.to_offset_info(*instant).abbreviation() == name && self.zone.to_datetime(*instant) == civil
        });
        let offset = instant.map(|instant| self.zone.to_offset(instant)).or_else(|| zone::offset_of(name));
        offset.ok_or_else(|| format!("{civil} {name} needs a --time-zone that is on {name} at that time"))
    }
}

/// Names a cell in a message.
pub(crate) fn cite(line: u64, text: &str) -> String {
    format!("{} in line {line}", excerpt(text))
}

/// Returns the nanoseconds since 1970, if they can be stored.
fn instant(civil: DateTime, offset: Offset) -> Option<i64> {
    storable(offset.to_timestamp(civil).ok()?.as_nanosecond())
}

fn storable(nanos: i128) -> Option<i64> {
    Timestamp::new(nanos.try_into().ok()?).ok().map(Timestamp::nanos)
}

fn out_of_range(text: &str) -> String {
    format!("time {} is outside 1678-01-01 to 2262-01-01", excerpt(text))
}
