//! Times that are numbers: seconds to nanoseconds since 1970, or dates without separators. No float is involved.

use jiff::civil::{Date, DateTime};

use super::cite;
use crate::value::is_digits;
use crate::{FlagChoice, TableReadError};

const BILLION: i128 = 1_000_000_000;
/// The units, in ascending magnitude of their numbers.
const UNITS: [(i64, &str); 4] =
    [(1_000_000_000, "seconds"), (1_000_000, "milliseconds"), (1_000, "microseconds"), (1, "nanoseconds")];

/// A decimal number, in billionths.
#[derive(Clone, Copy, Debug)]
pub(super) struct EpochNumber(i128);

/// The meaning of the numbers of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NumberReading {
    Unknown,
    /// All count a unit of so many nanoseconds.
    Given(i64),
    /// Those of this magnitude count the unit with this index. Others are refused.
    Inferred(usize),
    /// They are dates such as `20260304`.
    CompactDate,
}

/// Findings about the cells that are numbers.
#[derive(Default, Debug)]
pub(super) struct EpochCensus {
    pub(super) count: u64,
    pub(super) prefers_nanos: bool,
    by_magnitude: [u64; 4],
    compact_dates: u64,
    /// Dates with an hour, such as `2026030410`, which are also seconds of a near year.
    compact_hours: u64,
    first: Option<(String, EpochNumber)>,
}

impl EpochNumber {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (whole, rest) = super::spelling::split_digits(unsigned);
        if rest.starts_with('-') {
            return None;
        }
        let mut billionths = i128::from(whole.parse::<u64>().ok()?) * BILLION;
        if !rest.is_empty() {
            let (fraction, exponent) = super::spelling::split_digits(rest.strip_prefix(['.', ','])?);
            // A spreadsheet that shows 1.77E+09 has dropped the digits that matter.
            let exponent: u8 = match exponent {
                "" => 0,
                _ => exponent.strip_prefix(['e', 'E']).filter(|_| fraction.len() >= 9)?.parse().ok()?,
            };
            let mut digits = fraction.bytes().chain(std::iter::repeat(b'0')).take(9 + usize::from(exponent));
            billionths = digits
                .try_fold(billionths / BILLION, |sum, digit| sum.checked_mul(10)?.checked_add((digit - b'0').into()))?;
        }
        Some(Self(if text.starts_with('-') { -billionths } else { billionths }))
    }

    /// Returns a number that orders times of one unit. It keeps a fraction only for seconds.
    pub(super) fn rank(self) -> Option<i64> {
        let is_seconds = self.magnitude() == Some(0);
        i64::try_from(if is_seconds { self.0 } else { self.0 / BILLION }).ok()
    }

    pub(super) fn nanos(self, reading: NumberReading) -> Option<i128> {
        let unit = match reading {
            NumberReading::Given(unit) => unit,
            NumberReading::Inferred(magnitude) if self.magnitude() == Some(magnitude) => UNITS[magnitude].0,
            _ => return None,
        };
        Some(self.0.saturating_mul(unit.into()) / BILLION)
    }

    /// Returns the index of the smallest unit in which the number is over three years away from 1970.
    fn magnitude(self) -> Option<usize> {
        const STARTS: [i128; 4] = [10_i128.pow(17), 10_i128.pow(20), 10_i128.pow(23), 10_i128.pow(26)];
        STARTS.iter().rposition(|start| self.0.abs() >= *start)
    }
}

impl EpochCensus {
    pub(super) fn observe(&mut self, line: u64, text: &str, number: EpochNumber) {
        self.count += 1;
        self.first.get_or_insert_with(|| (cite(line, text), number));
        if let Some(magnitude) = number.magnitude() {
            self.by_magnitude[magnitude] += 1;
        }
        if compact_date(text).is_some() {
            self.compact_dates += 1;
            self.compact_hours += u64::from(text.len() == 10);
        }
    }

    /// Returns the reading that most numbers ask for, in a column that also has so many `dates`.
    pub(super) fn reading(
        &self,
        dates: u64,
        today: Option<Date>,
        notes: &mut Vec<String>,
    ) -> Result<NumberReading, TableReadError> {
        let Some((first, number)) = &self.first else { return Ok(NumberReading::Unknown) };
        let magnitude = (0..UNITS.len()).max_by_key(|at| self.by_magnitude[*at]).unwrap_or_default();
        let small = self.count - self.by_magnitude.iter().sum::<u64>();
        let are_dates = 2 * self.compact_dates > self.count;
        // As seconds, dates with an hour are in 2030 or later.
        let excludes_seconds = self.compact_dates == self.count && today.is_some_and(|today| today.year() < 2030);
        if self.prefers_nanos && (self.by_magnitude[3] > 0 || small > self.by_magnitude[magnitude]) {
            Ok(NumberReading::Given(1))
        } else if are_dates && (self.compact_hours == 0 || excludes_seconds) {
            notes.push(format!("times such as {first} are read as dates; --precision changes that"));
            Ok(NumberReading::CompactDate)
        } else if !are_dates && self.by_magnitude[magnitude] >= small {
            notes.push(format!("times are read as {} since 1970; --precision changes that", UNITS[magnitude].1));
            Ok(NumberReading::Inferred(magnitude))
        } else if dates >= self.count {
            Ok(NumberReading::Unknown)
        } else {
            let remedy = "use --precision for a count since 1970, --time-format excel for the days of a spreadsheet, \
                          or a pattern such as --time-format %Y%m%d%H; if the numbers count from the start of a \
                          recording, add that start to them first";
            let patterns: &[&str] = match number.0 / BILLION {
                _ if are_dates => &["%Y%m%d%H"],
                1_678..2_262 => &["%Y"],
                10_000..80_000 => &["excel"],
                100_000..1_000_000 => &["%y%m%d", "%d%m%y", "%Y%m"],
                _ => &[],
            };
            // As seconds, any other number would be a time in the early 1970s.
            let seconds = are_dates.then_some(FlagChoice::Seconds);
            let choices = patterns.iter().copied().map(FlagChoice::TimeFormat).chain(seconds);
            Err(TableReadError::ambiguous(format!("the unit of the time {first} is unknown"), remedy, choices))
        }
    }
}

/// Parses `YYYYMMDD[hh[mm[ss]]]` of the years 1900 to 2099.
pub(crate) fn compact_date(text: &str) -> Option<DateTime> {
    if !(matches!(text.len(), 8 | 10 | 12 | 14) && matches!(text.get(..2), Some("19" | "20")) && is_digits(text)) {
        return None;
    }
    let [month, day, hour, minute, second] =
        [4, 6, 8, 10, 12].map(|at| text.get(at..at + 2).and_then(|pair| pair.parse().ok()).unwrap_or(0));
    DateTime::new(text[..4].parse().ok()?, month, day, hour, minute, second, 0).ok()
}
