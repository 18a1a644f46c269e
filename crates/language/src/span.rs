//! Durations that may have months, whose length depends on the calendar, and windows made of them.

mod windows;

use jiff::tz::TimeZone;
use jiff::{Span as Civil, Timestamp as Instant};

pub use windows::{Windows, calendar_windows};

const DAY_NANOS: i64 = 86_400_000_000_000;

/// A duration in whole months and nanoseconds. Both have the same sign.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Span {
    /// Whole months.
    pub months: i64,
    /// The rest, in nanoseconds.
    pub nanos: i64,
}

/// Units as people write them. Longer ones that begin alike come first.
const UNITS: [(&str, Span); 11] = [
    ("ns", Span::nanos(1)),
    ("us", Span::nanos(1_000)),
    ("µs", Span::nanos(1_000)),
    ("ms", Span::nanos(1_000_000)),
    ("mo", Span { months: 1, nanos: 0 }),
    ("s", Span::nanos(1_000_000_000)),
    ("m", Span::nanos(60_000_000_000)),
    ("h", Span::nanos(3_600_000_000_000)),
    ("d", Span::nanos(DAY_NANOS)),
    ("w", Span::nanos(7 * DAY_NANOS)),
    ("y", Span { months: 12, nanos: 0 }),
];

impl Span {
    /// A duration without months.
    pub const fn nanos(nanos: i64) -> Self {
        Self { months: 0, nanos }
    }

    /// True for the empty duration.
    pub fn is_zero(self) -> bool {
        self == Self::default()
    }

    /// True if it leads to earlier times.
    pub fn is_negative(self) -> bool {
        self.months < 0 || self.nanos < 0
    }

    /// Returns the duration with the other sign.
    #[must_use]
    pub fn negated(self) -> Self {
        Self { months: self.months.saturating_neg(), nanos: self.nanos.saturating_neg() }
    }

    /// Reads units one after the other, such as `1h30m`. Returns the duration and the bytes read; `None` if the text
    /// does not begin with a number and a unit, or the sum does not fit.
    pub fn parse(text: &str) -> Option<(Self, usize)> {
        let (mut sum, mut rest) = (Self::default(), text);
        while rest.starts_with(|c: char| c.is_ascii_digit()) {
            let digits = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
            let Some((unit, one)) = UNITS.iter().find(|(unit, _)| rest[digits..].starts_with(unit)) else { break };
            let count: i64 = rest[..digits].parse().ok()?;
            sum.months = sum.months.checked_add(one.months.checked_mul(count)?)?;
            sum.nanos = sum.nanos.checked_add(one.nanos.checked_mul(count)?)?;
            rest = &rest[digits + unit.len()..];
        }
        let read = text.len() - rest.len();
        (read > 0).then_some((sum, read))
    }

    /// Returns the time that is this much later.
    pub fn after(self, time: i64) -> i64 {
        if self.months == 0 {
            time.saturating_add(self.nanos)
        } else {
            add_months(time, self.months).saturating_add(self.nanos)
        }
    }
}

impl std::fmt::Display for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.is_zero() {
            return f.write_str("0ns");
        }
        if self.is_negative() {
            f.write_str("-")?;
        }
        let (mut months, mut nanos) = (self.months.unsigned_abs(), self.nanos.unsigned_abs());
        for (unit, one) in [("y", 12), ("mo", 1)] {
            if months >= one {
                write!(f, "{}{unit}", months / one)?;
                months %= one;
            }
        }
        for (unit, one) in UNITS.iter().rev().filter(|(unit, one)| one.months == 0 && *unit != "µs") {
            let one = one.nanos.unsigned_abs();
            if nanos >= one {
                write!(f, "{}{unit}", nanos / one)?;
                nanos %= one;
            }
        }
        Ok(())
    }
}

fn add_months(time: i64, months: i64) -> i64 {
    let end = if months < 0 { i64::MIN } else { i64::MAX };
    let moved = || {
        let zoned = Instant::from_nanosecond(time.into()).ok()?.to_zoned_datetime(TimeZone::UTC);
        let zoned = zoned.checked_add(Civil::new().try_months(months).ok()?).ok()?;
        i64::try_from(zoned.timestamp().as_nanosecond()).ok()
    };
    moved().unwrap_or(end)
}

/// Returns the nanoseconds between two times, which need not fit an `i64`.
pub fn nanos_between(from: i64, to: i64) -> i128 {
    i128::from(to) - i128::from(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> i64 {
        i64::try_from(text.parse::<Instant>().expect(text).as_nanosecond()).expect("in range")
    }

    #[test]
    fn durations_read_back() {
        for (text, months, nanos) in [
            ("1h30m", 0, 5_400_000_000_000),
            ("1m0s", 0, 60_000_000_000),
            ("1mo", 1, 0),
            ("1y2mo3d", 14, 3 * DAY_NANOS),
            ("5µs", 0, 5_000),
            ("2w", 0, 14 * DAY_NANOS),
        ] {
            assert_eq!(Span::parse(text), Some((Span { months, nanos }, text.len())), "{text}");
        }
        assert_eq!(Span::parse("5x"), None);
        assert_eq!(Span::parse("5m rest").map(|(_, read)| read), Some(2));
        assert_eq!(Span::parse("99999999999999999999s"), None);
        assert_eq!(Span { months: 14, nanos: 90_000_000_000 }.to_string(), "1y2mo1m30s");
        assert_eq!(Span::nanos(-3_600_000_000_000).to_string(), "-1h");
    }

    #[test]
    fn months_follow_the_calendar() {
        assert_eq!(Span { months: 1, nanos: 0 }.after(at("2026-01-31T12:00:00Z")), at("2026-02-28T12:00:00Z"));
        let windows = Windows::new(Span { months: 3, nanos: 0 }, Span::default(), TimeZone::UTC).expect("valid");
        let borders = windows.borders(at("2026-02-10T00:00:00Z"), at("2026-07-02T00:00:00Z"), 10).expect("few");
        let expected = ["2026-01-01T00:00:00Z", "2026-04-01T00:00:00Z", "2026-07-01T00:00:00Z", "2026-10-01T00:00:00Z"];
        assert_eq!(borders, expected.map(at));
    }

    #[test]
    fn fixed_windows_begin_at_multiples_since_1970() {
        let windows = |offset| Windows::new(Span::nanos(10), Span::nanos(offset), TimeZone::UTC).expect("valid");
        assert_eq!((windows(0).start_of(-1), windows(3).start_of(2), windows(-7).start_of(2)), (-10, -7, -7));
        assert_eq!(windows(0).borders(5, 20, 9), Ok(vec![0, 10, 20]));
        assert!(windows(0).borders(0, 1_000, 9).is_err());
        assert!(Windows::new(Span::default(), Span::default(), TimeZone::UTC).is_err());
    }
}
