//! Dates, durations and time zones.

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use meridian_language::{Fault, Result, Scalar, Span, Windows};

use super::{Arguments, Builtin};
use crate::evaluate::Machine;
use crate::value::Value;

const DAY: Span = Span::nanos(86_400_000_000_000);
const WEEK: Span = Span::nanos(7 * DAY.nanos);
const MONTH: Span = Span { months: 1, nanos: 0 };

/// A part of a date as a number.
macro_rules! part {
    ($name:literal, $part:expr) => {
        Builtin {
            name: $name,
            parameters: &["<t", "location?"],
            run: |machine, arguments| part(machine, arguments, $part),
        }
    };
}

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "truncate", parameters: &["<t", "unit", "location?"], run: truncate },
    Builtin { name: "add", parameters: &["d", "<to", "location?"], run: |m, a| moved(m, a, "to", false) },
    Builtin { name: "sub", parameters: &["d", "<from", "location?"], run: |m, a| moved(m, a, "from", true) },
    Builtin {
        name: "scale",
        parameters: &["d", "n"],
        run: |_, a| Ok(Value::Scalar(Scalar::Span(scaled(a.span("d")?, a.int("n")?)?))),
    },
    Builtin {
        name: "time",
        parameters: &["t", "location?"],
        run: |m, a| Ok(instant(clock_time(a.time("t", m.now)?, &zone_of(m, a)?))),
    },
    part!("year", |time| time.year().into()),
    part!("month", |time| time.month().into()),
    part!("monthDay", |time| time.day().into()),
    part!("yearDay", |time| time.day_of_year().into()),
    part!("weekDay", |time| time.weekday().to_sunday_zero_offset().into()),
    part!("week", |time| time.date().iso_week_date().week().into()),
    part!("quarter", |time| (i64::from(time.month()) + 2) / 3),
    part!("hour", |time| time.hour().into()),
    part!("minute", |time| time.minute().into()),
    part!("second", |time| time.second().into()),
    part!("millisecond", |time| time.millisecond().into()),
    part!("microsecond", |time| i64::from(time.subsec_nanosecond()) / 1_000),
    part!("nanosecond", |time| time.subsec_nanosecond().into()),
];

pub(super) const EXPERIMENTAL: &[Builtin] = &[
    Builtin { name: "addDuration", parameters: &["d", "to", "location?"], run: |m, a| moved(m, a, "to", false) },
    Builtin { name: "subDuration", parameters: &["d", "from", "location?"], run: |m, a| moved(m, a, "from", true) },
];

pub(super) const SYSTEM: &[Builtin] =
    &[Builtin { name: "time", parameters: &[], run: |machine, _| Ok(Value::Scalar(Scalar::Time(machine.now))) }];

pub(super) const TIMEZONE: &[Builtin] = &[
    Builtin { name: "location", parameters: &["name"], run: |_, a| Ok(location(&a.text("name")?, Span::default())) },
    Builtin { name: "fixed", parameters: &["offset"], run: |_, a| Ok(location("UTC", a.span("offset")?)) },
];

pub(super) const UNIVERSE: &[Builtin] = &[Builtin {
    name: "today",
    parameters: &[],
    run: |machine, _| Ok(instant(period(machine, DAY, 0, Span::default())?.0)),
}];

pub(super) const BOUNDARIES: &[Builtin] = &[
    Builtin { name: "yesterday", parameters: &[], run: |m, _| period(m, DAY, 0, DAY.negated()).map(bounds) },
    Builtin { name: "sunday", parameters: &[], run: |machine, _| last_weekday(machine, 0) },
    Builtin { name: "monday", parameters: &[], run: |machine, _| last_weekday(machine, 1) },
    Builtin { name: "tuesday", parameters: &[], run: |machine, _| last_weekday(machine, 2) },
    Builtin { name: "wednesday", parameters: &[], run: |machine, _| last_weekday(machine, 3) },
    Builtin { name: "thursday", parameters: &[], run: |machine, _| last_weekday(machine, 4) },
    Builtin { name: "friday", parameters: &[], run: |machine, _| last_weekday(machine, 5) },
    Builtin { name: "saturday", parameters: &[], run: |machine, _| last_weekday(machine, 6) },
    Builtin {
        name: "month",
        parameters: &["month_offset?"],
        run: |m, a| period(m, MONTH, 0, periods(a, "month_offset", MONTH)?).map(bounds),
    },
    Builtin {
        name: "week",
        parameters: &["week_offset?", "start_sunday?"],
        run: |machine, arguments| {
            // 1970 began on a Thursday.
            let first_day = if arguments.bool_or("start_sunday", false)? { 3 } else { 4 };
            period(machine, WEEK, first_day, periods(arguments, "week_offset", WEEK)?).map(bounds)
        },
    },
];

/// Returns the number of a weekday or a month.
pub(super) fn constant(name: &str) -> Option<i64> {
    let days = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(' ').zip(0..);
    let months = "January February March April May June July August September October November December".split(' ');
    days.chain(months.zip(1..)).find(|(known, _)| *known == name).map(|(_, number)| number)
}

pub(super) fn location(zone: &str, offset: Span) -> Value {
    Value::record([("zone".into(), Value::text(zone)), ("offset".into(), Value::Scalar(Scalar::Span(offset)))])
}

/// Returns the time zone of a `location`.
pub(crate) fn zone(location: &Value) -> Result<TimeZone> {
    let Value::Record(record) = location else {
        return Err(Fault::new("a location is made by timezone.location(name: \"Europe/Berlin\")"));
    };
    let offset = match record.get("offset") {
        Some(Value::Scalar(Scalar::Span(offset))) => mean_nanos(offset) / 1_000_000_000,
        _ => 0,
    };
    if offset != 0 {
        let offset = i32::try_from(offset).ok().and_then(|seconds| Offset::from_seconds(seconds).ok());
        return Ok(offset.ok_or_else(|| Fault::new("a time zone is at most a day away from UTC"))?.to_time_zone());
    }
    match record.get("zone") {
        Some(Value::Scalar(Scalar::Text(name))) => named_zone(&name),
        _ => Ok(TimeZone::UTC),
    }
}

/// Returns a time zone by its name.
pub(crate) fn named_zone(name: &str) -> Result<TimeZone> {
    let unknown = |_| Fault::new(format!("invalid time zone {name:?}: use a name such as Europe/Berlin"));
    if name == "UTC" { Ok(TimeZone::UTC) } else { TimeZone::get(name).map_err(unknown) }
}

/// Returns the time zone of the argument `location`. Without one it is that of the program.
pub(super) fn zone_of(machine: &Machine<'_>, arguments: &Arguments) -> Result<TimeZone> {
    let given = arguments.get("location").filter(|location| !location.is_null());
    given.map_or_else(|| Ok(machine.zone.clone()), zone)
}

fn truncate(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let windows =
        Windows::new(arguments.span("unit")?, Span::default(), zone_of(machine, arguments)?)?.with_flux_rules();
    Ok(Value::Scalar(Scalar::Time(windows.start_of(arguments.time("t", machine.now)?))))
}

fn moved(machine: &mut Machine<'_>, arguments: &Arguments, time: &str, back: bool) -> Result<Value> {
    let (span, time) = (arguments.span("d")?, arguments.time(time, machine.now)?);
    Ok(instant(on_clock(time, if back { span.negated() } else { span }, &zone_of(machine, arguments)?)))
}

fn part(machine: &mut Machine<'_>, arguments: &Arguments, part: fn(&jiff::ZonedDateTime) -> i64) -> Result<Value> {
    let time = arguments.time("t", machine.now)?;
    let instant = Timestamp::from_nanosecond(time.into()).map_err(|error| Fault::new(error.to_string()))?;
    Ok(Value::Scalar(Scalar::Int(part(&instant.to_zoned_datetime(zone_of(machine, arguments)?)))))
}

fn instant(time: i64) -> Value {
    Value::Scalar(Scalar::Time(time))
}

/// Returns the length of a duration, with a month as a twelfth of 365.25 days.
pub(super) fn mean_nanos(span: Span) -> i64 {
    span.months.saturating_mul(DAY.nanos / 48 * 1_461).saturating_add(span.nanos)
}

/// Returns the time that the clocks of a zone show, as if it were one in UTC.
pub(super) fn clock_time(time: i64, zone: &TimeZone) -> i64 {
    let seconds = Timestamp::from_nanosecond(time.into()).map_or(0, |time| zone.to_offset(time).seconds());
    time.saturating_add(i64::from(seconds) * 1_000_000_000)
}

/// Returns the time that is a duration later by the clocks of a zone. One that they skip becomes the end of the gap.
pub(super) fn on_clock(time: i64, span: Span, zone: &TimeZone) -> i64 {
    if *zone == TimeZone::UTC {
        return span.after(time);
    }
    let clock = span.after(clock_time(time, zone));
    from_clock(clock, zone).unwrap_or(clock)
}

fn from_clock(clock: i64, zone: &TimeZone) -> Option<i64> {
    let civil = TimeZone::UTC.to_datetime(Timestamp::from_nanosecond(clock.into()).ok()?);
    let mut time = zone.to_ambiguous_timestamp(civil).earlier().ok()?;
    if zone.to_datetime(time) != civil {
        time = zone.following(time).next()?.timestamp();
    }
    time.as_nanosecond().try_into().ok()
}

fn scaled(span: Span, factor: i64) -> Result<Span> {
    let both = span.months.checked_mul(factor).zip(span.nanos.checked_mul(factor));
    both.map(|(months, nanos)| Span { months, nanos })
        .ok_or_else(|| Fault::new(format!("{factor} times {span} is out of range: a duration has at most 292 years")))
}

/// Returns as many periods as an argument says.
fn periods(arguments: &Arguments, name: &str, one: Span) -> Result<Span> {
    scaled(one, if arguments.get(name).is_some() { arguments.int(name)? } else { 0 })
}

/// Returns the day, week or month that lies a duration from now. One of them began `first_day` days into 1970.
fn period(machine: &Machine<'_>, length: Span, first_day: i64, from_now: Span) -> Result<(i64, i64)> {
    let windows = Windows::new(length, scaled(DAY, first_day)?, machine.zone.clone())?;
    let start = windows.start_of(on_clock(machine.now, from_now, &machine.zone));
    Ok((start, windows.next(start)))
}

fn bounds((start, stop): (i64, i64)) -> Value {
    Value::record([("start".into(), instant(start)), ("stop".into(), instant(stop))])
}

/// Returns the last such day before today. Sunday is 0.
fn last_weekday(machine: &Machine<'_>, weekday: i64) -> Result<Value> {
    let today = clock_time(machine.now, &machine.zone).div_euclid(DAY.nanos) + 4;
    period(machine, DAY, 0, scaled(DAY, (weekday - today).rem_euclid(7) - 7)?).map(bounds)
}
