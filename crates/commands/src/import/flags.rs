//! The flags that say how a table becomes rows. Each settles something that is otherwise inferred.

use meridian_dialect::line_protocol::Precision;
use meridian_tabular::{AmbiguousTime, DateOrder, DecimalMark, FileFormat, ImportOptions, TextOptions, TimeOptions};
use meridian_types::{FieldType, Timestamp};

use super::ImportArgs;
use crate::failure::CliError;

/// Value of `--format`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum ImportFormat {
    Lp,
    #[value(aliases = ["tsv", "annotated-csv", "excel-csv"])]
    Csv,
    #[value(aliases = ["json", "ndjson"])]
    Jsonl,
    Parquet,
    #[value(aliases = ["xls", "ods"])]
    Xlsx,
}

impl From<ImportFormat> for FileFormat {
    fn from(format: ImportFormat) -> Self {
        match format {
            ImportFormat::Lp => Self::LineProtocol,
            ImportFormat::Csv => Self::Csv,
            ImportFormat::Jsonl => Self::JsonLines,
            ImportFormat::Parquet => Self::Parquet,
            ImportFormat::Xlsx => Self::Workbook,
        }
    }
}

/// The roles of columns.
#[derive(Debug, clap::Args)]
pub(super) struct ColumnArgs {
    /// Measurement of all rows, or the one to copy from InfluxDB [default: as the file says, or the file's name]
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(super) measurement: Option<String>,
    /// Columns to use as tags, in addition to those that the file or the database defines
    #[arg(long, value_name = "COLUMN,…", value_delimiter = ',')]
    tags: Vec<String>,
    /// Columns to leave out
    #[arg(long, value_name = "COLUMN,…", value_delimiter = ',')]
    ignore: Vec<String>,
    /// Types of fields: float, integer, unsigned, boolean or string
    #[arg(long, value_name = "COLUMN=TYPE,…", value_parser = typed_columns)]
    types: Vec<TypedColumns>,
    /// Additional markers for a missing value, such as -9999 or MM
    #[arg(long, value_name = "WORD,…", value_delimiter = ',', allow_hyphen_values = true)]
    null: Vec<String>,
    /// Allow rows to overwrite each other (the last one wins), and do not infer tags
    #[arg(long)]
    allow_overwrites: bool,
    /// Sheet of a workbook, by name or number, or table of a JSON document [default: the first sheet with cells]
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Only this file of a ZIP archive
    #[arg(long, value_name = "NAME", conflicts_with = "from_influxdb")]
    member: Option<String>,
}

/// Value of `--types`.
#[derive(Clone, Debug)]
struct TypedColumns(Vec<(String, FieldType)>);

/// Place and spelling of times.
#[derive(Debug, clap::Args)]
pub(super) struct TimeArgs {
    /// Column of the time, or several: date,hour or year,month,day; date,header if each hour has a column
    #[arg(long, value_name = "COLUMN,…", value_delimiter = ',')]
    time_column: Vec<String>,
    /// Time format as for strptime, such as '%d.%m.%Y %H:%M', or `excel` for the day numbers of a spreadsheet
    #[arg(long, value_name = "PATTERN")]
    time_format: Option<String>,
    /// Zone of times without an offset, such as Europe/Berlin or -05:00 [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    time_zone: Option<String>,
    /// Order of day, month and year in dates such as 03/04/2026: dmy, mdy or ymd
    #[arg(long, value_name = "ORDER")]
    date_order: Option<DateOrder>,
    /// Handling of repeated or skipped local times that the row order does not resolve: earlier, later or skip
    #[arg(long, value_name = "CHOICE")]
    ambiguous_time: Option<AmbiguousTime>,
}

/// The dialect of a text file.
#[derive(Debug, clap::Args)]
pub(super) struct TextArgs {
    /// Cell delimiter: a character, `tab`, or `space` for aligned columns
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
    /// Decimal mark: point or comma
    #[arg(long, value_name = "MARK")]
    decimal: Option<DecimalMark>,
    /// Character encoding, such as shift_jis [default: UTF-8, UTF-16 or Windows-1252]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Number of lines to skip before the header
    #[arg(long, value_name = "N")]
    skip_lines: Option<u64>,
    /// Names of the columns of a file without a header
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    header: Vec<String>,
}

impl ImportArgs {
    /// Returns the options that the flags give to every table.
    pub(super) fn table_options(&self, now: Timestamp) -> ImportOptions {
        let Self { columns, times, text, .. } = self;
        ImportOptions {
            measurement: columns.measurement.clone(),
            tags: columns.tags.clone(),
            ignore: columns.ignore.clone(),
            types: columns.types.iter().flat_map(|typed| typed.0.clone()).collect(),
            null: columns.null.clone(),
            sheet: columns.sheet.clone(),
            member: columns.member.clone(),
            allows_overwrites: columns.allow_overwrites,
            time: TimeOptions {
                columns: times.time_column.clone(),
                format: times.time_format.clone(),
                zone: times.time_zone.clone(),
                unit_nanos: self.precision.map(Precision::nanos),
                date_order: times.date_order,
                ambiguous: times.ambiguous_time,
                now: Some(now),
            },
            text: TextOptions {
                delimiter: text.delimiter,
                decimal: text.decimal,
                encoding: text.encoding.clone(),
                skip_lines: text.skip_lines,
                header: text.header.clone(),
            },
            ..ImportOptions::default()
        }
    }

    /// Refuses the flags of tables for an input that is none.
    pub(super) fn refuse_table_flags(&self, input: &str) -> Result<(), CliError> {
        let Self { columns, times, text, .. } = self;
        let flags = [
            ("--measurement", columns.measurement.is_some() && self.influx.from_influxdb.is_none()),
            ("--tags", !columns.tags.is_empty()),
            ("--ignore", !columns.ignore.is_empty()),
            ("--types", !columns.types.is_empty()),
            ("--null", !columns.null.is_empty()),
            ("--sheet", columns.sheet.is_some()),
            ("--time-column", !times.time_column.is_empty()),
            ("--time-format", times.time_format.is_some()),
            ("--time-zone", times.time_zone.is_some()),
            ("--date-order", times.date_order.is_some()),
            ("--ambiguous-time", times.ambiguous_time.is_some()),
            ("--delimiter", text.delimiter.is_some()),
            ("--decimal", text.decimal.is_some()),
            ("--encoding", text.encoding.is_some()),
            ("--skip-lines", text.skip_lines.is_some()),
            ("--header", !text.header.is_empty()),
        ];
        let given: Vec<&str> = flags.into_iter().filter_map(|(flag, is_given)| is_given.then_some(flag)).collect();
        if given.is_empty() {
            return Ok(());
        }
        let help = "leave that out; if a file is CSV, JSON Lines or Parquet, say so with --format";
        Err(CliError::usage(format!("{} cannot be used with {input}", given.join(", ")), help))
    }
}

/// Parses a list. A comma that no type stands before belongs to the name of a column.
fn typed_columns(text: &str) -> Result<TypedColumns, &'static str> {
    let mut columns = Vec::new();
    let mut start = 0;
    for (comma, _) in text.match_indices(',') {
        let item = &text[start..comma];
        if item.contains('=') || typed_column(item).is_ok() {
            columns.push(typed_column(item)?);
            start = comma + 1;
        }
    }
    columns.push(typed_column(&text[start..])?);
    Ok(TypedColumns(columns))
}

fn typed_column(text: &str) -> Result<(String, FieldType), &'static str> {
    let (column, name) = text.rsplit_once(['=', ':']).ok_or("write COLUMN=TYPE, such as count=integer")?;
    let field_type = match &*name.to_ascii_lowercase() {
        "float" | "double" | "f64" => FieldType::F64,
        "integer" | "int" | "i64" => FieldType::I64,
        "unsigned" | "uint" | "u64" => FieldType::U64,
        "boolean" | "bool" => FieldType::Bool,
        "string" | "text" | "str" => FieldType::Str,
        _ => return Err("the types are float, integer, unsigned, boolean and string"),
    };
    Ok((column.to_owned(), field_type))
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        b"space" => Ok(b' '),
        [byte] if !matches!(byte, b'"' | b'\r' | b'\n') => Ok(*byte),
        _ => Err("use `tab`, or one ASCII character other than a quote or a line end"),
    }
}
