//! The routines for dates, times and intervals. One kernel serves instants and local times, since the calendar of a
//! local time is that of UTC.

use datafusion::common::Result;
use jiff::tz::TimeZone;

use super::Routine;
use super::kernel::{Arguments, Datum};
use crate::calendar::fields::{ScaledNumber, TimeField};
use crate::calendar::interval::{self, in_days_and_time, interval_of, length, parts_of, scaled};
use crate::calendar::patterns::{Formatted, read_by_pattern, write_by_pattern};
use crate::calendar::{
    Calendar, DAY, HOUR, Interval, MICROSECOND, MINUTE, SECOND, fixed_zone, instant_in, is_infinite, local_in,
    midnight, named_zone, out_of_range,
};
use crate::error::{invalid, over_limit};
use crate::numeric::{Numeric, division_by_zero};
use crate::output::cell::Cell;

/// Limit on a series that is held as an array.
const SERIES_MAX: usize = 2_000_000;

const SHIFT: &str =
    "timestamptz, interval -> timestamptz | timestamp, interval -> timestamp | date, interval -> timestamp";
const OF_INTERVAL: &str = "interval -> interval";

pub(super) const OPERATORS: &[Routine] = &[
    ("+", "date, integer -> date", Some(|both| add_days(both, both.int(1)))),
    ("-", "date, integer -> date", Some(|both| add_days(both, -both.int(1)))),
    ("+", SHIFT, Some(|both| shift(both, 1))),
    ("-", SHIFT, Some(|both| shift(both, -1))),
    ("+", "date, time -> timestamp", Some(|both| shift(both, 1))),
    ("+", "time, interval -> time", Some(|both| shift_clock(both, 1))),
    ("-", "time, interval -> time", Some(|both| shift_clock(both, -1))),
    ("+", "interval, interval -> interval", Some(|both| add_intervals(both, 1))),
    ("-", "interval, interval -> interval | time, time -> interval", Some(|both| add_intervals(both, -1))),
    ("-", "date, date -> integer", Some(|both| Ok(Datum::Int((both.finite(0)? - both.finite(1)?) / i128::from(DAY))))),
    ("-", "timestamptz, timestamptz -> interval | timestamp, timestamp -> interval", Some(difference)),
    ("*", "interval, float8 -> interval", Some(|both| scale(both, |part, factor| part * factor))),
    ("/", "interval, float8 -> interval", Some(divide)),
];

pub(super) const FUNCTIONS: &[Routine] = &[
    (
        "extract",
        "text, timestamptz -> numeric | text, timestamp -> numeric | text, date -> numeric | text, time -> numeric \
         | text, interval -> numeric",
        Some(|both| Ok(Datum::Numeric(Numeric::scaled(field(both)?)))),
    ),
    (
        "date_part",
        "text, timestamptz -> float8 | text, timestamp -> float8 | text, date -> float8 | text, time -> float8 \
         | text, interval -> float8",
        Some(float_field),
    ),
    (
        "date_trunc",
        "text, timestamptz -> timestamptz | text, timestamptz, text -> timestamptz | text, timestamp -> timestamp",
        Some(truncate),
    ),
    ("date_trunc", "text, interval -> interval", Some(truncate_interval)),
    (
        "date_bin",
        "interval, timestamptz, timestamptz -> timestamptz | interval, timestamp, timestamp -> timestamp \
         | interval, timestamptz -> timestamptz | interval, timestamp -> timestamp",
        None,
    ),
    (
        "timezone",
        "text, timestamptz -> timestamp | text, timestamp -> timestamptz | interval, timestamptz -> timestamp \
         | interval, timestamp -> timestamptz",
        Some(at_time_zone),
    ),
    ("age", "timestamptz, timestamptz -> interval | timestamp, timestamp -> interval", Some(age)),
    (
        "to_char",
        "timestamptz, text -> text | timestamp, text -> text | interval, text -> text | time, text -> text",
        Some(to_char),
    ),
    ("to_timestamp", "float8 -> timestamptz", Some(|one| Ok(Datum::Int(seconds_as_nanos(one.float(0))?)))),
    ("to_timestamp", "text, text -> timestamptz", Some(to_timestamp)),
    ("to_date", "text, text -> date", Some(|both| Ok(date(read_by_pattern(both.text(0), both.text(1))?.0)))),
    ("make_date", "integer, integer, integer -> date", Some(|all| Ok(date(made_date(all)?)))),
    ("make_time", "integer, integer, float8 -> time", Some(|all| made_clock(all, 0).map(Datum::Int))),
    ("make_timestamp", "integer, integer, integer, integer, integer, float8 -> timestamp", Some(make_timestamp)),
    (
        "make_timestamptz",
        "integer, integer, integer, integer, integer, float8 -> timestamptz \
         | integer, integer, integer, integer, integer, float8, text -> timestamptz",
        Some(make_timestamp),
    ),
    ("make_interval", "integer, integer, integer, integer, integer, integer, float8 -> interval", Some(make_interval)),
    ("justify_days", OF_INTERVAL, Some(|one| interval::justify_days(one.interval(0)).map(Datum::Interval))),
    ("justify_hours", OF_INTERVAL, Some(justify_hours)),
    ("justify_interval", OF_INTERVAL, Some(justify_interval)),
    ("isfinite", "timestamptz -> boolean | timestamp -> boolean | date -> boolean", Some(is_finite)),
    ("generate_series", "integer, integer, integer -> integer[] | bigint, bigint, bigint -> bigint[]", Some(integers)),
    ("generate_series", "numeric, numeric, numeric -> numeric[]", Some(numerics)),
    (
        "generate_series",
        "timestamptz, timestamptz, interval -> timestamptz[] | timestamp, timestamp, interval -> timestamp[]",
        Some(times),
    ),
    ("_interval_part", "interval, integer -> numeric", Some(interval_part)),
    ("_interval_of", "numeric, numeric, numeric -> interval", Some(interval_of_parts)),
];

fn date(local: i128) -> Datum {
    Datum::Int(local.div_euclid(DAY.into()))
}

fn add_days(both: &Arguments<'_>, days: i64) -> Result<Datum> {
    let local = both.finite(0)? + i128::from(days) * i128::from(DAY);
    crate::calendar::civil(local).ok().filter(|day| day.year() > 0).map(|_| date(local)).ok_or_else(|| out_of_range(()))
}

fn shift(both: &Arguments<'_>, sign: i128) -> Result<Datum> {
    let interval = interval::sum(Interval::ZERO, both.interval(1), sign)?;
    Ok(Datum::Int(both.call.calendar.add(both.time(0)?, interval)?.into()))
}

fn shift_clock(both: &Arguments<'_>, sign: i128) -> Result<Datum> {
    Ok(Datum::Int((parts_of(both.interval(0))[2] + sign * parts_of(both.interval(1))[2]).rem_euclid(DAY.into())))
}

fn add_intervals(both: &Arguments<'_>, sign: i128) -> Result<Datum> {
    interval::sum(both.interval(0), both.interval(1), sign).map(Datum::Interval)
}

fn difference(both: &Arguments<'_>) -> Result<Datum> {
    in_days_and_time(0, both.finite(0)? - both.finite(1)?).map(Datum::Interval)
}

fn scale(both: &Arguments<'_>, apply: fn(f64, f64) -> f64) -> Result<Datum> {
    scaled(both.interval(0), |part| apply(part, both.float(1))).map(Datum::Interval)
}

fn divide(both: &Arguments<'_>) -> Result<Datum> {
    if both.float(1) == 0.0 { Err(division_by_zero()) } else { scale(both, |part, divisor| part / divisor) }
}

fn field(both: &Arguments<'_>) -> Result<ScaledNumber> {
    let field = TimeField::read(both.text(0))?;
    match both.cell(1) {
        Cell::Interval(interval) => field.of_interval(interval),
        Cell::TimeOfDay(nanos) => field.of_clock(nanos.into()),
        Cell::Date(_) if field == TimeField::Epoch => Ok((both.finite(1)? / i128::from(SECOND), 0)),
        Cell::Time(instant, true) => both.local(1).and_then(|local| field.of_time(local, Some(local - instant))),
        _ => field.of_time(both.finite(1)?, None),
    }
}

fn float_field(both: &Arguments<'_>) -> Result<Datum> {
    field(both).map(|(digits, scale)| Datum::Float(digits as f64 / 10_f64.powi(scale as i32)))
}

fn truncate(all: &Arguments<'_>) -> Result<Datum> {
    let own = (all.count() > 2).then(|| named_zone(all.text(2))).transpose()?;
    let own = own.map(|zone| Calendar { zone, ..all.call.calendar.clone() });
    Ok(Datum::Int(
        TimeField::read(all.text(0))?.truncate(all.time(1)?, own.as_ref().unwrap_or(&all.call.calendar))?.into(),
    ))
}

fn truncate_interval(both: &Arguments<'_>) -> Result<Datum> {
    TimeField::read(both.text(0))?.truncate_interval(both.interval(1)).map(Datum::Interval)
}

fn at_time_zone(both: &Arguments<'_>) -> Result<Datum> {
    let zone = match both.cell(0) {
        Cell::Interval(Interval { months, days, nanoseconds }) => {
            let zone =
                i32::try_from(nanoseconds / SECOND).ok().filter(|_| (months, days) == (0, 0)).and_then(fixed_zone);
            zone.ok_or_else(|| invalid("22023", "the interval of a time zone must be hours, and less than a day"))?
        }
        _ => named_zone(both.text(0))?,
    };
    match (both.time(1)?, both.cell(1)) {
        (time, _) if is_infinite(time) => Ok(time.into()),
        (time, Cell::Time(_, true)) => local_in(&zone, time.into()),
        (time, _) => instant_in(&zone, time.into()),
    }
    .map(Datum::Int)
}

fn age(both: &Arguments<'_>) -> Result<Datum> {
    match both.finite(0)? < both.finite(1)? {
        true => interval::age(both.local(1)?, both.local(0)?, -1),
        false => interval::age(both.local(0)?, both.local(1)?, 1),
    }
    .map(Datum::Interval)
}

fn to_char(both: &Arguments<'_>) -> Result<Datum> {
    let subject = match both.cell(0) {
        _ if both.text(1).is_empty() => return Ok(Datum::Null),
        Cell::Time(..) if is_infinite(both.time(0)?) => return Ok(Datum::Null),
        Cell::Time(time, is_instant) => {
            Formatted::Time(both.local(0)?, is_instant.then_some((time, &both.call.calendar.zone)))
        }
        _ => Formatted::Interval(both.interval(0)),
    };
    write_by_pattern(subject, both.text(1)).map(Datum::Text)
}

/// Rounds to microseconds, since a float has no more digits at today's times.
fn seconds_as_nanos(seconds: f64) -> Result<i128> {
    let micros = (seconds.fract() * 1e6).round_ties_even() as i128;
    let whole = (seconds.abs() < 1e18).then_some(seconds as i128).ok_or_else(|| out_of_range(()))?;
    Ok(whole * i128::from(SECOND) + micros * i128::from(MICROSECOND))
}

fn to_timestamp(both: &Arguments<'_>) -> Result<Datum> {
    let (local, zone) = read_by_pattern(both.text(0), both.text(1))?;
    both.call.calendar.instant_of(local, zone.as_ref()).map(Datum::Int)
}

fn made_date(all: &Arguments<'_>) -> Result<i128> {
    midnight(all.int(0), all.int(1), all.int(2))
}

fn made_clock(all: &Arguments<'_>, first: usize) -> Result<i128> {
    let (hours, minutes, seconds) = (all.int(first), all.int(first + 1), all.float(first + 2));
    let nanos =
        i128::from(hours) * i128::from(HOUR) + i128::from(minutes) * i128::from(MINUTE) + seconds_as_nanos(seconds)?;
    match hours >= 0 && (0..60).contains(&minutes) && (0.0..=60.0).contains(&seconds) && nanos <= DAY.into() {
        true => Ok(nanos),
        false => Err(invalid("22008", format!("there is no time of day {hours}:{minutes:02}:{seconds:02}"))),
    }
}

fn make_timestamp(all: &Arguments<'_>) -> Result<Datum> {
    let (calendar, local) = (&all.call.calendar, made_date(all)? + made_clock(all, 3)?);
    let zone: Option<TimeZone> = match (all.count() > 6).then(|| all.text(6)) {
        // Here an offset counts east, as in the text of a time.
        Some(name) => calendar.read_time(&format!("2000-01-01 00:00 {name}"), "time zone")?.zone(),
        None => None,
    };
    calendar.instant_of(local, zone.as_ref()).map(Datum::Int)
}

fn make_interval(all: &Arguments<'_>) -> Result<Datum> {
    interval::from_fields(std::array::from_fn(|place| all.int(place)), seconds_as_nanos(all.float(6))?)
        .map(Datum::Interval)
}

fn justify_hours(one: &Arguments<'_>) -> Result<Datum> {
    let [months, days, nanos] = parts_of(one.interval(0));
    in_days_and_time(months, days * i128::from(DAY) + nanos).map(Datum::Interval)
}

fn justify_interval(one: &Arguments<'_>) -> Result<Datum> {
    interval::justify_days(in_days_and_time(0, length(one.interval(0)))?).map(Datum::Interval)
}

fn is_finite(one: &Arguments<'_>) -> Result<Datum> {
    Ok(Datum::Bool(one.finite(0).is_ok()))
}

fn interval_part(both: &Arguments<'_>) -> Result<Datum> {
    Ok(Datum::Numeric(Numeric::scaled((parts_of(both.interval(0))[both.int(1) as usize % 3], 0))))
}

fn interval_of_parts(all: &Arguments<'_>) -> Result<Datum> {
    let [months, days, nanos] = [0, 1, 2].map(|place| all.numeric(place).to_whole().unwrap_or(i128::MAX));
    // Only a sum of over 292 years does not keep its hours.
    interval_of(months, days, nanos)
        .or_else(|_| interval_of(months, days.saturating_add(nanos / i128::from(DAY)), nanos % i128::from(DAY)))
        .map(Datum::Interval)
}

/// Collects values while they have not passed the end. `direction` is the sign of the step.
fn series<T>(
    (first, direction): (T, std::cmp::Ordering),
    against_end: impl Fn(&T) -> std::cmp::Ordering,
    next: impl Fn(&T) -> Result<T>,
    datum: fn(T) -> Datum,
) -> Result<Datum> {
    if direction.is_eq() {
        return Err(invalid("22023", "the step of a series cannot be zero"));
    }
    let (mut values, mut value) = (Vec::new(), first);
    while against_end(&value) != direction {
        if values.len() == SERIES_MAX {
            let text = format!("this series has over {SERIES_MAX} values: put it in FROM, with constant bounds");
            return Err(over_limit(text));
        }
        let following = next(&value)?;
        values.push(datum(std::mem::replace(&mut value, following)));
    }
    Ok(Datum::List(values))
}

fn integers(all: &Arguments<'_>) -> Result<Datum> {
    let [first, end, step] = [0, 1, 2].map(|place| i128::from(all.int(place)));
    series((first, step.cmp(&0)), |value| value.cmp(&end), |value| Ok(value + step), Datum::Int)
}

fn numerics(all: &Arguments<'_>) -> Result<Datum> {
    let [first, end, step] = [0, 1, 2].map(|place| all.numeric(place));
    series(
        (first, step.compare(&0.into())),
        |value| value.compare(&end),
        |value| value.apply('+', &step),
        Datum::Numeric,
    )
}

fn times(all: &Arguments<'_>) -> Result<Datum> {
    let (first, end, step) = (all.time(0)?, all.time(1)?, all.interval(2));
    let next = |time: &i64| all.call.calendar.add(*time, step);
    series((first, length(step).cmp(&0)), |time| time.cmp(&end), next, |time| Datum::Int(time.into()))
}
