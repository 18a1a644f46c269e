//! Encodes answers as JSON, one document a line.

use std::io::Write;

use jiff::tz::TimeZone;
use meridian_language::Scalar;
use meridian_types::{Timestamp, UtcWriter};

use super::{AnswerEncoder, ResultEnd, SeriesLayout};
use crate::rows::GroupKey;

const INFALLIBLE: &str = "a vector takes all that is written, and texts and numbers are valid JSON";

/// See the module.
#[derive(Default, Debug)]
pub(super) struct JsonEncoder {
    epoch: Option<i64>,
    utc: UtcWriter,
    has_results: bool,
    has_series: bool,
    has_rows: bool,
}

impl JsonEncoder {
    pub(super) fn new(epoch: Option<i64>) -> Self {
        Self { epoch, ..Self::default() }
    }

    fn time(&mut self, out: &mut Vec<u8>, nanos: i64, zone: &TimeZone) {
        if let Some(unit) = self.epoch {
            return put_value(out, &Scalar::Int(nanos / unit));
        }
        out.push(b'"');
        if *zone != TimeZone::UTC
            && let Ok(at) = jiff::Timestamp::from_nanosecond(nanos.into())
            && !zone.to_offset(at).is_zero()
        {
            write!(out, "{}", at.to_zoned_datetime(zone.clone()).strftime("%Y-%m-%dT%H:%M:%S%.f%:z"))
                .expect(INFALLIBLE);
        } else {
            self.utc.write(out, Timestamp::default().saturating_add(nanos));
        }
        out.push(b'"');
    }
}

impl AnswerEncoder for JsonEncoder {
    fn begin_document(&mut self, out: &mut Vec<u8>) {
        out.extend(b"{\"results\":[");
        self.has_results = false;
    }

    fn begin_result(&mut self, out: &mut Vec<u8>, statement: usize) {
        out.extend(self.has_results.then_some(b','));
        write!(out, "{{\"statement_id\":{statement}").expect(INFALLIBLE);
        self.has_results = true;
        self.has_series = false;
    }

    fn begin_series(&mut self, out: &mut Vec<u8>, layout: &SeriesLayout, key: &GroupKey) {
        out.extend(if self.has_series { ",{" } else { ",\"series\":[{" }.as_bytes());
        if !key.name.is_empty() {
            put_text(out, "\"name\":", &key.name, ",");
        }
        for (number, (tag, value)) in layout.tags.iter().zip(&key.tags).enumerate() {
            put_text(out, if number == 0 { "\"tags\":{" } else { "," }, tag, ":");
            put_text(out, "", value, if number + 1 == key.tags.len() { "}," } else { "" });
        }
        for (number, column) in layout.columns.iter().enumerate() {
            put_text(out, if number == 0 { "\"columns\":[" } else { "," }, column, "");
        }
        out.push(b']');
        self.has_series = true;
        self.has_rows = false;
    }

    fn row(&mut self, out: &mut Vec<u8>, time: Option<(i64, &TimeZone)>, values: &[Scalar]) {
        out.extend(if self.has_rows { ",[" } else { ",\"values\":[[" }.as_bytes());
        self.has_rows = true;
        if let Some((nanos, zone)) = time {
            self.time(out, nanos, zone);
        }
        for (number, value) in values.iter().enumerate() {
            if number > 0 || time.is_some() {
                out.push(b',');
            }
            put_value(out, value);
        }
        out.push(b']');
    }

    fn end_series(&mut self, out: &mut Vec<u8>, is_partial: bool) {
        out.extend(self.has_rows.then_some(b']'));
        out.extend(if is_partial { ",\"partial\":true}" } else { "}" }.as_bytes());
    }

    fn end_result(&mut self, out: &mut Vec<u8>, end: ResultEnd<'_>) {
        out.extend(self.has_series.then_some(b']'));
        match end {
            ResultEnd::Complete => out.push(b'}'),
            ResultEnd::Partial => out.extend(b",\"partial\":true}"),
            ResultEnd::Warning(text) => put_text(out, ",\"messages\":[{\"level\":\"warning\",\"text\":", text, "}]}"),
            ResultEnd::Error(text) => put_text(out, ",\"error\":", text, "}"),
        }
    }

    fn end_document(&mut self, out: &mut Vec<u8>) {
        out.extend(b"]}\n");
    }
}

pub(super) fn error(message: &str) -> Vec<u8> {
    let mut out = Vec::new();
    put_text(&mut out, "\n{\"error\":", message, "}\n");
    out
}

/// Appends a text in quotes, between two that are not.
fn put_text(out: &mut Vec<u8>, before: &str, text: &str, behind: &str) {
    out.extend(before.as_bytes());
    serde_json::to_writer(&mut *out, text).expect(INFALLIBLE);
    out.extend(behind.as_bytes());
}

fn put_value(out: &mut Vec<u8>, value: &Scalar) {
    match value {
        Scalar::Null => out.extend(b"null"),
        Scalar::Int(value) => serde_json::to_writer(out, value).expect(INFALLIBLE),
        Scalar::Float(value) => put_float(out, *value),
        Scalar::Text(text) => serde_json::to_writer(out, &**text).expect(INFALLIBLE),
        other => write!(out, "{other}").expect(INFALLIBLE),
    }
}

/// Prints a float as Go does in JSON.
fn put_float(out: &mut Vec<u8>, value: f64) {
    match value.abs() {
        size if !size.is_finite() => out.extend(b"null"),
        // In this range the fast printer uses no exponent.
        0.0 | 1e-4..1e15 => {
            serde_json::to_writer(&mut *out, &value).expect(INFALLIBLE);
            if out.ends_with(b".0") {
                out.truncate(out.len() - 2);
            }
        }
        1e21.. => out.extend(format!("{value:e}").replace('e', "e+").as_bytes()),
        1e-6.. => write!(out, "{value}").expect(INFALLIBLE),
        _ => write!(out, "{value:e}").expect(INFALLIBLE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_print_as_in_go() {
        for text in
            ["2", "1e+21", "1.5e-7", "0", "-0", "100000000000000000000", "0.0001", "0.000002", "999999999999999"]
        {
            let mut out = Vec::new();
            put_float(&mut out, text.parse().expect("a float"));
            put_float(&mut out, f64::NAN);
            assert_eq!(String::from_utf8(out), Ok(format!("{text}null")));
        }
    }
}
