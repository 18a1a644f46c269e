//! Finds the delimiter, the header and the flavor of CSV in its first records.

use super::sample::{CsvSample, time_label};
use super::style::QuoteStyle;
use super::syntax::CsvSyntax;
use super::width::WidthRule;
use super::{header, skip_to, unnamed_label};
use crate::mapping::{SAMPLE_ROWS, SourceColumn, list};
use crate::text::input::TextInput;
use crate::text::margins::SkippedRows;
use crate::text::record::{CellKind, Record, holds_times};
use crate::time::zone::{speaks_of_zone, zone_in_label};
use crate::{ColumnRole, FlagChoice, ImportOptions, TableReadError};

/// Most labels by which a note shows the header.
const QUOTED_LABELS_MAX: usize = 3;

/// The way in which one file is written.
#[derive(Clone, Debug)]
pub(in crate::text) struct CsvDialect {
    pub(super) syntax: CsvSyntax,
    pub(super) flavor: CsvFlavor,
    /// The line at which the table begins.
    pub(super) first_line: u64,
    pub(super) style: QuoteStyle,
    /// The labels of `--header`, or those of a header that was mended.
    pub(super) header: Vec<String>,
    pub(super) width: WidthRule,
    /// The columns of the first table, with what its first rows show.
    pub(in crate::text) columns: Vec<SourceColumn>,
    /// The label by which a further header is recognised.
    pub(super) time_label: Option<String>,
    pub(in crate::text) notes: Vec<String>,
    /// The place and the first labels of the header, unless a note has them.
    pub(super) header_remark: Option<String>,
    /// Advice on the tables that follow the first one.
    pub(super) further_tables: Option<String>,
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

impl CsvDialect {
    /// Looks at the start of `input`, and consumes only lines above the table.
    pub(in crate::text) fn sniff(input: &mut TextInput, options: &ImportOptions) -> Result<Self, TableReadError> {
        let is_sheet = input.counts_records;
        let mut dialect = Self {
            syntax: CsvSyntax { delimiter: b',', trims: false, is_aligned: false },
            flavor: CsvFlavor::Plain,
            first_line: 1,
            style: if is_sheet { QuoteStyle::Sheet } else { QuoteStyle::Plain },
            header: options.text.header.clone(),
            width: WidthRule::default(),
            columns: Vec::new(),
            time_label: None,
            notes: Vec::new(),
            header_remark: None,
            further_tables: None,
        };
        if let Some(schema) = &options.schema {
            if let Some(flag) = options.text.flags().next() {
                return Err(TableReadError::refused(format!("{flag} does not apply to an export"), "leave it out"));
            }
            return Ok(Self { flavor: CsvFlavor::Exported { escapes_formulas: schema.escapes_formulas }, ..dialect });
        }
        let named = if is_sheet { Some(b',') } else { options.text.delimiter.or(read_sep_line(input)?) };
        if let Some(bad) = named.filter(|byte| !byte.is_ascii() || b"\"\r\n".contains(byte)) {
            let message = format!("'{}' cannot separate cells", bad.escape_ascii());
            return Err(TableReadError::refused(message, "name another ASCII character with --delimiter"));
        }
        skip_to(input, options.text.skip_lines.unwrap_or(0).saturating_add(1))?;
        dialect.first_line = input.line;
        let samples = CsvSample::read_all(input, named, options)?;
        let starts = samples.iter().filter_map(|sample| Some((sample, sample.find_table(options)?)));
        match starts.max_by_key(|(sample, (at, flavor))| (flavor.is_influx(), sample.fitness(*at, options))) {
            Some((sample, (at, flavor))) => {
                if sample.syntax.delimiter == b',' && flavor == CsvFlavor::Plain && !is_sheet {
                    dialect.style = QuoteStyle::of(&sample.records, input.has_byte_order_mark);
                }
                if flavor == CsvFlavor::Plain {
                    sample.check_header(at, options)?;
                }
                dialect.adopt(sample, at, flavor, options);
                // A program that has saved an answer again may have put quotes around all cells.
                let is_bare = sample.records[at].cells.iter().take(2).all(|cell| cell.kind == CellKind::Bare);
                if !dialect.syntax.trims && sample.syntax.delimiter == b',' && is_bare && !is_sheet {
                    dialect.style = QuoteStyle::Answer { escapes_formulas: input.has_byte_order_mark };
                }
            }
            None if input.is_complete && input.window().trim_ascii().is_empty() => {}
            None => {
                let labels = samples.iter().filter_map(CsvSample::made_up_header).max_by_key(Vec::len);
                let fault = samples.into_iter().find_map(|sample| sample.first_fault).unwrap_or_default();
                let message = format!("found no header of two or more columns{fault}");
                let remedy = "name the columns with --header, or find them with --delimiter and --skip-lines";
                return Err(TableReadError::ambiguous(message, remedy, labels.map(FlagChoice::Header)));
            }
        }
        Ok(dialect)
    }

    /// True if the header marks tags, as only `export --file` does.
    pub(super) fn has_marked_tags(&self) -> bool {
        self.columns.iter().any(|column| column.declared == Some(ColumnRole::Tag))
    }

    /// Returns the label that a cell of the header gives its column.
    pub(super) fn label(&self, cell: &str, at: usize) -> String {
        let label = if self.syntax.trims { cell.trim_start_matches('\u{feff}').trim() } else { cell };
        // The header may be written as a comment. In `# of trips`, the sign is a word.
        let is_comment = |rest: &&str| at == 0 && self.flavor == CsvFlavor::Plain && !rest.starts_with("of ");
        let label = label.strip_prefix("# ").filter(is_comment).map_or(label, str::trim_start);
        if label.is_empty() { unnamed_label(at) } else { label.to_owned() }
    }

    fn adopt(&mut self, sample: &CsvSample, at: usize, flavor: CsvFlavor, options: &ImportOptions) {
        let first = &sample.records[at];
        // The server writes text as it is, and never pads its header.
        let is_answer = flavor == CsvFlavor::InfluxQl
            || sample.records.iter().any(|record| record.text.starts_with(",result,table,"));
        self.syntax = CsvSyntax { trims: !is_answer, ..sample.syntax };
        self.flavor = flavor;
        self.width = WidthRule::new(sample.usual_cells);
        self.first_line = first.line;
        let labels = list(&Vec::from_iter(first.texts().filter(|label| !label.is_empty()).take(QUOTED_LABELS_MAX)));
        if at > 0 {
            self.notes.push(format!(
                "the text above line {} is skipped, and the header there begins with {labels}; --skip-lines changes \
                 that",
                first.line
            ));
        } else if self.header.is_empty() {
            self.header_remark = Some(format!("the header in line {} begins with {labels}", first.line));
        }
        let mut skipped_rows = SkippedRows::default();
        sample.records[..at].iter().for_each(|record| skipped_rows.observe(record));
        self.notes.extend(skipped_rows.note());
        if options.time.zone.is_none() && flavor == CsvFlavor::Plain {
            self.notes.extend(zone_note(&sample.records[..at]));
        }
        if flavor == CsvFlavor::Plain {
            self.describe_columns(sample, at, options);
            self.further_tables = sample.further_tables(at, options);
        }
    }

    /// Mends the header at `at`, and notes what the rows below it show about each column.
    fn describe_columns(&mut self, sample: &CsvSample, at: usize, options: &ImportOptions) {
        let mut first = sample.records[at].clone();
        self.style.unescape(&mut first);
        let mut labels = Vec::from_iter(first.texts().map(str::to_owned));
        let mut has_row_names = false;
        if self.header.is_empty()
            && let Some(mended) = header::mend(&sample.records, at, sample.usual_cells, self.syntax.is_aligned)
        {
            self.first_line = sample.records[at + 1].line;
            self.notes.extend(mended.note.map(str::to_owned));
            (labels, has_row_names) = (mended.labels, mended.has_row_names);
            self.header.clone_from(&labels);
        }
        let is_row = |record: &&Record| record.cells.len() > 1 && !record.text.starts_with("# ");
        let rows = Vec::from_iter(sample.records[at + 1..].iter().filter(is_row).take(SAMPLE_ROWS).cloned());
        self.width.learn(labels.len(), &rows, self.syntax.is_aligned);
        for (at, label) in labels.iter().enumerate() {
            let is_tag = self.header.is_empty() && self.style.marks_tag(&first, at);
            self.columns.push(SourceColumn {
                label: self.label(label, at),
                looks_like_time: holds_times(label, &rows, at),
                declared: is_tag
                    .then_some(ColumnRole::Tag)
                    .or((has_row_names && at == 0).then_some(ColumnRole::Ignored)),
                sample: rows.iter().map(|row| row.get(at)).collect(),
            });
        }
        header::number_repeated(self.columns.iter_mut().map(|column| &mut column.label));
        let dated = self.columns.iter().position(|column| column.looks_like_time).map(|at| labels[at].clone());
        self.time_label = time_label(&first, options).map(|at| first.get(at).to_owned()).or(dated);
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

/// Returns a note on the first of the skipped lines that names a zone, or else speaks of one.
fn zone_note(skipped: &[Record]) -> Option<String> {
    let named = skipped.iter().find_map(|above| Some((above.line, above.texts().find_map(zone_in_label)?)));
    if let Some((line, zone)) = named {
        return Some(format!("line {line} names a zone; if the times are local to it, add --time-zone {zone}"));
    }
    let line = skipped.iter().find(|above| speaks_of_zone(&Vec::from_iter(above.texts()).join(" ")))?.line;
    Some(format!("line {line} speaks of a time zone; if local times are read as UTC, add --time-zone"))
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
    input.consume(length, false);
    Ok(Some(delimiter))
}
