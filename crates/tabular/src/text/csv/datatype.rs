//! The data types of annotated CSV, with their formats: `double:,.`, `boolean:y:n`, `dateTime:2006-01-02`.

use meridian_types::FieldType;

use crate::ColumnRole;
use crate::reader::excerpt;
use crate::text::record::CellKind;
use crate::value::is_any_of;

/// The elements of a time layout of Go with their patterns of `strptime`. None comes behind a prefix of itself.
const GO_LAYOUT: &str = "January=%B Jan=%b Monday=%A Mon=%a 2006=%Y Z07:00=%:z -07:00=%:z Z0700=%z -0700=%z 002=%j \
                         01=%m 02=%d _2=%e 03=%I 04=%M 05=%S%.f 06=%y 15=%H 1=%m 2=%d 3=%I 4=%M 5=%S%.f \
                         PM=%p pm=%P %=%%";

/// The meaning of a cell of `#datatype`.
pub(super) struct Datatype {
    pub(super) role: Option<ColumnRole>,
    pub(super) format: CellFormat,
    pub(super) time_format: Option<String>,
}

/// The spelling of the cells of a column.
#[derive(PartialEq, Eq)]
pub(super) enum CellFormat {
    Plain,
    /// The decimal mark, then the characters that are ignored.
    Number(String),
    /// The words for true and for false, each separated by commas. An empty list stands for all other words.
    Boolean(String, String),
    /// A duration such as `1h30m`, which becomes nanoseconds.
    Duration,
    /// A value of line protocol, such as `1i`.
    LineProtocol,
}

impl Datatype {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (name, detail) = text.split_once(':').unwrap_or((text, ""));
        let number = match detail.strip_prefix("strict").unwrap_or(detail) {
            "" => CellFormat::Plain,
            separators => CellFormat::Number(separators.to_owned()),
        };
        let (field_type, format) = match (&*name.trim().to_ascii_lowercase(), detail) {
            ("", "") => return Ok(Self::plain(None)),
            ("measurement", "") => return Ok(Self::plain(Some(ColumnRole::Measurement))),
            ("tag", "") => return Ok(Self::plain(Some(ColumnRole::Tag))),
            ("ignore" | "ignored", "") => return Ok(Self::plain(Some(ColumnRole::Ignored))),
            ("datetime" | "time", _) => {
                return Ok(Self { time_format: time_pattern(detail), ..Self::plain(Some(ColumnRole::Time)) });
            }
            ("field", "") => (None, CellFormat::LineProtocol),
            ("string" | "base64binary", "") => (Some(FieldType::Str), CellFormat::Plain),
            ("double", _) => (Some(FieldType::F64), number),
            ("long", _) => (Some(FieldType::I64), number),
            ("unsignedlong", _) => (Some(FieldType::U64), number),
            ("duration", "") => (Some(FieldType::I64), CellFormat::Duration),
            ("boolean", "") => (Some(FieldType::Bool), CellFormat::Plain),
            ("boolean", _) => {
                let (yes, no) =
                    detail.split_once(':').ok_or("a boolean format has two lists, as in boolean:y,Y:n,N")?;
                (Some(FieldType::Bool), CellFormat::Boolean(yes.to_owned(), no.to_owned()))
            }
            _ => return Err(format!("unknown data type {}", excerpt(text))),
        };
        Ok(Self { role: Some(ColumnRole::Field(field_type)), format, time_format: None })
    }

    fn plain(role: Option<ColumnRole>) -> Self {
        Self { role, format: CellFormat::Plain, time_format: None }
    }
}

impl CellFormat {
    /// Returns the plain spelling of a cell, or `None` if the cell stays.
    pub(super) fn rewrite(&self, text: &str) -> Result<Option<(String, CellKind)>, String> {
        let literal = match self {
            _ if text.is_empty() => None,
            Self::Plain => None,
            Self::Number(separators) => Some(String::from_iter(text.chars().filter_map(|character| {
                separators.find(character).map_or(Some(character), |at| (at == 0).then_some('.'))
            }))),
            Self::Boolean(yes, no) => {
                let listed = [yes, no].iter().position(|words| words.split(',').any(|word| word == text));
                let Some(list) = listed.or([yes, no].iter().position(|words| words.is_empty())) else {
                    return Err(format!("{} is neither {} nor {}", excerpt(text), excerpt(yes), excerpt(no)));
                };
                Some((list == 0).to_string())
            }
            Self::Duration => duration_nanos(text).map(|nanos| nanos.to_string()),
            Self::LineProtocol => return Ok(typed_value(text).map(|(text, own)| (text, CellKind::Typed(own)))),
        };
        Ok(literal.map(|text| (text, CellKind::Literal)))
    }
}

fn duration_nanos(text: &str) -> Option<i128> {
    let span: jiff::Span = text.parse().ok()?;
    Some(span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?.as_nanos())
}

fn typed_value(text: &str) -> Option<(String, FieldType)> {
    match text.split_at_checked(text.len() - 1)? {
        (number, "i") if number.parse::<i128>().is_ok() => Some((number.to_owned(), FieldType::I64)),
        (number, "u") if number.parse::<i128>().is_ok() => Some((number.to_owned(), FieldType::U64)),
        ("", "t" | "T" | "f" | "F") => Some((text.to_owned(), FieldType::Bool)),
        (open, "\"") => {
            let pieces = open.strip_prefix('"')?.split("\\\\").map(|piece| piece.replace("\\\"", "\""));
            Some((Vec::from_iter(pieces).join("\\"), FieldType::Str))
        }
        _ => None,
    }
}

/// Translates a layout of Go. Returns `None` for those that are read without a pattern.
fn time_pattern(mut layout: &str) -> Option<String> {
    let is_iso = layout.starts_with("2006-01-02") && layout.contains("15:04");
    if is_iso || is_any_of(layout, &["", "RFC3339", "RFC3339Nano", "number"]) {
        return None;
    }
    let mut pattern = String::new();
    while let Some(first) = layout.chars().next() {
        let mut elements = GO_LAYOUT.split(' ').filter_map(|element| element.split_once('='));
        let literal = &layout[..first.len_utf8()];
        let (from, to) = elements.find(|element| layout.starts_with(element.0)).unwrap_or((literal, literal));
        pattern.push_str(to);
        layout = &layout[from.len()..];
        if to.ends_with("%.f") && (layout.starts_with(".0") || layout.starts_with(".9")) {
            layout = layout[1..].trim_start_matches(['0', '9']);
        }
    }
    Some(pattern)
}
