//! The CSV of InfluxDB: answers of Flux and InfluxQL, and the annotations that `influx write` takes.
//!
//! Annotations describe the header that follows them. They become roles of its columns, and rules that rewrite cells
//! into the plain spelling.

use meridian_types::FieldType;

use super::datatype::{CellFormat, Datatype};
use super::unnamed_label;
use crate::mapping::SourceColumn;
use crate::reader::excerpt;
use crate::text::input::ROW_BYTES_MAX;
use crate::text::record::{CellKind, Record, TableHeader};
use crate::text::{COLUMNS_MAX, check_count};
use crate::value::is_any_of;
use crate::{ColumnRole, TableReadError};

const KEYWORDS: [&str; 6] = ["#datatype", "#group", "#default", "#constant", "#concat", "#timezone"];

/// The annotations above one header. The first three have a cell for each column.
#[derive(Default)]
pub(super) struct Annotations {
    datatypes: Vec<String>,
    groups: Vec<String>,
    defaults: Vec<String>,
    /// The keyword and the cells of each `#constant` and `#concat`.
    added: Vec<(&'static str, Vec<String>)>,
    time_zone: Option<String>,
}

/// Rewrites the cell of one column.
pub(super) struct CellRule {
    at: usize,
    /// The value of an empty cell: pieces of text, each of which the cell of a column may follow.
    default: Vec<(String, Option<usize>)>,
    format: CellFormat,
}

/// Returns the keyword of an annotation, and the rest of its first cell.
pub(super) fn keyword(record: &Record) -> Option<(&'static str, &str)> {
    let first = Some(record.get(0)).filter(|first| first.starts_with('#'))?;
    let (word, rest) = first.split_once(' ').unwrap_or((first, ""));
    Some((KEYWORDS.into_iter().find(|keyword| keyword.eq_ignore_ascii_case(word))?, rest))
}

/// True for an annotation, and for a header with a label such as `host|tag`.
pub(super) fn is_annotated(record: &Record) -> bool {
    // An export has such names in quotes, behind its time.
    let is_exported = |at: &usize| record.get(0) == crate::TIME_LABEL && record.cells[*at].kind == CellKind::Quoted;
    let labels = (0..record.cells.len()).filter(|at| !is_exported(at)).map(|at| record.get(at));
    let mut datatypes = labels.filter_map(|label| label.split('|').nth(1)).filter(|name| !name.is_empty());
    keyword(record).is_some() || record.cells.len() > 1 && datatypes.any(|name| Datatype::parse(name).is_ok())
}

/// True for the header with which a query that has failed ends its answer.
pub(super) fn is_error_header(record: &Record) -> bool {
    record.cells.len() <= 3 && matches!(&*record.text, "error" | "error,reference" | ",error,reference")
}

pub(super) fn declare_influxql(columns: &mut [SourceColumn]) {
    for (at, column) in columns.iter_mut().enumerate() {
        column.declared = match (at, &*column.label) {
            (0, "name") => Some(ColumnRole::Measurement),
            (1, "tags") => Some(ColumnRole::TagSet),
            (1 | 2, "time") => Some(ColumnRole::Time),
            _ => None,
        };
    }
}

impl Annotations {
    /// Takes the record and returns true, if it is an annotation.
    pub(super) fn read(&mut self, record: &Record) -> Result<bool, TableReadError> {
        let Some((keyword, first)) = keyword(record) else { return Ok(false) };
        let mut cells = std::iter::once(first.trim()).chain(record.texts().skip(1)).map(str::to_owned);
        match keyword {
            "#datatype" => self.datatypes = cells.collect(),
            "#group" => self.groups = cells.collect(),
            "#default" => self.defaults = cells.collect(),
            "#timezone" => self.time_zone = cells.find(|cell| !cell.is_empty()),
            _ => self.added.push((keyword, cells.filter(|cell| !cell.is_empty()).collect())),
        }
        check_count("constants", self.added.len(), COLUMNS_MAX).map(|()| true)
    }

    /// Adds the roles and the constant columns to `header`, and returns the rules for its rows.
    pub(super) fn declare(self, header: &mut TableHeader) -> Result<Vec<CellRule>, String> {
        let width = header.columns.len();
        if self.datatypes.iter().skip(width).any(|datatype| !datatype.is_empty()) {
            return Err(format!("#datatype has {} cells, but the header has {width}", self.datatypes.len()));
        }
        let is_answer = has_label(&header.columns, "result") && has_label(&header.columns, "table");
        let mut described = Vec::new();
        for (at, column) in header.columns.iter_mut().enumerate() {
            let whole = std::mem::take(&mut column.label);
            let mut parts = whole.splitn(if is_answer || !cell(&self.datatypes, at).is_empty() { 1 } else { 3 }, '|');
            column.label = parts.next().unwrap_or_default().to_owned();
            let datatype = Datatype::parse(parts.next().unwrap_or(cell(&self.datatypes, at)))?;
            described.push((datatype, vec![(parts.next().unwrap_or(cell(&self.defaults, at)).to_owned(), None)]));
        }
        for (keyword, cells) in &self.added {
            let datatype = Datatype::parse(cell(cells, 0))?;
            let (label, value) = match (&cells[..], datatype.role) {
                ([_, label, value], _) => (label.clone(), value),
                ([_, value], Some(role @ (ColumnRole::Measurement | ColumnRole::Time))) => (format!("_{role}"), value),
                _ => return Err(format!("{keyword} needs a data type, a name and a value")),
            };
            let is_template = *keyword == "#concat";
            described
                .push((datatype, if is_template { template(value, header)? } else { vec![(value.clone(), None)] }));
            header.columns.push(SourceColumn { label, ..SourceColumn::default() });
        }
        header.columns.iter_mut().zip(&described).for_each(|(column, (datatype, _))| column.declared = datatype.role);
        self.declare_flux(&mut header.columns, is_answer);
        header.time_zone = self.time_zone;
        header.time_format = keep_one_time(&mut header.columns).and_then(|at| described[at].0.time_format.take());
        let rules = described.into_iter().enumerate().filter_map(|(at, (datatype, default))| {
            let has_effect = datatype.format != CellFormat::Plain || default != [(String::new(), None)];
            has_effect.then_some(CellRule { at, default, format: datatype.format })
        });
        Ok(rules.collect())
    }

    /// Applies the names that Flux gives a meaning. Tags are the group key, and all text beside `_field` and `_value`.
    fn declare_flux(&self, columns: &mut [SourceColumn], is_answer: bool) {
        let is_narrow = has_label(columns, "_field") && has_label(columns, "_value");
        // A further column with one of these labels holds data.
        let own = ["result", "table"].map(|label| columns.iter().position(|column| column.label == label));
        for (at, column) in columns.iter_mut().enumerate() {
            let field_type = match column.declared {
                Some(ColumnRole::Field(field_type)) => field_type,
                None | Some(ColumnRole::Time) => None,
                Some(_) => continue,
            };
            let is_text = column.declared.is_none() || field_type == Some(FieldType::Str);
            let is_grouped = is_any_of(cell(&self.groups, at), &["true"]) && column.declared != Some(ColumnRole::Time);
            column.declared = Some(match &*column.label.to_ascii_lowercase() {
                label if label == unnamed_label(at) && column.declared.is_none() => match at {
                    0 => ColumnRole::Ignored,
                    _ => continue,
                },
                "result" | "table" if is_answer && own.contains(&Some(at)) => ColumnRole::Ignored,
                "_start" | "_stop" => ColumnRole::Ignored,
                "_time" => ColumnRole::Time,
                "_measurement" => ColumnRole::Measurement,
                "_field" if is_narrow => ColumnRole::FieldName,
                "_value" if is_narrow => ColumnRole::FieldValue(field_type),
                "time" if !is_answer && column.declared.is_none() => continue,
                _ if is_grouped || is_narrow && is_text => ColumnRole::Tag,
                _ => continue,
            });
        }
    }
}

impl CellRule {
    pub(super) fn apply(&self, record: &mut Record) -> Result<(), String> {
        if record.get(self.at).is_empty() {
            let mut value = String::new();
            for (text, column) in &self.default {
                value.extend([text.as_str(), column.map_or("", |at| record.get(at))]);
                if record.text.len() + value.len() > ROW_BYTES_MAX {
                    return Err(format!("the annotations make the row longer than {} MiB", ROW_BYTES_MAX >> 20));
                }
            }
            record.set(self.at, &value, CellKind::Bare);
        }
        if let Some((text, kind)) = self.format.rewrite(record.get(self.at))? {
            record.set(self.at, &text, kind);
        }
        Ok(())
    }
}

/// Leaves the role of the time to `_time`, or else to the last such column, and returns that. The others become text.
fn keep_one_time(columns: &mut [SourceColumn]) -> Option<usize> {
    let times = Vec::from_iter((0..columns.len()).filter(|at| columns[*at].declared == Some(ColumnRole::Time)));
    let kept = times.iter().copied().max_by_key(|at| columns[*at].label == "_time")?;
    for at in times.into_iter().filter(|at| *at != kept) {
        columns[at].declared = Some(ColumnRole::Field(Some(FieldType::Str)));
    }
    Some(kept)
}

/// Parses the value of `#concat`, in which `${label}` stands for a cell.
fn template(mut text: &str, header: &TableHeader) -> Result<Vec<(String, Option<usize>)>, String> {
    let mut pieces = Vec::new();
    while let Some((before, rest)) = text.split_once("${")
        && let Some((label, rest)) = rest.split_once('}')
    {
        let at = header.columns.iter().position(|column| column.label == label);
        pieces
            .push((before.to_owned(), Some(at.ok_or_else(|| format!("#concat finds no column {}", excerpt(label)))?)));
        text = rest;
    }
    pieces.push((text.to_owned(), None));
    Ok(pieces)
}

fn has_label(columns: &[SourceColumn], label: &str) -> bool {
    columns.iter().any(|column| column.label.eq_ignore_ascii_case(label))
}

fn cell(cells: &[String], at: usize) -> &str {
    cells.get(at).map_or("", String::as_str)
}
