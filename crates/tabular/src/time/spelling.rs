//! Takes apart a date and time as people and programs spell it. A word or a number that is left over makes it no time.

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, ISOWeekDate, Time, Weekday};
use jiff::fmt::strtime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};

use crate::DateOrder;
use crate::value::is_any_of;

/// The months in English, German, French, Spanish, Dutch, Italian and Portuguese.
const MONTHS: [&[&str]; 12] = [
    &["january", "janvier", "enero", "januari", "gennaio", "janeiro"],
    &["february", "février", "febrero", "februari", "febbraio", "fevereiro"],
    &["march", "märz", "mrz", "mars", "marzo", "maart", "mrt", "março"],
    &["april", "avril", "abril", "aprile"],
    &["may", "mai", "mayo", "mei", "maggio", "maio"],
    &["june", "juni", "juin", "junio", "giugno", "junho"],
    &["july", "juli", "juillet", "julio", "luglio", "julho"],
    &["august", "août", "agosto", "augustus"],
    &["september", "septembre", "septiembre", "settembre", "setembro"],
    &["october", "oktober", "octobre", "octubre", "ottobre", "outubro"],
    &["november", "novembre", "noviembre", "novembro"],
    &["december", "dezember", "décembre", "diciembre", "dicembre", "dezembro"],
];
const WEEKDAYS: &[&str] = &["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const FILLERS: &[&str] = &["t", "st", "nd", "rd", "th", "at", "of", "de", "uhr", "年", "月", "日", "년", "월", "일"];

/// A time whose date order and zone may still be open.
#[derive(Debug)]
pub(super) struct SpelledTime<'a> {
    pub(super) date: SpelledDate<'a>,
    clock: Clock,
    pub(super) zone: SpelledZone<'a>,
    /// True if the year has two digits.
    pub(super) has_short_year: bool,
}

/// A time of day.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Clock {
    At(Time),
    /// `24:00`
    EndOfDay,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SpelledDate<'a> {
    Known(Date),
    /// `04-Mar-26`: the day comes first, unless the year is said to.
    NamedMonth {
        month: i8,
        numbers: [&'a str; 2],
    },
    /// `03/04/2026`
    Unordered {
        numbers: [&'a str; 3],
        is_dotted: bool,
    },
}

#[derive(Debug)]
pub(super) enum SpelledZone<'a> {
    Local,
    Offset(Offset),
    Named(TimeZone),
    Abbreviation(&'a str),
}

/// The parts of a free spelling that have been read.
#[derive(Default)]
struct TimeParts<'a> {
    numbers: Vec<&'a str>,
    is_dotted: bool,
    month: Option<i8>,
    clock: Option<Clock>,
    is_afternoon: Option<bool>,
    is_utc: bool,
    offset: Option<Offset>,
    abbreviation: Option<&'a str>,
}

impl<'a> SpelledTime<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        Self::parse_usual(text).or_else(|| Self::parse_instant(text)).or_else(|| Self::parse_interval(text))
    }

    /// Parses by a pattern of `strptime`. The pattern `excel` reads the day numbers of spreadsheets.
    pub(super) fn parse_as(format: &str, text: &str) -> Result<Self, String> {
        if format == "excel" {
            let civil = spreadsheet_date(text).ok_or("expected the number of a day after February 1900")?;
            return Ok(Self::known(civil, SpelledZone::Local));
        }
        let end_of_day = || {
            let midnight = Self::parse_pattern(format, &text.replacen("24:00", "00:00", 1)).ok()?;
            (midnight.clock == Clock::At(Time::midnight())).then_some(Self { clock: Clock::EndOfDay, ..midnight })
        };
        let spelled = Self::parse_pattern(format, text).or_else(|error| end_of_day().ok_or(error.to_string()))?;
        Ok(Self { has_short_year: format.contains("%y"), ..spelled })
    }

    /// Returns the date and the time of day, if the date exists in this order.
    pub(super) fn civil(&self, order: DateOrder) -> Option<DateTime> {
        use {DateOrder::*, SpelledDate::*};
        let date = match (self.date, order) {
            (Known(date), _) => date,
            (NamedMonth { month, numbers: [year, day] }, YearFirst) if day.len() <= 2 => date(year, month, day)?,
            (NamedMonth { month, numbers: [day, year] }, _) => date(year, month, day)?,
            (Unordered { numbers: [day, month, year], .. }, DayFirst)
            | (Unordered { numbers: [month, day, year], .. }, MonthFirst)
            | (Unordered { numbers: [year, month, day], .. }, YearFirst) => date(year, two_digits(month)?, day)?,
        };
        match self.clock {
            Clock::At(time) => Some(date.to_datetime(time)),
            Clock::EndOfDay => Some(date.tomorrow().ok()?.to_datetime(Time::midnight())),
        }
    }

    /// Reads `2026-03-04T10:00:00Z`, also with a space, a fraction or no zone. Most files have nothing else.
    fn parse_usual(text: &str) -> Option<Self> {
        let (bytes, rest) = text.as_bytes().split_first_chunk::<19>()?;
        let &[_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b' ', _, _, b':', _, _, b':', _, _] = bytes else {
            return None;
        };
        let pair = |at: usize| {
            let [tens, ones] = [bytes[at], bytes[at + 1]].map(|digit| digit.wrapping_sub(b'0'));
            (tens < 10 && ones < 10).then(|| (10 * tens + ones).cast_signed())
        };
        let (nanos, rest) = if rest.is_empty() { (0, "") } else { split_fraction(text.get(bytes.len()..)?)? };
        let zone = match rest {
            "" => SpelledZone::Local,
            "Z" => SpelledZone::Offset(Offset::UTC),
            _ => return None,
        };
        let year = 100 * i16::from(pair(0)?) + i16::from(pair(2)?);
        let civil = DateTime::new(year, pair(5)?, pair(8)?, pair(11)?, pair(14)?, pair(17)?, nanos).ok()?;
        Some(Self::known(civil, zone))
    }

    fn parse_instant(text: &'a str) -> Option<Self> {
        Self::parse_iso(text).or_else(|| TimeParts::read(text)?.finish()).or_else(|| Self::parse_week(text))
    }

    /// Reads a week of ISO 8601: `2026-W10` is its Monday, and `2026-W10-3` its Wednesday.
    fn parse_week(text: &str) -> Option<Self> {
        let (year, rest) = split_digits(text);
        let (week, rest) = split_digits(rest.strip_prefix('-').unwrap_or(rest).strip_prefix('W')?);
        let day = if rest.is_empty() { 1 } else { two_digits(rest.strip_prefix('-')?)? };
        let year = year.parse().ok().filter(|_| year.len() == 4)?;
        let week = ISOWeekDate::new(year, two_digits(week)?, Weekday::from_monday_one_offset(day).ok()?).ok()?;
        Some(Self::known(week.date().to_datetime(Time::midnight()), SpelledZone::Local))
    }

    /// Reads the start of an interval such as `04.03.2026 10:00 - 04.03.2026 10:15`. ISO 8601 has a slash there.
    fn parse_interval(text: &'a str) -> Option<Self> {
        let (start, end) = [" - ", " – ", " to "]
            .iter()
            .find_map(|mark| text.split_once(mark))
            .or_else(|| text.split_once('/').filter(|(start, _)| start.contains('T')))?;
        Self::parse_instant(start).filter(|_| is_clock(end) || Self::parse_instant(end).is_some())
    }

    fn parse_iso(text: &str) -> Option<Self> {
        text.get(..4).filter(|year| crate::value::is_digits(year))?;
        // A bare number behind a date may come from a column of durations.
        if !text.contains(':') && text.contains(' ') {
            return None;
        }
        let pieces = Pieces::parse(text).ok()?;
        let zone = match pieces.to_numeric_offset() {
            Some(offset) => SpelledZone::Offset(offset),
            None => pieces.to_time_zone().ok()?.map_or(SpelledZone::Local, SpelledZone::Named),
        };
        Some(Self::known(pieces.date().to_datetime(pieces.time().unwrap_or_default()), zone))
    }

    fn parse_pattern(format: &str, text: &str) -> Result<Self, jiff::Error> {
        let mut parts = strtime::parse(format, text)?;
        if parts.timestamp().is_some() {
            return Ok(Self::known(Offset::UTC.to_datetime(parts.to_timestamp()?), SpelledZone::Offset(Offset::UTC)));
        }
        if matches!(format, "%Y" | "%Y%m" | "%Y-%m" | "%Y/%m" | "%m/%Y" | "%m.%Y") {
            parts.set_month(parts.month().or(Some(1)))?;
            parts.set_day(Some(1))?;
        }
        let zone = match (parts.offset(), parts.iana_time_zone()) {
            (Some(offset), _) => SpelledZone::Offset(offset),
            (None, Some(name)) => SpelledZone::Named(TimeZone::get(name)?),
            (None, None) if format.ends_with('Z') => SpelledZone::Offset(Offset::UTC),
            (None, None) => SpelledZone::Local,
        };
        Ok(Self::known(parts.to_datetime()?, zone))
    }

    fn known(civil: DateTime, zone: SpelledZone<'a>) -> Self {
        Self { date: SpelledDate::Known(civil.date()), clock: Clock::At(civil.time()), zone, has_short_year: false }
    }
}

impl<'a> TimeParts<'a> {
    fn read(mut text: &'a str) -> Option<Self> {
        let mut parts = Self::default();
        while let Some(first) = text.chars().next() {
            let has_date = parts.numbers.len() + usize::from(parts.month.is_some()) >= 3;
            let may_be_offset = first == '+' || has_date || parts.month.is_some() && is_offset_before_year(text);
            text = match first {
                '0'..='9' => parts.read_number(text)?,
                '+' | '-' if parts.clock.is_some() && may_be_offset => {
                    let (offset, rest) = split_offset(text)?;
                    set_once(&mut parts.offset, offset)?;
                    rest
                }
                // JavaScript repeats the offset in words.
                '(' if parts.offset.is_some() && text.ends_with(')') => "",
                '-' | '/' | '.' | ',' | ':' | '_' | '@' => &text[1..],
                _ if first.is_whitespace() => text.trim_start(),
                _ if first.is_alphabetic() => parts.read_word(text)?,
                _ => return None,
            };
        }
        Some(parts)
    }

    fn read_number(&mut self, text: &'a str) -> Option<&'a str> {
        let (digits, rest) = split_digits(text);
        if digits.len() <= 2 && (rest.starts_with([':', 'h']) || self.numbers.len() == 3 && rest.starts_with('.')) {
            let (clock, rest) = split_clock(digits, rest)?;
            return set_once(&mut self.clock, clock).map(|()| rest);
        }
        self.is_dotted |= self.numbers.is_empty() && rest.starts_with('.');
        if digits.len() == 8 {
            self.numbers.extend([&digits[..4], &digits[4..6], &digits[6..]]);
            // As in `20260304:1030`.
            if let Some((clock, rest)) = rest.strip_prefix(':').map(split_digits).filter(|(clock, _)| clock.len() == 4)
            {
                set_once(&mut self.clock, split_clock(&clock[..2], &format!(":{}", &clock[2..]))?.0)?;
                return (self.numbers.len() == 3).then_some(rest);
            }
        } else {
            self.numbers.push(digits);
        }
        (self.numbers.len() <= 3).then_some(rest)
    }

    fn read_word(&mut self, text: &'a str) -> Option<&'a str> {
        let dotted = text.split_at_checked(3).filter(|(word, _)| is_any_of(word, &["a.m", "p.m"]));
        let end = text.find(|character: char| !character.is_alphabetic()).unwrap_or(text.len());
        let (word, rest) = dotted.unwrap_or(text.split_at(end));
        let folded = word.to_lowercase();
        let mut months = (1..).zip(MONTHS).filter(|(_, names)| abbreviates(&folded, names));
        match &*folded {
            "am" | "a.m" | "오전" | "午前" | "上午" => set_once(&mut self.is_afternoon, false)?,
            "pm" | "p.m" | "오후" | "午後" | "下午" => set_once(&mut self.is_afternoon, true)?,
            "a" | "p" if self.clock.is_some() => set_once(&mut self.is_afternoon, folded == "p")?,
            // The end of `p. m.`
            "m" if self.is_afternoon.is_some() => {}
            "z" | "utc" | "gmt" => self.is_utc = true,
            other if FILLERS.contains(&other) || abbreviates(other, WEEKDAYS) => {}
            _ => match (months.next(), months.next()) {
                (Some((month, _)), None) => set_once(&mut self.month, month)?,
                _ if self.clock.is_some() && is_zone_abbreviation(word) => set_once(&mut self.abbreviation, word)?,
                _ => return None,
            },
        }
        Some(rest)
    }

    fn finish(self) -> Option<SpelledTime<'a>> {
        let is_year_first = self.numbers.first()?.len() == 4;
        let is_month_alone = is_year_first && self.clock.is_none() && !self.is_dotted;
        let date = match (self.month, &self.numbers[..]) {
            (None, [year, month, day]) if is_year_first => SpelledDate::Known(date(year, two_digits(month)?, day)?),
            (None, &[a, b, c]) => SpelledDate::Unordered { numbers: [a, b, c], is_dotted: self.is_dotted },
            (Some(month), [year, day]) if is_year_first => SpelledDate::Known(date(year, month, day)?),
            (Some(month), &[a, b]) => SpelledDate::NamedMonth { month, numbers: [a, b] },
            (Some(month), [year]) if is_month_alone => SpelledDate::Known(date(year, month, "1")?),
            _ => return None,
        };
        let clock = self.clock()?;
        let has_short_year = self.numbers.iter().all(|number| number.len() <= 2);
        let zone = match self.offset.or(self.is_utc.then_some(Offset::UTC)) {
            Some(offset) => SpelledZone::Offset(offset),
            None => self.abbreviation.map_or(SpelledZone::Local, SpelledZone::Abbreviation),
        };
        Some(SpelledTime { date, clock, zone, has_short_year })
    }

    /// Returns the time of day, which is midnight if there is none.
    fn clock(&self) -> Option<Clock> {
        match (self.clock, self.is_afternoon) {
            (clock, None) => Some(clock.unwrap_or(Clock::At(Time::midnight()))),
            (Some(Clock::At(time)), Some(is_afternoon)) if (1..=12).contains(&time.hour()) => {
                time.with().hour(time.hour() % 12 + 12 * i8::from(is_afternoon)).build().ok().map(Clock::At)
            }
            _ => None,
        }
    }
}

/// True for a time of day without a date, such as `9:30` or `09:30:00 PM`.
pub(crate) fn is_clock(text: &str) -> bool {
    has_clock_mark(text) && SpelledTime::parse_instant(&format!("2000/01/01 {text}")).is_some()
}

/// True for a time of day, the start of an interval, or a clock beside a short word that is not known, as `3:00 odp.`.
pub(crate) fn resembles_clock(text: &str) -> bool {
    const DURATION_UNITS: &[&str] = &["h", "hr", "hrs", "hours", "std", "m", "min", "mins", "s", "sec"];
    let start = text.split(['-', '–']).next().unwrap_or(text);
    let clock = start
        .trim_matches(|character: char| character.is_alphabetic() || character.is_whitespace() || character == '.');
    let word = || String::from_iter(start.chars().filter(|character| character.is_alphabetic()));
    is_clock(start) || is_clock(clock) && word().chars().count() <= 5 && !is_any_of(&word(), DURATION_UNITS)
}

/// True if a text has a colon, or the `h` of `14h30`.
pub(crate) fn has_clock_mark(text: &str) -> bool {
    text.contains(':') || text.as_bytes().windows(3).any(|three| matches!(three, [b'0'..=b'9', b'h', b'0'..=b'9']))
}

/// Splits `text` behind its leading digits.
pub(super) fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// Reads `+1`, `+01`, `+0100` or `+01:00`, and returns the rest too.
pub(super) fn split_offset(text: &str) -> Option<(Offset, &str)> {
    let (digits, rest) = split_digits(text.strip_prefix(['+', '-'])?);
    let (hours, (minutes, rest)) = match rest.strip_prefix(':') {
        Some(minutes) => (digits, split_digits(minutes)),
        None if digits.len() == 4 => (&digits[..2], (&digits[2..], rest)),
        None => (digits, ("0", rest)),
    };
    let minutes = two_digits(minutes).filter(|minutes| *minutes < 60)?;
    let seconds = 3_600 * i32::from(two_digits(hours)?) + 60 * i32::from(minutes);
    Some((Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()?, rest))
}

/// True if an offset and then a year follow, as in `Mar 4 10:00:00 -0500 2026`.
fn is_offset_before_year(text: &str) -> bool {
    split_offset(text).is_some_and(|(_, rest)| split_digits(rest.trim_start()).0.len() == 4)
}

/// Reads `:mm[:ss[.fraction]]` behind the hour, and returns the rest too.
fn split_clock<'a>(hour: &str, text: &'a str) -> Option<(Clock, &'a str)> {
    let (separator, text) = text.split_at(1);
    let (minute, rest) = split_digits(text);
    let (second, (nanos, rest)) = match rest.strip_prefix(separator).map(split_digits) {
        Some((second, rest)) => (second, split_milliseconds(rest).or_else(|| split_fraction(rest))?),
        None if separator == "h" && minute.len() == 2 => ("0", (0, rest)),
        // Without seconds, 10.50 may as well be half past ten.
        None if separator == ":" => ("0", (0, rest)),
        None => return None,
    };
    let clock = match (two_digits(hour)?, two_digits(minute)?, two_digits(second)?, nanos) {
        (24, 0, 0, 0) => Clock::EndOfDay,
        (hour, minute, second, _) => Clock::At(Time::new(hour, minute, second, nanos).ok()?),
    };
    Some((clock, rest))
}

/// Reads the `:250` of `10:00:00:250` as nanoseconds, and returns the rest too. Two digits would be frames of a film.
fn split_milliseconds(text: &str) -> Option<(i32, &str)> {
    let (digits, rest) = split_digits(text.strip_prefix(':')?);
    Some((digits.parse::<i32>().ok().filter(|_| digits.len() == 3)? * 1_000_000, rest))
}

/// Reads the fraction of a second as nanoseconds, if there is one, and returns the rest too.
fn split_fraction(text: &str) -> Option<(i32, &str)> {
    let (fraction, rest) = text.strip_prefix(['.', ',']).map_or(("", text), split_digits);
    let scale = 10_i32.pow(9_usize.checked_sub(fraction.len())? as u32);
    Some((fraction.parse().unwrap_or(0) * scale, rest))
}

/// Makes a date. Years of two digits are 1969 to 2068, as in POSIX.
fn date(year: &str, month: i8, day: &str) -> Option<Date> {
    let year = match (year.len(), year.parse::<i16>().ok()?) {
        (4, year) => year,
        (2, year) => year + if year < 69 { 2000 } else { 1900 },
        _ => return None,
    };
    (month <= 12).then(|| Date::new(year, month, two_digits(day)?).ok())?
}

/// Converts days since 1899-12-30, rounded to the milliseconds that spreadsheets keep.
fn spreadsheet_date(text: &str) -> Option<DateTime> {
    let days = text.replace(',', ".").parse::<f64>().ok().filter(|days| (61.0..1e6).contains(days))?;
    let elapsed = SignedDuration::from_millis((days * 86_400_000.0).round() as i64);
    DateTime::constant(1899, 12, 30, 0, 0, 0, 0).checked_add(elapsed).ok()
}

fn two_digits(digits: &str) -> Option<i8> {
    digits.parse().ok().filter(|_| digits.len() <= 2)
}

fn abbreviates(word: &str, names: &[&str]) -> bool {
    word.len() >= 3 && names.iter().any(|name| name.starts_with(word))
}

fn is_zone_abbreviation(word: &str) -> bool {
    (3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase())
}

fn set_once<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}
