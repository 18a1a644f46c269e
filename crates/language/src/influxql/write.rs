//! Writes answers in the formats of InfluxDB 1: JSON in one piece or in chunks, and CSV.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_types::Timestamp;

use super::select::{Head, Part};
use crate::answer::PART_BYTES_MAX;
use crate::scalar::{Scalar, float, time};
use crate::utc_writer::UtcWriter;

/// Rows of a chunk, if the client names no other number.
const CHUNK_ROWS: usize = 10_000;

/// Format of an answer.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Format {
    /// One JSON object.
    #[default]
    Json,
    /// A JSON object for each so many rows; 0 is the usual number.
    Chunks(usize),
    /// CSV with a header for each kind of series.
    Csv,
}

impl Format {
    /// Returns the text that ends an answer which has broken off. No client takes what is before it for complete.
    pub fn error_text(self, message: &str) -> Vec<u8> {
        match self {
            Self::Csv => format!("error\n{}\n", csv_cell(message)).into_bytes(),
            Self::Json | Self::Chunks(_) => format!("\n{{\"error\":{}}}\n", quoted(message)).into_bytes(),
        }
    }
}

/// Writes the answers of statements, in parts of a bounded size.
#[derive(Debug)]
pub(super) struct Writer {
    format: Format,
    /// Nanoseconds of the unit of times. `None` for RFC 3339.
    epoch: Option<i64>,
    /// Time zone of RFC 3339.
    zone: TimeZone,
    utc: UtcWriter,
    pub(super) out: Vec<u8>,
    statement: usize,
    statements: usize,
    /// Rows that are not written yet.
    waiting: VecDeque<(Arc<Head>, std::vec::IntoIter<Vec<Scalar>>)>,
    /// The series that is open, and the number of its rows in the open object.
    series: Option<(Arc<Head>, usize)>,
    /// Series of the statement so far.
    count: usize,
    header: Vec<String>,
}

impl Writer {
    pub(super) fn new(format: Format, epoch: Option<i64>) -> Self {
        let out = if format == Format::Json { b"{\"results\":[".to_vec() } else { Vec::new() };
        let (zone, utc, header) = (TimeZone::UTC, UtcWriter::default(), Vec::new());
        Self {
            format,
            epoch,
            zone,
            utc,
            out,
            statement: 0,
            statements: 0,
            waiting: VecDeque::new(),
            series: None,
            count: 0,
            header,
        }
    }

    fn push(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    /// Begins the answer of a statement.
    pub(super) fn begin(&mut self, statement: usize, zone: TimeZone) {
        (self.statement, self.count, self.zone) = (statement, 0, zone);
        if self.format == Format::Json {
            let comma = if self.statements > 0 { "," } else { "" };
            self.push(&format!("{comma}{{\"statement_id\":{statement}"));
        }
        self.statements += 1;
    }

    /// Adds rows to those that wait. Parts with the same head continue a series.
    pub(super) fn add(&mut self, parts: Vec<Part>) {
        self.waiting.extend(parts.into_iter().map(|part| (part.head, part.rows.into_iter())));
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Writes the rows that wait. Returns false if the part is complete, whether or not some are left.
    pub(super) fn write_waiting(&mut self) -> bool {
        while self.out.len() < PART_BYTES_MAX {
            let Some((head, mut rows)) = self.waiting.pop_front() else { return true };
            match self.format {
                Format::Csv => self.csv(&head, &mut rows),
                Format::Json | Format::Chunks(_) => self.json_rows(&head, &mut rows),
            }
            if !rows.as_slice().is_empty() {
                self.waiting.push_front((head, rows));
            }
        }
        false
    }

    /// Writes rows as JSON until the part is complete.
    fn json_rows(&mut self, head: &Arc<Head>, rows: &mut impl Iterator<Item = Vec<Scalar>>) {
        let mut written = match &self.series {
            Some((open, written)) if Arc::ptr_eq(open, head) => *written,
            _ => {
                self.begin_series(head, false);
                0
            }
        };
        let most = match self.format {
            Format::Chunks(0) => CHUNK_ROWS,
            Format::Chunks(size) => size,
            Format::Json | Format::Csv => usize::MAX,
        };
        while self.out.len() < PART_BYTES_MAX
            && let Some(row) = rows.next()
        {
            if written == most {
                self.begin_series(head, true);
                written = 0;
            }
            let mut out = std::mem::take(&mut self.out);
            out.extend((written > 0).then_some(b','));
            self.row(&mut out, &row);
            (self.out, written) = (out, written + 1);
        }
        self.series = Some((Arc::clone(head), written));
    }

    /// Ends the open series or chunk, and begins the next.
    fn begin_series(&mut self, head: &Arc<Head>, is_same: bool) {
        let before = match self.format {
            Format::Chunks(_) => {
                self.end_chunk(is_same, true);
                format!("{{\"results\":[{{\"statement_id\":{},\"series\":[", self.statement)
            }
            Format::Json | Format::Csv => {
                self.end_series();
                if self.count == 0 { ",\"series\":[" } else { "," }.to_owned()
            }
        };
        self.push(&format!("{before}{},\"values\":[", head_of(head)));
        self.series = Some((Arc::clone(head), 0));
        self.count += 1;
    }

    fn end_series(&mut self) {
        if self.series.take().is_some() {
            self.push("]}");
        }
    }

    /// Ends the answer of a statement. Rows wait at this point only if it has failed, and are left out.
    pub(super) fn end(&mut self, error: Option<&str>) {
        self.waiting.clear();
        if let (Format::Csv, Some(text)) = (self.format, error) {
            return self.out.extend(self.format.error_text(text));
        }
        let error = error.map(|text| format!(",\"error\":{}", quoted(text))).unwrap_or_default();
        match self.format {
            Format::Json => {
                self.end_series();
                let close = if self.count > 0 { "]" } else { "" };
                self.push(&format!("{close}{error}}}"));
            }
            Format::Chunks(_) if self.series.is_some() && error.is_empty() => self.end_chunk(false, false),
            Format::Chunks(_) => {
                self.end_chunk(false, true);
                let text = format!("{{\"results\":[{{\"statement_id\":{}{error}}}]}}\n", self.statement);
                self.push(&text);
            }
            Format::Csv => {}
        }
    }

    /// Ends the whole answer.
    pub(super) fn finish(&mut self) {
        if self.format == Format::Json {
            self.push("]}\n");
        }
    }

    /// Ends the open chunk, if there is one. More rows of the series, and more series, may follow.
    fn end_chunk(&mut self, is_series_partial: bool, is_partial: bool) {
        if self.series.take().is_some() {
            let partial = |is: bool| if is { ",\"partial\":true" } else { "" };
            self.push(&format!("]{}}}]{}}}]}}\n", partial(is_series_partial), partial(is_partial)));
        }
    }

    fn row(&mut self, out: &mut Vec<u8>, row: &[Scalar]) {
        out.push(b'[');
        for (number, value) in row.iter().enumerate() {
            if number > 0 {
                out.push(b',');
            }
            self.json(out, value);
        }
        out.push(b']');
    }

    fn json(&mut self, out: &mut Vec<u8>, value: &Scalar) {
        let written = match (value, self.epoch) {
            (Scalar::Null, _) => out.write_all(b"null"),
            (Scalar::Time(nanos), Some(unit)) => serde_json::to_writer(out, &(nanos / unit)).map_err(Into::into),
            (Scalar::Time(nanos), None) if self.zone == TimeZone::UTC => {
                out.push(b'"');
                self.utc.write(out, Timestamp::default().saturating_add(*nanos));
                out.write_all(b"\"")
            }
            (Scalar::Time(nanos), None) => write!(out, "\"{}\"", time_in(&self.zone, *nanos)),
            (Scalar::Int(value), _) => serde_json::to_writer(out, value).map_err(Into::into),
            (Scalar::Float(value), _) => out.write_all(number(*value).as_bytes()),
            (Scalar::Text(text), _) => serde_json::to_writer(out, &**text).map_err(Into::into),
            (other, _) => write!(out, "{other}"),
        };
        written.expect("a vector takes all that is written, and a text is always valid JSON");
    }

    /// Writes rows as CSV until the part is complete.
    fn csv(&mut self, head: &Head, rows: &mut impl Iterator<Item = Vec<Scalar>>) {
        let header: Vec<_> =
            ["name", "tags"].into_iter().chain(head.columns.iter().map(|c| &**c)).map(str::to_owned).collect();
        if self.header != header {
            if !self.header.is_empty() {
                self.push("\n");
            }
            let line: Vec<_> = header.iter().map(|name| csv_cell(name)).collect();
            self.push(&(line.join(",") + "\n"));
            self.header = header;
        }
        let tags: Vec<_> = head.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let first = format!("{},{}", csv_cell(&head.name), csv_cell(&tags.join(",")));
        for row in rows {
            let cells: Vec<_> = row
                .iter()
                .map(|value| match value {
                    Scalar::Time(nanos) => (nanos / self.epoch.unwrap_or(1)).to_string(),
                    other => csv_cell(&other.to_string()),
                })
                .collect();
            self.push(&format!("{first},{}\n", cells.join(",")));
            if self.out.len() >= PART_BYTES_MAX {
                break;
            }
        }
    }
}

/// Prints a time with the offset of its zone.
fn time_in(zone: &TimeZone, nanos: i64) -> String {
    let at = jiff::Timestamp::from_nanosecond(i128::from(nanos)).ok().filter(|_| *zone != TimeZone::UTC);
    at.map_or_else(|| time(nanos), |at| at.to_zoned(zone.clone()).strftime("%Y-%m-%dT%H:%M:%S%.f%:z").to_string())
}

fn csv_cell(text: &str) -> String {
    if text.contains([',', '"', '\n', '\r']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.to_owned() }
}

/// Returns the beginning of a series, up to its values.
fn head_of(head: &Head) -> String {
    let mut text = String::from("{");
    if !head.name.is_empty() {
        text.push_str(&format!("\"name\":{},", quoted(&head.name)));
    }
    if !head.tags.is_empty() {
        let tags: Vec<_> =
            head.tags.iter().map(|(name, value)| format!("{}:{}", quoted(name), quoted(value))).collect();
        text.push_str(&format!("\"tags\":{{{}}},", tags.join(",")));
    }
    let columns: Vec<_> = head.columns.iter().map(|column| quoted(column)).collect();
    text + &format!("\"columns\":[{}]", columns.join(","))
}

fn quoted(text: &str) -> String {
    serde_json::Value::String(text.to_owned()).to_string()
}

/// Prints a float as Go does in JSON.
fn number(value: f64) -> String {
    let size = value.abs();
    if !value.is_finite() {
        return "null".into();
    }
    if size != 0.0 && !(1e-6..1e21).contains(&size) {
        let text = format!("{value:e}");
        return if size >= 1.0 { text.replace('e', "e+") } else { text };
    }
    float(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_print_as_in_go() {
        for (value, text) in
            [(2.0, "2"), (1e21, "1e+21"), (1.5e-7, "1.5e-7"), (0.0, "0"), (1e20, "100000000000000000000")]
        {
            assert_eq!(number(value), text);
        }
        assert_eq!(number(f64::NAN), "null");
    }

    /// Returns the lines of three rows in chunks of two.
    fn chunks(error: Option<&str>) -> Vec<String> {
        let head = Arc::new(Head { name: "m".into(), tags: Vec::new(), columns: vec!["time".into()].into() });
        let mut writer = Writer::new(Format::Chunks(2), Some(1));
        writer.begin(0, TimeZone::UTC);
        writer.add(vec![Part { head, rows: (0..3).map(|at| vec![Scalar::Time(at)]).collect() }]);
        assert!(writer.write_waiting());
        writer.end(error);
        String::from_utf8(writer.out).expect("text").lines().map(str::to_owned).collect()
    }

    #[test]
    fn chunks_say_if_more_follows() {
        let lines = chunks(None);
        assert_eq!(lines.len(), 2);
        assert!(lines[0].ends_with("\"values\":[[0],[1]],\"partial\":true}],\"partial\":true}]}"), "{lines:?}");
        assert!(lines[1].ends_with("\"values\":[[2]]}]}]}"), "{lines:?}");
    }

    #[test]
    fn an_error_behind_rows_has_a_chunk() {
        let lines = chunks(Some("no"));
        assert!(lines[1].ends_with("\"values\":[[2]]}],\"partial\":true}]}"), "{lines:?}");
        assert_eq!(lines[2..], [r#"{"results":[{"statement_id":0,"error":"no"}]}"#]);
    }
}
