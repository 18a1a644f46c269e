//! Data for the commands: rows of two days, each half an hour away from the times that the commands name.

use std::fmt::Write as _;

use meridian_env::Rng;
use meridian_model::{Row, one_of, some};
use meridian_types::{FieldType, SeriesKey, Timestamp, Value};

pub(crate) const HOUR: i64 = 3_600_000_000_000;
/// Age of the oldest rows, in hours. Those of the oldest `KEPT_HOURS` are never deleted, so that all names stay known.
pub(crate) const HOURS: u64 = 48;
pub(crate) const KEPT_HOURS: u64 = 4;

pub(crate) const MEASUREMENTS: [&str; 2] = ["weather", "door events"];
pub(crate) const FIELDS: [(&str, FieldType); 5] = [
    ("temperature", FieldType::F64),
    ("rain mm", FieldType::I64),
    ("総数", FieldType::U64),
    ("is open", FieldType::Bool),
    ("état", FieldType::Str),
];
pub(crate) const TAGS: [&str; 2] = ["host", "région"];
pub(crate) const TAG_VALUES: [&str; 5] = ["web-1", "web-2", "Köln", "東京 1", "Пермь"];
pub(crate) const TEXTS: [&str; 3] = ["ok", "nicht ok", "雨, снег"];

/// Returns the series of each measurement. Some lack the second tag.
fn keys() -> Vec<SeriesKey> {
    let key = |(at, host): (usize, &&str)| {
        let mut tags = vec![("host", *host), ("région", TAG_VALUES[at / 2])];
        tags.truncate(1 + at % 2);
        SeriesKey::from_tags(&mut tags).expect("short names")
    };
    TAG_VALUES.iter().enumerate().map(key).collect()
}

/// Returns the time so many hours before `now`. No row is closer to it than half an hour.
pub(crate) fn hours_ago(now: Timestamp, hours: u64) -> Timestamp {
    now.saturating_add(-HOUR * hours.cast_signed())
}

fn row(
    rng: &Rng,
    now: Timestamp,
    (measurement, key, hours): (&str, &SeriesKey, u64),
    fields: &[(&str, FieldType)],
) -> Row {
    let value = |(name, field_type): &(&str, FieldType)| ((*name).to_owned(), value(rng, *field_type));
    Row {
        measurement: measurement.to_owned(),
        key: key.clone(),
        time: hours_ago(now, hours).nanos() - HOUR / 2,
        fields: fields.iter().map(value).collect(),
    }
}

/// Draws a row of each series, with all of its fields, in each of the hours that are never deleted.
pub(crate) fn first_rows(rng: &Rng, now: Timestamp) -> Vec<Row> {
    let mut rows = Vec::new();
    for measurement in MEASUREMENTS {
        for (at, key) in keys().iter().enumerate() {
            let mut fields = FIELDS.to_vec();
            fields.remove(at);
            rows.extend((HOURS - KEPT_HOURS..HOURS).map(|hours| row(rng, now, (measurement, key, hours), &fields)));
        }
    }
    rows
}

/// Draws some rows, no two of them for one series and time. Earlier calls may have returned rows for the same ones.
pub(crate) fn rows(rng: &Rng, now: Timestamp) -> Vec<Row> {
    let mut rows = Vec::new();
    for measurement in MEASUREMENTS {
        for key in some(rng, &keys(), 1) {
            let hours: Vec<u64> = (0..HOURS).filter(|_| rng.chance(0.3)).collect();
            rows.extend(
                hours.into_iter().map(|hours| row(rng, now, (measurement, &key, hours), &some(rng, &FIELDS, 1))),
            );
        }
    }
    rows.sort_by_cached_key(|_| rng.u64());
    rows
}

/// Draws a value of which sums are exact.
pub(crate) fn value(rng: &Rng, field_type: FieldType) -> Value {
    let number = rng.below(100).cast_signed() - 20;
    match field_type {
        FieldType::F64 => Value::F64(number as f64 / 4.0),
        FieldType::I64 => Value::I64(number),
        FieldType::U64 => Value::U64(number.unsigned_abs()),
        FieldType::Bool => Value::Bool(number > 30),
        FieldType::Str => Value::Str((*one_of(rng, &TEXTS)).to_owned()),
    }
}

/// The rows as line protocol, with times in units of so many nanoseconds.
pub(crate) fn lines(rows: &[Row], unit: i64) -> String {
    let mut text = String::new();
    for row in rows {
        text += &escaped(&row.measurement);
        for (tag, value) in row.key.tags() {
            write!(text, ",{}={}", escaped(tag), escaped(value)).expect("a String takes everything");
        }
        let field = |(name, value): &(String, Value)| {
            let value = match value {
                Value::F64(v) => v.to_string(),
                Value::I64(v) => format!("{v}i"),
                Value::U64(v) => format!("{v}u"),
                Value::Bool(v) => v.to_string(),
                Value::Str(v) => format!("\"{v}\""),
            };
            format!("{}={value}", escaped(name))
        };
        let fields: Vec<String> = row.fields.iter().map(field).collect();
        writeln!(text, " {} {}", fields.join(","), row.time / unit).expect("a String takes everything");
    }
    text
}

fn escaped(name: &str) -> String {
    name.replace(' ', "\\ ")
}
