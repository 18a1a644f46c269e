//! Data time: timestamps in nanoseconds UTC, half-open ranges, durations, and the parsing of both.
//!
//! Timers and deadlines do not use these types: `env` has its own instants for them.

use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

/// Nanoseconds since 1970-01-01 UTC, from 1678-01-01 to 2262-01-01.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(i64);

impl Timestamp {
    /// 1678-01-01T00:00:00Z, the first instant that can be stored.
    pub const MIN: Self = Self(-9_214_560_000_000_000_000);
    /// 2262-01-01T00:00:00Z, the first instant that can no longer be stored.
    pub const END: Self = Self(9_214_646_400_000_000_000);

    /// Makes a timestamp from nanoseconds since 1970-01-01 UTC, if it can be stored.
    pub fn new(nanos: i64) -> Result<Self, TimeError> {
        let time = Self(nanos);
        if (Self::MIN..Self::END).contains(&time) { Ok(time) } else { Err(TimeError::OutOfRange(nanos)) }
    }

    /// Nanoseconds since 1970-01-01 UTC.
    pub fn nanos(self) -> i64 {
        self.0
    }

    /// Returns this time moved by `nanos`, clamped to the range that can be stored.
    #[must_use]
    pub fn saturating_add(self, nanos: i64) -> Self {
        Self(self.0.saturating_add(nanos).clamp(Self::MIN.0, Self::END.0))
    }
}

impl std::fmt::Display for Timestamp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let time = jiff::Timestamp::from_nanosecond(i128::from(self.0)).map_err(|_| std::fmt::Error)?;
        write!(f, "{time}")
    }
}

impl std::fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Error in a time, a duration or a range.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TimeError {
    /// Not within 1678 to 2262.
    #[error("timestamp {0} ns is outside 1678-01-01 to 2262-01-01")]
    OutOfRange(i64),
    /// Not a time.
    #[error(
        "invalid time {0:?}: use RFC 3339 (2026-01-31T12:00:00Z), a date (2026-01-31), an epoch in s, ms, us or ns \
         (1700000000s) or -1h"
    )]
    NoTime(String),
    /// A span where a time is expected: the sign is missing.
    #[error("{0:?} is a duration, not a time: did you mean -{0}?")]
    NoSign(String),
    /// A local time without a time zone.
    #[error("{text:?} has no zone: write {utc} for UTC, or the offset instead of Z, such as +09:00")]
    NoZone {
        /// The time as it was written.
        text: String,
        /// The same time with `Z`, for UTC.
        utc: String,
    },
    /// Not a duration.
    #[error("invalid duration {0:?}: use a whole number and one of ns us ms s m h d w, such as 90s")]
    NoDuration(String),
    /// A range whose end is not after its start.
    #[error("the range [{start}, {end}) is empty: its end must be after its start")]
    EmptyRange {
        /// Start of the range.
        start: Timestamp,
        /// End of the range.
        end: Timestamp,
    },
}

/// Half-open `[start, end)`, never empty.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct TimeRange {
    start: Timestamp,
    end: Timestamp,
}

impl TimeRange {
    /// The range of all timestamps that can be stored.
    pub const ALL: Self = Self { start: Timestamp::MIN, end: Timestamp::END };

    /// Makes the range `[start, end)`. Refuses an empty one.
    pub fn new(start: Timestamp, end: Timestamp) -> Result<Self, TimeError> {
        if start < end { Ok(Self { start, end }) } else { Err(TimeError::EmptyRange { start, end }) }
    }

    /// Returns the first instant of the range.
    pub fn start(self) -> Timestamp {
        self.start
    }

    /// Returns the first instant after the range.
    pub fn end(self) -> Timestamp {
        self.end
    }

    /// True if `time` is inside the range.
    pub fn contains(self, time: Timestamp) -> bool {
        self.start <= time && time < self.end
    }

    /// True if the two ranges have an instant in common.
    pub fn overlaps(self, other: Self) -> bool {
        self.start < other.end && other.start < self.end
    }

    /// Returns ascending ranges that cover the same instants as these, and neither overlap nor touch.
    pub fn union(mut ranges: Vec<Self>) -> Vec<Self> {
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches {
                kept.end = kept.end.max(next.end);
            }
            touches
        });
        ranges
    }
}

/// A span of data time in nanoseconds, never negative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Duration(i64);

impl Duration {
    /// Makes a span of this many nanoseconds, unless that is negative.
    pub fn from_nanos(nanos: i64) -> Option<Self> {
        (nanos >= 0).then_some(Self(nanos))
    }

    /// Length in nanoseconds.
    pub fn nanos(self) -> i64 {
        self.0
    }
}

impl std::fmt::Display for Duration {
    /// Prints a whole number of the largest unit that divides the span: `90s`, `1h`, `0s`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0 == 0 {
            return f.write_str("0s");
        }
        let (unit, nanos) = UNITS.iter().rev().find(|(_, n)| self.0 % n == 0).unwrap_or(&UNITS[0]);
        write!(f, "{}{unit}", self.0 / nanos)
    }
}

const UNITS: [(&str, i64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
    ("d", 86_400_000_000_000),
    ("w", 604_800_000_000_000),
];

/// Parses spans such as `90s`, `1h30m` and `7d`. A plain `0` is the empty span.
pub fn parse_duration(text: &str) -> Result<Duration, TimeError> {
    let bad = || TimeError::NoDuration(text.to_owned());
    if text == "0" {
        return Ok(Duration(0));
    }
    let (mut rest, mut sum) = (text, 0_i64);
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).ok_or_else(bad)?);
        let (unit, tail) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
        let nanos = UNITS.iter().find(|(name, _)| *name == unit).ok_or_else(bad)?.1;
        let number: i64 = number.parse().map_err(|_| bad())?;
        sum = number.checked_mul(nanos).and_then(|n| sum.checked_add(n)).ok_or_else(bad)?;
        rest = tail;
    }
    if text.is_empty() { Err(bad()) } else { Ok(Duration(sum)) }
}

/// Units allowed for times since 1970. Minutes to weeks are left out: `5m` is more likely a span without its sign.
const EPOCH_UNITS: [&str; 4] = ["s", "ms", "us", "ns"];

/// Parses a time: RFC 3339, a date (midnight UTC), an epoch in s, ms, us or ns (`1700000000s`), `now`, or a time before
/// now (`-1h`).
pub fn parse_time(text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
    parse_time_in(text, now, &TimeZone::UTC)
}

/// Like [`parse_time`], but a date begins in this zone. Outside UTC, a time of day needs no offset either, unless the
/// clocks skip or repeat it.
pub fn parse_time_in(text: &str, now: Timestamp, zone: &TimeZone) -> Result<Timestamp, TimeError> {
    let bad = || TimeError::NoTime(text.to_owned());
    if text == "now" {
        return Ok(now);
    }
    if let Some(back) = text.strip_prefix('-')
        && let Ok(span) = parse_duration(back)
    {
        return Ok(now.saturating_add(-span.nanos()));
    }
    if text.bytes().all(|b| b.is_ascii_alphanumeric()) {
        let span = parse_duration(text).map_err(|_| bad())?;
        let units = text.split(|c: char| c.is_ascii_digit()).filter(|unit| !unit.is_empty());
        let is_epoch = units.into_iter().all(|unit| EPOCH_UNITS.contains(&unit));
        return if is_epoch { Timestamp::new(span.nanos()) } else { Err(TimeError::NoSign(text.to_owned())) };
    }
    let is_date = text.len() == 10 && text.bytes().all(|b| b.is_ascii_digit() || b == b'-');
    let time = if is_date { start_of_day(text, zone) } else { instant(text).or_else(|| local_time(text, zone)) };
    let nanos = time.ok_or_else(|| without_zone(text).unwrap_or_else(bad))?;
    Timestamp::new(i64::try_from(nanos).map_err(|_| bad())?)
}

/// Parses RFC 3339 into nanoseconds since 1970.
fn instant(text: &str) -> Option<i128> {
    text.parse().ok().map(jiff::Timestamp::as_nanosecond)
}

fn start_of_day(date: &str, zone: &TimeZone) -> Option<i128> {
    // Where clocks skip midnight, this gives the first time that they show.
    zone.to_timestamp(format!("{date}T00:00:00").parse().ok()?).ok().map(jiff::Timestamp::as_nanosecond)
}

fn local_time(text: &str, zone: &TimeZone) -> Option<i128> {
    without_zone(text).filter(|_| *zone != TimeZone::UTC)?;
    zone.to_ambiguous_timestamp(text.parse().ok()?).unambiguous().ok().map(jiff::Timestamp::as_nanosecond)
}

/// Returns an error that suggests the same time in UTC, if only the time zone is missing.
fn without_zone(text: &str) -> Option<TimeError> {
    let utc = format!("{}Z", text.trim().replacen(' ', "T", 1));
    instant(&utc).map(|_| TimeError::NoZone { text: text.to_owned(), utc })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_print_as_the_contract_says() {
        assert_eq!(Timestamp::MIN.to_string(), "1678-01-01T00:00:00Z");
        assert_eq!(Timestamp::END.to_string(), "2262-01-01T00:00:00Z");
        assert!(Timestamp::new(Timestamp::END.nanos()).is_err());
    }

    #[test]
    fn slips_are_refused_with_what_is_meant() {
        let refused = |text: &str| parse_time(text, Timestamp::default()).expect_err(text).to_string();
        for span in ["1h", "5m", "2d", "1w", "1h30m"] {
            assert_eq!(refused(span), format!("{span:?} is a duration, not a time: did you mean -{span}?"));
        }
        for text in ["2026-12-18T10:30:00", "2026-12-18 10:30:00"] {
            let told = refused(text);
            assert!(told.contains("has no zone: write 2026-12-18T10:30:00Z for UTC"), "{told}");
        }
        for text in ["2026-13-18", "20261218", "2026-12", "12-18-2026", "1700000000", "", "-", "T"] {
            assert!(refused(text).contains("invalid time"), "{text}: {}", refused(text));
        }
    }

    #[test]
    fn a_zone_applies_to_times_without_an_offset() {
        let read = |text, zone| {
            let zone = TimeZone::get(zone).expect("a known zone");
            parse_time_in(text, Timestamp::default(), &zone).ok().map(|time| time.to_string())
        };
        for (text, zone, expected) in [
            ("2026-01-01", "Europe/Oslo", Some("2025-12-31T23:00:00Z")),
            ("2026-07-01 12:00", "Europe/Oslo", Some("2026-07-01T10:00:00Z")),
            ("2026-01-01T00:00:00Z", "Europe/Oslo", Some("2026-01-01T00:00:00Z")),
            ("2026-09-06", "America/Santiago", Some("2026-09-06T04:00:00Z")),
            ("2026-03-29T02:30:00", "Europe/Oslo", None),
            ("2026-10-25T02:30:00", "Europe/Oslo", None),
        ] {
            assert_eq!(read(text, zone).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn times_and_durations_as_people_write_them() {
        let now = Timestamp::new(10_000_000_000_000).expect("in range");
        assert_eq!(parse_time("-1h", now).map(Timestamp::nanos), Ok(6_400_000_000_000));
        assert_eq!(parse_time("1700000000s", now).map(Timestamp::nanos), Ok(1_700_000_000_000_000_000));
        assert_eq!(parse_time("2023-11-14T22:13:20Z", now), parse_time("1700000000s", now));
        assert_eq!(parse_time("1969-12-31T23:59:59.5Z", now).map(Timestamp::nanos), Ok(-500_000_000));
        assert!(parse_time("yesterday", now).is_err());
        assert!(parse_time("1700000000", now).is_err(), "an epoch needs its unit");
        assert_eq!(parse_time("0", now), parse_time("1970-01-01", now));
        assert_eq!(parse_time("2023-11-14", now), parse_time("2023-11-14T00:00:00Z", now));
        assert_eq!(parse_duration("1h30m").map(|d| d.to_string()), Ok("90m".into()));
        for bad in ["", "5", "h", "5 m", "-5m", "9223372036854775807w", "5y"] {
            assert!(parse_duration(bad).is_err(), "{bad:?}");
        }
    }
}
