//! Fuzzes SQL's readers of times, intervals, numbers, patterns and the lines of `COPY`. The first byte picks one. A
//! pattern follows its text after a zero byte.
//!
//! These modules are compiled into the target. They need only a type of error from DataFusion, whose instrumented
//! build would take longer than that of all other targets.
#![no_main]

extern crate self as datafusion;

#[path = "../../crates/sql/src"]
#[expect(dead_code, reason = "the modules also have arithmetic, which reads no input")]
mod sql {
    pub(crate) mod calendar;
    #[path = "change/copy/lines.rs"]
    pub(crate) mod lines;
    pub(crate) mod numeric;
}

mod arrow {
    pub(crate) use arrow_buffer as datatypes;
}

mod text_errors {
    pub(crate) type DataFusionError = String;
    pub(crate) type Result<T> = std::result::Result<T, String>;
}

mod error {
    pub(crate) fn invalid(_sqlstate: &str, message: impl Into<String>) -> String {
        message.into()
    }

    pub(crate) fn unsupported(message: impl Into<String>) -> String {
        message.into()
    }
}

use bigdecimal::RoundingMode;
use sql::calendar::Calendar;
use sql::calendar::interval::{interval_text, read_interval};
use sql::calendar::patterns::{Formatted, read_by_pattern, write_by_pattern};
use sql::calendar::text::WrittenTime;
use sql::lines::text_record;
use sql::numeric::Numeric;
use sql::numeric::pattern::write_number;
use text_errors as common;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((choice, bytes)) = bytes.split_first() else { return };
    let text = String::from_utf8_lossy(bytes);
    let (text, pattern) = text.split_once('\0').unwrap_or((&text, ""));
    let calendar = Calendar::new("Europe/Berlin", 1_780_272_000_000_000_000, choice & 8 != 0).expect("a zone");
    match choice % 8 {
        0 | 1 => check_time(&calendar, text, pattern),
        2 => drop(read_by_pattern(text, pattern).and_then(|(local, zone)| calendar.instant_of(local, zone.as_ref()))),
        3 | 4 => check_interval(&calendar, text, pattern),
        5 => check_number(text, pattern),
        6 => check_lines(bytes, (false, '\t', "\\N"), usize::from(choice >> 3)),
        _ => check_lines(bytes, (true, ',', ""), usize::from(choice >> 3)),
    }
});

fn check_time(calendar: &Calendar, text: &str, pattern: &str) {
    drop(calendar.read_time_of_day(text));
    let Ok(WrittenTime::Finite(local, zone)) = calendar.read_time(text, "timestamp") else { return };
    let instant = calendar.instant_of(local, zone.as_ref()).ok().map(|instant| (instant, &calendar.zone));
    drop(write_by_pattern(Formatted::Time(local, instant), pattern));
}

fn check_interval(calendar: &Calendar, text: &str, pattern: &str) {
    let Ok(interval) = read_interval(text) else { return };
    assert_eq!(read_interval(&interval_text(interval)), Ok(interval));
    drop((calendar.add(calendar.now, interval), write_by_pattern(Formatted::Interval(interval), pattern)));
}

fn check_number(text: &str, pattern: &str) {
    let Ok(number) = Numeric::read(text) else { return };
    assert_eq!(Numeric::decode(&number.encode()).to_string(), number.to_string());
    drop(write_number(&number, pattern, RoundingMode::HalfUp));
}

/// The rows must be the same if the data arrives in two parts.
fn check_lines(data: &[u8], syntax: (bool, char, &str), cut: usize) {
    let all = |data: &mut &[u8], is_last: bool| {
        std::iter::from_fn(|| text_record(data, syntax, is_last).transpose()).collect::<Result<Vec<_>, _>>()
    };
    let cut = cut.min(data.len());
    let mut first = &data[..cut];
    let in_parts =
        all(&mut first, false).and_then(|records| Ok([records, all(&mut &data[cut - first.len()..], true)?].concat()));
    assert_eq!(in_parts, all(&mut &data[..], true));
}
