//! Finds the delimiter, the header and the flavor of CSV in its first records.

use std::cmp::Reverse;

use super::syntax::CsvSyntax;
use super::{annotations, skip_to, unnamed_label};
use crate::mapping::time_column::is_time_name;
use crate::text::input::TextInput;
use crate::text::record::{CellKind, Record, holds_times};
use crate::time::looks_like_time;
use crate::value::is_digits;
use crate::{ImportOptions, TableReadError};

/// The delimiters that are tried. The last one wins a tie.
const DELIMITERS: [u8; 4] = *b"|,;\t";
const SAMPLE_RECORDS: usize = 200;

/// The way in which one file is written.
#[derive(Clone, Debug)]
pub(in crate::text) struct CsvDialect {
    pub(super) syntax: CsvSyntax,
    pub(super) flavor: CsvFlavor,
    /// The line at which the table begins.
    pub(super) first_line: u64,
    /// The labels of `--header`.
    pub(super) header: Vec<String>,
    /// The number of cells of most records.
    pub(super) usual_cells: usize,
    /// The labels of the columns whose first values are times.
    pub(super) dated_labels: Vec<String>,
    /// The label by which a further header is recognised.
    pub(super) time_label: Option<String>,
    pub(super) note: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CsvFlavor {
    Plain,
    /// A file of `export`, with its schema.
    Exported {
        escapes_formulas: bool,
    },
    /// An answer of Flux, or input for `influx write`.
    Annotated,
    /// An answer of InfluxQL.
    InfluxQl,
}

/// The first records that are not blank, as one delimiter splits them.
struct CsvSample {
    delimiter: u8,
    records: Vec<Record>,
    usual_cells: usize,
    first_fault: Option<String>,
}

impl CsvDialect {
    /// Looks at the start of `input`, and consumes only lines above the table.
    pub(in crate::text) fn sniff(input: &mut TextInput, options: &ImportOptions) -> Result<Self, TableReadError> {
        let mut dialect = Self {
            syntax: CsvSyntax { delimiter: b',', trims: false },
            flavor: CsvFlavor::Plain,
            first_line: 1,
            header: options.text.header.clone(),
            usual_cells: 0,
            dated_labels: Vec::new(),
            time_label: None,
            note: None,
        };
        if let Some(schema) = &options.schema {
            if let Some(flag) = options.text.flags().next() {
                return Err(TableReadError::refused(format!("{flag} does not apply to an export"), "leave it out"));
            }
            return Ok(Self { flavor: CsvFlavor::Exported { escapes_formulas: schema.escapes_formulas }, ..dialect });
        }
        let named = options.text.delimiter.or(read_sep_line(input)?);
        if let Some(bad) = named.filter(|byte| !byte.is_ascii() || b"\"\r\n".contains(byte)) {
            let message = format!("'{}' cannot separate cells", bad.escape_ascii());
            return Err(TableReadError::refused(message, "name another ASCII character with --delimiter"));
        }
        skip_to(input, options.text.skip_lines.unwrap_or(0).saturating_add(1))?;
        dialect.first_line = input.line;
        let mut samples = Vec::new();
        for delimiter in if named.is_some() { named.as_slice() } else { &DELIMITERS } {
            samples.push(CsvSample::read(input.sample()?, *delimiter, &options.text.header)?);
        }
        let starts = samples.iter().filter_map(|sample| Some((sample, sample.find_table(options)?)));
        match starts.max_by_key(|(sample, (at, flavor))| (flavor.is_influx(), sample.fitness(*at, options))) {
            Some((sample, (at, flavor))) => dialect.adopt(sample, at, flavor, options),
            None if input.is_complete && input.window().trim_ascii().is_empty() => {}
            None => {
                let fault = samples.into_iter().find_map(|sample| sample.first_fault).unwrap_or_default();
                let remedy = "name the columns with --header, or find them with --delimiter and --skip-lines";
                return Err(TableReadError::refused(format!("found no header of two or more columns{fault}"), remedy));
            }
        }
        Ok(dialect)
    }

    /// Returns the label that a cell of the header gives its column.
    pub(super) fn label(&self, cell: &str, at: usize) -> String {
        let label = if self.syntax.trims { cell.trim_start_matches('\u{feff}').trim() } else { cell };
        if label.is_empty() { unnamed_label(at) } else { label.to_owned() }
    }

    fn adopt(&mut self, sample: &CsvSample, at: usize, flavor: CsvFlavor, options: &ImportOptions) {
        let first = &sample.records[at];
        // The server writes text as it is, and never pads its header.
        let is_answer = flavor == CsvFlavor::InfluxQl
            || sample.records.iter().any(|record| record.text.starts_with(",result,table,"));
        self.syntax = CsvSyntax { delimiter: sample.delimiter, trims: !is_answer };
        self.flavor = flavor;
        self.usual_cells = sample.usual_cells;
        self.first_line = first.line;
        if flavor == CsvFlavor::Plain {
            let rows = &sample.records[at + 1..];
            let dated = Vec::from_iter((0..first.cells.len()).filter(|at| holds_times(first.get(*at), rows, *at)));
            self.dated_labels = dated.iter().map(|at| self.label(first.get(*at), *at)).collect();
            self.time_label = time_label(first, options).or(dated.first().copied()).map(|at| first.get(at).to_owned());
        }
        if at > 0 {
            self.note = Some(format!("the text above line {} is skipped; --skip-lines changes that", first.line));
        }
    }
}

impl CsvFlavor {
    pub(super) fn is_influx(self) -> bool {
        matches!(self, Self::Annotated | Self::InfluxQl)
    }

    /// True for a header of an answer, which may follow the rows of another table.
    pub(super) fn begins_table(self, record: &Record) -> bool {
        let starts: [&[&str]; 2] = match self {
            Self::Annotated => [&["", "result", "table"], &["result", "table"]],
            Self::InfluxQl => [&["name", "tags", "time"], &["name", "time"]],
            Self::Plain | Self::Exported { .. } => return false,
        };
        starts.iter().any(|start| record.texts().take(start.len()).eq(start.iter().copied()))
    }
}

impl CsvSample {
    fn read(mut input: TextInput, delimiter: u8, header: &[String]) -> Result<Self, TableReadError> {
        let mut record = Record { line: input.line, ..Record::default() };
        header.iter().enumerate().for_each(|(at, label)| record.set(at, label, CellKind::Bare));
        let mut records = Vec::from_iter((!header.is_empty()).then(|| record.clone()));
        let mut first_fault = None;
        while records.len() < SAMPLE_RECORDS
            && let Some(verdict) = (CsvSyntax { delimiter, trims: true }).read(&mut input, &mut record)?
        {
            match verdict {
                Ok(()) if record.is_blank() => {}
                Ok(()) => records.push(record.clone()),
                Err(fault) => first_fault = first_fault.or(Some(format!(" (line {}: {fault})", record.line))),
            }
        }
        let mut widths = Vec::from_iter(records.iter().map(|record| record.cells.len()).filter(|cells| *cells > 1));
        widths.sort_unstable();
        let usual_cells = widths.chunk_by(usize::eq).max_by_key(|run| run.len()).map_or(0, |run| run[0]);
        Ok(Self { delimiter, records, usual_cells, first_fault })
    }

    /// Returns the index of the first annotation, or else of the header.
    fn find_table(&self, options: &ImportOptions) -> Option<(usize, CsvFlavor)> {
        let is_given = options.text.skip_lines.is_some() || !options.text.header.is_empty();
        let header = if is_given { Some(0) } else { self.find_header(options) };
        let mut above = self.records.iter().take(header.map_or(SAMPLE_RECORDS, |at| at + 1));
        if let Some(at) = above.position(annotations::is_annotated) {
            return Some((at, CsvFlavor::Annotated));
        }
        let at = header?;
        let record = self.records.get(at).filter(|record| record.cells.len() > 1)?;
        let is_flux = CsvFlavor::Annotated.begins_table(record) && record.texts().any(|label| label.starts_with('_'))
            || ["_field", "_value"].iter().all(|wanted| record.texts().any(|label| label == *wanted));
        // Any table may begin with `name,time`, so the first row must look like an answer too.
        let is_influxql = CsvFlavor::InfluxQl.begins_table(record)
            && self.records.get(at + 1).is_some_and(|row| match (record.get(1), row.get(1)) {
                ("tags", tags) => tags.is_empty() || tags.contains('='),
                (_, time) => time.len() == 19 && is_digits(time) && options.measurement.is_none(),
            });
        match (is_flux, is_influxql) {
            (true, _) => Some((at, CsvFlavor::Annotated)),
            (_, true) => Some((at, CsvFlavor::InfluxQl)),
            _ => Some((at, CsvFlavor::Plain)),
        }
    }

    /// Returns the record above the first row that names a time, or else has the most words. Titles have fewer.
    fn find_header(&self, options: &ImportOptions) -> Option<usize> {
        let mut best: Option<(bool, usize, Reverse<usize>)> = None;
        for (at, record) in self.records.iter().enumerate().filter(|(_, record)| record.cells.len() > 1) {
            let has_date = record.texts().any(looks_like_time);
            let is_row =
                best.is_some_and(|(_, words, Reverse(header))| match time_label(&self.records[header], options) {
                    Some(column) => record.get(column).parse::<f64>().is_ok() || looks_like_time(record.get(column)),
                    None => has_date && words > 2 && words + 1 >= self.usual_cells,
                });
            if is_row {
                break;
            }
            let words = record.texts().filter(|text| text.contains(char::is_alphabetic)).count();
            if !has_date && words > 0 {
                best =
                    best.max(Some((time_label(record, options).is_some(), words.min(self.usual_cells), Reverse(at))));
            }
        }
        best.map(|(.., Reverse(at))| at)
    }

    /// Rates the delimiter: the header should name a time, and many rows should be as wide.
    fn fitness(&self, start: usize, options: &ImportOptions) -> Option<(bool, usize, usize)> {
        let mut records = self.records[start..].iter().skip_while(|record| annotations::keyword(record).is_some());
        let header = records.next().filter(|header| header.cells.len() > 1)?;
        let fitting = records.filter(|record| record.cells.len() == header.cells.len()).count();
        Some((time_label(header, options).is_some(), fitting, header.cells.len()))
    }
}

/// Returns the first cell that is the label of a time.
fn time_label(record: &Record, options: &ImportOptions) -> Option<usize> {
    let named = options.time.columns.first().map(|name| name.to_lowercase());
    let found = named.and_then(|name| record.texts().position(|label| label.to_lowercase() == name));
    found.or_else(|| record.texts().position(is_time_name))
}

/// Consumes a first line such as `sep=;`, by which a file tells Excel its delimiter.
fn read_sep_line(input: &mut TextInput) -> Result<Option<u8>, TableReadError> {
    let length = input.peek_line()?.unwrap_or(0);
    let line = &input.window()[..length];
    let Some((start, &[delimiter, ref rest @ ..])) = line.strip_prefix(b"\"").unwrap_or(line).split_at_checked(4)
    else {
        return Ok(None);
    };
    if !start.eq_ignore_ascii_case(b"sep=") || rest.iter().any(|byte| ![delimiter, b'"', b' '].contains(byte)) {
        return Ok(None);
    }
    input.consume(length);
    Ok(Some(delimiter))
}
