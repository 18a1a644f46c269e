//! Joins the cells of a time that is split over several columns into one text.

use std::fmt::Write as _;

use jiff::civil::Date;

use crate::value::{is_digits, is_missing};

/// The part of a time that one column holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TimePart {
    /// Any text, which is taken as it is.
    Text,
    /// A date, which may be followed by a midnight that means nothing.
    Date,
    /// An interval such as `10:00-10:15`, of which the start counts.
    ClockRange,
    /// A date with such an interval.
    DatedRange,
    /// A month or a quarter with its year, such as `2026-03` or `2026Q1`.
    Period,
    Year,
    Month,
    Day,
    DayOfYear,
    Hour,
    /// Hour and minute in one number, such as `930`.
    HourMinute,
    Minute,
    Second,
}

/// Replaces `text` by the time that the cells spell. It is empty if one of them is missing.
pub(crate) fn join<'a>(parts: &[TimePart], cells: impl IntoIterator<Item = &'a str>, text: &mut String) {
    text.clear();
    let mut year = "";
    for (at, (part, cell)) in parts.iter().zip(cells).enumerate() {
        let cell = cell.trim();
        if is_missing(cell) {
            return text.clear();
        }
        // Programs that have only floats write the hour as `3.0`.
        let number = cell.strip_suffix(".0").unwrap_or(cell);
        let next = parts.get(at + 1);
        let space = if at == 0 { "" } else { " " };
        let written = match part {
            TimePart::Text => write!(text, "{space}{cell}"),
            TimePart::Date => write!(text, "{space}{}", without_midnight(cell)),
            TimePart::ClockRange => write!(text, " {}", cell.split(['-', '–']).next().unwrap_or(cell).trim_end()),
            TimePart::DatedRange => write!(text, "{}", cell.rsplit_once(['-', '–']).map_or(cell, |(start, _)| start)),
            TimePart::Period => match first_month_of(cell) {
                Some((year, month)) => write!(text, "{year}-{month:02}-01"),
                None => write!(text, "{cell}"),
            },
            TimePart::Year => {
                year = number;
                let has_more = matches!(next, Some(TimePart::Month | TimePart::DayOfYear));
                write!(text, "{}{year:0>2}{}", century_of(year), if has_more { "" } else { "-01-01" })
            }
            TimePart::Month => write!(text, "-{number:0>2}{}", if next == Some(&TimePart::Day) { "" } else { "-01" }),
            TimePart::Day => write!(text, "-{number:0>2}"),
            TimePart::DayOfYear => match date_in(&format!("{}{year}", century_of(year)), number) {
                Some(date) => write!(text, "-{:02}-{:02}", date.month(), date.day()),
                None => write!(text, " day {number}"),
            },
            TimePart::Hour => write!(text, " {number:0>2}{}", if next == Some(&TimePart::Minute) { "" } else { ":00" }),
            TimePart::HourMinute => match number.parse::<u16>() {
                Ok(clock) => write!(text, " {:02}:{:02}", clock / 100, clock % 100),
                Err(_) => write!(text, " {cell}"),
            },
            TimePart::Minute | TimePart::Second => write!(text, ":{number:0>2}"),
        };
        written.expect("a String takes everything");
    }
}

/// Returns the year and the first month of `2026-03`, `03/2026`, `2026M03`, `202603` or `2026 Q1`.
pub(crate) fn first_month_of(cell: &str) -> Option<(&str, u8)> {
    let (year, rest) = match cell.split_once(['/', '.', '-', ' ']) {
        Some((rest, year)) if year.len() == 4 && rest.len() <= 2 => (year, rest),
        _ => cell.split_at_checked(4)?,
    };
    let rest = rest.strip_prefix(['-', '/', ' ']).unwrap_or(rest);
    let month = match rest.strip_prefix(['Q', 'q']) {
        Some(quarter) => quarter.parse::<u8>().ok().filter(|quarter| (1..=4).contains(quarter))? * 3 - 2,
        None => rest.strip_prefix('M').unwrap_or(rest).parse().ok().filter(|_| rest.len() <= 3)?,
    };
    (is_digits(year) && ("1678".."2262").contains(&year) && (1..=12).contains(&month)).then_some((year, month))
}

/// Returns a date without the midnight that spreadsheets and databases print behind it.
pub(crate) fn without_midnight(cell: &str) -> &str {
    const MIDNIGHTS: [&str; 6] = ["00:00:00.000", "00:00:00", "12:00:00 AM", "0:00:00", "00:00", "0:00"];
    MIDNIGHTS.iter().find_map(|clock| cell.strip_suffix(clock)?.strip_suffix([' ', 'T'])).unwrap_or(cell)
}

/// Returns the digits that a short year lacks. Such years are 1969 to 2068, as in POSIX.
fn century_of(year: &str) -> &'static str {
    match year.parse::<u8>() {
        Ok(69..=99) => "19",
        Ok(0..69) => "20",
        _ => "",
    }
}

fn date_in(year: &str, day: &str) -> Option<Date> {
    Date::new(year.parse().ok()?, 1, 1).ok()?.with().day_of_year(day.parse().ok()?).build().ok()
}
